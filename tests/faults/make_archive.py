"""Records a folder of `snapshot follow`, that of a drill, and the states that the real cluster has had.

    python -m tests.faults.make_archive tests/fixtures/archive-VERSION CHECKOUT

The real folder has several bases, a gap, and a second timeline.
"""

from __future__ import annotations

import json
import sys
import tarfile
import tempfile
from pathlib import Path

from etcdpy.recovery.moments import now
from tests.support.cluster import Cluster, eventually
from tests.support.follow import Follow


class Recording:
    """Each of `states` has the times between which it began, its revision, and the keys of both APIs."""

    def __init__(self, cluster, word):
        self._member, self._word = cluster.members[0], word
        self._etcd = cluster.client_v3()
        self.states = [{"after": 0, "before": 0, "revision": 1, "keys": {}}]

    def close(self):
        self._etcd.close()

    def write(self):
        number, last, begun = len(self.states), self.states[-1], now()
        keys, key, value = dict(last["keys"]), f"k{number % 7}", f"{self._word} {number}"
        revision = last["revision"] + 1
        if number % 4 == 0:
            assert self._member.put("/v2", value=value).status in (200, 201)
            keys["/v2"], revision = value, last["revision"]
        elif number % 5 == 0 and keys.pop(key, None):
            self._etcd.delete(key)
        else:
            self._etcd.put(key, value)
            keys[key] = value
        self.states.append({"after": begun, "before": now(), "revision": revision, "keys": keys})


def record(directory, checkout=None):
    """Writes the folders `real/backup` and `drill/backup`, and returns the real states."""

    def follow(cluster, name, *flags):
        (directory / name).mkdir(exist_ok=True)
        process = Follow(cluster.endpoints, directory / name, *flags)
        process.command[:0] = python
        return process

    def has_bases():
        real.write()
        drill.write()
        return len(list(directory.glob("real/backup/*/*.base"))) >= 3

    python = ["env", f"PYTHONPATH={checkout}", sys.executable, "-P"] if checkout else []
    options = {"flags": ["--unsafe-no-fsync"]} | ({"program": [*python, "-m", "etcdpy"]} if checkout else {})
    with Cluster(1, **options) as cluster, Cluster(1, **options) as other:
        real, drill = Recording(cluster, "real"), Recording(other, "drill")
        with follow(cluster, "real", "--keep=2s") as first, follow(other, "drill", "--keep=2s") as second:
            first.catch_up()
            second.catch_up()
            eventually(has_bases, "three bases")
            real.write()
            assert (first.stop(), second.stop()) == (0, 0)
        real.write()
        cluster.members[0].restart()
        with follow(cluster, "real") as again:
            for _ in range(3):
                again.catch_up()
                real.write()
            assert (again.stop(), len(again.spans)) == (0, 2)
        real.close()
        drill.close()
    return real.states


def main():
    target, checkout = sys.argv[1:]
    with tempfile.TemporaryDirectory() as directory, tarfile.open(f"{target}.tar.xz", "w:xz") as archive:
        Path(f"{target}.json").write_text(json.dumps(record(Path(directory), checkout)) + "\n")
        for name in ("real/backup", "drill/backup"):
            archive.add(Path(directory, name), name)


if __name__ == "__main__":
    main()
