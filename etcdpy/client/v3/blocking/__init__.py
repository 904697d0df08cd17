"""The blocking client for v3."""
