"""What the variables and labels `SERVICE_…` of a container say, and which of it may be stored and published.

`SERVICE_NAME=db` is for all ports, and `SERVICE_5432_NAME=db` for one. Other tools give such names to passwords. So an
attribute from the environment is published only on request, and never stored if it looks like a secret."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Collection, Mapping
from typing import Final, NamedTuple

from etcdpy.registry.containers.container import Container

NOT_ATTRIBUTES: Final = ("name", "id", "tags", "ignore")

_SECRET_NAME: Final = re.compile(
    r"pass(w|phrase|code)|secret|token|credential|private|authoriz|bearer|cookie|signature|base64|connection_?string"
    r"|key(id|pair|store|ring|tab)|webhook|(keys?|pass|pwd?|auth|jwt|dsn)(?![a-z])"
    r"|(?<![a-z])(psk|pin|otp|salt|creds?|certs?|pem|hmac|hex)(?![a-z])"
)
_SECRET_VALUE: Final = re.compile(
    r"://[^/:\s]*:([^/@\s]+|(?![0-9]+/)[^@\s]{1,256})@"  # a URL with a password
    r"|\A[^/:\s]+:[^@\s]+@(tcp|unix)\("  # the same for Go's MySQL driver
    r"|(pass(word|wd)?|pwd|secret|token|key|sig(nature)?)(=|\"\s*:)"  # in a query, a connection string or JSON
    r"|private key-----|\Abearer\s",
    re.IGNORECASE,
)


class Settings(NamedTuple):
    """The settings for one port. Their names are in lower case, without `SERVICE_`."""

    general: Mapping[str, str]
    special: Mapping[str, str]
    """Those that name the port."""
    from_environment: frozenset[str]
    port: str
    used: set[tuple[str, str]]
    """The ports and names that `get` was asked for. All settings of a container share it."""

    def get(self, name: str) -> str:
        self.used.update((("", name), (self.port, name)))
        return self.special.get(name, self.general.get(name, ""))

    def key(self, name: str) -> str:
        """The label or variable from which `get` takes the value."""
        return _key(self.port if name in self.special else "", name)

    @property
    def details(self) -> dict[str, str]:
        """The attributes, also those that look like a secret."""
        values = {**self.general, **self.special}
        return {name: values[name] for name in values if name not in NOT_ATTRIBUTES and not name.startswith("check_")}

    @property
    def attributes(self) -> dict[str, str]:
        return {
            name: value
            for name, value in self.details.items()
            if name not in self.from_environment or not (looks_secret(name) or _SECRET_VALUE.search(value))
        }


class ContainerSettings:
    """Labels win over variables, and a port over both."""

    def __init__(self, container: Container) -> None:
        self._values: defaultdict[str, dict[str, str]] = defaultdict(dict)
        """By the number of the port. "" is for all ports."""
        self._labelled: defaultdict[str, set[str]] = defaultdict(set)
        self._used: set[tuple[str, str]] = set()
        for source in (container.environment, container.labels):
            for key, value in source.items():
                if key.startswith("SERVICE_"):
                    name = attribute_name(key)
                    number, _, rest = name.partition("_")
                    port, name = (number, rest) if rest and number.isdecimal() else ("", name)
                    self._values[port][name] = value
                    if source is container.labels:
                        self._labelled[port].add(name)

    def names_port(self, port: int) -> bool:
        return bool(self._values.get(str(port)))

    def requested_ports(self) -> list[int]:
        """Return the ports that have their own name or health check."""
        return [
            int(port)
            for port, values in self._values.items()
            if re.fullmatch(r"[1-9][0-9]{0,4}", port) and int(port) < 1 << 16
            if any(name == "name" or name.startswith("check_") for name in values)
        ]

    def wants_service(self, ports: Collection[int]) -> bool:
        """Whether it has settings, and they don't say to ignore the container, or all of these ports."""
        asks = any(name != "ignore" for values in self._values.values() for name in values)
        return asks and not all(self.of(port).get("ignore") for port in ports or (0,))

    def of(self, port: int) -> Settings:
        general, special = self._values[""], self._values.get(str(port), {})
        of_general = general.keys() - self._labelled[""] - special.keys()
        from_environment = frozenset(of_general | (special.keys() - self._labelled[str(port)]))
        return Settings(general, special, from_environment, str(port), self._used)

    def unused_checks(self, ports: Collection[int]) -> list[str]:
        """The keys `SERVICE_CHECK_…` for all ports or one of these whose value nobody has asked for."""
        return [
            _key(port, name)
            for port in ("", *map(str, ports))
            for name, value in self._values.get(port, {}).items()
            if name.startswith("check_") and is_on(value) and (port, name) not in self._used
        ]

    def of_other_ports(self, ports: Collection[int]) -> list[str]:
        """The keys that ask for something for any other port."""
        others = self._values.keys() - {"", *map(str, ports)}
        return [
            _key(port, name) for port in others if "ignore" not in self._values[port] for name in self._values[port]
        ]


def is_on(value: str) -> bool:
    return value.strip().lower() not in ("", "false", "no", "0")


def _key(port: str, name: str) -> str:
    return f"SERVICE_{port}{port and '_'}{name.upper()}"


def attribute_name(text: str) -> str:
    """`region` for `SERVICE_REGION`, and for `REGION`."""
    return text.removeprefix("SERVICE_").lower()


def looks_secret(name: str) -> bool:
    return _SECRET_NAME.search(name) is not None
