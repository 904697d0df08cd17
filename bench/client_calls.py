"""The CPU time that a Python client of the v3 API needs for a call. It prints microseconds as JSON.

    python bench/client_calls.py LIBRARY PORT IN_FLIGHT

python-etcd3 needs an old `protobuf`, and so its own Python environment. Therefore this file imports nothing of the
benchmark, and each library only when it is measured. The time is that of all threads of the process.
"""

from __future__ import annotations

import asyncio
import importlib
import json
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

CALLS = 1_280
WARM_UP_CALLS = 128
VALUE = b"x" * 100


def _ours(kind: str, port: int) -> Any:
    return getattr(importlib.import_module("etcdpy.client.v3"), kind)(f"http://127.0.0.1:{port}")


BLOCKING: dict[str, Callable[[int], Any]] = {
    "Client": lambda port: _ours("Client", port),
    "python-etcd3": lambda port: importlib.import_module("etcd3").client("127.0.0.1", port, timeout=5),
}
WITH_ASYNCIO: dict[str, Callable[[int], Any]] = {
    "AsyncClient": lambda port: _ours("AsyncClient", port),
    "aetcd": lambda port: importlib.import_module("aetcd").Client("127.0.0.1", port, timeout=5),
}


def _calls_of(client: Any) -> dict[str, Callable[[bytes], Any]]:
    """The gets are linearizable in all libraries."""
    return {"put": lambda key: client.put(key, VALUE), "get": client.get}


def _check(name: str, result: Any) -> None:
    if name == "get" and (result[0] if type(result) is tuple else result.value) != VALUE:
        raise SystemExit(f"a get has returned {result!r}")


def with_threads(client: Any, keys: list[bytes]) -> dict[str, float]:
    def repeat(name: str, key: bytes, times: int) -> None:
        call = _calls_of(client)[name]
        for _ in range(times):
            _check(name, call(key))

    found = {}
    with client, ThreadPoolExecutor(len(keys)) as threads:
        for name in ("put", "get"):
            for calls in (WARM_UP_CALLS, CALLS):
                begun = time.process_time()
                for running in [threads.submit(repeat, name, key, calls // len(keys)) for key in keys]:
                    running.result()
                found[name] = (time.process_time() - begun) / calls * 1e6
    return found


async def with_tasks(open_client: Callable[[], Any], keys: list[bytes]) -> dict[str, float]:
    async def repeat(name: str, key: bytes, times: int) -> None:
        call = _calls_of(client)[name]
        for _ in range(times):
            _check(name, await call(key))

    found = {}
    async with open_client() as client:
        for name in ("put", "get"):
            for calls in (WARM_UP_CALLS, CALLS):
                begun = time.process_time()
                await asyncio.gather(*(repeat(name, key, calls // len(keys)) for key in keys))
                found[name] = (time.process_time() - begun) / calls * 1e6
    return found


def main(library: str, port: int, in_flight: int) -> dict[str, float]:
    keys = [b"/bench/%d" % number for number in range(in_flight)]
    if library in BLOCKING:
        return with_threads(BLOCKING[library](port), keys)
    return asyncio.run(with_tasks(lambda: WITH_ASYNCIO[library](port), keys))


if __name__ == "__main__":
    json.dump(main(sys.argv[1], int(sys.argv[2]), int(sys.argv[3])), sys.stdout)
