"""Measures the load generators with a server that does nothing. The results are the limits of the generators.

If a server's figure is close to such a limit, it shows the speed of the generator, not of the server.
"""

from __future__ import annotations

from collections.abc import Generator

from . import paced, watchers, wrk
from .loader import load
from .requests import get, put
from .scale import PACE, WATCHERS, Scale
from .servers import fixed_responder
from .workloads import USUAL_CONNECTIONS, Figure

_LOADED_KEYS = 20_000
_PACED_SECONDS = 3


def limits(scale: Scale) -> Generator[Figure, None, None]:
    """The limit of each generator."""
    with fixed_responder() as address:
        for connections in scale.connections:
            yield f"wrk.put.{connections}.rate", wrk.run(address, connections, 1, put).rate
        yield "wrk.get.rate", wrk.run(address, USUAL_CONNECTIONS, 1, get).rate
        yield "loader.rate", load(address, 0, _LOADED_KEYS)
        yield "watchers.fan_out.ms", watchers.fan_out(address, WATCHERS, scale.fan_out_writes)
        found = paced.run(address, PACE, lambda seconds: seconds >= _PACED_SECONDS)
        yield "paced.rate", found.answers / found.seconds
        yield "paced.p99.ms", found.p99_ms
        yield "paced.longest.ms", found.longest_ms
        yield "paced.generator_late.ms", found.latest_send_ms
