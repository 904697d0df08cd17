"""All four clients, for the tests that hold for each of them."""

from contextlib import ExitStack

import pytest

from etcdpy import client as v2
from etcdpy.client import v3
from tests.etcdpy.client.asyncio_facade import Facade, Loop

KINDS = {"v2": v2.Client, "v2-asyncio": v2.AsyncClient, "v3": v3.Client, "v3-asyncio": v3.AsyncClient}


@pytest.fixture(params=KINDS)
def any_client(request):
    def make(*args, **kwargs):
        made = KINDS[request.param](*args, **kwargs)
        return stack.enter_context(Facade(loop, made) if "asyncio" in request.param else made)

    with ExitStack() as stack:
        loop = Loop()
        stack.callback(loop.close)
        yield make


def write(etcd, key, value):
    return (etcd.put if hasattr(etcd, "put") else etcd.set)(key, value)


def read(etcd, key):
    found = etcd.get(key, quorum=True)
    return getattr(found, "text", found.value)
