"""An application's right to a prefix.

Each host on which it was added has its own key for it, and so its own *grant*. The name of the grant's user contains
the id of that key. So a later application with the same name brings no earlier certificate back to life.

Grants are in the roster, like hosts. So no write to the store and no restore can create one or undo its removal,
and the CRL has the removed ones."""

from __future__ import annotations

import re
from typing import Final, NamedTuple

LONGEST_NAME: Final = 40
LONGEST_PREFIX: Final = 255
AGENTS_KEYS: Final = "/_agent/"

_NAME: Final = re.compile(rf"[a-z0-9][a-z0-9_.-]{{0,{LONGEST_NAME - 1}}}")


class Rights(NamedTuple):
    prefix: str
    is_read_only: bool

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
