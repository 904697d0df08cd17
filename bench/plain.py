"""etcdpy as plain Python, which is what `pip install` gives: a copy of the sources without the compiled modules."""

from __future__ import annotations

import contextlib
import shutil
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

from .result import PLAIN
from .servers import Product

_CHECKOUT = Path(__file__).resolve().parent.parent


@contextlib.contextmanager
def plain_etcdpy() -> Iterator[Product]:
    with tempfile.TemporaryDirectory(prefix="etcdpy-plain-") as directory:
        for package in ("raft", "cluster", "etcdpy"):
            shutil.copytree(_CHECKOUT / package, Path(directory, package))
        with checkout_as(PLAIN, Path(directory)) as product:
            yield product


@contextlib.contextmanager
def checkout_as(name: str, checkout: Path) -> Iterator[Product]:
    """The server of another checkout, with this Python. It uses that checkout's compiled modules, if it has any."""
    with tempfile.TemporaryDirectory(prefix="etcdpy-program-") as directory:
        for program, module in (("etcdpy", "etcdpy.__main__"), ("etcdpyctl", "etcdpy.cli.main")):
            Path(directory, program).write_text(
                f"#!{sys.executable}\nimport sys\nsys.path.insert(0, {str(checkout.resolve())!r})\n"
                f"from {module} import main\nraise SystemExit(main())\n"
            )
            Path(directory, program).chmod(0o700)
        yield Product(name, str(Path(directory, "etcdpy")))
