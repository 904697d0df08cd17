"""Makes Python import a checkout's compiled modules instead of their sources.

`tools.compile` puts the compiled modules in build/compiled, with a list of the files that they depend on and a
fingerprint of these files. They are used only while the files still have this fingerprint, so an edit always takes
effect. An installed package has its compiled modules next to the sources, and does not need this module.

`prefer` must run before the other modules are imported. So this module imports none of them.
"""

from __future__ import annotations

import hashlib
import sys
import sysconfig
from collections.abc import Iterable, Sequence
from importlib.abc import MetaPathFinder
from importlib.machinery import ModuleSpec
from importlib.util import spec_from_file_location
from pathlib import Path
from types import ModuleType

CHECKOUT = Path(__file__).parents[2]
PACKAGES = ("raft", "cluster", "etcdpy")
MADE_OF = "made-of"
"""The file next to the compiled modules: the fingerprint, then one line for each file that it covers."""

SUFFIX: str = sysconfig.get_config_var("EXT_SUFFIX")
"""The file suffix of extension modules. It contains Python's version and the machine type."""


class CompiledModules(MetaPathFinder):
    """Imports the extension modules below a directory."""

    def __init__(self, directory: Path) -> None:
        self.files = {
            ".".join(file.relative_to(directory).parts).removesuffix(SUFFIX): file
            for file in directory.rglob(f"*{SUFFIX}")
        }

    def find_spec(self, name: str, path: Sequence[str] | None, target: ModuleType | None = None) -> ModuleSpec | None:
        file = self.files.get(name)
        return spec_from_file_location(name, file) if file else None


def prefer(checkout: Path = CHECKOUT) -> bool:
    """Makes later imports use the checkout's compiled modules. Returns False, and changes nothing, if they don't match
    the sources, or if one of them is already imported from its source: no module may be loaded twice."""
    if not is_fresh(checkout):
        return False
    finder = CompiledModules(directory(checkout))
    if finder.files.keys() & sys.modules.keys():
        return False
    sys.meta_path.insert(0, finder)
    return True


def is_compiled(module: ModuleType) -> bool:
    return str(module.__file__).endswith(SUFFIX)


def is_fresh(checkout: Path = CHECKOUT) -> bool:
    """Whether the checkout has compiled modules, and no file that they depend on has changed since."""
    try:
        made_of, *files = (directory(checkout) / MADE_OF).read_text().split("\n")
        return made_of == fingerprint(checkout, files)
    except FileNotFoundError:
        return False


def fingerprint(checkout: Path, files: Iterable[str]) -> str:
    """A hash of these files' names and contents, and of the Python that runs them. Raises FileNotFoundError."""
    digest = hashlib.sha256(SUFFIX.encode())
    for name in files:
        content = (checkout / name).read_bytes()
        digest.update(b"%s\0%d\0%s" % (name.encode(), len(content), content))
    return digest.hexdigest()


def directory(checkout: Path) -> Path:
    return checkout / "build" / "compiled"
