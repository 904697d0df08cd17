"""The DNS servers for all other names: given ones, and the host's own from `resolv.conf`.

A host often asks this very server, so that its programs find the services, too. Forwarding to the servers in its
`resolv.conf` would then send each query in a circle. So our own addresses are left out, and so is systemd-resolved's
stub if it asks us. If no server is left, those that the host's network manager has learned take their place."""

from __future__ import annotations

import logging
import time
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from etcdpy.registry.dns.address import Address

log = logging.getLogger(__name__)

RESOLV_CONF: Final = Path("/etc/resolv.conf")
RESOLVED: Final = Path("/run/systemd/resolve/resolv.conf")
NETWORK_MANAGER: Final = Path("/run/NetworkManager/no-stub-resolv.conf")
STUBS: Final = ("127.0.0.53", "127.0.0.54")
"""The addresses of systemd-resolved. `RESOLVED` has the servers that it asks."""

READ_SECONDS: Final = 1.0
"""DHCP and VPNs change the files at any time. A query causes a new read if the last one is older than this."""

LONGEST_FILE: Final = 1 << 16


class Upstreams:
    """Iterates over the present servers. A path in `sources` is a file like `resolv.conf`. `listen` has the addresses
    of this server."""

    def __init__(self, sources: Sequence[Address | Path], listen: Collection[Address]) -> None:
        self._sources = sources
        self._listen = listen
        self._servers: list[Address] = []
        self._read_at: float | None = None

    def __iter__(self) -> Iterator[Address]:
        if self._read_at is None or time.monotonic() >= self._read_at + READ_SECONDS:
            self._read()
        return iter(self._servers)

    def _read(self) -> None:
        found = [one for each in self._sources for one in (self._of_file(each) if isinstance(each, Path) else [each])]
        if not found and self._read_at is None:
            log.warning(
                "other names can't be resolved, because %s names no DNS server but this one. Add a line `nameserver "
                "ADDRESS` there. In a container, mount the host's file: -v /etc/resolv.conf:/etc/resolv.conf:ro",
                ", ".join(map(str, self._sources)),
            )
        # The last servers stay while the file is being rewritten, and after the host was told to ask only us.
        self._servers = list(dict.fromkeys(found)) or self._servers
        self._read_at = time.monotonic()

    def _of_file(self, path: Path) -> list[Address]:
        named, behind_stub = _name_servers(path), _name_servers(RESOLVED)
        found = self._others(named)
        if any(one.host in STUBS for one in found):
            # The stub is better than its servers, because it knows which of them is for which domain, as with a VPN.
            if any(one.reaches(self._listen) for one in behind_stub):
                found = [one for one in found if one.host not in STUBS]
            found += self._others(behind_stub)
        if named and not found:
            return self._others(behind_stub) or self._others(_name_servers(NETWORK_MANAGER))
        return found

    def _others(self, servers: list[Address]) -> list[Address]:
        return [one for one in servers if not one.reaches(self._listen)]


def _name_servers(path: Path) -> list[Address]:
    """Like the C library, it skips invalid lines, and takes a missing file for an empty one."""
    try:
        with path.open(errors="replace") as file:
            return name_servers_in(file.read(LONGEST_FILE))
    except OSError:
        return []


def name_servers_in(text: str) -> list[Address]:
    servers = []
    for words in (line.replace(";", "#").partition("#")[0].split() for line in text.splitlines()):
        if len(words) > 1 and words[0] == "nameserver":
            with suppress(ValueError):
                servers.append(Address.parse(words[1]))
    return servers
