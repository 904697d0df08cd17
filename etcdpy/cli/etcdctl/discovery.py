"""`--discovery-srv`: finds the cluster by DNS, as etcd's clients do."""

from __future__ import annotations

from typing import Final

SERVICES: Final = {"https": "_etcd-client-ssl._tcp", "http": "_etcd-client._tcp"}


def discover(domain: str) -> list[str]:
    """The client URLs that the domain's SRV records name. Raises ValueError if there are none."""
    try:
        from dns.exception import DNSException
        from dns.resolver import resolve
    except ModuleNotFoundError:
        from etcdpy.extras import install_command

        raise ValueError(f"--discovery-srv needs the package dnspython: {install_command(['dnspython'])}") from None
    found = []
    for scheme, service in SERVICES.items():
        try:
            records = resolve(f"{service}.{domain}", "SRV")
        except DNSException:
            continue
        found += [f"{scheme}://{str(record.target).rstrip('.')}:{record.port}" for record in records]
    if not found:
        raise ValueError(f"dns lookup errors: {domain} has no SRV records for {' or '.join(SERVICES.values())}")
    return found
