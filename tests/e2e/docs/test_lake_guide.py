"""Runs the commands of docs/operations/verify-a-lake.md verbatim, in one shell, against a real bucket."""

import json
import re

import pytest

from harness import QUEENCTL, ROOT
from ports import free_port
from test_guides import Shell, same, values

GUIDE = (ROOT / "docs/operations/verify-a-lake.md").read_text()
SINK_GUIDE = (ROOT / "docs/guides/s3-sink.md").read_text()


def blocks() -> list[tuple[str, str]]:
    return re.findall(r"^```(bash|json|text)\n(.*?)^```$", GUIDE, re.M | re.S)


class LakeShell(Shell):
    """Substitutes the test server's address and key, and the binaries under test."""

    def __init__(self, port: int, directory, bucket):
        self.bucket = bucket
        super().__init__(port, directory)

    def substitute(self, commands: str) -> str:
        server_info = self.bucket.server_info
        out = super().substitute(commands).replace("http://127.0.0.1:9000", server_info["endpoint"])
        out = out.replace("QUEEN_S3_ACCESS_KEY=...", f"QUEEN_S3_ACCESS_KEY={server_info['accessKey']}")
        out = out.replace("QUEEN_S3_SECRET_KEY=...", f"QUEEN_S3_SECRET_KEY={server_info['secretKey']}")
        return out.replace("build/release/queenctl", str(QUEENCTL))


@pytest.fixture
def shell(work, bucket):
    made = LakeShell(free_port(), work, bucket)
    yield made
    made.close()


def test_guide_examples_run_and_restore_the_window_unchanged(shell, work):
    (work / "restore.py").write_text(re.search(r"^```python\n(.*?)^```$", SINK_GUIDE, re.M | re.S)[1])
    printed, compared = "", 0
    for language, body in blocks():
        if language == "bash":
            printed = shell.run(body)
            continue
        right = same(values(body), values(printed)) if language == "json" else printed.split() == body.split()
        assert right, f"shown:\n{body}\nprinted:\n{printed}"
        compared += 1
    assert compared == 4
    for partition, expected in (("cust-0", ["order-2-2"]), ("cust-1", ["order-2-1", "order-2-3"])):
        entry = json.dumps({"entries": [{"queue": "orders-again", "partition": partition, "offset": 0}]})
        response = shell.run(f"curl -s localhost:6632/api/v1/fetch -d '{entry}'")
        records = json.loads(response)["entries"][0]["records"]
        assert [record["transactionId"] for record in records] == expected
        assert all(f'"payload":{{"total":{name[-1]}.50}}' in response for name in expected)
