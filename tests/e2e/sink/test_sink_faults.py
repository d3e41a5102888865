"""With an unreachable, slow, faulty or foreign bucket, the sink lags and reports why, but loses and
duplicates nothing."""

import json
import re
import shutil
import statistics
import time

import pytest

from lake import LakeLocation, PushRecorder, assert_lake_valid
from s3_proxy import CloseInBody, DelayRequest, DropResponse, ErrorResponse, Proxy
from s3_servers import on_both
from sink_settings import FAST, settings_through
from sink_status import sink_status
from waiting import wait_until

DATA, MANIFEST = r"/dt=", r"/windows/"


@pytest.fixture
def proxy(bucket):
    made = Proxy(bucket.server_info["endpoint"])
    yield made
    made.stop()


def wait_bucket(broker, reachable: bool) -> dict:
    return wait_until(lambda: sink_status(broker), lambda sink: sink["bucket"]["reachable"] is reachable, interval=0.1)


def assert_all_shipped(broker, bucket, pushed: PushRecorder, timeout: float = 60) -> None:
    broker.wait_sink(
        pushed.queue, lambda row: row["records"] == len(pushed.records) and row["state"] == "filling", timeout
    )
    assert_lake_valid(bucket.objects(), LakeLocation(pushed.queue, align="none"), pushed.records)


def kv_rows(broker) -> list[dict]:
    body = {"operations": [{"op": "getPrefix", "ns": "queen-s3", "prefix": "s3:", "limit": 1000}]}
    return broker.post("/api/v1/kv", body).json()["results"][0]["rows"]


@pytest.mark.full
@pytest.mark.long
@on_both
def test_an_unreachable_then_slow_then_failing_bucket_loses_nothing(make_broker, bucket, proxy):
    broker = make_broker(**settings_through(bucket, proxy, "away")).start()
    pushed = PushRecorder("away")
    pushed.push_generated(broker, 20)
    down = wait_bucket(broker, False)
    assert down["ok"] is False
    assert not any(row["ownedHere"] for row in down["queues"])
    for part in (
        bucket.name,
        proxy.endpoint,
        "s3:PutObject",
        "s3:GetObject",
        "s3:ListBucket",
        "queen/*",
        "QUEEN_S3_PATH_STYLE=true",
    ):
        assert part in down["bucket"]["error"]
    assert kv_rows(broker) == [], "no lease and no presence before the bucket responds"

    slow = ErrorResponse("PUT", DATA, 4, 503, "SlowDown", retry_after=1)
    broken = ErrorResponse("PUT", MANIFEST, 2, 500, "InternalError")
    proxy.inject(slow, broken)
    proxy.start()
    wait_bucket(broker, True)
    pushed.push_generated(broker, 20)
    assert_all_shipped(broker, bucket, pushed)
    assert slow.left == 0
    assert broken.left == 0
    recovered = sink_status(broker)
    assert recovered["ok"] is True
    assert recovered["bucket"]["error"] is None
    # A checkpoint upload may still be in flight.
    puts = wait_until(lambda: counted_requests(broker, "put"), lambda puts: puts["200"] == len(bucket.keys()))
    assert puts["503"] == 4
    assert puts["500"] == 2
    assert counted_requests(broker, "list")["0"] > 0, "no response while the bucket was unreachable"


def counted_requests(broker, op: str) -> dict[str, int]:
    """Returns the number of request attempts by code."""
    text = broker.get("/metrics/prometheus").text
    series = re.findall(r"^queen_s3_s3_requests_total\{(.*)\} (\d+)$", text, re.M)
    return {re.search(r'code="(\d+)"', labels)[1]: int(count) for labels, count in series if f'op="{op}"' in labels}


@pytest.mark.serial
def test_a_stop_before_the_bucket_responds_is_immediate(make_broker, bucket, proxy):
    broker = make_broker(**{**settings_through(bucket, proxy, "away"), "QUEEN_S3_SHUTDOWN_GRACE_MS": "5000"}).start()
    PushRecorder("away").push_generated(broker, 3)
    started = time.monotonic()
    assert broker.terminate() == 0
    assert time.monotonic() - started < 2


@pytest.mark.full
@pytest.mark.serial
def test_a_stop_during_bucket_errors_meets_the_grace_period_and_keeps_the_window(make_broker, bucket, proxy):
    proxy.start()
    broker = make_broker(**{**settings_through(bucket, proxy, "away"), "QUEEN_S3_SHUTDOWN_GRACE_MS": "3000"}).start()
    pushed = PushRecorder("away")
    pushed.push_generated(broker, 3)
    broker.wait_sink("away", lambda row: row["k"] == 1 and row["state"] == "filling")
    proxy.stop()
    pushed.push_generated(broker, 3)
    broker.wait_sink("away", lambda row: row["state"] == "upload")
    started = time.monotonic()
    assert broker.terminate() == 0
    assert time.monotonic() - started < 5
    proxy.start()
    broker.start()
    broker.wait_sink("away", lambda row: row["k"] == 2)
    assert_lake_valid(bucket.objects(), LakeLocation("away", align="none"), pushed.records)


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    "fault",
    [
        lambda: CloseInBody("PUT", DATA, 2),
        lambda: DropResponse("PUT", DATA, 1),
        lambda: DropResponse("PUT", MANIFEST, 1),
        lambda: ErrorResponse("PUT", DATA, 1, 400, "RequestTimeout"),
        lambda: ErrorResponse("PUT", DATA, 1, 403, "RequestTimeTooSkewed"),
    ],
    ids=["closed-in-the-body", "data-response-lost", "manifest-response-lost", "request-timeout", "clock-skewed"],
)
def test_a_failed_put_is_retried(make_broker, bucket, proxy, fault):
    fault = fault()
    proxy.inject(fault)
    proxy.start()
    broker = make_broker(**settings_through(bucket, proxy, "bumpy")).start()
    pushed = PushRecorder("bumpy")
    pushed.push_generated(broker, 20, 3, 2000)
    assert_all_shipped(broker, bucket, pushed)
    assert fault.left == 0


def test_retries_of_one_key_are_a_second_apart(make_broker, bucket, proxy):
    proxy.inject(DropResponse("PUT", DATA, 1))
    proxy.start()
    broker = make_broker(**settings_through(bucket, proxy, "paced")).start()
    pushed = PushRecorder("paced")
    pushed.push_generated(broker, 5)
    assert_all_shipped(broker, bucket, pushed)
    puts = [request for request in proxy.requests if request.method == "PUT" and "/dt=" in request.path]
    # The retry finds the object of the first attempt, so the store refuses it and the owner overwrites.
    assert ["if-none-match" in map(str.lower, request.headers) for request in puts] == [True, True, False]
    assert puts[1].at - puts[0].at >= 1


@pytest.mark.full
@pytest.mark.serial
def test_a_bucket_that_hangs_is_dropped_after_thirty_seconds_and_clients_do_not_notice(make_broker, bucket, proxy):
    hang = DelayRequest("PUT", DATA, 1, 300)
    proxy.inject(hang)
    proxy.start()
    broker = make_broker(**settings_through(bucket, proxy, "hung")).start()
    pushed, seconds = PushRecorder("hung"), []
    started = time.monotonic()
    while time.monotonic() - started < 20 or hang.hits == 0:
        before = time.monotonic()
        pushed.push_generated(broker, 3)
        seconds.append(time.monotonic() - before)
        assert broker.pop("hung", "p 0", consumerGroup=f"g{len(seconds)}", subscriptionMode="all") is not None
        time.sleep(0.2)
    assert statistics.median(seconds) < 0.1, "a push waits for the bucket"
    assert max(seconds) < 2, "a push waits for the bucket"
    assert broker.sink_row("hung")["state"] == "upload"
    assert_all_shipped(broker, bucket, pushed, timeout=40)
    assert hang.hits == 1


@on_both
def test_requests_carry_exactly_the_agreed_headers(make_broker, bucket, proxy):
    proxy.start()
    broker = make_broker(**settings_through(bucket, proxy, "plain")).start()
    pushed = PushRecorder("plain")
    pushed.push_generated(broker, 5)
    assert_all_shipped(broker, bucket, pushed)
    always = {"host", "authorization", "x-amz-date", "x-amz-content-sha256"}
    optional = {
        "accept",
        "user-agent",
        "content-length",
        "content-type",
        "amz-sdk-invocation-id",
        "amz-sdk-request",
        "x-amz-api-version",
    }
    for request in proxy.requests:
        names = {name.lower() for name in request.headers}
        wanted = always | ({"content-type", "content-md5", "content-length"} if request.method == "PUT" else set())
        if request.method == "PUT" and (DATA in request.path or MANIFEST in request.path):
            wanted.add("if-none-match")
        assert wanted <= names <= wanted | optional, (request.method, names)


def test_a_rejected_put_stops_the_queue_with_the_reason_and_a_restart_ships(make_broker, bucket, proxy):
    access_denied = ErrorResponse("PUT", DATA, 1, 403, "AccessDenied")
    proxy.inject(access_denied)
    proxy.start()
    broker = make_broker(**settings_through(bucket, proxy, "denied")).start()
    pushed = PushRecorder("denied")
    pushed.push_generated(broker, 20)
    row = broker.wait_sink("denied", lambda row: row["state"] == "failed")
    for part in ("AccessDenied", "403", "s3:PutObject", "proxy-1"):
        assert part in row["lastError"]["message"]
    assert broker.post("/api/v1/push", {"items": [{"queue": "other", "payload": 1}]}).status_code == 201
    assert broker.terminate() == 0
    broker.start()
    broker.wait_sink("denied", lambda row: row["k"] >= 1)
    assert_lake_valid(bucket.objects(), LakeLocation("denied", align="none"), pushed.records)


@on_both
def test_a_bucket_that_holds_windows_the_broker_forgot_is_not_overwritten(make_broker, bucket):
    broker = make_broker(**{**bucket.settings("forgot"), **FAST}).start()
    first, second = PushRecorder("forgot"), PushRecorder("forgot")
    first.push_generated(broker, 10)
    broker.wait_sink("forgot", lambda row: row["records"] == 10)
    assert broker.terminate() == 0
    before = bucket.objects()
    shutil.rmtree(broker.directory)
    broker.start()
    second.push_generated(broker, 10)
    row = broker.wait_sink("forgot", lambda row: row["state"] == "failed")
    for part in ("prefix queen", "QUEEN_S3_PREFIX", "data directory"):
        assert part in row["lastError"]["message"]
    assert bucket.objects() == before
    assert broker.terminate() == 0
    broker.start(QUEEN_S3_PREFIX="again")
    broker.wait_sink("forgot", lambda row: row["records"] == 10)
    assert_lake_valid(bucket.objects(), LakeLocation("forgot", align="none"), first.records)
    assert_lake_valid(bucket.objects(), LakeLocation("forgot", prefix="again", align="none"), second.records)


def test_a_commit_pointer_that_cannot_be_read_stops_the_queue(make_broker, bucket):
    broker = make_broker(**{**bucket.settings("torn"), **FAST}).start()
    pushed = PushRecorder("torn")
    pushed.push_generated(broker, 5)
    broker.wait_sink("torn", lambda row: row["records"] == 5)
    assert broker.terminate() == 0
    broker.start(QUEEN_S3_EMBEDDED="false")
    key = "s3:default:torn:committed"
    put = {"op": "put", "ns": "queen-s3", "key": key, "value": {"k": "one"}, "forever": True}
    assert broker.post("/api/v1/system/kv", {"operations": [put]}).json()["results"][0]["applied"] is True
    assert broker.terminate() == 0
    before = bucket.objects()
    broker.start()
    row = broker.wait_sink("torn", lambda row: row["state"] == "failed")
    assert key in row["lastError"]["message"]
    assert bucket.objects() == before


SECRET = "not+the/secret-9f31c07a"


@pytest.mark.parametrize(
    "change,parts",
    [
        (
            {"QUEEN_S3_SECRET_KEY": SECRET},
            ["SignatureDoesNotMatch", "403", "QUEEN_S3_SECRET_KEY does not belong to QUEEN_S3_ACCESS_KEY"],
        ),
        ({"QUEEN_S3_BUCKET": "no-such-lake"}, ["NoSuchBucket", "404", "QUEEN_S3_BUCKET=no-such-lake"]),
        ({"QUEEN_S3_ACCESS_KEY": "AKIANOBODY"}, ["403", "QUEEN_S3_ACCESS_KEY"]),
    ],
    ids=["secret", "bucket", "access-key"],
)
def test_a_wrong_setting_is_named_in_the_error(make_broker, bucket, change, parts):
    broker = make_broker(**{**bucket.settings("wrong"), **FAST, "LOG_LEVEL": "debug", **change}).start()
    PushRecorder("wrong").push_generated(broker, 3)
    error_text = wait_bucket(broker, False)["bucket"]["error"]
    for part in parts:
        assert part in error_text, error_text
    assert kv_rows(broker) == []
    assert bucket.keys() == []
    secret = change.get("QUEEN_S3_SECRET_KEY", bucket.server_info["secretKey"])
    assert broker.terminate() == 0
    assert secret not in error_text
    assert secret not in broker.log()


def test_the_secret_is_in_no_status_and_no_log(make_broker, bucket):
    broker = make_broker(**{**bucket.settings("quiet"), **FAST, "LOG_LEVEL": "debug"}).start()
    pushed = PushRecorder("quiet")
    pushed.push_generated(broker, 5)
    broker.wait_sink("quiet", lambda row: row["records"] == 5)
    status = broker.get("/status").text
    assert broker.terminate() == 0
    secret = bucket.server_info["secretKey"]
    assert secret not in status
    assert secret not in broker.log()
    assert not any(secret.encode() in body for body in bucket.objects().values())
    assert "secret" not in json.loads(status)["s3"]["sinks"][0]


@pytest.mark.full
def test_a_bucket_that_fails_every_listing_but_the_probe_gets_a_warning_and_the_records(make_broker, bucket, proxy):
    proxy.start().inject(ErrorResponse("GET", r"list-type=2.*queue=", 10**6, 500, "InternalError"))
    broker = make_broker(**settings_through(bucket, proxy, "q")).start()
    pushed = PushRecorder("q")
    pushed.push_generated(broker, 5)
    assert_all_shipped(broker, bucket, pushed, timeout=90)
    assert "listing_skipped" in broker.log()
    assert broker.sink_row("q")["lastError"]["message"].startswith("list: ")
