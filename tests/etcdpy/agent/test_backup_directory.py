"""Where the agent writes the CA key, and where it refuses to."""

import shutil
from dataclasses import replace

import pytest

from etcdpy.agent.backup import identity
from etcdpy.agent.backup.writer import IdentityWriter
from etcdpy.agent.errors import AgentError
from etcdpy.agent.trust.entries import Host, write_entries
from etcdpy.recovery.folder_claim import claimed
from tests.etcdpy.agent.test_commands import agent


def initialized(hosts):
    host = hosts.new("first")
    assert agent(host.directory.path, f"init --name first --address {host.address}").exit_code == 0
    return host


def write(host, backup):
    writer = IdentityWriter(host.directory, backup)
    writer.prepare()
    with claimed(backup) as claim:
        writer.update(claim)
    return identity.folders_in(backup)[0]


def test_init_works_only_once(hosts):
    before = (host := initialized(hosts)).files()
    assert "is already initialized" in agent(host.directory.path, "init").stderr
    assert host.files() == before


def test_a_new_volume_becomes_private_but_a_shared_or_foreign_directory_is_refused(hosts, tmp_path):
    tmp_path.chmod(0o777)
    folder = write(host := initialized(hosts), tmp_path)
    assert [path.stat().st_mode & 0o777 for path in (tmp_path, folder, folder / identity.FILE)] == [0o700, 0o700, 0o600]
    with pytest.raises(AgentError, match="backup of another cluster"):
        write(initialized(hosts), tmp_path)
    tmp_path.chmod(0o777)
    with pytest.raises(AgentError, match="other users can write"):
        write(host, tmp_path)


def test_the_key_follows_no_link(hosts, tmp_path):
    folder = write(host := initialized(hosts), tmp_path / "backup")
    (elsewhere := tmp_path / "elsewhere").mkdir()
    (folder / identity.FILE).unlink()
    (folder / identity.FILE).symlink_to(elsewhere / "key")
    shutil.rmtree(write(host, folder.parent))
    folder.symlink_to(elsewhere)
    with pytest.raises(AgentError, match="symbolic link"):
        write(host, folder.parent)
    assert [*elsewhere.iterdir()] == []


def test_a_host_that_was_rolled_back_erases_no_removal_and_no_later_restore(hosts, tmp_path):
    host, removed = initialized(hosts), Host("a" * 32, 1.0, 1, "gone", "127.0.0.1")
    host.directory.save(replace(host.state, epoch=5))
    for entry in (removed, removed._replace(removed_for=0)):
        write_entries(host.directory.roster, [entry])
        assert identity.read(write(host, tmp_path)).roster == [removed]
    host.directory.save(replace(host.state, epoch=0))
    with pytest.raises(AgentError, match="later restore"):
        write(host, tmp_path)
