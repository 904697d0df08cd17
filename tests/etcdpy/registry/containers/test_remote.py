"""A Docker daemon at `tcp://NAME:PORT`."""

import asyncio
import contextlib
import shutil
import ssl

import pytest
from aiohttp import web

from etcdpy.registry.containers.daemon import connect
from tests.support.certificates import CLIENT, Authority
from tests.support.fake_dns import SILENT
from tests.support.fake_docker import FakeDocker


@contextlib.asynccontextmanager
async def daemon(tls=None):
    """Yields its port."""
    application = web.Application()
    application.router.add_get("/{path:.*}", FakeDocker().answer)
    runner = web.AppRunner(application)
    await runner.setup()
    try:
        await web.TCPSite(runner, "127.0.0.1", 0, ssl_context=tls).start()
        yield runner.addresses[0][1]
    finally:
        await runner.cleanup()


async def reach(name, port):
    async with connect(f"tcp://{name}:{port}") as found:
        return found.id


def test_a_daemon_is_reached_while_dns_is_silent_and_a_failure_names_dns(fake_dns, monkeypatch):
    async def scenario():
        async with daemon() as port:
            with pytest.raises(ConnectionError, match="the DNS look-up of docker failed"):
                await reach("docker", port)
            fake_dns.answers["docker"] = ["127.0.0.2", "127.0.0.1"]
            first = await reach("docker", port)
            fake_dns.answers["docker"] = SILENT
            assert await reach("docker", port) == first

    monkeypatch.delenv("DOCKER_TLS_VERIFY", raising=False)
    asyncio.run(scenario())


@pytest.mark.parametrize("is_public", [False, True], ids=["ca.pem", "an authority of the system"])
def test_with_docker_tls_verify_both_sides_show_a_certificate(fake_dns, monkeypatch, tmp_path, is_public):
    async def scenario():
        async with daemon(tls) as port:
            assert await reach("docker", port)
            with pytest.raises(ConnectionError, match="not valid for 'other'"):
                await reach("other", port)

    (tmp_path / "public").mkdir()
    own, public = Authority(tmp_path), Authority(tmp_path / "public", "public")
    client = own.issue("client", (), CLIENT)
    for source, name in zip((own.path, *client.files), ("ca.pem", "cert.pem", "key.pem"), strict=True):
        shutil.copy(source, tmp_path / name)
    tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=own.path)
    tls.verify_mode = ssl.CERT_REQUIRED
    tls.load_cert_chain(*(public if is_public else own).issue("daemon", ("docker",)).files)
    monkeypatch.setenv("DOCKER_TLS_VERIFY", "1")
    monkeypatch.setenv("DOCKER_CERT_PATH", str(tmp_path))
    monkeypatch.setenv("SSL_CERT_FILE", str(public.path))
    fake_dns.answers = {"docker": ["127.0.0.1"], "other": ["127.0.0.1"]}
    asyncio.run(scenario())
