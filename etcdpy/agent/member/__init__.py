"""Runs this host's member, and connects it to its peers."""
