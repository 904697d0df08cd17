"""`etcdpyctl exec`."""

from __future__ import annotations

import json
import os
import signal
import sys
from contextlib import contextmanager
from pathlib import Path

import pytest

from etcdpy.cli.config.following import Burst
from etcdpy.cli.config.writing import replace_file
from etcdpy.cli.system import start_time
from etcdpy.testing import Cluster
from tests.support.cluster import eventually
from tests.support.etcdctl import etcdpyctl
from tests.support.forking import ETCDPYCTL, Forked, run

IDLE = "while :; do sleep 60 & wait $!; done"
SERVER = f"trap 'echo stop; exit 7' TERM; echo start $SHOP_A; {IDLE}"
SLOW_TO_STOP = f"trap 'echo stop; until test -e go; do sleep 0.02; done; exit 7' TERM; echo start $SHOP_A; {IDLE}"


class Running:
    def __init__(self, process):
        self.process = process

    def prints(self, *lines):
        eventually(lambda: len(Path("out").read_text().splitlines()) >= len(lines), f"output {lines}")
        assert Path("out").read_text().splitlines() == [*lines]

    def warns(self, text):
        eventually(lambda: text in Path("err").read_text(), text)

    def stop(self):
        self.process.terminate()
        return self.process.wait(20)


@pytest.fixture(autouse=True)
def _own_directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@contextmanager
def running(script, *flags, interpreter="sh"):
    with open("out", "w") as out, open("err", "w") as err:
        words = [ETCDPYCTL, "exec", "/shop", *flags, "--", interpreter, "-c", script]
        with Forked(words, stdout=out, stderr=err, cwd=os.getcwd()) as process:
            try:
                yield Running(process)
            finally:
                process.kill()


def test_a_burst_ends_after_a_pause_or_after_ten_seconds():
    burst = Burst()
    assert not burst.is_over(1e9)
    for tick in range(20):
        burst.extend(tick / 2)
        assert not burst.is_over(tick / 2 + 0.4)
        assert burst.is_over(tick / 2 + 1)
    assert burst.is_over(10)


def test_the_program_gets_the_variables_and_its_exit_code_passes_through(etcd):
    etcd.set_tree("/apps/shop", {"db": {"host": "a b\n"}, "path": "/nowhere"})
    script = 'echo "$SHOP_DB_HOST$MY_DB_HOST$PATH"; exit 3'
    for flags in ([], ["--env-prefix", "MY"]):
        ended = run(ETCDPYCTL, "exec", "/apps/shop/", *flags, "sh", "-c", script)
        assert (ended.returncode, ended.stdout, ended.stderr) == (3, f"a b\n{os.environ['PATH']}\n", "")
    assert run(ETCDPYCTL, "exec", "/apps/shop", "--", "no-such-command").returncode == 127


@pytest.mark.parametrize(
    ("line", "code", "error"),
    [
        ("/none", 1, "Key not found"),
        ("/shop", 1, "both become the variable SHOP_A"),
        ("/", 1, "--env-prefix"),
        ("/shop --signal KILL", 2, "'KILL' is not a signal"),
        ("/shop --file a.toml", 2, "not TOML"),
        ("/shop --file a.json --env-prefix X", 2, "only to a .env file"),
        ("/shop --file none/a.json", 1, "can't write none/a.json"),
        ("/shop --file fifo", 1, "not a regular file"),
        ("/shop --typed", 2, "--typed needs --file"),
    ],
)
def test_the_program_does_not_start_without_a_configuration(etcd, line, code, error):
    etcd.set_tree("/shop", {"a": "1", "A": "2"})
    os.mkfifo("fifo")
    ended = run(ETCDPYCTL, "exec", *line.split(), "--", "echo", "started", cwd=os.getcwd())
    assert (ended.returncode, ended.stdout, error in ended.stderr) == (code, "", True)


@pytest.mark.parametrize(("flags", "name"), [([], "PATH"), (["--env-prefix", "MY"], "MY_PATH")])
def test_an_env_file_that_sets_a_system_variable_causes_a_warning(etcd, flags, name):
    etcd.set_tree("/shop", {"path": "/nowhere"})
    ended = run(ETCDPYCTL, "exec", "/shop", "--file", "a.env", *flags, "--", "cat", "a.env", cwd=os.getcwd())
    assert ended.stdout == f"{name}=/nowhere\n"
    assert ("a.env sets the shell's own PATH" in ended.stderr) == (not flags)


def test_a_burst_causes_one_restart_and_the_new_program_gets_signals(etcd):
    etcd.set("/shop/a", "0")
    with running(f"trap 'echo usr1' USR1; {SERVER}") as program:
        program.prints("start 0")
        for number in range(1, 11):
            etcd.set("/shop/a", str(number))
        program.prints("start 0", "stop", "start 10")
        program.process.send_signal(signal.SIGUSR1)
        program.prints("start 0", "stop", "start 10", "usr1")
        assert program.stop() == 7
    assert Path("err").read_text().count("restarting") == 1


@pytest.mark.long
def test_a_restarted_program_has_no_blocked_signals(etcd):
    """A shell would unblock them itself."""
    etcd.set("/shop/a", "0")
    script = "import signal as s; print(len(s.pthread_sigmask(s.SIG_BLOCK, [])), flush=True); s.pause()"
    with running(script, interpreter=sys.executable) as program:
        program.prints("0")
        etcd.set("/shop/a", "1")
        program.prints("0", "0")


@pytest.mark.long
def test_a_change_during_a_restart_is_not_lost(etcd):
    etcd.set("/shop/a", "0")
    with running(SLOW_TO_STOP) as program:
        program.prints("start 0")
        etcd.set("/shop/a", "1")
        program.prints("start 0", "stop")
        etcd.set("/shop/a", "2")
        Path("go").touch()
        eventually(lambda: Path("out").read_text().endswith("start 2\n"), "the newest value")


@pytest.mark.long
@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
def test_a_request_to_stop_cancels_a_restart(etcd, number):
    etcd.set("/shop/a", "0")
    with running(f"trap '' INT; {SLOW_TO_STOP.replace('echo stop;', 'trap : TERM; echo stop;')}") as program:
        program.prints("start 0")
        etcd.set("/shop/a", "1")
        program.prints("start 0", "stop")
        program.process.send_signal(number)
        Path("go").touch()
        assert program.process.wait(20) == 7
        program.prints("start 0", "stop")


@pytest.mark.long
def test_a_program_that_ignores_sigterm_is_killed_with_its_children_before_the_next_one_starts(etcd):
    etcd.set("/shop/a", "0")
    script = "trap '' TERM; kill -0 $(cat pid) && echo overlap; sleep 60 & echo $! > pid; echo start $SHOP_A; wait"
    with running(script) as program:
        program.prints("start 0")
        etcd.set("/shop/a", "1")
        program.prints("start 0", "start 1")


@pytest.mark.long
def test_the_program_keeps_running_while_the_directory_is_unusable(etcd):
    etcd.set("/shop/a", "0")
    with running(SERVER) as program:
        program.prints("start 0")
        etcd.set("/shop/A", "x")
        program.warns("both become the variable SHOP_A")
        etcd.set_tree("/shop", {"a": "x" * 200_000}, prune=True)
        program.warns("SHOP_A is too large")
        etcd.delete("/shop", recursive=True)
        program.warns("/shop was deleted")
        etcd.set("/shop", "a leaf")
        program.warns("Not a directory")
        etcd.delete("/shop")
        etcd.set("/shop/a", "0")
        program.warns("/shop is usable again")
        etcd.delete("/shop/a")
        program.prints("start 0", "stop", "start")


@pytest.mark.long
def test_the_program_survives_an_outage_of_the_store():
    with Cluster() as cluster, cluster.client() as etcd:
        etcd.set("/shop/a", "0")
        with running(SERVER, "--endpoints", cluster.endpoints[0]) as program:
            program.prints("start 0")
            cluster.members[0].kill()
            program.warns("the store is unavailable")
            cluster.members[0].restart()
            program.warns("the store is back")
            assert etcdpyctl(f"--endpoints {cluster.endpoints[0]} set /shop/a 1").code == 0
            program.prints("start 0", "stop", "start 1")
            cluster.members[0].pause()
            assert program.stop() == 7
            cluster.members[0].resume()


@pytest.mark.long
def test_a_file_is_private_and_is_replaced_before_the_signal(etcd):
    etcd.set("/shop/a", "0")
    file = Path("etc/shop.yaml")
    file.parent.mkdir()
    file.touch(0o644)
    script = f"trap 'cat {file}' HUP; echo $SHOP_A$(cat {file}); {IDLE}"
    with running(script, "--file", str(file), "--typed", "--signal", "sighup") as program:
        program.prints("a: 0")
        with file.open() as old:
            etcd.set("/shop/a", "1")
            program.prints("a: 0", "a: 1")
            assert (old.read(), file.stat().st_mode & 0o777, os.listdir("etc")) == ("a: 0\n", 0o600, [file.name])
        os.rename("etc", "away")
        etcd.set("/shop/a", "2")
        program.warns("can't write")
        os.rename("away", "etc")
        program.prints("a: 0", "a: 1", "a: 2")


def test_a_symlink_is_replaced_unless_it_names_a_file_descriptor(tmp_path):
    target, link = tmp_path / "target", tmp_path / "link"
    target.write_text("old")
    link.symlink_to(target)
    replace_file(link, "new")
    assert (link.is_symlink(), link.read_text(), target.read_text()) == (False, "new", "old")
    with target.open() as file:
        os.symlink(f"/proc/self/fd/{file.fileno()}", "stdout")
        with pytest.raises(OSError, match="not a regular file"):
            replace_file(Path("stdout"), "new")


def test_a_file_is_json_by_default_and_needs_no_valid_variables(etcd):
    etcd.set_tree("/shop", {"a": "\0", "A": "2"})
    ended = run(ETCDPYCTL, "exec", "/shop", "--file", "conf", "cat", "conf", cwd=os.getcwd())
    assert json.loads(ended.stdout) == {"a": "\0", "A": "2"}


@pytest.mark.long
def test_a_signal_without_a_file_leaves_the_environment_alone(etcd):
    etcd.set("/shop/a", "0")
    with running(f"trap 'echo hup $SHOP_A' HUP; {SERVER}", "--signal", "HUP") as program:
        program.warns("its environment can't change")
        program.prints("start 0")
        etcd.set("/shop/a", "1")
        program.prints("start 0", "hup 0")


def test_a_leftover_process_does_not_hide_a_crash(etcd):
    etcd.set_tree("/shop", {"a": "1"})
    with running("sleep 60 & echo $!; exit 3") as program:
        assert program.process.wait(20) == 3
        assert not start_time(int(Path("out").read_text()))
