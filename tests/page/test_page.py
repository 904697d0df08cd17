"""People see the state of the cluster and its keys on the page `/ui`. They find everything by its role and name."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from contextlib import ExitStack

import pytest
from playwright.sync_api import Page, Route, expect

from etcdpy.client import Client
from tests.page.conftest import PHONE, Visit, log_in, switch_on
from tests.support.cluster import Cluster, catch_up
from tests.support.large_store import cluster_with_keys


def test_the_members_with_their_roles(visit: Visit, cluster: Cluster) -> None:
    page = visit()
    expect(page.get_by_role("status")).to_have_text("3 of 3 members healthy")
    members = page.get_by_role("table", name="Members")
    expect(members.get_by_role("columnheader", name="Name")).to_be_visible()
    for member in cluster.members:
        role = "leader" if member is cluster.leader else "follower"
        expect(members.get_by_role("row", name=member.name)).to_contain_text(role)


def test_a_member_that_is_not_compiled_is_named(visit: Visit, tab: Page, cluster: Cluster) -> None:
    state = cluster.members[0].request("GET", "/ui/members").json
    first, second, third = state["members"]
    assert f"compiled={first['compiled']}".lower() in cluster.members[0].log_text.lower()
    first["compiled"], second["compiled"] = True, False
    third.pop("compiled", None)  # as from an older release
    tab.route("**/ui/members", lambda route: route.fulfill(json=state))
    note = visit().get_by_label("Not compiled")
    expect(note).to_contain_text(f"Not compiled: {second['name']}. ")
    second["compiled"] = True
    expect(note).to_have_count(0)


def test_the_browser_uses_http_2_and_still_opens_websockets(visit: Visit) -> None:
    page = visit()
    assert page.evaluate("performance.getEntriesByType('navigation')[0].nextHopProtocol") == "h2"
    first_response = """() => new Promise((resolve, reject) => {
        const socket = new WebSocket(`wss://${location.host}/v3/watch`);
        socket.onopen = () => socket.send(JSON.stringify({create_request: {key: "YQ=="}}));
        socket.onmessage = (message) => { socket.close(); resolve(JSON.parse(message.data)); };
        socket.onerror = reject;
    })"""
    assert page.evaluate(first_response)["result"]["created"]


def test_a_key_appears_changes_and_disappears(visit: Visit, client: Client) -> None:
    page = visit()
    page.get_by_role("link", name="Keys").click()
    expect(page.get_by_role("tree", name="Keys")).to_be_attached()
    client.set("/greeting", "hello")
    expect(page.get_by_role("treeitem", name="greeting hello", exact=True)).to_be_visible()
    client.set("/greeting", "bonjour")
    expect(page.get_by_role("treeitem", name="greeting bonjour", exact=True)).to_be_visible()
    client.delete("/greeting")
    expect(page.get_by_role("treeitem", name="greeting")).to_have_count(0)


def test_the_address_names_the_directory(visit: Visit, client: Client) -> None:
    client.set("/odd/a b?#%ü/key", "one\ntwo")
    page = visit("#/keys/odd/a%20b%3F%23%25%C3%BC")
    expect(page.get_by_role("treeitem")).to_have_count(1)
    page.get_by_role("treeitem", name="key").click()
    expect(page.get_by_label("Value")).to_have_text("one\ntwo")


def test_the_keyboard_walks_through_the_tree(visit: Visit, client: Client) -> None:
    for name in ("a", "b"):
        client.set(f"/walk/{name}/inner", name)
    page = visit("#/keys/walk")
    expect(page.get_by_role("treeitem")).to_have_count(2)
    page.get_by_role("searchbox").focus()
    page.keyboard.press("Tab")
    for pressed, focused in (
        ("ArrowDown", "b"),
        ("Home", "a"),
        ("ArrowRight", "a"),
        ("ArrowRight", "inner a"),
        ("ArrowLeft", "a"),
        ("End", "b"),
    ):
        page.keyboard.press(pressed)
        expect(page.get_by_role("treeitem", name=focused, exact=True)).to_be_focused()
        if pressed == "ArrowRight":
            expect(page.get_by_role("treeitem", name="inner a")).to_be_visible()


def test_search_finds_one_of_many_keys_in_all_directories(visit: Visit, client: Client) -> None:
    for number in range(30):
        client.set(f"/haystack/{number}/needle-{number}", "x")
    page = visit("#/keys/")
    page.get_by_role("searchbox").fill("needle-17")
    expect(page.get_by_role("treeitem")).to_have_count(1)
    expect(page.get_by_role("treeitem")).to_contain_text("needle-17")


def test_a_phone_scrolls_only_down(visit: Visit, client: Client) -> None:
    client.set("/services/a-service-with-a-very-long-name/and-an-id-that-is-long-too", "10.0.0.1:80")
    page = visit(viewport=PHONE)
    for view in ("Members", "Clients", "Store", "Keys", "Services", "Users"):
        link = page.get_by_role("navigation", name="Views").get_by_role("link", name=view)
        link.click()
        expect(link).to_have_attribute("aria-current", "page")
        expect(page.get_by_role("main")).not_to_contain_text("Loading")
        assert page.evaluate("document.documentElement.scrollWidth") <= PHONE["width"], view


def test_nothing_can_be_changed_until_editing_is_switched_on(visit: Visit, client: Client) -> None:
    client.set("/greeting", "hello")
    page = visit("#/keys/")
    page.get_by_role("treeitem", name="greeting").click()
    expect(page.get_by_label("Value")).to_have_text("hello")
    expect(page.get_by_role("button")).to_have_count(0)
    expect(page.get_by_role("textbox")).to_have_count(0)


def test_a_killed_leader_is_down_and_another_one_leads(visit: Visit, cluster: Cluster) -> None:
    old, member = cluster.leader, cluster.followers[0]
    page = visit("#/members", member=member)
    expect(page.get_by_role("status")).to_have_text("3 of 3 members healthy")
    old.kill()
    new = cluster.leader
    members = page.get_by_role("table", name="Members")
    expect(members.get_by_role("row", name=new.name)).to_contain_text("leader")
    expect(members.get_by_role("row", name=old.name)).to_contain_text("down")
    expect(page.get_by_role("status")).to_have_text("2 of 3 members healthy")
    old.start()
    expect(page.get_by_role("status")).to_have_text("3 of 3 members healthy")


def test_the_page_goes_on_when_its_member_is_restarted(visit, cluster, client, expected):
    page = visit("#/keys/")
    expect(page.get_by_role("status")).to_have_text("3 of 3 members healthy")
    cluster.members[0].kill()
    expect(page.get_by_role("status")).to_have_text(re.compile("No answer"))
    expected.append("status of 503")  # until the member has caught up
    with ExitStack() as paused, page.expect_response(lambda response: response.status == 503):
        for other in cluster.members[1:]:
            other.pause()
            paused.callback(other.resume)
        cluster.members[0].start()
    expect(page.get_by_role("status")).to_have_text("3 of 3 members healthy")
    client.set("/after-the-restart", "x")
    expect(page.get_by_role("treeitem", name="after-the-restart")).to_be_visible()


@pytest.fixture
def users(client: Client, cluster: Cluster) -> Iterator[None]:
    """Authentication is on. `ann` may change the keys below `/app`, and guests may only read."""
    client.users.add("root", "r")
    client.roles.add("app")
    client.roles.grant("app", "/app/*", read=True, write=True)
    client.users.add("ann", "pässword", roles=["app"])
    client.auth.enable()
    with cluster.client(username="root", password="r") as root:
        root.roles.revoke("guest", "/*", write=True)
        catch_up(cluster)
        yield
        root.roles.grant("guest", "/*", write=True)
        root.auth.disable()
        for name in ("ann", "root"):
            root.users.remove(name)
        root.roles.remove("app")
    catch_up(cluster)


def without_reads(route: Route) -> None:
    if route.request.method == "GET":
        route.abort()
    else:
        route.continue_()


def test_a_user_changes_keys_but_never_what_somebody_else_has_changed(
    visit: Visit, client: Client, users: None, cluster: Cluster
) -> None:
    with cluster.client(username="root", password="r") as root:
        root.set("/app/color", "red")
        page = visit("#/keys/app")
        page.get_by_role("treeitem", name="color").click()
        expect(page.get_by_label("Value")).to_have_text("red")
        expect(page.get_by_role("switch")).to_be_disabled()
        expect(page.get_by_role("main")).to_contain_text("Log in to edit")

        log_in(page, "ann", "wrong")
        expect(page.get_by_role("alert")).to_contain_text("Wrong name or password")
        page.get_by_label("Password").fill("pässword")
        page.get_by_role("button", name="Log in").click()
        expect(page.get_by_role("button", name="Log out")).to_be_visible()
        expect(page.get_by_role("main")).to_contain_text("You may not read /.")
        expect(page.get_by_role("button")).to_have_count(1)

        page.get_by_role("link", name="/app").click()
        switch_on(page)
        page.get_by_role("treeitem", name="color").click()
        page.get_by_label("Value").fill("blue")
        root.set("/app/color", "green")
        page.get_by_role("button", name="Save").click()
        expect(page.get_by_role("alert")).to_contain_text("Nothing was changed")
        assert root.get("/app/color", quorum=True).value == "green"
        page.route("**/v2/keys/app/color", without_reads)  # so Delete knows only the answer to Save
        page.get_by_role("button", name="Save").click()
        expect(page.get_by_role("alert")).to_contain_text("Saved")
        assert root.get("/app/color", quorum=True).value == "blue"
        page.get_by_role("button", name="Delete").click()
        expect(page.get_by_role("treeitem", name="color")).to_have_count(0)

        page.get_by_role("link", name="Close").click()
        page.get_by_label("Name").fill("size")
        page.get_by_label("Value").fill("10 %\n")
        page.get_by_role("button", name="Create").click()
        expect(page.get_by_role("treeitem", name="size")).to_be_visible()
        assert root.get("/app/size", quorum=True).value == "10 %\n"


def test_no_text_of_a_user_changes_the_direction_of_the_page(visit: Visit, users: None, cluster: Cluster) -> None:
    raw, shown = "a\u202eb\u2067c\u200f", r"a\u202eb\u2067c\u200f"
    value = f"{raw} {shown} שלום"
    with cluster.client(username="root", password="r") as root:
        root.set(f"/app/{raw}/{raw}", value)
        root.roles.grant("app", f"/{raw}", read=True)
        page = visit("#/users")
        log_in(page, "root", "r")
        expect(page.get_by_role("button", name="Log out")).to_be_visible()
        page.get_by_role("link", name="Users").click()
        expect(page.get_by_role("main")).to_contain_text(f"/{shown}")
        page.evaluate("hash => location.hash = hash", f"#/keys/app/{raw}")
        switch_on(page)
        expect(page.get_by_role("heading", name=f"New key in /app/{shown}")).to_be_visible()
        page.get_by_role("treeitem", name=f"{shown} {shown}").click()
        expect(page.get_by_label("With escapes")).to_have_text(f"{shown} {shown} שלום")
        assert not re.search("[\u202e\u2067\u200f]", page.locator("body").text_content())

        page.get_by_label("Value").press("Control+End")
        page.keyboard.type("!")
        page.get_by_role("button", name="Save").click()
        expect(page.get_by_role("alert")).to_contain_text("Saved")
        assert root.get(f"/app/{raw}/{raw}", quorum=True).value == f"{value}!"
        root.delete(f"/app/{raw}", recursive=True)


def test_the_administrator_sees_all_users(visit: Visit, users: None) -> None:
    page = visit("#/users")
    expect(page.get_by_role("main")).to_contain_text("Authentication is on")
    expect(page.get_by_role("row", name="ann")).to_have_count(0)
    log_in(page, "root", "r")
    page.get_by_role("link", name="Users").click()
    expect(page.get_by_role("row", name="ann")).to_contain_text("app")


def test_services_with_their_health(visit: Visit, client: Client) -> None:
    entry = {
        "address": "10.0.0.1",
        "port": 80,
        "protocol": "tcp",
        "tags": ["v2"],
        "host": "alpha",
        "health": "critical",
        "health_reason": "<b>refused</b>",
        "health_changed": 1,
    }
    client.set("/services/shop/alpha:shop:80", json.dumps(entry))
    page = visit("#/members")
    expect(page.get_by_role("heading", level=1)).to_have_text("1 service instance not healthy")
    row = page.get_by_role("row", name="shop")
    expect(row).to_contain_text("<b>refused</b>")
    page.get_by_role("link", name="Services").click()
    expect(row).to_contain_text("critical for ")
    expect(row).to_contain_text("10.0.0.1:80")
    expect(row).to_contain_text("critical")
    client.set("/services/shop/alpha:shop:80", json.dumps(entry | {"health": "passing"}))
    expect(row).to_contain_text("passing")


def test_a_hundred_thousand_keys(visit: Visit) -> None:
    """They can be scrolled and searched, and changes still show."""
    with cluster_with_keys(100_000) as cluster, cluster.client() as client:
        cluster.start()
        page = visit("#/keys/many", member=cluster.members[0])
        rows = page.get_by_role("treeitem")
        expect(rows.first).to_be_visible()
        expect(page.get_by_role("main")).to_contain_text("100,000 keys")
        assert rows.count() < 1000
        rows.first.focus()
        page.keyboard.press("End")
        expect(page.get_by_role("treeitem", name="99999 99999")).to_be_focused()
        client.set("/many/99999", "changed")
        expect(page.get_by_role("treeitem", name="99999 changed")).to_be_visible()
        page.get_by_role("searchbox").fill("9999")
        expect(rows).to_have_count(19)
        page.get_by_role("searchbox").fill("9")
        expect(page.get_by_role("main")).to_contain_text("There are more")
