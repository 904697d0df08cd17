"""The catalog responds as Consul does."""

import asyncio
import json
import re
import weakref
from dataclasses import replace

import pytest
from aiohttp.test_utils import TestClient, TestServer

from etcdpy.registry.consul import api, state
from etcdpy.registry.consul.api import Api
from etcdpy.registry.consul.documents import node_id
from etcdpy.registry.consul.hosts import Claim, claims_directories
from etcdpy.registry.consul.state import State
from etcdpy.registry.instance import Instance
from etcdpy.registry.loading import Loader
from tests.support.cluster import eventually
from tests.support.waiting import until

A = Instance("web", "h:a:80", "10.0.0.1", 80, "tcp", ["V1", "b"], {"zone": "east", "own": "x"}, host="one")
A = replace(A, unpublished=("own",))
B = Instance("web", "b", "fd00::2", 81, "udp", ["v2", "b"], health="critical", maintenance="new disk")
DB = Instance("db", "b", "10.0.0.1", 5432, host="one")


class Catalog:
    def __init__(self):
        self.state = State()
        self.loader = Loader(self.state, {})

    def put(self, *instances):
        for one in instances:
            self.state.put(f"{one.name}/{one.id}", one)

    def run(self, scenario):
        async def main():
            async with TestClient(TestServer(Api(self.state, self.loader).application())) as self.client:
                return await scenario()

        return asyncio.run(main())

    async def get(self, target, method="GET", **options):
        """The status, the index, and the JSON or the text."""
        async with self.client.request(method, f"/v1/{target}", **options) as response:
            self.headers = response.headers
            body = await response.json() if response.status == 200 else await response.text()
            return response.status, int(response.headers.get("X-Consul-Index", 0)), body

    def ask(self, target, method="GET", **options):
        return self.run(lambda: self.get(target, method, **options))

    async def blocked(self, target):
        waiting = self.state.waiting
        index = (await self.get(target))[1]
        task = asyncio.create_task(self.get(f"{target}?index={index}"))
        await until(lambda: self.state.waiting > waiting)
        return index, task


@pytest.fixture
def catalog():
    catalog = Catalog()
    catalog.put(A, B, DB)
    catalog.state.is_complete = True
    return catalog


def test_the_fields_of_an_instance(catalog):
    first, second = catalog.ask("health/service/WEB")[2]
    assert (catalog.headers["X-Consul-KnownLeader"], catalog.headers["X-Consul-LastContact"]) == ("true", "0")
    assert first["Node"].items() >= {"Node": "one", "Address": "10.0.0.1", "Datacenter": "dc1", "Meta": {}}.items()
    service = {"ID": "h:a:80", "Service": "web", "Port": 80, "Tags": ["V1", "b"], "Meta": {"zone": "east"}}
    assert first["Service"].items() >= service.items()
    assert first["Node"]["ID"] != second["Node"]["ID"]
    assert (second["Node"]["Node"], second["Service"]["Meta"]) == ("fd00::2", {"protocol": "udp"})
    (check,) = second["Checks"]
    assert check.items() >= {"Status": "critical", "Output": "new disk", "ServiceID": "b", "Node": "fd00::2"}.items()
    flat = {"Node": "one", "NodeMeta": {}, "ServiceName": "web", "ServicePort": 80, "ServiceMeta": {"zone": "east"}}
    assert catalog.ask("catalog/service/web")[2][0].items() >= flat.items()


@pytest.mark.parametrize(
    ("target", "expected"),
    [
        ("catalog/services?stale=&cached=&dc=dc1&token=x&other=1", {"db": [], "web": ["V1", "b", "v2"]}),
        ('catalog/services?filter=ServiceTags contains "v2"', {"web": ["b", "v2"]}),
        ("catalog/services?node-meta=a:b", {}),
        ("catalog/datacenters", ["dc1"]),
        ("catalog/node/nowhere", None),
        ("health/service/nothing", []),
    ],
)
def test_bodies(catalog, target, expected):
    assert catalog.ask(target)[::2] == (200, expected)


@pytest.mark.parametrize(
    ("target", "count"),
    [
        *(("health/service/web?" + query, 1) for query in ("passing", "passing=True", "tag=v1&tag=B", "tag=v2")),
        *(("health/service/web?" + query, 2) for query in ("passing=false", "tag=b", "consistent")),
        ("health/service/web?tag=v1&tag=v2", 0),
        ("catalog/service/web?passing", 2),
        ("health/checks/web", 2),
        ("health/state/any", 3),
        ("health/state/critical", 1),
        ("health/node/ONE", 2),
        ("catalog/nodes", 2),
        ("status/peers", 1),
    ],
)
def test_selections(catalog, target, count):
    assert len(catalog.ask(target)[2]) == count


@pytest.mark.parametrize(
    ("expression", "ports"),
    [
        ("Service.Meta.zone==east", [80]),
        ('Service.Meta["zone"] != `east`', [81]),
        ('"b" in Service.Tags and not (Service.Port == 80 or Node.Node == x)', [81]),
        ("v2 not in Service.Tags or zone in Service.Meta and Service.Port == 81", [80]),
        ("Service.Meta.zone is empty", [81]),
        ("Checks.Status == passing", [80]),
        ('Service.ID not contains "\\u003a"', [81]),
        ("Service.Meta.own == x", []),
    ],
)
def test_filters(catalog, expression, ports):
    found = catalog.ask("health/service/web", params={"filter": expression})[2]
    assert [one["Service"]["Port"] for one in found] == ports


@pytest.mark.parametrize(
    "expression",
    ["Service.No == 1", "Service.ID", "Service.ID = a", '"a', "(Service.ID == a", "Service.ID matches a", "(" * 999],
)
def test_a_filter_that_can_t_be_applied_is_refused_at_once(catalog, expression):
    status, _, text = catalog.ask("health/service/nothing", params={"filter": expression, "index": 2**62})
    assert (status, text.startswith("filter ")) == (500, True)


@pytest.mark.parametrize(
    ("method", "target", "status"),
    [
        *(("GET", f"health/service/web?{query}", 400) for query in ("passing=x", "index=-1", "wait=5", "ns=a")),
        ("GET", "health/service/web?stale&consistent", 400),
        ("GET", "health/service/", 400),
        ("GET", "catalog/services?dc=dc2", 500),
        ("GET", "nothing", 404),
        ("GET", "kv/fabio/config?index=1&wait=1ms", 404),
        *(("PUT", target, 405) for target in ("catalog/register", "agent/service/register", "kv/a")),
        ("DELETE", "catalog/services", 405),
    ],
)
def test_errors(catalog, method, target, status):
    assert catalog.ask(target, method)[0] == status


def test_nodes_and_the_agent(catalog):
    catalog.put(replace(DB, name="cache"))
    assert catalog.ask("catalog/node/one")[2]["Services"].keys() == {"h:a:80", "b", "cache:b"}
    assert catalog.ask("agent/self")[2]["Config"]["Datacenter"] == "dc1"
    assert catalog.ask("status/leader")[2].startswith("127.0.0.1:")


@pytest.mark.parametrize("path", ["catalog/node", "catalog/node-services", "health/node"])
def test_a_node_is_found_by_its_id_or_a_unique_prefix_of_it(catalog, path):
    id = catalog.ask("catalog/node/one")[2]["Node"]["ID"]
    expected, nothing = catalog.ask(f"{path}/one")[2], catalog.ask(f"{path}/nowhere")[2]
    assert expected != nothing
    assert [catalog.ask(f"{path}/{one}")[2] for one in (id, id.upper(), id[:11], id[:1])] == [*[expected] * 3, nothing]
    similar = next(name for name in map(str, range(9999)) if node_id(name)[:2] == id[:2])
    catalog.put(replace(DB, id="c", host=similar), replace(DB, id="d", host=id[:8]))
    assert catalog.ask(f"{path}/{id[:2]}")[2] == nothing
    assert catalog.ask(f"{path}/{id[:8]}")[2] not in (expected, nothing), "a name wins"


def test_a_node_has_the_address_of_the_host_also_beside_entries_without_a_claim(catalog):
    catalog.put(replace(DB, id="inner", address="172.17.0.2"))
    catalog.state.put("claims", frozenset({Claim("db/inner", "172.17.0.2:5432", "10.0.0.7")}))
    assert catalog.ask("catalog/node/one")[2]["Node"]["Address"] == "10.0.0.7"
    assert catalog.ask("catalog/nodes")[2][1]["Address"] == "10.0.0.7"


def test_claims_count_only_below_their_prefix():
    value = json.dumps({"host": "10.0.0.7", "/a/web/1": "172.17.0.2:80", "/ab/web/1": "172.17.0.2:80"})
    found = claims_directories(["/a/"])["/a/_registrars"](["daemon"], value)
    assert found == {Claim("/a/web/1", "172.17.0.2:80", "10.0.0.7")}


def test_lua_can_send_back_each_index(catalog):
    _, index, body = catalog.ask("health/service/web")
    indexes = [index, *map(int, re.findall(r'Index": (\d+)', json.dumps(body))), catalog.ask("health/service/no")[1]]
    assert [f"{one:.14g}" for one in indexes] == [str(one) for one in indexes]


@pytest.mark.parametrize("path", ["catalog/services", "health/service/web", "kv/a"])
@pytest.mark.parametrize("index", ["1798306377691700", "1.7983063776917e%2B15", "1.7983063776917e+15"])
def test_an_index_of_0_3_0_gets_a_response_at_once(catalog, path, index):
    response = catalog.run(lambda: asyncio.wait_for(catalog.get(f"{path}?index={index}"), 5))
    assert response == catalog.ask(path)


def test_a_change_wakes_a_reader_and_raises_the_index_also_after_the_clock_went_back(catalog, monkeypatch):
    async def scenario():
        before = catalog.state.index()
        reader = asyncio.create_task(catalog.get(f"health/service/db?index={before + 10**9}"))
        await until(lambda: catalog.state.waiting == 1)
        monkeypatch.setattr(state, "_clock", lambda: 1)
        catalog.put(replace(DB, port=1))
        assert (await asyncio.wait_for(reader, 5))[1] > before

    catalog.run(scenario)


def test_only_a_change_of_its_result_wakes_a_blocking_query(catalog):
    async def scenario():
        (index, of_db), (_, of_new) = [await catalog.blocked(f"health/service/{name}") for name in ("db", "new")]
        before = (await catalog.get("health/state/any"))[2]
        _, of_all = await catalog.blocked("health/state/any")
        catalog.put(DB, replace(A, port=8080))
        assert (await of_all)[2] != before, "Traefik compares the body"
        assert (await catalog.get(f"health/service/db?index={index}&wait=1ms"))[1] == index
        assert (await catalog.get(f"health/service/db?index={index - 1}"))[1] == index
        assert catalog.state.waiting == 2
        catalog.state.put("db/b", None)
        _, later, body = await of_db
        assert (later > index, body) == (True, [])
        catalog.put(replace(A, name="NEW"))
        assert len((await of_new)[2]) == 1

    catalog.run(scenario)


def test_the_index_grows_across_restarts_and_forgotten_services(catalog, monkeypatch):
    monkeypatch.setattr(state, "REMEMBERED", 2)
    index = catalog.state.index("db")
    for name in ("db", *"abcde"):
        catalog.put(replace(DB, name=name))
        catalog.state.put(f"{name}/b", None)
    assert catalog.state.index("db") > index
    eventually(lambda: State().index("web") > catalog.state.index(), "higher index")


def test_many_readers_cost_one_encoding(catalog, monkeypatch):
    catalog.put(*(replace(DB, id=str(number)) for number in range(100)))
    calls = []
    monkeypatch.setattr(api, "_encoded", lambda *given, real=api._encoded: calls.append(1) or real(*given))

    async def scenario():
        index = catalog.state.index()
        readers = [asyncio.create_task(catalog.get(f"health/state/any?index={index}")) for _ in range(20)]
        await until(lambda: catalog.state.waiting == 20)
        catalog.put(replace(A, port=1))
        assert len({json.dumps(one) for one in await asyncio.gather(*readers)}) == len(calls) == 1
        assert catalog.headers["Content-Encoding"] == "gzip"
        await catalog.get("health/state/any", headers={"Accept-Encoding": "gzip;q=0"})
        assert "Content-Encoding" not in catalog.headers

    catalog.run(scenario)


def test_without_a_copy_there_is_an_error_instead_of_an_empty_list(monkeypatch):
    monkeypatch.setattr(api, "FIRST_COPY_SECONDS", 0)
    assert Catalog().ask("catalog/services") == (503, 0, "the registry has not been read yet")


def test_bodies_that_nobody_asks_for_again_are_freed(catalog, monkeypatch):
    async def scenario():
        for number in range(20):
            await catalog.get(f"health/service/job-{number}")
            clock.append(clock[-1] + 10)
        return len(bodies)

    def noted(*arguments, make=api.Body):
        bodies.add(body := make(*arguments))
        return body

    clock, bodies = [0], weakref.WeakSet()
    monkeypatch.setattr(api, "Body", noted)
    monkeypatch.setattr(api, "monotonic", lambda: clock[-1])
    assert 1 <= catalog.run(scenario) <= 7
