"""Compares the rows of two versions of etcdpy, which were measured alternately."""

from __future__ import annotations

import statistics
from collections.abc import Iterator, Sequence
from typing import Final

from .report import quantity
from .result import ETCDPY, Result
from .rows import Row, table

BASELINE: Final = "baseline"


def comparison(result: Result) -> str:
    """A row is worse or better only if that is true for each pair of rounds, and there are several."""
    old, new = result.versions[BASELINE], result.versions[ETCDPY]
    head = [f"| work | baseline {old} | etcdpy {new} | ratio | beyond the noise |", "|---|---:|---:|---:|---|"]
    return "\n".join([*head, *_lines(result), *(f"- not measured: {failure}" for failure in result.failures)])


def _lines(result: Result) -> Iterator[str]:
    for row in table(result.scale):
        old, new = (
            [figures[row.figure] for figures in result.rounds[name] if row.figure in figures]
            for name in (BASELINE, ETCDPY)
        )
        if old or new:
            has_ratio = old and new and statistics.median(old)
            ratio = f"{statistics.median(new) / statistics.median(old):.2f}" if has_ratio else "-"
            yield f"| {row.work} | {_spread(row, old)} | {_spread(row, new)} | {ratio} | {_change(row, old, new)} |"


def _spread(row: Row, values: Sequence[float]) -> str:
    median = quantity(statistics.median(values) if values else None, row.unit)
    return f"{median} ({quantity(min(values), '')} to {quantity(max(values), '')})" if len(values) > 1 else median


def _change(row: Row, old: Sequence[float], new: Sequence[float]) -> str:
    if min(len(old), len(new)) < 2:
        return "one round"
    is_higher, is_lower = min(new) > max(old), max(new) < min(old)
    if not (is_higher or is_lower):
        return "no"
    return "better" if is_higher == row.goal.more_is_better else "**worse**"
