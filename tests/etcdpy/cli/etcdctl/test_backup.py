"""The output of `backup`. `tests/etcdpy/recovery/test_backup.py` checks the copies."""

from __future__ import annotations

from pathlib import Path

from etcdpy.testing import Cluster
from tests.support.forking import ETCDPYCTL, run


def test_a_record_that_the_member_is_still_writing_causes_no_warning(tmp_path: Path) -> None:
    with Cluster() as cluster:
        member = cluster.members[0]
        member.stop()
        with max(member.data_dir.rglob("*.wal")).open("ab") as log:
            log.write(b"half")
        done = run(ETCDPYCTL, "backup", "--data-dir", member.data_dir, "--backup-dir", tmp_path)
    assert (done.returncode, done.stderr) == (0, "")
