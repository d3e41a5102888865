"""The sink on a queue that is spread over several logs (lanes), and on one that shares its log (shards)."""

import secrets

import pytest

from iceberg_readers import wait_committed
from lake import LakeLocation, PushRecorder, assert_lake_valid
from sink_settings import FAST

SHORT_WINDOWS = {**FAST, "QUEEN_S3_MAX_WINDOW_MS": "100"}


def assert_mirrored_across_a_restart(broker, bucket, mirrored: PushRecorder, push) -> None:
    """Calls `push` while the sink runs, while it is off, and while it catches up after a kill."""
    broker.start()
    push()
    wait_committed(broker, mirrored.queue, len(mirrored.records))
    assert broker.terminate() == 0

    broker.start(QUEEN_S3_EMBEDDED="false")
    push()
    broker.kill9()

    broker.start()
    push()
    wait_committed(broker, mirrored.queue, len(mirrored.records))
    assert_lake_valid(bucket.objects(), LakeLocation(mirrored.queue, align="none"), mirrored.records)


def logs_with(broker, text: str) -> set[str]:
    """The names of the logs that have a file with this text."""
    files = (broker.directory / "qlog").glob("*/*.qlog")
    return {file.parent.name for file in files if text.encode() in file.read_bytes()}


def test_a_queue_in_several_lanes_is_mirrored(make_broker, bucket):
    broker = make_broker(**bucket.settings("orders", **SHORT_WINDOWS), QUEEN_QLOG_LANES="3")
    orders = PushRecorder("orders")

    def push() -> None:
        for _ in range(3):
            orders.push(broker, [(f"p {n % 12}", None, '"in a lane"') for n in range(24)])

    assert_mirrored_across_a_restart(broker, bucket, orders, push)
    assert len(logs_with(broker, "in a lane")) == 3


@pytest.mark.sample(1)
@pytest.mark.parametrize("mirrored", ["large", "tiny"])
def test_only_the_mirrored_queue_of_a_shared_log_reaches_the_lake(make_broker, bucket, mirrored):
    broker = make_broker(**bucket.settings(mirrored, **SHORT_WINDOWS), QUEEN_QLOG_SHARDS="1")
    queues = {name: PushRecorder(name) for name in ("large", "tiny")}

    # The queues have partitions of the same names. Random payloads stay large when the log compresses them.
    def push() -> None:
        for turn in range(3):
            queues["large"].push(broker, [(f"p {n % 4}", None, f'"{secrets.token_hex(4096)}"') for n in range(64)])
            queues["tiny"].push(broker, [(f"p {turn % 2}", None, '"tiny"')])

    assert_mirrored_across_a_restart(broker, bucket, queues[mirrored], push)
    assert bucket.keys("queen/tenant=") == bucket.keys(LakeLocation(mirrored).data)
