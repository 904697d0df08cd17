"""The disk of the power cuts itself."""

import subprocess

import pytest

from tests.support.loop_disk import Cut, loop_disks, why_impossible


@pytest.mark.skipif(bool(why_impossible()), reason=why_impossible() or "")
def test_a_disk_comes_back_although_a_new_mount_namespace_has_copied_its_mount(tmp_path):
    command = ["unshare", "--mount", "sh", "-c", "echo ready; cat"]
    with (
        loop_disks([tmp_path / "disk"], 16) as [disk],
        subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as other,
    ):
        if not other.stdout.readline():
            pytest.skip("this machine allows no mount namespace")
        disk.cut(Cut.JOURNAL_LOST)
        disk.unmount()
        disk.mount()
        assert (disk.mount_point / "file").write_text("works") == 5
