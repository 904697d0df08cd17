"""The flags and the output of `etcdpyctl pki`. `tests/etcdpy/base/pki` checks the certificates."""

from __future__ import annotations

import datetime
import re
import shutil
from pathlib import Path

import pytest
from click.testing import CliRunner

from etcdpy.base.pki.files import read_certificate
from etcdpy.cli.more import commands


@pytest.fixture(autouse=True)
def directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def pki(line: str) -> str:
    return CliRunner().invoke(commands, f"pki {line}", catch_exceptions=False).output


def test_by_default_an_authority_lasts_ten_years_and_a_certificate_one() -> None:
    assert re.fullmatch(r"pki/ca.pem: \w+ 'etcdpy CA', expires .* \(3650 days left\)\n", pki("init"))
    assert re.fullmatch(r"pki/client-ann.pem: client 'ann', expires .* \(365 days left\)\n", pki("issue client ann"))


def test_each_name_gets_its_own_certificate() -> None:
    assert "'mine'" in pki("init --name mine")
    pki("issue client ann bob")
    renewed = pki("renew pki/client-ann.pem pki/client-bob.pem --days 9")
    assert re.findall(r"'(\w+)'.*9 days left", renewed) == ["ann", "bob"]


@pytest.mark.parametrize(("days", "text"), [(-2, "not valid before"), (15, "(5 days ago)")])
def test_a_certificate_that_is_not_valid_now_is_marked(monkeypatch: pytest.MonkeyPatch, days: int, text: str) -> None:
    pki("init --days 10")
    monkeypatch.setattr("etcdpy.cli.pki._now", lambda: datetime.datetime.now(datetime.UTC) + datetime.timedelta(days))
    assert text in pki("show")


@pytest.mark.parametrize(
    ("line", "text"),
    [
        ("issue peer m1", "a peer certificate needs --host"),
        ("issue peer m1 --host a", "pki/peer-m1.pem: peer 'm1' for a"),
        ("issue client .a", "can't be used in a file name"),
        ("issue client a/b", "can't be used in a file name"),
        ("issue client a-key", "can't be used in a file name"),
        ("init --days 36501", "not in the range"),
        ("init --dir pki/ca.pem/below", "Error: "),
        ("show --dir other", "no certificates in other"),
        ("show missing.pem", "Error: cannot read missing.pem"),
        ("renew pki/ca.pem --days 7", "(7 days left)"),
    ],
)
def test_a_command_says_what_it_did_or_why_it_cannot(line: str, text: str) -> None:
    pki("init")
    assert text in pki(line)


@pytest.mark.usefixtures("far_east")
def test_a_new_certificate_is_valid_at_once_in_any_time_zone() -> None:
    pki("init")
    assert read_certificate(Path("pki/ca.pem")).not_valid_before_utc <= datetime.datetime.now(datetime.UTC)


def test_a_copy_of_the_authority_is_renewed_as_an_authority() -> None:
    pki("init --days 5")
    shutil.copy("pki/ca.pem", "trusted.pem")
    assert re.fullmatch(r"trusted.pem: ca .*\(70 days left\)\n", pki("renew trusted.pem --days 70"))
