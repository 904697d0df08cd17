"""Malformed requests are refused before they reach the log, with the errors of etcd."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from etcdpy.server.v3.checks import MAX_NESTED_OPERATIONS, Request, check
from etcdpy.server.v3.commands import (
    MAX_LEASE_TTL,
    NO_OPERATION,
    Compare,
    DeleteRange,
    LeaseGrant,
    Put,
    Range,
    SortTarget,
    Txn,
)
from etcdpy.server.v3.errors import RequestError

A, READ = Put(b"a"), Range(b"a")
EXISTS = Compare(b"a", b"", 0, 1, 0)
DUPLICATE = "duplicate key given in txn request"
TOO_MANY = "too many operations in txn request"


def then(*operations: Request) -> Txn:
    return Txn([], operations, [])


def otherwise(*operations: Request) -> Txn:
    return Txn([], [], operations)


def reason(request: Request, max_operations: int = 128) -> str:
    try:
        check(request, max_operations)
    except RequestError as refusal:
        return str(refusal).removeprefix("etcdserver: ")
    return ""


@pytest.mark.parametrize(
    ("operation", "expected"),
    [
        (Put(b""), "key is not provided"),
        (Range(b""), "key is not provided"),
        (DeleteRange(b""), "key is not provided"),
        (Txn([EXISTS, EXISTS._replace(key=b"")], [], []), "key is not provided"),
        (NO_OPERATION, "key not found"),
        (Put(b"a", b"1", ignore_value=True), "value is provided"),
        (Put(b"a", lease=7, ignore_lease=True), "lease is provided"),
        (Put(b"a", b"1", ignore_lease=True), ""),
        (Put(b"a", lease=7, ignore_value=True), ""),
        (Range(b"a", sort_target=-1), "invalid sort option"),
        (Range(b"a", sort_target=SortTarget.VALUE + 1), "invalid sort option"),
        (Range(b"a", sort_target=SortTarget.VALUE), ""),
    ],
)
def test_an_operation_is_checked_alone_and_in_every_branch(operation: Request, expected: str) -> None:
    for request in (operation, then(operation), otherwise(operation), then(otherwise(operation))):
        assert reason(request) == expected


def test_the_longest_ttl_is_allowed() -> None:
    assert [reason(LeaseGrant(7, MAX_LEASE_TTL + more)) for more in (0, 1)] == ["", "too large lease TTL"]


def test_each_list_of_a_transaction_has_the_limit() -> None:
    assert reason(Txn([EXISTS] * 3, [READ] * 3, [READ] * 3), 3) == ""
    for txn in (Txn([EXISTS] * 4, [], []), then(*[READ] * 4), otherwise(*[READ] * 4)):
        assert reason(txn, 3) == TOO_MANY


def test_a_nested_transaction_gets_what_its_parent_has_left() -> None:
    assert [reason(then(READ, then(*[READ] * count)), 4) for count in (2, 3)] == ["", TOO_MANY]


@pytest.mark.parametrize("inner", [Txn([EXISTS] * 50, [], []), otherwise(*[READ] * 50)])
def test_the_common_limit_counts_all_levels_and_branches(inner: Txn) -> None:
    assert [reason(otherwise(then(*[inner] * count))) for count in (40, 41)] == ["", TOO_MANY]


@pytest.mark.parametrize(
    ("operations", "expected"),
    [
        ([A, A], DUPLICATE),
        ([A, then(A)], DUPLICATE),
        ([then(A), otherwise(A)], DUPLICATE),
        ([A, DeleteRange(b"a")], DUPLICATE),
        ([then(A), DeleteRange(b"a")], DUPLICATE),
        ([A, then(DeleteRange(b"a"))], DUPLICATE),
        ([A, otherwise(DeleteRange(b"a")), DeleteRange(b"b"), DeleteRange(b"c")], DUPLICATE),
        ([Txn([], [A], [A])], ""),
        ([DeleteRange(b"a"), DeleteRange(b"a")], ""),
        ([A, DeleteRange(b"a", b"\0")], ""),
    ],
)
def test_a_branch_changes_each_key_once(operations: list[Request], expected: str) -> None:
    assert reason(then(*operations)) == reason(otherwise(*operations)) == expected


LETTERS = [bytes([letter]) for letter in b"abcdefg"]


@given(st.lists(st.tuples(st.sampled_from(LETTERS), st.sampled_from(LETTERS)), max_size=5))
def test_exactly_the_keys_in_deleted_ranges_cannot_be_put(ranges: list[tuple[bytes, bytes]]) -> None:
    deletions = [DeleteRange(begin, end) for begin, end in ranges]
    for key in LETTERS:
        is_deleted = any(begin <= key < end for begin, end in ranges)
        assert reason(then(*deletions, Put(key))) == (DUPLICATE if is_deleted else "")


def test_nested_transactions_may_have_as_many_operations_as_their_limit() -> None:
    full = [then(*[READ] * 64)] * (MAX_NESTED_OPERATIONS // 64)
    assert [reason(then(*full)), reason(then(*full, then(READ)))] == [reason(READ), TOO_MANY]
