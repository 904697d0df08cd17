"""Restored data that fills the quota is refused before it has served, and never afterwards."""

import re
from dataclasses import replace

import aiohttp
import pytest
import uvloop

from cluster.start.bootstrap import InitialCluster
from etcdpy.recovery.restore import restore
from etcdpy.server.member.first_start import QuotaTooSmall
from etcdpy.server.member.server import serve
from tests.support import in_process

QUOTA = 50_000


@pytest.fixture(scope="module")
def sources(tmp_path_factory):
    """A data directory and its snapshot, with more data than `QUOTA`."""
    directory = tmp_path_factory.mktemp("source")

    async def scenario(cluster):
        (member,) = cluster.members
        await member.put("/large", value="v" * 60_000)
        (directory / "file").write_bytes((await member.request("POST", "/snapshot")).body)

    in_process.run(directory, scenario, 1)
    return directory


@pytest.mark.parametrize(("source", "forces"), [("file", False), ("m0", False), ("file", True)])
def test_the_refusal_names_a_quota_that_works(sources, source, forces, tmp_path, caplog):
    async def scenario():
        async with aiohttp.ClientSession() as session:
            settings = {"quota_backend_bytes": QUOTA, "force_new_cluster": forces}
            cluster = in_process.Cluster(tmp_path, session, 3 if forces else 1, settings)
            member = cluster.members[0]
            config = member.config
            initial = InitialCluster("m0", config.initial_cluster, config.initial_cluster_token)
            restore(sources / source, initial, tmp_path / "m0")
            with pytest.raises(QuotaTooSmall, match=r"12\d % of the present quota") as refusal:
                await member.start()
            assert await serve(config) == 1, "a second attempt is refused, too"
            assert "cannot start" in caplog.text
            needed = int(re.search(r"--quota-backend-bytes=(\d+) or more", str(refusal.value))[1])
            for quota, method, status in ((needed, "PUT", 201), (QUOTA, "DELETE", 200)):
                member.config = replace(config, quota_backend_bytes=quota)
                await member.start()
                try:
                    assert (await member.request(method, "/v2/keys/new")).status == status
                finally:
                    await member.stop()

    uvloop.run(scenario())
