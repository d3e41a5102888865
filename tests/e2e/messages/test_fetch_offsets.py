"""POST /api/v1/fetch/offsets: the first message at or after a time."""

import time

import pytest

from lake import micros
from waiting import wait_until


def offsets(broker, *entries: dict) -> list[dict]:
    response = broker.post("/api/v1/fetch/offsets", {"entries": list(entries)})
    assert response.status_code == 200, response.text
    return response.json()["entries"]


def expected(records: list[dict], millis: int) -> tuple[int | None, str | None]:
    for record in records:
        if micros(record["ts"]) >= millis * 1000:
            return record["offset"], record["ts"]
    return None, None


def fill(broker, appends: int = 12) -> list[dict]:
    for n in range(appends):
        broker.push(
            [{"queue": "q", "partition": "p", "transactionId": f"{n}-{i}", "payload": i} for i in range(1 + n % 3)]
        )
        time.sleep(0.004)
    return broker.fetch_all("q", "p")


def check_all(broker, records: list[dict]) -> None:
    timestamps = [micros(r["ts"]) // 1000 for r in records]
    for millis in sorted({0, *timestamps, *(s + 1 for s in timestamps), timestamps[-1] + 60_000}):
        (got,) = offsets(broker, {"queue": "q", "partition": "p", "timestamp": millis})
        assert (got["offset"], got["ts"]) == expected(records, millis), (millis, got)
        assert got["highWatermark"] == len(records)
        assert got["logStartOffset"] == 0
        assert "error" not in got


@pytest.mark.parametrize("how", ["terminate", "kill9"])
def test_a_timestamp_finds_the_first_message_at_or_after_it(make_broker, how):
    broker = make_broker().start()
    records = fill(broker)
    check_all(broker, records)
    getattr(broker, how)()
    check_all(broker.start(), records)


def test_both_timestamp_formats_are_equivalent(broker):
    records = fill(broker, 3)
    timestamp = records[2]["ts"]
    millis = micros(timestamp) // 1000
    by_number, by_text = offsets(
        broker,
        {"queue": "q", "partition": "p", "timestamp": millis},
        {"queue": "q", "partition": "p", "timestamp": timestamp},
    )
    assert by_number == by_text
    assert by_text["offset"] <= records[2]["offset"]  # the time is truncated to milliseconds


def test_missing_queues_and_partitions(broker):
    broker.push([{"queue": "q", "partition": "7", "payload": 1}])
    unknown, never, numbered = offsets(
        broker,
        {"queue": "x", "timestamp": 0},
        {"queue": "q", "timestamp": 0},
        {"queue": "q", "partition": 7, "timestamp": 0},
    )
    assert unknown == {
        "queue": "x",
        "partition": "Default",
        "error": "UNKNOWN_TOPIC_OR_PARTITION",
        "offset": None,
        "ts": None,
        "highWatermark": 0,
        "logStartOffset": 0,
    }
    assert never == {
        "queue": "q",
        "partition": "Default",
        "offset": None,
        "ts": None,
        "highWatermark": 0,
        "logStartOffset": 0,
    }
    assert numbered["offset"] == 0
    assert numbered["highWatermark"] == 1
    assert broker.post("/api/v1/fetch/offsets", {}).json() == {"entries": []}


@pytest.mark.shares_broker
@pytest.mark.parametrize(
    "entry",
    [
        {"queue": "q"},
        {"timestamp": 0},
        {"queue": 1, "timestamp": 0},
        {"queue": "q", "timestamp": -1},
        {"queue": "q", "timestamp": "soon"},
        {"queue": "q", "timestamp": 1.5},
        {"queue": "q", "timestamp": None},
        {"queue": "q", "timestamp": 0, "partition": {}},
        7,
        None,
    ],
)
def test_errors_name_the_field_and_return_no_results(broker, entry):
    good = {"queue": "q", "timestamp": 0}
    response = broker.post("/api/v1/fetch/offsets", {"entries": [good, entry]})
    assert response.status_code == 400
    assert response.json()["error"]
    assert "entries" not in response.json()


def test_too_many_entries(broker):
    entry = {"queue": "q", "timestamp": 0}
    assert len(offsets(broker, *[entry] * 1024)) == 1024
    response = broker.post("/api/v1/fetch/offsets", {"entries": [entry] * 1025})
    assert response.status_code == 400
    assert response.json()["error"] == "too many entries"


def test_offsets_are_never_below_the_log_start(make_broker, clock):
    broker = make_broker(RETENTION_INTERVAL="50").start()
    broker.post("/api/v1/configure", {"queue": "q", "options": {"retentionEnabled": True, "retentionSeconds": 2}})
    fill(broker, 3)
    clock.advance(1.6)
    broker.push([{"queue": "q", "partition": "p", "transactionId": "late", "payload": 1}])
    clock.advance(0.5)
    (got,) = wait_until(
        lambda: offsets(broker, {"queue": "q", "partition": "p", "timestamp": 0}),
        lambda rows: rows[0]["logStartOffset"] > 0,
    )
    assert got["offset"] is None or got["offset"] == got["logStartOffset"]


def test_messages_with_evicted_rows_are_found(make_broker):
    """The log index still has the timestamps of evicted rows."""
    broker = make_broker(RETENTION_INTERVAL="50", QUEEN_RAFT_TXN_WINDOW_MIN_S="1").start()
    broker.post("/api/v1/configure", {"queue": "q", "options": {"dedupWindowSeconds": 1}})
    records = fill(broker)
    time.sleep(2.5)
    check_all(broker, records)
