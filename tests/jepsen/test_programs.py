"""The workloads of our client for v3, with an API that has no cluster behind it."""

import asyncio
import random

import pytest

from tests.jepsen.checks import judge
from tests.jepsen.client import Client
from tests.jepsen.client_bugs import CLIENT_BUGS, planted
from tests.jepsen.history import Recorder, read_history
from tests.jepsen.remote import KINDS, Remote
from tests.jepsen.verdict import PASSED
from tests.jepsen.workloads import WORKLOADS, programs
from tests.support.cluster import HOST
from tests.support.http_fakes import running_api

EXPECTED = {
    "client-writes": {"put", "modify", "scan"},
    "client-watch": {"extend", "compact", "watch", "changes", "cache", "cached"},
    "client-lock": {"lock", "held", "guarded", "unlock"},
}


@pytest.mark.parametrize("bug", CLIENT_BUGS)
def test_each_known_bug_fits_the_source_of_the_client(bug):
    with planted(bug):
        pass


def test_both_clients_do_all_operations_and_pass_the_checks(tmp_path, monkeypatch):
    """The users take turns, so two processes are enough."""
    for name in ("COMPACT_SECONDS", "LATE_SECONDS", "LOOK_SECONDS", "PAUSED", "LONG"):
        monkeypatch.setattr(programs, name, 0)

    async def work():
        async with running_api() as api:
            remotes = {kind: Remote([f"http://{HOST}:{api.port}"]) for kind in KINDS}
            users = [user for name in EXPECTED for user in WORKLOADS[name]()]
            clients = [Client(recorder, "m1", HOST, api.port, remotes[user.kind]) for user in users]
            draw = random.Random(1)
            try:
                for user, client in 7 * list(zip(users, clients, strict=True)):
                    await user.step(client, draw)
                for user, client in zip(users, clients, strict=True):
                    await user.finish(client)
            finally:
                for client in clients:
                    client.close()

    recorder = Recorder(tmp_path / "history.jsonl")
    asyncio.run(work())
    recorder.close()
    history = read_history(tmp_path / "history.jsonl")
    for name, expected in EXPECTED.items():
        assert {operation.f for operation in history.of(name) if operation.outcome == "ok"} == expected
        assert set(judge(history, name).values()) == {PASSED}
