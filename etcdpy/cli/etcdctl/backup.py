"""`backup`: copies the files of a member, which may be running."""

from __future__ import annotations

from etcdpy.cli.etcdctl.command import Command, Failure, Flag, Options
from etcdpy.cli.etcdctl.connection import Connection


def backup(_: Connection, options: Options) -> None:
    import logging

    from cluster.storage.failures import DataCorrupt, DiskFull, StorageFailed
    from etcdpy.recovery.backup import CannotBackUp, back_up

    data_dir, backup_dir = options.path("data-dir"), options.path("backup-dir")
    if data_dir is None:
        raise Failure(1, "--data-dir is needed")
    if backup_dir is None:
        raise Failure(1, "--backup-dir is needed")
    logging.getLogger("cluster.storage.wal").setLevel(logging.ERROR)  # a running member's log may end within a record
    try:
        back_up(data_dir, options.path("wal-dir"), backup_dir, options.path("backup-wal-dir"))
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
