"""One version of a key.

A deletion is a version, too: its `version`, `create_revision` and `lease` are 0, as in etcd's events. `previous` is the
version before, and None if there was none, or if it was compacted. So all versions of a key are a linked list, from the
newest to the oldest.

`sub_revision` is the place of a put among the changes of its revision. etcd's hash depends on it, also after compaction
has dropped the other changes.
"""

from __future__ import annotations


class Record:
    __slots__ = ("create_revision", "key", "lease", "mod_revision", "previous", "sub_revision", "value", "version")

    def __init__(
        self,
        key: bytes,
        value: bytes,
        create_revision: int,
        mod_revision: int,
        version: int,
        lease: int,
        previous: Record | None = None,
        sub_revision: int = 0,
    ) -> None:
        self.key = key
        self.value = value
        self.create_revision = create_revision
        self.mod_revision = mod_revision
        self.version = version
        self.lease = lease
        self.previous = previous
        self.sub_revision = sub_revision

    def is_same_version(self, other: Record) -> bool:
        """Compares two records of one key. Use it instead of `is`, `==` or `in` for a record that may be older than
        the history, because `repack.py` replaces those by copies."""
        return (
            self.mod_revision == other.mod_revision
            and self.sub_revision == other.sub_revision
            and self.version == other.version
        )

    def __repr__(self) -> str:
        numbers = f"{self.create_revision}, {self.mod_revision}, {self.version}, {self.lease}"
        return f"Record({self.key!r}, {self.value!r}, {numbers})"


def as_of(record: Record | None, revision: int) -> Record | None:
    """The version of a key at a revision. None if the key didn't exist. `record` is its newest version."""
    while record is not None and record.mod_revision > revision:
        record = record.previous
    return record if record is not None and record.version else None
