"""Runs the commands of docs/operations/cluster.md verbatim, in one shell, and compares their output."""

import contextlib
import os
import re
import signal

import pytest

from ports import free_port_block
from test_guides import Shell, follow


class ClusterShell(Shell):
    """Substitutes free ports for the guide's 664N and 740N."""

    def __init__(self, directory):
        self.tens = {"664": free_port_block() // 10, "740": free_port_block() // 10}
        super().__init__(0, directory)

    def substitute(self, commands: str) -> str:
        moved = re.sub(r"(?<=[: ])(664|740)(?=[1-4$])", lambda found: str(self.tens[found[1]]), commands)
        return super().substitute(moved.replace("localhost:", "127.0.0.1:"))

    def run(self, commands: str) -> str:
        printed = super().run(commands)
        assert "timed out" not in printed, printed
        return printed

    def close(self) -> None:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.process.pid, signal.SIGKILL)  # the nodes are children of the shell's jobs
        self.process.communicate()
        self.errors.close()


@pytest.fixture
def shell(work):
    made = ClusterShell(work)
    yield made
    made.close()


@pytest.mark.full
def test_cluster_guide_examples(shell):
    assert follow(shell, "../operations/cluster.md") == 8
