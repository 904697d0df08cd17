"""Members with HTTPS in this process, with certificates from a test authority."""

from __future__ import annotations

import asyncio
import dataclasses
import ssl
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

import aiohttp
import uvloop

from etcdpy.base.golang.url import Url
from tests.support.certificates import SERVER, Authority
from tests.support.in_process import DEADLINE_SECONDS, Cluster, MemberProcess


def peer_settings(authority: Authority, name: str) -> dict[str, Any]:
    cert_file, key_file = authority.issue(name).files
    return {
        "peer_cert_file": cert_file,
        "peer_key_file": key_file,
        "peer_trusted_ca_file": str(authority.path),
        "peer_client_cert_auth": True,
        "peer_crl_file": str(authority.revoke()),
    }


def server_settings(authority: Authority) -> dict[str, Any]:
    cert_file, key_file = authority.issue("server", usages=SERVER, days=60).files
    return {"cert_file": cert_file, "key_file": key_file}


def secured(member: MemberProcess) -> None:
    """Changes the member's peer URLs to https. The tests still use the plain client URL."""
    config = member.config
    member.config = dataclasses.replace(
        config,
        listen_peer_urls=tuple(url._replace(scheme="https") for url in config.listen_peer_urls),
        initial_advertise_peer_urls=tuple(url._replace(scheme="https") for url in config.initial_advertise_peer_urls),
        initial_cluster={
            name: tuple(url.replace("http://", "https://") for url in urls)
            for name, urls in config.initial_cluster.items()
        },
    )


def with_https_url(member: MemberProcess, port: int) -> str:
    """Adds a client URL with https."""
    url = Url("https", "127.0.0.1", port)
    config = member.config
    urls = (*config.listen_client_urls, url)
    member.config = dataclasses.replace(config, listen_client_urls=urls, advertise_client_urls=(url,))
    return str(url)


def change(member: MemberProcess, **settings: Any) -> None:
    member.config = dataclasses.replace(member.config, **settings)


TIMING = {"heartbeat_interval_ms": 100, "election_timeout_ms": 1000}
"""The server's defaults. All members share one event loop, where faster heartbeats compete with their TLS handshakes on
a busy machine."""

Scenario = Callable[[Cluster], Awaitable[None]]


def run_prepared(
    directory: Path, prepare: Callable[[MemberProcess], object], scenario: Scenario, size: int = 3
) -> None:
    """Like `in_process.run`, but `prepare` changes the configurations of the members first."""

    async def all_of_it() -> None:
        async with aiohttp.ClientSession(timeout=aiohttp.ClientTimeout(total=DEADLINE_SECONDS)) as session:
            cluster = Cluster(directory, session, size, TIMING)
            for member in cluster.members:
                prepare(member)
            try:
                await cluster.start()
                await scenario(cluster)
                await cluster.check_alike()
            finally:
                await cluster.stop()

    uvloop.run(all_of_it())


async def answers(address: tuple[str, int], context: ssl.SSLContext | None, data: bytes, more: bytes = b"") -> bytes:
    """The answer to `data` on a new connection, and to `more` if the protocol was upgraded, until the connection
    closes.

    b"" if there is no connection."""
    try:
        reader, writer = await asyncio.open_connection(*address, ssl=context)
    except (OSError, ssl.SSLError):
        return b""
    said = b""
    try:
        writer.write(data)
        async with asyncio.timeout(DEADLINE_SECONDS):
            while piece := await reader.read(65536):
                said += piece
                if said.startswith(b"HTTP/1.1 101 "):
                    writer.write(more)
                    more = b""
    except (ConnectionError, ssl.SSLError):
        pass
    finally:
        writer.transport.abort()
    return said
