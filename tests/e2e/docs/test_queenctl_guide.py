"""Runs the commands of the guides that use queenctl verbatim."""

import pytest

from harness import QUEENCTL
from test_guides import follow, shell  # noqa: F401


@pytest.mark.parametrize("guide,examples", [("queenctl.md", 7), ("message-content.md", 2),
                                            ("controls.md", 4), ("../operations/on-call.md", 6)])
def test_queenctl_guide_examples(shell, broker, work, guide, examples):  # noqa: F811
    shell.port = broker.port
    shell.process.stdin.write(f"unset ${{!QUEEN_*}}; export QUEEN_CONFIG={work}/config.yaml PATH={QUEENCTL.parent}:$PATH\n")
    assert follow(shell, guide) == examples
