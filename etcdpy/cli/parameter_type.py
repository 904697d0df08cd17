"""`click.ParamType[T]` for all supported versions of click. Before 8.4, the class takes no type argument."""

from __future__ import annotations

from typing import TYPE_CHECKING, Generic, TypeVar

import click

if TYPE_CHECKING:
    from click import ParamType as ParamType
else:
    Value = TypeVar("Value")

    class ParamType(click.ParamType, Generic[Value]):
        pass
