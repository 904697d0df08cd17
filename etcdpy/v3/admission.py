"""The version of the cluster with `Admitted`."""

from typing import Final

from cluster.members.cluster_version import Version

ADMITTED_SINCE: Final = Version(0, 3)
