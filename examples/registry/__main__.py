"""Shows a whole service registry on this machine: `make registry`.

It starts a cluster, a DNS server, the catalog, the registrar and two containers. `front` finds `web` by its name.
Without Docker, two processes take the place of the containers. At the end, everything is stopped and removed.
"""

from __future__ import annotations

import signal
import sys
import time
from collections.abc import Callable
from pathlib import Path
from types import FrameType
from typing import TypeVar

import dns.exception
import dns.message
import dns.query

from etcdpy.client import Client, EtcdError
from etcdpy.registry import Discovery
from examples.registry.containers import DNS_PORT, IMAGE, Containers, DockerError
from examples.registry.processes import Processes
from examples.registry.web import GREETING, fetch

CTL = ".venv/bin/etcdpyctl"
MEMBERS = ("https://127.0.0.1:2379", "https://127.0.0.1:22379", "https://127.0.0.1:32379")
PYTHON = ".venv/bin/python"
NAME = "web.services.internal"
DNS_PLACE = ("127.0.0.1", 8600)
DNS = ":".join(map(str, DNS_PLACE))
CATALOG = "127.0.0.1:8500"
START_SECONDS = 60
SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)

Found = TypeVar("Found")


def main() -> None:
    for number in SIGNALS:
        signal.signal(number, stop)
    with Processes() as processes, Client(MEMBERS, ca="pki/ca.pem") as etcd:
        start_members(processes, etcd)
        try:
            containers = Containers()
        except DockerError as reason:
            print(f"Docker can't be used here: {reason}\nTwo processes take the place of containers.", flush=True)
            show_processes(processes, etcd)
        else:
            with containers:
                show_containers(containers, processes, etcd)


def stop(number: int, frame: FrameType | None) -> None:
    """Ends the contexts in `main`, which stop and remove everything. More signals don't interrupt that."""
    for each in SIGNALS:
        signal.signal(each, signal.SIG_IGN)
    print("\nStopping and removing everything …", flush=True)
    sys.exit()


def start_members(processes: Processes, etcd: Client) -> None:
    """Starts the cluster of `make run`, unless it is running."""
    if is_healthy(etcd):
        print("The cluster is already running.", flush=True)
        return
    print("Starting a cluster of three members …", flush=True)
    for line in Path("Procfile").read_text().splitlines():
        name, _, command = line.partition(": ")
        processes.start(name, command.removeprefix("exec "))


def is_healthy(etcd: Client) -> bool:
    try:
        return etcd.health()
    except EtcdError:
        return False


def is_in_dns(name: str) -> bool:
    host, port = DNS_PLACE
    try:
        return bool(dns.query.udp(dns.message.make_query(name, "A"), host, timeout=1, port=port).answer)
    except (dns.exception.Timeout, OSError):
        return False


def wait(look: Callable[[], Found | None], processes: Processes, subject: str) -> Found:
    """Looks until it finds something. Ends the program if that takes too long, or if another program has failed."""
    deadline = time.monotonic() + START_SECONDS
    while not (found := look()):
        if processes.failed() or time.monotonic() > deadline:
            sys.exit(f"{subject} does not work:\n{processes.last_lines()}")
        time.sleep(0.1)
    return found


def show_containers(containers: Containers, processes: Processes, etcd: Client) -> None:
    wait(lambda: is_healthy(etcd), processes, "the cluster")
    command = f"{CTL} registrar -internal --format json --metrics-listen 127.0.0.1:9101 etcd:///services"
    processes.start("registrar", command, DOCKER_HOST=containers.host)
    server = f"{CTL} dns --listen {DNS} --listen {containers.bridge}:{DNS_PORT}"
    if containers.may_serve_dns:
        processes.start("dns", server)
    else:
        containers.run_here(server)
    containers.run("web")
    containers.run("front", f"--dns={containers.bridge}", arguments=["80", f"http://{NAME}"])
    first = f"docker exec etcdpy-front getent hosts {NAME}"
    show(processes, etcd, first, f"docker run --detach --env=SERVICE_NAME=web {IMAGE}", "docker kill etcdpy-web")


def show_processes(processes: Processes, etcd: Client) -> None:
    wait(lambda: is_healthy(etcd), processes, "the cluster")
    processes.start("dns", f"{CTL} dns --listen {DNS}")
    web = f"{CTL} service run web -- {PYTHON} -m examples.registry.web 0"
    processes.start("web", web)
    processes.start("front", f"{CTL} service run front -- {PYTHON} -m examples.registry.front")
    show(processes, etcd, f"{CTL} service watch web", f"{web} &", "pkill --oldest --full registry.web")


def show(processes: Processes, etcd: Client, look: str, start_second: str, kill_first: str) -> None:
    """Starts the catalog, and waits until `front` shows the page of `web`. Then suggests commands until the end."""
    processes.start("catalog", f"{CTL} catalog --listen {CATALOG}")
    with Discovery(etcd, "front") as front:
        found = wait(front.choose, processes, "`front`")
    url = f"http://{found.address}:{found.port}"
    wait(lambda: fetch(url).startswith(GREETING), processes, "`web`")
    wait(lambda: '"web"' in fetch(f"http://{CATALOG}/v1/catalog/services"), processes, "the catalog")
    wait(lambda: is_in_dns(NAME), processes, "DNS")
    print(f"""
`front` has found `web` by its name, and shows its page at {url}:

  {fetch(url)}
Try this in a second terminal, in the same directory:

  curl {url}
  {CTL} service list
  dig @127.0.0.1 -p 8600 {NAME}
  curl http://{CATALOG}/v1/health/service/web
  {look}

Start a second instance of `web`, and kill the first one. `front` goes on working:

  {start_second}
  {kill_first}
  curl {url}

The log files are in {processes.logs}. Ctrl-C stops and removes everything.""", flush=True)  # fmt: skip
    while True:
        signal.pause()


if __name__ == "__main__":
    try:
        main()
    except DockerError as error:
        sys.exit(f"docker: {error}")
