"""Finds what calls and connections leave in this process: reference cycles, and objects that are still reachable."""

import asyncio
import contextlib
import functools
import gc
import inspect
import logging
import queue
import ssl
import time
import types
from collections import Counter, deque

import uvloop

from etcdpy.server.process.record import Record
from etcdpy.server.process.scheduler import Job
from etcdpy.server.process.work import Work

SHORT_LIVED = (Record, Work, Job, asyncio.Task, uvloop.loop.UVBaseTransport, ssl.SSLObject, BaseException)
"""Whatever keeps a call or a connection keeps one of these, too."""

SECONDS = 15.0
MAX_PRINTED = 8
ONE_CLASS = Counter(["Descriptor -> MessageMeta (DESCRIPTOR)"])
"""A single dropped class of the package `protobuf` is tolerated. One for each call would make several."""


@contextlib.contextmanager
def no_collector():
    """Objects that the block freezes are hidden from a census."""
    gc.disable()
    try:
        yield
    finally:
        gc.unfreeze()
        gc.enable()


class Census:
    """Use it within `no_collector`, and in the thread of the event loop, whose objects must not be half built."""

    def __init__(self):
        gc.collect()
        self._known = {id(one) for one in _short_lived()}
        self._counts = Counter(map(type, _short_lived()))

    def _grown(self):
        return Counter(map(type, _short_lived())) - self._counts

    async def assert_nothing_is_left(self):
        """Fails unless reference counting frees all that has begun since the census."""
        deadline = time.monotonic() + SECONDS
        while (grown := self._grown()) and time.monotonic() < deadline:  # noqa: ASYNC110
            await asyncio.sleep(0.02)
        # Before the collection: it closes suspended coroutines, and doesn't report a cycle that has ended by that.
        kept = {type(one): one for one in _short_lived() if type(one) in grown and id(one) not in self._known}
        holders = [f"{grown[kind]} more, such as {_holders_of(kept[kind])}" for kind in list(kept)[:MAX_PRINTED]]
        kept.clear()
        cycles = _collect_cycles() - ONE_CLASS
        assert not cycles, "garbage:\n" + "\n".join(
            f"{count} times: {cycle}" for cycle, count in cycles.most_common(30)
        )
        assert not grown, "still there:\n" + "\n".join(holders)


def lengths_of_tables(roots):
    """For each class of the objects that the roots keep, the length of the longest container in them."""
    lengths, seen, waiting = Counter(), set(), [(root, "") for root in roots]
    while waiting:
        one, owner = waiting.pop()
        if id(one) in seen:
            continue
        seen.add(id(one))
        if isinstance(one, (dict, set, list, deque)):
            lengths[owner] = max(lengths[owner], len(one))
        elif type(one).__module__ != "builtins":
            owner = type(one).__qualname__
        if isinstance(one, types.FunctionType):
            waiting += [(cell, owner) for cell in one.__closure__ or ()]
        elif not isinstance(one, (type, types.ModuleType, types.FrameType, logging.Logger)):
            waiting += [(referent, owner) for referent in gc.get_referents(one)]
    return lengths


def _short_lived():
    """A finished task may be the entry of a cache."""
    found = [one for one in gc.get_objects() if _is_short_lived(type(one)) and one is not asyncio.current_task()]
    return [one for one in found if not (isinstance(one, asyncio.Task) and one.done())]


@functools.cache
def _is_short_lived(kind):
    """From Python 3.12 on, each idle thread of a pool waits while it handles a `queue.Empty`."""
    return issubclass(kind, SHORT_LIVED) and kind is not queue.Empty


def _collect_cycles():
    """The descriptions of the shortest cycle in each group of garbage, with their counts."""
    gc.set_debug(gc.DEBUG_SAVEALL)
    gc.collect()
    gc.set_debug(0)
    garbage = {id(one): one for one in gc.garbage}
    gc.garbage.clear()
    edges = {key: [id(to) for to in gc.get_referents(one) if id(to) in garbage] for key, one in garbage.items()}
    cycles, described = Counter(), set()
    for start in garbage:
        if start not in described and (cycle := _shortest_cycle(start, edges)):
            is_new = described.isdisjoint(cycle)
            described.update(cycle)
            if is_new:
                names = [_name(garbage[key], garbage[to]) for key, to in zip(cycle, [*cycle[1:], start], strict=True)]
                first = names.index(min(names))
                cycles[" -> ".join(names[first:] + names[:first])] += 1
    if garbage and not cycles:  # a finalizer has opened the cycle
        cycles.update(map(_name, garbage.values()))
    return cycles


def _shortest_cycle(start, edges):
    paths, seen = deque([[start]]), set()
    while paths:
        path = paths.popleft()
        for key in edges[path[-1]]:
            if key == start:
                return path
            if key not in seen:
                seen.add(key)
                paths.append([*path, key])
    return None


def _holders_of(kept):
    """A chain of objects, each of which refers to the one before."""
    chain = [kept]
    while len(chain) < 8:
        holders = [one for one in gc.get_referrers(chain[-1]) if one is not chain and not _is_of_the_search(one)]
        new = [one for one in holders if not any(one is known for known in chain)]
        if not new:
            break
        chain.append(new[0])
        del holders, new
    return " <- ".join(_name(one, to) for one, to in zip(chain, [None, *chain], strict=False))


def _is_of_the_search(one):
    return isinstance(one, dict) and bool(one) and all(type(value) is key for key, value in list(one.items()))


def _name(one, target=None):
    """With the attribute, key or variable that refers to the target."""
    if isinstance(one, types.FrameType):
        name, fields = f"frame of {one.f_code.co_qualname}", one.f_locals
    elif isinstance(one, asyncio.Task):
        name, fields = f"task of {_name(one.get_coro())}", {}
    elif inspect.isroutine(one) or inspect.iscoroutine(one) or inspect.isgenerator(one):
        name, fields = f"{type(one).__name__} {getattr(one, '__qualname__', '')}", {}
    else:
        name, fields = type(one).__qualname__, one if isinstance(one, dict) else getattr(one, "__dict__", {})
    field = next((key for key, value in list(fields.items()) if value is target and target is not None), None)
    return name if field is None else f"{name} ({field!s:.40})"
