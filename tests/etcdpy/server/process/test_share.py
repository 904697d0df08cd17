"""The user name from a client certificate."""

from __future__ import annotations

import asyncio
import datetime
import ssl
from pathlib import Path
from typing import cast
from unittest.mock import Mock

import pytest
import uvloop

from cluster.tls.contexts import Tls, TlsConfig
from cluster.tls.listener import ListenerContext
from etcdpy.base.pki.certificates import Kind, Period, issue, make_authority
from etcdpy.base.pki.files import PairFiles, write_pair
from etcdpy.server.process.scheduler import Share


def share_of(transport):
    share = Share()
    share.connect(transport, print)
    return share


def record_of(connection):
    async def connect():
        return share_of(Mock(asyncio.Transport, get_extra_info=connection.get))

    return asyncio.run(connect())


class SaysName(asyncio.Protocol):
    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        transport = cast(asyncio.Transport, transport)
        transport.write(repr(share_of(transport).common_name).encode())
        transport.close()


async def names(directory: Path, verify_clients: bool, contexts: list[ssl.SSLContext]) -> list[str]:
    files = (str(directory / "peer-m.pem"), str(directory / "peer-m-key.pem"))
    tls = Tls(TlsConfig(*files, str(directory / "ca.pem"), verify_clients=verify_clients))
    server = await asyncio.get_running_loop().create_server(tls.guard(SaysName), "127.0.0.1", ssl=ListenerContext(tls))
    said = []
    for context in contexts:
        reader, writer = await asyncio.open_connection(*server.sockets[0].getsockname(), ssl=context)
        said.append((await reader.read()).decode())
        writer.transport.abort()
    server.close()
    return said


def test_the_common_name_of_a_verified_certificate(tmp_path: Path) -> None:
    period = Period.from_now(datetime.datetime.now(datetime.UTC), 1)
    authority = make_authority("ca", period)
    write_pair(PairFiles.of(tmp_path / "ca.pem"), authority)
    for kind, name in ((Kind.PEER, "m"), (Kind.CLIENT, "root"), (Kind.CLIENT, "ünï, CN=root")):
        pair = issue(authority, kind, name, ("127.0.0.1",), period)
        write_pair(PairFiles.of(tmp_path / f"{kind}-{name}.pem"), pair)

    def shows(name: str | None) -> ssl.SSLContext:
        context = ssl.create_default_context(cafile=str(tmp_path / "ca.pem"))
        if name:
            context.load_cert_chain(tmp_path / f"client-{name}.pem", tmp_path / f"client-{name}-key.pem")
        return context

    users = ["root", "ünï, CN=root"]
    assert uvloop.run(names(tmp_path, True, [shows(user) for user in users])) == [repr(user) for user in users]
    assert uvloop.run(names(tmp_path, False, [shows("root"), shows(None)])) == ["None", "None"]


def test_a_connection_without_a_certificate_has_no_common_name() -> None:
    assert record_of({}).common_name is None


@pytest.mark.parametrize(
    ("connection", "expected"),
    [
        ({"sockname": ("127.0.0.1", 1)}, True),
        ({"sockname": ("127.0.0.1", 1), "sslcontext": object()}, False),
        ({"sockname": ("::1", 1, 0, 0)}, True),
        ({"sockname": ("10.0.0.1", 1)}, False),
    ],
)
def test_plain_loopback_is_a_local_address_without_tls(connection: dict[str, object], expected: bool) -> None:
    share = record_of(connection)
    assert (share.is_loopback and not share.has_tls) == expected


def test_a_certificate_without_a_common_name_gives_none() -> None:
    assert record_of({"peercert": {"subject": ((("organizationName", "a"),),)}}).common_name is None
