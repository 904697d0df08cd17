"""The agent's steps in docs/run/, executed as written: with Docker, and with systemd."""

import json
import re
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

from tests.docker.test_operations import NAMES, all_examples_of
from tests.docker.test_operations import machines as machines
from tests.docker.test_several_hosts import CHAPTER, GUIDE, OWN_RESOLVER, run
from tests.docker.test_systemd import needs_systemd
from tests.support.cluster import eventually
from tests.support.docker import Daemon, why_impossible
from tests.support.page import Page

ARCHIVE = "/var/lib/etcdpy-archive"
CONTINUOUS = Page("docs/run/backups.md", "A continuous backup")

pytestmark = [
    pytest.mark.skipif(why_impossible() is not None, reason=str(why_impossible())),
    pytest.mark.long,
    pytest.mark.timeout(900),
]


def step(chapter, part):
    (found,) = (one for one in all_examples_of(chapter) if part in one)
    return found


def recover_from_everything(execute, wipe, steps):
    """`execute` runs a script on a host, and `wipe` makes it lose its agent with all files."""

    def on_each(names, script):
        with ThreadPoolExecutor() as threads:
            list(threads.map(lambda name: execute(name, script), names))

    def is_whole():
        status = json.loads(execute("infra3", "etcdpyctl agent status -w json || true") or "{}")
        return [(row["role"], row["healthy"]) for row in status.get("hosts", ())] == [("member", True)] * 3

    def has_greeting(text):
        eventually(is_whole, "three healthy members", seconds=120)
        assert execute("infra2", "etcdpyctl get --quorum /greeting") == text

    def join(names, through, script):
        token = execute(through, script).splitlines()[-1]
        on_each(names, steps["join"].replace("PASTE_IT", token).replace("10.0.0.1", f"10.0.0.{through[-1]}"))

    join(NAMES[1:], "infra1", steps["init"])
    assert "infra3" in execute("infra3", "etcdpyctl agent status")
    execute("infra1", "etcdpyctl set /greeting hello\netcdpyctl agent app add shop --prefix /shop/")
    has_greeting("hello")
    execute("infra1", steps["backup"])
    execute("infra1", "etcdpyctl set /greeting later")
    for name in NAMES:
        execute(name, steps["upgrade"])
        assert is_whole()

    wipe("infra3")
    join(["infra3"], "infra1", step(4, "agent remove"))
    has_greeting("later")

    for name in NAMES[:2]:
        wipe(name)
    join(NAMES[:2], "infra3", step(5, "agent remove"))
    has_greeting("later")

    on_each(NAMES, steps["stop"])
    execute("infra1", steps["restore"].replace(ARCHIVE, "/var/backups/etcdpy.db"))
    on_each(NAMES, steps["start"])
    has_greeting("hello")

    execute("infra1", "etcdpyctl set /greeting continuous")
    execute("infra1", steps["follow"])
    eventually(lambda: " s old" in execute("infra3", "etcdpyctl agent status || true"), "a backup", seconds=120)
    on_each(NAMES, steps["stop"])
    wipe("infra1")
    execute("infra1", steps["restore"])
    execute("infra1", steps["follow"].rpartition("docker rm agent")[2])
    on_each(NAMES[1:], steps["start"])
    has_greeting("continuous")


def test_with_docker(host, network, tmp_path):
    def execute(name, script):
        script = re.sub(r"10\.0\.0\.(\d)", lambda found: hosts[f"infra{found[1]}"].address, script)
        script = re.sub("(?m)^etcdpyctl", "docker exec agent etcdpyctl", script)
        script = script.replace(f"--volume {ARCHIVE}", "--volume /var/backups/archive")
        return run(hosts[name], tmp_path, script.replace("/var/backups", str(tmp_path)))

    guide = Page(GUIDE, CHAPTER)
    start = re.search(r"(?s)docker run --detach.*agent run\n", guide.example("agent init"))[0]
    steps = {
        "init": guide.example("agent init"),
        "join": guide.example("--join 10.0.0.1"),
        "backup": step(2, "docker cp"),
        "upgrade": step(3, "docker rm") + start + step(3, "docker inspect"),
        "follow": step(3, "docker rm") + start.replace("etcdpy etcdpyctl agent run", CONTINUOUS.example("--volume")),
        "stop": "docker stop --time 30 agent",
        "restore": step(6, "docker run"),
        "start": "docker start agent",
    }
    host.docker("save", f"--output={tmp_path}/etcdpy.tar", "etcdpy")
    with ExitStack() as stack:
        hosts = {name: stack.enter_context(Daemon(network, name, "--storage-driver=overlay2")) for name in NAMES}
        for each in hosts.values():
            each.host.execute("sh", "-ec", OWN_RESOLVER, network.gateway)
            each.docker("load", f"--input={tmp_path}/etcdpy.tar")
        wipe = "docker rm --force agent; docker volume rm etcdpy-agent"
        recover_from_everything(execute, lambda name: execute(name, wipe), steps)


@needs_systemd
def test_with_systemd(machines):
    machines.start("infra1", "machine")
    machines.follow("infra1", 1, "pip install")
    machines.host.docker("commit", "infra1", "installed")
    for name in NAMES[1:]:
        machines.start(name, "installed")
    steps = {
        "init": step(1, "agent init"),
        "join": step(1, "--join"),
        "backup": step(2, "snapshot status") + "cp /var/lib/etcdpy-backup/*.db /var/backups/etcdpy.db",
        "upgrade": step(3, "restart etcdpy-agent"),
        "follow": CONTINUOUS.example("systemctl"),
        "stop": "systemctl stop etcdpy-agent",
        "restore": step(6, f"agent restore {ARCHIVE}"),
        "start": "systemctl start etcdpy-agent",
    }
    wipe = "systemctl stop etcdpy-agent; rm -r /var/lib/etcdpy-agent"
    recover_from_everything(machines.execute, lambda name: machines.execute(name, wipe), steps)
