"""The results of requests, and the checks of arguments that several requests have."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Literal, NamedTuple, Protocol, TypeAlias

from etcdpy.base.protocol.kinds import Fields
from etcdpy.client.v3.codec import to_bytes

Data: TypeAlias = str | bytes
"""A key or a value. A `str` is stored as UTF-8."""


class HasId(Protocol):
    @property
    def id(self) -> int: ...


LeaseOrId: TypeAlias = HasId | int | None
"""A lease object, a lease ID, or None for no lease."""


class Item(NamedTuple):
    """A key with its value and metadata.

    In `key` and `text`, bytes that are not valid UTF-8 become surrogate escapes, which the client accepts as input.
    """

    key: str
    """The key, without the client's namespace."""
    value: bytes
    """The raw value."""
    create_revision: int
    """The revision that created the key."""
    mod_revision: int
    """The revision that last modified the key."""
    version: int
    """The number of writes to the key, including its creation."""
    lease: int
    """The ID of the key's lease, or 0."""

    @property
    def text(self) -> str:
        """The value decoded as UTF-8."""
        return self.value.decode("utf-8", "surrogateescape")


class Items(list[Item]):
    """A list of items that were read at the same revision."""

    def __init__(self, items: Iterable[Item] = (), revision: int = 0) -> None:
        super().__init__(items)
        self.revision = revision
        """The revision that was read. Pass it to `watch` as `after` to receive all later changes."""


@dataclass(frozen=True, slots=True)
class Event:
    """A change to one key, reported by a watch."""

    action: Literal["put", "delete"]
    """Whether the key was written or deleted."""
    item: Item
    """The key after the change. For a deletion, only `key` and `mod_revision` are set."""
    previous: Item | None = None
    """The key before the change, if it existed and the watch uses `previous=True`."""

    @property
    def revision(self) -> int:
        """The revision of the change."""
        return self.item.mod_revision


@dataclass(frozen=True, slots=True)
class Resync:
    """A notice that a watch has missed changes. Replace your copy of the keys with `items`."""

    items: Items
    """All watched keys as of `revision`."""
    revision: int
    """The revision after which the watch continues."""


def read_item(fields: Fields) -> Item:
    get = fields.get
    key = get("key", b"").decode("utf-8", "surrogateescape")
    return Item(
        key, get("value", b""), get("create_revision", 0), get("mod_revision", 0), get("version", 0), get("lease", 0)
    )


def read_event(fields: Fields) -> Event:
    previous = read_item(fields["prev_kv"]) if "prev_kv" in fields else None
    return Event("delete" if fields.get("type") else "put", read_item(fields.get("kv", {})), previous)


def revision_of(response: Fields) -> int:
    revision: int = response.get("header", {}).get("revision", 0)
    return revision


def key_range(key: Data, *, prefix: bool) -> Fields:
    """The fields of a request for one key, or for all that begin with it. As an end, a zero byte means none."""
    if not prefix:
        return {"key": to_bytes("key", key)}
    begin = to_bytes("prefix", key)
    stem = begin.rstrip(b"\xff")
    return {"key": begin or b"\0", "range_end": stem[:-1] + bytes([stem[-1] + 1]) if stem else b"\0"}


def between(start: Data, end: Data) -> Fields:
    return {"key": to_bytes("start", start) or b"\0", "range_end": to_bytes("end", end) or b"\0"}


def lease_id(lease: LeaseOrId) -> int:
    """0 for None."""
    number = 0 if lease is None else getattr(lease, "id", lease)
    if isinstance(number, bool) or not isinstance(number, int):
        raise TypeError(f"lease {lease!r}: expected a lease or its id")
    return number


def validate_number(name: str, number: int | None, lowest: int = 0) -> None:
    if number is not None and (isinstance(number, bool) or not isinstance(number, int) or not lowest <= number < 2**63):
        raise ValueError(f"{name} {number!r}: expected a whole number from {lowest} on")
