"""Draws charts of a result with matplotlib. Only this file needs matplotlib."""

from __future__ import annotations

import importlib
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from . import latency
from .result import ETCD, ETCD_FOR_GO_CLIENT, ETCDPY, Result
from .rows import median_of

_COLOURS = {ETCD: "#7f7f7f", ETCDPY: "#1f77b4"}
_CONNECTIONS = "connections"


def draw(result: Result, path: Path) -> None:
    """Write four charts as one SVG. Raises ImportError without matplotlib."""
    pyplot = _pyplot(result)
    figure, axes = pyplot.subplots(2, 2, figsize=(10, 7), layout="constrained")
    connections, stored = result.scale.connections, (*result.scale.stored, result.scale.most_stored)
    _chart(axes[0][0], result, connections, "put.{}.rate", _CONNECTIONS, "PUT per second")
    _chart(axes[0][1], result, connections, "put.{}.p99.ms", _CONNECTIONS, "p99 of PUT, ms")
    _chart(axes[1][0], result, stored, "stored.{}.rate", "keys stored", "PUT per second, 64 connections")
    _chart(axes[1][1], result, stored, "stored.{}.resident.MiB", "keys stored", "resident memory of a member, MiB")
    axes[0][0].legend() if axes[0][0].lines else None
    figure.savefig(path)
    pyplot.close(figure)


def draw_slow_disk(result: Result, path: Path) -> None:
    """Chart write latency while the leader's disk slows down and recovers. Raises ImportError without matplotlib.

    If the run didn't measure that scenario, delete the chart of an earlier run.
    """
    products = [product for product in (ETCD, ETCDPY) if _timeline(result, product, "p50")]
    if not products:
        path.unlink(missing_ok=True)
        return
    pyplot = _pyplot(result)
    figure, axes = pyplot.subplots(figsize=(7.5, 3.2), layout="constrained")
    versions = result.versions | {ETCD: result.versions.get(ETCD_FOR_GO_CLIENT, result.versions[ETCD])}
    seconds = [(start + latency.BUCKET_MS / 2) / 1000 for start in latency.BUCKET_STARTS_MS]
    for product in products:
        medians, colour = _timeline(result, product, "p50"), _COLOURS[product]
        axes.plot(seconds, medians, color=colour, linewidth=2, label=f"{product} {versions[product]}")
        axes.fill_between(seconds, medians, _timeline(result, product, "max"), color=colour, alpha=0.2, linewidth=0)
    _label_timeline(axes)
    figure.savefig(path, facecolor="white")  # opaque, so that the text is readable on a dark page
    pyplot.close(figure)


def _timeline(result: Result, product: str, statistic: str) -> list[float]:
    """Return each bucket's median over the rounds. A round contains either all buckets or none."""
    names = (latency.bucket_figure("v3", start, statistic) for start in latency.BUCKET_STARTS_MS)
    return [value for name in names if (value := median_of(name, result.rounds[product])) is not None]


def _label_timeline(axes: Any) -> None:
    phase, top = latency.PHASE_SECONDS, 1.15 * axes.get_ylim()[1]
    axes.axvspan(phase, 2 * phase, color="#fdf0dc", zorder=0)
    for number, delay in enumerate((latency.FAST_MS, latency.SLOW_MS, latency.FAST_MS)):
        axes.text((number + 0.5) * phase, 0.97 * top, f"fsync +{delay} ms", ha="center", va="top")
    axes.set(
        title="Write latency while the leader's disk slows down and recovers",
        xlabel=f"seconds at {latency.PUTS.rate} puts/s (line: median, band: maximum, per {latency.BUCKET_MS} ms)",
        ylabel="latency, ms",
        xlim=(0, latency.TIMELINE_SECONDS),
        ylim=(0, top),
    )
    axes.spines[["top", "right"]].set_visible(False)
    axes.legend(loc="upper left", bbox_to_anchor=(0, 0.85), frameon=False)


def _pyplot(result: Result) -> Any:
    matplotlib = importlib.import_module("matplotlib")
    matplotlib.use("svg")
    matplotlib.rcParams["svg.hashsalt"] = result.date
    return importlib.import_module("matplotlib.pyplot")


def _chart(axes: Any, result: Result, steps: Sequence[int], figure: str, across: str, up: str) -> None:
    for product in (ETCD, ETCDPY):
        found = [(step, median_of(figure.format(step), result.rounds[product])) for step in steps]
        points = [(step, value) for step, value in found if value is not None]
        label = f"{product} {result.versions[product]}"
        axes.plot(*zip(*points, strict=True), "o-", label=label, color=_COLOURS[product]) if points else None
    axes.set(xlabel=across, ylabel=up, xscale="log" if across == _CONNECTIONS else "linear")
    axes.set_ylim(bottom=0)
    axes.set_xticks(steps, [f"{step:,}" for step in steps], minor=False)
    axes.minorticks_off()
    axes.grid(alpha=0.3)
