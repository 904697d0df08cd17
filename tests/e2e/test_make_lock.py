"""The lock files fix every installed package by its hash, and don't contain the address of a package server."""

from __future__ import annotations

import re
import tomllib
from pathlib import Path

import pytest

CHECKOUT = Path(__file__).resolve().parents[2]
LOCKS = ("requirements-run.txt", "requirements.txt", "requirements-dev.txt")


def read(name: str) -> str:
    return (CHECKOUT / name).read_text()


def pinned(name: str) -> dict[str, str]:
    return dict(re.findall(r"^([a-z0-9._-]+)==(\S+) (?:; .* )?\\$", read(name), re.MULTILINE))


def declared(*extras: str) -> set[str]:
    project = tomllib.loads(read("pyproject.toml"))["project"]
    requirements = [
        *project["dependencies"],
        *(each for extra in extras for each in project["optional-dependencies"][extra]),
    ]
    return {re.split(r"[\[<>=!~ ]", each)[0].lower().replace("_", "-") for each in requirements}


@pytest.mark.parametrize("name", LOCKS)
def test_each_line_is_a_version_a_hash_or_a_comment(name: str) -> None:
    line = re.compile(r"[a-z0-9._-]+==[0-9][0-9a-z.]* (; .* )?\\|    --hash=sha256:[0-9a-f]{64}( \\)?|\s*#.*|")
    assert [each for each in read(name).split("\n") if not line.fullmatch(each)] == []
    assert len(re.findall("--hash", read(name))) >= len(pinned(name)) > 5


@pytest.mark.parametrize("name", LOCKS)
def test_lock_files_contain_no_host_names_and_paths(name: str) -> None:
    assert not re.search(r"https?:|--(index|extra|find|trusted)|file://|^-|\s/", read(name), re.MULTILINE)


def test_each_dependency_of_the_product_has_a_lower_bound() -> None:
    project = tomllib.loads(read("pyproject.toml"))["project"]
    extras = project["optional-dependencies"]
    requirements = [*project["dependencies"], *extras["server"], *extras["registry"]]
    assert [each for each in requirements if not re.match(r"[\w-]+[>=]=\d", each)] == []


def test_all_declared_packages_are_locked() -> None:
    assert declared("checkout", "registry", "server") <= pinned("requirements-run.txt").keys()
    assert declared("run") <= pinned("requirements.txt").keys()
    assert declared("run", "dev") <= pinned("requirements-dev.txt").keys()
    assert "setuptools" in pinned("requirements-run.txt")  # needed to build the checkout


def test_the_first_start_waits_for_no_build_tool() -> None:
    assert pinned("requirements-run.txt").keys().isdisjoint({"auditwheel", "mypy", "patchelf"})


@pytest.mark.parametrize("lock", LOCKS[:-1])
def test_the_lock_files_have_the_same_versions(lock: str) -> None:
    dev = pinned("requirements-dev.txt")
    assert {name: dev.get(name) for name in pinned(lock)} == pinned(lock)
