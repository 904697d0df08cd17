"""The parameter `filter`: Consul's expressions, such as `Service.Meta.zone == east and "v2" in Service.Tags`.

`matches` is refused: one regular expression of Python can keep the whole server busy for hours."""

from __future__ import annotations

import json
import re
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from typing import Any, Final, TypeAlias

from etcdpy.registry.consul.documents import Document

Filter: TypeAlias = Callable[[Document], bool]

LONGEST: Final = 200
"""The largest number of tokens."""

_TOKEN: Final = re.compile(r'\s*("(?:[^"\\]|\\.)*"|`[^`]*`|[=!]=|[()\[\]]|[^\s"`=!()\[\]]+)')
_OPERATORS: Final = {
    ("==",): ("equals", True),
    ("!=",): ("equals", False),
    ("contains",): ("has", True),
    ("not", "contains"): ("has", False),
    ("in",): ("in", True),
    ("not", "in"): ("in", False),
    ("is", "empty"): ("empty", True),
    ("is", "not", "empty"): ("empty", False),
}


def parse_filter(text: str, example: Document) -> Filter:
    """`example` has all fields that the expression may name. Raises ValueError."""
    tokens = _TOKEN.findall(text)
    if _TOKEN.sub("", text).strip() or len(tokens) > LONGEST:
        raise ValueError(f"it has an incomplete quote or operator, or more than {LONGEST} tokens")
    parser = _Parser(tokens, example)
    found = parser.alternatives()
    if parser.tokens:
        raise ValueError(f"unexpected {parser.tokens[0]!r}")
    return found


class _Parser:
    def __init__(self, tokens: Sequence[str], example: Document) -> None:
        self.tokens = deque(tokens)
        self._example = example

    def alternatives(self) -> Filter:
        parts = [self._conditions()]
        while self._take("or"):
            parts.append(self._conditions())
        return lambda document: any(part(document) for part in parts)

    def _conditions(self) -> Filter:
        parts = [self._condition()]
        while self._take("and"):
            parts.append(self._condition())
        return lambda document: all(part(document) for part in parts)

    def _condition(self) -> Filter:
        if self._take("not"):
            negated = self._condition()
            return lambda document: not negated(document)
        if not self._take("("):
            return self._comparison()
        inner = self.alternatives()
        self._expect(")")
        return inner

    def _comparison(self) -> Filter:
        left = self._operand()
        test, expected = next((found for words, found in _OPERATORS.items() if self._take(*words)), ("", True))
        if not test:
            raise ValueError(f"expected ==, !=, in, contains or is empty after {left[0]!r}")
        right = [""] if test == "empty" else self._operand()
        selector, value = (right, left[0]) if test == "in" else (left, right[0])
        path, text = [*selector[0].split("."), *selector[1:]], _unquoted(value)
        if not _exists(self._example, path):
            raise ValueError(f"unknown selector {'.'.join(path)!r}")
        return lambda document: any(_holds(test, found, text) == expected for found in _values(document, path))

    def _operand(self) -> list[str]:
        """A word or a quoted text, and the keys in brackets after it."""
        parts = [self._word()]
        while self._take("["):
            parts.append(_unquoted(self._word()))
            self._expect("]")
        return parts

    def _word(self) -> str:
        if not self.tokens or self.tokens[0] in ("(", ")", "[", "]", "==", "!="):
            raise ValueError("a selector or a value is missing")
        return self.tokens.popleft()

    def _take(self, *words: str) -> bool:
        if tuple(self.tokens)[: len(words)] != words:
            return False
        for _ in words:
            self.tokens.popleft()
        return True

    def _expect(self, word: str) -> None:
        if not self._take(word):
            raise ValueError(f"{word!r} is missing")


def _unquoted(token: str) -> str:
    return str(json.loads(token)) if token.startswith('"') else token.strip("`")


def _exists(example: Any, path: Sequence[str]) -> bool:
    """An empty object in the example stands for a map with any keys."""
    if not path or example == {}:
        return len(path) <= 1
    if isinstance(example, list):
        return any(_exists(item, path) for item in example)
    return isinstance(example, dict) and path[0] in example and _exists(example[path[0]], path[1:])


def _values(value: Any, path: Sequence[str]) -> Iterator[Any]:
    """One for each item of a list on the path. None for a key that a map doesn't have."""
    if not path:
        yield value
    elif isinstance(value, list):
        for item in value:
            yield from _values(item, path)
    else:
        yield from _values(value.get(path[0]), path[1:])


def _holds(test: str, found: Any, text: str) -> bool:
    if test == "empty":
        return not found
    if test == "equals":
        return found is not None and text == (found if isinstance(found, str) else json.dumps(found))
    return isinstance(found, str | list | dict) and text in found
