"""Each command connects with the settings that the user gives."""

from __future__ import annotations

import ssl
from pathlib import Path

import pytest

from etcdpy.cli.clients import async_client_of, client_of
from etcdpy.cli.etcdctl.connection import Connection, Target
from tests.support.canned import Reply, canned
from tests.support.certificates import Authority
from tests.support.cluster import clean_environment
from tests.support.forking import ETCDPYCTL, run
from tests.support.passwords import basic

FLAGS = "--endpoints http://127.0.0.1:1,{url} --ca-file {ca} --cert-file {cert} --key-file {key} --username ann:a:b"
FLAGS_OF_API_3 = "--endpoints http://127.0.0.1:1,{url} --cacert {ca} --cert {cert} --key {key} --user ann:a:b"


@pytest.mark.parametrize(
    "line",
    [
        f"{FLAGS} get /a",
        f"{FLAGS} tree",
        f"--username bob:x import {FLAGS}",
        f"snapshot save file {FLAGS_OF_API_3}",
        f"member rebuild --data-dir . {FLAGS_OF_API_3}",
    ],
    ids=["etcdctl", "flags first", "flags last", "snapshot", "rebuild"],
)
def test_a_command_finds_a_member_and_shows_its_certificate_and_password(tmp_path: Path, line: str) -> None:
    authority = Authority(tmp_path)
    cert, key = authority.issue("ann").files
    tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=authority.path)
    tls.verify_mode = ssl.CERT_REQUIRED
    tls.load_cert_chain(cert, key)
    with canned(Reply({"message": "not for you"}, 401), tls=tls) as member:
        words = line.format(url=member.url, ca=authority.path, cert=cert, key=key).split()
        ended = run(ETCDPYCTL, "--total-timeout=1m", *words, input='{"key": "/a", "value": ""}', cwd=tmp_path)
    assert {one.headers["Authorization"] for one in member.received} == {basic("ann", "a:b")}
    assert (ended.returncode > 0, "not for you" in ended.stderr, "Traceback" in ended.stderr) == (True, True, False)


def test_each_kind_of_client_gets_the_timeout() -> None:
    target = Target(("http://127.0.0.1:1",), timeout=77)
    with client_of(target) as etcd:
        assert [one.session.timeout for one in (etcd, async_client_of(target), Connection(target, ""))] == [77] * 3


@pytest.mark.parametrize("command", ["ls", "tree"])
def test_in_the_directory_of_make_run_a_command_uses_its_authority(tmp_path: Path, command: str) -> None:
    (tmp_path / "pki").mkdir()
    (tmp_path / "pki" / "ca.pem").write_text("damaged")
    ended = run(ETCDPYCTL, command, cwd=tmp_path, env=clean_environment())
    assert (ended.returncode, "ca 'pki/ca.pem'" in ended.stderr, ended.stderr.count("\n")) == (1, True, 1)
