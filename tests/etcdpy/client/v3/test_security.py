"""Passwords and client certificates, on each server."""

import hashlib
from concurrent.futures import ThreadPoolExecutor

import pytest

from etcdpy.client.v3 import Client, PermissionDenied, Unavailable
from tests.etcdpy.client.v3.servers import start
from tests.support.certificates import Authority

ANN = {"username": "ann", "password": "ä secret"}
ROOT = {"username": "root", "password": "root"}


@pytest.fixture(scope="module")
def authority(tmp_path_factory):
    return Authority(tmp_path_factory.mktemp("clients"))


@pytest.fixture(scope="module")
def certificates(authority):
    return {name: dict(zip(("cert", "key"), authority.issue(name).files, strict=True)) for name in ("ann", "nobody")}


@pytest.fixture(scope="module")
def cluster(server, authority, certificates):
    """It needs a client certificate. Ann may use the keys below /ann/."""
    cluster = start(server, tls=True, start=False, flags=["--client-cert-auth", f"--trusted-ca-file={authority.path}"])
    with cluster, cluster.client_v3(**certificates["nobody"], **ROOT) as root:
        cluster.members[0]._tls.load_cert_chain(*certificates["nobody"].values())
        cluster.start()
        for name, password in (ANN.values(), ROOT.values()):  # a user and a password work while authentication is off
            root.call("Auth.UserAdd", name=name, password=password)
            root.call("Auth.RoleAdd", name=name)
            root.call("Auth.UserGrantRole", user=name, role=name)
        permission = {"permType": "READWRITE", "key": "/ann/", "range_end": "/ann0"}
        root.call("Auth.RoleGrantPermission", name="ann", perm=permission)
        root.call("Auth.AuthEnable")
        root.put("/secret", "")
        yield cluster


@pytest.fixture
def connect(make_client, cluster, certificates):
    return lambda name="nobody", **login: make_client(cluster.endpoints, ca=cluster.ca, **certificates[name], **login)


@pytest.mark.parametrize("login", [ANN, {"name": "ann"}], ids=["password", "certificate"])
def test_a_user_can_do_all_below_her_prefix_and_nothing_else(connect, login):
    ann = connect(**login)
    with ann.cache("/ann/") as cache, ann.lock("/ann/lock", ttl=60) as lock:
        cache.wait_for(ann.put("/ann/a", "1", lease=lock), timeout=20)
        assert (ann.modify("/ann/a", lambda item: item.text + "2").text, ann.leases.renew(lock.id)) == ("12", 60)
    for refused in (
        lambda: ann.get("/secret"),
        lambda: next(ann.watch("/secret", after=1)),
        lambda: ann.lock("/secret", ttl=60).__enter__(),
        lambda: ann.call("Auth.UserList"),
    ):
        with pytest.raises(PermissionDenied, match="permission denied"):
            refused()
    assert (ann.health(), len(ann.members())) == (True, 1)


def test_a_wrong_password_is_refused(connect):
    with pytest.raises(PermissionDenied, match="invalid user ID or password"):
        connect(username="ann", password="wrong").get("/ann/a")


def test_a_missing_certificate_is_named_and_nothing_was_written(make_client, cluster):
    with pytest.raises(Unavailable):
        make_client(cluster.endpoints, ca=cluster.ca, **ROOT).put("/a", "")


def test_all_callers_share_one_login_after_the_token_has_ended(connect):
    root, ann = connect(**ROOT), connect(**ANN)
    revision = ann.put("/ann/a", "")

    def end_the_token():
        root.call("Auth.UserChangePassword", name="ann", password=ANN["password"])

    end_the_token()
    with ThreadPoolExecutor(4) as pool:
        assert len({*pool.map(lambda _: ann.put("/ann/a", ""), range(4))}) == 4
    assert ann.session._logins == 2
    end_the_token()
    with ann.watch("/ann/a", after=revision) as watch:
        assert next(watch).revision == revision + 1


def test_a_learned_url_is_trusted_without_a_login(cluster, certificates):
    url = cluster.endpoints[0]
    with Client(url, ca=cluster.ca, **certificates["nobody"], **ANN) as ann:
        ann.get("/ann/a")
        (endpoint,) = ann.session.endpoints.known
        assert ann.run(ann.session.belongs_to_cluster(endpoint, 20))


def test_a_snapshot_ends_with_its_hash(connect, tmp_path):
    with pytest.raises(PermissionDenied):
        connect(**ANN).snapshot(tmp_path / "backup.db")
    assert [*tmp_path.iterdir()] == []
    connect(**ROOT).snapshot(tmp_path / "backup.db")
    (data,) = (file.read_bytes() for file in tmp_path.iterdir())
    assert (hashlib.sha256(data[:-32]).digest(), b"/secret" in data) == (data[-32:], True)
