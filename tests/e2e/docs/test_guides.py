"""Runs the curl commands of each guide verbatim in one shell and compares their output with the documented output."""

import json
import os
import re
import subprocess

import pytest

from harness import BINARY, ROOT
from ports import free_port


def steps(guide: str) -> list[tuple[str, str | None]]:
    """Returns (commands, documented output or None) pairs in order."""
    text = (ROOT / "docs/guides" / guide).read_text()
    blocks = re.findall(r"^```(bash|json)\n(.*?)^```$", text, re.M | re.S)
    out: list[tuple[str, str | None]] = []
    for language, body in blocks:
        if language == "bash":
            out.append((body, None))
        else:
            assert out[-1][1] is None, f"{guide}: output without a command: {body}"
            out[-1] = (out[-1][0], body)
    return out


def values(text: str) -> list:
    """Parses consecutive JSON values. Numbers keep their text, so 12.50 differs from 12.5."""
    decoder, out, at = json.JSONDecoder(parse_float=lambda digits: f"number {digits}"), [], 0
    while (at := re.compile(r"\s*").match(text, at).end()) < len(text):
        value, at = decoder.raw_decode(text, at)
        out.append(value)
    return out


def same(documented, got) -> bool:
    if documented == "…":
        return got is not None
    if isinstance(documented, dict):
        return isinstance(got, dict) and documented.keys() == got.keys() and all(same(documented[k], got[k]) for k in documented)
    if isinstance(documented, list):
        return isinstance(got, list) and len(documented) == len(got) and all(map(same, documented, got))
    return type(documented) is type(got) and documented == got


class Shell:
    """One bash process for all steps of a guide, so that jobs and variables persist."""

    def __init__(self, port: int, directory):
        self.port, self.directory = port, directory
        self.errors = open(directory / "stderr", "w+")
        self.process = subprocess.Popen(["bash"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=self.errors,
                                        text=True, cwd=ROOT, start_new_session=True,
                                        env={**os.environ, "PORT": str(port), "QUEEN_RAFT_DISK_HIGH_PCT": "100"})

    def substitute(self, commands: str) -> str:
        """Substitutes this test's port, directories and binary into the commands."""
        out = commands.replace("localhost:6632", f"127.0.0.1:{self.port}").replace("/tmp/", f"{self.directory}/")
        return out.replace("build/release/queen ", f"{BINARY} ")

    def run(self, commands: str) -> str:
        end = "--end-of-the-block--"
        self.process.stdin.write(f"{self.substitute(commands)}\necho; echo {end}\n")
        self.process.stdin.flush()
        lines = []
        for line in self.process.stdout:
            if line.strip() == end:
                return "".join(lines)
            lines.append(line)
        self.errors.seek(0)
        raise AssertionError(f"the shell ended: {''.join(lines)}{self.errors.read()}")

    def close(self) -> None:
        self.process.stdin.write("kill -9 $(jobs -p) 2>/dev/null\nexit\n")
        self.process.stdin.close()
        self.process.wait(timeout=60)
        self.errors.close()


@pytest.fixture
def shell(work):
    made = Shell(free_port(), work)
    yield made
    made.close()


def follow(shell: Shell, guide: str) -> int:
    compared = 0
    for commands, documented in steps(guide):
        printed = shell.run(commands)
        if documented is None:
            continue
        assert same(values(documented), values(printed)), f"{guide}: {commands}\nshown:\n{documented}\nprinted:\n{printed}"
        compared += 1
    return compared


def test_quickstart_examples(shell):
    assert follow(shell, "../getting-started.md") >= 10


def test_streams_guide_examples(shell, make_broker):
    broker = make_broker().start()
    shell.port = broker.port
    assert follow(shell, "streams.md") == 6


@pytest.mark.full
@pytest.mark.serial  # several commands run within a lease of one second
def test_consuming_guide_examples(shell, make_broker):
    broker = make_broker().start()
    shell.port = broker.port
    assert follow(shell, "consuming.md") >= 9


def test_kv_guide_examples(shell, make_broker):
    broker = make_broker().start()
    shell.port = broker.port
    assert follow(shell, "kv.md") >= 10


def test_encryption_guide_examples(shell):
    assert follow(shell, "encryption.md") == 6


def test_ephemeral_guide_examples(shell, make_broker):
    shell.port = make_broker().start().port
    assert follow(shell, "ephemeral.md") >= 3


def test_timers_guide_examples(shell, make_broker):
    shell.port = make_broker().start().port
    assert follow(shell, "timers.md") >= 3


def test_transactions_guide_examples(shell, make_broker):
    shell.port = make_broker().start().port
    assert follow(shell, "transactions.md") >= 3


def test_securing_a_node_guide_examples(shell):
    assert follow(shell, "securing-a-node.md") == 3
