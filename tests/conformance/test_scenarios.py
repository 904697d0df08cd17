"""Runs every recorded scenario against etcdpy and compares each answer with the recorded one of the real etcd.

Each scenario runs on three servers at the same time: one for each HTTP lane, and one that imitates etcd's bugs.
"""

from __future__ import annotations

import contextlib
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest

from .normalise import same
from .scenario import FOLDER, Scenario, load
from .servers import Server, etcdpy
from .session import play

FILES = sorted(FOLDER.glob("*.txt"))
_PATIENT_MAIN = """
from etcdpy.base import compiled
compiled.prefer()
from etcdpy.server.process import memory
memory.STALL_SECONDS = 600.0
from etcdpy.__main__ import main
raise SystemExit(main())
"""
PATIENT = (sys.executable, "-P", "-c", _PATIENT_MAIN)
"""A scenario's reader pauses during many writes. On a busy machine, a member would close it as stalled."""
SETTINGS = {
    "fast lane": ("--fast-lane=on",),
    "aiohttp lane": ("--fast-lane=off",),
    "etcd's quirks": ("--fast-lane=on", "--v2-quirks=etcd"),
}


@pytest.fixture(scope="module")
def pool() -> Iterator[ThreadPoolExecutor]:
    with ThreadPoolExecutor(len(SETTINGS)) as threads:
        yield threads


@pytest.fixture(scope="module")
def servers(pool: ThreadPoolExecutor) -> Iterator[dict[str, Server]]:
    with contextlib.ExitStack() as stack:
        started = list(
            pool.map(
                lambda flags: stack.enter_context(etcdpy("--unsafe-no-fsync", *flags, program=PATIENT)),
                SETTINGS.values(),
            )
        )
        yield dict(zip(SETTINGS, started, strict=True))


@pytest.mark.parametrize("scenario", [pytest.param(s, id=f"{f.stem}: {s.title}") for f in FILES for s in load(f)])
def test_answers_as_recorded_from_etcd(
    pool: ThreadPoolExecutor, servers: dict[str, Server], scenario: Scenario
) -> None:
    def differences(setting: str) -> list[str]:
        found = list(compare(scenario, servers[setting], quirks=setting == "etcd's quirks"))
        return [f"\non the server with {setting}:", *found] if found else []

    found = [line for lines in pool.map(differences, SETTINGS) for line in lines]
    assert not found, "\n".join(found)


def compare(scenario: Scenario, server: Server, *, quirks: bool) -> Iterator[str]:
    """Yield a readable difference for each step with a wrong answer."""
    begun = time.monotonic()
    for step, got in play(scenario, server):
        expected = step.expected(quirks=quirks)
        if not same("\n".join(expected), "\n".join(got), time.monotonic() - begun):
            yield "\n".join([f"> {step.question}", *step.headers, *marked("expected", expected), *marked("got", got)])


def marked(mark: str, lines: list[str]) -> Iterator[str]:
    return (f"  {mark:8} | {line}" for line in lines or ["(nothing)"])
