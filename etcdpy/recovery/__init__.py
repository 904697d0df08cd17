"""Saves a cluster's data, and brings it back: save, follow, restore, rebuild and revert."""
