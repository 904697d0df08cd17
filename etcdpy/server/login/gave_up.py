"""An error of `policy.py`. It is not compiled, because mypyc would drop its override of the attribute `text`."""

from cluster.errors import ClusterError


class GaveUp(ClusterError):
    """A call has stopped waiting for its ReadIndex."""

    text = "etcdserver: no leader"
