"""Inputs with which the sink once stopped the node, lost or duplicated records, or hid a failure."""

import json
import re
import shutil
import signal

import pytest

from ctl_runner import Ctl
from harness import data_keys
from lake import LakeLocation, PushRecorder, assert_lake_valid
from queue_ops import configure
from s3_proxy import ErrorResponse, HoldRequest
from s3_servers import on_moto
from sink_settings import FAST
from sink_status import sink_status
from test_lake_verify import ctl
from test_sink_scenarios import log_start, metric
from waiting import wait_until

LOCATION = LakeLocation("q", align="none")
LONG_WINDOW = {"QUEEN_S3_MAX_WINDOW_MS": "3600000"}


@pytest.fixture
def make_sink(make_broker, bucket):
    return lambda queues="q", **settings: make_broker(**{**bucket.settings(queues), **FAST, **settings})


def wait_row(broker, queue: str = "q", **fields) -> dict:
    return broker.wait_sink(queue, lambda row: fields.items() <= row.items(), 20)


def push_without_sink(broker, count: int, partitions: int = 1) -> PushRecorder:
    pushed = PushRecorder("q")
    pushed.push_generated(broker.start(QUEEN_S3_EMBEDDED="false"), count, partitions)
    assert broker.terminate() == 0
    return pushed


def crash_mid_upload(broker) -> None:
    assert broker.spawn(QUEEN_S3_CRASH_AT="mid_upload").wait_exit() == -signal.SIGABRT


def lost_ranges(bucket) -> list[tuple[str, int, int]]:
    manifests = [json.loads(bucket.get(key)) for key in bucket.keys() if "/windows/" in key]
    return sorted((lost["partition"], lost["from"], lost["to"]) for manifest in manifests for lost in manifest["lost"])


def delete_queue(broker, queue: str = "q") -> None:
    assert broker.session.delete(broker.url(f"/api/v1/resources/queues/{queue}")).ok


def sink_rows(broker, prefix: str) -> list:
    operation = {"op": "getPrefix", "ns": "queen-s3", "prefix": prefix, "limit": 1000}
    return broker.post("/api/v1/kv", {"operations": [operation]}).json()["results"][0]["rows"]


def restart_without_sink(broker):
    assert broker.terminate() == 0
    return broker.start(QUEEN_S3_EMBEDDED="false")


def expire_all(broker, partition: str, end: int) -> None:
    configure(broker, "q", retentionEnabled=True, retentionSeconds=1)
    wait_until(lambda: log_start(broker, "q", partition) == end)


def assert_verifies(bucket, queue: str, *arguments: str, **settings: str) -> None:
    result = ctl(bucket, "verify", queue, *arguments, **settings)
    assert result.returncode == 0, result.stdout + result.stderr


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    "queue,sink",
    [("名" * 50, "default"), ("q" * 410, "s" * 64), ("q" * 249, "default")],
    ids=["cjk", "longest", "unshortened"],
)
def test_a_queue_with_a_long_name_is_mirrored(make_sink, bucket, queue, sink):
    broker = make_sink("*", QUEEN_S3_SINK=sink).start()
    for k in (1, 2):
        PushRecorder(queue).push(broker, [("p", None, "1")])
        wait_row(broker, queue, k=k)
        broker.kill9()
        broker.start()
    assert {json.loads(bucket.get(key))["queue"] for key in bucket.keys() if "/windows/" in key} == {queue}
    assert_verifies(bucket, queue, "--url", broker.url(""), QUEEN_S3_SINK=sink)


def test_a_long_instance_name_is_accepted(make_sink):
    broker = make_sink(QUEEN_S3_INSTANCE="名" * 60).start()
    PushRecorder("q").push_generated(broker, 1)
    wait_row(broker, records=1, lastError=None)


def test_a_partition_with_a_long_name_is_mirrored(make_sink, bucket):
    broker = make_sink(QUEEN_S3_LAYOUT="per-partition").start()
    PushRecorder("q").push(broker, [("я" * 30, None, "1")])
    wait_row(broker, records=1)
    assert json.loads(bucket.get(LOCATION.manifest_key(1)))["objects"][0]["partition"] == "я" * 30
    assert_verifies(bucket, "q")


@on_moto
def test_a_restored_backup_writes_nothing_to_a_bucket_that_is_ahead(make_sink, bucket, work):
    broker, pushed = make_sink().start(), PushRecorder("q")
    pushed.push_generated(broker, 1, 1)
    wait_row(broker, k=1)
    assert broker.terminate() == 0
    shutil.copytree(broker.directory, work / "backup", ignore=shutil.ignore_patterns("reserve.bin"))
    PushRecorder("q").push_generated(broker.start(), 2, 1)
    wait_row(broker, k=2)
    assert broker.terminate() == 0
    before = bucket.objects()
    shutil.rmtree(broker.directory)
    shutil.move(work / "backup", broker.directory)

    pushed.push_generated(broker.start(), 1, 1)
    message = wait_row(broker, state="failed")["lastError"]["message"]
    assert "the bucket is ahead" in message
    assert "QUEEN_S3_PREFIX" in message
    assert bucket.objects() == before

    assert broker.terminate() == 0
    wait_row(broker.start(QUEEN_S3_PREFIX="again", QUEEN_S3_SINK="again"), records=2)
    assert_lake_valid(bucket.objects(), LakeLocation("q", prefix="again", align="none", sink="again"), pushed.records)


def test_deleting_a_queue_commits_its_open_window(make_sink, bucket):
    broker, pushed = make_sink(**LONG_WINDOW).start(), PushRecorder("q")
    pushed.push_generated(broker, 1)
    wait_row(broker, k=1)
    pushed.push_generated(broker, 2)
    broker.wait_sink("q", lambda row: row["bufferedBytes"] > 0)
    delete_queue(broker)
    row = wait_row(broker, state="missing")
    assert row["records"] == 3
    assert row["recordsLost"] == 0
    assert_lake_valid(bucket.objects(), LOCATION, pushed.records)


@pytest.mark.parametrize("name,value", [("QUEEN_S3_ALIGN", "day"), ("QUEEN_S3_PREFIX", "other")])
def test_a_redo_uses_the_keys_of_the_first_attempt(make_sink, bucket, name, value):
    broker = make_sink(QUEEN_S3_ALIGN="hour")
    pushed = push_without_sink(broker, 3)
    crash_mid_upload(broker)
    wait_row(broker.start(**{name: value}), k=1)
    assert len(data_keys(bucket.keys())) == 1
    assert_lake_valid(bucket.objects(), LakeLocation("q"), pushed.records)


@pytest.mark.sample(1)
@pytest.mark.parametrize("layout,format,lost", [("merged", "jsonl", []), ("per-partition", "parquet", [("p 1", 0, 1)])])
def test_a_redo_after_retention_keeps_the_objects_of_the_first_attempt(make_sink, bucket, layout, format, lost):
    broker = make_sink(QUEEN_S3_LAYOUT=layout, QUEEN_S3_FORMAT=format, RETENTION_INTERVAL="50")
    pushed = push_without_sink(broker, 4, 2)
    crash_mid_upload(broker)
    before = bucket.objects()
    configure(broker.start(QUEEN_S3_EMBEDDED="false"), "q", retentionEnabled=True, retentionSeconds=1)
    wait_until(lambda: log_start(broker, "q", "p 0") == log_start(broker, "q", "p 1") == 2)
    assert broker.terminate() == 0
    assert wait_row(broker.start(), k=1)["recordsLost"] == 2 * len(lost)
    after = bucket.objects()
    assert {key: after[key] for key in data_keys(after)} == before
    assert lost_ranges(bucket) == lost
    assert_lake_valid(after, LOCATION, pushed.records)
    assert_verifies(bucket, "q")


def test_a_failed_queue_keeps_a_growing_lag_and_is_unhealthy(make_sink, proxy):
    broker = make_sink(QUEEN_S3_ENDPOINT=proxy.endpoint).start()
    PushRecorder("q").push_generated(broker, 1)
    wait_row(broker, k=1)
    healthy_before = metric(broker, "queen_s3_healthy", queue="q")
    proxy.inject(ErrorResponse("PUT", "/dt=", 100, 403, "AccessDenied"))
    PushRecorder("q").push_generated(broker, 1)
    lag = wait_row(broker, state="failed")["lagSeconds"]
    assert sink_status(broker)["ok"] is False
    wait_until(lambda: metric(broker, "queen_s3_lag_seconds", queue="q") > lag + 1)
    assert broker.sink_row("q")["lagSeconds"] > lag + 1
    assert healthy_before == 1
    assert metric(broker, "queen_s3_healthy", queue="q") == 0


@pytest.mark.full
def test_throttling_shows_in_the_status_while_the_client_retries(make_sink, proxy):
    throttled = ErrorResponse("PUT", "/dt=", 4, 503, "SlowDown", retry_after=1)
    proxy.inject(throttled)
    broker = make_sink(QUEEN_S3_ENDPOINT=proxy.endpoint).start()
    PushRecorder("q").push_generated(broker, 1)
    wait_until(lambda: throttled.left <= 2)
    status = sink_status(broker)
    assert "SlowDown" in str(status["queues"][0]["lastError"])
    assert "SlowDown" in status["bucket"]["error"]
    wait_row(broker, k=1)
    assert sink_status(broker)["bucket"]["error"] is None


def test_a_bucket_that_goes_away_is_reported_unreachable(make_sink, proxy):
    broker = make_sink(QUEEN_S3_ENDPOINT=proxy.endpoint).start()
    PushRecorder("q").push_generated(broker, 1)
    wait_row(broker, k=1)
    proxy.stop()
    PushRecorder("q").push_generated(broker, 1)
    wait_until(lambda: sink_status(broker)["bucket"]["reachable"] is False, seconds=20)
    proxy.start()
    wait_row(broker, k=2)
    assert sink_status(broker)["bucket"]["reachable"] is True


def test_latest_counts_and_logs_the_records_that_it_skips(make_sink):
    broker = make_sink("*", QUEEN_S3_START="latest").start()
    PushRecorder("q").push_generated(broker, 20)
    wait_row(broker, recordsSkipped=20)
    wait_until(lambda: "records_skipped" in broker.log())


def test_latest_keeps_its_starting_point_across_a_crash(make_sink, bucket):
    broker, pushed = make_sink(QUEEN_S3_START="latest"), PushRecorder("q")
    push_without_sink(broker, 3)
    broker.start(**LONG_WINDOW).wait_sink("q", lambda row: row["completeThrough"] is not None)
    pushed.push_generated(broker, 2, 1)
    broker.kill9()
    assert wait_row(broker.start(), records=2)["recordsSkipped"] == 3
    assert_lake_valid(bucket.objects(), LOCATION, pushed.records, {"p 0": 3})


def test_new_ships_all_of_a_queue_created_after_the_first_start(make_sink):
    broker = make_sink("*", QUEEN_S3_START="new")
    push_without_sink(broker, 3)
    PushRecorder("while running").push_generated(broker.start(), 20)
    wait_row(broker, "while running", records=20, recordsSkipped=0)
    wait_row(broker, records=0, recordsSkipped=3)
    assert broker.terminate() == 0
    PushRecorder("while stopped").push_generated(broker.start(QUEEN_S3_EMBEDDED="false"), 5)
    assert broker.terminate() == 0
    wait_row(broker.start(), "while stopped", records=5)


def test_the_sink_is_registered_before_the_first_request_is_served(make_sink):
    """A new log file is synced before its first entry is written, so the slow fsync delays the
    sink's rows by a second."""
    broker = make_sink("*", QUEEN_S3_START="new").start(QUEEN_TEST_FSYNC_DELAY_MS="1000")
    broker.kill9()
    broker.start(QUEEN_S3_EMBEDDED="false")
    assert sink_rows(broker, "s3:default:first-start")
    assert sink_rows(broker, "mirror:*:default")


def test_records_that_leave_an_older_partition_before_the_bucket_first_responds_are_lost(make_sink, bucket, proxy):
    broker = make_sink(QUEEN_S3_ENDPOINT=proxy.endpoint).start(QUEEN_S3_EMBEDDED="false")
    pushed, purge = PushRecorder("q"), "/api/v1/resources/queues/q/purge?force=true"
    pushed.push_generated(broker, 2, 1)
    assert broker.post(purge, {}).ok
    pushed.push_generated(broker, 3, 1)
    assert broker.terminate() == 0

    proxy.stop()
    broker.start()
    wait_until(lambda: sink_rows(broker, "mirror:"))
    assert broker.post(purge, {}).ok
    pushed.push_generated(broker, 1, 1)
    proxy.start()

    wait_row(broker, records=1, recordsLost=3)
    assert lost_ranges(bucket) == [("p 0", 2, 4)], "the first two had left before the sink was started"
    wait_until(lambda: sink_rows(broker, "removed:") == [])


def test_a_queue_created_and_deleted_while_the_sink_is_stopped_is_lost(make_sink, bucket):
    broker = make_sink("*").start()
    wait_until(lambda: sink_status(broker)["bucket"]["reachable"])
    PushRecorder("q").push_generated(restart_without_sink(broker), 2500, 2500)
    delete_queue(broker)
    broker.kill9()
    wait_row(broker.start(), state="missing", recordsLost=2500)
    assert lost_ranges(bucket) == sorted((f"p {at}", 0, 0) for at in range(2500))
    assert sink_rows(broker, "deleted:") == []
    assert_verifies(bucket, "q")


@pytest.mark.parametrize("prefix", ["queen", "other"])
def test_each_incarnation_of_a_deleted_queue_loses_what_was_not_shipped(make_sink, bucket, prefix):
    broker = make_sink().start()
    PushRecorder("q").push_generated(broker, 2, 1)
    wait_row(broker, records=2)
    restart_without_sink(broker)
    for count in (3, 1):
        PushRecorder("q").push_generated(broker, count, 1)
        delete_queue(broker)
    PushRecorder("q").push_generated(broker, 4, 1)
    PushRecorder("not mirrored").push_generated(broker, 1)
    delete_queue(broker, "not mirrored")
    assert broker.terminate() == 0
    wait_row(broker.start(QUEEN_S3_PREFIX=prefix), records=4, recordsLost=4)
    assert lost_ranges(bucket) == [("p 0", 0, 0), ("p 0", 2, 4)]
    wait_until(lambda: sink_rows(broker, "deleted:") == [])


@pytest.mark.parametrize("method,path", [("POST", "purge"), ("DELETE", "partitions/p 0")])
def test_removing_unmirrored_messages_needs_force_and_is_a_loss(make_sink, bucket, method, path):
    def remove(**params):
        return broker.session.request(method, broker.url(f"/api/v1/resources/queues/q/{path}"), params=params)

    broker = make_sink().start()
    PushRecorder("q").push_generated(broker, 2, 1)
    wait_row(broker, records=2)
    assert remove().json()["messages"] == 2
    restart_without_sink(broker).push([{"queue": "q", "partition": "p 0", "payload": n} for n in range(3)])
    assert remove().json()["code"] == "not_mirrored_yet"
    assert remove(force="true").json()["messages"] == 3
    assert broker.terminate() == 0
    wait_row(broker.start(), recordsLost=3)
    assert_verifies(bucket, "q")


def test_records_pushed_between_the_last_poll_and_a_delete_are_lost(make_sink, bucket):
    broker = make_sink(QUEEN_S3_DISCOVERY_INTERVAL_MS="2000")
    pushed = push_without_sink(broker, 1)
    wait_row(broker.start(), k=1)
    pushed.push_generated(broker, 2, 1)
    delete_queue(broker)
    row = wait_row(broker, state="missing")
    assert row["records"] + row["recordsLost"] == 3
    assert_lake_valid(bucket.objects(), LOCATION, pushed.records)


def test_retention_of_partitions_in_no_checkpoint_is_a_loss(make_sink, bucket):
    """`p 0` is older than the sink, which skips its first three records; `p 1` is created while the sink is stopped."""
    broker = make_sink(QUEEN_S3_START="latest", RETENTION_INTERVAL="50")
    pushed = push_without_sink(broker, 3)
    broker.start().wait_sink("q", lambda row: row["completeThrough"] is not None)
    pushed.push_generated(restart_without_sink(broker), 4, 2)
    expire_all(broker, "p 0", 5)
    expire_all(broker, "p 1", 2)
    assert broker.terminate() == 0
    wait_row(broker.start(), k=1, recordsLost=4)
    assert lost_ranges(bucket) == [("p 0", 3, 4), ("p 1", 0, 1)]


def test_the_store_refuses_uploads_that_arrive_after_the_commit(make_sink, bucket, proxy):
    held = [HoldRequest("PUT", "dt"), HoldRequest("PUT", "/windows/")]
    proxy.inject(*held)
    broker = make_sink(QUEEN_S3_ENDPOINT=proxy.endpoint).start()
    PushRecorder("q").push_generated(broker, 1)
    wait_row(broker, k=1)
    assert [request.deliver() for request in held] == [412, 412]


def test_a_redo_after_retention_waits_for_a_late_put(make_sink, bucket):
    broker = make_sink(RETENTION_INTERVAL="50", QUEEN_S3_REDO_WAIT_MS="5000")
    pushed = push_without_sink(broker, 2)
    crash_mid_upload(broker)
    [(key, body)] = bucket.objects().items()
    bucket.clear()
    expire_all(broker.start(QUEEN_S3_EMBEDDED="false"), "p 0", 2)
    assert broker.terminate() == 0
    broker.start()
    wait_until(lambda: "redo_waits" in broker.log() or "window committed" in broker.log())
    bucket.client.put_object(Bucket=bucket.name, Key=key, Body=body)
    assert wait_row(broker, k=1)["recordsLost"] == 0
    assert_lake_valid(bucket.objects(), LOCATION, pushed.records)


@pytest.mark.sample(1)
@pytest.mark.parametrize("align", ["hour", "day"])
def test_an_object_without_a_manifest_shows_that_the_bucket_is_ahead(make_sink, bucket, work, align):
    broker = make_sink(QUEEN_S3_ALIGN=align).start()
    PushRecorder("q").push_generated(broker, 1)
    wait_row(broker, k=1)
    assert broker.terminate() == 0
    push_without_sink(broker, 2)
    shutil.copytree(broker.directory, work / "backup", ignore=shutil.ignore_patterns("reserve.bin"))
    crash_mid_upload(broker)
    before = bucket.objects()
    shutil.rmtree(broker.directory)
    shutil.move(work / "backup", broker.directory)
    assert (
        "the bucket is ahead" in wait_row(broker.start(QUEEN_S3_ALIGN="hour"), state="failed")["lastError"]["message"]
    )
    assert bucket.objects() == before


@pytest.mark.full
@pytest.mark.parametrize(
    "layout,crash_at", [("per-partition", "mid_upload"), ("merged", "mid_upload"), ("merged", "after_upload")]
)
def test_a_backup_from_before_a_shortened_redo_writes_nothing(make_sink, bucket, work, layout, crash_at):
    broker = make_sink(QUEEN_S3_LAYOUT=layout, RETENTION_INTERVAL="50")
    push_without_sink(broker, 1)
    push_without_sink(broker, 1)
    assert broker.spawn(QUEEN_S3_CRASH_AT="after_intent").wait_exit() == -signal.SIGABRT
    shutil.copytree(broker.directory, work / "backup", ignore=shutil.ignore_patterns("reserve.bin"))
    broker.start(QUEEN_S3_EMBEDDED="false").pop("q", batch=1, autoAck="true")
    configure(broker, "q", retentionEnabled=True, completedRetentionSeconds=1)
    wait_until(lambda: log_start(broker, "q", "p 0") == 1)
    assert broker.terminate() == 0
    assert broker.spawn(QUEEN_S3_CRASH_AT=crash_at).wait_exit() == -signal.SIGABRT
    before = bucket.objects()
    shutil.rmtree(broker.directory)
    shutil.move(work / "backup", broker.directory)
    assert "the bucket is ahead" in wait_row(broker.start(), state="failed")["lastError"]["message"]
    assert bucket.objects() == before


def test_a_large_baseline_tells_skipped_from_lost_records(make_sink):
    broker = make_sink(QUEEN_S3_START="latest")
    items = [{"queue": "q", "partition": f"{n:0200}", "payload": 1} for n in range(600)]
    broker.start(QUEEN_S3_EMBEDDED="false").push(items)
    assert broker.terminate() == 0
    wait_row(broker.start(), recordsSkipped=600)
    wait_until(lambda: sink_rows(broker, "s3:default:q:baseline"))
    restart_without_sink(broker).push(items)
    delete_queue(broker)
    assert broker.terminate() == 0
    assert wait_row(broker.start(), k=1)["recordsLost"] == 600


def put_sink_rows(broker, keys) -> None:
    assert broker.post(
        "/api/v1/system/kv",
        {"operations": [{"op": "put", "ns": "queen-s3", "key": key, "value": 1, "forever": True} for key in keys]},
    ).ok


def delete_sink_row(broker, key: str) -> None:
    deleted = broker.post("/api/v1/system/kv", {"operations": [{"op": "delete", "ns": "queen-s3", "key": key}]})
    assert deleted.json()["results"][0]["applied"] is True


def test_a_client_can_neither_hide_nor_forge_a_loss(make_sink, bucket):
    broker = make_sink("*").start()
    PushRecorder("q").push_generated(restart_without_sink(broker), 2, 1)
    delete_queue(broker)
    [tombstone] = sink_rows(broker, "deleted:")
    before = sink_rows(broker, "mirror:"), [tombstone]
    forged = {"value": tombstone["value"], "forever": True}
    for key in (
        "mirror:*:default",
        tombstone["key"],
        tombstone["key"] + "0",
        "s3:default:q:baseline",
        "s3:default:q:committed",
    ):
        path = broker.url(f"/api/v1/kv/queen-s3/{key}")
        responses = [broker.session.delete(path), broker.session.put(path, json=forged)]
        for op in (
            {"op": "delete"},
            {"op": "put", **forged},
            {"op": "putIfAbsent", **forged},
            {"op": "incr", "delta": 1, "forever": True},
        ):
            operations = [{"ns": "queen-s3", "key": key, **op}]
            responses += [
                broker.post("/api/v1/kv", {"operations": operations}),
                broker.post("/api/v1/transaction", {"kv": operations}),
            ]
        assert {(response.status_code, response.json()["reason"]) for response in responses} == {
            (403, "kv_reserved_namespace")
        }
    assert (sink_rows(broker, "mirror:"), sink_rows(broker, "deleted:")) == before
    assert broker.terminate() == 0
    wait_row(broker.start(), state="missing", recordsLost=2)
    assert lost_ranges(bucket) == [("p 0", 0, 1)]


def test_an_operator_retires_a_sink_by_deleting_its_mirror_row(make_sink):
    broker = restart_without_sink(make_sink("*").start())
    delete_sink_row(broker, "mirror:*:default")
    PushRecorder("q").push_generated(broker, 1)
    delete_queue(broker)
    assert sink_rows(broker, "deleted:") == []


@pytest.mark.full
def test_a_loss_that_cannot_be_checked_keeps_the_sink_unhealthy_until_an_operator_clears_it(make_sink, bucket):
    """The bucket has expired window 1, so the sink cannot tell which of the removed records it held."""
    broker = make_sink(RETENTION_INTERVAL="50", QUEEN_S3_CHECKPOINT_EVERY="2")
    pushed = push_without_sink(broker, 1)
    wait_row(broker.start(), k=1)
    pushed.push_generated(restart_without_sink(broker), 2, 1)
    expire_all(broker, "p 0", 3)
    configure(broker, "q", retentionEnabled=False)
    pushed.push_generated(broker, 1, 1)
    assert broker.terminate() == 0
    bucket.client.delete_object(Bucket=bucket.name, Key=data_keys(bucket.keys())[0])
    report = {"key": "loss-unknown:default:q", "queue": "q", "ranges": 1, "partition": "p 0", "from": 0, "to": 2}

    def assert_reported():
        status = sink_status(broker)
        assert status["ok"] is False
        assert status["health"]["ok"] is False
        assert status["health"].get("lossUnknown") == [report]
        assert metric(broker, "queen_s3_healthy", queue="q") == 0

    wait_row(broker.start(), k=2, records=1, recordsLost=0)
    assert_reported()
    wait_until(lambda: any("/checkpoint/" in key for key in bucket.keys()))
    assert broker.terminate() == 0
    wait_row(broker.start(), k=2, state="filling")
    assert_reported()
    assert Ctl(broker.url("")).json("lake", "ack-loss", "q") == {
        "queue": "q",
        "recordsLost": 0,
        "recordsSkipped": 0,
        "lossUnknown": True,
    }
    wait_until(lambda: sink_status(broker)["ok"])


@pytest.mark.full
def test_lost_records_are_reported_until_an_operator_acknowledges_them(make_sink):
    broker = make_sink("*", RETENTION_INTERVAL="50")
    queenctl, pushed = Ctl(broker.url("")), push_without_sink(broker, 1)
    wait_row(broker.start(), k=1)

    def lose(count: int) -> None:
        pushed.push_generated(restart_without_sink(broker), count, 1)
        expire_all(broker, "p 0", len(pushed.records))
        assert broker.terminate() == 0
        broker.start()

    def assert_reported(lost: int) -> None:
        wait_until(lambda: (broker.sink_row("q") or {}).get("recordsLost", 0), lambda found: found == lost, seconds=20)
        assert sum(row["recordsLost"] for row in queenctl.json("lake", "status")["queues"]) == lost
        findings = json.dumps(queenctl.json("doctor", status=1 if lost else 0))
        assert (f"lacks {lost} record" in findings) == (lost > 0)
        gauges = re.findall(
            r'^queen_s3_unacknowledged_lost_records{queue="q"} (\d+)$', broker.get("/metrics/prometheus").text, re.M
        )
        assert sum(map(int, gauges)) == lost

    lose(7)
    wait_row(broker, k=2)
    broker.kill9()
    wait_row(broker.start(), k=2)
    assert_reported(7)
    assert queenctl.json("lake", "ack-loss", "q") == {
        "queue": "q",
        "recordsLost": 7,
        "recordsSkipped": 0,
        "lossUnknown": False,
    }
    assert_reported(0)
    assert queenctl.json("lake", "ack-loss", "q")["recordsLost"] == 0

    lose(2)
    wait_row(broker, k=3)
    delete_queue(broker)
    wait_until(lambda: sink_rows(broker, "deleted:") == [])
    broker.kill9()
    broker.start()
    assert_reported(2)
    assert queenctl.table("lake", "ack-loss", "q")[1][:2] == ["q", "2"]
    assert_reported(0)


def test_a_permanent_row_in_place_of_the_lease_is_replaced(make_sink):
    broker = make_sink()
    put_sink_rows(broker.start(QUEEN_S3_EMBEDDED="false"), ["s3:default:q:lease"])
    PushRecorder("q").push_generated(broker, 1)
    assert broker.terminate() == 0
    wait_row(broker.start(), records=1)


def test_a_deletion_is_recorded_after_retired_sinks_and_a_narrower_queue_list(make_sink):
    broker = make_sink("*")
    put_sink_rows(broker.start(QUEEN_S3_EMBEDDED="false"), [f"mirror:*:a{n}" for n in range(8)])
    PushRecorder("q").push_generated(broker, 1, 1)
    assert broker.terminate() == 0
    wait_row(broker.start(), records=1)
    assert broker.terminate() == 0
    wait_row(broker.start(QUEEN_S3_QUEUES="other"), "other", state="missing")
    PushRecorder("q").push_generated(broker, 2, 1)
    delete_queue(broker)
    assert broker.terminate() == 0
    wait_row(broker.start(), recordsLost=2)


def test_skipped_records_add_up_when_a_queue_is_recreated(make_sink):
    broker = make_sink(QUEEN_S3_START="latest").start()
    wait_row(broker, state="missing")
    PushRecorder("q").push_generated(restart_without_sink(broker), 5, 1)
    delete_queue(broker)
    assert broker.terminate() == 0
    wait_row(broker.start(), state="missing", recordsSkipped=5)
    PushRecorder("q").push_generated(broker, 3, 1)
    wait_row(broker, recordsSkipped=8)
