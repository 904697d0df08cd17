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
        # Python looks for modules in the directory of a script first.
        program = Path(directory, "start")
        program.write_text(f"#!{sys.executable}\nfrom etcdpy.__main__ import main\nraise SystemExit(main())\n")
        program.chmod(0o700)
        yield Product(PLAIN, str(program))
