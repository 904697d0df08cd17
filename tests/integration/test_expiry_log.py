"""An operator can tell from the log why a lease ended."""

import asyncio
import json
import logging
import time

import pytest

from etcdpy.server.member.expiry_log import MAX_LINES, ExpiryLog
from etcdpy.server.process.limited_warnings import REPEAT_SECONDS
from etcdpy.server.process.logs import JsonFormatter, TextFormatter
from etcdpy.server.revision_jump import plan_jump
from etcdpy.server.v3.commands import LeaseExpire, LeaseGrant, LeaseRenew, LeaseRevoke, LeaseTime, Put
from etcdpy.server.v3.state_machine import COUNTS_TIME_SINCE, VersionedStateMachine
from tests.support import in_process
from tests.support.waiting import until

SECOND = 10**9


@pytest.fixture
def logged(caplog):
    """Returns the fields of each line about leases."""
    caplog.set_level(logging.INFO)
    return lambda: [vars(line)["fields"] for line in caplog.records if line.name == "etcdpy.member.expiry_log"]


class Machine:
    def __init__(self):
        self.state, self.log = VersionedStateMachine(), ExpiryLog()
        self.state.on_expiry = self.log.add

    def at(self, second, *commands):
        for command in commands:
            self.state.apply_one(command, second * SECOND)

    def expire(self, second, *ids):
        self.at(second, LeaseTime(second * SECOND, 0), LeaseExpire(ids))

    def restarted(self):
        machine = Machine()
        machine.state.load_store(self.state.dump_store())
        return machine


def test_only_an_expiry_has_a_line(logged):
    machine = Machine()
    machine.at(100, *(LeaseGrant(id, 10) for id in (0xABC, 2, 3, -4)), Put(b"b", lease=0xABC), Put(b"a", lease=0xABC))
    machine.at(103, LeaseRenew([0xABC]), LeaseRevoke(2))
    machine.at(113, LeaseRenew([3]))  # it overtakes the expiry
    machine.expire(114, 0xABC, 2, 3, -4)
    renewed, unused = logged()
    assert renewed == {
        "lease": "0000000000000abc",
        "ttl": "10s",
        "since_renewal": "11.000s",
        "keys": 2,
        "first_key": "a",
    }
    assert unused.pop("note").startswith("never renewed")
    assert unused == {"lease": "-000000000000004", "ttl": "10s", "since_renewal": "14.000s", "keys": 0}


def test_elections_and_outages_are_no_renewals(logged):
    machine = Machine()
    machine.at(100, LeaseGrant(1, 10))
    machine.at(101, LeaseRenew([1]))
    before_election = machine.restarted()
    for one in (machine, before_election):
        one.state.term_began(COUNTS_TIME_SINCE)
        one.at(108, LeaseRenew([]))
    after_election = machine.restarted()
    for one in (machine, before_election, after_election):
        one.at(140, LeaseTime(140 * SECOND, 30 * SECOND))
        one.expire(147, 1)
        assert len(one.state.store.keys.leases) == 1
        one.expire(148, 1)
    assert [(line["since_renewal"], "minimum" in line.get("note", "")) for line in logged()] == [
        ("47.000s", False),
        ("47.000s", True),
        ("40.000s", True),
    ]


def test_a_restored_lease_counts_the_time_before_its_backup(logged):
    machine = Machine()
    machine.at(100, LeaseGrant(1, 10))
    machine.state.begin_again(104 * SECOND, plan_jump(machine.state.store.revision))
    machine.at(5000, LeaseRenew([]))
    machine.expire(5006, 1)
    assert logged()[0]["since_renewal"] == "10.000s"


@pytest.mark.parametrize(
    "key", [b"a\nforged line\x1b[2J\r", b'\xff\0 "x"=1', "\u2028\u202e".encode(), b"\xfe" * 10**6], ids=len
)
def test_any_key_stays_text_on_one_short_line(key, logged, caplog):
    machine = Machine()
    machine.at(1, LeaseGrant(1, 1), Put(key, lease=1))
    machine.expire(2, 1)
    text, as_json = (form.format(caplog.records[0]) for form in (TextFormatter(), JsonFormatter()))
    assert text.isprintable()
    assert len(text) < 1500
    assert json.loads(as_json)["first_key"].endswith("...") == (len(key) > 200)


def test_of_many_expiries_a_few_are_named_and_the_rest_is_counted(logged, monkeypatch):
    now = time.monotonic()
    monkeypatch.setattr(time, "monotonic", lambda: now)
    machine, ids = Machine(), range(1, 10_001)
    machine.at(1, *(LeaseGrant(id, 1) for id in (*ids, -1)))
    machine.expire(2, *ids)
    machine.log.tick()
    assert len(logged()) == MAX_LINES
    now += REPEAT_SECONDS
    machine.log.tick()
    machine.log.tick()
    machine.expire(12, -1)
    count, last = logged()[MAX_LINES:]
    assert count == {"more_since_last_line": len(ids) - MAX_LINES}
    assert (last["lease"], "more_since_last_line" in last) == ("-000000000000001", False)


async def propose(member, *commands):
    results = []
    for command in commands:
        member.server.node.propose(command, results.append)
    await until(lambda: len(results) == len(commands), "results")
    assert not [result for result in results if isinstance(result, Exception)]


def ready(caplog):
    return sum(line.msg == "ready to serve client requests" for line in caplog.records)


def test_each_running_member_logs_an_expiry_once(tmp_path, logged, caplog):
    async def scenario(cluster):
        await until(lambda: ready(caplog) == 3, "ready members")
        absent = cluster.followers[0]
        await absent.stop()
        await propose(cluster.leader, LeaseGrant(1, 1), Put(b"a", lease=1))
        await until(lambda: len(logged()) == 2, "expiry")
        await absent.start()  # it gets the expiry from the leader
        await until(lambda: ready(caplog) == 4, "ready member")
        assert logged() == [logged()[0]] * 2
        assert float(logged()[0]["since_renewal"].removesuffix("s")) >= 1

    in_process.run(tmp_path, scenario, unsafe_no_fsync=True)


@pytest.mark.plain
def test_a_leader_logs_before_it_is_ready_and_repeats_nothing_from_its_wal(tmp_path, logged, monkeypatch):
    async def never(*_):
        await asyncio.Future()

    async def scenario(cluster):
        (member,) = cluster.members
        await propose(member, *(LeaseGrant(id, 0) for id in range(1, MAX_LINES + 4)))
        await until(lambda: member.server._state_machine.v3.store.counters.leases_expired == MAX_LINES + 3, "expiry")
        member.server.replica._has_ended_well = bool  # no checkpoint, as after a crash
        await member.stop()
        assert logged()[MAX_LINES:] == [{"more_since_last_line": 3}]
        await member.start()
        await cluster.settle()
        assert member.server._state_machine.v3.store.counters.leases_expired == MAX_LINES + 3, "no replay"
        assert len(logged()) == MAX_LINES + 1

    monkeypatch.setattr("etcdpy.server.member.server.notify_when_ready", never)
    in_process.run(tmp_path, scenario, size=1)
