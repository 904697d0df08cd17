"""`agent restore`: the data goes back, access doesn't, and only one cluster remains."""

import asyncio
import shutil
import stat
import threading
from datetime import UTC, datetime, timedelta
from pathlib import Path
from unittest.mock import patch

import pytest

from etcdpy.agent import epochs
from etcdpy.agent.addresses import client_url
from etcdpy.agent.applications.files import files_of
from etcdpy.agent.backup import identity
from etcdpy.agent.directory import Role
from etcdpy.agent.errors import AgentError, Superseded
from etcdpy.agent.protocol import versions
from etcdpy.agent.trust import credentials, entries
from etcdpy.agent.trust.roster import JUST_REMOVED, Roster
from etcdpy.base.pki.files import read_pair
from etcdpy.client import v3
from etcdpy.recovery.snapshot_file import InvalidSnapshot
from tests.faults.test_agent_apps import app, are_denied
from tests.faults.test_agent_apps import restore as restore_manually
from tests.support.agent_backups import backed_up, get, put, refused_restore, restore, set_aside, snapshot
from tests.support.agent_backups import backup as backup
from tests.support.agents import all_know, ask, is_served, refusal, soon
from tests.support.agents import hosts as hosts

pytestmark = pytest.mark.timeout(300)


async def host_and_application(hosts, server):
    """Add one of each, named `gone`, and return their credentials."""
    await (gone := hosts.new("gone")).prepare(join=server.address, token=await server.token())
    await app(server, "add gone --prefix /shop/")
    kept = shutil.copytree(server.directory.apps / "gone", hosts.path / "kept")
    both = [gone.directory.client, (kept / "client.pem", kept / "client-key.pem")]
    assert await served(server, both) == [True, True]
    return both


async def remove_both(server):
    await server.command("remove", name="gone")
    await app(server, "remove gone")


async def served(server, clients):
    url, ca = client_url(server.address), server.directory.authority.certificate
    return [await is_served(url, ca, files) for files in clients]


async def with_backup(hosts, backup, count):
    first = await hosts.new("first").start(init=True, backup_dir=backup)
    servers = [first, *[await hosts.join(f"m{one}", first, member=True) for one in range(1, count)]]
    await first.until(lambda: all_know(servers, servers))
    return servers


def ahead_in_restore():
    is_agent = threading.current_thread() is threading.main_thread()
    return datetime.now(UTC) + timedelta(days=0 if is_agent else 3)


async def notes_at(host, text):
    async def is_shown():
        return any(text in note for row in (await host.status()).hosts for note in row.notes)

    with patch("etcdpy.agent.problems.LASTING_SECONDS", 0):
        await soon(is_shown)


@pytest.mark.parametrize("is_clone", [False, pytest.param(True, marks=pytest.mark.long)])
def test_a_rehearsal_that_reaches_production_later_leaves_it_alone(hosts, backup, is_clone):
    async def scenario():
        servers = await with_backup(hosts, backup, 2 if is_clone else 1)
        await backed_up(servers[0], backup)
        await asyncio.gather(*(host.stop() for host in servers))  # to the restore, this looks like a firewall
        await restore(spare := servers[0].clone() if is_clone else hosts.new("first"), backup)
        await asyncio.gather(*(host.start() for host in servers))
        await put(last := servers[-1], "newer")
        await spare.start(backup_dir=None)
        await last.until(lambda: last.state.epoch or last.state.outlived_epoch)
        assert not last.state.epoch
        await notes_at(last, "a restored copy of this cluster is running")
        await notes_at(spare, f"--join {spare.address}")
        await last.stop()
        assert (await get(await last.start()), set_aside(last)) == ("newer", [])

    hosts.run(scenario())


@pytest.mark.long
def test_a_running_server_host_follows_a_restore_on_a_client_host(hosts, backup):
    async def scenario():
        first, second = await with_backup(hosts, backup, 2)
        await (plain := hosts.new("plain")).prepare(join=first.address, token=await first.token())
        await put(first, "wanted")
        moment = await backed_up(first, backup)
        await put(first, "mistake")
        await first.stop()
        await restore(plain, backup, time=moment)
        await plain.start()
        await plain.until(lambda: all_know([second], [plain, second]))
        assert await get(second) == "wanted"

    hosts.run(scenario())


def test_a_new_host_restores_an_earlier_time_for_the_survivors_but_not_for_the_removed(hosts, backup):
    async def scenario():
        [first] = await with_backup(hosts, backup, 1)
        plain, token = await hosts.join("plain", first), await first.token(member=True)
        await app(plain, "add shop --prefix /shop/")
        removed = await host_and_application(hosts, first)
        await put(first, "wanted")
        moment = await backed_up(first, backup)
        await put(first, "mistake")
        await remove_both(first)
        await first.token(rotate=True)
        new = hosts.new("first")
        assert "still has a quorum" in await refused_restore(new, backup)
        with patch.object(credentials, "now", ahead_in_restore):
            assert "Set both clocks" in await refused_restore(new, backup)
        await plain.stop()
        await first.stop()
        assert "has the name plain" in await refused_restore(hosts.new("plain"), backup)
        assert "--init would create an empty cluster" in await refusal(hosts.new("x"), init=True, backup_dir=backup)

        assert f"replaces first at {first.address}" in await restore(new, backup, time=moment)
        for top in (backup, new.directory.path):
            assert {stat.S_IMODE(path.stat().st_mode) for path in (top, *top.rglob("*"))} == {0o600, 0o700}
        await soon((await new.launch()).is_ready)
        await soon((await plain.launch(join=new.address, token=None)).is_ready)
        ca, (cert, key) = files_of(plain.directory, "shop")
        async with v3.AsyncClient(client_url(new.address), ca=ca, cert=cert, key=key) as shop:
            assert (await shop.get("/shop/a")).value == b"wanted"
            await are_denied(shop.get("/other"))
        assert await served(new, [*removed, first.directory.client]) == [False] * 3
        assert "older than the last restore" in await refusal(hosts.new("late"), join=new.address, token=token)

        await first.launch(join=new.address)
        with pytest.raises(AgentError, match="was removed from its cluster"):
            await first.task
        assert len(set_aside(first)) == 1

    hosts.run(scenario())


@pytest.mark.long
@pytest.mark.parametrize("has_own_quorum_first", [False, True])
def test_an_old_majority_that_was_off_rejoins_and_brings_the_newer_removals(
    hosts, backup, caplog, has_own_quorum_first
):
    async def scenario():
        first, *others = await with_backup(hosts, backup, 3)
        plain, removed = await hosts.join("plain", first), await host_and_application(hosts, others[0])
        await put(first, "saved")
        await backed_up(first, backup)
        await first.stop()
        await put(others[0], "later")
        await remove_both(others[0])
        await asyncio.gather(*(host.stop() for host in others))

        new = hosts.new("new")
        assert "first, m1, m2" in await restore(new, backup)
        if not has_own_quorum_first:
            await new.start()
        for host in others:
            await host.launch()
        if has_own_quorum_first:
            assert await get(others[0]) == "later"
            await new.start()
        else:
            await new.until(lambda: caplog.text.count("the member stays stopped") == 2)
            assert [host.server for host in others] == [None, None]
        await notes_at(new, f"first at {first.address} doesn't respond, and may still serve the old data")
        await others[0].stop()
        await others[0].launch(join=new.address)  # one is enough
        await new.until(lambda: all_know([plain, new, *others], [new, *others]))
        assert [await get(host) for host in (plain, *others)] == ["saved"] * 3
        assert await served(new, removed) == [False, False]
        await new.command("remove", name="first")
        await new.until(lambda: not any(host.state.superseded for host in (new, *others)))

        await asyncio.gather(*(host.stop() for host in (new, *others)))
        await restore(others[0], *set_aside(others[0]))  # which undoes the restore
        assert await get(await others[0].start()) == "later"

    hosts.run(scenario())


@pytest.mark.long
def test_a_running_survivor_adds_its_removals_to_a_stale_backup_and_rejoins(hosts, backup):
    async def scenario():
        first, second = await with_backup(hosts, backup, 2)
        removed = await host_and_application(hosts, first)
        await backed_up(first, backup)
        await first.stop()
        await soon((await first.launch(backup_dir=None)).is_ready)
        await remove_both(first)
        late = await hosts.join("late", first)
        await first.stop()
        assert "has the name m1" in await refused_restore(hosts.new("m1"), backup)
        with patch.object(versions, "EPOCHS", versions.CURRENT + 1):
            assert "too old to follow a restore" in await refused_restore(hosts.new("new"), backup)
        new = hosts.new("new")
        new.address, new.options = first.address, new.options._replace(address=first.address)
        await restore(new, backup)
        assert len(credentials.revoked_hosts(new.directory)) == 2
        await new.start()
        await new.until(lambda: all_know([new, second, late], [new, second]))
        await put(late, "1")
        assert (await served(new, removed), len(set_aside(second))) == ([False, False], 1)
        with patch.object(versions, "EPOCHS", versions.CURRENT + 1):
            token = await new.token(member=True)
            assert "need version 0.8.0" in await refusal(hosts.new("old"), join=new.address, token=token)
        third = await hosts.join("third", new, member=True)
        assert (third.state.epoch, set_aside(third)) == (new.state.epoch, [])

    hosts.run(scenario())


@pytest.mark.long
@pytest.mark.parametrize(("is_running", "name"), [(True, "m2"), (False, "m2"), (False, "")])
def test_a_removed_host_that_a_stale_backup_let_in_does_not_take_the_quorum_with_it(hosts, backup, is_running, name):
    """A removal lacks the name if it was recorded by a host that didn't know it, or recovered from the CRL."""

    async def scenario():
        first, second, gone = await with_backup(hosts, backup, 3)
        await backed_up(first, backup)
        await asyncio.gather(*(host.stop() for host in (first, second, gone)))
        removal = entries.Host(credentials.own_id(gone.directory), JUST_REMOVED, 1, name, name and gone.address)
        Roster(second.directory, read_pair(second.directory.authority)).merge([removal])
        assert "These hosts have access: m1, m2" in await restore(first, backup)
        await first.start()
        await gone.start()
        await first.until(lambda: all_know([first], [first, gone]))
        if not is_running:
            await gone.stop()
        await second.launch()
        await first.until(lambda: credentials.revoked_hosts(first.directory))
        if not is_running:
            await first.command("remove", name="m2", force=True)
        await first.until(lambda: all_know([first], [first, second]))
        await put(second, "works")

    hosts.run(scenario())


@pytest.mark.long
def test_a_snapshot_file_keeps_a_server_hosts_removals_and_gives_a_new_host_a_new_ca(hosts):
    async def scenario():
        first, second = await hosts.members(2)
        await (plain := hosts.new("plain")).prepare(join=first.address, token=await first.token())
        removed = await host_and_application(hosts, first)
        await put(first, "saved")
        file = await snapshot(first, hosts.path / "a.db")
        await remove_both(first)
        await asyncio.gather(first.stop(), second.stop())
        assert "has the CA key" in await refused_restore(plain, file)
        (damaged := hosts.path / "damaged.db").write_bytes(file.read_bytes()[:-9])
        for host in (first, new := hosts.new("new")):
            await refused_restore(host, damaged, InvalidSnapshot)
        for _ in range(2):
            await restore(first, file)
        await first.start()
        assert (await second.prepare()).role is Role.LEARNER  # before its old member could start
        assert await get(await second.start()) == "saved"
        assert (len(set_aside(first)), len(set_aside(second))) == (2, 1)
        assert await served(second, [plain.directory.client, *removed]) == [True, False, False]

        assert "the cluster has a new one" in await restore(new, file)
        await new.start()
        assert await get(await hosts.join("joined", new)) == "saved"
        assert await served(new, removed) == [False, False]

    hosts.run(scenario())


@pytest.mark.long
def test_a_backup_with_a_foreign_ambiguous_or_damaged_ca_is_refused(hosts, backup):
    async def scenario():
        [first] = await with_backup(hosts, backup, 1)
        await (gone := hosts.new("gone")).prepare(join=first.address, token=await first.token())
        await first.command("remove", name="gone")
        await backed_up(first, backup)
        await first.stop()
        assert "this host was removed" in await refused_restore(gone, backup)
        await (other := hosts.new("other")).prepare(init=True)
        for source in (backup, *backup.glob("000001-*")):
            assert "backup of another cluster" in await refused_restore(other, source)
        backup.chmod(0o770)
        assert "could have replaced its CA" in await restore(hosts.new("spare"), backup)
        [folder] = identity.folders_in(backup)
        (folder / identity.FILE).write_text("{}")
        assert "missing or damaged" in await refused_restore(new := hosts.new("new"), backup)
        backup.chmod(0o777)
        assert "every user can write" in await refused_restore(new, backup)
        folder.with_name(folder.name + "0").mkdir()
        assert "several clusters" in await refused_restore(new, backup)

    hosts.run(scenario())


@pytest.mark.long
def test_only_a_present_server_host_can_announce_a_restore(hosts, caplog):
    async def scenario():
        first, plain, gone = await hosts.first(), hosts.new("plain"), hosts.new("gone")
        await plain.prepare(join=first.address, token=await first.token())
        await gone.prepare(join=first.address, token=await first.token(member=True))
        await first.command("remove", name="gone")
        for caller in (plain, gone):
            await ask(caller, first, call="hello", epoch=5, address=caller.address, age=1.0)
        server = first.server
        await hosts.join("later", first)
        assert (first.server, first.state.epoch) == (server, 0)
        assert "a restored copy" not in caplog.text

    hosts.run(scenario())


@pytest.mark.long
def test_of_two_restores_the_later_one_wins_and_its_namesake_cannot_evict_it(hosts, backup, caplog):
    async def scenario():
        [first] = await with_backup(hosts, backup, 1)
        await backed_up(first, backup)
        await first.stop()
        earlier, later = hosts.new("twin"), hosts.new("twin")
        for host in (earlier, later):
            await restore(host, backup)
        await later.start()
        await first.start(join=later.address, backup_dir=None)
        await earlier.launch(join=later.address)
        await earlier.until(lambda: "has the same name" in caplog.text)
        await first.stop()
        await first.start()
        assert ((await first.members())["twin"].address, earlier.server) == (later.address, None)

    hosts.run(scenario())


@pytest.mark.long
def test_a_second_restore_of_a_file_in_etcds_format_reuses_no_revision(hosts):
    async def scenario():
        first, revisions = await hosts.first(), []
        await put(first, "saved")
        file = await snapshot(first, hosts.path / "a.db", for_etcd=True)
        for _ in range(2):
            await first.stop()
            await restore(first, file)
            assert await get(await first.start()) == "saved"
            async with first.store() as store:
                revisions.append((await store.v3.call("Maintenance.Status"))["header"]["revision"])
        assert revisions[1] > revisions[0] + 1000

    hosts.run(scenario())


def crash_images(host, images):
    """Clone the host before each rename, which is how the agent changes its directory."""

    def cloning(rename):
        return lambda *paths: (images.append(host.clone()), rename(*paths))[1]

    return patch.multiple(Path, rename=cloning(Path.rename), replace=cloning(Path.replace))


def logs_in(data):
    return [path.read_bytes() for path in sorted(data.glob("member/wal/*.wal"))]


@pytest.mark.long
@pytest.mark.parametrize("case", ["server host", "client host", "new host", "survivor"])
def test_after_a_crash_at_any_step_a_host_is_wholly_in_the_old_or_the_new_epoch(hosts, backup, case):
    async def scenario():
        [first] = await with_backup(hosts, backup, 1)
        host, images = first if case in ("server host", "survivor") else hosts.new("other"), []
        if case == "client host":
            await host.prepare(join=first.address, token=await first.token())
        await backed_up(first, backup)
        await first.stop()
        old = logs_in(host.directory.data)
        with crash_images(host, images):
            if case == "survivor":
                epochs.rejoin(host.directory, host.state, Superseded(5, [hosts.new("new").address]))
            else:
                await restore(host, backup)
        outcomes = set()
        for image in images:
            if image.state is None or image.state.role is Role.NEW:
                assert "belongs to no cluster" in await refusal(image)
                await restore(image, backup)
                outcomes.add("old")
            elif (await image.prepare(address=host.address)).epoch:
                assert logs_in(image.directory.data) == logs_in(host.directory.data)
                assert [*map(logs_in, set_aside(image))] == ([old] if old else [])
                assert image.directory.authority.key.exists()
                outcomes.add("new")
            else:
                assert logs_in(image.directory.data) == old
                assert image.directory.authority.key.exists() == (host is first)
                outcomes.add("old")
            assert not image.directory.restoring.exists()
        assert outcomes == {"old", "new"}

    hosts.run(scenario())


@pytest.mark.long
def test_a_host_that_was_off_during_a_manual_restore_is_failed_until_it_stops_its_member(hosts, monkeypatch):
    async def scenario():
        async def row():
            return next(row for row in (await first.status()).hosts if row.name == "m1")

        async def is_flagged():
            return not (found := await row()).healthy and "its member is not in the cluster" in found.notes[0]

        first, second = await hosts.members(2)
        await put(first, "saved")
        file = await snapshot(first, hosts.path / "a.db")
        await second.stop()
        await restore_manually(first, file)
        await soon((await first.launch()).is_ready)
        monkeypatch.setattr("etcdpy.agent.member.supervisor.UNLISTED_SECONDS", 600)
        await second.launch()
        await soon(is_flagged)
        monkeypatch.setattr("etcdpy.agent.member.supervisor.UNLISTED_SECONDS", 0)
        await second.until(lambda: second.state.role is Role.PLAIN)
        assert (second.server, second.directory.removed_data.exists(), await get(second)) == (None, True, "saved")

    hosts.run(scenario())
