"""Follows the steps for the lake in docs/operations/backup.md against MinIO."""

import re

import pytest

from backups import back_up, restore
from harness import ROOT
from lake import LakeLocation, PushRecorder, assert_lake_valid
from sink_settings import FAST


def ship(node, pushed: PushRecorder, window: int) -> None:
    pushed.push_generated(node, 5)
    node.wait_sink("orders", lambda row: row["k"] == window and row["state"] == "filling")


@pytest.fixture
def backed_up(make_broker, bucket, work):
    """A node that has shipped one window, and a directory restored from its backup."""
    settings = {**bucket.settings("orders"), **FAST}
    node, restored, pushed = (
        make_broker(**settings).start(),
        make_broker("restored", **settings),
        PushRecorder("orders"),
    )
    ship(node, pushed, 1)
    restore(back_up(node, work / "queen.tar"), restored)
    return node, restored, pushed


def test_the_lake_continues_if_nothing_was_shipped_after_the_backup(backed_up, bucket):
    node, restored, pushed = backed_up
    assert node.terminate() == 0
    ship(restored.start(), pushed, 2)
    assert_lake_valid(bucket.objects(), LakeLocation("orders", align="none"), pushed.records)


def test_a_lake_that_is_ahead_is_left_alone_and_a_new_one_can_be_started(backed_up, bucket):
    node, restored, pushed = backed_up
    ship(node, PushRecorder("orders"), 2)
    assert node.terminate() == 0
    old_lake = bucket.objects()
    pushed.push_generated(restored.start(), 5)  # these take offsets that the old lake has given to other messages
    failed = restored.wait_sink("orders", lambda row: row["state"] == "failed")
    assert "the bucket is ahead of the data directory" in failed["lastError"]["message"]
    assert restored.terminate() == 0
    assert bucket.objects() == old_lake

    [block] = re.findall(r"^```ini\n(.*?)^```$", (ROOT / "docs/operations/backup.md").read_text(), re.M | re.S)
    settings = dict(line.split("=") for line in block.splitlines())
    restored.start(**settings).wait_sink("orders", lambda row: row["records"] == 10 and row["state"] == "filling")
    place = LakeLocation("orders", settings["QUEEN_S3_PREFIX"], align="none", sink=settings["QUEEN_S3_SINK"])
    assert_lake_valid(bucket.objects(settings["QUEEN_S3_PREFIX"] + "/"), place, pushed.records)
    assert bucket.objects("queen/") == old_lake
