"""Transactions: comparisons, operations, and their results."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any, Final, NoReturn, TypeAlias

from etcdpy.base.protocol import methods
from etcdpy.base.protocol.kinds import Fields
from etcdpy.client.flow import Flow
from etcdpy.client.v3.codec import to_bytes
from etcdpy.client.v3.session import Request, Session, has_writes
from etcdpy.client.v3.values import Data, Item, Items, LeaseOrId, key_range, lease_id, read_item, revision_of

OperationResult: TypeAlias = Item | Items | int | None
"""The result of one operation in a transaction. See `Get`, `Put` and `Delete`."""

_TARGETS: Final = {
    "value": "VALUE",
    "version": "VERSION",
    "create_revision": "CREATE",
    "mod_revision": "MOD",
    "lease": "LEASE",
}


@dataclass(frozen=True, slots=True)
class Comparison:
    """A condition for a transaction's `when`, such as `Key("/a").version == 0`."""

    fields: Fields

    def __bool__(self) -> NoReturn:
        raise TypeError("a comparison has no truth value, so `and` and `or` don't work: list all of them in when=[…]")


class Attribute:
    """The left side of a comparison."""

    def __init__(self, key: bytes, name: str) -> None:
        self._key = key
        self._name = name

    def __eq__(self, other: object) -> Comparison:  # type: ignore[override]
        return self._compare("EQUAL", other)

    def __ne__(self, other: object) -> Comparison:  # type: ignore[override]
        return self._compare("NOT_EQUAL", other)

    def __lt__(self, other: object) -> Comparison:
        return self._compare("LESS", other)

    def __gt__(self, other: object) -> Comparison:
        return self._compare("GREATER", other)

    def _compare(self, result: str, other: Any) -> Comparison:
        if self._name == "value":
            other = to_bytes("value", other)
        elif self._name == "lease":
            other = lease_id(other)
        elif isinstance(other, bool) or not isinstance(other, int):
            raise TypeError(f"{self._name} {other!r}: expected an int")
        return Comparison({"result": result, "target": _TARGETS[self._name], "key": self._key, self._name: other})


class Key:
    """A reference to a key, used to build the comparisons of a transaction.

    Compare its attributes with `==`, `!=`, `<` or `>`. If the key does not exist, the numeric attributes are 0, and
    every comparison of `value` is false.

    Example:
        when = [Key("/owner").version == 0]
        result = client.transaction(when, then=[Put("/owner", "a")], otherwise=[Get("/owner")])
        print(result.succeeded)
    """

    def __init__(self, key: Data) -> None:
        name = to_bytes("key", key)
        self.value = Attribute(name, "value")
        """The key's value."""
        self.version = Attribute(name, "version")
        """The number of writes to the key, including its creation."""
        self.create_revision = Attribute(name, "create_revision")
        """The revision that created the key."""
        self.mod_revision = Attribute(name, "mod_revision")
        """The revision that last modified the key."""
        self.lease = Attribute(name, "lease")
        """The ID of the key's lease."""


class Operation(ABC):
    """The base class of the transaction operations `Put`, `Get` and `Delete`."""

    kind: str
    fields: Fields

    @abstractmethod
    def result(self, response: Fields, revision: int) -> OperationResult: ...


class Put(Operation):
    """A transaction operation that writes a key. Its result is the revision of the write."""

    kind = "put"

    def __init__(self, key: Data, value: Data, lease: LeaseOrId = None) -> None:
        self.fields: Fields = {"key": to_bytes("key", key), "value": to_bytes("value", value)}
        if lease is not None:
            self.fields["lease"] = lease_id(lease)

    def result(self, response: Fields, revision: int) -> int:
        return revision


class Get(Operation):
    """A transaction operation that reads a key or a prefix.

    Its result is an `Item`, or None if the key does not exist. With `prefix=True`, the result is `Items`.
    """

    kind = "range"

    def __init__(self, key: Data, *, prefix: bool = False) -> None:
        self.fields = key_range(key, prefix=prefix)

    def result(self, response: Fields, revision: int) -> Item | Items | None:
        items = map(read_item, response.get("kvs", ()))
        return Items(items, revision_of(response) or revision) if "range_end" in self.fields else next(items, None)


class Delete(Operation):
    """A transaction operation that deletes a key or a prefix.

    Its result is whether the key existed or, with `prefix=True`, the number of deleted keys. An empty prefix raises
    `ValueError`.
    """

    kind = "delete_range"

    def __init__(self, key: Data, *, prefix: bool = False) -> None:
        self.fields = key_range(key, prefix=prefix)
        if prefix and not key:
            raise ValueError(f"prefix {key!r}: this would delete all keys")

    def result(self, response: Fields, revision: int) -> int:
        deleted: int = response.get("deleted", 0)
        return deleted if "range_end" in self.fields else deleted > 0


@dataclass(frozen=True, slots=True)
class TransactionResult:
    """The outcome of a transaction. It is truthy if `succeeded` is true."""

    succeeded: bool
    """Whether all comparisons were true."""
    revision: int
    """The store's revision after the transaction."""
    results: list[OperationResult]
    """One result for each operation that ran, in order."""

    def __bool__(self) -> bool:
        return self.succeeded


def transact(
    session: Session,
    when: Iterable[Comparison],
    then: Iterable[Operation],
    otherwise: Iterable[Operation] = (),
    *,
    timeout: float | None = None,
    idempotent: bool = False,
) -> Flow[TransactionResult]:
    """An `idempotent` one is retried like a read."""
    comparisons: list[Comparison] = _listed("when", when, Comparison, "comparisons such as Key(…).version == 0")
    success: list[Operation] = _listed("then", then, Operation, "Put, Get and Delete")
    failure: list[Operation] = _listed("otherwise", otherwise, Operation, "Put, Get and Delete")
    fields = {
        "compare": [one.fields for one in comparisons],
        "success": [{f"request_{one.kind}": one.fields} for one in success],
        "failure": [{f"request_{one.kind}": one.fields} for one in failure],
    }
    if comparisons and not success and not failure:  # etcd would answer from one member's state, which may be stale
        fields["success"] = [{"request_range": {"key": comparisons[0].fields["key"], "count_only": True}}]
    response = yield from session.ask(
        Request(methods.TXN, fields, writes=has_writes(fields) and not idempotent), timeout
    )
    succeeded, revision = response.get("succeeded", False), revision_of(response)
    pairs = zip(success if succeeded else failure, response.get("responses", ()), strict=False)
    results = [one.result(fields.get(f"response_{one.kind}", {}), revision) for one, fields in pairs]
    return TransactionResult(succeeded, revision, results)


def _listed(name: str, values: Any, kind: Any, expected: str) -> list[Any]:
    listed = list(values) if isinstance(values, Iterable) else None
    if listed is None or not all(isinstance(one, kind) for one in listed):
        raise TypeError(f"{name} {values if listed is None else listed!r:.200}: expected a list of {expected}")
    return listed
