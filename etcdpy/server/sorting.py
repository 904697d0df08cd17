"""Sorts a long list in steps of about a millisecond."""

from __future__ import annotations

from collections.abc import Callable, Generator
from heapq import merge
from itertools import islice
from typing import Any, Final, TypeVar

T = TypeVar("T")

SORTED_AT_ONCE: Final = 2000
MERGED_AT_ONCE: Final = 500


def sorted_in_steps(items: list[T], key: Callable[[T], Any]) -> Generator[None, None, list[T]]:
    if len(items) <= SORTED_AT_ONCE:
        return sorted(items, key=key)
    runs: list[list[T]] = []
    for first in range(0, len(items), SORTED_AT_ONCE):
        runs.append(sorted(items[first : first + SORTED_AT_ONCE], key=key))
        yield None
    merging = merge(*runs, key=key)
    merged: list[T] = []
    while len(merged) < len(items):
        merged += islice(merging, MERGED_AT_ONCE)
        yield None
    return merged
