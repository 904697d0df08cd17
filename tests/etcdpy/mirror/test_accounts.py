from __future__ import annotations

import os
from pathlib import Path

import pytest

from etcdpy.client import Role
from etcdpy.mirror.accounts import NOBODY, Accounts, Step, steps
from etcdpy.mirror.passwords import add_passwords, read_passwords

SOURCE = Accounts({"ann": frozenset({"ops"}), "root": frozenset({"root"})}, {"ops": Role("ops", ("/a/*",), ("/c",))})
PASSWORDS = {"ann": "1", "root": "2"}


def test_an_empty_destination_gets_all_roles_and_then_all_users() -> None:
    assert steps(SOURCE, NOBODY, NOBODY, PASSWORDS) == [
        Step("roles", "ops", {"permissions": {"kv": {"read": ["/a/*"], "write": ["/c"]}}}),
        Step("users", "ann", {"password": "1", "roles": ["ops"]}),
        Step("users", "root", {"password": "2", "roles": ["root"]}),
    ]
    assert steps(SOURCE, SOURCE, SOURCE, PASSWORDS) == []


def test_changed_permissions_and_roles() -> None:
    now = Accounts({"ann": frozenset({"dev"})}, {"ops": Role("ops", (), ("/b",)), "dev": Role("dev", (), ())})
    assert steps(now, SOURCE, SOURCE, PASSWORDS) == [
        Step("roles", "ops", {"grant": {"kv": {"read": [], "write": ["/b"]}}}),
        Step("roles", "ops", {"revoke": {"kv": {"read": ["/a/*"], "write": ["/c"]}}}),
        Step("roles", "dev", {"permissions": {"kv": {"read": [], "write": []}}}),
        Step("users", "ann", {"grant": ["dev"]}),
        Step("users", "ann", {"revoke": ["ops"]}),
        Step("users", "root", None),
    ]


def test_users_that_do_not_come_from_the_source_stay() -> None:
    assert steps(NOBODY, SOURCE, NOBODY, {}) == []


def test_a_password_is_written_once(tmp_path: Path) -> None:
    file = tmp_path / "passwords"
    add_passwords(file, ["ann"])
    first = file.read_text()
    assert file.stat().st_mode & 0o777 == 0o600
    file.write_text(first.rstrip("\n"))
    add_passwords(file, ["bob"])
    assert file.read_text().startswith(first)
    passwords = read_passwords(file)
    assert passwords.keys() == {"ann", "bob"}
    assert len(set(passwords.values())) == 2
    assert min(map(len, passwords.values())) >= 20


def test_an_invalid_line_is_named(tmp_path: Path) -> None:
    file = tmp_path / "passwords"
    file.write_text("ann:1\nbob\n")
    with pytest.raises(ValueError, match="passwords, line 2: expected NAME:PASSWORD"):
        read_passwords(file)


@pytest.mark.parametrize("line", ["bob:", ":2"])
def test_an_empty_password_or_name_in_the_file_is_refused(tmp_path: Path, line: str) -> None:
    (tmp_path / "passwords").write_text(f"ann:1\n{line}\n")
    with pytest.raises(ValueError, match="line 2: expected NAME:PASSWORD"):
        read_passwords(tmp_path / "passwords")


def test_a_file_may_have_empty_lines_and_names_with_colons(tmp_path: Path) -> None:
    (tmp_path / "passwords").write_text("\nteam:ann:1\n")
    assert read_passwords(tmp_path / "passwords", ["team:ann"]) == {"team:ann": "1"}


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-16-be", "utf-32"])
@pytest.mark.parametrize("end", ["\n", "\r\n", "\r"])
def test_the_passwords_are_those_of_the_file_however_it_was_saved(tmp_path: Path, encoding: str, end: str) -> None:
    file = tmp_path / "passwords"
    file.write_bytes(end.join(["ann:se:cret", " ", "jörg:a\u2028 b"]).encode(encoding))
    add_passwords(file, ["eve"])
    found = read_passwords(file, ["ann", "jörg", "eve"])
    assert len(found.pop("eve")) > 20
    assert found == {"ann": "se:cret", "jörg": "a\u2028 b"}


@pytest.mark.parametrize("line", [b"bob: 2", b"bob:2 ", b" bob:2", b"ann:2", b"bob:gr\xfc\xdfe"])
def test_a_line_that_could_lock_its_user_out_is_refused(tmp_path: Path, line: bytes) -> None:
    (tmp_path / "passwords").write_bytes(b"ann:1\r\n" + line)
    with pytest.raises(ValueError, match="passwords, line 2"):
        read_passwords(tmp_path / "passwords", ["ann", "bob"])


@pytest.mark.parametrize("before", ["", "bob:1\n"])
def test_new_passwords_are_on_disk_and_private_also_in_a_file_that_existed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, before: str
) -> None:
    file, synced = tmp_path / "passwords", []
    file.write_text(before)
    file.chmod(0o644)
    monkeypatch.setattr(os, "fsync", lambda _: synced.append(file.read_text()))
    add_passwords(file, ["ann"])
    assert synced == [f"{before}ann:{read_passwords(file)['ann']}\n"]
    assert file.stat().st_mode & 0o777 == 0o600


def test_an_account_that_is_gone_on_both_sides_needs_no_request() -> None:
    assert steps(NOBODY, NOBODY, SOURCE, {}) == []
