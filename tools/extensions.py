"""Turns Python modules into extension modules, for `setup.py`: one library, and a small loader for each module.

mypyc writes about 40 MB of C. As one file, that needs gigabytes of memory, and can use only one core. With a file for
each module, the compiler would read the same large headers 170 times. So neighbouring modules are joined into *parts*,
which compile side by side. The parts are the same on every machine.
"""

from __future__ import annotations

import multiprocessing
import os
from collections.abc import Iterator, Sequence
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Final

from setuptools import Extension
from setuptools.command.build_ext import build_ext

from tools.jobs import jobs

PART_BYTES: Final = 2_000_000
"""The C code of one part. The compiler's memory grows with it: see `jobs.JOB_BYTES`."""

MYPY_OPTIONS: Final = ["--config-file=", "--no-site-packages", "--ignore-missing-imports", f"--cache-dir={os.devnull}"]
"""pip builds without the dependencies. No other build reads them either, so all give the same code."""

COMPILER_OPTIONS: Final = [
    "-fvisibility=hidden",  # otherwise, each function may be replaced at run time, and none is inlined
    "-fno-plt",  # calls into the interpreter need one jump less
    "-Wno-misleading-indentation",  # this check reads a C file again and again
    "-Wno-error",  # a newer compiler may have a new warning about mypyc's code
]


def translate(files: Sequence[str]) -> list[Extension]:
    """Writes the C code into build/. Returns the library, and then the loaders. mypyc runs in a child process, so that
    its memory is free again for the C compilers."""
    with ProcessPoolExecutor(1, multiprocessing.get_context("fork")) as child:
        extensions = child.submit(_run_mypyc, files).result()
    for extension in extensions:
        extension.extra_compile_args = [*extension.extra_compile_args, *COMPILER_OPTIONS]
    return extensions


def _run_mypyc(files: Sequence[str]) -> list[Extension]:
    from mypyc.build import mypycify

    return list(mypycify([*MYPY_OPTIONS, *files], opt_level="2", debug_level="0", multi_file=True, group_name="etcdpy"))


def in_parts(sizes: dict[str, int]) -> Iterator[list[str]]:
    """Groups files in their order, in which the modules of a package follow each other."""
    part: list[str] = []
    for file, size in sizes.items():
        if part and sum(sizes[one] for one in part) + size > PART_BYTES:
            yield part
            part = []
        part.append(file)
    yield part


def _write_parts(sources: Sequence[str]) -> Iterator[str]:
    """Yields a C file for each part. mypyc's runtime must come before the generated headers, so it is its own part."""
    generated = {file: os.path.getsize(file) for file in sorted(sources) if Path(file).name.startswith("__native")}
    runtime = [file for file in sources if file not in generated]
    for number, files in enumerate([*in_parts(generated), runtime], 1):
        part = Path("build", f"__native_part_{number}.c")
        part.write_text("".join(f'#include "{os.path.relpath(file, part.parent)}"\n' for file in files))
        yield str(part)


class BuildInParts(build_ext):  # type: ignore[misc]  # setuptools has no types
    """setuptools builds several extensions side by side, but the files of each one after the other."""

    def build_extensions(self) -> None:
        self.parallel, self.force = jobs(), True
        library = self.extensions[0]
        parts = list(_write_parts(library.sources))
        self._report(0, len(parts))
        with ThreadPoolExecutor(self.parallel) as compilers:
            for done, objects in enumerate(compilers.map(partial(self._compile, library), parts), 1):
                library.extra_objects += objects
                self._report(done, len(parts))
        library.sources = []
        super().build_extensions()

    def _compile(self, library: Extension, part: str) -> list[str]:
        options = {"include_dirs": library.include_dirs, "extra_postargs": library.extra_compile_args}
        return list(self.compiler.compile([part], self.build_temp, **options))

    def _report(self, done: int, total: int) -> None:
        """Prints the line from which `compile.py` takes its progress."""
        print(f"{done} of {total} parts are compiled, {self.parallel} at a time\n", end="", flush=True)
