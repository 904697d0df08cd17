"""The small modules of this folder: the kinds of disk failures. `test_syncer` covers the flusher."""

from __future__ import annotations

import errno

import pytest

from cluster.storage.disk import syncing, writing
from cluster.storage.failures import DiskFull, StorageFailed


@pytest.mark.parametrize("number", [errno.ENOSPC, errno.EDQUOT, errno.EFBIG])
def test_a_full_disk_is_temporary_except_during_an_fsync(number: int) -> None:
    with pytest.raises(DiskFull), writing("/f", 5):
        raise OSError(number, "full")
    with pytest.raises(StorageFailed, match="/f: offset 5: fsync failed: full"), syncing("/f", 5):
        raise OSError(number, "full")


def test_all_other_write_errors_are_final() -> None:
    with pytest.raises(StorageFailed, match="/f: offset 5: write failed: bad"), writing("/f", 5):
        raise OSError(errno.EIO, "bad")
