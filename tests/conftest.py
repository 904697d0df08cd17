from __future__ import annotations

import pytest
from hypothesis import HealthCheck, settings

# On a busy machine, any example can be slow.
settings.register_profile("untimed", deadline=None, suppress_health_check=[HealthCheck.too_slow])
settings.load_profile("untimed")


@pytest.fixture(scope="session")
def needs_toxiproxy() -> None:
    """Skips the test if toxiproxy is not installed."""
    from etcdpy.testing.network import find_server

    try:
        find_server()
    except FileNotFoundError as missing:
        pytest.skip(str(missing))
