"""How a member tells clients the id of its cluster's history (`cluster/members/cluster_version.py`)."""

from typing import Final

HISTORY_HEADER: Final = "X-Etcdpy-History"
"""In the responses to `/version?history` and to `snapshot follow`. The id is hexadecimal, and 0 means none."""
HISTORY_QUERY: Final = "history"
"""Without it, `/version` has exactly etcd's headers. etcd and earlier releases ignore it."""
