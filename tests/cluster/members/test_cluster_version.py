from __future__ import annotations

from typing import Any

import pytest

from cluster.members.cluster_version import ClusterVersion, ProgramTooOld, Version


def since(command: Any) -> Version:
    return Version(0, command)


def refusals(version: ClusterVersion) -> list[str]:
    return [str(version.refusal(command)) for command in (1, 2, 3)]


def test_a_command_waits_for_the_version_that_knows_it() -> None:
    version = ClusterVersion("0.3.0", since)
    reason = "not capable: this needs version 0.{}.0 on all members, and the cluster still has version 0.{}.0"
    assert refusals(version) == ["None", reason.format(2, 1), reason.format(3, 1)]
    version.change("0.2.0")
    assert refusals(version) == ["None", "None", reason.format(3, 2)]
    version.change("0.3.0")
    assert refusals(version) == ["None", "None", "None"]


def test_the_version_never_goes_down() -> None:
    version = ClusterVersion("0.3.7")
    version.change("0.3.0")
    version.change("0.2.0")
    assert str(version.current) == "0.3.0"


def test_versions_are_numbers_and_not_texts() -> None:
    assert Version.parse("1.0.0") > Version.parse("0.10.0") > Version.parse("0.9.12") == Version.parse("0.9.1")


@pytest.mark.parametrize("text", ["", "2", "v0.2.0", "0.x.0"])
def test_an_invalid_version_is_an_error(text: str) -> None:
    with pytest.raises(ValueError):  # noqa: PT011 - any text will do
        Version.parse(text)


def test_a_program_that_is_older_than_the_cluster_says_so() -> None:
    with pytest.raises(ProgramTooOld, match=r"0\.3\.0.*0\.2\.1"):
        ClusterVersion("0.2.1").change("0.3.0")


def test_a_history_gets_its_id_when_no_older_member_remains_and_keeps_it() -> None:
    version = ClusterVersion("0.7.0")
    version.change(version.entry_for(Version(0, 6), 1))
    assert (version.history, version.pack()) == (0, "0.6.0")
    version.change(version.entry_for(Version(0, 7), 2**64 - 1))
    later = ClusterVersion("0.8.0")
    later.change(version.pack())
    later.change(later.entry_for(Version(0, 8), 3))
    assert (later.history, later.text) == (2**64 - 1, "0.8.0")
