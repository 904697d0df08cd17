"""uv makes the first installation quick, but never goes past the index that pip is told to use."""

import hashlib
import os
import subprocess
import sys
import sysconfig
import venv
import zipfile
from pathlib import Path
from subprocess import CompletedProcess

import pytest

from tools.packages import install


@pytest.mark.parametrize(
    ("configuration", "failing", "expected"),
    [
        ("global.timeout='5'", (), (["uv"], 0)),
        ("", ("uv",), (["uv", "pip"], 0)),
        ("", ("uv", "pip"), (["uv", "pip"], 1)),
        ("global.timeout='5'\nglobal.index-url='file:///mirror'", (), (["pip"], 0)),
        (":env:.no-index='1'", (), (["pip"], 0)),
    ],
)
def test_pip_installs_if_it_has_its_own_source_or_uv_fails(configuration, failing, expected, tmp_path, monkeypatch):
    def run(command, **_):
        if "install" in command:
            assert "--require-hashes" in command
            installers.append(command[2])
        return CompletedProcess(command, int(command[2] in failing), configuration)

    installers = []
    monkeypatch.setattr("subprocess.run", run)
    monkeypatch.setattr("sysconfig.get_path", lambda _: tmp_path)
    (tmp_path / "lock").touch()
    assert (installers, install(tmp_path / "lock")) == expected


def test_a_package_whose_installation_was_interrupted_is_installed_again_and_no_other(tmp_path):
    venv.create(tmp_path, symlinks=True)
    (packages,) = tmp_path.glob("lib/*/site-packages")
    (packages / "installers.pth").write_text(sysconfig.get_path("purelib"))
    (tmp_path / "bin/uv").symlink_to(Path(sys.executable).with_name("uv"))
    (tmp_path / "lock").write_text(locked_wheel(tmp_path, "half") + locked_wheel(tmp_path, "whole"))
    command = [tmp_path / "bin/python", "-m", "tools.packages", tmp_path / "lock"]
    options = {"cwd": Path(__file__).parents[2], "env": {**os.environ, "UV_NO_CACHE": "1"}, "check": True}
    subprocess.run(command, **options)
    (packages / "half.py").unlink()
    (packages / "half-1.dist-info/INSTALLER").unlink()
    (packages / "whole.py").write_text("in use")
    subprocess.run(command, **options)
    assert [(packages / name).read_text() for name in ("half.py", "whole.py")] == ["new", "in use"]


def locked_wheel(folder, name):
    """Writes a wheel, and returns its lines for a lock file."""
    wheel = folder / f"{name}-1-py3-none-any.whl"
    files = {
        f"{name}.py": "new",
        f"{name}-1.dist-info/METADATA": f"Metadata-Version: 2.1\nName: {name}\nVersion: 1\n",
        f"{name}-1.dist-info/WHEEL": "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n",
    }
    with zipfile.ZipFile(wheel, "w") as archive:
        for file, text in files.items():
            archive.writestr(file, text)
        archive.writestr(f"{name}-1.dist-info/RECORD", "".join(f"{file},,\n" for file in files))
    digest = hashlib.sha256(wheel.read_bytes()).hexdigest()
    return f"--no-index\n--find-links {folder.as_uri()}\n{name}==1 --hash=sha256:{digest}\n"
