"""Counts what members hold, by its owner, so that a failed test names the table that grows."""

from __future__ import annotations

import array
import functools
import gc
import logging
import sys
import types
from collections import Counter, deque

MIN_GROWTH = 4
"""One entry for each of nine samples makes this. Less may be a queue that is created at its first use."""
PACKAGES = ("raft", "cluster", "etcdpy")
_OF_THE_TEST = ("tests", "aiohttp", "_pytest")
_SIZED = (dict, list, set, frozenset, tuple, deque, array.array)
_CACHE = type(functools.cache(bool))
_NOT_ENTERED = (types.ModuleType, type, types.CodeType, types.FrameType, logging.Logger, int, float, type(None))


def reachable(*roots):
    """For each `Class.attribute` and each global of the project: the objects and the items of collections that are
    reached through it, and their KiB of text."""
    modules = [module for module in list(sys.modules.values()) if hasattr(module, "__dict__")]
    seen, counts = {id(vars(module)) for module in modules}, Counter()
    waiting = deque((type(root).__name__, root) for root in roots)
    for name, module in list(sys.modules.items()):
        if name.partition(".")[0] in PACKAGES:
            waiting += [(f"{name}.{key}", value) for key, value in vars(module).items() if not key.startswith("__")]
    while waiting:
        owner, one = waiting.popleft()
        if id(one) in seen or _is_left_out(one):
            continue
        seen.add(id(one))
        if isinstance(one, (str, bytes, bytearray)):
            counts[owner] += len(one) >> 10
            continue
        counts[owner] += 1 + (len(one) if isinstance(one, _SIZED) else 0)
        if _package(one) in PACKAGES and not isinstance(one, _SIZED):
            waiting += [(f"{type(one).__name__}.{name}", value) for name, value in _attributes(one)]
        else:
            waiting += [(owner, value) for value in gc.get_referents(one)]
    return counts


def _is_left_out(one):
    """A deque with a `maxlen` or a cache with a `maxsize` may take long to fill, but it has a bound."""
    if isinstance(one, types.CoroutineType):
        return one.cr_frame is None or one.cr_frame.f_globals["__name__"].startswith(_OF_THE_TEST)
    if isinstance(one, _CACHE):
        return one.cache_info().maxsize is not None
    is_ring = isinstance(one, deque) and one.maxlen is not None
    return is_ring or isinstance(one, _NOT_ENTERED) or _package(one) in _OF_THE_TEST


def _package(one):
    return str(type(one).__module__).partition(".")[0]


def _attributes(one):
    slots = [name for kind in type(one).__mro__ for name in getattr(kind, "__slots__", ())]
    return [*getattr(one, "__dict__", {}).items(), *((name, getattr(one, name, None)) for name in slots)]


def growing(samples):
    """The names whose counts rise from each third of the samples to the next, with their first and last count. Counts
    that only fluctuate overlap."""
    third, found = len(samples) // 3, {}
    for name in samples[-1]:
        counts = [sample.get(name, 0) for sample in samples]
        early, middle, late = counts[:third], counts[third:-third], counts[-third:]
        if max(early) < min(middle) and max(middle) < min(late) and min(late) - max(early) >= MIN_GROWTH:
            found[name] = counts[0], counts[-1]
    return found
