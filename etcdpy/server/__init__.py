"""A member of a cluster: the command `etcdpy`. Begin with `member/`, which puts the other folders together."""
