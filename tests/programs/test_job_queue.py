"""examples/job_queue under uvicorn, through kills, snapshots and a new member."""

import json
import sys
from contextlib import ExitStack, closing, suppress
from http.client import HTTPConnection, HTTPException

import pytest

from cluster import Position, Version
from etcdpy.testing.process import Process
from examples.job_queue.jobs import Jobs
from tests.support.cluster import eventually
from tests.support.documentation import ROOT
from tests.support.ports import free_port

pytest.importorskip("uvicorn")


class Server(Process):
    def __init__(self, name, directory, peers, **variables):
        super().__init__(name, directory)
        self.port = free_port()
        self.command = [sys.executable, "-m", "uvicorn", f"--app-dir={ROOT}/examples", f"--port={self.port}"]
        self.command += ["job_queue.app:app"]
        self.environment |= {"NAME": name, "PEERS": ",".join(map("=".join, peers.items())), "SNAPSHOT_COUNT": "10"}
        self.environment |= {"DATA_DIR": str(directory / name), "PYTHONPATH": str(ROOT), **variables}

    def ask(self, method, target, body=None, status=200):
        """Retries as a client would, while the server starts or has no quorum."""

        def respond():
            assert self.is_running, self.log_text
            with suppress(OSError, HTTPException), closing(HTTPConnection("127.0.0.1", self.port)) as connection:
                connection.request(method, target, body)
                response = connection.getresponse()
                return response.status != 503 and (response.status, json.loads(response.read()))

        found, value = eventually(respond, f"{method} {target}", 60)
        assert found == status, value
        return value


def test_only_commands_of_the_second_release_let_a_job_fail(tmp_path):
    with closing(Jobs(tmp_path / "old")) as old, closing(Jobs(tmp_path / "new")) as new:
        commands = [["add", "mail", ""], *[["claim", 0], ["requeue", 1]] * 3]
        old.apply(commands, Position(2, 1, 0, Version(0, 1)))
        new.apply(commands, Position(2, 1, 0, Version(0, 2)))
        assert (old.counts(), new.counts()) == ({"waiting": 1}, {"failed": 1})
        assert old.digest() != new.digest()
        new.apply([["retry", "mail"]], Position(3, 1, 0, Version(0, 2)))
        assert old.digest() == new.digest()


def test_no_job_is_lost_or_doubled(tmp_path):
    def start(name, **variables):
        servers[name] = Server(name, tmp_path, peers, **variables)
        servers[name].start()
        stack.callback(servers[name].kill)

    peers, servers = {name: f"http://127.0.0.1:{free_port()}" for name in "abc"}, {}
    with ExitStack() as stack:
        for name in peers:
            start(name)
        for number in [*range(25), 0]:
            servers["abc"[number % 3]].ask("PUT", f"/jobs/{number}", f"work {number}")
        servers["a"].ask("PUT", "/jobs/0", "other work", status=409)
        servers["a"].ask("POST", "/claims?seconds=-1", status=400)
        assert servers["b"].ask("POST", "/claims?seconds=1000")["payload"] == "work 0"
        assert servers["c"].ask("POST", "/jobs/0/done?attempt=1")["state"] == "done"
        eventually(lambda: all("snapshot made" in one.log_text for one in servers.values()), "snapshots")

        leader = servers[eventually(lambda: servers["a"].ask("GET", "/members")["leader"], "a leader")]
        leader.ask("POST", "/jobs/0/retry", status=409)
        moved = leader.ask("POST", "/resign")
        assert (moved["version"], moved["leader"] != leader.name) == ("0.2.0", True)
        leader = servers[moved["leader"]]
        leader.kill()
        other = next(one for one in servers.values() if one is not leader)
        assert other.ask("GET", "/jobs") == {"done": 1, "waiting": 24}
        assert other.ask("POST", "/claims?seconds=1")["id"] == "1"
        eventually(lambda: other.ask("GET", "/jobs/1")["state"] == "waiting", "the new leader's task")
        other.ask("POST", "/jobs/1/done?attempt=1", status=409)
        assert other.ask("POST", "/claims?seconds=1000")["attempt"] == 2

        other.ask("POST", "/snapshot")
        for one in servers.values():
            one.kill()
        for one in servers.values():
            one.start()
        counts = {"done": 1, "claimed": 1, "waiting": 23}
        assert [one.ask("GET", "/jobs") for one in servers.values()] == [counts] * 3

        peers["d"] = f"http://127.0.0.1:{free_port()}"
        other.ask("PUT", "/members/d", peers["d"])
        start("d", JOIN="1")
        assert servers["d"].ask("GET", "/jobs") == counts
        servers["d"].ask("DELETE", f"/members/{leader.name}")
        eventually(lambda: not leader.is_running, "the end of the removed member's server")
        assert servers["d"].ask("POST", "/jobs/1/done?attempt=2")["state"] == "done"
    assert not [one.name for one in servers.values() if "Traceback" in one.log_text]
