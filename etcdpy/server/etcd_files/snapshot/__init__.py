"""Converts between etcd's snapshot files and the state of a member."""
