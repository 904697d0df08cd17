"""`etcdpyctl agent`: one process on each host, for a closed cluster whose containers are found by name."""
