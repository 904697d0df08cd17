"""Users, roles and authentication move to the destination."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from etcdpy.client import Client, Role, UnknownOutcome
from etcdpy.mirror.logins import Logins
from etcdpy.mirror.mirror import Mirror
from etcdpy.mirror.passwords import read_passwords
from etcdpy.mirror.refused import Refused
from etcdpy.testing import Cluster
from tests.etcdpy.mirror.sides import Sides, fail_next

Clusters = tuple[Cluster, Cluster]


@pytest.fixture
def file(clusters: Clusters, tmp_path: Path) -> Iterator[Path]:
    """The file for the passwords. After the test, the clusters have no users and no authentication."""
    yield tmp_path / "passwords"
    for cluster in clusters:
        with cluster.client(username="root", password="secret") as root:
            if root.auth.enabled():
                root.auth.disable()
            for user in root.users.list():
                root.users.remove(user.name)


def copy(sides: Sides, file: Path) -> Logins:
    """As in a mirror that has just started."""
    logins = Logins(sides.source, sides.target, file)
    assert sides.run(logins.copy(sides.destination())) == []
    return logins


def names(client: Client) -> list[str]:
    return sorted([*(user.name for user in client.users.list()), *(role.name for role in client.roles.list())])


def test_the_check_says_what_the_operator_must_add(sides: Sides, here: Client, file: Path) -> None:
    here.users.add("root", "secret")
    with pytest.raises(Refused, match=r"such as root.* add --passwords-file FILE"):
        sides.run(Logins(sides.source, sides.target, None).check(is_new=True))
    logins = Logins(sides.source, sides.target, file)
    sides.run(logins.check(is_new=True))
    file.write_text("root\n")
    with pytest.raises(ValueError, match="line 1"):
        sides.run(logins.check(is_new=True))
    here.auth.enable()
    with pytest.raises(Refused, match="needs --username root:PASSWORD"):
        sides.run(logins.check(is_new=True))


def test_only_copied_accounts_are_removed(sides: Sides, here: Client, there: Client, file: Path) -> None:
    here.users.add("ann", "old")
    here.roles.add("ops")
    copy(sides, file)
    there.users.add("ops", "theirs")
    there.roles.add("ann")
    here.users.remove("ann")
    here.roles.remove("ops")
    assert copy(sides, file).foreign == ["role ann", "user ops"]
    assert names(there) == ["ann", "ops", "root"]
    there.roles.add("ops")
    assert copy(sides, file).foreign == ["role ann", "role ops", "user ops"]


def test_an_account_is_remembered_before_it_is_copied(sides: Sides, here: Client, there: Client, file: Path) -> None:
    here.roles.add("ops")
    destination = sides.destination()
    fail_next(sides.target, None, None, UnknownOutcome("lost"))  # reading, the record, and the role
    with pytest.raises(UnknownOutcome):
        sides.run(Logins(sides.source, sides.target, file).copy(destination))
    assert names(there) == ["ops", "root"]
    here.roles.remove("ops")
    copy(sides, file)
    assert names(there) == ["root"]


def test_a_user_without_a_password_is_not_copied(sides: Sides, here: Client, there: Client, file: Path) -> None:
    here.users.add("ann", "old")
    there.users.add("ann", "theirs")
    logins = Logins(sides.source, sides.target, None)
    assert (sides.run(logins.copy(sides.destination())), logins.foreign) == (["ann"], [])
    assert sides.record().accounts == ()


@pytest.mark.parametrize("guest", [None, Role("guest", ("/*",), ())])
def test_after_the_move_users_log_in_with_the_file_and_guests_gain_nothing(
    sides: Sides, clusters: Clusters, file: Path, guest: Role | None
) -> None:
    """The first file with the password of `ann` is lost."""
    source, target = (cluster.async_client(username="root", password="secret") for cluster in clusters)
    here, there = (cluster.client(username="root", password="secret") for cluster in clusters)
    with here, there:
        here.roles.add("ops")
        here.roles.grant("ops", "/ops/*", read=True, write=True)
        here.users.add("ann", "old", roles=["ops"])
        here.users.add("root", "secret")
        here.auth.enable()
        if guest:
            here.roles.revoke("guest", "/*", write=True)
        else:
            here.roles.remove("guest")
        for _ in range(2):
            file.write_text("root:secret\n")
            mirror = Mirror(source, target, passwords_file=file, log=sides.log.append)
            mirror.cut_over()
            assert sides.run(mirror.run()).differences == ()
        for client in (source, target):
            sides.run(client.close())
        assert there.auth.enabled()
        assert there.roles.get("guest") == (guest or Role("guest", (), ()))
    assert sum("the destination has no authentication" in line for line in sides.log) == 1
    with clusters[1].client(username="ann", password=read_passwords(file)["ann"]) as ann:
        ann.set("/ops/a", "1")
