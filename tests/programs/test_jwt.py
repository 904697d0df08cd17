"""etcd and etcdpy accept each other's JWTs."""

from contextlib import ExitStack, contextmanager

import pytest

from etcdpy.server.config.token_options import SIGN_METHODS
from etcdpy.testing.cluster import PROGRAM
from tests.support.cluster import Cluster
from tests.support.grpc_client import GrpcClient, GrpcError
from tests.support.jwt_keys import write_keys
from tests.support.programs import program

ROOT = {"name": "root", "password": "secret"}


def call(url, name, request=None, token=None):
    with GrpcClient(url, token) as client:
        return client.call(name, request)


@contextmanager
def with_root(command, options):
    """Yields the URL of a member with authentication."""
    with Cluster(1, program=[*command, f"--auth-token=jwt,{options}", "--bcrypt-cost=4"]) as cluster:
        url = cluster.members[0].endpoint
        call(url, "UserAdd", ROOT)
        call(url, "UserGrantRole", {"user": "root", "role": "root"})
        call(url, "AuthEnable")
        yield url


@pytest.mark.parametrize("method", SIGN_METHODS)
def test_tokens_work_in_both_directions(method, tmp_path):
    etcd = [program("etcd", "3.6.5" if method == "EdDSA" else "3.5.36")]
    options = f"sign-method={method},priv-key={write_keys(tmp_path, method)[0]}"
    with ExitStack() as stack:
        urls = [stack.enter_context(with_root(command, options)) for command in (etcd, PROGRAM)]
        for signer, verifier in (urls, urls[::-1]):
            token = call(signer, "Authenticate", ROOT)["token"]
            assert call(verifier, "Put", {"key": b"a"}, token)["header"]["revision"] == 2
            call(verifier, "RoleAdd", {"name": "one"}, token)
            with pytest.raises(GrpcError, match="revision of auth store is old"):
                call(verifier, "Put", {"key": b"a"}, token)
            call(signer, "RoleAdd", {"name": "one"}, token)
            for url in urls:
                call(url, "RoleDelete", {"role": "one"}, token)


def test_with_only_the_public_key_a_member_accepts_tokens_and_no_password(tmp_path):
    private, public = write_keys(tmp_path, "RS256")
    with (
        with_root([program("etcd", "3.5.36")], f"sign-method=RS256,priv-key={private}") as signer,
        with_root(PROGRAM, f"sign-method=RS256,pub-key={public}") as verifier,
    ):
        assert call(verifier, "Put", {"key": b"a"}, call(signer, "Authenticate", ROOT)["token"])
        with pytest.raises(GrpcError, match="authentication failed"):
            call(verifier, "Authenticate", ROOT)
