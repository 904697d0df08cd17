"""A certificate and its key are on disk together. `test_certificates.py` tests the commands that write them."""

from __future__ import annotations

import datetime
import os
from pathlib import Path
from unittest.mock import Mock

import pytest
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ed25519

from etcdpy.base.pki.certificates import (
    Period,
    PkiError,
    make_authority,
)
from etcdpy.base.pki.files import PairFiles, read_certificate, read_pair, write_pair
from tests.support.certificates import Authority

NOW = datetime.datetime.now(datetime.UTC)
YEAR = Period.from_now(NOW, 365)


def test_a_failed_write_leaves_no_temporary_file(tmp_path: Path) -> None:
    (tmp_path / "pki").mkdir(0o700)
    (tmp_path / "pki" / "ca.pem").mkdir()
    pair = PairFiles(tmp_path / "pki" / "x.pem", tmp_path / "pki" / "ca.pem")
    with pytest.raises(OSError, match=r"ca\.pem"):
        write_pair(pair, make_authority("x", YEAR), replace=True)
    assert [path.name for path in (tmp_path / "pki").iterdir()] == ["ca.pem"]


def test_a_key_that_does_not_match_its_certificate_is_an_error(tmp_path: Path) -> None:
    one, two = (PairFiles.of(tmp_path / f"{name}.pem") for name in ("one", "two"))
    for pair in (one, two):
        write_pair(pair, make_authority("x", YEAR))
    two.key.write_bytes(one.key.read_bytes())
    with pytest.raises(PkiError, match="does not belong"):
        read_pair(two)
    two.key.write_bytes(b"garbage")
    with pytest.raises(PkiError, match="not a private key"):
        read_pair(two)


def test_an_old_certificate_is_never_on_disk_with_the_new_key(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    files = PairFiles.of(tmp_path / "ca.pem")
    write_pair(files, make_authority("old", YEAR))
    monkeypatch.setattr(os, "replace", Mock(side_effect=[None, OSError("killed")]))
    with pytest.raises(OSError, match="killed"):
        write_pair(files, make_authority("new", YEAR), replace=True)
    assert not files.certificate.exists()


@pytest.mark.parametrize("syncs", [0, 1])
def test_a_full_disk_leaves_the_old_pair(syncs: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    write_pair(files := PairFiles.of(tmp_path / "ca.pem"), old := make_authority("old", YEAR))
    monkeypatch.setattr(os, "fsync", Mock(side_effect=[None] * syncs + [OSError("full")]))
    with pytest.raises(OSError, match="full"):
        write_pair(files, make_authority("new", YEAR), replace=True)
    assert (read_pair(files).certificate, set(tmp_path.iterdir())) == (old.certificate, set(files))


def test_each_file_is_complete_on_disk_before_it_gets_its_name(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    files, synced = PairFiles.of(tmp_path / "ca.pem"), []
    monkeypatch.setattr(os, "fsync", lambda file: synced.append((os.fstat(file).st_size, sum(map(Path.exists, files)))))
    write_pair(files, make_authority("x", YEAR))
    assert synced == [(files.key.stat().st_size, 0), (files.certificate.stat().st_size, 0)]


def test_a_key_of_another_kind_is_an_error_that_says_so(tmp_path: Path) -> None:
    write_pair(files := PairFiles.of(tmp_path / "ca.pem"), make_authority("x", YEAR))
    form = serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    files.key.write_bytes(ed25519.Ed25519PrivateKey.generate().private_bytes(*form))
    with pytest.raises(PkiError, match="is not an ECDSA key"):
        read_pair(files)


def test_a_file_that_is_no_certificate_is_an_error_with_its_name(tmp_path: Path) -> None:
    (tmp_path / "ca.pem").write_text("text")
    with pytest.raises(PkiError, match=r"ca\.pem is not a certificate"):
        read_certificate(tmp_path / "ca.pem")


def test_a_key_with_a_password_is_an_error_with_its_name(tmp_path: Path) -> None:
    write_pair(files := PairFiles.of(tmp_path / "ca.pem"), pair := make_authority("x", YEAR))
    encryption = serialization.BestAvailableEncryption(b"secret")
    files.key.write_bytes(
        pair.key.private_bytes(serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, encryption)
    )
    with pytest.raises(PkiError, match=r"ca-key\.pem is not a private key"):
        read_pair(files)


def test_an_interruption_leaves_no_copy_of_the_key(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(os, "fsync", Mock(side_effect=KeyboardInterrupt))
    with pytest.raises(KeyboardInterrupt):
        write_pair(PairFiles.of(tmp_path / "ca.pem"), make_authority("x", YEAR))
    assert list(tmp_path.iterdir()) == []


def test_the_name_of_a_key_has_all_parts_of_the_name_of_its_certificate() -> None:
    assert PairFiles.of(Path("pki/m1.example.crt")).key == Path("pki/m1.example-key.crt")


def test_the_first_certificate_of_a_chain_is_read(tmp_path: Path) -> None:
    issued = Authority(tmp_path, "intermediate", parent=Authority(tmp_path)).issue("member")
    assert read_certificate(issued.cert_file).serial_number == issued.serial_number


def test_the_temporary_file_of_a_killed_run_is_no_obstacle(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    files, pair = PairFiles.of(tmp_path / "ca.pem"), make_authority("x", YEAR)
    with monkeypatch.context() as killed:
        killed.setattr(os, "replace", Mock())
        killed.setattr(Path, "unlink", Mock())
        write_pair(files, pair)
    write_pair(files, pair)
    assert read_pair(files).certificate == pair.certificate
