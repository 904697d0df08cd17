from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from tests.jepsen.checks.__main__ import main
from tests.jepsen.checks.members import accounts_kept, equal_state, no_traceback


def state(value: str, index: int = 7) -> Any:
    return {"index": index, "node": {"dir": True, "nodes": [{"key": "/a", "value": value, "modifiedIndex": 7}]}}


def test_members_must_have_the_same_state_at_the_same_index() -> None:
    assert equal_state({"m1": state("1"), "m2": state("1")}).conclusion == "passed"
    assert "'value': '2'" in equal_state({"m1": state("1"), "m2": state("2")}).reason
    assert equal_state({"m1": state("1"), "m2": state("1", index=8)}).conclusion == "violated"
    for v3 in ({"revision": "2"}, {"pairs": [{"key": "a"}]}):
        assert equal_state({"m1": state("1"), "m2": {**state("1"), **v3}}).conclusion == "violated"
    assert equal_state({"m1": state("1"), "m2": None}).conclusion == "void"


def test_members_keep_users_and_roles() -> None:
    assert accounts_kept({"m1": state("1"), "m2": None}).conclusion == "passed"
    assert accounts_kept({"m1": {"accounts": {"users": 200, "roles": 200}}}).conclusion == "passed"
    lost = accounts_kept({"m1": {"accounts": {"users": 404, "roles": 200}}})
    assert (lost.conclusion, lost.reason) == ("violated", "m1 has lost its users")


def test_a_traceback_is_only_legal_as_a_detail_for_debugging() -> None:
    traceback = "\nTraceback (most recent call last):\n  ...\nValueError: 3"
    assert no_traceback({"m1": "12:00 info  started", "m2": f"12:01 debug  closed{traceback}"}).conclusion == "passed"
    assert no_traceback({"m1": f"12:01 error  it failed{traceback}"}).conclusion == "violated"
    assert no_traceback({}).conclusion == "void"


def test_a_history_of_another_program_is_judged_with_one_line_for_each_check(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    path = tmp_path / "history.jsonl"
    common = {"process": 1, "f": "read", "key": "/register/1", "value": None, "member": "a"}
    path.write_text(
        "".join(json.dumps(common | {"time": time, "type": type}) + "\n" for time, type in ((1, "invoke"), (2, "ok")))
    )
    monkeypatch.setattr("sys.argv", ["checks", str(path)])
    assert main() == 1
    assert capsys.readouterr().out.splitlines() == [
        "passed    register: linearizable by index",
        "passed    register: linearizable by value",
        "void      register: stale local read found: none of 0 local reads was stale",
    ]
