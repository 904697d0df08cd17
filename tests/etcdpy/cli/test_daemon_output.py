"""The lines of a command are written before it ends."""

import subprocess
import sys
from unittest.mock import patch

import click

from etcdpy.cli.daemon_output import say
from etcdpy.server.process.logs import ThreadHandler


def test_each_command_of_a_process_waits_once_for_its_lines(capfd):
    @click.command()
    def command():
        say("one")
        say("two")

    wait = ThreadHandler.wait_until_written
    for _ in range(2):
        with patch.object(ThreadHandler, "wait_until_written", autospec=True, side_effect=wait) as waited:
            command.main([], standalone_mode=False)
        waited.assert_called_once()
        assert "one\ntwo\n" in capfd.readouterr().err


def test_a_signal_during_the_first_line_leaves_no_traceback_at_the_exit():
    program = """
from unittest.mock import patch
from etcdpy.cli.daemon_output import say
with patch("threading.Event.wait", side_effect=SystemExit):  # where Python waits for a new thread
    say("one")
"""
    ended = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True)
    assert (ended.returncode, ended.stderr) == (0, "")
