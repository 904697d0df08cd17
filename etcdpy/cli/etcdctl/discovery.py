"""`--discovery-srv`: finds the cluster by DNS, as etcd's clients do."""

from __future__ import annotations

from typing import Final

from etcdpy.base.names.resolver import DnsError
from etcdpy.base.names.srv import srv_records

SERVICES: Final = {"https": "_etcd-client-ssl._tcp", "http": "_etcd-client._tcp"}


def discover(domain: str) -> list[str]:
    """The client URLs that the domain's SRV records name. Raises ValueError if there are none, or if DNS fails: the
    records for HTTP alone would be a reason to leave out TLS."""
    try:
        found = [
            f"{scheme}://{host}:{port}"
            for scheme, service in SERVICES.items()
            for host, port in srv_records(f"{service}.{domain}")
        ]
    except ModuleNotFoundError:
        from etcdpy.base.extras import install_command

        raise ValueError(f"--discovery-srv needs the package dnspython: {install_command(['dnspython'])}") from None
    except DnsError as error:
        raise ValueError(f"dns lookup errors: {error}") from None
    if not found:
        raise ValueError(f"dns lookup errors: {domain} has no SRV records for {' or '.join(SERVICES.values())}")
    return found
