import sys

import pytest

from tests.support.agents import Hosts


@pytest.fixture
def hosts(tmp_path_factory, monkeypatch, caplog):
    if sys.platform != "linux":
        pytest.skip("the agent needs Linux")
    caplog.set_level("INFO", "etcdpy.agent")
    return Hosts(tmp_path_factory.mktemp("a"), monkeypatch)  # a short path, for Docker's socket
