"""The services Lock and Election, on each transport."""

import asyncio

from etcdpy.server.v3.commands import Put
from tests.support.v3 import ALL, DUPLEX, enable_users, refusal, result, run, streaming
from tests.support.waiting import until

EVERY = (ALL[0], *DUPLEX)
NAME = "bA=="  # l


async def grant(api, *ids):
    for id in ids:
        await result(api, "lease/grant", {"ID": id, "TTL": 60})


def queue(api):
    return [record.key.decode() for record in api.node.state.v3.store.keys.living.between(b"l/", b"l0")]


async def waiting(api, path, message):
    """Starts a call, and returns its task when it waits for an older key."""
    watches = api.node.state.v3.store.watches
    before = watches.count
    task = asyncio.create_task(result(api, path, {"name": NAME, **message}))
    await until(lambda: watches.count > before)
    return task


def test_clients_get_the_lock_in_the_order_of_their_arrival():
    async def scenario(api):
        await grant(api, 26, 2, 1)
        assert await result(api, "lock/lock", {"name": NAME, "lease": 26}) == {"key": "l/1a"}
        assert await result(api, "lock/lock", {"name": NAME, "lease": 26}) == {"key": "l/1a"}, "the holder again"
        second, third = [await waiting(api, "lock/lock", {"lease": lease}) for lease in (2, 1)]
        await result(api, "lock/unlock", {"key": "l/1a"})
        assert (await second, third.done()) == ({"key": "l/2"}, False)
        await result(api, "lease/revoke", {"ID": 2})
        assert await third == {"key": "l/1"}

    run(scenario, EVERY)


def test_a_client_that_leaves_gives_up_its_place_and_its_successor_waits_on():
    async def scenario(api):
        await grant(api, 1, 2, 3)
        await result(api, "lock/lock", {"name": NAME, "lease": 1})
        second, third = [await waiting(api, "lock/lock", {"lease": lease}) for lease in (2, 3)]
        second.cancel()
        await until(lambda: queue(api) == ["l/1", "l/3"])
        await api.ask("GET", "/version")
        assert not third.done()
        await result(api, "lock/unlock", {"key": "l/1"})
        await third
        assert api.node.state.v3.store.watches.count == 0

    run(scenario, EVERY)


def test_a_client_whose_lease_has_ended_gets_no_lock_and_wins_no_election():
    async def scenario(api):
        for path in ("lock/lock", "election/campaign"):
            await grant(api, 1, 2)
            await result(api, path, {"name": NAME, "lease": 1})
            late = asyncio.create_task(refusal(api, path, {"name": NAME, "lease": 2}))
            await until(lambda: len(queue(api)) == 2)
            for id in (2, 1):
                await result(api, "lease/revoke", {"ID": id})
            assert await late == (500, "mutex: session is expired")

    run(scenario)


def test_a_lock_without_a_lease_gets_one_and_an_unknown_lease_is_refused():
    async def scenario(api):
        assert await refusal(api, "lock/lock", {"name": NAME, "lease": 9}) == (500, "requested lease not found")
        lease = int((await result(api, "lock/lock", {"name": NAME}))["key"][2:], 16)
        assert (await result(api, "lease/timetolive", {"ID": lease}))["grantedTTL"] == "60"

    run(scenario)


def test_an_observer_sees_each_leader_and_each_of_its_values():
    async def scenario(api):
        await grant(api, 1, 2)
        assert await refusal(api, "election/leader", {"name": NAME}) == (500, "election: no leader")
        async with streaming(api, "election/observe", {"name": NAME}) as observer:
            await until(lambda: api.node.state.v3.store.watches.count)
            first = await result(api, "election/campaign", {"name": NAME, "lease": 1, "value": "a"})
            assert first == {"leader": {"name": NAME, "key": "l/1", "rev": "2", "lease": "1"}}
            second = await waiting(api, "election/campaign", {"lease": 2, "value": "c"})
            await result(api, "election/proclaim", {**first, "value": "b"})
            assert (await result(api, "election/leader", {"name": NAME}))["kv"]["value"] == "b"
            await result(api, "election/resign", first)
            assert (await second)["leader"]["key"] == "l/2"
            assert [(await observer.next())["kv"]["value"] for _ in range(3)] == ["a", "b", "c"]
        assert await refusal(api, "election/proclaim", first) == (500, "election: not leader")
        assert await refusal(api, "election/resign", {}) == (500, '"leader" field must be provided')

    run(scenario, DUPLEX)


def test_locks_and_elections_need_the_permission_for_their_keys():
    async def scenario(api):
        root, ann = await enable_users(api)
        for path in ("lock/lock", "election/campaign", "election/leader"):
            assert await refusal(api, path, {"name": NAME}, ann) == (500, "permission denied")
        assert queue(api) == []
        keys = {"key": "l/", "range_end": "l0"}
        await result(api, "auth/role/grant", {"name": "app", "perm": {"permType": "READWRITE", **keys}}, root)
        leader = (await result(api, "election/campaign", {"name": NAME}, ann))["leader"]
        async with streaming(api, "election/observe", {"name": NAME}, token=ann) as observer:
            await observer.next()
            await result(api, "auth/role/revoke", {"role": "app", **keys}, root)
            api.node.state.v3.store.put(Put(leader["key"].encode(), b"secret"))
            assert await observer.error() == (7, "permission denied")

    run(scenario)
