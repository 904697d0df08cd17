"""The members and ports of `etcdpyctl dev`. A file keeps them, because the members' data contains their peer URLs."""

from __future__ import annotations

import errno
import json
import socket
from collections.abc import Collection
from itertools import islice
from pathlib import Path
from typing import Final, NamedTuple

from etcdpy.mirror.text_files import decode
from etcdpy.testing.ports import HOST

FILE: Final = "cluster.json"
DEFAULT_MEMBERS: Final = 3
DEFAULT_PORT: Final = 2379
OWN_FILES: Final = ("ca.pem", "ca-key.pem", "server.pem", "server-key.pem", "peer.pem", "peer-key.pem", "m1")


class Layout(NamedTuple):
    tls: bool
    client_ports: list[int]
    peer_ports: list[int]


def prepare(directory: Path, members: int | None, port: int | None, *, no_tls: bool) -> Layout:
    """Returns the layout of the cluster in the directory, or of a new one, and saves it. What is not given stays as it
    was. Raises ValueError if the options don't fit the cluster, or if a port is taken."""
    file = directory / FILE
    if file.exists():
        layout = _changed(_load(file), directory, members, port, no_tls=no_tls)
    elif found := next((name for name in OWN_FILES if (directory / name).exists()), None):
        raise ValueError(f"--dir {directory} has a {found} that `dev` did not make. Choose another directory")
    else:
        ports = _ports_from(port or DEFAULT_PORT, 2 * (members or DEFAULT_MEMBERS))
        layout = Layout(not no_tls, ports[::2], ports[1::2])
    for one in (*layout.client_ports, *layout.peer_ports):
        if reason := _why_not_free(one):
            advice = "Is this cluster running?" if file.exists() else "Choose another one with --port"
            raise ValueError(f"port {one}: {reason}. {advice}")
    directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    temporary = file.with_suffix(".new")
    temporary.write_text(json.dumps(layout._asdict()) + "\n")
    temporary.replace(file)
    return layout


def _load(file: Path) -> Layout:
    try:
        tls, clients, peers = Layout(**json.loads(decode(file.read_bytes())))
        if type(tls) is bool and len(clients) == len(peers) > 0 and all(0 < port < 1 << 16 for port in clients + peers):
            return Layout(tls, [*map(int, clients)], [*map(int, peers)])
    except (ValueError, TypeError):
        pass
    raise ValueError(f"{file} does not describe a cluster of `dev`. Choose another --dir")


def _changed(layout: Layout, directory: Path, members: int | None, port: int | None, *, no_tls: bool) -> Layout:
    advice = "Leave out the option, choose another --dir, or delete this one with its data"
    count = len(layout.peer_ports)
    if members not in (None, count):
        raise ValueError(f"--members {members}: the cluster in {directory} has {count}. {advice}")
    if no_tls and layout.tls:
        raise ValueError(f"--no-tls: the cluster in {directory} has TLS. {advice}")
    if port in layout.peer_ports:
        raise ValueError(f"--port {port}: the members in {directory} use it among themselves. Choose another one")
    if port is None or port == layout.client_ports[0]:
        return layout
    return layout._replace(client_ports=_ports_from(port, count, layout.peer_ports))


def _ports_from(first: int, count: int, taken: Collection[int] = ()) -> list[int]:
    """This port, and the next free ones."""
    free = (port for port in range(first + 1, 1 << 16) if port not in taken and not _why_not_free(port))
    ports = [first, *islice(free, count - 1)]
    if len(ports) < count:
        raise ValueError(f"--port {first}: the cluster needs {count} free ports from there on. Choose a lower one")
    return ports


def _why_not_free(port: int) -> str:
    try:
        socket.create_server((HOST, port)).close()
    except OSError as error:
        return "another program uses it" if error.errno == errno.EADDRINUSE else str(error.strerror)
    return ""
