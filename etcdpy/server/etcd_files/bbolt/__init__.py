"""Reads and writes the files of bbolt, the key-value database of etcd."""
