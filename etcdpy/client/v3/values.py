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


class Item(NamedTuple):
    """A key with its value. Bytes that are no UTF-8 become surrogates in `key` and `text`, which can be passed back."""

    key: str
    value: bytes
    create_revision: int
    mod_revision: int
    version: int
    lease: int

    @property
    def text(self) -> str:
        return self.value.decode("utf-8", "surrogateescape")


class Items(list[Item]):
    """The keys at one `revision`. `watch(…, after=items.revision)` gets all later changes."""

    def __init__(self, items: Iterable[Item] = (), revision: int = 0) -> None:
        super().__init__(items)
        self.revision = revision


@dataclass(frozen=True, slots=True)
class Event:
    """One change. The `item` of a deletion has only `key` and `mod_revision`."""

    action: Literal["put", "delete"]
    item: Item
    previous: Item | None = None

    @property
    def revision(self) -> int:
        return self.item.mod_revision


@dataclass(frozen=True, slots=True)
class Resync:
    """A watch has missed changes. `items` are the watched keys at `revision`, and the watch goes on after it."""

    items: Items
    revision: int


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
