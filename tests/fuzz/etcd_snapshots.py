"""The fuzz target for etcd's snapshot files: the reader of bbolt, and the meaning of the buckets."""

import io
import tempfile
from functools import partial
from pathlib import Path

from etcdpy.recovery.snapshot_file import InvalidSnapshot, dump_for_new_cluster, load_for_new_cluster, read_status
from etcdpy.server.etcd_files.bbolt import writer
from etcdpy.server.etcd_files.bbolt.reader import Database
from etcdpy.server.etcd_files.snapshot import buckets
from etcdpy.server.member.state_machine import StateMachine
from etcdpy.server.v2.store.store import Store
from etcdpy.server.v3 import commands as v3
from tests.support.etcd_format import encoded

PAGE_SIZE = 512


def target(data):
    """The file is refused, or gives a state with which a member starts and works."""
    with tempfile.NamedTemporaryFile(prefix="fuzz-") as file:
        file.write(data + bytes(-len(data) % PAGE_SIZE))  # otherwise, most changes would only truncate it
        file.flush()
        try:
            with dump_for_new_cluster(Path(file.name), verifies=False) as (revision, pieces):
                dump = list(pieces)
            read_status(Path(file.name))
        except InvalidSnapshot:
            return False
        machine = load_for_new_cluster(Path(file.name), verifies=False)
    started = StateMachine(Store())
    started.load(dump)
    store = started.v3.store
    assert store.revision == revision == machine.v3.store.revision
    store.delete_range(v3.DeleteRange(b"\0", v3.OPEN_END))
    if store.revision > store.keys.compacted:
        store.compact(store.revision)
    store.trim(1000)
    assert len(store.keys.living) == 0
    return True


def seeds():
    """With small pages, so that a change probably hits something. The second file has only keys."""
    machine = StateMachine(Store())
    for command in (
        *(v3.LeaseGrant(5, 60), v3.UserAdd("ann", "$2a$hash"), v3.RoleAdd("app"), v3.UserGrantRole("ann", "app")),
        v3.RoleGrantPermission("app", v3.PermissionKind.READ, b"a", b"b"),
        *(v3.Put(b"key%d" % (number % 9), b"v" * number, 5 * (number % 2)) for number in range(30)),
        *(v3.DeleteRange(b"key2", b"key5"), v3.Put(b"large", b"x" * 600), v3.Compact(20)),
        v3.Alarm(True, 1, v3.AlarmKind.NOSPACE),
    ):
        machine.v3.apply_one(command, 0)
    database = Database(io.BytesIO(b"".join(encoded(machine.v2, machine.v3, 0))))
    return [
        b"".join(writer.encoded({name: partial(database.items, name) for name in names}, PAGE_SIZE))
        for names in (database.buckets, (buckets.KEYS, buckets.META))
    ]
