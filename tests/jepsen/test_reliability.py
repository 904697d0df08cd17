"""The summary comes from the runs on the disk."""

from __future__ import annotations

import json
from pathlib import Path
from types import SimpleNamespace

import pytest

from etcdpy import __version__
from tests.jepsen import reliability

BEGAN = 1_797_541_044_000_000_000


def save_run(directory: Path, command: str, verdict: str, faults: int) -> None:
    directory.mkdir()
    (directory / "verdicts.json").write_text(json.dumps({"verdict": verdict, "checks": {}}))
    run = {"seed": 1, "command": command, "members": ["m1", "m2", "m3"], "began": BEGAN}
    lines = [
        {"process": "nemesis", "type": "info", "f": "run", "value": run},
        *({"process": "nemesis", "type": "info", "f": "start-kill", "value": {}} for _ in range(faults)),
        {"process": 0, "type": "invoke", "f": "read", "value": None},
    ]
    (directory / "history.jsonl").write_text("".join(json.dumps(line, separators=(",", ":")) + "\n" for line in lines))


def test_the_summary_counts_runs_faults_and_verdicts(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(reliability, "RUNS", tmp_path / "runs")
    monkeypatch.setattr("bench.machine.describe", lambda _: SimpleNamespace(cores=2, cpu="a CPU"))
    (tmp_path / "runs").mkdir()
    save_run(tmp_path / "runs" / "1", "make jepsen SEED=1", "passed", 2)
    save_run(tmp_path / "runs" / "2", "make jepsen SEED=2", "void", 1)
    save_run(tmp_path / "runs" / "3", "make jepsen SEED=3 BUG=half_elects", "violated", 1)

    reliability.main()

    summary = "Runs of the last series: 1 passed, 1 void, with 3 faults and 2 operations.\n"
    summary += f"They tested version {__version__} on 2 cores of a CPU.\n"
    assert capsys.readouterr().out == summary
