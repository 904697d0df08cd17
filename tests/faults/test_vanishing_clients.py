"""Clients that vanish at any moment, also in a TLS handshake, leave nothing behind in a member."""

import asyncio

import pytest

from bench.noise.client import Order, jobs
from bench.noise.draws import Draw
from bench.noise.stage import staged
from bench.noise.wires import Tally, keep_calling
from tests.jepsen.at_rest import AtRest
from tests.jepsen.faults.noisy_client import equip
from tests.jepsen.verdict import PASSED
from tests.support.cluster import Cluster

DRAWS = [
    Draw("watch-history", "gateway", "vanish", 1, 16, "user", "leader", "on"),
    Draw("watch-history", "websocket", "vanish", 1, 16, "off", "leader", "on", "slow"),
    Draw("snapshot", "http2", "vanish", 1, 4, "off", "leader", "on"),
    Draw("range-value", "shared", "vanish", 30, 4, "off", "leader", "on"),
    Draw("v2-watch", "http", "vanish", 1, 16, "off", "leader"),
]
RESPONSES = 30


async def call_until_served(order):
    noise, _ = jobs(order, Tally())
    noise.at_once = min(noise.at_once, 2)
    tasks = [asyncio.create_task(keep_calling(noise, order.draw.transport, n)) for n in range(order.draw.connections)]
    while noise.tally.served < RESPONSES:
        ended, _ = await asyncio.wait(tasks, timeout=0.05)
        assert not ended
    while tasks := [task for task in tasks if task.cancel()]:
        await asyncio.wait(tasks, timeout=0.05)


@pytest.mark.timeout(180)
def test_the_member_comes_to_rest():
    with Cluster(1, start=False) as cluster:
        equip(cluster, "simple", has_tls=True)
        cluster.start()
        port, at_rest, verdicts = cluster.members[0].port, AtRest(cluster.members), []
        for draw in DRAWS:
            ca = str(cluster.directory / "ca.pem") if draw.tls == "on" else ""
            with staged(draw, port, lambda: verdicts.append(at_rest.verdict())) as stage:
                asyncio.run(call_until_served(Order(draw, port, 0, *stage, ca)))
            assert verdicts.pop() == PASSED, draw
