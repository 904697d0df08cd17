"""etcd 3.7 and its tools beside etcdpy: hashes, streams and learners."""

import json
from random import Random

from tests.support.cluster import Cluster, eventually
from tests.support.etcd_data import EVERYTHING, NO_FSYNC, Api, etcd, run
from tests.support.programs import program


def etcdctl(members, *words, version="3.7.5"):
    return run(program("etcdctl", version), "--endpoints", ",".join(one.endpoint for one in members), *words).stdout


def random_write(dice):
    keys = [b"%d" % number for number in dice.sample(range(30), dice.randint(1, 5))]
    if dice.random() < 0.04:
        return [{"request_delete_range": EVERYTHING}]
    puts = [{"request_put": {"key": key, "value": dice.randbytes(dice.choice((0, 200)))}} for key in keys]
    return [{"request_delete_range": {"key": keys[0]}}, *puts[1:]] if dice.random() < 0.3 else puts


def test_the_hash_is_that_of_etcd_also_in_a_backup_and_after_a_move(tmp_path):
    dice, compacted = Random(1), 1
    with etcd("3.7.5") as theirs, Cluster(1, flags=[NO_FSYNC]) as ours:
        apis = [Api(cluster.members[0]) for cluster in (theirs, ours)]
        for step in range(1, 200):
            operations = random_write(dice)
            [last] = {int(api.do("kv/txn", success=operations)["header"]["revision"]) for api in apis}
            if step % 11 == 0:
                compacted = last - dice.randrange(3)
                for api in apis:
                    api.do("kv/compaction", revision=compacted, physical=True)
            revision = dice.choice([0, *range(compacted + 1, last)])
            expected, found = (api.ask("maintenance/hashkv", revision=revision) for api in apis)
            assert found == expected, step
        expected = apis[0].ask("maintenance/hashkv")

        etcdctl(ours.members, "snapshot", "save", tmp_path / "db")
        saved = json.loads(run(program("etcdutl", "3.7.5"), "hashkv", tmp_path / "db", "-w", "json").stdout)
        assert saved["hash"] == expected["hash"]
        assert etcdctl(ours.members, "get", "", "--prefix", "--hex", "--stream") == etcdctl(
            theirs.members, "get", "", "--prefix", "--hex"
        )

        [moved] = theirs.members
        moved.stop()
        moved.command[:1] = [word for word in ours.members[0].command if not word.startswith("--")]
        moved.start()
        moved.wait_until_healthy()
        assert apis[0].ask("maintenance/hashkv") == expected


def test_no_call_fails_with_a_learner_among_the_endpoints():
    with Cluster(2, flags=[NO_FSYNC], start=False) as cluster:
        voter, learner = cluster.members
        voter.command += [f"--initial-cluster={voter.name}={voter.peer_url}"]
        learner.command += ["--initial-cluster-state=existing"]
        voter.start()
        voter.wait_until_healthy()
        etcdctl(
            [voter],
            "member",
            "add",
            learner.name,
            "--learner",
            f"--peer-urls={learner.peer_url}",
        )
        learner.start()
        eventually(lambda: "member started" in learner.log_text, "start")
        eventually(
            lambda: Api(learner).ask("kv/put", key=b"a") == "etcdserver: rpc not supported for learner", "the learner"
        )
        for version in ("3.5.36", "3.7.5") * 12:
            assert etcdctl([learner, voter], "put", "a", "b", version=version) == "OK\n"
        for value, options in (("one", []), ("many", ["--prefix"])):  # no client retries the calls below
            etcdctl([voter], "put", "a", value)
            assert etcdctl([learner], "get", "a", "--stream", *options) == f"a\n{value}\n"
        lease = etcdctl([voter], "lease", "grant", "500").split()[1]
        assert "TTL(500)" in etcdctl([learner], "lease", "keep-alive", "--once", lease)
