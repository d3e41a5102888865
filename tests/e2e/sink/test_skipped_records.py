"""Records that are older than the starting point of `latest`."""

import pytest

from backups import queenctl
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
