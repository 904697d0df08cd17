"""`backup`: copies the files of a member, which may be running."""

from __future__ import annotations

from pathlib import Path

from etcdpy.cli.etcdctl.command import Command, Failure, Flag, Options
from etcdpy.cli.etcdctl.connection import Connection


def backup(_: Connection, options: Options) -> None:
    import logging

    from cluster.storage.failures import DataCorrupt, DiskFull, StorageFailed
    from etcdpy.recovery.backup import CannotBackUp, back_up

    paths = [Path(options[name]) if options[name] else None for name in ("wal-dir", "backup-wal-dir")]
    for name in ("data-dir", "backup-dir"):
        if not options[name]:
            raise Failure(1, f"--{name} is needed")
    logging.getLogger("cluster.storage.wal").setLevel(logging.ERROR)  # a running member's log may end within a record
    try:
        back_up(Path(options["data-dir"]), paths[0], Path(options["backup-dir"]), paths[1])
    except (CannotBackUp, DataCorrupt, DiskFull, StorageFailed, OSError) as error:
        raise Failure(1, str(error)) from None


COMMANDS = {
    "backup": Command(
        backup,
        "backup an etcd directory",
        "",
        (
            Flag(("data-dir",), str, "Path to the etcd data dir"),
            Flag(("wal-dir",), str, "Path to the etcd wal dir"),
            Flag(("backup-dir",), str, "Path to the backup dir"),
            Flag(("backup-wal-dir",), str, "Path to the backup wal dir"),
            Flag(("with-v3",), bool, "Backup v3 backend data (always included)"),
        ),
    )
}
