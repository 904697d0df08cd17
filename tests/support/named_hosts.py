"""Simulated hosts that find each other through the test's own DNS server, and clusters on them.

pytestmark = pytest.mark.skipif(why_impossible() is not None, reason=str(why_impossible()))

with NamedNetwork() as network, NamedCluster(network, tls=True) as cluster:
    m1, m2, m3 = cluster.members              # on m1.etcd.test, m2.etcd.test and m3.etcd.test
    network.dns.silence(m3.host.name)         # see name_server.py
    m2.host.configure_resolver(network.dead_name_server, network.dns.address, options="timeout:1")
    m1.host.move()
    cluster.client_v3().put("a", "1")         # the test's process uses addresses, and needs no DNS

    laptop = network.add_host("laptop")
    flags = [f"--endpoints={m1.client_url}", f"--cacert={cluster.ca}"]
    laptop.run(ETCDPYCTL, *flags, "ls")
    watcher = laptop.process("watcher", ETCDPYCTL, *flags, "watch", "a")
    watcher.start()

The hosts have no route to anywhere else. Each has its own /etc/resolv.conf and /etc/hosts, so the C library really asks
the DNS server. They share all other files with the test. Their programs end with the network, or with the test run.
"""

from __future__ import annotations

import functools
import http.client
import os
import shutil
import subprocess
import tempfile
from collections.abc import Iterable, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Any, BinaryIO, Final, Self

from etcdpy.client import AsyncClient, Client, v3
from etcdpy.testing.cluster import PROGRAM, QUICK
from etcdpy.testing.process import Process
from etcdpy.testing.reaper import reaper
from tests.support.certificates import CLIENT, Authority, Issued
from tests.support.cluster import DEADLINE_SECONDS, Cluster, Member, clean_environment
from tests.support.hosts import Host, Network, output_of, why_no_namespaces
from tests.support.name_server import NameServer

DOMAIN: Final = "etcd.test"
IPV6_PREFIX: Final = "2001:db8::"
"""RFC 3849 reserves these addresses for examples."""
CLIENT_PORT: Final = 2379
PEER_PORT: Final = 2380
PACKAGES: Final = {"ip": "iproute2", "ip6tables": "iptables"}
OWN_FILES: Final = """
umount /proc
echo 'hosts: files dns' > /run/nsswitch.conf
touch /run/hosts /run/resolv.conf
for file in hosts resolv.conf nsswitch.conf; do
    target=$(readlink -m /etc/$file)
    case $target in /run/*) mkdir -p "${target%/*}" && touch "$target";; esac
    mount --bind /run/$file "$target"
done
"""
"""Programs keep the test's process ids, so they need the test's /proc, which lies under the host's. With systemd,
/etc/resolv.conf is a link into /run, which is empty on a new host."""


@functools.cache
def why_impossible() -> str | None:
    """Why there can be no named hosts here, or None."""
    if os.geteuid() != 0:
        return "only root can create network namespaces"
    for program, package in PACKAGES.items():
        if shutil.which(program) is None:
            return f"no `{program}` on PATH (apt-get install {package})"
    return why_no_namespaces()


class NamedNetwork:
    """A network with a DNS server, `dns`. `directory` is for the logs of the hosts' programs, and for other files."""

    def __init__(self) -> None:
        with ExitStack() as resources:
            self.directory = Path(tempfile.mkdtemp(prefix="hosts-"))
            reaper().folder_made(self.directory)
            resources.callback(reaper().folder_removed, self.directory)
            resources.callback(shutil.rmtree, self.directory)
            self.link = resources.enter_context(Network())
            self.dns = resources.enter_context(NameServer(self.link.gateway))
            self._resources = resources.pop_all()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._resources.close()

    def add_host(self, label: str, *, ipv6: bool = False) -> NamedHost:
        """A new host with the name LABEL.etcd.test, which DNS knows."""
        host = NamedHost(self, self._resources.enter_context(Host(label)), ipv6=ipv6)
        self._resources.callback(host.kill_processes)
        return host

    @functools.cached_property
    def dead_name_server(self) -> str:
        """The address of a name server that is down. Nothing comes back from it, not even an ICMP error."""
        address = self.link.new_address()
        output_of(["ip", "address", "add", f"{address}/32", "dev", self.link.interface])
        self._resources.enter_context(NameServer(address)).silence()
        return address


class NamedHost:
    def __init__(self, network: NamedNetwork, host: Host, *, ipv6: bool) -> None:
        self._network, self._host = network, host
        self._processes: list[Process] = []
        self.name = f"{host.name}.{DOMAIN}"
        self.address = network.link.connect(host, default_route=False)
        self.ipv6_address: str | None = None
        self.fixed_address = network.link.new_address()
        """The test's process reaches the host here. DNS doesn't know this address, and `move` keeps it."""
        host.execute("ip", "address", "add", f"{self.fixed_address}/32", "dev", "eth0")
        if ipv6:
            self._add_ipv6_address()
        host.execute("sh", "-ec", OWN_FILES)
        self.configure_resolver()
        self.write_hosts_file()
        self.publish()

    @property
    def addresses(self) -> list[str]:
        return [address for address in (self.address, self.ipv6_address) if address]

    def publish(self) -> None:
        """Lets DNS answer the host's name with its addresses."""
        self._network.dns.set(self.name, *self.addresses)

    def configure_resolver(self, *servers: str, options: str = "", search: str = "") -> None:
        """Writes /etc/resolv.conf. Without `servers`, it names the network's. Without `options`, such as
        "timeout:1 attempts:1", glibc asks each server twice, and waits 5 s each time."""
        lines = [f"nameserver {server}" for server in servers or [self._network.dns.address]]
        self._write("resolv.conf", [*lines, f"search {search or '.'}", f"options {options}"])

    def write_hosts_file(self, *lines: str) -> None:
        """Writes /etc/hosts, with localhost and these lines."""
        self._write("hosts", ["127.0.0.1 localhost", "::1 localhost", *lines])

    def move(self, *, publish: bool = True) -> None:
        """Gives the host new addresses. Nobody has the old ones afterwards, so its connections hang."""
        self.execute("ip", "address", "delete", f"{self.address}/24", "dev", "eth0")
        self.address = self._network.link.new_address()
        self.execute("ip", "address", "add", f"{self.address}/24", "dev", "eth0")
        if self.ipv6_address:
            self.execute("ip", "address", "delete", f"{self.ipv6_address}/64", "dev", "eth0")
            self._add_ipv6_address()
        if publish:
            self.publish()

    def drop_ipv6(self) -> None:
        """A firewall drops the TCP packets that arrive over IPv6. Neighbour discovery goes on, so no caller gets an
        error."""
        self.execute("ip6tables", "--append", "INPUT", "--protocol", "tcp", "--jump", "DROP")

    def command(self, *command: str | Path) -> list[str]:
        """The command line that runs a program on this host, in the current directory. Each part of it replaces itself
        with the next, so the process id is the program's own."""
        enter = ["nsenter", f"--target={self._host.pid}", "--mount", "--net", "--uts", "--"]
        return [*enter, "env", f"--chdir={Path.cwd()}", *map(str, command)]

    def execute(self, *command: str) -> str:
        """Returns the output of a command that must succeed."""
        return output_of(self.command(*command))

    def run(self, *command: str | Path, **options: Any) -> subprocess.CompletedProcess[str]:
        """Like `subprocess.run` with captured text."""
        defaults = {"capture_output": True, "text": True, "timeout": 50, "env": clean_environment()}
        return subprocess.run(["setpriv", "--pdeathsig=KILL", *self.command(*command)], **defaults | options)

    def process(self, name: str, *command: str | Path) -> Process:
        """A program for the background, not yet started. Its log is NAME.log in the network's directory."""
        process = Process(name, self._network.directory)
        process.command, process.environment = self.command(*command), clean_environment()
        self._processes.append(process)
        return process

    def kill_processes(self) -> None:
        for process in self._processes:
            process.kill()

    def _add_ipv6_address(self) -> None:
        self.ipv6_address = IPV6_PREFIX + self.address.rpartition(".")[2]
        self.execute("ip", "address", "add", f"{self.ipv6_address}/64", "dev", "eth0", "nodad")

    def _write(self, file: str, lines: list[str]) -> None:
        Path(f"/proc/{self._host.pid}/root/run/{file}").write_text("\n".join([*lines, ""]))


class NamedMember(Member):
    """`client_url` and `peer_url` have the host's name. `endpoint` has an address, for the test's process."""

    def __init__(self, name: str, directory: Path, host: NamedHost, ca: Path | None, shown: Issued | None) -> None:
        self._scheme = "https" if ca else "http"
        endpoint = f"{self._scheme}://{host.fixed_address}:{CLIENT_PORT}"
        super().__init__(name, directory, endpoint, f"{self._scheme}://{host.name}:{PEER_PORT}", ca)
        self.host = host
        self.client_url = f"{self._scheme}://{host.name}:{CLIENT_PORT}"
        self.environment = clean_environment()
        if self._tls and shown:
            self._tls.load_cert_chain(*shown.files)

    def connection(self, seconds: float = DEADLINE_SECONDS) -> http.client.HTTPConnection:
        if self._tls is None:
            return http.client.HTTPConnection(self.address, self.port, timeout=seconds)
        return http.client.HTTPSConnection(self.address, self.port, timeout=seconds, context=self._tls)

    def flags_among(self, members: Iterable[Any]) -> list[str]:
        everywhere = f"{self._scheme}://{'[::]' if self.host.ipv6_address else '0.0.0.0'}"
        return [
            f"--name={self.name}",
            f"--data-dir={self.data_dir}",
            f"--listen-client-urls={everywhere}:{CLIENT_PORT}",
            f"--advertise-client-urls={self.client_url}",
            f"--listen-peer-urls={everywhere}:{PEER_PORT}",
            f"--initial-advertise-peer-urls={self.peer_url}",
            "--initial-cluster=" + ",".join(f"{member.name}={member.peer_url}" for member in members),
        ]

    def _launch(self, log: BinaryIO) -> subprocess.Popen[bytes]:
        return subprocess.Popen(self.host.command(*self.command), stdout=log, stderr=log, env=self.environment)


class NamedCluster(Cluster):
    """Each member has a new host, and names in all URLs that it advertises. A flag that is added to a member's
    `command` replaces the earlier one.

    With `tls=True`, `authority` issues two certificates for each member: NAME-peer.pem has only the host's name, and
    NAME.pem, for the client port, also has its fixed address. Peers must show a certificate. With
    `client_certificates=True`, clients must, too. The cluster's own requests and clients show `client_certificate`,
    whose common name is root."""

    members: tuple[NamedMember, ...]

    def __init__(
        self,
        network: NamedNetwork,
        members: int = 3,
        *,
        tls: bool = False,
        client_certificates: bool = False,
        ipv6: bool = False,
        flags: Iterable[str] = (),
        program: Sequence[str] | None = None,
        start: bool = True,
    ) -> None:
        super().__init__(1, start=start)  # for the directory; its member on loopback is replaced below
        self._named_network, self._ipv6 = network, ipv6
        self._program, self._flags = program or PROGRAM, [*QUICK, *flags]
        self.authority = Authority(self.directory) if tls else None
        self.ca = self.authority.path if self.authority else None
        self.client_certificate = None
        if client_certificates:
            assert self.authority, "client certificates need tls=True"
            self.client_certificate = self.authority.issue("root", (), CLIENT)
            self._flags += ["--client-cert-auth", f"--trusted-ca-file={self.ca}"]
        self.members = tuple(self._new_member(f"m{number}") for number in range(1, members + 1))
        for member in self.members:
            self._write_command(member)

    def add_member(self) -> NamedMember:
        """One more member on a new host, with the flags for joining. The test calls `member add`, and starts it."""
        member = self._new_member(f"m{len(self.members) + 1}")
        self.members += (member,)
        self._write_command(member)
        member.command.append("--initial-cluster-state=existing")
        return member

    @property
    def client_urls(self) -> list[str]:
        """The endpoints for programs on the hosts."""
        return [member.client_url for member in self.members]

    def client(self, **options: Any) -> Client:
        return super().client(**self._client_options | options)

    def async_client(self, **options: Any) -> AsyncClient:
        return super().async_client(**self._client_options | options)

    def client_v3(self, **options: Any) -> v3.Client:
        return super().client_v3(**self._client_options | options)

    def async_client_v3(self, **options: Any) -> v3.AsyncClient:
        return super().async_client_v3(**self._client_options | options)

    @property
    def _client_options(self) -> dict[str, Any]:
        """A client must not ask the members for their URLs, because the test's process can't resolve them."""
        shown = self.client_certificate
        return {"discover": False} | ({"cert": shown.cert_file, "key": shown.key_file} if shown else {})

    def _new_member(self, name: str) -> NamedMember:
        host = self._named_network.add_host(name, ipv6=self._ipv6)
        return NamedMember(name, self.directory, host, self.ca, self.client_certificate)

    def _write_command(self, member: NamedMember) -> None:
        member.command = [*self._program, *member.flags_among(self.members), *self._tls_flags(member), *self._flags]

    def _tls_flags(self, member: NamedMember) -> list[str]:
        if self.authority is None:
            return []
        server = self.authority.issue(member.name, (member.host.name, member.host.fixed_address))
        peer = self.authority.issue(f"{member.name}-peer", (member.host.name,))
        return [
            f"--cert-file={server.cert_file}",
            f"--key-file={server.key_file}",
            f"--peer-cert-file={peer.cert_file}",
            f"--peer-key-file={peer.key_file}",
            f"--peer-trusted-ca-file={self.ca}",
            "--peer-client-cert-auth",
        ]
