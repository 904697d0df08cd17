"""Runs all examples in the documentation of the client and of `etcdpyctl`.

The examples of a page run one after the other on an empty store. A comment after a `print` is the expected output.
"""

from __future__ import annotations

import contextlib
import io
import os
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from etcdpy.client import EtcdError
from etcdpy.testing import Cluster
from etcdpy.testing.ports import reserved_ports
from tests.support import documentation, etcd_data
from tests.support.cluster import STEADY, catch_up, delete_v2_keys
from tests.support.etcdctl import etcdpyctl
from tests.support.grpc_client import GrpcClient, GrpcError
from tests.support.programs import program

pytestmark = pytest.mark.long

ROOT = Path(__file__).parents[2]
_PRINTED = re.compile(r"^\s*print\(.*\)\s+# (?P<text>.+)$", re.MULTILINE)


def examples(page: str, language: str, *, chapter: str = "", toxiproxy: bool = False) -> str:
    """Those of one chapter or of the whole page. Those that need toxiproxy, or the others."""
    blocks = documentation.examples(page, language, chapter=chapter)
    assert blocks, f"{page} has no such examples"
    return "\n".join(block for block in blocks if ("toxiproxy" in block) is toxiproxy)


@pytest.fixture(scope="module")
def shared() -> Iterator[Cluster]:
    with Cluster(members=3, tls=True, flags=[STEADY, "--bcrypt-cost=4"]) as cluster:
        yield cluster


@pytest.fixture
def cluster(shared: Cluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Cluster:
    """A directory like that of `make run`, with `pki/ca.pem` and `.venv`, and a running cluster without keys of v2."""
    assert shared.ca is not None
    (tmp_path / "pki").mkdir()
    (tmp_path / "pki" / "ca.pem").symlink_to(shared.ca)
    (tmp_path / ".venv").symlink_to(Path(sys.prefix))
    monkeypatch.chdir(tmp_path)
    with shared.client() as etcd:
        delete_v2_keys(etcd)
    catch_up(shared)
    return shared


def run_script(script: str, **variables: str) -> str:
    """Runs a shell script whose commands must all succeed. Returns its output."""
    environment = {name: text for name, text in os.environ.items() if not name.startswith("ETCD")}
    environment |= {"PATH": f"{Path(sys.prefix, 'bin')}:{os.environ['PATH']}", **variables}
    if re.search(r"(^|[ (])etcdctl ", script, re.MULTILINE):  # etcd's own program, as for a reader
        environment["PATH"] = f"{Path(program('etcdctl', '3.5.36')).parent}:{environment['PATH']}"
    ended = subprocess.run(["bash", "-exc", script], capture_output=True, text=True, env=environment, timeout=110)
    assert ended.returncode == 0, ended.stderr
    return ended.stdout


def on_free_ports(text: str, cluster: Cluster) -> str:
    return text.replace("https://127.0.0.1:2379", cluster.endpoints[0])


def run_python(code: str) -> dict[str, Any]:
    """Runs the code and checks what it prints. Returns its variables."""
    output = io.StringIO()
    names: dict[str, Any] = {}
    with contextlib.redirect_stdout(output):
        exec(compile(code, "example", "exec"), names)
    printed = output.getvalue().splitlines()
    for match in _PRINTED.finditer(code):
        assert match["text"] in printed
    return names


@pytest.mark.parametrize("page", ["docs/use/client.md", "docs/use/client-v2.md", "docs/use/transactions.md"])
def test_the_client(cluster: Cluster, page: str) -> None:
    run_python(on_free_ports(examples(page, "python"), cluster))["etcd"].close()


def test_members_that_fail() -> None:
    run_python(examples("docs/use/testing.md", "python"))


def test_the_client_for_v3_on_etcd() -> None:
    with etcd_data.etcd("3.6.5", tls=True) as cluster:
        code = on_free_ports(examples("docs/use/client.md", "python"), cluster)
        run_python(code.replace("pki/ca.pem", str(cluster.ca)))


def test_a_network_that_breaks(needs_toxiproxy: None) -> None:
    run_python(examples("docs/use/testing.md", "python", toxiproxy=True))


def test_the_command(cluster: Cluster) -> None:
    script = on_free_ports(examples("docs/use/etcdpyctl.md", "sh"), cluster)
    # Commands without flags use the ports of `make run`. Here, a variable sets other ones.
    output = run_script(script, ETCDCTL_ENDPOINTS=cluster.endpoints[0], ETCDCTL_CA_FILE="pki/ca.pem")
    assert "only one host does this" in output


@pytest.mark.skipif(shutil.which("curl") is None, reason="no `curl`: apt-get install curl")
def test_the_v3_api(cluster: Cluster) -> None:
    output = run_script(on_free_ports(examples("docs/use/v3.md", "sh"), cluster))
    assert '"events":[{"kv":{"key":"Zm9v"' in output


@pytest.mark.skipif(shutil.which("curl") is None, reason="no `curl`: apt-get install curl")
def test_the_v2_api(cluster: Cluster) -> None:
    output = run_script(on_free_ports(examples("docs/use/v2.md", "sh"), cluster))
    actions = "set get set set compareAndSwap create compareAndDelete set create get delete set set"
    assert re.findall(r'"action":"(\w+)"', output) == actions.split()
    assert '"value":"green"' in output.splitlines()[-1]


@pytest.mark.skipif(shutil.which("curl") is None, reason="no `curl`: apt-get install curl")
def test_transactions_and_documents(cluster: Cluster) -> None:
    output = run_script(on_free_ports(examples("docs/use/transactions.md", "sh"), cluster))
    assert examples("docs/use/transactions.md", "json") in output
    assert ("errorCode" in output, '"debug":true' in output, "/app/database/port" in output) == (False, True, True)


def test_manage_configuration(cluster: Cluster) -> None:
    page = "docs/use/configuration.md"
    load, start, change, *rest = documentation.examples(page, "sh")
    sees = "until grep -qx 'database: {}' log; do sleep 0.1; done\n".format  # as a reader does
    script = [load, start.replace(" &\n", " > log &\ntrap 'kill $!; wait; cat log' EXIT\n"), sees("10.0.0.9"), change]
    script += [sees("10.0.0.10"), *rest]
    output = run_script("".join(script), ETCDCTL_ENDPOINTS=cluster.endpoints[0], ETCDCTL_CA_FILE="pki/ca.pem")
    expected = [*"".join(documentation.examples(page, "text")).splitlines(), '  "version": 1.10', "port: 5432"]
    assert [line for line in expected if line not in output.splitlines()] == []


def test_registered_programs(cluster: Cluster) -> None:
    with reserved_ports(1) as (port,):
        script = examples("docs/services/programs.md", "sh", chapter="Programs").replace("8000", str(port))
        show = ".venv/bin/etcdpyctl service show web"  # a reader types it when the program listens
        script = script.replace(show, f"until {show}; do sleep 0.1; done", 1)
        variables = {"ETCDCTL_ENDPOINTS": ",".join(cluster.endpoints), "ETCDCTL_CA_FILE": "pki/ca.pem"}
        output = run_script(f"{script}\nkill $!", **variables)
    assert f":web:{port}" in output


def test_the_registry_in_python(cluster: Cluster) -> None:
    with reserved_ports(1) as (port,):
        code = on_free_ports(examples("docs/services/programs.md", "python", chapter="Python"), cluster)
        names = run_python(code.replace("8000", str(port)))
    with names["etcd"], names["server"] as server:
        server.shutdown()


@pytest.mark.skipif(shutil.which("dig") is None, reason="no `dig`: apt-get install dnsutils")
def test_dns(cluster: Cluster) -> None:
    with reserved_ports(1) as (port,):
        script = examples("docs/services/dns.md", "sh") + examples("docs/reference/services/dns.md", "sh")
        script = script.replace("8600", str(port)).replace("dig ", "until_answered dig ")
        answered = "until_answered() { until \"$@\" | grep 'ANSWER: 1'; do sleep 0.1; done; }"
        variables = {"ETCDCTL_ENDPOINTS": ",".join(cluster.endpoints), "ETCDCTL_CA_FILE": "pki/ca.pem"}
        run_script(f"{answered}\n{script}\nkill $!", **variables)


@pytest.mark.skipif(shutil.which("curl") is None, reason="no `curl`: apt-get install curl")
def test_the_catalog_and_maintenance(cluster: Cluster) -> None:
    with reserved_ports(1) as (port,):
        script = examples("docs/services/catalog.md", "sh", chapter="Start").replace("8500", str(port))
        script = script.replace("catalog &", f"catalog --listen 127.0.0.1:{port} &").replace(
            "curl ", "until_listed curl "
        )
        listed = 'until_listed() { until "$@" | grep 10.0.0.9; do sleep 0.1; done; }'
        maintenance = examples("docs/services/operations.md", "sh", chapter="Maintenance")
        variables = {"ETCDCTL_ENDPOINTS": ",".join(cluster.endpoints), "ETCDCTL_CA_FILE": "pki/ca.pem"}
        assert '"maintenance": "new disk"' in run_script(f"{listed}\n{script}\nkill $!\n{maintenance}", **variables)


def test_security(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    with Cluster(flags=["--bcrypt-cost=4"]) as cluster, cluster.client() as v2, GrpcClient(cluster.endpoints[0]) as v3:
        script = examples("docs/run/security.md", "sh", chapter="Users and roles")
        run_script(script, ETCDCTL_ENDPOINTS=cluster.endpoints[0])
        with pytest.raises(EtcdError, match="Insufficient credentials"):
            v2.set("/a", "1")
        with pytest.raises(GrpcError, match="user name is empty"):
            v3.call("Put", {"key": b"a"})


def test_renewing_certificates(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    for command in ("init", "issue server infra1 --host 10.0.0.1", "issue peer infra1 --host 10.0.0.1"):
        assert etcdpyctl(f"pki {command}").code == 0
    before = {file: file.read_bytes() for file in Path("pki").iterdir()}
    run_script(examples("docs/run/by-hand.md", "sh", chapter="Renewing certificates"))
    changed = {file.name for file in before if file.read_bytes() != before[file]}
    assert changed == {"server-infra1.pem", "peer-infra1.pem"}


def test_the_cure_for_a_full_store() -> None:
    put = {"key": b"a", "value": bytes(100_000)}
    with Cluster(flags=["--quota-backend-bytes=1000000"]) as cluster, GrpcClient(cluster.endpoints[0]) as client:
        with pytest.raises(GrpcError, match="database space exceeded"):
            [client.call("Put", put) for _ in range(20)]
        script = examples("docs/run/monitoring.md", "sh", chapter="Find the cause")
        assert re.search(r"(?s) Put .* 100% .* a\n", run_script(script, ETCDCTL_ENDPOINTS=cluster.endpoints[0]))
        client.call("DeleteRange", {"key": b"a"})
        script = examples("docs/troubleshooting.md", "sh", chapter="Space and speed")
        run_script(script, ETCDCTL_ENDPOINTS=cluster.endpoints[0])
        assert client.call("Put", put)


def test_operations(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The chapters that tests/docker/test_operations.py leaves out. The page contains example ids."""
    monkeypatch.chdir(tmp_path)
    add, remove = documentation.examples("docs/run/by-hand.md", "sh", chapter="Moving to other machines")
    (update,) = documentation.examples("docs/run/by-hand.md", "sh", chapter="Changing URLs")
    with Cluster(members=3, flags=[STEADY]) as cluster, cluster.client() as etcd, reserved_ports(2) as ports:
        urls = [f"https://127.0.0.1:{port}" for port in ports]
        for block, url in ((add, urls[0]), (update, urls[1]), (remove, "")):
            id_ = next((member.id for member in etcd.members() if not member.name), "")  # the added member
            script = re.sub(r"https://10\S+", url, block).replace("8211f1d0f64f3269", id_)
            run_script(script, ETCDCTL_ENDPOINTS=",".join(cluster.endpoints))
            catch_up(cluster)
            assert [one for one in urls if one in str(etcd.members())] == ([url] if url else [])
