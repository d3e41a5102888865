"""Records that are older than the starting point of `latest`."""

import json

import pytest

from backups import queenctl
from sink_settings import FAST
from test_lake_verify import ctl
from waiting import wait_until


def push_to_three_partitions(broker, count: int) -> None:
    broker.push([{"queue": "orders", "partition": str(number % 3), "payload": number} for number in range(count)])


def skipped(broker) -> list:
    return [queue.get("recordsSkipped") for queue in broker.get("/api/v1/lake").json()["queues"]]


@pytest.fixture
def late_sink(make_broker, bucket):
    """A sink that finds a queue with 800 messages."""
    broker = make_broker(
        **bucket.settings(
            "*", QUEEN_S3_START="latest", QUEEN_S3_MAX_WINDOW_MS="100", QUEEN_S3_DISCOVERY_INTERVAL_MS="30"
        )
    )
    push_to_three_partitions(broker.start(QUEEN_S3_EMBEDDED="false"), 800)
    broker.terminate()
    broker.start().wait_sink("orders", lambda row: row["recordsSkipped"] == 800)
    return broker


def test_they_are_shown_with_the_remedy_until_they_are_acknowledged(late_sink):
    def shown(*command: str) -> str:
        out, errors = queenctl(*command, "-o", "table", "--server", late_sink.url(""))
        return out.decode() + errors

    late_sink.terminate()
    late_sink.start().wait_sink("orders", lambda row: row["recordsSkipped"] == 800)  # counted again
    push_to_three_partitions(late_sink, 30)
    late_sink.wait_sink("orders", lambda row: row["records"] == 30)
    late_sink.terminate()
    late_sink.start()
    assert wait_until(lambda: skipped(late_sink)) == [800]
    [advice] = [one for one in late_sink.get("/api/v1/advice").json()["advice"] if one["rule"] == "lake_skipped"]
    for text in (str(advice), shown("lake", "status"), shown("doctor")):
        assert all(part in text for part in ("800", "QUEEN_S3_START=new", "lake ack-loss")), text

    assert "800" in shown("lake", "ack-loss", "orders")
    assert skipped(late_sink) == [0]
    assert "lake_skipped" not in late_sink.get("/api/v1/advice").text


def test_a_change_to_earliest_before_the_first_window_copies_them(late_sink):
    late_sink.terminate()
    late_sink.start(QUEEN_S3_START="earliest").wait_sink("orders", lambda row: row["records"] == 800)
    assert skipped(late_sink) == [0]
    wait_until(lambda: "unacknowledged_skipped_records{" not in late_sink.get("/metrics/prometheus").text)


def test_a_first_window_that_was_uploaded_before_a_crash_is_not_skipped(make_broker, bucket):
    broker = make_broker(**bucket.settings("orders", **FAST))
    push_to_three_partitions(broker.start(QUEEN_S3_EMBEDDED="false"), 9)
    broker.terminate()
    broker.spawn(QUEEN_S3_CRASH_AT="after_upload")
    broker.wait_exit()
    push_to_three_partitions(broker.start(), 3)
    assert broker.wait_sink("orders", lambda row: row["k"] >= 2)["recordsSkipped"] == 0
    report = json.loads(ctl(bucket, "verify", "orders", "--url", broker.url(""), "--json").stdout)
    assert (report["records"], report["broker"]["recordsSkipped"]) == (12, 0)


def test_a_restore_says_that_the_lake_lacks_them(late_sink, make_broker, bucket):
    push_to_three_partitions(late_sink, 1)
    late_sink.wait_sink("orders", lambda row: row["records"] == 1)
    restore = ("restore", "orders", "--server", make_broker("target").start().url(""))
    assert "The lake lacks 800 older records" in ctl(bucket, *restore, "--dry-run", "-o", "table").stdout
    report = json.loads(ctl(bucket, *restore, "--json").stdout)
    assert (report["restored"], report["recordsSkipped"]) == (1, 800)
    assert "recordsSkipped" not in json.loads(ctl(bucket, *restore, "--json", "--from", "2100-01-01T00:00:00Z").stdout)
    assert "800 records from before the sink began" in ctl(bucket, "verify", "orders", "-o", "table").stdout
