"""The format in which members and the registry's programs serve their metrics."""

from typing import Final

METRICS_CONTENT_TYPE: Final = "text/plain; version=0.0.4; charset=utf-8"
"""prometheus-client has had a name for exactly this version only since 0.23."""
