"""Continuous backups, for a restore to a point in time."""
