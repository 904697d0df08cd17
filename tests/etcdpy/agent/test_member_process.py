import subprocess
import sys
from pathlib import Path

import pytest

from etcdpy.agent.directory import Directory, Role, State
from etcdpy.agent.member.process import environment_of, flags_of
from etcdpy.base.names.urls import known_addresses
from etcdpy.server.config.config import Machine, parse


def config_of(role, inherited):
    flags = flags_of(Directory(Path("/a")), State("a", "::1", role), {}, "cluster", "::1")
    environment = environment_of(flags, inherited)
    words = [f"--{name}={value}" for name, value in flags.items()]
    return parse(words, environment, Machine(lambda _: True, known_addresses, None, None)), environment


def test_the_member_gets_the_operators_settings_but_not_the_images_or_the_token():
    image = {"ETCD_DATA_DIR": "/b", "ETCD_LISTEN_CLIENT_URLS": "https://0.0.0.0:2379", "ETCD_AUTO_TLS": "true"}
    inherited = image | {"ETCD_CLIENT_CERT_AUTH": "false", "ETCDPY_TOKEN": "x", "ETCD_QUOTA_BACKEND_BYTES": "9000000"}
    config, environment = config_of(Role.MEMBER, inherited)
    assert (config.data_dir, [*map(str, config.listen_client_urls)]) == ("/a/data", ["https://[::1]:2379"])
    assert (config.client_cert_auth, config.auto_tls, config.quota_backend_bytes) == (True, False, 9_000_000)
    assert config.auto_compaction_retention[1] == 3600
    assert "ETCDPY_TOKEN" not in environment


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("ETCD_CA_FILE", "/other.pem"),
        ("ETCD_PEER_CA_FILE", "/other.pem"),
        ("ETCD_LISTEN_CLIENT_HTTP_URLS", "http://0.0.0.0:2378"),
        ("ETCD_PEER_SKIP_CLIENT_SAN_VERIFICATION", "true"),
        ("ETCD_EXPERIMENTAL_PEER_SKIP_CLIENT_SAN_VERIFICATION", "true"),
        ("ETCD_CLIENT_CERT_ALLOWED_CN", "other"),
    ],
)
def test_no_variable_changes_who_may_connect(name, value):
    assert config_of(Role.MEMBER, {name: value})[0] == config_of(Role.MEMBER, {})[0]


def test_the_members_program_imports_nothing_that_may_be_compiled_before_it_has_chosen():
    script = "import sys, etcdpy.agent.member_main; print(*sys.modules)"
    loaded = subprocess.check_output([sys.executable, "-c", script], text=True).split()
    packages = ("raft", "cluster", "etcdpy.server", "etcdpy.base.protocol", "etcdpy.base.golang.")
    assert [name for name in loaded if name.startswith(packages)] == ["etcdpy.base.golang.pem"]


def test_only_a_founder_may_create_a_cluster():
    states = [config_of(role, {})[0].initial_cluster_state for role in (Role.FOUNDER, Role.LEARNER, Role.MEMBER)]
    assert states == ["new", "existing", "existing"]
