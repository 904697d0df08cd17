import os

from tests.soak.sampling import sample
from tests.soak.verdict import DESCRIPTORS, FILES, LOG_BYTES, OTHER_BYTES


def test_a_sample_counts_open_descriptors_and_all_files_below_the_folder(tmp_path):
    (tmp_path / "wal").mkdir()
    (tmp_path / "wal" / "1.wal").write_bytes(bytes(100))
    (tmp_path / "1.snap").write_bytes(bytes(7))
    with (tmp_path / "1.snap").open():
        found = sample(os.getpid(), tmp_path)
        assert found[DESCRIPTORS] == len(os.listdir("/proc/self/fd"))
    assert (found[FILES], found[LOG_BYTES], found[OTHER_BYTES]) == (3, 100, 7)
