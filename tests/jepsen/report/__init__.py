"""The report of a run: one HTML file with everything inside."""

from __future__ import annotations

import base64
import gzip
import json
from collections.abc import Mapping
from html import escape
from pathlib import Path
from string import Template
from typing import Any, Final

import etcdpy.server.web
from tests.jepsen.history import UNANSWERED, Fault, History, Operation
from tests.jepsen.report.rates import rates
from tests.jepsen.report.timeline import timeline
from tests.jepsen.verdict import WORST_FIRST, Verdict, worst

HERE: Final = Path(__file__).parent
UPLOT: Final = Path(etcdpy.server.web.__file__).parent / "libraries" / "uplot"


def write_report(path: Path, history: History, verdicts: Mapping[str, Verdict]) -> None:
    end = _end(history)
    data = {
        "seconds": end / 1e9,
        "faults": [_fault(fault, end, len(history.run["members"])) for fault in history.faults],
        "rates": rates(history.operations),
        "timeline": timeline(history.operations, end),
    }
    path.write_text(
        Template((HERE / "page.html").read_text()).substitute(
            _header(history, verdicts),
            verdicts=_verdicts(history, verdicts),
            uplot_licence=(UPLOT / "LICENSE").read_text(),
            uplot_style=(UPLOT / "uPlot.min.css").read_text(),
            uplot_script=(UPLOT / "uPlot.iife.min.js").read_text(),
            style=(HERE / "page.css").read_text(),
            script=(HERE / "page.js").read_text(),
            data=_packed(data),
        )
    )


def _end(history: History) -> int:
    """The time of the last line."""
    times = [operation.called for operation in history.operations]
    times += [int(operation.answered) for operation in history.operations if operation.answered != UNANSWERED]
    return max(times, default=0)


def _fault(fault: Fault, end: int, all_members: int) -> dict[str, Any]:
    members = fault.value.get("members", [])
    where = "all members" if len(members) == all_members else " ".join(members)
    return {
        "name": fault.name,
        "members": members,
        "where": fault.value.get("shape", where),
        "start": fault.start / 1e9,
        "stop": min(fault.stop, end) / 1e9,
    }


def _header(history: History, verdicts: Mapping[str, Verdict]) -> dict[str, str]:
    workloads = sorted({operation.key.split("/")[1] for operation in history.operations})
    faults = sorted({fault.name for fault in history.faults})
    return {
        name: escape(str(value))
        for name, value in {
            "verdict": worst(verdicts.values()),
            "workloads": ", ".join(workloads),
            "faults": ", ".join(faults) or "no faults",
            "members": len(history.run["members"]),
            "seconds": round(_end(history) / 1e9),
            "operations": f"{len(history.operations):,}",
            "began": history.run["began"] // 1_000_000,
            "seed": history.run["seed"],
            "command": history.run["command"],
        }.items()
    }


def _verdicts(history: History, verdicts: Mapping[str, Verdict]) -> str:
    """The worst first. An operation has a button that shows it in the timeline."""
    rows = {(operation.process, operation.called): row for row, operation in enumerate(history.operations)}

    def item(check: str, verdict: Verdict) -> str:
        reason = f"<p>{escape(verdict.reason)}</p>" if verdict.reason else ""
        return f'<li class="{verdict.conclusion}"><b>{escape(check)}</b>{reason}{operations(verdict.operations)}</li>'

    def operations(shown: tuple[Operation, ...]) -> str:
        buttons = (
            f'<button data-row="{rows[operation.process, operation.called]}">{escape(str(operation))}</button>'
            for operation in shown
        )
        return "".join(buttons)

    ordered = sorted(verdicts.items(), key=lambda pair: WORST_FIRST.index(pair[1].conclusion))
    return "\n".join(item(check, verdict) for check, verdict in ordered)


def _packed(data: Any) -> str:
    """The texts of 100,000 operations are 10 MB, but similar."""
    return base64.b64encode(gzip.compress(json.dumps(data, separators=(",", ":")).encode())).decode()
