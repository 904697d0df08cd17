"""What `etcdpyctl v3 revert` promises on any server, and a user who takes time to say yes."""

import shlex
import subprocess
from unittest.mock import patch

import pytest

from etcdpy.client import v3
from tests.support.etcdctl import etcdpyctl

LOW_LIMITS = ["--max-txn-ops=10", "--max-request-bytes=50000"]


def after_preview(line, meanwhile):
    def confirm(*_, **__):
        meanwhile()
        return True

    with patch("etcdpy.cli.reverting.require_terminal"), patch("click.confirm", confirm):
        return etcdpyctl(line)


def run_last_line(text, **options):
    """A real shell splits it."""
    assert text.splitlines()[-1].isprintable()
    script = f'etcdpyctl() {{ printf "%s\\0" "$@"; }}; {text.splitlines()[-1]}'
    words = subprocess.check_output(["bash", "-c", script]).decode(errors="surrogateescape").split("\0")[:-1]
    place = words.index("revert") + 1
    done = etcdpyctl(shlex.join([*words[:place], "--yes", *words[place:]]), **options)
    assert done.code == 0, done
    return done


def contents(etcd, prefix=""):
    return {item.key: (item.value, item.lease) for item in etcd.get_prefix(prefix)}


def grant(etcd, ttl=600, id=0):
    return etcd.call("Lease.LeaseGrant", TTL=ttl, ID=id)["ID"]


def fill(etcd, count, value=b"old"):
    """Returns the revision."""
    for first in range(0, count, 10):
        revision = etcd.transaction(then=[v3.Put(f"/app/{first + more:03}", value) for more in range(10)]).revision
    return revision


class OnAnyServer:
    """A subclass's module has the fixtures `cluster`, and `limited` with `LOW_LIMITS`."""

    @pytest.fixture
    def etcd(self, cluster, monkeypatch):
        monkeypatch.setenv("ETCDCTL_ENDPOINTS", cluster.endpoints[0])
        with cluster.client_v3() as client:
            client.call("KV.DeleteRange", key=b"\0", range_end=b"\0")
            yield client

    def test_a_small_revert_is_one_transaction_of_the_differences_and_can_be_taken_back(self, etcd):
        for key in ("/app/changed", "/app/deleted", "/app/equal", "/app0"):
            then = etcd.put(key, b"\xff\0")
        for key in ("/app/changed", "/app/new", "/app0"):
            etcd.put(key, "later")
        etcd.delete("/app/deleted")
        before = contents(etcd)
        preview = etcdpyctl(f"v3 revert /app/ --until-revision {then} --dry-run --yes")
        assert preview.output.splitlines() == [
            "update     /app/changed",
            "create     /app/deleted",
            "delete     /app/new",
            "Keys: 1 to create, 1 to update, 1 to delete, 1 equal, 0 left out.",
        ]
        assert (preview.code, contents(etcd)) == (0, before)
        with etcd.watch("", after=then + 4) as watch:
            done = etcdpyctl(f"v3 revert /app/ --until-revision {then} --yes")
            events = [next(watch) for _ in range(3)]
        assert (done.code, done.output.startswith(preview.output)) == (0, True)
        assert [(event.action, event.item.key, event.item.value, event.revision) for event in events] == [
            ("put", "/app/changed", b"\xff\0", then + 5),
            ("put", "/app/deleted", b"\xff\0", then + 5),
            ("delete", "/app/new", b"", then + 5),
        ]
        assert "nothing to change" in etcdpyctl(f"v3 revert /app/ --until-revision {then} --yes").output
        assert etcd.get_prefix("").revision == then + 5
        run_last_line(done.output)
        assert contents(etcd) == before
        etcdpyctl(f"v3 revert /app/ --until-revision {then} --yes --keep-new")
        assert (etcd.get("/app/new").text, etcd.get("/app/changed").value) == ("later", b"\xff\0")

    def test_each_key_of_kubernetes_gets_a_revision_of_its_own_and_the_preview_warns(self, etcd):
        for key in ("/a", "/b", "/registry/pods/a", "/registry/pods/b", "/y", "/z"):
            then = etcd.put(key, "old")
        etcd.delete_prefix("/")
        last = etcd.put("/registry/pods/c", "new")
        assert "Stop the controller manager" in etcdpyctl(f"v3 revert / --until-revision {then} --dry-run").errors
        assert etcdpyctl(f"v3 revert / --until-revision {then} --yes").code == 0
        assert [item.mod_revision - last for item in etcd.get_prefix("/")] == [1, 1, 2, 3, 5, 5]

    def test_keys_that_were_changed_since_the_preview_stay(self, etcd):
        for key in ("/app/a", "/app/b", "/app/c"):
            then = etcd.put(key, "old")
        etcd.delete_prefix("/app/")
        for key in ("/app/b", "/app/d"):
            etcd.put(key, "mistake")
        theirs = ("/app/a", "/app/b", "/app/d")
        done = after_preview(f"v3 revert /app/ --until-revision {then}", lambda: [etcd.put(k, "x") for k in theirs])
        assert (done.code, [line.split()[1] for line in done.errors.splitlines()]) == (1, [*theirs])
        assert contents(etcd) == dict.fromkeys(theirs, (b"x", 0)) | {"/app/c": (b"old", 0)}
        run_last_line(done.output)
        assert contents(etcd) == dict.fromkeys(theirs, (b"x", 0))

    def test_only_keys_with_a_live_lease_return(self, etcd):
        leases = {name: grant(etcd) for name in ("alive", "ended", "ends-late", "taken-over")}
        for name, lease in leases.items():
            then = etcd.put(f"/app/{name}", "old", lease=lease)
        etcd.delete_prefix("/app/")
        for name in ("ended", "taken-over"):
            etcd.call("Lease.LeaseRevoke", ID=leases[name])
        etcd.put("/app/taken-over", "new", lease=leases["alive"])
        done = after_preview(
            f"v3 revert /app/ --until-revision {then}", lambda: etcd.call("Lease.LeaseRevoke", ID=leases["ends-late"])
        )
        assert contents(etcd) == {"/app/alive": (b"old", leases["alive"]), "/app/taken-over": (b"new", leases["alive"])}
        assert (done.code, "2 left out." in done.output, "left out 1 more" in done.output) == (0, True, True)

    def test_locks_stay_with_their_holders_although_all_leases_live(self, etcd):
        """A session of Go's `concurrency` package keeps its lease after it has released a lock."""
        earlier, later = grant(etcd), grant(etcd)
        etcd.put(f"/app/lock/{earlier:x}", "", lease=earlier)
        then = etcd.put("/app/leader", "earlier", lease=earlier)
        etcd.delete_prefix("/app/")
        etcd.put(f"/app/lock/{later:x}", "", lease=later)
        etcd.put("/app/leader", "later", lease=later)
        before = contents(etcd)
        done = etcdpyctl(f"v3 revert /app/ --until-revision {then} --yes")
        assert (done.code, contents(etcd), "3 left out." in done.output) == (0, before, True)

    def test_a_file_of_etcds_format_outlasts_a_compaction_and_knows_its_leases(self, etcd, tmp_path):
        alive, reused = grant(etcd), grant(etcd)
        etcd.put("/app/alive", "old", lease=alive)
        etcd.put("/app/lock", "old", lease=reused)
        then = etcd.put("/app/large", bytes(1_000_000))
        etcd.snapshot(tmp_path / "db")
        etcd.call("Lease.LeaseRevoke", ID=reused)
        grant(etcd, 700, reused)
        etcd.delete_prefix("/app/")
        etcd.compact(etcd.put("/other", "later"))
        for revision, text in ((then, "--from"), (then + 99, f"--until-revision {then + 99}")):
            refused = etcdpyctl(f"v3 revert /app/ --until-revision {revision} --yes")
            assert (refused.code, text in refused.errors) == (1, True)
        done = etcdpyctl(f"v3 revert /app/ --from {tmp_path}/db --yes")
        assert (done.code, done.errors) == (0, "")
        assert contents(etcd, "/app/") == {"/app/alive": (b"old", alive), "/app/large": (bytes(1_000_000), 0)}

    def test_a_full_store_gets_the_advice_that_keeps_the_history(self, etcd):
        """The usual cure is a compaction, after which the revert could never be made."""
        line = f"v3 revert /app/ --until-revision {etcd.put('/app/a', 'old')} --yes"
        etcd.put("/app/a", "mistake")
        alarm = {"alarm": "NOSPACE", "memberID": etcd.call("Maintenance.Status")["header"]["member_id"]}
        etcd.call("Maintenance.Alarm", action="ACTIVATE", **alarm)
        refused = etcdpyctl(line)
        etcd.call("Maintenance.Alarm", action="DEACTIVATE", **alarm)
        assert (refused.code, "Don't compact" in refused.errors, "alarm disarm" in refused.errors) == (1, True, True)
        assert (etcdpyctl(line).code, etcd.get("/app/a").text) == (0, "old")

    def test_a_user_with_rights_only_to_the_prefix_stays_within_low_limits(self, limited):
        with limited.client_v3() as etcd:
            shared = grant(etcd)
            for key in ("/app/shares-a-lease", "/secret"):
                etcd.put(key, "old", lease=shared)
            etcd.put("/app/leased", "old", lease=grant(etcd))
            for number in range(4):
                etcd.put(f"/app/large-{number}", bytes(30_000))
            etcd.put("/app/" + "too-large-for-a-guard" * 100, bytes(47_000))
            then, expected = fill(etcd, 140), contents(etcd)
            etcd.delete_prefix("/app/")
            for name, right in (("root", "READ"), ("ann", "READWRITE"), ("bob", "READ")):
                etcd.call("Auth.RoleAdd", name=name)
                permission = {"permType": right, "key": b"/app/", "range_end": b"/app0"}
                etcd.call("Auth.RoleGrantPermission", name=name, perm=permission)
                etcd.call("Auth.UserAdd", name=name, password="s3cret")
                etcd.call("Auth.UserGrantRole", user=name, role=name)
            etcd.call("Auth.AuthEnable")
        line = f"--endpoints {limited.endpoints[0]} v3 revert /app/ --until-revision {then} --yes --user"
        refused, done = etcdpyctl(f"{line} bob:s3cret"), etcdpyctl(f"{line} ann:s3cret")
        assert (refused.code, "permission denied" in refused.errors, "Made 0 of" in refused.output) == (1, True, True)
        failed = [line.split()[1] for line in done.errors.splitlines() if line.startswith("Error")]
        assert (done.code, [key[:14] for key in failed]) == (1, ["/app/shares-a-", "/app/too-large"])
        assert "147 of 147 (100%)" in done.errors
        assert "s3cret" not in done.output + done.errors
        with limited.client_v3(username="root", password="s3cret") as etcd:
            assert contents(etcd) == {key: state for key, state in expected.items() if key not in failed}
            run_last_line(done.output, environment={"ETCDCTL_PASSWORD": "s3cret"})
            assert [*contents(etcd)] == ["/secret"]
