"""The public names of the package, and its small modules."""

from __future__ import annotations

import ast
from pathlib import Path

import pytest

import cluster


def test_all_public_names_exist_for_programs_and_for_type_checkers() -> None:
    (checked,) = (node for node in ast.parse(Path(cluster.__file__).read_text()).body if isinstance(node, ast.If))
    typed = {alias.asname for node in checked.body if isinstance(node, ast.ImportFrom) for alias in node.names}
    assert typed == set(cluster._MODULES)
    for name in typed:
        assert getattr(cluster, str(name)).__name__ == name
    with pytest.raises(AttributeError, match="no attribute 'Nothing'"):
        cluster.Nothing  # noqa: B018
