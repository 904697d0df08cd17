"""The saved registry. tests/faults/test_agent_dns.py restarts a real agent."""

import asyncio

import pytest

from etcdpy.agent.directory import Directory
from etcdpy.agent.docker.cache_file import CacheFile
from etcdpy.agent.docker.last_known import LastKnown
from etcdpy.agent.errors import AgentError
from etcdpy.agent.tasks import Tasks
from etcdpy.registry.consul.state import State
from etcdpy.registry.loading import Loader


@pytest.mark.parametrize(
    "content",
    [b'{"/services": {', b"[]", b'{"/services": 1}', b'{"/a": {"/a/b": 1}}', b'{"/a": {"/ab/c": ""}}', b"\xff"],
)
def test_a_damaged_file_is_reported_and_not_served(tmp_path, monkeypatch, caplog, content):
    monkeypatch.setattr("etcdpy.agent.docker.last_known.FIRST_READ_SECONDS", 0.001)
    (directory := Directory(tmp_path)).registry.write_bytes(content)
    assert not asyncio.run(LastKnown(directory).restore(Loader(view := State(), {})))
    assert not view.is_complete
    assert "can't read the last known entries" in caplog.text


@pytest.mark.parametrize("has_left", [False, True])
def test_the_last_change_is_saved_at_shutdown_unless_the_host_has_left(tmp_path, monkeypatch, has_left):
    async def scenario():
        async with Tasks() as tasks:
            tasks.start(file.keep_saving(lambda: "last"))
            await asyncio.sleep(0)
            if has_left:
                directory.clear()

    monkeypatch.setattr("etcdpy.agent.docker.cache_file.SHUTDOWN_SECONDS", 60)
    (directory := Directory(tmp_path)).state.touch()
    file = CacheFile(directory, directory.registry, "it", str.encode)
    asyncio.run(scenario())
    assert file.read() == (b"" if has_left else b"last")


def test_a_new_host_refuses_a_file_that_is_the_users_or_another_clusters(tmp_path):
    (directory := Directory(tmp_path)).registry.write_text("{}")
    with pytest.raises(AgentError, match=r"registry\.json exists"):
        directory.refuse_foreign_files()


def test_leaving_deletes_the_entries_of_an_interrupted_write(tmp_path, monkeypatch):
    (directory := Directory(tmp_path)).state.touch()
    with monkeypatch.context() as killed:
        killed.setattr("pathlib.Path.replace", lambda *_: None)
        directory.save_cache(directory.registry, b"{}")
    directory.clear()
    assert [*tmp_path.iterdir()] == []
