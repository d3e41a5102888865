"""Runs the commands and the client example of the README."""

import re
import subprocess
import sys

from guides import Reader, Step, steps
from harness import ROOT
from ports import free_port


def test_it_opens_with_the_demo_and_the_tests():
    first = steps("../README.md")[0].bash
    assert [line.split()[0] for line in first.splitlines()] == ["./scripts/demo", "./scripts/test"]


def test_the_commands_to_try_reach_a_query_of_the_table(work):
    _, start, query = (step.bash for step in steps("../README.md") if step.bash)
    start = "QUEEN_KAFKA_PORT=0 " + start.removeprefix("build/dev/")
    wait = "until curl -fs localhost:6632/health >/dev/null; do kill -0 $! || exit; sleep 0.1; done"
    with Reader(free_port(), work) as reader:
        reader.perform(Step(f"({start}) >&2 & {wait}", python=None, json=None, text=None))
        reader.perform(Step(query, python=None, json='["…"] [{"partition":"customer-17","total":42}]', text=None))


def test_the_client_example_pushes_consumes_and_acknowledges_in_every_run(broker):
    [example] = re.findall(r"^```python\n(.*?)^```$", (ROOT / "README.md").read_text(), re.M | re.S)
    for _ in range(2):
        printed = subprocess.check_output(
            [sys.executable, "-c", example.replace("http://localhost:6632", broker.url(""))], text=True
        )
        assert printed.splitlines()[0] == "{'total': 42}"
    assert broker.get("/api/v1/resources/queues/checkouts/depth", group="billing").json()["pending"] == 0


def test_the_tests_name_a_hard_limit_on_open_files_that_is_too_low():
    done = subprocess.run(
        ["bash", "-c", "ulimit -n 1024 && exec scripts/test layering"], cwd=ROOT, capture_output=True, text=True
    )
    assert done.returncode == 1
    assert "(ulimit -Hn) is 1024" in done.stderr
