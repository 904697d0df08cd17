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

SERVER = Path(os.environ.get("SERVER") or Path(sys.executable).with_name("etcdpy")).absolute()

START_PROGRAMS = ("e2e", "common", "robustness")
"""The other suites expect a server in their own process, and get the adapter instead."""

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
    """The path of its Go package in the module."""

    def __str__(self):
        return f"{self.version}/{self.name}"

    @property
    def module(self):
        return BUILD / f"etcd-tests-{self.version}"

    @property
    def program(self):
        return self.module / f"{self.name}.test"

    def tests(self):
        if not self.program.exists():
            return []
        with tempfile.TemporaryDirectory() as name:  # some programs leave a folder behind
            command = [self.program, "-test.list=."]
            listed = subprocess.check_output(command, env={"TMPDIR": name}, stderr=subprocess.STDOUT, text=True)
        return re.findall(r"^(?:Test|Example)\w*$", listed, re.MULTILINE)

    def lay_out(self, folder):
        """Links files as in etcd's repository, because some paths are fixed. Returns the working directory."""
        work = folder / "tests" / self.name
        for inner in (folder / "bin", folder / "tests" / "integration", work):
            inner.mkdir(parents=True, exist_ok=True)
        for data in ("fixtures", "integration/fixtures-expired", f"{self.name}/testdata"):
            (folder / "tests" / data).symlink_to(self.module / data)
        (folder / "etcd.conf.yml.sample").symlink_to(Path(__file__).parents[1] / "fixtures" / "etcd-3.4.conf.yml")
        (folder / "bin" / "etcd").symlink_to(SERVER)
        for tool in ("etcdctl", "etcdutl"):
            (folder / "bin" / tool).symlink_to(BUILD / f"etcd-{self.version}" / tool)
        return work

    def run(self, test):
        """Runs one test in its own process, with SERVER as `etcd`. Returns its output."""
        with tempfile.TemporaryDirectory(prefix="etcd") as name:  # pytest's paths are too long for Unix sockets
            subtests = [one.split("/") for one in LEFT_OUT[self] if one.startswith(f"{test}/")]
            skipped = "|".join("/".join(f"^{re.escape(part)}$" for part in parts) for parts in subtests)
            skipped = skipped.replace(r"\*", ".*")
            log_format = {"ETCD_LOG_FORMAT": "json"} if test in PARSE_THE_LOG else {}
            flags = [f"-test.run=^{test}$", f"-test.skip={skipped}", f"-test.timeout={TIMEOUT_SECONDS}s", "-test.v"]
            if self.name in START_PROGRAMS:
                flags.append(f"-bin-dir={name}/bin")
            done = subprocess.run(
                [*ISOLATED, self.program, *flags],
                cwd=self.lay_out(Path(name)),
                env={"PATH": f"{name}/bin:{os.environ['PATH']}", "HOME": name, "TMPDIR": name, **log_format},
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
                check=False,
            )
        return done.stdout.decode(errors="replace")


_CLIENT = ("concurrency", "connectivity", "examples", "experimental/recipes", "lease", "naming", "snapshot", "watch")
_INTEGRATION = ("snapshot", "proxy/grpcproxy", "clientv3", *(f"clientv3/{name}" for name in _CLIENT))
SUITES = (
    Suite("3.5.36", "e2e"),
    *(Suite("3.7.5", name) for name in (*START_PROGRAMS, "integration")),
    *(Suite("3.7.5", f"integration/{name}") for name in _INTEGRATION),
    Suite("kubernetes", "pkg/storage/etcd3"),
)

_GROUPS = tomllib.loads(Path(__file__).with_name("left-out.toml").read_text())["group"]
LEFT_OUT = {
    suite: {test: group["reason"] for group in _GROUPS for test in group.get(str(suite), ())} for suite in SUITES
}
"""For each suite, the reason for each test or subtest."""
