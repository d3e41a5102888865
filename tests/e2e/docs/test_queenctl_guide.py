"""Runs the commands of docs/guides/queenctl.md verbatim."""

from harness import QUEENCTL
from test_guides import follow, shell  # noqa: F401


def test_queenctl_guide_examples(shell, broker, work):  # noqa: F811
    shell.port = broker.port
    shell.process.stdin.write(f"unset ${{!QUEEN_*}}; export QUEEN_CONFIG={work}/config.yaml PATH={QUEENCTL.parent}:$PATH\n")
    assert follow(shell, "queenctl.md") == 7
