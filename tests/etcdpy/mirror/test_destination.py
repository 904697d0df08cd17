"""The destination gets each change in the end, and the mirror knows which keys are its own."""

from __future__ import annotations

import pytest

from etcdpy.client import Client, EtcdError, PermissionDenied, UnknownOutcome
from etcdpy.client.flow import now
from etcdpy.mirror.changes import Change, Remove, Renew, Write
from etcdpy.mirror.destination import Destination
from etcdpy.mirror.record import KEY
from etcdpy.mirror.refused import Refused
from etcdpy.mirror.tree import Entry
from tests.etcdpy.mirror.sides import AWAY, HIDDEN, Sides, fail_next, files

A, B = Write("/a", Entry("1")), Write("/b", Entry("1"))
LOST = UnknownOutcome("the write may have happened")
CAUSES = ("no space left on device", "database space exceeded", "too many requests", "not capable")


@pytest.fixture
def destination(sides: Sides, monkeypatch: pytest.MonkeyPatch) -> Destination:
    monkeypatch.setattr("etcdpy.mirror.destination.RETRY_SECONDS", 0.0)
    return sides.destination()


def write(sides: Sides, destination: Destination, *changes: Change) -> None:
    sides.run(destination.write(changes, seen=7))


def foreign(sides: Sides, destination: Destination) -> set[str]:
    return destination.foreign(sides.run(destination.read("/")))


def test_the_keys_of_other_clients_are_known_also_after_crashes(
    sides: Sides, destination: Destination, there: Client
) -> None:
    write(sides, destination, A)
    there.set("/theirs", "1")
    write(sides, destination, B)
    assert foreign(sides, destination) == {"/theirs"}
    for process in ("second", "third"):
        restarted = sides.destination(process)
        restarted.adopt(sides.run(restarted.read("/")))
        sides.run(restarted.save(seen=7))
        assert foreign(sides, restarted) == {"/theirs"}


def test_a_key_that_returns_after_its_removal_is_foreign(sides: Sides, destination: Destination, there: Client) -> None:
    write(sides, destination, Remove("/a"))
    there.set("/a", "theirs")
    assert foreign(sides, destination) == {"/a"}


def test_a_second_mirror_stops_the_first(sides: Sides, destination: Destination, there: Client) -> None:
    as_early = sides.destination("as early")
    write(sides, destination, A)
    sides.run(sides.destination("later").save(seen=7))
    for stopped in (destination, as_early):
        with pytest.raises(Refused, match="another mirror"):
            write(sides, stopped, B)
    assert files(there) == {"/a": "1"}


@pytest.mark.parametrize("error", [AWAY, LOST, *(EtcdError("Raft Internal Error", 300, cause) for cause in CAUSES)])
def test_a_change_arrives_after_failures(
    sides: Sides, destination: Destination, there: Client, error: EtcdError
) -> None:
    """Both the record and the key fail at first."""
    fail_next(sides.target, error, None, error, error)
    write(sides, destination, A)
    assert (files(there), destination.written, destination.trouble, sides.log) == ({"/a": "1"}, 1, "", [])


@pytest.mark.parametrize("error", [AWAY, LOST])
def test_the_attempts_end_when_it_is_too_late(sides: Sides, destination: Destination, error: EtcdError) -> None:
    sides.is_late = True
    fail_next(sides.target, None, error)
    with pytest.raises(type(error)):
        write(sides, destination, A)


def test_a_missing_permission_ends_the_mirror(sides: Sides, destination: Destination) -> None:
    fail_next(sides.target, None, AWAY, PermissionDenied("no permission"))
    with pytest.raises(PermissionDenied):
        write(sides, destination, A)
    assert destination.trouble == "no member answered"


def test_a_refused_key_is_logged_and_stops_no_other(sides: Sides, destination: Destination, there: Client) -> None:
    there.mkdir("/a")
    write(sides, destination, A, B)
    assert sides.log == ["The destination refuses /a: Not a file: /a (error 102)"]
    assert (files(there), destination.written) == ({"/b": "1"}, 1)


def test_a_key_with_a_ttl_is_renewed_until_its_client_has_moved(
    sides: Sides, destination: Destination, there: Client
) -> None:
    write(sides, destination, Write("/a", Entry("1", now() + 100)))
    for seconds in (1000, 2000):
        write(sides, destination, Renew("/a", Entry("1", now() + seconds)))
        assert (there.get("/a").ttl or 0) > seconds - 100
    moved = there.set("/a", "moved", ttl=500).index
    renewal = Renew("/a", Entry("1", now() + 3000))
    changes: list[Change] = [renewal, renewal, Remove("/a")]
    for change in changes:
        write(sides, destination, change)
        assert there.get("/a").modified_index == moved
    assert "/a" not in destination.lifetimes


def test_a_key_is_still_renewed_after_the_answer_to_a_renewal_was_lost(
    sides: Sides, destination: Destination, there: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("etcdpy.mirror.changes.NEGLIGIBLE_SECONDS", 100.0)  # the machine may be slow
    write(sides, destination, Write("/a", Entry("1", now() + 100)))
    fail_next(sides.target, None, LOST)
    for seconds in (1000, 2000):
        write(sides, destination, Renew("/a", Entry("1", now() + seconds)))
    assert (there.get("/a").ttl or 0) > 1900
    assert not foreign(sides, destination)


@pytest.mark.parametrize(
    ("value", "ttl", "error"), [("moved", 1000, LOST), ("1", 500, LOST), ("1", 1000, None), ("1", 1000, AWAY)]
)
def test_the_write_of_a_moved_client_is_not_taken_for_a_renewal(
    sides: Sides, destination: Destination, there: Client, value: str, ttl: int, error: EtcdError | None
) -> None:
    write(sides, destination, Write("/a", Entry("1", now() + 100)))
    there.set("/a", value, ttl=ttl)
    fail_next(sides.target, None, error)
    write(sides, destination, Renew("/a", Entry("1", now() + 1000)))
    write(sides, destination, Remove("/a"))
    assert files(there) == {"/a": value}


def test_the_record_stays_small_beside_a_busy_client(
    sides: Sides, there: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("etcdpy.mirror.destination.MOST_PAIRS", 2)
    destination = sides.destination(roots=("/", HIDDEN))
    there.set(HIDDEN, "1")
    write(sides, destination, A)
    there.set("/old", "1")
    for _ in range(15):
        there.set("/busy", "1")
        write(sides, destination, A)
    assert len(sides.record().others) < 10
    assert foreign(sides, destination) == {"/old", "/busy"}
    assert destination.foreign(sides.run(destination.read(HIDDEN))) == {HIDDEN}


def test_the_record_keeps_the_accounts_and_the_index_of_the_source(sides: Sides, destination: Destination) -> None:
    write(sides, destination, A)
    sides.run(destination.save_accounts(frozenset({"user ann"})))
    restarted = sides.destination("second")
    assert restarted.accounts == {"user ann"}
    assert sides.record().seen == 7
    assert not foreign(sides, restarted)


def test_a_removed_record_stops_the_mirror(sides: Sides, destination: Destination, there: Client) -> None:
    write(sides, destination, A)
    there.delete(KEY)
    with pytest.raises(Refused, match=KEY):
        write(sides, destination, B)


def test_a_restarted_mirror_does_not_adopt_a_newer_key_of_another_client(
    sides: Sides, destination: Destination, there: Client
) -> None:
    write(sides, destination, A)
    there.set("/theirs", "1")
    restarted = sides.destination("second")
    restarted.adopt(sides.run(restarted.read("/")))
    sides.run(restarted.save(seen=7))
    assert foreign(sides, restarted) == {"/theirs"}


def test_unchanged_accounts_need_no_write(sides: Sides, destination: Destination, there: Client) -> None:
    index = there.get("/").index
    sides.run(destination.save_accounts(frozenset()))
    assert there.get("/").index == index
