"""These tests run etcdpy in the simulation of macOS that `simulation/sitecustomize.py` makes."""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.cluster import clean_environment

SECONDS = 100


class Mac:
    """A folder, and the environment for programs in it."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self._syncs = directory / "syncs"
        self._syncs.touch()
        simulation = Path(__file__).with_name("simulation")
        self.environment = clean_environment() | {"PYTHONPATH": str(simulation), "SYNCS_FILE": str(self._syncs)}

    def start(self, *words, **options) -> subprocess.Popen[str]:
        defaults = {"cwd": self.directory, "env": self.environment, "stdout": subprocess.PIPE, "text": True}
        return subprocess.Popen([*map(str, words)], **defaults | options)

    def run(self, *words, code=0) -> str:
        with self.start(*words, stdin=subprocess.DEVNULL, stderr=subprocess.PIPE) as process:
            try:
                output, errors = process.communicate(timeout=SECONDS)
            finally:
                process.kill()
        assert process.returncode == code, output + errors
        assert "Traceback" not in errors, errors
        return output

    def python(self, program, *arguments) -> str:
        return self.run(sys.executable, "-c", program, *arguments)

    def synced(self) -> list[Path]:
        """The files and directories of all syncs so far. Fails unless each was a full one."""
        syncs = [line.split(" ", 1) for line in self._syncs.read_text().split("\n")[:-1]]
        assert [path for kind, path in syncs if kind != "full"] == []
        return [Path(path) for _, path in syncs]


@pytest.fixture
def mac(tmp_path):
    yield (mac := Mac(tmp_path))
    mac.synced()


@pytest.fixture(scope="module")
def shared_mac(tmp_path_factory):
    yield (mac := Mac(tmp_path_factory.mktemp("mac")))
    mac.synced()
