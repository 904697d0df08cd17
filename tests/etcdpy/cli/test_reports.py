"""`etcdpyctl v3 du` and `etcdpyctl clients`."""

import json

from etcdpy.testing import Cluster
from tests.support.etcdctl import etcdpyctl
from tests.support.ports import free_port


def test_du_explains_the_size_and_keys_stay_text(cluster, etcd):
    with cluster.client_v3() as v3:
        for key in [b"/app/hot"] * 5 + [b"/\x1b[2J\xff\n"]:
            v3.put(key, bytes(10_000))
        size = v3.call("Maintenance.Status")["dbSize"]
    rows = json.loads(etcdpyctl("v3 du -w json").output)
    assert rows[0] == {"prefix": "/app/", "keys": 1, "bytes": 10_308, "history_bytes": 40_680}
    assert sum(row["bytes"] + row["history_bytes"] for row in rows) == size
    lines = etcdpyctl(f"v3 du / --depth 2 --endpoints 127.0.0.1:{free_port()},{cluster.endpoints[0]}").output.split(
        "\n"
    )
    assert [line.split()[-1] for line in lines[:3]] == ["PREFIX", "/app/hot", r"/\x1b[2J\xff\n"]
    assert "etcdpyctl v3 compact 7" in lines[-2]
    assert etcdpyctl("v3 du none -w json").output == "[]\n"
    assert "'--depth': '-1'" in etcdpyctl("v3 du --depth -1").errors
    assert etcdpyctl("v3 del /app/hot").code == etcdpyctl("v3 compact 8 --physical").code == 0
    assert "compact again" in etcdpyctl("v3 du").output


def test_root_gets_reports_at_both_kinds_of_urls_without_v2():
    http = f"http://127.0.0.1:{free_port()}"
    flags = ["--bcrypt-cost=4", "--enable-v2=false", f"--listen-client-http-urls={http}"]
    with Cluster(1, flags=flags) as cluster, cluster.client_v3() as v3:
        v3.call("Auth.UserAdd", name="root", password="secret")
        v3.call("Auth.UserGrantRole", user="root", role="root")
        v3.call("Auth.AuthEnable")
        for url in (http, cluster.endpoints[0]):
            for command in ("v3 du", "clients"):
                assert "--user root" in etcdpyctl(f"{command} --endpoints {url}").errors
                assert etcdpyctl(f"{command} --endpoints {url} --user root:secret").code == 0
        assert " etcdpyctl/" in etcdpyctl(f"clients --endpoints {http} --user root:secret").output
