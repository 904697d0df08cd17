"""A number to which many clients can add.

The key's value is the sum, followed by the unique marks of the last additions with their results: `42 9f3c=41 07aa=42`.
After a lost answer, the client looks for its mark. If the mark is missing, the addition had no effect."""

from __future__ import annotations

import secrets
from typing import Final

from etcdpy.client.errors import CompareFailed, EtcdError, KeyExists, KeyNotFound, Unavailable, UnknownOutcome
from etcdpy.client.flow import Flow
from etcdpy.client.keys import get, put
from etcdpy.client.session import Session
from etcdpy.client.values import Node

MARKS: Final = 32


class Counter:
    def __init__(self, session: Session, path: str) -> None:
        self._session = session
        self._path = path

    def value(self) -> Flow[int]:
        """Returns the sum, or 0 before the first addition."""
        return _read_value(self._path, (yield from self._read()))[0]

    def add(self, n: int) -> Flow[int]:
        """Returns the sum after this addition."""
        if isinstance(n, bool) or not isinstance(n, int):
            raise TypeError(f"n {n!r}: expected a whole number")
        mark = secrets.token_hex(8)
        last_before_doubt: str | None = None
        while True:
            try:
                node = yield from self._read()
            except Unavailable as error:
                raise _after_doubt(error, last_before_doubt) from None
            total, marks = _read_value(self._path, node)
            if mark in marks:
                return marks[mark]
            if last_before_doubt is not None and len(marks) == MARKS and last_before_doubt not in marks:
                raise UnknownOutcome("the addition may have happened", cause="too many others came after it")
            try:
                yield from self._replace(node, total + n, {**marks, mark: total + n})
            except (CompareFailed, KeyExists, KeyNotFound):
                continue  # another client was faster, or an earlier attempt has arrived late
            except Unavailable as error:
                raise _after_doubt(error, last_before_doubt) from None
            except UnknownOutcome:
                last_before_doubt = next(reversed(marks), "")
            else:
                return total + n

    def _read(self) -> Flow[Node | None]:
        try:
            return (yield from get(self._session, self._path, quorum=True))
        except KeyNotFound:
            return None

    def _replace(self, node: Node | None, total: int, marks: dict[str, int]) -> Flow[None]:
        newest = list(marks.items())[-MARKS:]
        text = " ".join([str(total), *(f"{mark}={sum_}" for mark, sum_ in newest)])
        condition = {"prevExist": "false"} if node is None else {"prevIndex": str(node.modified_index)}
        yield from put(self._session, self._path, text, None, **condition)


def _after_doubt(error: Unavailable, last_before_doubt: str | None) -> EtcdError:
    """Unavailable says that nothing was changed. This is unknown if an earlier attempt got no answer."""
    if last_before_doubt is None:
        return error
    return UnknownOutcome("the addition may have happened", cause=error.cause)


def _read_value(path: str, node: Node | None) -> tuple[int, dict[str, int]]:
    """Raises ValueError if the key holds something else."""
    if node is None:
        return 0, {}
    try:
        total, *marks = (node.value or "").split()
        return int(total), {mark: int(sum_) for mark, _, sum_ in (text.partition("=") for text in marks)}
    except ValueError:
        raise ValueError(f"{path} holds {node.value!r}, which is not a counter") from None
