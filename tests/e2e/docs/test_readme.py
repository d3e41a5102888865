"""Runs the commands of the README."""

import subprocess

from guides import Reader, Step, code_blocks, steps
from harness import ROOT
from ports import free_port


def test_it_opens_with_the_demo_and_the_tests():
    first = steps("../README.md")[0].bash
    assert [line.split()[0] for line in first.splitlines()] == ["./scripts/demo", "./scripts/test"]


def test_the_commands_to_try_reach_a_query_of_the_table(work):
    _, start, query = (step.bash for step in steps("../README.md") if step.bash)
    [result] = code_blocks((ROOT / "README.md").read_text(), "json")
    start = "QUEEN_KAFKA_PORT=0 " + start.removeprefix("build/dev/")
    wait = "until curl -fs localhost:6632/health >/dev/null; do kill -0 $! || exit; sleep 0.1; done"
    with Reader(free_port(), work) as reader:
        reader.perform(Step(f"({start}) >&2 & {wait}", python=None, json=None, text=None))
        reader.perform(Step(query, python=None, json=f'["…", "…"] {result}', text=None))


def test_the_tests_name_a_hard_limit_on_open_files_that_is_too_low():
    done = subprocess.run(
        ["bash", "-c", "ulimit -n 1024 && exec scripts/test layering"], cwd=ROOT, capture_output=True, text=True
    )
    assert done.returncode == 1
    assert "(ulimit -Hn) is 1024" in done.stderr
