"""A reader finds each module in a DESIGN.md file, and its tests by its name. Each name in these files is a module."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[1]
PACKAGES = ("raft", "cluster", "etcdpy")
DOCUMENTS = sorted(document for package in PACKAGES for document in (ROOT / package).rglob("DESIGN.md"))
MODULES = {file for package in PACKAGES for file in (ROOT / package).rglob("*.py") if file.stem[0] != "_"}
SMALL_LINES = 100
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


def has_tests(module: Path) -> bool:
    """A small module may share the file of its folder. The blocking client and the one for asyncio share all tests."""
    folder = ROOT / "tests" / module.parent.relative_to(ROOT)
    if folder.name in ("aio", "blocking"):
        folder = folder.parent
    is_small = len(module.read_text().splitlines()) < SMALL_LINES
    return (folder / f"test_{module.name}").exists() or (is_small and (folder / f"test_{folder.name}.py").exists())


def test_the_tests_of_every_module_are_found_by_its_name() -> None:
    assert sorted(str(module.relative_to(ROOT)) for module in MODULES if not has_tests(module)) == []
