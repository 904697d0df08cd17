"""Connections to a Docker daemon at `tcp://NAME:PORT`, such as a socket proxy. They use the process's resolver."""

from __future__ import annotations

import os
import socket
from pathlib import Path
from typing import Final

from aiohttp import TCPConnector
from aiohttp.abc import AbstractResolver, ResolveResult

from etcdpy.base.names.aio import resolve
from etcdpy.client.tls import make_context

LOOKUP_SECONDS: Final = 12.0
"""Enough for a look-up that begins with two dead name servers, and less than a request to Docker may take."""


def with_connector(url: str) -> tuple[str, TCPConnector | None]:
    """The URL and the connector for aiodocker, which has no option for a resolver. It applies Docker's variables for
    TLS only to a connector of its own, so they are applied here. Raises ValueError."""
    scheme, _, address = url.partition("://")
    if scheme not in ("tcp", "http", "https"):
        return url, None
    if os.environ.get("DOCKER_TLS_VERIFY") != "1":
        return url, TCPConnector(resolver=_Resolver(), use_dns_cache=False)
    folder = Path(os.environ.get("DOCKER_CERT_PATH") or Path.home() / ".docker")
    tls = make_context(folder / "ca.pem", folder / "cert.pem", folder / "key.pem")
    tls.load_default_certs()  # as aiodocker does: a proxy may have a public certificate
    return f"https://{address}", TCPConnector(resolver=_Resolver(), use_dns_cache=False, ssl=tls)


class _Resolver(AbstractResolver):
    async def resolve(
        self, host: str, port: int = 0, family: socket.AddressFamily = socket.AF_INET
    ) -> list[ResolveResult]:
        return [
            ResolveResult(hostname=host, host=one.host, port=port, family=one.family, proto=0, flags=0)
            for one in (await resolve(host, LOOKUP_SECONDS)).result()
        ]

    async def close(self) -> None:
        """It owns nothing."""
