"""Reads the data directory of etcd, and replaces its files by those of a member. See DESIGN.md."""
