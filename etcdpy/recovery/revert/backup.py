"""Takes the past from a snapshot file or an archive, with the reader of `snapshot restore`. Only this module of the
package needs the extra `server`."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from contextlib import suppress
from pathlib import Path
from typing import Final

from cluster.codec import unpack_value
from cluster.members.cluster_version import history_in
from cluster.storage.failures import DataCorrupt
from cluster.storage.read_only_disk import ReadOnlyDisk
from cluster.storage.snapshot_format import SnapshotReader
from etcdpy.client.v3.values import Item, key_range
from etcdpy.recovery.archive.folder import is_archive
from etcdpy.recovery.archive.recovery import load_archive
from etcdpy.recovery.archive.timeline import Span
from etcdpy.recovery.history_choice import THE_END, Until
from etcdpy.recovery.revert.origin import Origin
from etcdpy.recovery.revert.plan import Entry
from etcdpy.recovery.snapshot_file import InvalidSnapshot, is_from_etcd, load_for_new_cluster, no_progress
from etcdpy.server.etcd_files.snapshot import buckets
from etcdpy.server.etcd_files.snapshot.file import Progress, SnapshotFile
from etcdpy.server.snapshot_rows import collector_off
from etcdpy.server.v2.store.key_node import Directory, Node

_SECOND_NS: Final = 1_000_000_000


class Backup:
    """One state of a cluster. `origin` identifies that cluster, as far as the backup does."""

    def __init__(self, path: Path, until: Until, progress: Progress, tell: Callable[[str], object]) -> None:
        """`tell` gets the reader's lines for the user. Raises InvalidSnapshot, DataCorrupt and OSError."""
        self.origin = Origin()
        self.lacks_v2 = ""
        """The reason why it says nothing about v2. If that counted as an empty store, a revert would delete all."""
        with collector_off():
            if is_archive(path):
                self._state = load_archive(
                    path, until, bump_revision=0, progress=progress, tell=tell, on_span=self._inspect_span
                )
                return
            if path.is_dir():
                raise InvalidSnapshot(f"--from {path} is neither a snapshot file nor a folder of `snapshot follow`")
            from_etcd = is_from_etcd(path)
            if until != THE_END:
                raise InvalidSnapshot(
                    f"--history, --until and --until-revision need a folder of `snapshot follow`, but {path} is a file:"
                    " leave them out to use its state"
                )
            self._state = load_for_new_cluster(path, progress=progress)
        if self._state.v3.is_corrupt():
            tell(f"Warning: {path} was saved during the alarm CORRUPT, so its keys may differ from the cluster's.")
        if from_etcd:
            self._inspect_file_of_etcd(path)
        else:
            self._inspect_snapshot(path)

    def _inspect_span(self, span: Span) -> None:
        """After an upgrade, the log has the id of the history before any base does."""
        self.origin = Origin(max((segment.label.history for segment in span.segments), default=0))
        for base in span.bases:
            with suppress(DataCorrupt, OSError):  # the reader has reported damage, and `follow` deletes old bases
                self._inspect_snapshot(base.path)

    def _inspect_snapshot(self, path: Path) -> None:
        reader = SnapshotReader(ReadOnlyDisk(), str(path))
        [version] = unpack_value(reader.header)[2:3] or [""]
        members = self.origin.members.union(reader.snapshot.conf_state.voters)
        self.origin = Origin(self.origin.history or history_in(version), members)

    def _inspect_file_of_etcd(self, path: Path) -> None:
        with path.open("rb") as file:
            opened = SnapshotFile(file, no_progress)
            if buckets.MEMBERS in opened.database.buckets:
                self.origin = Origin(members=frozenset(int(id, 16) for id, _ in opened.items(buckets.MEMBERS)))
            if buckets.V2 not in opened.database.buckets:
                self.lacks_v2 = "etcd's snapshots have no keys of v2"
            elif opened.has_old_v2:
                self.lacks_v2 = "etcd has never updated the keys of v2 since the move from etcdpy"

    def v3_keys(self, prefixes: Iterable[bytes]) -> dict[str, Item]:
        found = {}
        for prefix in prefixes:
            keys = key_range(prefix, prefix=True)
            for one in self._state.v3.store.keys.living.between(keys["key"], keys["range_end"]):
                key = one.key.decode("utf-8", "surrogateescape")
                found[key] = Item(key, one.value, one.create_revision, one.mod_revision, one.version, one.lease)
        return found

    def granted_ttls(self, items: Iterable[Item]) -> dict[int, int]:
        """By the id of each lease of these keys."""
        leases = map(self._state.v3.store.keys.leases.get, {item.lease for item in items})
        return {lease.id: lease.ttl for lease in leases if lease is not None}

    def v2_nodes(self, root: str) -> dict[str, Entry]:
        """Those at and below `root`, with the hidden ones."""
        path = self._path_to(root)
        found, waiting = {}, [(root.rstrip("/"), path[-1])] if path else []
        while waiting:
            key, node = waiting.pop()
            if key:
                value = None if isinstance(node, Directory) else node.value
                found[key] = Entry(value, _expires(node), node.created_index, node.modified_index)
            if isinstance(node, Directory):
                waiting += ((f"{key}/{name}", child) for name, child in node.children.items())
        return found

    @property
    def v2_time(self) -> float:
        """The cluster's clock at this state, or 0 if v2 has no TTLs."""
        return (self._state.v2.store.stopped_ns or 0) / _SECOND_NS

    def v2_expiry_above(self, root: str) -> float | None:
        """The time at which the first directory above `root` was to expire."""
        return min(filter(None, map(_expires, self._path_to(root)[:-1])), default=None)

    def _path_to(self, key: str) -> list[Node]:
        """The nodes from `/` down to the key. Empty if it doesn't exist."""
        path: list[Node] = [self._state.v2.store.root]
        for name in filter(None, key.split("/")):
            if not isinstance(parent := path[-1], Directory) or name not in parent.children:
                return []
            path.append(parent.children[name])
        return path


def _expires(node: Node) -> float | None:
    """The reader stops TTLs for a new cluster, but leaves each `expiration` as clients have seen it."""
    return None if node.expiration_ns is None else node.expiration_ns / _SECOND_NS
