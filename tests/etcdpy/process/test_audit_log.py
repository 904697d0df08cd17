"""The file of the audit log. `tests/etcdpy/v2/api/test_audit.py` tests its content."""

from __future__ import annotations

import contextlib
import json
from pathlib import Path

from etcdpy.process.audit_log import AuditLog


def test_a_restart_keeps_the_earlier_lines(tmp_path: Path) -> None:
    path = tmp_path / "audit"
    for index in (1, 2):
        with contextlib.closing(AuditLog(str(path))) as audit:
            audit.add("root", "1.1.1.1", "set", "/a", index)
    assert [json.loads(line)["index"] for line in path.read_text().splitlines()] == [1, 2]
