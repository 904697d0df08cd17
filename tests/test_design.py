"""A reader finds each module in a DESIGN.md file. Each name in these files is a module."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[1]
PACKAGES = ("raft", "cluster", "etcdpy", "tools")
DOCUMENTS = sorted(document for package in PACKAGES for document in (ROOT / package).rglob("DESIGN.md"))
MODULES = {file for package in PACKAGES for file in (ROOT / package).rglob("*.py") if file.stem[0] != "_"}
NAME = re.compile(r"`([\w./]+(?:\.py|/))`")


def named_in(document: Path) -> set[Path]:
    """A name is a path below the document's folder, or in the checkout. A folder stands for its modules, unless it has
    its own document."""
    paths = {path for name in NAME.findall(document.read_text()) for path in _paths(document.parent, name)}
    folders = [path for path in paths if path.is_dir() and not (path / "DESIGN.md").exists()]
    return paths.union(*(folder.glob("*.py") for folder in folders))


def _paths(folder: Path, name: str) -> list[Path]:
    return list(folder.rglob(name)) or [ROOT / name]


@pytest.mark.parametrize("document", DOCUMENTS, ids=lambda document: str(document.parent.relative_to(ROOT)))
def test_the_files_that_a_document_names_exist(document: Path) -> None:
    assert [str(name.relative_to(ROOT)) for name in named_in(document) if not name.exists()] == []


def test_every_module_is_described() -> None:
    described = set().union(*map(named_in, DOCUMENTS))
    assert sorted(str(module.relative_to(ROOT)) for module in MODULES - described) == []
