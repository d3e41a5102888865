"""Runs the client example of the README."""

import re
import subprocess
import sys

from harness import ROOT


def test_the_client_example_pushes_consumes_and_acknowledges_in_every_run(broker):
    [example] = re.findall(r"^```python\n(.*?)^```$", (ROOT / "README.md").read_text(), re.M | re.S)
    for _ in range(2):
        printed = subprocess.check_output([sys.executable, "-c", example.replace("http://localhost:6632", broker.url(""))], text=True)
        assert printed.splitlines()[0] == "{'total': 42}"
    assert broker.get("/api/v1/resources/queues/checkouts/depth", group="billing").json()["pending"] == 0
