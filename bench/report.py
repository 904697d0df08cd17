"""Writes a result as Markdown."""

from __future__ import annotations

import statistics
from collections.abc import Iterator, Sequence

from .real_clients import LEADER_CPU
from .result import ETCD, ETCD_FOR_GO_CLIENT, ETCD_FOR_V3, ETCDPY, Result
from .rows import RowResult, evaluate, median_of, table
from .workloads import Figures


def markdown(result: Result) -> str:
    """The whole report."""
    sections = [section(result) for section in (_head, _table, _leader_cpu, _curves, _limits)]
    return "\n".join(["\n\n".join(filter(None, map("\n".join, sections))), *_failures(result)]) + "\n"


def _head(result: Result) -> Iterator[str]:
    machine, scale = result.machine, result.scale
    rounds = (
        f"medians of {scale.rounds} rounds, alternating between the servers"
        " (one round for the parts with many keys or Kubernetes)"
        if scale.rounds > 1
        else "one round only"
    )
    yield f"# etcdpy {result.versions[ETCDPY]} against etcd {result.versions[ETCD]}: {scale.name} run of {result.date}"
    yield ""
    yield f"- {machine.cores} cores, {machine.cpu}, {machine.memory_gib} GiB, {machine.kernel}"
    yield f"- fdatasync of 4 KiB: p50 {machine.fdatasync_p50_ms} ms; {machine.python}, uvloop {machine.uvloop}"
    yield (
        f"- 3 members each, load generator and servers on the same cores; {rounds}, "
        f"{scale.seconds} s for each load; ratios taken within a round (lowest to highest in brackets)"
    )
    if ETCD_FOR_V3 in result.versions:
        yield f"- the rows for v3 compare with etcd {result.versions[ETCD_FOR_V3]}"
    if ETCD_FOR_GO_CLIENT in result.versions:
        yield f"- the rows of the Go client compare with etcd {result.versions[ETCD_FOR_GO_CLIENT]}"
    rates = [one for one in result.row_results() if one.row.figure.startswith("go.") and one.row.unit == "/s"]
    if ratios := [one.ratio for one in rates if one.ratio]:
        yield f"- the geometric mean of the Go client's {len(ratios)} ratios is {statistics.geometric_mean(ratios):.2f}"


def _table(result: Result) -> Iterator[str]:
    yield "Each ratio is etcdpy's figure divided by etcd's. A dash means that there is no measurement or ratio."
    yield ""
    yield f"| workload | etcd | etcdpy {result.versions[ETCDPY]} | ratio | better is |"
    yield "|---|---:|---:|---:|---|"
    for row_result in result.row_results():
        yield _line(row_result)
    if plain := result.plain_results():
        yield from ("", "The headline rows with pure Python, which is what `pip install` gives:", "")
        yield from ("| workload | etcd | etcdpy | ratio |", "|---|---:|---:|---:|")
        yield from (f"| {row_result.row.work} | {_figures(row_result)} |" for row_result in plain)


def _leader_cpu(result: Result) -> Iterator[str]:
    rows = (row._replace(figure=row.figure.removesuffix("rate") + LEADER_CPU, unit="µs") for row in table(result.scale))
    found = (evaluate(row, result.rounds[ETCD], result.rounds[ETCDPY]) for row in rows)
    if measured := [one for one in found if one.etcd or one.etcdpy]:
        yield "The leader's CPU time for each call. etcd spreads it over all cores, and etcdpy uses one:"
        yield from ("", "| workload | etcd | etcdpy | ratio |", "|---|---:|---:|---:|")
        yield from (f"| {row_result.row.work} | {_figures(row_result)} |" for row_result in measured)


def _line(row_result: RowResult) -> str:
    row = row_result.row
    better = "higher" if row.goal.more_is_better else "lower"
    return f"| {row.work} | {_figures(row_result)} | {better} |"


def _figures(row_result: RowResult) -> str:
    unit = row_result.row.unit
    return f"{quantity(row_result.etcd, unit)} | {quantity(row_result.etcdpy, unit)} | {_ratio(row_result)}"


def _ratio(row_result: RowResult) -> str:
    if row_result.ratio is None:
        return "-"
    if row_result.lowest_ratio == row_result.highest_ratio:
        return f"{row_result.ratio:.2f}"
    return f"{row_result.ratio:.2f} ({row_result.lowest_ratio:.2f}-{row_result.highest_ratio:.2f})"


def quantity(value: float | None, unit: str) -> str:
    """Format a value with its unit and about three significant digits."""
    if value is None:
        return "-"
    digits = 0 if abs(value) >= 100 or value == int(value) else 1 if abs(value) >= 10 else 2
    return f"{value:,.{digits}f} {unit}".replace(" /s", "/s").rstrip()


def _curves(result: Result) -> Iterator[str]:
    yield "| connections | PUT/s etcd | PUT/s etcdpy | p99 etcd | p99 etcdpy |"
    yield "|---:|---:|---:|---:|---:|"
    for connections in result.scale.connections:
        rates, p99s = (_pair(result.rounds, f"put.{connections}.{what}", unit) for what, unit in _CURVES)
        yield f"| {connections} | {rates} | {p99s} |"
    yield ""
    yield "| keys stored | PUT/s etcd | PUT/s etcdpy | memory etcd | memory etcdpy |"
    yield "|---:|---:|---:|---:|---:|"
    for keys in (*result.scale.stored, result.scale.most_stored):
        rates, sizes = (_pair(result.rounds, f"stored.{keys}.{what}", unit) for what, unit in _STORED)
        yield f"| {keys:,} | {rates} | {sizes} |"


_CURVES = (("rate", "/s"), ("p99.ms", "ms"))
_STORED = (("rate", "/s"), ("resident.MiB", "MiB"))


def _pair(rounds: dict[str, list[Figures]], figure: str, unit: str) -> str:
    return " | ".join(quantity(median_of(figure, rounds[product]), unit) for product in (ETCD, ETCDPY))


def _limits(result: Result) -> Iterator[str]:
    yield "The load generators alone, against a fixed responder:"
    yield ""
    yield "| generator | reaches |"
    yield "|---|---:|"
    for figure, value in result.limits.items():
        name, _, unit = figure.rpartition(".")
        yield f"| {name} | {quantity(value, '/s' if unit == 'rate' else unit)} |"


def _failures(result: Result) -> Sequence[str]:
    return ["", "Not measured:", "", *(f"- {failure}" for failure in result.failures)] if result.failures else []
