"""Runs the commands of docs/operations/verify-a-lake.md and restore-from-the-lake.md verbatim, each in one shell, against a real bucket."""

import re

import pytest

from harness import QUEENCTL, ROOT
from ports import free_port
from test_guides import Shell, same, values


def blocks(page: str) -> list[tuple[str, str]]:
    return re.findall(r"^```(bash|json|text)\n(.*?)^```$", (ROOT / "docs/operations" / page).read_text(), re.M | re.S)


class LakeShell(Shell):
    """Substitutes the test server's address, key and bucket, and the binaries under test."""

    def __init__(self, port: int, directory, bucket):
        self.bucket = bucket
        super().__init__(port, directory)

    def substitute(self, commands: str) -> str:
        server_info = self.bucket.server_info
        out = super().substitute(commands).replace("http://127.0.0.1:9000", server_info["endpoint"])
        out = out.replace("QUEEN_S3_ACCESS_KEY=...", f"QUEEN_S3_ACCESS_KEY={server_info['accessKey']}")
        out = out.replace("QUEEN_S3_SECRET_KEY=...", f"QUEEN_S3_SECRET_KEY={server_info['secretKey']}")
        out = out.replace("QUEEN_S3_BUCKET=lake", f"QUEEN_S3_BUCKET={self.bucket.name}")
        return out.replace("build/release/queenctl", str(QUEENCTL))


@pytest.fixture
def shell(work, bucket):
    made = LakeShell(free_port(), work, bucket)
    yield made
    made.close()


@pytest.mark.sample(1)
@pytest.mark.parametrize("page", ["verify-a-lake.md", "restore-from-the-lake.md"])
def test_the_examples_print_what_the_page_shows(shell, page):
    printed, compared = "", 0
    for language, body in blocks(page):
        if language == "bash":
            printed = shell.run(body)
            continue
        right = same(values(body), values(printed)) if language == "json" else printed.split() == body.split()
        assert right, f"shown:\n{body}\nprinted:\n{printed}"
        compared += 1
    assert compared == 4
