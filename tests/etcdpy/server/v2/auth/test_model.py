"""Users and roles as replicated state: indexes, snapshots, and the second access check when a command is applied.
The responses to clients are tested in tests/conformance/scenarios/auth.txt, recorded from etcd."""

from __future__ import annotations

import random
from typing import Any

import msgpack
import pytest

from cluster.state_machine import Position
from etcdpy.server.member.commands import named
from etcdpy.server.v2.auth.model import AuthError, AuthState, Permissions, PutUser, Role, User
from etcdpy.server.v2.commands import (
    Access,
    AuthCommand,
    AuthDisable,
    AuthEnable,
    Command,
    Delete,
    KeyCommand,
    OnBehalf,
    RoleDelete,
    RolePut,
    Set,
    UserDelete,
    UserPut,
)
from etcdpy.server.v2.errors import UNAUTHORIZED, EtcdError
from etcdpy.server.v2.state_machine import EtcdStateMachine
from etcdpy.server.v2.store import snapshot
from etcdpy.server.v2.store.event import Event
from etcdpy.server.v2.store.store import Store

NOW_NS = 1_700_000_000_000_000_000
NOTHING = [None, None]
DENIED = EtcdError(UNAUTHORIZED, "Insufficient credentials")


def machine() -> EtcdStateMachine:
    return EtcdStateMachine(Store())


def wired(command: Any) -> Any:
    """The command as it is read from the log."""
    return msgpack.unpackb(msgpack.packb(command))


def apply(target: EtcdStateMachine, *commands: Any) -> list[Any]:
    return list(target.apply(named([wired(command) for command in commands]), Position(1, 1, NOW_NS)))


def user(name: str, roles: list[str] | None = None, password_hash: str = "h") -> UserPut:
    return UserPut(name, password_hash, roles, None, None, True)


def role(name: str, read: list[str], write: list[str]) -> RolePut:
    return RolePut(name, [read, write], None, None)


def put(path: str = "/a") -> Set:
    return Set(path, "v", False, None, False)


def by(name: str, command: Any, key: str = "/a", recursive: bool = False) -> OnBehalf:
    return OnBehalf(Access(name, key, recursive, True), command)


def secured() -> EtcdStateMachine:
    """Auth is enabled, guests have no access, and alice may write /a and everything below it."""
    target = machine()
    grant = role("app", ["/a"], ["/a", "/a/*"])
    assert not any(
        isinstance(result, Exception)
        for result in apply(target, user("root"), grant, user("alice", ["app"]), AuthEnable(False))
    )
    return target


def test_the_first_change_uses_four_more_indexes_even_if_it_fails() -> None:
    target = machine()
    assert apply(target, UserDelete("x")) == [AuthError(404, "User x does not exist")]
    assert target.store.index == 4
    apply(target, user("root"), user("alice"))
    assert target.store.index == 6


def test_a_change_that_fails_before_the_first_write_uses_no_index() -> None:
    target = machine()
    refused = apply(
        target, UserPut("x", "", None, None, None, True), AuthEnable(True), AuthDisable(), RoleDelete("root")
    )
    assert [type(result) for result in refused] == [AuthError] * 4
    assert target.store.index == 0


def test_enabling_creates_the_role_of_guests_once() -> None:
    target = machine()
    apply(target, user("root"), AuthEnable(True))
    assert target.auth.roles["guest"].permissions == Permissions(("/*",), ("/*",))
    apply(target, by("root", RolePut("guest", NOTHING, None, [["/*"], ["/*"]])))
    apply(target, by("root", AuthDisable()), AuthEnable(True))
    assert target.auth.roles["guest"].permissions == Permissions((), ())


def test_a_guest_without_permissions_gets_no_access() -> None:
    assert apply(secured(), put(), by("", put())) == [DENIED, DENIED]


def test_the_permission_is_checked_again_when_a_command_is_applied() -> None:
    target = secured()
    allowed = apply(target, by("alice", put()), by("alice", Delete("/a", False, False)))
    assert [type(result) for result in allowed] == [Event, Event]
    before = target.store.index
    change = by("root", UserPut("alice", "", None, None, ["app"], True))
    results = apply(target, change, by("alice", put()))
    assert results == [PutUser(User("alice", "h", ()), False), DENIED]
    assert target.store.index == before + 1
    assert apply(target, by("root", UserDelete("alice")), by("alice", put()))[1] == DENIED


def test_all_kinds_of_access_are_checked() -> None:
    target = secured()
    access = {
        ("/a", False): True,
        ("/a", True): False,
        ("/a/", False): True,
        ("/a/", True): True,
        ("/ab", False): False,
        ("/", False): False,
    }
    for (key, recursive), allowed in access.items():
        result = apply(target, by("alice", put("/a/k"), key, recursive))[0]
        assert (result != DENIED) is allowed, (key, recursive)


def test_only_the_root_role_may_change_users_and_roles() -> None:
    target = secured()
    changes = [user("x"), UserDelete("alice"), role("x", [], []), RoleDelete("app"), AuthDisable(), AuthEnable(True)]
    for change in changes:
        assert apply(target, change, by("alice", change), by("nobody", change)) == [DENIED] * 3, change
    assert apply(target, by("root", UserPut("alice", "", None, ["root"], None, True)))
    assert apply(target, by("alice", AuthDisable())) == [None]


def test_the_user_root_always_has_the_root_role() -> None:
    target = secured()
    apply(target, by("root", UserPut("root", "", None, None, ["root"], True)))
    assert target.auth.users["root"].roles == ()
    assert target.auth.user("root").roles == ("root",)
    assert isinstance(apply(target, by("root", put("/x"), "/x"))[0], Event)


def test_expiry_needs_no_permission() -> None:
    target = secured()
    apply(target, by("alice", Set("/a", "v", False, 1, False)))
    target.apply(named([[0]]), Position(2, 1, NOW_NS + 10))
    assert target.store.root.children == {}


def test_listeners_are_called_after_each_successful_change() -> None:
    target, heard = machine(), []
    target.auth.on_change.append(lambda: heard.append(target.auth.enabled))
    apply(target, user("root"), UserDelete("nobody"), AuthEnable(True), by("root", AuthDisable()), AuthDisable())
    assert heard == [False, False, True, False]  # root and the guest role created, enabled, disabled


def test_a_snapshot_contains_all_users_and_roles() -> None:
    target = secured()
    apply(target, by("root", RolePut("odd", [None, []], NOTHING, [[], None])))
    restored = machine()
    restored.load([bytes([byte]) for byte in b"".join(target.dump())])
    assert restored.auth.as_value() == target.auth.as_value()
    assert restored.auth.roles["odd"] == Role("odd", Permissions(None, ()), Permissions(), Permissions((), None))
    assert b"".join(restored.dump()) == b"".join(target.dump())
    index = restored.store.index
    apply(restored, by("root", UserDelete("nobody")))
    assert restored.store.index == index, "prepared is part of the state"


def test_remembered_decisions_are_cleared_by_a_snapshot() -> None:
    target, newer = secured(), secured()
    apply(newer, by("root", UserPut("alice", "", None, None, ["app"], True)))
    assert isinstance(apply(target, by("alice", put()))[0], Event)
    target.load(newer.dump())
    assert apply(target, by("alice", put())) == [DENIED]


def test_a_snapshot_without_users_restores_the_initial_state() -> None:
    target = secured()
    target.load(snapshot.dump(Store()))
    assert target.auth.as_value() == AuthState(lambda: None).as_value()


def test_password_hashes_are_never_printed() -> None:
    target = machine()
    created = apply(target, user("alice", None, "$2b$hash"))[0]
    assert "$2b$" not in f"{created!r} {target.auth.users!r} {created.user}"


NAMES = ["root", "guest", "a", "b", "c"]


def random_change(dice: random.Random) -> Command:
    def names() -> list[str] | None:
        return dice.choice([None, [], dice.choices(NAMES, k=dice.randint(1, 2))])

    def pair() -> list[list[str] | None]:
        return [dice.choice([None, [], ["/x"], ["/*", "/x"]]) for _ in range(2)]

    name = dice.choice(NAMES)
    changes: list[KeyCommand | AuthCommand] = [
        UserPut(name, dice.choice(["", "h1", "h2"]), names(), names(), names(), dice.random() < 0.5),
        UserDelete(name),
        RolePut(name, pair(), dice.choice([None, pair()]), dice.choice([None, pair()])),
        RoleDelete(name),
        AuthEnable(dice.random() < 0.5),
        AuthDisable(),
        put(dice.choice(["/x", "/y"])),
    ]
    change = dice.choice(changes)
    if dice.random() < 0.3:
        return change
    return OnBehalf(Access(dice.choice(["", *NAMES]), "/x", dice.random() < 0.5, True), change)


@pytest.mark.parametrize("seed", range(30))
def test_members_reach_the_same_state_with_and_without_snapshots(seed: int) -> None:
    dice = random.Random(seed)
    first, second = machine(), machine()
    for _ in range(150):
        change = random_change(dice)
        results = [apply(target, change)[0] for target in (first, second)]
        assert len({str(getattr(result, "node", result)) for result in results}) == 1, results
        if dice.random() < 0.1:
            fresh = machine()
            fresh.load(second.dump())
            second = fresh
    assert b"".join(first.dump()) == b"".join(second.dump())


def test_reading_and_writing_are_revoked_separately() -> None:
    auth = machine().auth
    auth.put_role(Role("app", Permissions(("/a", "/b"), ("/a", "/b"))))
    changed = auth.put_role(Role("app", revoke=Permissions(read=("/a",), write=("/b",))))
    assert changed.permissions == Permissions(read=("/b",), write=("/a",))


@pytest.mark.parametrize("command", [RoleDelete("x"), user("ann", ["missing"])])
def test_a_refused_first_change_of_a_role_or_a_new_user_uses_four_indexes(command: Any) -> None:
    target = machine()
    assert [type(result) for result in apply(target, command)] == [AuthError]
    assert (target.store.index, target.auth.users) == (4, {})


@pytest.mark.parametrize("deletion", [UserDelete("ann"), RoleDelete("app")])
def test_a_deletion_uses_an_index_and_ends_the_remembered_decisions(deletion: Any) -> None:
    target, heard = machine(), []
    apply(target, role("app", ["/*"], ["/*"]), user("root"), user("ann", ["app"]), AuthEnable(False))
    write = by("ann", Set("/a", "1", False, None, False))
    (allowed,) = apply(target, write)
    target.auth.on_change.append(lambda: heard.append(target.store.index))
    assert apply(target, by("root", deletion), write) == [None, DENIED]
    assert heard == [allowed.index + 1]


@pytest.mark.parametrize("must_exist", [True, False])
def test_an_unknown_role_is_granted_only_if_the_command_allows_it(must_exist: bool) -> None:
    target = machine()
    apply(target, user("ann"), UserPut("ann", "", None, ["missing"], None, must_exist))
    assert bool(target.auth.user("ann").roles) != must_exist


def test_granted_permissions_are_added_to_the_old_ones() -> None:
    target = machine()
    apply(target, role("app", ["/b"], []), RolePut("app", NOTHING, [["/a"], ["/c"]], None))
    assert target.auth.role("app").permissions == Permissions(("/a", "/b"), ("/c",))


@pytest.mark.parametrize(
    ("grant", "revoke", "message"),
    [
        (["guest", "guest"], None, "Granting duplicate role guest for user alice"),
        (None, ["app", "app"], "Revoking ungranted role app for user alice"),
    ],
)
def test_a_request_cannot_name_a_role_twice(grant: list[str] | None, revoke: list[str] | None, message: str) -> None:
    change = UserPut("alice", "", None, grant, revoke, True)
    assert apply(secured(), by("root", change)) == [AuthError(409, message)]


def test_enabling_twice_is_refused() -> None:
    results = apply(machine(), user("root"), AuthEnable(True), by("root", AuthEnable(True)))
    assert results[-1] == AuthError(409, "already enabled")


def test_names_and_patterns_are_in_order_so_that_all_members_have_the_same_state() -> None:
    target, names = machine(), list("hgfedcba")
    apply(target, *[role(name, [], []) for name in names], *map(user, names), UserPut("a", "", None, names, None, True))
    ordered = tuple(sorted(names))
    for change in (
        RolePut("a", NOTHING, [[*names, "x"], [*names, "x"]], None),
        RolePut("b", NOTHING, [names, names], None),
        RolePut("a", NOTHING, None, [["x"], ["x"]]),
    ):
        apply(target, change)
    assert target.auth.role("a").permissions == target.auth.role("b").permissions == Permissions(ordered, ordered)
    assert target.auth.user("a").roles == tuple(target.auth.user_names()) == ordered
    assert target.auth.role_names() == [*ordered, "root"]
    assert tuple(saved.name for saved in target.auth.as_value()[3]) == ordered


@pytest.mark.parametrize("grant", [[["/a"], None], [None, ["/a"]]])
def test_a_grant_for_only_reading_or_only_writing_changes_the_role(grant: list[Any]) -> None:
    target = machine()
    apply(target, role("app", [], []), RolePut("app", NOTHING, grant, None))
    assert target.auth.role("app").permissions == Permissions(*(tuple(patterns or ()) for patterns in grant))


def test_a_new_password_keeps_the_roles() -> None:
    target = machine()
    apply(target, role("app", [], []), user("ann", ["app"]), user("ann", password_hash="new"))
    assert target.auth.user("ann") == User("ann", "new", ("app",))


def test_the_other_roles_of_a_new_root_user_stay() -> None:
    for roles in (["app"], ["app", "root"]):
        apply(target := machine(), role("app", [], []), user("root", roles))
        assert target.auth.user("root").roles == ("app", "root")


def test_the_user_root_can_be_deleted_while_authentication_is_off() -> None:
    assert apply(machine(), user("root"), UserDelete("root"))[-1] is None


def test_errors_are_equal_only_with_the_same_status_and_message() -> None:
    """The other tests compare them."""
    assert AuthError(404, "a") == AuthError(404, "a")
    assert AuthError(404, "a") not in (AuthError(409, "a"), AuthError(404, "b"), None)


def test_an_unknown_user_has_no_password() -> None:
    assert machine().auth.password_hash("nobody") is None
