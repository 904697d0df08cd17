"""On macOS: the signals and the descendants of the command of `lock` and `service run`."""

import os
import signal
import subprocess
import sys

import pytest

from tests.support.terminal import CTRL_C, Terminal

RUN = (sys.executable, "-c", "import sys; from etcdpy.cli.child import Child; sys.exit(Child(sys.argv[1:]).wait())")
TRAPS = "for name in HUP INT TERM; do trap \"echo got $name\" $name; done; trap 'exit 7' USR2; echo ready"
COUNTING = ("sh", "-c", f"{TRAPS}; while :; do sleep 0.05; done")
STOPPING = """
import sys
from etcdpy.cli import child
child.GRACE_SECONDS = 0.01
command = child.Child(sys.argv[1:])
input()
command.stop()
print(command.wait())
"""
STUBBORN = ("sh", "-c", "trap '' TERM; sh -c 'echo ready; sleep 100; exit'; exit")

needs_ps = pytest.mark.skipif(not os.path.exists("/bin/ps"), reason="no `ps`: apt-get install procps")


def test_each_signal_is_passed_on_once(mac):
    with mac.start(*RUN, *COUNTING, start_new_session=True) as process:
        assert process.stdout.readline() == "ready\n"
        for name in ("HUP", "INT", "TERM"):
            process.send_signal(signal.Signals[f"SIG{name}"])
            assert process.stdout.readline() == f"got {name}\n"
        process.send_signal(signal.SIGUSR2)
        assert process.stdout.read() == ""
    assert process.returncode == 7


def test_ctrl_c_reaches_the_command_once(mac):
    with Terminal([*RUN, *COUNTING], mac.environment) as terminal:
        terminal.wait_for("ready")
        terminal.process.send_signal(signal.SIGSTOP)  # so that a second signal would arrive after the first
        terminal.press(CTRL_C)
        terminal.wait_for("got INT")
        terminal.process.send_signal(signal.SIGCONT)
        terminal.process.send_signal(signal.SIGTERM)
        terminal.wait_for("got TERM")
        terminal.process.send_signal(signal.SIGUSR2)
        assert terminal.wait() == 7
    assert terminal.shown.count("got INT") == 1


def test_the_command_inherits_that_a_signal_is_ignored(mac):
    assert mac.run("nohup", *RUN, "sh", "-c", "kill -HUP $$; echo alive") == "alive\n"


@needs_ps
def test_a_stopped_command_ends_with_its_descendants(mac):
    with mac.start(sys.executable, "-c", STOPPING, *STUBBORN, stdin=subprocess.PIPE) as process:
        assert process.stdout.readline() == "ready\n"
        assert process.communicate("\n", timeout=60)[0] == "137\n"  # until all processes have closed the pipe


@needs_ps
def test_the_descendants_end_when_the_program_is_killed(mac):
    with mac.start(*RUN, *STUBBORN) as process:
        assert process.stdout.readline() == "ready\n"
        process.kill()
        assert process.communicate(timeout=60)[0] == ""


@needs_ps
def test_an_orphan_is_stopped_with_the_command(mac):
    command = ("sh", "-c", "trap '' TERM HUP; (sleep 100 &); echo ready; exec sleep 100")
    with mac.start(sys.executable, "-c", STOPPING, *command, stdin=subprocess.PIPE, start_new_session=True) as process:
        assert process.stdout.readline() == "ready\n"
        assert process.communicate("\n", timeout=60)[0] == "137\n"
