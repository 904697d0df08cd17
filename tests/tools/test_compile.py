"""The sources that a build depends on, and builds that are interrupted or run at the same time.

In these tests, the compiler is a `setup.py` that writes empty modules.
"""

from __future__ import annotations

import ast
import os
import runpy
import signal
import subprocess
import sys
import tomllib
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from etcdpy.base.compiled import PACKAGES, directory, is_fresh
from tests.support.cluster import eventually
from tools.compile import GUIDED, build, choose_guided, dependencies, main, progress
from tools.wheel import _copy_with_modules

ROOT = Path(__file__).parents[2]

SOURCES = {
    "raft/__init__.py": "",
    "raft/log.py": "from raft import entry",
    "raft/entry.py": "",
    "raft/describe.py": "",
    "cluster/__init__.py": "",
    "cluster/node.py": "from typing import TYPE_CHECKING\nif TYPE_CHECKING:\n    import cluster.types",
    "cluster/types.py": "",
    "etcdpy/__init__.py": "",
    "etcdpy/__main__.py": "def main():\n    from etcdpy import server",
    "etcdpy/server.py": "import asyncio, cluster.node",
    "tools/extensions.py": "",
    "etcdpy/cli/__init__.py": "",
    "etcdpy/cli/main.py": "import raft.log, cluster.node",
}
"""The server imports `cluster.node`. `raft.log` is compiled, too, and nothing else."""

SETUP = """
import os, pathlib, sys, sysconfig, time

missing_requirement = lambda: None

if __name__ == "__main__":
    suffix = sysconfig.get_config_var("EXT_SUFFIX")
    modules = pathlib.Path(sys.argv[-1])
    for name in ("cluster/node", "raft/log", "etcdpy__mypyc"):
        file = modules / (name + suffix)
        file.parent.mkdir(parents=True, exist_ok=True)
        file.touch()
"""


@pytest.fixture
def checkout(tmp_path: Path) -> Path:
    for name, source in {**SOURCES, "setup.py": SETUP, "Makefile": ".venv/ready-build:"}.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(source)
    return tmp_path


DEPENDENCIES = [
    "setup.py",
    "tools/extensions.py",
    "cluster/__init__.py",
    "cluster/node.py",
    "cluster/types.py",
    "etcdpy/__init__.py",
    "etcdpy/__main__.py",
    "etcdpy/server.py",
    "raft/__init__.py",
    "raft/entry.py",
    "raft/log.py",
]


def test_compiled_modules_are_stale_after_a_change_of_what_they_or_the_server_import(checkout: Path) -> None:
    assert build(checkout) is None
    for name in DEPENDENCIES:
        before = (checkout / name).read_text()
        (checkout / name).write_text(before + "\n")
        assert not is_fresh(checkout), name
        (checkout / name).write_text(before)
        assert is_fresh(checkout)


def test_compiled_modules_stay_fresh_after_any_other_change(checkout: Path) -> None:
    assert build(checkout) is None
    others = SOURCES.keys() - set(DEPENDENCIES)
    assert others == {"raft/describe.py", "etcdpy/cli/__init__.py", "etcdpy/cli/main.py"}
    for name in others:
        (checkout / name).write_text("import os")
    (checkout / "etcdpy" / "cli" / "new.py").touch()
    assert is_fresh(checkout)


@pytest.fixture(scope="module")
def imported() -> set[str]:
    """The modules that the real server imports."""
    return set(dependencies(ROOT))


def test_the_server_imports_no_command_line_tool_and_no_client(imported: set[str]) -> None:
    """So changes there don't make compiled modules stale."""
    assert "etcdpy/server/member/server.py" in imported
    others = ("etcdpy/cli/", "etcdpy/client/", "etcdpy/recovery/", "etcdpy/registry/", "etcdpy/testing/")
    assert [file for file in imported if file.startswith(others)] == []


def test_no_compiled_module_imports_the_registry() -> None:
    """Otherwise it would not be rebuilt after a change there."""
    assert [file for file in hot_files() if "etcdpy.registry" in (ROOT / file).read_text()] == []


def hot_files() -> list[str]:
    """The modules that the real `setup.py` compiles."""
    files: list[str] = runpy.run_path(str(ROOT / "setup.py"))["hot_files"](ROOT)
    return files


def test_every_compiled_module_is_one_that_the_server_imports(imported: set[str]) -> None:
    assert set(hot_files()) <= imported


@pytest.mark.parametrize("folder", ["raft", "etcdpy/server/v2/store"])
def test_folders_that_are_compiled_as_a_whole(folder: str, imported: set[str]) -> None:
    compiled = {file for file in hot_files() if Path(file).parent == Path(folder)}
    plain = {f"{folder}/__init__.py", f"{folder}/repack.py"}  # repacking is rare work in the background
    assert compiled == {file for file in imported if Path(file).parent == Path(folder)} - plain


def test_no_plain_class_derives_from_a_compiled_one(imported: set[str]) -> None:
    """Creating an object of such a class raises TypeError. In an installed package, `etcdpyctl` uses compiled modules,
    too."""
    native = {node.name for file in hot_files() for node in classes(file) if "Protocol" not in bases(node)}
    assert len(native) > 50
    tools = {str(file) for folder in ("cli", "recovery") for file in (ROOT / "etcdpy" / folder).rglob("*.py")}
    plain = (imported | tools) - set(hot_files())
    assert {file: found for file in plain if (found := native & own_bases(file))} == {}


def own_bases(file: str) -> set[str]:
    """The names of the base classes in a file, except those of libraries: `click.File` is not our `File`."""
    nodes = list(ast.walk(ast.parse((ROOT / file).read_text())))
    modules = {alias.name.split(".")[0] for node in nodes if isinstance(node, ast.Import) for alias in node.names}
    paths = [ast.unparse(base).split(".") for node in nodes if isinstance(node, ast.ClassDef) for base in node.bases]
    return {path[-1] for path in paths if path[0] not in modules - set(PACKAGES)}


def bases(node: ast.ClassDef) -> set[str]:
    return {ast.unparse(base).split(".")[-1] for base in node.bases}


def classes(file: str) -> list[ast.ClassDef]:
    return [node for node in ast.walk(ast.parse((ROOT / file).read_text())) if isinstance(node, ast.ClassDef)]


@pytest.mark.parametrize("command", ["build_ext", "bdist_wheel"])
def test_a_compiled_module_without_a_source_is_an_error(command: str, tmp_path: Path) -> None:
    """A module that was moved must not run uncompiled without notice."""
    for name in ("raft", "cluster", "etcdpy", "pyproject.toml", "README.md", "LICENSE"):
        (tmp_path / name).symlink_to(ROOT / name)
    setup = (ROOT / "setup.py").read_text()
    assert '"raft": "' in setup
    (tmp_path / "setup.py").write_text(setup.replace('"raft": "', '"raft": "moved_away '))
    done = subprocess.run(
        [sys.executable, "setup.py", command],
        cwd=tmp_path,
        env={**os.environ, "ETCDPY_COMPILE": "1"},
        capture_output=True,
        text=True,
    )
    assert done.returncode != 0
    assert "HOT in setup.py names modules that don't exist: raft/moved_away.py" in done.stderr


def setup(command, **variables):
    environment = {**os.environ, "ETCDPY_COMPILE": "1", "CC": "true", **variables}
    done = subprocess.run([sys.executable, "setup.py", command], cwd=ROOT, env=environment, capture_output=True)
    return done.returncode, (done.stdout + done.stderr).decode()


@pytest.mark.parametrize("command", ["build_ext", "bdist_wheel"])
def test_a_missing_compiler_is_an_error_of_one_line(command):
    assert setup(command, CC="no-such-compiler") == (1, "a C compiler (no-such-compiler) is missing\n")


def test_no_other_request_for_compiled_modules_gives_plain_ones():
    assert setup("bdist_wheel", ETCDPY_COMPILE="fast") == (1, "ETCDPY_COMPILE is 'fast': expected 1 or 0\n")
    code, said = setup("editable_wheel", ETCDPY_COMPILE="True")
    assert (code, "run `make compiled`" in said) == (1, True)


@pytest.mark.parametrize("asked", ["0", "1"])
def test_pip_is_told_to_get_mypy_only_for_compiling(asked, monkeypatch):
    names = runpy.run_path(str(ROOT / "setup.py"))
    monkeypatch.setenv("ETCDPY_COMPILE", asked)
    monkeypatch.setattr(sys, "argv", ["setup.py", "egg_info"])
    assert names["arguments"]() == ({"setup_requires": [names["MYPY"]]} if asked == "1" else {})


def test_uv_builds_again_after_a_change_of_the_package_s_data_or_the_build_scripts():
    tool = tomllib.loads((ROOT / "pyproject.toml").read_text())["tool"]
    watched = {file for key in tool["uv"]["cache-keys"] if "file" in key for file in ROOT.glob(key["file"])}
    data = {file for pattern in tool["setuptools"]["package-data"]["etcdpy"] for file in ROOT.glob(f"etcdpy/{pattern}")}
    assert {*data, ROOT / "tools/extensions.py"} - watched == set()


def test_only_the_tested_series_of_mypy_compiles(tmp_path, monkeypatch):
    names = runpy.run_path(str(ROOT / "setup.py"))
    assert names["missing_mypy"]() is None
    assert f'"{names["MYPY"]}"' in (ROOT / "pyproject.toml").read_text()
    (tmp_path / "mypy-2.40.0.dist-info").mkdir()
    (tmp_path / "mypy-2.40.0.dist-info/METADATA").write_text("Name: mypy\nVersion: 2.40.0\n")
    monkeypatch.syspath_prepend(tmp_path)
    assert "but 2.40.0 is installed" in names["missing_mypy"]()


@pytest.mark.parametrize(("options", "code"), [([], 1), (["--if-possible"], 0)])
def test_without_a_compiler_only_an_optional_build_succeeds(checkout, monkeypatch, capsys, options, code):
    (checkout / "setup.py").write_text("missing_requirement = lambda: 'no compiler'")
    monkeypatch.setattr(sys, "argv", ["compile", *options])
    assert main(checkout) == code
    assert capsys.readouterr().out.endswith(": no compiler\n")


def test_a_build_in_the_background_first_completes_the_installation_even_if_mypy_is_there(checkout):
    (checkout / "Makefile").write_text(".venv/ready-build:\n\t@echo no network >&2; false\n")
    with command(checkout, "--in-background") as building:
        assert "mypy could not be installed:\nno network" in building.communicate(timeout=60)[0]
    assert not is_fresh(checkout)


def test_the_progress_counts_the_parts(checkout):
    (checkout / "build").mkdir()
    (checkout / "build/compile.log").write_text(
        "0 of 24 parts are compiled, 2\ngcc\n13 of 24 parts are compiled, 2\ngcc"
    )
    assert progress(checkout) == "13 of 24 parts are compiled"


def test_a_failed_build_gives_the_reason_and_no_compiled_modules(checkout: Path) -> None:
    (checkout / "setup.py").write_text("raise SystemExit('no compiler')")
    assert build(checkout) == "no compiler"
    assert not (checkout / "build" / "compiled").exists()


def test_changes_during_a_build_don_t_get_into_it(checkout: Path) -> None:
    edit = f"    pathlib.Path({str(checkout / 'raft/log.py')!r}).write_text('changed')\n"
    (checkout / "setup.py").write_text(SETUP + edit)
    assert build(checkout) is None
    assert not is_fresh(checkout)
    (checkout / "raft/log.py").write_text(SOURCES["raft/log.py"])
    assert is_fresh(checkout)


def test_a_stale_build_is_replaced_as_a_whole(checkout: Path) -> None:
    assert build(checkout) is None
    (checkout / "setup.py").write_text(SETUP.replace('"raft/log", ', ""))
    assert build(checkout) is None
    assert is_fresh(checkout)
    assert not (checkout / "build" / "compiled" / "raft").exists()


SLOW = """
    build = pathlib.Path(__file__).parents[1]
    with (build / "runs").open("a") as runs:
        print("begin", file=runs, flush=True)
        while (build / "wait").exists():
            time.sleep(0.01)
        print("end", file=runs)
"""
"""The compiler writes into build/runs, and works until build/wait is gone."""


@pytest.fixture
def slow(checkout: Path) -> Path:
    (checkout / "setup.py").write_text(SETUP + SLOW)
    (checkout / "build").mkdir()
    (checkout / "build" / "wait").touch()
    return checkout


@contextmanager
def command(checkout: Path, *options: str) -> Iterator[subprocess.Popen[str]]:
    """`python -m tools.compile` on the checkout, but at normal priority: on a busy machine it would take minutes."""
    code = (
        f"import os, pathlib, tools.compile as c; c.run_when_idle = os.setsid; c.main(pathlib.Path({str(checkout)!r}))"
    )
    python = [sys.executable, "-c", code, *options]
    with subprocess.Popen(python, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as process:
        try:
            yield process
        finally:
            process.terminate()


def runs(checkout: Path) -> list[str]:
    file = checkout / "build" / "runs"
    return file.read_text().split() if file.exists() else []


def test_a_second_build_waits_for_the_first_and_has_nothing_left_to_do(slow: Path) -> None:
    with command(slow) as one, command(slow, "--in-background") as other:
        eventually(lambda: runs(slow) == ["begin"], "first build")
        assert not is_fresh(slow)
        (slow / "build" / "wait").unlink()
        assert (one.wait(20), other.wait(20)) == (0, 0)
    assert runs(slow) == ["begin", "end"]
    assert is_fresh(slow)


def test_a_killed_build_is_never_used_and_the_next_one_begins_anew(slow: Path) -> None:
    with command(slow, "--in-background") as killed:
        eventually(lambda: runs(slow) == ["begin"], "first build")
        killed.terminate()
        assert killed.wait(20) == -signal.SIGKILL
    assert not is_fresh(slow)
    (slow / "build" / "wait").unlink()
    with command(slow, "--in-background") as next_one:
        said, _ = next_one.communicate(timeout=20)
    assert said == "Compiled modules are being built in the background, for the next start.\n"
    assert runs(slow) == ["begin", "begin", "end"]  # the killed build's compiler ended with it
    assert is_fresh(slow)


def test_the_compiler_holds_the_lock_too(checkout: Path) -> None:
    """Otherwise, a second build could start while the compiler of a killed one still writes."""
    (checkout / "setup.py").write_text(
        "import os\nraise SystemExit(str([os.path.realpath(file) for file in os.scandir('/proc/self/fd')]))"
    )
    assert str(checkout / "build" / "lock") in str(build(checkout))


RECORD = """
    with open("../runs", "a") as runs:
        print(os.environ["CPPFLAGS"].partition(" ")[0] or "ordinary", file=runs)
    if "-fprofile-use" in os.environ["CPPFLAGS"]:
        for name in {"log", "__native_part_7"} - set(os.listdir()):
            print(f"{name}.c:1:1: warning: '/{name}.gcda' profile count data file not found [-Wmissing-profile]")
"""
"""The compiler writes its first flag into build/runs, and warns like GCC. The loader of `log` never has a profile."""

TRAINING = """
import os
assert os.path.exists(os.environ["PYTHONPATH"] + "/build/compiled/made-of")
print("training", file=open("../runs", "a"))
open("__native_part_7", "w")
"""


@pytest.fixture
def trainable(checkout: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.delenv("CPPFLAGS", raising=False)
    (checkout / "setup.py").write_text(SETUP + RECORD)
    (checkout / "tools" / "training.py").write_text(TRAINING)
    return checkout


def test_a_guided_build_replaces_an_ordinary_one_and_then_serves_both(trainable: Path) -> None:
    for guided in (False, True, True, False):
        assert build(trainable, guided) is None
    assert runs(trainable) == ["ordinary", "-fprofile-generate", "training", "-fprofile-use"]
    assert progress(trainable) == "step 3 of 3, guided: translating to C"
    (trainable / "raft/log.py").write_text("")
    assert build(trainable) is None
    assert not (directory(trainable) / GUIDED).exists()


@pytest.mark.parametrize(
    ("training", "reason"),
    [
        ("print('log: error: x'); raise SystemExit('m1 has ended')", "the training failed: m1 has ended"),
        ("", "the training left no profile of the compiled modules"),
    ],
)
def test_without_a_profile_a_guided_build_fails(trainable: Path, training: str, reason: str) -> None:
    (trainable / "tools" / "training.py").write_text(training)
    assert build(trainable, guided=True) == reason
    assert not directory(trainable).exists()


def test_a_wheel_gets_only_the_modules_of_a_guided_build(trainable: Path) -> None:
    for name in ("pyproject.toml", "README.md", "LICENSE"):
        (trainable / name).touch()
    assert build(trainable, guided=True) is None
    _copy_with_modules(trainable, trainable / "copy")
    assert {file.suffix for file in directory(trainable / "copy").rglob("*") if file.is_file()} == {".so"}


@pytest.mark.parametrize(
    ("macros", "guided"), [("__GNUC__ 10", True), ("__GNUC__ 9", False), ("__GNUC__ 12 __clang__ 1", False)]
)
def test_only_gcc_10_or_newer_makes_a_guided_build(
    macros: str, guided: bool, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setenv("CC", f"echo {macros}")
    assert choose_guided() == guided
    line = "The build is not profile-guided, because echo is not GCC 10 or newer.\n"
    assert capsys.readouterr().out == ("" if guided else line)
