"""`watch` and `exec-watch`."""

from __future__ import annotations

import datetime
import json
import signal
from subprocess import PIPE

import pytest

from etcdpy.client import Client
from tests.support.canned import Reply, canned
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


def test_an_event_has_the_previous_value_and_the_expiry(etcd: Client, after: int) -> None:
    etcd.set("/dir/a", "new", ttl=1000)
    event = json.loads(etcdctl(f"-o json watch /dir/a --after-index {after}").output)
    assert event["prevNode"]["value"] == "old"
    assert datetime.datetime.fromisoformat(event["node"]["expiration"]) == etcd.get("/dir/a").expiration


def test_an_index_that_the_members_have_forgotten_is_an_error() -> None:
    with canned(Reply({"errorCode": 401, "message": "outdated", "index": 2000}, 400)) as member:
        done = etcdctl(f"--no-sync --endpoints {member.url} watch /a --after-index 7")
    assert done == Outcome(4, "", "Error:  401: outdated [2000]\n")
    assert member.received[0].line == "GET /v2/keys/a?wait=true&waitIndex=8"


def test_a_watch_for_ever_ends_with_ctrl_c(etcd: Client, after: int) -> None:
    with Forked([ETCDPYCTL, "watch", "/dir/a", "-f", f"--after-index={after}"], stdout=PIPE, text=True) as process:
        assert process.stdout is not None
        for value in ("1", "2"):
            etcd.set("/dir/a", value)
            assert process.stdout.readline() == f"{value}\n"
        process.send_signal(signal.SIGINT)
    assert process.returncode == 0


def test_a_command_gets_each_change_of_a_key_in_its_variables(etcd: Client, after: int) -> None:
    etcd.mkdir("/dir/directory")
    etcd.update("/dir/a", "new")
    echo = "echo $ETCD_WATCH_ACTION $ETCD_WATCH_KEY $ETCD_WATCH_VALUE $ETCD_WATCH_MODIFIED_INDEX"
    words = [ETCDPYCTL, "exec-watch", "-r", f"--after-index={after}", "/dir", "--", "sh", "-c", echo]
    with Forked(words, stdout=PIPE, stderr=PIPE, text=True) as process:
        assert process.stdout is not None
        line = process.stdout.readline()
        process.terminate()
        assert process.communicate()[1] == "Ignored dir /dir/directory change\n"
    assert line == f"update /dir/a new {etcd.get('/dir/a').modified_index}\n"


def test_a_command_that_cannot_start_is_an_error(etcd: Client, after: int) -> None:
    etcd.set("/dir/a", "new")
    done = etcdctl(f"exec-watch --after-index {after} /dir/a nonsense")
    assert done == Outcome(1, "", "fork/exec nonsense: no such file or directory\n")
