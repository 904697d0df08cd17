import json
import random
from types import SimpleNamespace

import pytest

from cluster.tls.revocations import Revocations
from etcdpy.agent.directory import Directory
from etcdpy.agent.errors import AgentError
from etcdpy.agent.trust import credentials
from etcdpy.agent.trust.entries import Host, from_row
from etcdpy.agent.trust.grants import Grant, Rights
from etcdpy.agent.trust.roster import REMEMBERED_SECONDS, Roster
from etcdpy.base.pki.certificates import make_authority

AUTHORITY = make_authority("a", credentials.AUTHORITY_PERIOD)
IDS = [32 * digit for digit in "abcde"]


@pytest.fixture(autouse=True)
def _without_fsync(monkeypatch):
    monkeypatch.setattr("etcdpy.agent.directory.sync", lambda _: None)


@pytest.fixture(autouse=True)
def uptime(monkeypatch):
    clock = SimpleNamespace(seconds=0.0)
    monkeypatch.setattr("etcdpy.agent.trust.roster.monotonic", lambda: clock.seconds)
    return clock


def revoked(path):
    return Revocations.read(Directory(path).revocations.read_bytes()).serial_numbers


@pytest.mark.parametrize("seed", range(3))
def test_rosters_agree_after_any_exchanges_and_never_lose_a_removal(seed, tmp_path_factory):
    dice, paths = random.Random(seed), [tmp_path_factory.mktemp("r") for _ in range(3)]
    rosters, removed, old = [Roster(Directory(path), AUTHORITY) for path in paths], set(), [[]]
    for _ in range(40):
        number, id = dice.randrange(3), dice.choice(IDS)
        match dice.randrange(8):
            case 0:
                rosters[number].remove(id)
                removed.add(id)
            case 1:
                rosters[number] = Roster(Directory(paths[number]), AUTHORITY)
            case 2 | 3 | 4:
                rosters[number].record(id, id, f"10.0.0.{dice.randrange(3)}")
            case _:
                rosters[number].merge(dice.choice(old))
        old.append(rosters[number].hosts)
    for roster in rosters:
        roster.merge([host for other in rosters for host in other.hosts])
    assert len({frozenset(roster.hosts) for roster in rosters}) == 1
    assert {id for id in IDS if rosters[0].is_removed(id)} == removed
    assert {revoked(path) for path in paths} == {frozenset(n for id in removed for n in credentials.serial_numbers(id))}


def test_a_removal_revokes_every_certificate_that_the_host_has_had(tmp_path):
    key, certificates = credentials.new_key().public_key(), [None]
    for _ in range(2 * credentials.SERIALS):
        certificates.append(credentials.certify(AUTHORITY, "host-a", key, certificates[-1]))
    Roster(Directory(tmp_path), AUTHORITY).remove(credentials.host_id(key))
    assert {one.serial_number for one in certificates[1:]} == revoked(tmp_path)


def test_a_name_is_taken_in_any_case_until_its_host_is_removed(tmp_path):
    roster = Roster(Directory(tmp_path), AUTHORITY)
    roster.record("a", "Web", "10.0.0.1")
    roster.refuse_taken("a", "web")
    with pytest.raises(AgentError, match="agent remove Web"):
        roster.refuse_taken("b", "web")
    roster.remove("a")
    roster.refuse_taken("b", "web")


def test_old_removals_are_forgotten_and_a_damaged_file_is_replaced(tmp_path):
    Directory(tmp_path).roster.write_text("[[")
    roster = Roster(Directory(tmp_path), AUTHORITY)
    roster.merge([Host("a", REMEMBERED_SECONDS + 60, 1, "a", ""), Host("b", 0, 1, "b", "")])
    assert [host.id for host in Roster(Directory(tmp_path), AUTHORITY).hosts] == ["b"]


def test_a_removal_outlasts_the_loss_of_the_file(tmp_path):
    id = credentials.host_id(credentials.new_key().public_key())
    Roster(Directory(tmp_path), AUTHORITY).remove(id)
    Directory(tmp_path).roster.unlink()
    assert Roster(Directory(tmp_path), AUTHORITY).is_removed(id)
    assert revoked(tmp_path) == set(credentials.serial_numbers(id))


@pytest.mark.parametrize(("at_removal", "later"), [(0, 3), (-3, 0)])
def test_a_clock_that_is_wrong_by_years_lets_no_removed_host_in_again(tmp_path, monkeypatch, at_removal, later):
    now = credentials.now()
    monkeypatch.setattr(credentials, "now", lambda: now + at_removal * credentials.LIFETIME)
    Roster(Directory(tmp_path), AUTHORITY).remove(IDS[0])
    monkeypatch.setattr(credentials, "now", lambda: now + later * credentials.LIFETIME)
    assert Roster(Directory(tmp_path), AUTHORITY).is_removed(IDS[0])
    assert revoked(tmp_path) == set(credentials.serial_numbers(IDS[0]))


@pytest.mark.parametrize("count", [1, 3])
def test_a_removal_is_forgotten_when_the_agents_have_run_for_two_years(tmp_path_factory, uptime, count):
    """However many they are, and across restarts."""
    paths = [tmp_path_factory.mktemp("r") for _ in range(count)]
    Roster(Directory(paths[0]), AUTHORITY).remove(IDS[0])
    for is_remembered in [True] * 9 + [False]:
        rosters = [Roster(Directory(path), AUTHORITY) for path in paths]
        uptime.seconds += REMEMBERED_SECONDS / 10
        for roster in rosters:
            roster.merge([host for other in rosters for host in other.hosts])
        assert {roster.is_removed(IDS[0]) for roster in rosters} == {is_remembered}
        assert {bool(revoked(path)) for path in paths} == {is_remembered}


ROWS = [
    [IDS[0], 0, 2, "web", "10.0.0.1"],
    [IDS[1], 0, 1, "app:shop", f"{IDS[0]} read-only /my shop/"],
    [IDS[2], 0, 2, "app:overwritten", "10.0.0.2"],
]


def test_grants_keep_their_stored_format_and_end_with_their_host(tmp_path):
    roster = Roster(Directory(tmp_path), AUTHORITY)
    roster.merge(map(from_row, ROWS))
    assert json.loads(Directory(tmp_path).roster.read_text()) == ROWS
    assert roster.grants == [Grant(IDS[1], "shop", IDS[0], Rights(("/my shop/",), is_read_only=True))]
    roster.remove(IDS[0])
    assert roster.grants[0].is_removed


@pytest.mark.parametrize("id", IDS[1:3])
def test_the_key_of_an_application_never_becomes_a_host(tmp_path, id):
    roster = Roster(Directory(tmp_path), AUTHORITY)
    roster.merge(map(from_row, ROWS))
    with pytest.raises(AgentError, match="belongs to an application"):
        roster.refuse_second_name(id, "shop")
    roster.record(id, "shop", "10.0.0.3")
    assert (roster.get(id), [host.name for host in roster.hosts]) == (None, ["web"])
