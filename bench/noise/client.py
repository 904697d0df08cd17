"""The process of the noisy client. It reads an `Order` as JSON, and prints a line when it begins.

It prints its `Tally` and ends after the order's time, also if its parent has gone, and at SIGTERM."""

from __future__ import annotations

import asyncio
import dataclasses
import json
import signal
import ssl
import sys
from typing import Final, NamedTuple

from ..address import Address
from ..files import allow_open_files
from .calls import KINDS, RENEW, SHARED_LEASE, VALUE_BYTES, Call, Sizes, Transport, V3Call
from .draws import Draw
from .encoding import encode
from .wires import Job, Tally, keep_calling

MOST_WRITTEN_BYTES: Final = 128 << 20
"""A sixteenth of the default quota."""
_MOST_AT_ONCE: Final = 1200
_MOST_STREAMS: Final = 8
_MOST_PIPELINED: Final = 16
_MOST_BYTES_AT_ONCE: Final = 256 << 20
_TRIGGER_AFTER_SECONDS: Final = 0.5
_OVER_HTTP2: Final = ("grpc", "http2", "shared")


class Order(NamedTuple):
    draw: Draw
    port: int
    seconds: float
    revision: int
    authorization: str
    quiet_token: str = ""
    ca: str = ""
    """The file of the authority, for a draw with TLS."""


def jobs(order: Order, tally: Tally) -> tuple[Job, Job | None]:
    """The noise, and the writes that trigger its watches."""
    draw, kind = order.draw, KINDS[order.draw.rpc]
    sizes = Sizes(draw.size, order.revision)

    def job(call: Call, transport: Transport, manner: str, *, writes: bool, is_endless: bool) -> Job:
        address = _address(order, transport)
        request = encode(call, transport, address, order.authorization)
        calls = min(kind.most_calls, MOST_WRITTEN_BYTES // max(1, request.plain_bytes)) if writes else kind.most_calls
        return Job(address, request, manner, 1, calls, writes, is_endless, tally)

    writes = bool(kind.command_ms) and not kind.trigger
    noise = job(kind.call(sizes), draw.transport, draw.manner, writes=writes, is_endless=kind.is_endless)
    noise.at_once = _at_once(draw, sizes, noise)
    noise.has_slow_link = draw.link == "slow"
    noise.renewal = encode(V3Call(RENEW, [{("ID", 1): SHARED_LEASE}]), "grpc", noise.address, order.quiet_token)
    if not kind.trigger:
        return noise, None
    return noise, job(kind.trigger(sizes), _trigger_transport(draw), "burst", writes=True, is_endless=False)


def _address(order: Order, transport: Transport) -> Address:
    if not order.ca:
        return Address(order.port)
    context = ssl.create_default_context(cafile=order.ca)
    context.set_alpn_protocols(["h2" if transport in _OVER_HTTP2 else "http/1.1"])
    return Address(order.port, context)


def _trigger_transport(draw: Draw) -> Transport:
    return KINDS[draw.rpc].transports[0]


def _at_once(draw: Draw, sizes: Sizes, job: Job) -> int:
    """The calls of each connection. Large ones are fewer, because etcd holds all their responses in memory."""
    data = KINDS[draw.rpc].data
    stored = sizes.keys * VALUE_BYTES if data == "keys" else sizes.value_bytes if data else 0
    total = min(_MOST_AT_ONCE, _MOST_BYTES_AT_ONCE // max(1, stored, job.request.plain_bytes))
    if draw.transport in _OVER_HTTP2:
        most = _MOST_STREAMS if job.is_endless else total
    else:
        most = 1 if job.is_endless or draw.transport == "websocket" else _MOST_PIPELINED
    return max(1, min(most, total // draw.connections))


async def _trigger(job: Job, transport: Transport) -> None:
    await asyncio.sleep(_TRIGGER_AFTER_SECONDS)
    await keep_calling(job, transport, 0)


async def make_noise(order: Order) -> Tally:
    tally, draw = Tally(), order.draw
    noise, trigger = jobs(order, tally)
    print("begun", flush=True)
    ended = asyncio.Event()
    loop = asyncio.get_running_loop()
    loop.add_signal_handler(signal.SIGTERM, ended.set)
    loop.call_later(order.seconds, ended.set)
    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(keep_calling(noise, draw.transport, n)) for n in range(draw.connections)]
        if trigger:
            tasks.append(group.create_task(_trigger(trigger, _trigger_transport(draw))))
        await ended.wait()
        while tasks := [task for task in tasks if task.cancel()]:  # a task group that fails can swallow a cancellation
            await asyncio.wait(tasks, timeout=0.05)
    return tally


def main() -> None:
    allow_open_files()
    draw, *rest = json.load(sys.stdin)
    print(json.dumps(dataclasses.asdict(asyncio.run(make_noise(Order(Draw(*draw), *rest))))))


if __name__ == "__main__":
    main()
