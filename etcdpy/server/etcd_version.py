"""The etcd version whose v3 API this server has. Some clients adapt to it."""

from __future__ import annotations

ETCD_VERSION = "3.7.5"
CLUSTER_VERSION = "3.7.0"
MIXED_CLUSTER_VERSION = "3.5.0"
"""That of a cluster with members of etcdpy 0.4 or older."""
