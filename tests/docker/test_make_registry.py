"""`make registry`, with Docker and without, until Ctrl-C. Each test has a simulated host, and a new checkout."""

from __future__ import annotations

import os
import re
import shutil
import signal
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.support.docker import Daemon, why_impossible
from tests.support.hosts import Host, Network
from tests.support.terminal import CTRL_C, Terminal

ROOT = Path(__file__).parents[2]
LAST_WORDS = "Ctrl-C stops and removes everything."

pytestmark = [
    pytest.mark.skipif(why_impossible() is not None, reason=str(why_impossible())),
    pytest.mark.timeout(180),
]


@pytest.fixture
def checkout(tmp_path: Path) -> Path:
    for name in ("Makefile", "Procfile", "pyproject.toml", "requirements-run.txt"):
        shutil.copy2(ROOT / name, tmp_path)
    for name in (".venv", "examples"):
        (tmp_path / name).symlink_to(ROOT / name)
    return tmp_path


@contextmanager
def make_registry(host: Host, checkout: Path) -> Iterator[Terminal]:
    """The block begins when all is running, and ends when all processes have ended."""
    make = host.command("env", "--unset=DOCKER_HOST", f"--chdir={checkout}", "make", "registry")
    # A terminal ends with its first process. This shell stays until all other processes have closed the pipe.
    with Terminal(["sh", "-c", 'trap "" INT TERM; env --default-signal "$@" 2>&1 | cat', "-", *make]) as terminal:
        try:
            terminal.wait_for(LAST_WORDS)
            yield terminal
        except BaseException:
            terminal.press(CTRL_C)
            raise
        finally:
            terminal.wait()


def fetch(host: Host, screen: str) -> str:
    (url,) = re.findall(r"its page at (\S+):\r\n", screen)
    return host.execute("curl", "--silent", "--fail", url)


def addresses(host: Host) -> list[str]:
    return host.execute("dig", "+short", "@127.0.0.1", "-p", "8600", "web.services.internal").split()


def left_processes(host: Host) -> str:
    brackets = "[e]tcdpy|[r]egistry"  # so that the command doesn't find itself
    return host.execute("sh", "-c", f"pgrep --full --list-full '{brackets}' || true")


@pytest.fixture(scope="module")
def docker() -> Iterator[Daemon]:
    with Network() as network, Daemon(network, "laptop", "--storage-driver=overlay2") as docker:
        yield docker


@pytest.mark.parametrize("number", [signal.SIGINT, pytest.param(signal.SIGTERM, marks=pytest.mark.long)])
def test_two_containers(docker: Daemon, checkout: Path, number: signal.Signals) -> None:
    with make_registry(docker.host, checkout) as terminal:
        screen = terminal.shown
        page, found = fetch(docker.host, screen), addresses(docker.host)
        web = docker.docker("inspect", "--format={{.NetworkSettings.IPAddress}}", "etcdpy-web")
        os.killpg(terminal.process.pid, number)
        terminal.wait_for("Stopping")
        os.killpg(terminal.process.pid, number)  # an impatient user
    assert "hello from web" in page
    assert found == [web]
    assert docker.docker("ps", "--all", "--quiet") == ""
    assert docker.docker("images", "--format={{.Repository}}") == "busybox"
    assert left_processes(docker.host) == ""


def test_two_processes_without_docker(checkout: Path) -> None:
    with Host("laptop") as host:
        with make_registry(host, checkout) as terminal:
            screen = terminal.shown
            page, found = fetch(host, screen), addresses(host)
            listed = host.execute("curl", "--silent", "http://127.0.0.1:8500/v1/catalog/services")
            terminal.press(CTRL_C)
        assert "Docker can't be used here: " in screen
        assert "hello from laptop" in page
        assert found == ["127.0.0.1"]
        assert listed == '{"front":[],"web":[]}'
        assert left_processes(host) == ""
