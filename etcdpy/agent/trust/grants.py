"""An application's rights to key prefixes and to the service registry.

Each host on which it was added has its own key for it, and so its own *grant*. The name of the grant's user contains
the id of that key. So a later application with the same name brings no earlier certificate back to life.

Grants are in the roster, like hosts. So no write to the store and no restore can create one or undo its removal,
and the CRL has the removed ones."""

from __future__ import annotations

import re
from collections.abc import Collection
from typing import Final, NamedTuple, Self

from etcdpy.agent.errors import AgentError

LONGEST_NAME: Final = 40
LONGEST_PREFIX: Final = 255
MOST_OF_EACH: Final = 16
"""Prefixes and services of one application. Every exchange of the roster includes them."""
AGENTS_KEYS: Final = "/_agent/"

_NAME: Final = re.compile(rf"[a-z0-9][a-z0-9_.-]{{0,{LONGEST_NAME - 1}}}")
_SERVICE: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]{0,126}")


class Rights(NamedTuple):
    prefixes: tuple[str, ...]
    is_read_only: bool
    """Applies to the prefixes."""
    may_discover: bool = False
    services: tuple[str, ...] = ()
    """The names that the application may register."""

    @classmethod
    def of(cls, prefixes: Collection[str], is_read_only: bool, discover: bool, services: Collection[str]) -> Self:
        """Normalize the flags of `app add`, so that their order doesn't matter. Raises AgentError."""
        if not (prefixes or discover or services):
            raise AgentError("an application needs at least one of --prefix, --discover and --service")
        if is_read_only and services and not prefixes:
            raise AgentError("--read-only applies to --prefix, not to --service. To only read services, use --discover")
        for flag, values in (("--prefix", prefixes), ("--service", services)):
            if len(values) > MOST_OF_EACH:
                raise AgentError(f"{flag} is given {len(values)} times, but the limit is {MOST_OF_EACH}")
        is_read_only = is_read_only and bool(prefixes)
        return cls(tuple(sorted({*prefixes})), is_read_only, discover or bool(services), tuple(sorted({*services})))

    @property
    def is_one_prefix(self) -> bool:
        """Whether agents of 0.7.0 can represent these rights."""
        return len(self.prefixes) == 1 and not self.may_discover

    @property
    def columns(self) -> tuple[str, str]:
        """The prefixes and the kinds of access, for `app list`."""
        kinds = [self.access] if self.prefixes else []
        if self.may_discover:
            kinds.append("discover")
        kinds += [f"service={name}" for name in self.services]
        return ",".join(self.prefixes) or "-", ",".join(kinds)

    @property
    def access(self) -> str:
        return "read-only" if self.is_read_only else "read-write"


class Grant(NamedTuple):
    id: str
    name: str
    host: str
    """The id of the host that has the key."""
    rights: Rights
    removed_for: float = 0
    """The age of its removal in seconds, or 0."""

    @property
    def user(self) -> str:
        # Imported late: the member's process loads this module before it selects the compiled modules.
        from etcdpy.server.login.applications import user_of

        return user_of(self.name, self.id)

    @property
    def is_removed(self) -> bool:
        return bool(self.removed_for)


def parse_app_name(text: str) -> str:
    """Raises ValueError."""
    if not _NAME.fullmatch(text):
        raise ValueError(
            f"{text[:100]!r}: expected at most {LONGEST_NAME} lower-case letters, digits, dots, dashes or underscores"
        )
    return text


def parse_service(text: str) -> str:
    """The name becomes part of a permission, so it can't contain `/` or `*`. Raises ValueError."""
    if not _SERVICE.fullmatch(text):
        raise ValueError(f"{text[:100]!r}: expected a name such as shop-api, of at most 127 letters, digits or ._-")
    return text


def parse_prefix(text: str) -> str:
    """It must mean the same keys in both APIs. Raises ValueError."""
    is_path = text.startswith("/") and not re.search(r"//|/\.\.?(/|$)|\*", text)
    if not (is_path and text.isprintable() and len(text.encode()) <= LONGEST_PREFIX):
        raise ValueError(
            f"{text[:100]!r}: expected a path such as /shop/, without *, of at most {LONGEST_PREFIX} bytes"
        )
    if AGENTS_KEYS.startswith(text) or text.startswith(AGENTS_KEYS):
        raise ValueError(f"{text!r}: it includes keys of the agents, below {AGENTS_KEYS}. Choose one such as /shop/")
    return text
