"""`etcdpyctl v3` prints the same as `etcdctl` 3.5.36, on etcdpy and on etcd 3.6, with TLS and a password."""

import os
import re
import shlex
import subprocess

import pytest

from etcdpy.client.v3 import Put
from tests.support.cluster import Cluster, clean_environment
from tests.support.etcdctl import etcdpyctl
from tests.support.forking import ETCDPYCTL, Forked
from tests.support.programs import program

KEYS = {"a": "3", "a/b": "two\nlines", "b": "", "é": b"\0\xff"}
LINES = """
get a
get nothing -w json
get a b -w fields
get '' --prefix -w=json
get a --prefix=true --keys-only --limit 1
get b --from-key --hex
get b --from-key -w fields
get a --prefix --count-only -w fields
get '' --from-key --sort-by=value --order DESCEND --print-value-only --consistency=s
get a --prefix --sort-by MODIFY --rev $REVISION
get a --rev 1000000
get ''
put a -- -1
put a 4 --prev-kv
put a --ignore-value --prev-kv -w json
put a 4 --prev-kv -w fields
put a 4 --lease 12ab
del a
del a --prefix --prev-kv
del a c --range --prev-kv -w fields
del b --from-key -w json
compact $REVISION --physical
compact 1
alarm list
alarm disarm
status
status --cluster -w table
status -w json
status -w fields
"""
VARYING = (
    (r'(?m)^\{"level":.*\n', ""),
    (r'(?i)(revision"? ?:? ?|Index" ?: ?|size(InUse)?" ?: ?)\d+', r"\1N"),
    (r"[ \d.]+ kB|(?<=false)[, |\d]+", ""),
    (r',"(storageVersion|dbSizeQuota)":[^,}]+|,"downgradeInfo":\{\}', ""),
)


@pytest.fixture(scope="module", params=["etcdpy", "3.6.5"])
def store(request):
    server = None if request.param == "etcdpy" else [program("etcd", request.param)]
    with Cluster(1, tls=True, program=server, flags=["--bcrypt-cost=4", "--unsafe-no-fsync"]) as cluster:
        with cluster.client_v3() as etcd:
            etcd.call("Auth.UserAdd", name="root", password="secret")
            etcd.call("Auth.RoleAdd", name="root")
            etcd.call("Auth.UserGrantRole", user="root", role="root")
            etcd.call("Auth.AuthEnable")
        variables = {"ENDPOINTS": cluster.endpoints[0], "CACERT": str(cluster.ca), "USER": "root:secret"}
        with cluster.client_v3(username="root", password="secret") as etcd:
            yield etcd, clean_environment() | {f"ETCDCTL_{name}": text for name, text in variables.items()}


def etcdctl(line):
    return [program("etcdctl", "3.5.36"), *shlex.split(re.sub("^status", "endpoint status", line))]


def theirs(line, environment):
    done = subprocess.run(etcdctl(line), env=environment, capture_output=True, timeout=20)
    return done.returncode, os.fsdecode(done.stdout), os.fsdecode(done.stderr)


def ours(line, environment):
    return etcdpyctl(f"v3 {line}", environment=environment)


def steady(text):
    for pattern, replacement in VARYING:
        text = re.sub(pattern, replacement, text)
    return text


def fill(etcd):
    etcd.call("KV.DeleteRange", key=b"\0", range_end=b"\0")
    return etcd.transaction(then=[Put(*pair) for pair in KEYS.items()]).revision


@pytest.mark.parametrize("line", LINES.strip().splitlines())
def test_the_output_is_that_of_etcdctl(store, line):
    etcd, environment = store
    expected, found = (run(line.replace("$REVISION", str(fill(etcd))), environment) for run in (theirs, ours))
    assert (found[0], *map(steady, found[1:])) == (expected[0], *map(steady, expected[1:]))


def test_alarms_are_listed_and_disarmed_as_by_etcdctl(store):
    etcd, environment = store
    for line in ("alarm list", "alarm list -w json", "alarm list -w fields", "alarm disarm"):
        printed = []
        for run in (theirs, ours):
            etcd.call("Maintenance.Alarm", action="ACTIVATE", memberID=int(etcd.members()[0].id, 16), alarm="NOSPACE")
            printed.append(run(line, environment)[1])
        assert printed[0] == printed[1] != ""
    assert "alarms" not in etcd.call("Maintenance.Alarm")


def test_a_watch_prints_what_etcdctl_prints(store):
    etcd, environment = store
    line = f"watch a b --prev-kv --rev {fill(etcd)}"
    etcd.put("b", "outside")
    etcd.put("a", "4")
    etcd.delete("a/b")
    printed = []
    for start, words in ((subprocess.Popen, etcdctl(line)), (Forked, [ETCDPYCTL, "v3", *line.split()])):
        with start(words, env=environment, stdout=subprocess.PIPE) as watch:
            printed.append([watch.stdout.readline() for _ in range(18)])
            watch.kill()
    assert printed[0] == printed[1]
    assert b"DELETE\n" in printed[0]


def test_the_lock_is_that_of_etcdctl(store):
    _, environment = store
    assert theirs(f"lock mutex -- {ETCDPYCTL} v3 lock mutex --wait=0 echo both", environment)[:2] == (1, "")
    assert theirs(f"lock mutex -- {ETCDPYCTL} v3 lock other --wait=0 echo both", environment)[:2] == (0, "both\n")
