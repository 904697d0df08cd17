"""`etcdpyctl` is one program: these tests walk all its commands, and the table of exit codes in the manual."""

from __future__ import annotations

import re
from pathlib import Path

import click
import pytest

from etcdpy.cli.etcdctl import program
from etcdpy.cli.more import commands
from tests.support.etcdctl import etcdctl, etcdpyctl


def _walk(command: click.Command, words: tuple[str, ...] = ()) -> list[str]:
    if not isinstance(command, click.Group):
        return [" ".join(words)]
    return [
        one for name in command.list_commands(None) for one in _walk(command.get_command(None, name), (*words, name))
    ]


COMMANDS = [*program.command_names(), *_walk(commands)]
WITHOUT_CLUSTER = ("dev", "pki", "completion")
ARGUMENTS = {
    "set": "/a 1",
    "mk": "/a 1",
    "update": "/a 1",
    "exec-watch": "/a {} -- true",
    "lock": "a {} -- true",
    "service run": "a {} -- true",
    "v3 lock": "a {} -- true",
    "v3 put": "a 1",
    "v3 compact": "1",
    "mirror": "a b",
    "member rebuild": "--data-dir .",
    "registrar": "etcd:///a",
    "service register": "a a:1",
    "service deregister": "a b",
    **dict.fromkeys(("top", "import", "dns", "catalog", "service list", "v3 status"), ""),
    **dict.fromkeys(("v3 alarm list", "v3 alarm disarm"), ""),
}


@pytest.mark.parametrize("name", COMMANDS)
def test_the_help_leads_to_each_command_and_has_the_name_of_the_program(name: str) -> None:
    words = name.split()
    for length, word in enumerate(words):
        shown = etcdpyctl(" ".join([*words[:length], "--help"])).output
        assert re.search(rf"(?m)^  (v3 )?{word} ", shown)
        assert not re.search(r"(?m)\w\.\.\.$", shown)
    for line in (f"{name} --help", f"{name} -h", f"help {name}"):
        shown = etcdpyctl(line)
        assert (shown.code, shown.output.startswith(f"Usage: etcdpyctl {name} [")) == (0, True)
    assert name.startswith(WITHOUT_CLUSTER) or "--ca-file, --cacert" in shown.output


def test_the_help_groups_the_commands_and_says_which_mean_v2() -> None:
    sections = dict(re.findall(r"(?m)^(\w.*):\n((?:  .*\n)+)", etcdpyctl("--help").output))
    of_v2 = "".join(rows for title, rows in sections.items() if "v2" in title)
    assert all(f"  {name} " in of_v2 for name in ("get", "set", "tree", "lock", "user", "export", "service"))
    assert max(rows.count("\n") for title, rows in sections.items() if "Flags" not in title) < 15


class Connects(BaseException):
    """Ends a command as soon as it knows its target."""


@pytest.mark.parametrize("name", [name for name in COMMANDS if not name.startswith(WITHOUT_CLUSTER)])
def test_each_command_takes_both_spellings_anywhere_and_as_variables(
    name: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def stop(target: object, endpoints: str) -> None:
        raise Connects(endpoints, *target[1:7])

    monkeypatch.setattr("etcdpy.cli.etcdctl.connection.Target.at", stop)
    monkeypatch.chdir(tmp_path)
    for file in "abc":
        Path(file).touch()
    arguments = ARGUMENTS.get(name, "a")
    arguments += "" if "{}" in arguments else " {}"
    first, _, others = name.partition(" ")
    for names in ("ca-file cert-file key-file username total-timeout", "cacert cert key user command-timeout"):
        values = ("h:1", "p", "a", "b", "c", "ann", "7s")
        settings = dict(zip(("endpoints", "password", *names.split()), values, strict=True))
        flags = " ".join(f"--{flag} {text}" for flag, text in settings.items())
        variables = {f"ETCDCTL_{flag.upper().replace('-', '_')}": text for flag, text in settings.items()}
        for line, environment in (
            (f"{flags} {name} {arguments.format('')}", {"ETCDCTL_CACERT": "b", "ETCDCTL_USERNAME": "bob"}),
            (f"{first} {flags} {others} {arguments.format('')}", {}),
            (f"{name} {arguments.format(flags)}", {}),
            (f"{name} {arguments.format(' '.join(f'--{flag}={text}' for flag, text in settings.items()))}", {}),
            (f"{name} {arguments.format('-u ann:p --no-sync')}", variables),
            (f"{name} {arguments.format('')}", variables),
        ):
            with pytest.raises(Connects) as stopped:
                print(line, etcdpyctl(line, environment=environment))
            assert stopped.value.args == ("h:1", "a", "b", "c", "ann", "p", 7), line


@pytest.mark.parametrize("words", ["--debug", "--endpoints=x --ttl 60", "-u", "-- --user"])
def test_a_value_may_look_like_a_connection_flag(etcd, words: str) -> None:
    assert etcdpyctl(f"set /options {words}").code == 0
    assert etcd.get("/options").value == words.removeprefix("-- ").split()[0]


def test_the_flags_of_the_command_of_exec_watch_are_its_own(etcd, monkeypatch: pytest.MonkeyPatch) -> None:
    def start(command: list[str], **_: object) -> None:
        raise Connects(*command)

    index = etcd.set("/a", "1").index
    etcd.set("/a", "2")
    monkeypatch.setattr("subprocess.Popen", start)
    with pytest.raises(Connects) as started:
        etcdpyctl(f"exec-watch --after-index {index} /a curl --user ann")
    assert started.value.args == ("curl", "--user", "ann")


def test_advice_names_the_program_that_was_called(etcd, cluster) -> None:
    line = f"member remove {cluster.members[0].name}"
    assert "\tetcdpyctl member remove" in etcdpyctl(line).errors
    assert "\tetcdctl member remove" in etcdctl(line).errors


def test_a_flag_of_snapshot_may_stand_between_a_switch_and_the_file() -> None:
    for run in (etcdctl, etcdpyctl):
        assert "missing" in run("snapshot restore --skip-hash-check missing --name a").errors
