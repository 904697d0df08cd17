"""What the members left at the end of a run: equal states, users and roles, and logs without a traceback."""

from __future__ import annotations

import itertools
import json
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

from tests.jepsen.verdict import PASSED, Verdict

NOT_FOUND: Final = 404


def judge_members(directory: Path) -> dict[str, Verdict]:
    """`directory` has the files `NAME.log` and `NAME.json` of each member, as `leftovers.py` writes them."""
    logs = {path.stem: path.read_text(errors="replace") for path in sorted(directory.glob("*.log"))}
    states = {path.stem: json.loads(path.read_text()) for path in sorted(directory.glob("*.json"))}
    return {
        "members: equal state": equal_state(states),
        "members: accounts kept": accounts_kept(states),
        "members: no traceback": no_traceback(logs),
    }


def equal_state(states: Mapping[str, Any]) -> Verdict:
    """A state has v2's `index` and its whole tree as `node`, and v3's `revision` and `pairs`. It is None if the member
    did not answer."""
    silent = [name for name, state in states.items() if state is None]
    if silent or len(states) < 2:
        return Verdict("void", f"no state of {', '.join(silent) or 'two members'} at the end")
    (first, expected), *others = states.items()
    for name, state in others:
        if any(state[part] != expected[part] for part in ("index", "node")):
            return Verdict("violated", f"{first} and {name} differ: {_difference(expected, state)}")
        for part in ("revision", "pairs"):
            if state.get(part) != expected.get(part):
                return Verdict("violated", f"{first} and {name} differ in the {part} of v3")
    return PASSED


def _difference(one: Any, other: Any) -> str:
    if one["index"] != other["index"]:
        return f"index {one['index']} and {other['index']}"
    nodes, others = _by_key(one["node"]), _by_key(other["node"])
    key = min(key for key in nodes.keys() | others.keys() if nodes.get(key) != others.get(key))
    return f"{nodes.get(key)} and {others.get(key)}"


def _by_key(root: Mapping[str, Any]) -> dict[str, Mapping[str, Any]]:
    nodes: dict[str, Mapping[str, Any]] = {}
    waiting = [root]
    while waiting:
        node = waiting.pop()
        waiting += node.get("nodes", ())
        nodes[node.get("key", "/")] = {name: value for name, value in node.items() if name != "nodes"}
    return nodes


def accounts_kept(states: Mapping[str, Any]) -> Verdict:
    """`accounts` of a state has the HTTP status of the answer about a user, and about a role."""
    for name, state in states.items():
        lost = [kind for kind, status in (state or {}).get("accounts", {}).items() if status == NOT_FOUND]
        if lost:
            return Verdict("violated", f"{name} has lost its {' and '.join(lost)}")
    return PASSED


def no_traceback(logs: Mapping[str, str]) -> Verdict:
    """A member may log a traceback only as a detail for debugging."""
    if not logs:
        return Verdict("void", "no logs")
    for name, log in logs.items():
        for before, line in itertools.pairwise(["", *log.splitlines()]):
            if "Traceback" in line and " debug " not in before:
                return Verdict("violated", f"{name} logged a traceback: {before}")
    return PASSED
