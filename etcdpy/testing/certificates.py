"""The certificates of a cluster on this machine."""

from __future__ import annotations

import os
import tempfile
from collections.abc import Sequence
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

DAYS: Final = 3650


def issue_certificates(directory: Path, hosts: Sequence[str]) -> list[str]:
    """Writes new certificates for the members, and returns their flags. An authority in `ca.pem` is kept, so that
    clients go on trusting it."""
    # Imported late, because plain HTTP doesn't need `cryptography`.
    from etcdpy.base.pki.certificates import Kind, Period, issue, make_authority
    from etcdpy.base.pki.files import PairFiles, read_pair, write_pair

    period = Period.from_now(_real_time(directory), DAYS)
    files = PairFiles.of(directory / "ca.pem")
    if not files.certificate.exists():
        write_pair(files, make_authority("local cluster", period), replace=True)
    authority = read_pair(files)
    for kind in (Kind.SERVER, Kind.PEER):
        write_pair(PairFiles.of(directory / f"{kind}.pem"), issue(authority, kind, "member", hosts, period), True)
    return [
        f"--cert-file={directory}/server.pem",
        f"--key-file={directory}/server-key.pem",
        f"--peer-cert-file={directory}/peer.pem",
        f"--peer-key-file={directory}/peer-key.pem",
        f"--peer-trusted-ca-file={directory}/ca.pem",
        "--peer-client-cert-auth",
    ]


def _real_time(directory: Path) -> datetime:
    """A test may have frozen Python's clocks, but OpenSSL compares a certificate with the real one."""
    with tempfile.TemporaryFile(dir=directory) as file:
        return datetime.fromtimestamp(os.fstat(file.fileno()).st_mtime, UTC)
