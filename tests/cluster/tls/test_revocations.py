"""Which certificates a file of revocation lists affects."""

from __future__ import annotations

from pathlib import Path

from cluster.tls.contexts import load
from tests.support.certificates import Authority


def test_a_file_can_contain_several_revocation_lists(tmp_path: Path) -> None:
    one, two = Authority(tmp_path, "one"), Authority(tmp_path, "two")
    first, second = one.issue("first"), two.issue("second")
    both = tmp_path / "both.crl"
    both.write_bytes(one.revoke(first).read_bytes() + two.revoke(second).read_bytes())
    found = load(one.tls_config(first, crl_file=str(both))).revocations.serial_numbers
    assert found == {first.serial_number, second.serial_number}
