"""Certificates and RBAC for applications."""
