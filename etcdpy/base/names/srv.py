"""Looks up SRV records, which the system's resolver can't do. It needs the package dnspython."""

from __future__ import annotations

from typing import NamedTuple

from etcdpy.base.names.resolver import DnsError


class SrvRecord(NamedTuple):
    host: str
    port: int


def srv_records(name: str) -> list[SrvRecord]:
    """Empty only if DNS says that there are none. Raises DnsError within 5 s if no server answers."""
    from dns.exception import DNSException
    from dns.resolver import NXDOMAIN, NoAnswer, resolve

    try:
        answer = resolve(name, "SRV", search=True)
    except (NXDOMAIN, NoAnswer):
        return []
    except DNSException as error:
        raise DnsError(f"the DNS look-up of the SRV records of {name} failed ({error})") from None
    return [SrvRecord(str(record.target).rstrip("."), record.port) for record in answer]
