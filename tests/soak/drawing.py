"""Draws a run: one row for each process, and one column for each figure."""

from __future__ import annotations

from pathlib import Path

from matplotlib.figure import Figure as Picture

from tests.soak.verdict import FIGURES, MB, WINDOWS, Record, trend


def draw(record: Record, title: str, path: Path) -> None:
    """The second half is grey. Its bars are the levels that the verdict compares: red if they grow."""
    picture = Picture(figsize=(3.3 * len(FIGURES), 1.6 * len(record.figures) + 0.8), layout="constrained")
    picture.suptitle(title, fontsize="x-large")
    picture.supxlabel("minutes")
    rows = picture.subplots(len(record.figures), len(FIGURES), sharex=True, squeeze=False)
    minutes = record.seconds / 60
    bounds = [minutes * number / WINDOWS for number in range(WINDOWS // 2, WINDOWS + 1)]
    for axes, figure in zip(rows[0], FIGURES, strict=True):
        axes.set_title(figure.title + (" (MB)" if figure.unit == MB else ""), fontsize="medium")
    for row, (process, figures) in zip(rows, record.figures.items(), strict=True):
        row[0].set_ylabel(process, fontsize="large")
        for axes, figure in zip(row, FIGURES, strict=True):
            if not (series := figures.get(figure)):
                axes.set_axis_off()
                continue
            axes.axvspan(minutes / 2, minutes, color="0.93")
            axes.plot([at / 60 for at, _ in series], [value / figure.unit for _, value in series], linewidth=0.8)
            axes.set_xlim(0, minutes)
            if not any(value for _, value in series):
                axes.set_yticks([0])
                continue
            axes.locator_params(axis="y", integer=figure.unit == 1, min_n_ticks=1)
            if found := trend(record, process, figure):
                levels = [level / figure.unit for level in found.levels]
                axes.hlines(levels, bounds[:-1], bounds[1:], "red" if found.grows else "green", linewidth=2.5)
    picture.savefig(path, dpi=90)
