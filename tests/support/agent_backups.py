"""Backups and restores of the hosts in `agents.py`."""

import asyncio
import sys

import pytest

from etcdpy.agent import addresses, restoring
from etcdpy.agent.errors import AgentError
from etcdpy.client.tls import make_context
from etcdpy.recovery.archive.folder import Survey
from etcdpy.recovery.history_choice import Until
from etcdpy.recovery.moments import now
from etcdpy.recovery.save import save


def program(module, call):
    """A command whose process uses the test's client port."""
    port = f"import sys, etcdpy.agent.addresses as one; one.CLIENT_PORT = {addresses.CLIENT_PORT}"
    return sys.executable, "-c", f"{port}; from {module} import main; sys.exit({call})"


@pytest.fixture
def backup(hosts, monkeypatch):
    """A path for `--backup-dir`."""
    command = program("etcdpy.agent.backup_main", "main(*sys.argv[1:])")
    monkeypatch.setattr("etcdpy.agent.backup.supervisor.PROGRAM", command)
    monkeypatch.setattr("etcdpy.agent.backup.supervisor.RETRY_SECONDS", 1.0)
    return hosts.path / "backup"


async def backed_up(host, backup):
    """Wait until the backup reaches the present, and return a time that it can restore."""

    def reaches(time):
        return backup.exists() and any(span.last.time > time for span in Survey(backup, verifies=False).spans)

    await host.until(lambda: reaches(0))  # no time before the first base can be restored
    moment = now()
    await host.until(lambda: reaches(moment))
    return moment


async def snapshot(host, file, **options):
    tls = make_context(host.directory.authority.certificate, *host.directory.client)
    await asyncio.to_thread(save, [addresses.client_url(host.address)], tls, None, file, lambda *_: None, **options)
    return file


async def restore(host, source, **until):
    with host.directory.locked():
        return "\n".join(
            await asyncio.to_thread(restoring.restore, host.directory, source, host.options, Until(**until))
        )


async def refused_restore(host, source, error=AgentError):
    """Return the error of a restore that must change nothing."""
    before = host.files()
    with pytest.raises(error) as refused:
        await restore(host, source)
    assert host.files() == before
    return str(refused.value)


async def put(host, value):
    async with host.store() as store:
        await store.v3.put("/shop/a", value)


async def get(host):
    async with host.store() as store:
        return (await store.v3.get("/shop/a")).value.decode()


def set_aside(host):
    return sorted(host.directory.path.glob("data.before-restore-*"))
