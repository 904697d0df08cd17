import asyncio
import socket

from aiohttp import ClientSession, web

from etcdpy.registry.monitoring import Listen, serving
from tests.support.ports import free_port


def test_the_kernel_finds_a_vanished_reader_within_five_minutes():
    async def tell_patience(request):
        option = request.transport.get_extra_info("socket").getsockopt
        names = socket.TCP_KEEPIDLE, socket.TCP_KEEPINTVL, socket.TCP_KEEPCNT
        idle, interval, probes = (option(socket.IPPROTO_TCP, name) for name in names)
        return web.json_response([option(socket.SOL_SOCKET, socket.SO_KEEPALIVE), idle + interval * probes])

    async def main():
        application, address = web.Application(), Listen("127.0.0.1", free_port())
        application.router.add_get("/", tell_patience)
        async with serving(application, [address]), ClientSession() as session, session.get(f"http://{address}") as got:
            return await got.json()

    is_probed, seconds = asyncio.run(main())
    assert is_probed
    assert seconds <= 300
