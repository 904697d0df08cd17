"""The scripts that build etcdpy. They are not installed."""
