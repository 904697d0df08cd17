"""etcd's own `etcdctl` prints the same for etcdpy as for etcd 3.7.5.

Each file in `etcdctl_lines/` runs against both servers, on the same ports, so that all ids are the same. In a line, the
text after `<<<` is the input, and `[N]` ends a command that would run for ever after N lines of output.
"""

import re
import shlex
import shutil
import signal
import socket
import string
import subprocess
import threading
from pathlib import Path

import pytest

from tests.support.certificates import Authority
from tests.support.cluster import HOST, Cluster, clean_environment, eventually
from tests.support.programs import program

LINES = Path(__file__).with_name("etcdctl_lines")
SECONDS = 20

VARYING = (
    (r'(?m)^\{"level":.*\n', ""),  # the client's log, with times
    (r"took = \S+", "took"),
    (r"remaining\(\d+s\)", "remaining"),
    (r'("ttl":|"TTL" : )5\d\d\b', r"\g<1>600"),
    (r"\b(mutex|office)/[0-9a-f]+", r"\1/LEASE"),
    (r'"(dbSize|dbSizeInUse|raftIndex|raftAppliedIndex)":[1-9]\d*', r"\1"),
    (r'"(DBSize|DBSizeInUse|RaftIndex|RaftAppliedIndex)" : [1-9]\d*', r"\1"),
    (r"(?m)(3\.7\.5), [\d.]+ .B, (true, false, \d+), \d+, \d+, $", r"\1 \2"),
)
"""What differs between two runs of etcd, or depends on its files."""


class Etcdctl:
    def __init__(self, path, member, options, directory):
        self._command = [path, f"--endpoints={member.endpoint}", *options]
        self._ids = {}
        self._values = {
            "PEER_URL": member.peer_url,
            "FILE": directory / "snapshot",
            "LARGE": "x" * 1_000_000,
            "TOO_LARGE": "x" * 1_600_000,
            "MANY_READS": "get a\n" * 129,
        }
        self._values["MEMBER"] = self._run("member list")[1].partition(",")[0]

    def transcript(self, line):
        code, output = self._run(line)
        for name, pattern in (("LEASE", r"lease (\w+) granted"), ("ADDED", r"Member +(\w+) added")):
            if found := re.search(pattern, output):
                self._values[name] = found[1]
                self._ids |= {f" *0*{found[1].lstrip('0')}": name, str(int(found[1], 16)): name}
        for pattern, replacement in (*self._ids.items(), *VARYING):
            output = re.sub(pattern, replacement, output)
        if line.startswith("member "):  # sorted by their random ids
            output = "\n".join(sorted(re.sub(r"CLUSTER=.*", "", output).splitlines()))
        return code, output

    def _run(self, line):
        count, arguments, text = re.fullmatch(r"(?:\[(\d+)\] )?(.*?)(?: <<< (.*))?", line).groups()
        arguments, text = (string.Template(one or "").safe_substitute(self._values) for one in (arguments, text))
        with subprocess.Popen(
            [*self._command, *shlex.split(arguments)],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            env=clean_environment(),
        ) as process:
            watchdog = threading.Timer(SECONDS, process.kill)
            watchdog.start()
            data = text.replace("\\n", "\n").encode()
            if count:
                process.stdin.write(data)
                process.stdin.flush()
                output = b"".join(process.stdout.readline() for _ in range(int(count)))
                process.send_signal(signal.SIGINT)
                process.wait()
            else:
                output = process.communicate(data)[0]
            watchdog.cancel()
        assert process.returncode != -signal.SIGKILL, f"{line} did not end, after {output}"
        return None if count else process.returncode, output.decode(errors="backslashreplace")


def transcripts(etcdctl, lines, common_name, directory):
    """What each line prints with etcd, and with etcdpy. With a `common_name`, the client has a certificate."""
    flags, options = ["--bcrypt-cost=4"], []
    with Cluster(1, tls=common_name is not None, flags=flags, start=False) as cluster:
        [member] = cluster.members
        if common_name is not None:
            authority = Authority(directory)
            cert, key = authority.issue(common_name).files
            options = [f"--cacert={cluster.ca}", f"--cert={cert}", f"--key={key}"]
            member.command += ["--client-cert-auth", f"--trusted-ca-file={authority.path}"]
        ours = member.command
        flags = ours[next(place for place, one in enumerate(ours) if one.startswith("--")) :]
        [data] = [flag.partition("=")[2] for flag in flags if flag.startswith("--data-dir=")]
        for member.command in ([program("etcd", "3.7.5"), *flags], ours):
            member.start()
            ready = [etcdctl, f"--endpoints={member.endpoint}", *options, "--dial-timeout=20s", "--command-timeout=20s"]
            wait_for_port(member)
            subprocess.run([*ready, "get", "a"], check=True, capture_output=True, env=clean_environment())
            client = Etcdctl(etcdctl, member, options, directory)
            yield [(line, *client.transcript(line)) for line in lines]
            member.kill()
            shutil.rmtree(data)


def wait_for_port(member):
    """gRPC's client waits a second after a refused connection."""

    def is_open():
        with socket.socket() as probe:
            return probe.connect_ex((HOST, member.port)) == 0

    eventually(is_open, "the client port")


@pytest.mark.parametrize(
    ("name", "version", "common_name"),
    [
        ("keys", "3.5.36", None),
        ("keys", None, "cert"),
        ("leases", "3.5.36", "cert"),
        ("leases", None, None),
        ("cluster", "3.5.36", "cert"),
        ("cluster", None, None),
        ("auth", "3.5.36", None),
        ("auth", None, "cert"),
    ],
)
def test_the_output_is_that_of_etcd(name, version, common_name, tmp_path):
    """Without a version, it is the distribution's etcdctl."""
    lines = (LINES / f"{name}.txt").read_text().splitlines()
    expected, found = transcripts(program("etcdctl", version), lines, common_name, tmp_path)
    assert sum(code == 0 for _, code, _ in expected) > len(lines) / 3
    different = [
        f"{one[0]}\n  etcd: {one[1:]!r:.700}\n  ours: {other[1:]!r:.700}"
        for one, other in zip(expected, found, strict=True)
        if one != other
    ]
    assert not different, "\n".join(different)
