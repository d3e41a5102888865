"""Text for people has no control characters, also in a pipe. Output for programs keeps its bytes."""

import json

import pytest

from ctl_runner import Ctl, scripted_server
from lake_directory import LakeDirectory
from sink_settings import FAST

HOSTILE = "\x1b]0;title\x07\x9b2J\nright\n"
ESCAPED = r"\u001b]0;title\u0007\u009b2J\u000aright\u000a"
PAYLOAD = '"\x9b\x7f"'  # JSON allows these unescaped


@pytest.fixture
def lake(make_broker, work) -> LakeDirectory:
    lake = LakeDirectory(work / "lake")
    broker = make_broker(**{**lake.settings("q"), **FAST}).start()
    assert broker.post("/api/v1/push", '{"items":[{"queue":"q","payload":%s}]}' % PAYLOAD).ok
    broker.wait_sink("q", lambda row: row["k"] == 1 and row["state"] == "filling")
    broker.terminate()
    return lake


def test_lake_verify_escapes_the_text_of_a_manifest(lake):
    [path] = [lake.path / key for key in lake.keys() if "/windows/" in key]
    manifest = json.loads(path.read_text())
    manifest["objects"][0]["key"] += HOSTILE
    path.write_text(json.dumps(manifest))

    assert ESCAPED in Ctl()("lake", "verify", "q", "--lake", lake.path, status=1).stdout
    report = Ctl().json("lake", "verify", "q", "--lake", lake.path, "--json", status=1)
    assert any(HOSTILE in (finding["key"] or "") for finding in report["findings"])


def test_lake_cat_keeps_the_bytes_of_a_payload(lake):
    assert PAYLOAD in Ctl()("lake", "cat", "q", "--lake", lake.path).stdout


def test_a_receipt_escapes_the_text_of_a_server():
    receipt = json.dumps({"state": "completed", "notes": [HOSTILE]}).encode()
    with scripted_server(lambda *_: (200, {}, receipt)) as server:
        assert ESCAPED in Ctl(server)("partition", "erase", "q", "p", "--yes", "-o", "table").stdout
