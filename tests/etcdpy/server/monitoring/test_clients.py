"""The sums by client cover one minute, and have a bounded size."""

import asyncio
import random
from unittest.mock import Mock

from etcdpy.server.monitoring.clients import MAX_CLIENTS, RecentClients
from etcdpy.server.process.scheduler import Share
from etcdpy.server.process.work import Work
from tests.support.simulated_time import in_simulated_time
from tests.support.steps import finished

TRANSPORT = Mock(spec=asyncio.Transport, get_extra_info={}.get)


def connection(host, agent, **methods):
    share = Share()
    share.connect(TRANSPORT, bool)
    share.address, share.agent, share.methods, share.requests = host, agent, methods, 1
    return share


def test_connections_add_up_and_their_work_is_forgotten_after_a_minute():
    async def scenario():
        def report():
            fields = ("connections", "requests", "cpu_seconds", "watches", "method")
            return [tuple(map(row.get, fields)) for row in finished(clients.rows())]

        clients, lasting = RecentClients(), connection("h", "a", Range=8.0)
        lasting.watches = 3
        connection("h", "a", Put=1.0).disconnect()
        await asyncio.sleep(52)
        lasting.methods, lasting.requests = {"Range": 9.0, "Put": 2.0}, 5
        assert report() == report() == [(2, 6, 12.0, 3, "Range")]
        await asyncio.sleep(10)
        assert report() == [(1, 4, 3.0, 3, "Put")]
        await asyncio.sleep(60)
        assert report() == [(1, 0, 0.0, 3, "")]
        lasting.disconnect()
        await asyncio.sleep(61)
        assert report() == []
        clients.close()

    in_simulated_time(scenario())


def test_a_connection_with_one_request_has_its_method_although_its_time_was_charged_before():
    async def scenario():
        clients, share = RecentClients(), connection("h", "a")
        share.charge(0.1)
        Work(share).name("GET /v2/members")
        share.disconnect()
        assert [(row["method"], row["cpu_seconds"]) for row in finished(clients.rows())] == [("GET /v2/members", 0.1)]
        clients.close()

    in_simulated_time(scenario())


def test_a_crowd_of_agents_and_hosts_keeps_the_totals_and_hides_no_costly_client():
    async def scenario():
        clients, dice = RecentClients(), random.Random(1)
        for number in range(3000):
            connection(dice.choice(["changing", str(number)]), str(number), Put=dice.random()).disconnect()
            if number % 100 == 99:
                connection("h", "costly", Range=2.0).disconnect()
        rows = sorted(finished(clients.rows()), key=lambda row: -row["cpu_seconds"])
        assert len(rows) <= MAX_CLIENTS
        assert sum(row["requests"] for row in rows) == sum(row["connections"] for row in rows) == 3030
        assert {(row["host"], row["agent"]) for row in rows[:3]} == {("changing", "*"), ("*", "*"), ("h", "costly")}
        assert rows[2]["cpu_seconds"] == 60
        clients.close()

    asyncio.run(scenario())
