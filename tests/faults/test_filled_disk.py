"""The tests fill a disk while its member goes on writing."""

import os

import pytest

from tests.support.loop_disk import filled, loop_disks, why_impossible


@pytest.mark.skipif(why_impossible() is not None, reason=str(why_impossible()))
def test_a_disk_is_filled_even_if_a_member_takes_space_at_that_moment(tmp_path, monkeypatch):
    def allocate_after_the_member(*arguments):
        (disk.mount_point / "wal").write_bytes(bytes(4 << 20))
        allocate(*arguments)

    allocate = os.posix_fallocate
    monkeypatch.setattr(os, "posix_fallocate", allocate_after_the_member)
    with loop_disks([tmp_path / "disk"], 32) as [disk], filled(disk), pytest.raises(OSError, match="No space left"):
        (disk.mount_point / "snapshot").write_bytes(bytes(64 << 10))
