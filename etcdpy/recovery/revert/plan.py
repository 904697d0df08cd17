"""Decides what a revert writes. These functions have no I/O.

A revert compares the keys of the past with those of the present, and writes only the differences. But a key with a
lease or a TTL says that its owner is alive. If it came back after its end, a dead client would hold a lock again. So
such a key is left out, and whatever has its name now stays. A lease can also outlive a lock: a session of Go's
`concurrency` package releases a lock by deleting its key. If that came back, it would block all others for as long as
the session lives. And if a held lock were deleted, it would get a second holder. So the keys of v3's locks stay as
they are, and so does a key that has passed to another lease.

For example, the past has a=1, b=2, and `lock` with a lease that has ended. The present has b=3 and c=4. The plan
creates a, updates b, deletes c, and leaves out `lock`.
"""

from __future__ import annotations

import re
from collections.abc import Container, Mapping
from dataclasses import dataclass, field
from typing import Final, Generic, NamedTuple, TypeVar

from etcdpy.client.v3.values import Item

LEASE_IS_GONE: Final = "its lease is gone"
IS_LOCK: Final = "it is named after its lease, like the key of a lock"
HAS_OTHER_LEASE: Final = "it has another lease now"
TTL_HAS_RUN_OUT: Final = "its TTL has run out"
DIRECTORY_HAS_EXPIRED: Final = "the TTL of its directory has run out"
HAS_NEW_KEYS: Final = "it is now a directory with newer keys"

_NO_UTF8: Final = re.compile("[\udc80-\udcff]")


class Entry(NamedTuple):
    """A node of v2. `value` is None for a directory. `expires` is in seconds since the Unix epoch."""

    value: str | None
    expires: float | None = None
    created_index: int = 0
    modified_index: int = 0

    @property
    def is_directory(self) -> bool:
        return self.value is None

    def has_expired(self, time: float) -> bool:
        return self.expires is not None and self.expires <= time


State = TypeVar("State", Item, Entry)


class Change(NamedTuple, Generic[State]):
    """One write. None is a missing key. The write may happen only while the key is still as in `present`."""

    key: str
    present: State | None
    wanted: State | None

    @property
    def action(self) -> str:
        return "create" if self.present is None else "delete" if self.wanted is None else "update"


@dataclass
class Plan(Generic[State]):
    """`changes` are in the order of their keys. `left_out` has the reason for each key that differs, but stays."""

    changes: list[Change[State]] = field(default_factory=list)
    left_out: dict[str, str] = field(default_factory=dict)
    equal: int = 0
    kept: int = 0
    """The newer keys that stay."""


def same_item(one: Item | None, other: Item | None) -> bool:
    if one is None or other is None:
        return one is other
    return (one.value, one.lease) == (other.value, other.lease)


def same_entry(one: Entry | None, other: Entry | None) -> bool:
    """Any two TTLs are the same: the key's owner refreshes it, and the older time would end it early."""
    if one is None or other is None:
        return one is other
    return (_as_read(one.value), one.expires is None) == (_as_read(other.value), other.expires is None)


def _as_read(value: str | None) -> str | None:
    """A backup has the bytes that are no UTF-8, but v2's JSON replaces them."""
    return value and _NO_UTF8.sub("\ufffd", value)


def needed_leases(past: Mapping[str, Item], present: Mapping[str, Item]) -> set[int]:
    """Those about which `plan_v3` must know whether they are alive."""
    return {old.lease for key, old in past.items() if old.lease and not same_item(old, present.get(key))}


def plan_v3(
    past: Mapping[str, Item], present: Mapping[str, Item], live_leases: Container[int], *, keep_new: bool
) -> Plan[Item]:
    plan: Plan[Item] = Plan()
    for key in sorted({**past, **present}):
        old, new = past.get(key), present.get(key)
        if same_item(old, new):
            plan.equal += 1
        elif old is None and keep_new:
            plan.kept += 1
        elif old is not None and old.lease and old.lease not in live_leases:
            plan.left_out[key] = LEASE_IS_GONE
        elif _is_lock(old) or _is_lock(new):
            plan.left_out[key] = IS_LOCK
        elif old is not None and new is not None and old.lease and new.lease not in (0, old.lease):
            plan.left_out[key] = HAS_OTHER_LEASE
        else:
            plan.changes.append(Change(key, new, old))
    return plan


def _is_lock(item: Item | None) -> bool:
    """The layout of locks and elections in etcd's clients and in ours."""
    return item is not None and item.lease != 0 and item.key.endswith(f"/{item.lease:x}")


def plan_v2(past: Mapping[str, Entry], present: Mapping[str, Entry], time: float, *, keep_new: bool) -> Plan[Entry]:
    """A file that has become a directory, or the reverse, gets two changes: a deletion, and then a creation."""
    plan: Plan[Entry] = Plan()
    filled = {parent_of(key) for key in present}
    untouched: set[str] = set()  # keys that are left out, and all below them
    for key in sorted({**past, **present}):  # a directory comes before its contents
        old, new = past.get(key), present.get(key)
        if parent_of(key) in untouched or (old is None and keep_new):
            untouched.add(key)
            if old is None:
                plan.kept += 1
            else:
                plan.left_out[key] = DIRECTORY_HAS_EXPIRED
        elif old is not None and _is_unchanged(old, new, time):
            plan.equal += 1
        elif old is not None and old.has_expired(time):
            untouched.add(key)
            plan.left_out[key] = TTL_HAS_RUN_OUT
        elif old is None or new is None or old.is_directory == new.is_directory:
            plan.changes.append(Change(key, new, old))
        elif keep_new and key in filled:
            plan.left_out[key] = HAS_NEW_KEYS
        else:
            plan.changes += Change(key, new, None), Change(key, None, old)
    return plan


def _is_unchanged(old: Entry, new: Entry | None, time: float) -> bool:
    """A directory that has outlived its old TTL was refreshed. But if it was created again, it has another owner, and
    the old contents must not return."""
    if new is not None and old.is_directory and old.has_expired(time):
        return new.is_directory and new.created_index == old.created_index
    return same_entry(old, new)


def parent_of(key: str) -> str:
    return key.rpartition("/")[0]
