"""Traefik reads its routes from v3's keys, and follows their changes."""

import http.client
import subprocess

from tests.support.cluster import HOST, Cluster, eventually, reserved_ports
from tests.support.programs import program
from tests.support.v3 import call


def status(port, path):
    connection = http.client.HTTPConnection(HOST, port, timeout=10)
    try:
        connection.request("GET", path)
        return connection.getresponse().status
    except OSError:
        return None
    finally:
        connection.close()


def test_traefik_follows_its_keys():
    traefik = program("traefik")
    with Cluster(3) as cluster, reserved_ports(1) as (port,):

        def put(key, value):
            call(cluster.leader, "kv/put", {"key": f"traefik/http/{key}", "value": value})

        put("services/store/loadbalancer/servers/0/url", cluster.endpoints[0])
        put("routers/one/service", "store")
        put("routers/one/rule", "Path(`/version`)")
        flags = ["--global.checknewversion=false", "--global.sendanonymoususage=false"]
        flags += [f"--entrypoints.web.address={HOST}:{port}", "--providers.providersthrottleduration=10ms"]
        flags += [f"--providers.etcd.endpoints={','.join(f'{HOST}:{member.port}' for member in cluster.members)}"]
        with subprocess.Popen([traefik, *flags], stdout=subprocess.DEVNULL) as process:
            try:
                eventually(lambda: status(port, "/version") == 200, "first route")
                assert status(port, "/health") == 404
                put("routers/one/rule", "Path(`/health`)")
                eventually(lambda: status(port, "/health") == 200, "changed route")
            finally:
                process.kill()
