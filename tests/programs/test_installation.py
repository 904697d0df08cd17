"""The package as a user gets it: built from the sdist, and installed in an empty environment outside the checkout."""

import os
import re
import shlex
import shutil
import signal
import subprocess
import sys
import tarfile
from contextlib import contextmanager
from pathlib import Path

import pytest

from etcdpy.cli.main import command_names
from etcdpy.testing.ports import reserved_ports

ROOT = Path(__file__).parents[2]
ENVIRONMENT = {name: text for name, text in os.environ.items() if not name.startswith(("ETCD", "PYTHON", "PYTEST"))}
NOWHERE = "http://127.0.0.1:1"

pytestmark = pytest.mark.timeout(600)


def run(*command, cwd, **variables):
    environment = ENVIRONMENT | variables
    return subprocess.run(command, cwd=cwd, env=environment, stdin=subprocess.DEVNULL, capture_output=True, text=True)


def succeed(*command, cwd, **variables):
    ended = run(*command, cwd=cwd, **variables)
    assert ended.returncode == 0, ended.stdout + ended.stderr
    return ended.stdout


@pytest.fixture(scope="module")
def dist(tmp_path_factory):
    """Built from a copy, because setuptools adds what an old `.egg-info` lists."""
    directory = tmp_path_factory.mktemp("dist")
    left_out = shutil.ignore_patterns(".*", "build", "*.egg-info", "__pycache__")
    shutil.copytree(ROOT, directory / "source", ignore=left_out)
    succeed(sys.executable, "-m", "build", "--outdir", directory, "source", cwd=directory)
    shutil.rmtree(directory / "source")
    return directory


def install(place, *requirements):
    succeed(sys.executable, "-m", "pip", "--python", place / "bin/python", "install", *requirements, cwd=place)


@pytest.fixture(scope="module")
def place(dist, tmp_path_factory):
    """An environment without extras. The tests add packages to it, in their order."""
    place = tmp_path_factory.mktemp("environment")
    succeed(sys.executable, "-m", "venv", "--without-pip", place, cwd=place)
    install(place, *dist.glob("*.whl"))
    return place


def test_the_sdist_has_what_the_docs_refer_to(dist):
    with tarfile.open(*dist.glob("*.tar.gz")) as archive:
        names = {name.partition("/")[2] for name in archive.getnames()}
    files = (file for folder in ("examples", "docs") for file in (ROOT / folder).rglob("*") if file.is_file())
    wanted = {str(file.relative_to(ROOT)) for file in files if file.suffix != ".pyc"}
    assert {"Makefile", "Procfile", "requirements.txt", *wanted} <= names


ARGUMENTS = {
    "snapshot save": "file",
    "snapshot status": "README",
    "snapshot restore": "README",
    "backup": "--data-dir . --backup-dir backup",
    "member rebuild": f"--data-dir . --endpoints {NOWHERE}",
    "registrar": "--help",
    "dns": "--help",
    "catalog": "--help",
    "dev": "--port 1",
    "service run": "a -- true",
    "service watch": "--help",
    "service register": "a 127.0.0.1:1",
    "lock": "a -- true",
    "mirror": f"{NOWHERE} {NOWHERE}",
}


def test_no_command_ends_in_a_traceback_without_extras(place, tmp_path):
    (tmp_path / "README").write_text("no snapshot")
    for name in command_names():
        words = f"{name} {ARGUMENTS.get(name, '')}".split()
        ended = run(place / "bin/etcdpyctl", *words, cwd=tmp_path, ETCDCTL_ENDPOINTS=NOWHERE)
        assert "Traceback" not in ended.stderr, words


def test_the_plugin_does_not_harm_the_pytest_of_debian_12(place, tmp_path):
    install(place, "pytest==7.2.1", "pluggy==1.0.0")
    (tmp_path / "test_unrelated.py").write_text("def test_passes(): pass\ndef test_fails(): raise ValueError")
    assert "1 failed, 1 passed" in run(place / "bin/pytest", "--assert=plain", cwd=tmp_path).stdout


@contextmanager
def dev(place, directory, stop, *flags):
    """Yields the variables that it prints."""
    command = [place / "bin/etcdpyctl", "dev", *flags]
    with subprocess.Popen(command, cwd=directory, env=ENVIRONMENT, stdout=subprocess.PIPE, text=True) as process:
        try:
            variables = {}
            while "Web UI" not in (line := process.stdout.readline()):
                variables.update([shlex.split(line)[0].split("=", 1)])
            yield variables
        finally:
            process.send_signal(stop)
        assert process.wait(60) == 0


def test_the_advice_is_enough_to_run_a_cluster_that_keeps_its_keys(place, tmp_path):
    etcdpyctl, home = place / "bin/etcdpyctl", tmp_path / "my project"
    home.mkdir()
    with reserved_ports(1) as (port,):
        packages = shlex.split(run(etcdpyctl, "dev", f"--port={port}", cwd=home).stderr.partition(" pip install ")[2])
        assert {"aiohttp", "msgpack", "uvloop"} <= {*packages}
        assert not any("etcdpy" in package for package in packages)
        pins = re.findall(r"^[\w.-]+==\S+", (ROOT / "requirements.txt").read_text(), re.MULTILINE)
        (tmp_path / "pins.txt").write_text("\n".join(pins))
        install(place, "--constraint", tmp_path / "pins.txt", *packages)
        with dev(place, home, signal.SIGINT, f"--port={port}") as variables:
            assert variables["ETCDCTL_ENDPOINTS"].startswith(f"https://127.0.0.1:{port},")
            succeed(etcdpyctl, "set", "/a", "kept", cwd=tmp_path, **variables)
            assert succeed(etcdpyctl, "cluster-health", cwd=tmp_path, **variables).count("healthy result") == 3
        assert run(etcdpyctl, "get", "/a", cwd=tmp_path, **variables).returncode == 2
        with dev(place, home, signal.SIGTERM) as again:
            assert again == variables
            assert succeed(etcdpyctl, "get", "-q", "/a", cwd=tmp_path, **variables) == "kept\n"
        assert run(etcdpyctl, "get", "/a", cwd=tmp_path, **variables).returncode == 2
