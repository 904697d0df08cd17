"""A plugin for `make test-oldest`. The tests read a `CliRunner`'s two streams apart, as click does from 8.2 on."""

import functools

from click.testing import CliRunner, Result

if hasattr(CliRunner(), "mix_stderr"):
    CliRunner.__init__ = functools.partialmethod(CliRunner.__init__, mix_stderr=False)
    Result.output = property(lambda result: result.stdout + result.stderr)
