"""A renewal changes the validity of one certificate, and destroys nothing."""

import datetime
import os

import pytest
from click.testing import CliRunner
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization

from etcdpy.base.golang.pem import blocks
from etcdpy.base.pki.files import PairFiles, read_certificate, read_pair
from etcdpy.cli.pki import pki
from tests.support.certificates import PEM, Authority


@pytest.fixture
def run(tmp_path):
    def run(*arguments, code=0):
        result = CliRunner().invoke(pki, [*map(str, arguments), "--dir", str(tmp_path)], catch_exceptions=False)
        assert result.exit_code == code, result.output
        return result.output

    run("init")
    run("issue", "peer", "a", "--host", "a.example", "--days", "5")
    return run


def days_of(block):
    certificate = x509.load_pem_x509_certificate(block.text)
    return (certificate.not_valid_after_utc - certificate.not_valid_before_utc).days


@pytest.mark.parametrize(
    ("encoding", "line_end"),
    [("utf-8", "\n"), ("utf-8-sig", "\r\n"), ("utf-16", "\r\n"), ("utf-16-be", "\n"), ("latin-1", "\n")],
)
@pytest.mark.parametrize("order", ["peer-a-key peer-a", "peer-a ca peer-a-key", "ca peer-a-key peer-a"])
def test_the_rest_of_the_file_stays_byte_for_byte(order, encoding, line_end, run, tmp_path):
    def saved(certificate):
        parts = [certificate if name == "peer-a" else (tmp_path / f"{name}.pem").read_text() for name in order.split()]
        return "# für a\n".join([*parts, ""]).replace("\n", line_end).encode(encoding)

    file = tmp_path / "all.pem"
    file.write_bytes(saved((tmp_path / "peer-a.pem").read_text()))
    run("renew", file, "--days", 50)
    renewed = blocks(file.read_bytes())[order.split().index("peer-a")]
    assert (days_of(renewed), file.read_bytes()) == (50, saved(renewed.text.decode()))


def test_in_a_file_of_authorities_only_the_own_one_is_renewed(run, tmp_path):
    other, file = Authority(tmp_path / "other").pem, tmp_path / "trusted.pem"
    file.write_bytes(other + (tmp_path / "ca.pem").read_bytes())
    run("renew", file, "--days", 4000)
    first, second = blocks(file.read_bytes())
    assert (first.text, days_of(second)) == (other, 4000)


def test_a_link_the_owner_and_the_permissions_stay(run, tmp_path):
    file, link = tmp_path / "peer-a.pem", tmp_path / "link.pem"
    link.symlink_to(file.name)
    file.chmod(0o640)
    owner = (1234, 5678) if os.getuid() == 0 else (os.getuid(), os.getgid())
    os.chown(file, *owner)
    run("renew", link, "--days", 50)
    after = file.stat()
    assert (link.is_symlink(), after.st_mode & 0o777, after.st_uid, after.st_gid) == (True, 0o640, *owner)
    assert days_of(*blocks(file.read_bytes())) == 50


def test_a_command_that_is_refused_changes_no_file(run, tmp_path):
    foreign = Authority(tmp_path / "other").issue("foreign").cert_file
    before = {path: path.read_bytes() for path in tmp_path.glob("*.pem")}
    assert "foreign.pem: " in run("renew", tmp_path / "peer-a.pem", foreign, code=1)
    assert "exists" in run("issue", "peer", "b", "a", "--host", "a.example", code=1)
    assert {path: path.read_bytes() for path in tmp_path.glob("*.pem")} == before


def test_an_authority_of_another_tool_keeps_its_extensions_and_its_key_identifier(run, tmp_path):
    old, key = read_pair(PairFiles.of(tmp_path / "ca.pem"))
    hours = (old.not_valid_before_utc, old.not_valid_before_utc + datetime.timedelta(hours=2))
    builder = x509.CertificateBuilder(old.subject, old.subject, key.public_key(), 1, *hours)
    constraints = x509.NameConstraints([x509.DNSName("example")], None)
    for extension in (x509.BasicConstraints(True, 3), constraints, x509.SubjectKeyIdentifier(b"own")):
        builder = builder.add_extension(extension, critical=False)
    (tmp_path / "ca.pem").write_bytes((foreign := builder.sign(key, hashes.SHA256())).public_bytes(PEM))
    run("renew", tmp_path / "ca.pem", tmp_path / "peer-a.pem")
    renewed = read_certificate(tmp_path / "ca.pem")
    assert list(renewed.extensions) == list(foreign.extensions)
    assert renewed.not_valid_after_utc > foreign.not_valid_after_utc
    issuer = read_certificate(tmp_path / "peer-a.pem").extensions.get_extension_for_class(x509.AuthorityKeyIdentifier)
    assert issuer.value.key_identifier == b"own"


def test_an_intermediate_authority_is_not_turned_into_a_root(run, tmp_path):
    between = Authority(tmp_path / "other", "between", parent=Authority(tmp_path / "other"))
    (tmp_path / "ca.pem").write_bytes(between.pem)
    private = serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    (tmp_path / "ca-key.pem").write_bytes(between._key.private_bytes(PEM, *private))
    assert "intermediate authority" in run("renew", tmp_path / "ca.pem", code=1)
    assert (tmp_path / "ca.pem").read_bytes() == between.pem
