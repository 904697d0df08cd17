"""The result of a run, which can be saved as JSON."""

from __future__ import annotations

import json
from typing import NamedTuple

from .machine import Machine
from .rows import RowResult, evaluate, table
from .scale import Scale
from .workloads import Figures

ETCD, ETCDPY = "etcd", "etcdpy"
PLAIN = "etcdpy as plain Python"
ETCD_FOR_V3 = "etcd for v3"
ETCD_FOR_GO_CLIENT = "etcd for the Go client"


class Result(NamedTuple):
    """`rounds` has the figures of each product for each round. `limits` has the limits of the generators."""

    date: str
    scale: Scale
    machine: Machine
    versions: dict[str, str]
    limits: Figures
    rounds: dict[str, list[Figures]]
    failures: list[str]

    def row_results(self) -> list[RowResult]:
        """The rows of the table with their results."""
        return [evaluate(row, self.rounds[ETCD], self.rounds[ETCDPY]) for row in table(self.scale)]

    def plain_results(self) -> list[RowResult]:
        """The rows that were also measured without compiled modules."""
        if PLAIN not in self.rounds:
            return []
        found = (evaluate(row, self.rounds[ETCD], self.rounds[PLAIN]) for row in table(self.scale))
        return [row_result for row_result in found if row_result.etcdpy is not None]

    def to_json(self) -> str:
        """The whole result, including the table."""
        found = self._asdict() | {"scale": self.scale._asdict(), "machine": self.machine._asdict()}
        return json.dumps(found | {"table": [_flat(row_result) for row_result in self.row_results()]}, indent=2) + "\n"


def _flat(row_result: RowResult) -> dict[str, object]:
    row = row_result.row
    return {**row._asdict(), "goal": str(row.goal), **{k: v for k, v in row_result._asdict().items() if k != "row"}}
