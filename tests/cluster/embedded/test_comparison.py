"""Members with `digest` notice when their states differ."""

import asyncio
import copy
from contextlib import suppress

import pytest

import cluster
from cluster.embedded import comparison
from cluster.embedded.machine import CheckedMachine
from tests.support.embedded import Counter, Members, leader_first
from tests.support.waiting import until


class Compared(Counter):
    digests = 0

    def __init__(self, price=1):
        self.price = price

    def apply(self, commands, position):
        return super().apply([self.price * amount for amount in commands], position)

    def digest(self):
        self.digests += 1
        return self.value


@pytest.fixture(autouse=True)
def _often(monkeypatch):
    monkeypatch.setattr(comparison, "INTERVAL_TIMEOUTS", 1)


async def killed_at_100(tmp_path, monkeypatch):
    with monkeypatch.context() as killed:
        killed.setattr("cluster.embedded.member.LAST_DUMP_SECONDS", -1)
        async with Members(tmp_path, "abc") as members:
            running = await leader_first([await members.open(name, Compared(10)) for name in "abc"])
            await running[0].propose(10)
    return members


@pytest.mark.long
def test_a_member_that_replays_with_another_meaning_stops_and_a_corrected_one_goes_on(tmp_path, monkeypatch, caplog):
    monkeypatch.setattr(comparison, "INTERVAL_TIMEOUTS", 10**6)
    monkeypatch.setattr(comparison, "PATIENCE_TIMEOUTS", 10**6)

    async def scenario():
        members = await killed_at_100(tmp_path, monkeypatch)
        async with members:
            await leader_first([await members.open(name, Compared(10)) for name in "ab"])
            async with Members(tmp_path, "") as wrong:
                c = await wrong.open("c", Compared(12), peers=members.peers)
                results = await asyncio.gather(c.read(), c.ready(), c.propose(1), return_exceptions=True)
                assert set(map(type, results)) == {cluster.StateDiffers}
                with pytest.raises(cluster.StateDiffers, match="its digest is 120, and theirs is 100"):
                    await c.wait()
            assert await (await members.open("c", Compared(10))).propose(1) == 110

    asyncio.run(scenario())
    assert "member stopped: this member's state differs" in caplog.text


@pytest.mark.long
def test_under_commands_equal_members_go_on_and_a_leader_that_drifts_stops(tmp_path):
    async def scenario():
        async def write(is_over):
            while not is_over():
                await asyncio.gather(*(one.propose(1) for one in followers))

        async with Members(tmp_path, "abc") as members:
            states = {name: Compared() for name in "abc"}
            states["a"].value = 7  # founders may differ
            leader, *followers = await leader_first([await members.open(*item) for item in states.items()])
            await write(lambda: min(state.digests for state in states.values()) >= 2)
            (await leader.read()).value += 1
            ended = asyncio.create_task(leader.wait())
            await write(ended.done)
            assert isinstance(ended.exception(), cluster.StateDiffers)
            assert len({(await one.read()).value for one in followers}) == 1

    asyncio.run(scenario())


@pytest.mark.long
def test_without_a_majority_or_a_valid_digest_members_only_log(tmp_path, caplog):
    async def scenario():
        async with Members(tmp_path, "abc") as members:
            states = {"a": Compared(1), "b": Compared(2), "c": Compared(1)}
            states["c"].digest = lambda: {1}
            running = await leader_first([await members.open(*item) for item in states.items()])
            await running[0].propose(1)
            await until(lambda: caplog.text.count("no majority agrees") >= 2 and "digest gave {1}" in caplog.text)
            assert sorted([(await one.read()).value for one in running]) == [1, 1, 2]

    asyncio.run(scenario())


@pytest.mark.parametrize(("digests", "right"), [("xxy", "x"), ("xy", None), ("xyzxx", None), ("xxyyy", "x")])
def test_learners_and_absent_voters_make_no_majority(digests, right):
    assert comparison.majority_digest(dict(enumerate(digests)), voters=[0, 1, 2]) == right


@pytest.mark.parametrize(("one", "other"), [(0, -0.0), (100, 100.0), (True, 1), ((0, None), [0.0, None])])
def test_equal_digests_of_different_types_agree(one, other):
    """`load` may make a float of an int, and SQL's sum of no rows is None."""

    def text_of(value):
        state = Compared()
        state.value = value
        return CheckedMachine(state).digest_text()

    assert text_of(one) == text_of(other) not in (None, text_of(0.5), text_of(str(one)))


class Frozen(Compared):
    def freeze(self):
        return copy.copy(self)


@pytest.mark.long
@pytest.mark.parametrize("kind", [Compared, Frozen])
def test_a_wrong_release_that_no_majority_has_judged_can_be_rolled_back(tmp_path, monkeypatch, kind):
    async def scenario():
        members = await killed_at_100(tmp_path, monkeypatch)
        for price in (12, 10):
            async with members:
                a, _ = await members.open("a", kind(price)), await members.open("b", kind(10))
                assert (await a.read()).value == 10 * price

    asyncio.run(scenario())


@pytest.mark.long
def test_only_a_missing_verdict_keeps_requests_waiting(tmp_path, monkeypatch):
    """Under a leader of release 0.6, or with a digest that fails, none will come."""
    monkeypatch.setattr(comparison, "PATIENCE_TIMEOUTS", 10**6)

    async def scenario():
        async with Members(tmp_path, "a") as members:
            a = await members.open("a", Compared())
            failing = Compared()
            failing.digest = lambda: 1 / 0
            for name, state in (("b", failing), ("c", Compared())):
                members.peers[name] = members.url()
                await a.add_member(name, members.peers[name])
                assert await (await members.open(name, state, join=True)).propose(1)
                a._node.calls.serve(comparison.COMPARE, lambda _, respond: respond(None))

    asyncio.run(scenario())


@pytest.mark.long
def test_a_stop_right_after_a_bad_verdict_saves_no_wrong_state(tmp_path):
    async def scenario():
        with suppress(cluster.StateDiffers):  # if a tick comes before the stop
            async with Members(tmp_path, "a") as members:
                a = await members.open("a", Compared(12))
                await a.propose(10)
                index, _ = a._comparison._taken
                a._node.calls.call(a._replica.id, comparison.VERDICT, (index, "100", True), bool)
        async with members:
            assert (await (await members.open("a", Compared(10))).read()).value == 100

    asyncio.run(scenario())


class Redefined(Compared):
    digest_version = 2

    def digest(self):
        return f"total: {super().digest()}"


@pytest.mark.long
def test_a_rolling_upgrade_changes_the_digest_with_digest_version(tmp_path, caplog):
    async def scenario():
        async with Members(tmp_path, "abc") as members:
            stacks = {name: await members.enter_async_context(Members(tmp_path, "")) for name in "abc"}
            running = {name: await stacks[name].open(name, Compared(), peers=members.peers) for name in "abc"}
            await leader_first(running.values())
            for name in "abc":
                await stacks[name].aclose()
                running[name] = await stacks[name].open(name, state := Redefined(), peers=members.peers)
                await until(lambda state=state: state.digests >= 2)
                await running[name].propose(1)
            assert [(await one.read()).value for one in running.values()] == [3] * 3
            state.value += 1
            with pytest.raises(cluster.StateDiffers, match="total: 4"):
                await running["c"].wait()

    asyncio.run(scenario())
    assert "no majority agrees" not in caplog.text


@pytest.mark.parametrize("version", ["2", -1, True, None])
def test_a_bad_digest_version_is_named(version):
    state = Compared()
    state.digest_version = version
    with pytest.raises(ValueError, match=f"Compared.digest_version is {version!r}"):
        CheckedMachine(state)
