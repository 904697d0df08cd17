"""`python -m bench.clients`: compares our client for v2 with python-etcd and with Python's own HTTP client, and our
client for v3 with others (`clients_v3.py`).

The cluster has three members, whose data is in memory, so that the disk does not decide. The programs take turns, and
the result is the median of all rounds."""

from __future__ import annotations

import asyncio
import http.client
import shutil
import statistics
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Final

import click
import etcd as python_etcd

from etcdpy.client import AsyncClient, Client

from . import clients_v3
from .address import Address
from .errors import BenchError
from .result import ETCDPY
from .servers import Product, plan, run

MEMORY: Final = "/dev/shm"
AT_ONCE: Final = 64
ROUNDS: Final = 5
WRITES: Final = 6_400
READS: Final = 3_000
VALUE: Final = "x" * 100


def writes_with_asyncio(address: Address) -> float:
    async def write_some(client: AsyncClient, writer: int) -> None:
        for number in range(WRITES // AT_ONCE):
            await client.set(f"/bench/{writer}", str(number) + VALUE)

    async def write_all() -> float:
        async with AsyncClient(address.url) as client:
            await client.get("/")
            began = time.perf_counter()
            await asyncio.gather(*(write_some(client, writer) for writer in range(AT_ONCE)))
            return WRITES / (time.perf_counter() - began)

    return asyncio.run(write_all())


def writes_with_threads(address: Address) -> float:
    with Client(address.url) as client:
        return _rate_of_threads(lambda key, value: client.set(key, value))


def writes_with_python_etcd(address: Address) -> float:
    client = python_etcd.Client(host="127.0.0.1", port=address.port)
    return _rate_of_threads(lambda key, value: client.write(key, value))


def _rate_of_threads(write: Callable[[str, str], object]) -> float:
    def write_some(writer: int) -> None:
        for number in range(WRITES // AT_ONCE):
            write(f"/bench/{writer}", str(number) + VALUE)

    with ThreadPoolExecutor(AT_ONCE) as threads:
        began = time.perf_counter()
        for _ in threads.map(write_some, range(AT_ONCE)):
            pass
        return WRITES / (time.perf_counter() - began)


def read_with_client(address: Address) -> float:
    with Client(address.url) as client:
        return _microseconds(lambda: client.get("/bench/0"))


def read_with_http_client(address: Address) -> float:
    connection = http.client.HTTPConnection("127.0.0.1", address.port, timeout=5)

    def read() -> None:
        connection.request("GET", "/v2/keys/bench/0")
        connection.getresponse().read()

    try:
        return _microseconds(read)
    finally:
        connection.close()


def _microseconds(read: Callable[[], object]) -> float:
    """The median time of one read."""
    times = []
    for _ in range(READS):
        began = time.perf_counter()
        read()
        times.append(time.perf_counter() - began)
    return statistics.median(times) * 1e6


MEASUREMENTS: Final = {
    f"writes/s, AsyncClient, {AT_ONCE} tasks": writes_with_asyncio,
    f"writes/s, Client, {AT_ONCE} threads": writes_with_threads,
    f"writes/s, python-etcd, {AT_ONCE} threads": writes_with_python_etcd,
    "µs for a read, Client": read_with_client,
    "µs for a read, http.client": read_with_http_client,
}


@click.command()
@click.option("--etcdpy", default=str(Path(sys.executable).with_name("etcdpy")), help="The etcdpy program.")
@click.option("--api", "apis", multiple=True, type=click.Choice(["v2", "v3"]), help="Only the clients of this API.")
def main(etcdpy: str, apis: tuple[str, ...]) -> None:
    """Compare Python clients."""
    if shutil.which(etcdpy) is None:
        raise click.ClickException(f"no `{etcdpy}`: make install")
    tables = {"v2": _table, "v3": clients_v3.table}
    with tempfile.TemporaryDirectory(prefix="bench-", dir=MEMORY) as directory:
        try:
            with run(plan(Product(ETCDPY, etcdpy), Path(directory))) as cluster:
                for api in apis or tables:
                    for line in tables[api](cluster.leader().address, ROUNDS):
                        click.echo(line)
                    click.echo()
        except BenchError as error:
            raise click.ClickException(str(error)) from error


def _table(address: Address, rounds: int) -> Iterator[str]:
    found = [{name: measure(address) for name, measure in MEASUREMENTS.items()} for _ in range(rounds)]
    for name in MEASUREMENTS:
        yield f"{name:<42} {statistics.median(figures[name] for figures in found):>10,.0f}"


if __name__ == "__main__":
    main()
