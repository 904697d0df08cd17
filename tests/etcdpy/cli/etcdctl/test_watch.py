"""`watch` and `exec-watch`."""

from __future__ import annotations

import datetime
import json
import os
import re
import signal
from subprocess import PIPE

import psutil
import pytest

from etcdpy.client import Client, Event, Resync
from etcdpy.client.flow import Flow
from etcdpy.client.values import read_event
from etcdpy.client.watching import Watching
from tests.support.canned import Reply, canned
from tests.support.cluster import eventually
from tests.support.etcdctl import Outcome, etcdctl
from tests.support.forking import ETCDPYCTL, Forked


@pytest.fixture
def after(etcd: Client) -> int:
    """The index of the store's last change, which has set /dir/a."""
    etcd.set("/dir/a", "old")
    return etcd.get("/dir/a").modified_index


def test_a_watch_ends_with_the_first_change_of_a_key_after_the_index(etcd: Client, after: int) -> None:
    etcd.mkdir("/dir/directory")
    etcd.set("/dir/b", "first")
    etcd.set("/dir/a", "second")
    assert etcdctl(f"watch /dir -r --after-index {after}") == Outcome(0, "[set] /dir/b\nfirst\n")
    assert etcdctl(f"watch /dir/a --after-index {after}") == Outcome(0, "second\n")


def test_without_an_index_a_watch_ignores_earlier_changes(etcd: Client, after: int) -> None:
    with Forked([ETCDPYCTL, "watch", "/dir/a"], stdout=PIPE, text=True) as process:
        eventually(lambda: etcd.set("/dir/a", "new") and process.poll() is not None, "end of the watch")
        assert process.communicate()[0] == "new\n"


def test_a_removal_shows_the_previous_value_and_no_new_one(etcd: Client, after: int) -> None:
    etcd.delete("/dir/a")
    assert etcdctl(f"watch /dir/a --after-index {after}").output == "PrevNode.Value: old\n"
    assert json.loads(etcdctl(f"-o json watch /dir/a --after-index {after}").output)["node"]["value"] == ""


def test_an_event_has_the_previous_value_and_the_expiry(etcd: Client, after: int) -> None:
    etcd.set("/dir/a", "new", ttl=1000)
    event = json.loads(etcdctl(f"-o json watch /dir/a --after-index {after}").output)
    assert (event["prevNode"]["value"], event["node"]["ttl"] > 800) == ("old", True)
    assert datetime.datetime.fromisoformat(event["node"]["expiration"]) == etcd.get("/dir/a").expiration


def test_an_index_that_the_members_have_forgotten_is_an_error() -> None:
    with canned(Reply({"errorCode": 401, "message": "outdated", "index": 2000}, 400)) as member:
        done = etcdctl(f"--no-sync --endpoints {member.url} watch /a --after-index 7")
    assert done == Outcome(4, "", "Error:  401: outdated [2000]\n")
    assert [one.line for one in member.received] == ["GET /v2/keys/a?wait=true&waitIndex=8"]


def test_a_watch_for_ever_ends_with_ctrl_c(etcd: Client, after: int) -> None:
    with Forked([ETCDPYCTL, "watch", "/dir/a", "-f", f"--after-index={after}"], stdout=PIPE, text=True) as process:
        assert process.stdout is not None
        for value in ("1", "2"):
            etcd.set("/dir/a", value)
            assert process.stdout.readline() == f"{value}\n"
        process.send_signal(signal.SIGINT)
    assert process.returncode == 0


def test_a_command_gets_each_change_of_a_key_in_its_variables(etcd: Client, after: int) -> None:
    """The second command starts while the first one still runs."""
    etcd.mkdir("/dir/directory")
    etcd.update("/dir/a", "new")
    etcd.delete("/dir/a")
    inherited = {**os.environ, "MINE": "kept", "ETCD_WATCH_KEY": "/outer", "ETCD_WATCH_VALUE": "outer"}
    echo = "echo $MINE $ETCD_WATCH_ACTION $ETCD_WATCH_KEY $ETCD_WATCH_VALUE $ETCD_WATCH_MODIFIED_INDEX; cat"
    words = [ETCDPYCTL, "exec-watch", "-r", f"--after-index={after}", "/dir", "--", "sh", "-c", echo]
    with Forked(words, stdin=PIPE, stdout=PIPE, stderr=PIPE, text=True, env=inherited) as process:
        assert process.stdout is not None
        lines = {process.stdout.readline() for _ in range(2)}
        process.terminate()
        assert process.communicate()[1] == "Ignored dir /dir/directory change\n"
    last = etcd.get("/").index
    assert lines == {f"kept update /dir/a new {last - 1}\n", f"kept delete /dir/a {last}\n"}


def test_commands_that_have_ended_do_not_pile_up(etcd: Client, after: int) -> None:
    words = [ETCDPYCTL, "exec-watch", f"--after-index={after}", "/dir/a", "--", "sh", "-c", "echo $$"]
    with Forked(words, stdout=PIPE, text=True) as process:
        assert process.stdout is not None
        etcd.set("/dir/a", "1")
        first = psutil.Process(int(process.stdout.readline()))
        eventually(lambda: first.status() == psutil.STATUS_ZOMBIE, "end of the first command")
        etcd.set("/dir/a", "2")
        process.stdout.readline()
        is_left = first.is_running()
        process.send_signal(signal.SIGINT)
    assert (is_left, process.returncode) == (False, 0)


def test_a_command_that_cannot_start_is_an_error(etcd: Client, after: int) -> None:
    etcd.set("/dir/a", "new")
    done = etcdctl(f"exec-watch --after-index {after} /dir/a nonsense")
    assert done == Outcome(1, "", "fork/exec nonsense: no such file or directory\n")


def test_a_value_that_no_variable_can_hold_is_an_error(etcd: Client, after: int) -> None:
    etcd.set("/dir/a", "a\0b")
    done = etcdctl(f"exec-watch --after-index {after} /dir/a true")
    assert done == Outcome(1, "", "fork/exec true: no variable can hold the change of '/dir/a': embedded null byte\n")


def test_a_watch_waits_for_its_index_and_tells_of_lost_changes(monkeypatch: pytest.MonkeyPatch) -> None:
    def change(index: int) -> Event:
        return read_event({"action": "set", "node": {"key": "/a", "value": f"v{index}", "modifiedIndex": index}})

    found: list[Event | Resync] = [Resync(None, 5), change(7), change(8), Resync(None, 2000), change(2001)]

    def next_event(_: Watching) -> Flow[Event | Resync]:
        yield from ()
        if not found:
            raise KeyboardInterrupt
        return found.pop(0)

    monkeypatch.setattr(Watching, "next", next_event)
    with canned(Reply({})) as member:
        done = etcdctl(f"--no-sync --endpoints {member.url} -o extended watch /a -f --after-index 7")
    assert re.findall(r"^Index: (\d+)\n\n(.*)", done.output, re.MULTILINE) == [("0", "v8"), ("8", "v2001")]
    assert done.errors == "Changes before index 2000 may have been missed: no member keeps them.\n"
