"""uv makes the first installation quick, but never goes past the index that pip is told to use."""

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
    (tmp_path / "lock").touch()
    assert (installers, install(tmp_path / "lock")) == expected
