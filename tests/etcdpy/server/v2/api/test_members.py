"""`/v2/members` and the other lists of members. The expected responses are those of etcd 3.4.23."""

from __future__ import annotations

import json

import pytest

from cluster.errors import RequestTimeout
from cluster.members.membership import Member
from etcdpy.base.golang.json_values import JsonError
from etcdpy.base.golang.url import UrlError
from etcdpy.server.v2.api.members import parse_peer_urls
from tests.support.headers import CLUSTER, JSON, NOSNIFF, TEXT, own_headers
from tests.support.http_fakes import Api, run

MEMBER = (
    '{"id":"2e1259d415f2a040","name":"default","peerURLs":["http://127.0.0.1:2380"],'
    '"clientURLs":["http://127.0.0.1:2379"]}'
)


def test_members() -> None:
    async def scenario(api: Api) -> None:
        answer = await api.ask("GET", "/v2/members")
        assert answer.body.decode() == f'{{"members":[{MEMBER}]}}\n'
        assert own_headers(answer) == [JSON, CLUSTER]
        assert (await api.ask("GET", "/v2/members/")).body == answer.body
        assert (await api.ask("GET", "/v2/members/leader")).body.decode() == f"{MEMBER}\n"
        for target in ("/v2/members/leader/", "/v2/members/xx", "/v2/members/xx/yy"):
            answer = await api.ask("GET", target)
            assert (answer.status, answer.body) == (404, b'{"message":"Not found"}')
        api.node.status = api.node.status._replace(lead=0)
        answer = await api.ask("GET", "/v2/members/leader")
        assert (answer.status, answer.body) == (503, b'{"message":"During election"}')

    run(scenario)


OWN = "/v2/members/2e1259d415f2a040"
OTHER = "/v2/members/2E1259D415f2a041"
NEW = '{"peerURLs":["http://127.0.0.1:1"]}'
TAKEN = '{"peerURLs":["http://127.0.0.1:2380"]}'
MEMBER_REFUSALS = [
    ("POST", "/v2/members", NEW, "Application/JSON", 415, "Bad Content-Type Application/JSON, accept application/json"),
    ("POST", "/v2/members/xx", NEW, None, 415, "Bad Content-Type , accept application/json"),
    ("PUT", OWN, NEW, "<x>;y", 415, "Bad Content-Type <x>, accept application/json"),
    ("POST", "/v2/members", "", "application/json", 400, "unexpected end of JSON input"),
    ("POST", "/v2/members", "{}", "application/json", 400, "no valid URLs given"),
    ("POST", "/v2/members", TAKEN, "APPLICATION/json ; x", 409, "membership: peerURL exists"),
    ("PUT", OTHER, "{}", "application/json", 400, "no valid URLs given"),
    ("PUT", OTHER, TAKEN, "application/json", 404, "No such member: 2e1259d415f2a041"),
    ("PUT", "/v2/members/zz", "", None, 404, "No such member: zz"),
    ("DELETE", "/v2/members/zz/", None, None, 404, "No such member: zz/"),
    ("DELETE", "/v2/members/a/b", None, None, 404, "No such member: a/b"),
    ("DELETE", "/v2/members/0001", None, None, 404, "No such member: 1"),
    ("DELETE", "/v2/members/11111111111111111", None, None, 404, "No such member: 11111111111111111"),
    ("DELETE", "/v2/members/+1", None, None, 404, "No such member: +1"),
    ("DELETE", "/v2/members/%ff<", None, None, 404, "No such member: \ufffd<"),
    ("DELETE", OWN, None, None, 500, "Internal Server Error"),
]


@pytest.mark.parametrize(("method", "target", "body", "content_type", "status", "message"), MEMBER_REFUSALS)
def test_refused_member_changes(
    method: str, target: str, body: str | None, content_type: str | None, status: int, message: str
) -> None:
    async def scenario(api: Api) -> None:
        answer = await api.ask(method, target, body, content_type=content_type)
        assert (answer.status, json.loads(answer.body)) == (status, {"message": message})
        assert own_headers(answer) == [JSON, CLUSTER]
        assert not answer.body.endswith(b"\n")

    run(scenario)


@pytest.mark.parametrize(("method", "target"), [("PUT", "/v2/members"), ("DELETE", "/v2/members/")])
def test_member_changes_without_an_id(method: str, target: str) -> None:
    async def scenario(api: Api) -> None:
        answer = await api.ask(method, target)
        assert (answer.status, answer.body) == (405, b"Method Not Allowed\n")
        assert own_headers(answer) == [TEXT, NOSNIFF, CLUSTER]

    run(scenario)


def test_member_changes() -> None:
    async def scenario(api: Api) -> None:
        answer = await api.ask("POST", "/v2/members", NEW, content_type="application/json")
        added = json.loads(answer.body)
        assert answer.status == 201
        assert answer.body.endswith(b"}\n")
        assert (added["name"], added["peerURLs"], added["clientURLs"]) == ("", ["http://127.0.0.1:1"], [])
        listed = json.loads((await api.ask("GET", "/v2/members")).body)["members"]
        assert [member["id"] for member in listed] == [added["id"], "2e1259d415f2a040"]
        own = f"/v2/members/{added['id']}"
        moved = '{"peerURLs":["http://127.0.0.1:3","http://127.0.0.1:2"]}'
        answer = await api.ask("PUT", own, moved, content_type="application/json")
        assert (answer.status, answer.body, answer.header("Content-Length")) == (204, b"", None)
        changed = api.node.membership.get(int(added["id"], 16))
        assert changed is not None
        assert changed.peer_urls == ("http://127.0.0.1:2", "http://127.0.0.1:3")
        assert (await api.ask("DELETE", own)).status == 204
        answer = await api.ask("DELETE", own)
        assert (answer.status, json.loads(answer.body)["message"]) == (
            410,
            f"Member permanently removed: {added['id']}",
        )

    run(scenario)


def test_a_member_change_without_a_result() -> None:
    async def scenario(api: Api) -> None:
        api.node.failure = RequestTimeout()
        assert (await api.ask("POST", "/v2/members", NEW, content_type="application/json")).status == 500

    run(scenario)


def test_peer_port() -> None:
    async def scenario(api: Api) -> None:
        answer = await api.ask_peer("GET", "/members")
        assert answer.body == (
            b'[{"id":3319814642761637952,"peerURLs":["http://127.0.0.1:2380"],"name":"default",'
            b'"clientURLs":["http://127.0.0.1:2379"]}]\n'
        )
        assert [item for item in answer.headers if item[0] not in ("Date", "Content-Length", "Connection")] == [
            JSON,
            CLUSTER,
        ]
        assert (await api.ask_peer("GET", "/version")).status == 200
        assert (await api.ask_peer("OPTIONS", "/members")).header("Allow") == "GET"
        assert (await api.ask_peer("GET", "/members/")).status == 404
        assert (await api.ask_peer("GET", "/v2/keys")).status == 404
        assert (await api.ask_peer("GET", "//members")).header("Location") == "/members"

    run(scenario)


def test_machines_and_version() -> None:
    async def scenario(api: Api) -> None:
        other = Member(1, "", ("http://0:1",), ("http://0:3", "http://0:2"))
        api.node.membership._members[1] = other
        answer = await api.ask("GET", "/v2/machines")
        assert answer.body == b"http://0:2, http://0:3, http://127.0.0.1:2379"
        assert own_headers(answer) == [TEXT]
        answer = await api.ask("GET", "/version")
        assert answer.body == b'{"etcdserver":"3.7.5","etcdcluster":"3.5.0","storage":"3.5.0"}'
        assert own_headers(answer) == [JSON]

    run(scenario)


GO_TYPE = r'struct { PeerURLs []string "json:\"peerURLs\"" }'
PEER_URLS = [
    ("[]", f"json: cannot unmarshal array into Go value of type {GO_TYPE}"),
    ('"x"', f"json: cannot unmarshal string into Go value of type {GO_TYPE}"),
    ("1", f"json: cannot unmarshal number into Go value of type {GO_TYPE}"),
    ("true", f"json: cannot unmarshal bool into Go value of type {GO_TYPE}"),
    ('{"peerURLs":"x"}', "json: cannot unmarshal string into Go struct field .peerURLs of type []string"),
    ('{"peerURLs":{"a":1}}', "json: cannot unmarshal object into Go struct field .peerURLs of type []string"),
    ('{"peerURLs":true}', "json: cannot unmarshal bool into Go struct field .peerURLs of type []string"),
    ('{"peerURLs":1.5}', "json: cannot unmarshal number into Go struct field .peerURLs of type []string"),
    ('{"peerURLs":[1]}', "json: cannot unmarshal number into Go struct field .peerURLs of type string"),
    ('{"peerURLs":[[]]}', "json: cannot unmarshal array into Go struct field .peerURLs of type string"),
]


@pytest.mark.parametrize(("text", "message"), PEER_URLS)
def test_peer_urls_of_the_wrong_type(text: str, message: str) -> None:
    with pytest.raises(JsonError) as caught:
        parse_peer_urls(text.encode())
    assert str(caught.value) == message


@pytest.mark.parametrize("text", ["null", "{}", '{"peerURLs":null}', '{"peerURLs":[]}'])
def test_no_peer_urls(text: str) -> None:
    with pytest.raises(UrlError, match="no valid URLs given"):
        parse_peer_urls(text.encode())


@pytest.mark.parametrize("name", ["peerURLs", "PEERURLS"])
def test_peer_urls(name: str) -> None:
    body = f'{{"{name}":[" http://b:1","HTTP://a:2"]}}'
    assert parse_peer_urls(body.encode()) == ["http://a:2", "http://b:1"]


def test_only_the_last_list_of_peer_urls_counts() -> None:
    assert parse_peer_urls(b'{"peerURLs":["http://a:1"],"peerURLs":["http://b:1"]}') == ["http://b:1"]
    with pytest.raises(UrlError, match="no valid URLs given"):
        parse_peer_urls(b'{"peerURLs":["http://a:1"],"peerURLs":null}')


def test_a_peer_url_needs_a_port_that_others_can_use() -> None:
    with pytest.raises(UrlError, match="port from 1"):
        parse_peer_urls(b'{"peerURLs":["http://a:0"]}')


def test_an_id_has_at_most_64_bits_but_any_number_of_zeros() -> None:
    async def scenario(api: Api) -> None:
        for text, shown in (("1" + "0" * 16, "1" + "0" * 16), ("0" * 20 + "7", "7"), ("0", "0")):
            answer = await api.ask("DELETE", f"/v2/members/{text}")
            assert (answer.status, json.loads(answer.body)["message"]) == (404, f"No such member: {shown}")

    run(scenario)


def test_a_new_member_is_shown_with_the_id_of_its_cluster() -> None:
    async def scenario(api: Api) -> None:
        answer = await api.ask("POST", "/v2/members", NEW, content_type="application/json")
        assert (answer.status, own_headers(answer)) == (201, [JSON, CLUSTER])

    run(scenario)


def test_only_a_cluster_on_unix_sockets_takes_another_one() -> None:
    body = b'{"peerURLs":["unix://b:1"]}'
    assert parse_peer_urls(body, ["unix://a:1"]) == ["unix://b:1"]
    with pytest.raises(UrlError, match="unix sockets are not supported"):
        parse_peer_urls(body, ["http://a:1"])
