"""The small modules of this folder: a full store refuses everything that needs more space, and nothing else."""

from __future__ import annotations

from typing import Any

import pytest

from etcdpy.server.quota import Quota
from etcdpy.server.v2.commands import (
    Access,
    Command,
    CompareAndDelete,
    CompareAndSwap,
    Create,
    Delete,
    OnBehalf,
    Set,
    Update,
    UserPut,
)
from etcdpy.server.v2.errors import EtcdError
from etcdpy.server.v2.service import Service
from etcdpy.server.v2.store.event import Event
from etcdpy.server.v2.store.store import Store
from tests.support.http_fakes import FakeNode

TTL = 5 * 10**9
ACCESS = Access("", "/a", False, True)


@pytest.fixture
def service() -> Service:
    """Full, with /a and /b."""
    store = Store()
    service = Service(FakeNode(store), store, Quota(lambda: store.bytes, 1000))
    for path in ("/a", "/b"):
        written = write(service, Set(path, "x" * 300, False, None, False))
        assert isinstance(written, Event)
    return service


def write(service: Service, command: Command) -> Any:
    results: list[Any] = []
    service.write(command, results.append)
    (result,) = results
    return result


@pytest.mark.parametrize(
    "command",
    [
        Set("/new", "", False, None, False),
        Set("/new", "", False, TTL, False),
        Set("/a", "x" * 300, False, None, False),
        Set("/a", "y", False, TTL, False),
        Create("/new", "", True, False, TTL),
        Update("/a", "y", TTL, False),
        CompareAndSwap("/a", "x" * 300, 0, "y", None, False),
        OnBehalf(ACCESS, Set("/a", "y", False, None, False)),
    ],
)
def test_refused(service: Service, command: Command) -> None:
    refusal = write(service, command)
    assert isinstance(refusal, EtcdError)
    assert (refusal.code, refusal.http_status) == (300, 500)
    assert refusal.cause == "etcdserver: mvcc: database space exceeded"
    assert service.store.index == 2


@pytest.mark.parametrize(
    "command",
    [
        Set("/a", "", False, TTL, True),
        Set("/a", "x" * 300, False, TTL, False),
        Update("/a", "", TTL, True),
        Update("/a", "x" * 300, TTL, False),
        CompareAndSwap("/a", "x" * 300, 0, "", TTL, True),
        Delete("/a", False, False),
        CompareAndDelete("/a", "", 1),
        OnBehalf(ACCESS, Set("/a", "x" * 300, False, TTL, False)),
        OnBehalf(ACCESS, Delete("/a", False, False)),
    ],
)
def test_accepted(service: Service, command: Command) -> None:
    assert isinstance(write(service, command), Event)


def test_the_ttl_of_a_directory_can_be_extended(service: Service) -> None:
    """`etcdctl updatedir --ttl` sends no `refresh`."""
    write(service, Delete("/b", False, False))
    write(service, Set("/directory/b", "x" * 300, False, None, False))
    assert isinstance(write(service, Set("/new", "", True, TTL, False)), EtcdError)
    assert isinstance(write(service, Update("/directory", "", TTL, False)), Event)


def test_users_can_be_changed(service: Service) -> None:
    assert not isinstance(write(service, UserPut("ann", "hash", None, None, None, False)), Exception)


def test_deleted_keys_make_room(service: Service) -> None:
    write(service, Delete("/b", False, False))
    assert isinstance(write(service, Set("/c", "", False, None, False)), Event)


def test_errors_are_equal_only_with_the_same_code_cause_and_index() -> None:
    """The other tests compare them."""
    assert EtcdError(100, "/a", 1) == EtcdError(100, "/a", 1)
    assert EtcdError(100, "/a", 1) not in (EtcdError(101, "/a", 1), EtcdError(100, "/b", 1), EtcdError(100, "/a", 2))


def test_the_text_of_an_error_has_its_cause_if_there_is_one() -> None:
    assert [str(EtcdError(100, cause, 1)) for cause in ("/a", "")] == [
        "100: Key not found (/a) [1]",
        "100: Key not found [1]",
    ]
