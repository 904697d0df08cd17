"""etcd's test programs, which `make test-etcd` builds below build/, and the list of tests that are left out."""

import os
import re
import subprocess
import sys
import tempfile
import tomllib
from pathlib import Path
from typing import NamedTuple

from tests.support.programs import BUILD

TIMEOUT_SECONDS = 600
"""The framework of etcd 3.5 waits for log lines without a deadline. The longest test takes two minutes."""

PARSE_THE_LOG = ("TestServerJsonLogging", "TestNoErrorLogsDuringNormalOperations")
"""They expect JSON, which is etcd's default format, but not ours."""

ISOLATED = (
    *("unshare", *(("--map-root-user",) if os.getuid() else ()), "--net", "--pid", "--mount-proc", "--kill-child"),
    *("sh", "-c", 'ip link set lo up && "$@"; exit $?', "sh"),
)
"""The tests have fixed ports, so each gets a network with only loopback. Its processes end with it."""


class Suite(NamedTuple):
    version: str
    name: str

    def __str__(self):
        return f"{self.version}/{self.name}"

    @property
    def program(self):
        return BUILD / f"etcd-tests-{self.version}" / f"{self.name}.test"

    def tests(self):
        if not self.program.exists():
            return []
        return subprocess.check_output([self.program, "-test.list=^Test"], text=True).split()

    def run(self, test):
        """Runs one test in its own process, with etcdpy as `etcd`. Returns its output."""
        with tempfile.TemporaryDirectory(prefix="etcd") as name:  # pytest's paths are too long for Unix sockets
            folder = Path(name)
            for inner in ("bin", "tests/work"):  # as in etcd's repository, because some paths are fixed
                (folder / inner).mkdir(parents=True)
            (folder / "tests" / "fixtures").symlink_to(self.program.parent / "fixtures")
            (folder / "etcd.conf.yml.sample").symlink_to(Path(__file__).parents[1] / "fixtures" / "etcd-3.4.conf.yml")
            (folder / "bin" / "etcd").symlink_to(Path(sys.executable).with_name("etcdpy"))
            for tool in ("etcdctl", "etcdutl"):
                (folder / "bin" / tool).symlink_to(BUILD / f"etcd-{self.version}" / tool)
            subtests = [one.split("/") for one in LEFT_OUT[self] if one.startswith(f"{test}/")]
            skipped = "|".join("/".join(f"^{re.escape(part)}$" for part in parts) for parts in subtests)
            log_format = {"ETCD_LOG_FORMAT": "json"} if test in PARSE_THE_LOG else {}
            flags = [f"-test.run=^{test}$", f"-test.skip={skipped}", f"-test.timeout={TIMEOUT_SECONDS}s", "-test.v"]
            done = subprocess.run(
                [*ISOLATED, self.program, f"-bin-dir={folder}/bin", *flags],
                cwd=folder / "tests" / "work",
                env={"PATH": os.environ["PATH"], "HOME": name, "TMPDIR": name, **log_format},
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
                check=False,
            )
        return done.stdout.decode(errors="replace")


SUITES = (Suite("3.5.36", "e2e"), Suite("3.6.5", "e2e"), Suite("3.6.5", "common"), Suite("3.6.5", "robustness"))

_GROUPS = tomllib.loads(Path(__file__).with_name("left-out.toml").read_text())["group"]
LEFT_OUT = {
    suite: {test: group["reason"] for group in _GROUPS for test in group.get(str(suite), ())} for suite in SUITES
}
"""For each suite, the reason for each test or subtest."""
