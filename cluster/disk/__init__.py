"""Decides when a member writes snapshots and deletes files, and whether it has room for a write."""
