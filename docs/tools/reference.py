"""Rewrites docs/reference/. tests/docs/test_reference.py fails while a page there differs from what this writes."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from pathlib import Path

from docs.tools import commands, flags, metrics, python_api

FOLDER = Path(__file__).parents[1] / "reference"
PAGES: dict[str, Callable[[], str]] = {
    "flags.md": flags.page,
    "metrics.md": metrics.page,
    "etcdpyctl.md": commands.page,
    **{name: partial(python_api.page, package) for name, package in python_api.PACKAGES.items()},
}

if __name__ == "__main__":
    for name, page in PAGES.items():
        (FOLDER / name).write_text(page(), encoding="utf-8")
