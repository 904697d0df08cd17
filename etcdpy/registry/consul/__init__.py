"""The registry as Consul's catalog and health API: `etcdpyctl catalog`. DESIGN.md describes the structure."""
