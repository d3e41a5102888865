"""Single-node sink scenarios: many partitions, repeated stops, server-side encryption, queue deletion
and retention holds."""

import json
import os
import re

import pytest

from harness import data_keys
from lake import LakeLocation, PushRecorder, assert_lake_valid, inflated
from queue_ops import configure
from s3_servers import alternate_servers, on_both, on_moto
from sink_settings import FAST
from sink_status import sink_state
from waiting import wait_until

SCALE = {"plain": 1100, "with blank/slash": 200, 'q"uote\\back 🚲': 50}


def metric(broker, name: str, **labels: str) -> float | None:
    """The value of the one series of the name that has the labels."""
    found = []
    for line in broker.get("/metrics/prometheus").content.decode().splitlines():
        series = re.fullmatch(re.escape(name) + r"\{(.*)\} (\S+)", line)
        if series is None:
            continue
        has = {label: json.loads(value) for label, value in re.findall(r'(\w+)=("(?:[^"\\]|\\.)*")', series[1])}
        if labels.items() <= has.items():
            found.append(float(series[2]))
    assert len(found) <= 1, found
    return found[0] if found else None


def log_start(broker, queue: str, partition: str) -> int:
    entry = {"queue": queue, "partition": partition, "offset": 0, "maxBytes": 1}
    return broker.post("/api/v1/fetch", {"entries": [entry]}).json()["entries"][0]["logStartOffset"]


@pytest.mark.full
def test_three_queues_of_many_partitions_with_difficult_names_arrive_exactly_once(make_broker, bucket):
    """27,000 records in rounds while the sink runs, one item in five without an id."""
    broker = make_broker(**{**bucket.settings(",".join(SCALE)), **FAST, "QUEEN_S3_COMPRESSION": "gzip"}).start()
    queues = {name: PushRecorder(name) for name in SCALE}
    for number in range(20):
        for name, pushed in queues.items():
            items = [
                (
                    f'p/{at} "é\\🚲\t',
                    None if at % 5 == 4 else f'{number}.{at}"',
                    '{"round":%d,"n":%d.50}' % (number, at),
                )
                for at in range(SCALE[name])
            ]
            for first in range(0, len(items), 550):
                pushed.push(broker, items[first : first + 550])
    rows = {}
    for name, partitions in SCALE.items():
        rows[name] = broker.wait_sink(
            name, lambda row, want=20 * partitions: row["records"] == want and row["state"] == "filling", 120
        )
        assert rows[name]["partitions"] == partitions
    objects = bucket.objects()
    for name, pushed in queues.items():
        place = LakeLocation(name, align="none")
        assert_lake_valid(objects, place, pushed.records)
        last = json.loads(objects[place.manifest_key(rows[name]["k"])])
        pointer = sink_state(broker, f"s3:default:{place.data.split('/queue=')[1].strip('/')}:committed")
        assert pointer["k"] == rows[name]["k"]
        assert pointer["tEnd"] == rows[name]["tEnd"]
        assert pointer["records"] == last["records"]
        assert pointer["bytes"] == last["bytes"]
        assert rows[name]["windowsCommitted"] == rows[name]["k"]
        assert rows[name]["recordsLost"] == 0
        counted = {
            family: metric(broker, f"queen_s3_{family}", queue=name)
            for family in (
                "windows_committed_total",
                "records_written_total",
                "bytes_written_total",
                "records_lost_total",
                "discovery_partitions",
            )
        }
        assert counted == {
            "windows_committed_total": rows[name]["k"],
            "records_written_total": 20 * SCALE[name],
            "bytes_written_total": rows[name]["bytes"],
            "records_lost_total": 0,
            "discovery_partitions": SCALE[name],
        }


@pytest.mark.full
def test_six_consecutive_stops_release_every_lease(make_broker, bucket):
    """Leases last an hour and each run has a new instance name, so progress requires the previous run
    to release its lease."""
    settings = {**bucket.settings("stops"), **FAST, "QUEEN_S3_LEASE_TTL_MS": "3600000"}
    broker = make_broker(**settings)
    pushed = PushRecorder("stops")
    for number in range(6):
        broker.start(QUEEN_S3_INSTANCE=f"run-{number}")
        pushed.push_generated(broker, 10)
        row = broker.wait_sink("stops", lambda row: row["ownedHere"] and row["state"] == "filling", 20)
        assert row["heldBy"] is None
        assert broker.terminate() == 0
    # Lease refreshes move the log's clock for windows that close by age; these leases are hardly refreshed.
    broker.start(QUEEN_S3_INSTANCE="last", QUEEN_S3_LEASE_TTL_MS="3000")
    place = LakeLocation("stops", align="none")
    wait_until(
        lambda: (
            sum(json.loads(bucket.get(key))["records"] for key in bucket.keys(place.side) if "/windows/" in key) == 60
        ),
        interval=0.2,
    )
    broker.wait_sink("stops", lambda row: row["state"] == "filling" and row["bufferedBytes"] == 0)
    assert_lake_valid(bucket.objects(), place, pushed.records)


@on_moto
@pytest.mark.parametrize(
    "settings,expected",
    [
        ({"QUEEN_S3_SSE": "AES256"}, {"ServerSideEncryption": "AES256"}),
        (
            {"QUEEN_S3_SSE": "kms", "QUEEN_S3_SSE_KMS_KEY_ID": "alias/lake"},
            {"ServerSideEncryption": "aws:kms", "SSEKMSKeyId": "alias/lake"},
        ),
    ],
    ids=["aes256", "kms"],
)
def test_every_object_is_encrypted_as_configured(make_broker, bucket, settings, expected):
    """Covers single and multipart uploads, manifests and checkpoints."""
    broker = make_broker(
        **{
            **bucket.settings("sealed"),
            **FAST,
            "QUEEN_S3_CHECKPOINT_EVERY": "1",
            "QUEEN_S3_COMPRESSION": "none",
            "QUEEN_S3_MULTIPART_THRESHOLD_MB": "5",
            **settings,
        }
    ).start()
    pushed = PushRecorder("sealed")
    pushed.push_generated(broker, 6)
    broker.wait_sink("sealed", lambda row: row["records"] == 6 and row["state"] == "filling")
    pushed.push_generated(broker, 6, 3, 1_000_000)
    broker.wait_sink("sealed", lambda row: row["records"] == 12 and row["state"] == "filling")
    wait_until(bucket.keys, lambda keys: len(keys) >= 6)  # the checkpoint is written after the commit
    assert_lake_valid(bucket.objects(), LakeLocation("sealed", align="none"), pushed.records)
    heads = {key: bucket.client.head_object(Bucket=bucket.name, Key=key) for key in bucket.keys()}
    assert len(heads) == 6, "one object used a multipart upload"
    assert any(head["ETag"].strip('"').endswith("-1") for head in heads.values()), "one object used a multipart upload"
    for key, head in heads.items():
        assert {name: head.get(name) for name in expected} == expected, key


@pytest.mark.sample(1)
@on_both
def test_a_deleted_queue_is_reported_missing_and_resumes_when_recreated(make_broker, bucket):
    broker = make_broker(**{**bucket.settings("gone"), **FAST}).start()
    first, second = PushRecorder("gone"), PushRecorder("gone")
    first.push(broker, [("p", f"a{n}", "1") for n in range(5)])
    broker.wait_sink("gone", lambda row: row["records"] == 5 and row["state"] == "filling")
    before = bucket.objects()
    assert broker.session.delete(broker.url("/api/v1/resources/queues/gone")).status_code in (200, 204)
    broker.wait_sink("gone", lambda row: row["state"] == "missing" and not row["ownedHere"])
    second.push(broker, [("p", f"b{n}", "2") for n in range(3)])
    broker.wait_sink("gone", lambda row: row["k"] == 2 and row["state"] == "filling")
    after = bucket.objects()
    assert {key: after[key] for key in before} == before
    place = LakeLocation("gone", align="none")
    manifests = [json.loads(after[place.manifest_key(k)]) for k in (1, 2)]
    assert [(m["records"], m["lost"]) for m in manifests] == [(5, []), (3, [])]
    texts = [inflated(after[manifest["objects"][0]["key"]], "zstd").decode() for manifest in manifests]
    ids = [
        [(record["offset"], record["transactionId"]) for record in map(json.loads, text.splitlines())] for text in texts
    ]
    assert ids == [[(n, f"a{n}") for n in range(5)], [(n, f"b{n}") for n in range(3)]], (
        "each incarnation of the partition starts at offset 0"
    )
    assert len(data_keys(after)) == 2


@alternate_servers("partitions", [1, 4])
def test_retention_that_overtakes_the_sink_is_recorded_as_a_loss(make_broker, bucket, partitions):
    """Records deleted before they were read are reported as lost in the manifest and the status."""
    broker = make_broker(
        **{**bucket.settings("late"), **FAST, "QUEEN_S3_CHECKPOINT_EVERY": "1", "RETENTION_INTERVAL": "50"}
    ).start()
    shipped, place = PushRecorder("late"), LakeLocation("late", align="none")
    shipped.push_generated(broker, 3 * partitions, partitions)
    broker.wait_sink("late", lambda row: row["records"] == 3 * partitions and row["state"] == "filling")
    wait_until(lambda: place.checkpoint_key(1) in bucket.keys())
    assert broker.terminate() == 0
    broker.start(QUEEN_S3_EMBEDDED="false")
    unread = PushRecorder("late")
    unread.push_generated(broker, 2 * partitions, partitions)
    configure(broker, "late", retentionEnabled=True, retentionSeconds=1)
    wait_until(lambda: all(log_start(broker, "late", f"p {at}") == 5 for at in range(partitions)))
    configure(broker, "late", retentionEnabled=False)
    # Pushed before the sink runs, which could otherwise close a window with only the loss.
    shipped.push_generated(broker, partitions, partitions)
    assert broker.terminate() == 0
    broker.start()
    row = broker.wait_sink("late", lambda row: row["k"] == 2 and row["state"] == "filling")
    assert row["recordsLost"] == 2 * partitions
    objects = bucket.objects()
    lost = json.loads(objects[place.manifest_key(2)])["lost"]
    assert sorted((each["partition"], each["from"], each["to"]) for each in lost) == [
        (f"p {at}", 3, 4) for at in range(partitions)
    ]
    assert_lake_valid(objects, place, shipped.records)


def test_the_hold_keeps_what_the_sink_has_not_committed(make_broker, bucket):
    """Of two queues that expire alike, the held one waits for the sink and loses nothing."""
    broker = make_broker(**{**bucket.settings("held,free"), **FAST, "RETENTION_INTERVAL": "50"}).start(
        QUEEN_S3_EMBEDDED="false"
    )
    held, free = PushRecorder("held"), PushRecorder("free")
    configure(broker, "held", retentionEnabled=True, retentionSeconds=1, retentionSinkHold="default")
    configure(broker, "free", retentionEnabled=True, retentionSeconds=1)
    held.push_generated(broker, 10, 1)
    free.push_generated(broker, 10, 1)
    wait_until(lambda: log_start(broker, "free", "p 0") == 10)
    assert log_start(broker, "held", "p 0") == 0
    assert broker.terminate() == 0
    broker.start()
    row = broker.wait_sink("held", lambda row: row["records"] == 10 and row["state"] == "filling")
    assert row["recordsLost"] == 0
    assert_lake_valid(bucket.objects(), LakeLocation("held", align="none"), held.records)


def test_a_limit_of_count_waits_for_the_sink_without_a_hold(make_broker, bucket):
    broker = make_broker(**{**bucket.settings("last"), **FAST, "RETENTION_INTERVAL": "50"}).start()
    last, unmirrored = PushRecorder("last"), PushRecorder("unmirrored")
    for queue in ("last", "unmirrored"):
        configure(broker, queue, retentionMessages=2)
    last.push_generated(broker, 1, 1)
    broker.wait_sink("last", lambda row: row["records"] == 1)
    assert broker.terminate() == 0
    broker.start(QUEEN_S3_EMBEDDED="false")
    last.push_generated(broker, 9, 1)
    unmirrored.push_generated(broker, 10, 1)
    wait_until(lambda: log_start(broker, "unmirrored", "p 0") == 8)
    assert log_start(broker, "last", "p 0") <= 1
    assert broker.terminate() == 0
    broker.start()
    wait_until(lambda: log_start(broker, "last", "p 0") == 8)
    assert_lake_valid(bucket.objects(), LakeLocation("last", align="none"), last.records)


@alternate_servers("layout,codec", [("merged", "zstd"), ("per-partition", "snappy")])
def test_parquet_holds_every_record_once(make_broker, bucket, layout, codec):
    """Uses payloads that JSONL would have to alter."""
    broker = make_broker(
        **{
            **bucket.settings("tables"),
            **FAST,
            "QUEEN_S3_FORMAT": "parquet",
            "QUEEN_S3_PARQUET_CODEC": codec,
            "QUEEN_S3_LAYOUT": layout,
        }
    ).start()
    pushed = PushRecorder("tables")
    texts = [
        "null",
        '{\n "a":\r\n 42.00}',
        '"\\u0000é🚲"',
        "123456789012345678901234567890",
        '{"big":"%s"}' % ("x" * 1_500_000),
    ]
    for window in range(1, 3):
        pushed.push(broker, [(f"p/{n % 2} é", f"{window}.{n}", text) for n, text in enumerate(texts)])
        broker.wait_sink("tables", lambda row: row["records"] == 5 * window and row["state"] == "filling")
    objects = bucket.objects()
    place = LakeLocation("tables", align="none")
    assert_lake_valid(objects, place, pushed.records)
    manifest = json.loads(objects[place.manifest_key(1)])
    assert manifest["format"] == "parquet"
    assert manifest["compression"] == codec
    assert manifest["layout"] == layout
    assert len(manifest["objects"]) == (1 if layout == "merged" else 2)
    assert metric(broker, "queen_s3_bytes_written_total", queue="tables", format="parquet") == sum(
        len(objects[key]) for key in data_keys(objects)
    )


@alternate_servers("compression", ["zstd", "gzip"])
def test_per_partition_writes_an_object_for_each_partition_and_one_manifest(make_broker, bucket, compression):
    broker = make_broker(
        **{**bucket.settings("split"), **FAST, "QUEEN_S3_LAYOUT": "per-partition", "QUEEN_S3_COMPRESSION": compression}
    ).start()
    pushed = PushRecorder("split")
    for window in range(1, 3):
        pushed.push_generated(broker, 12, 4)
        broker.wait_sink("split", lambda row: row["records"] == 12 * window and row["state"] == "filling")
    objects = bucket.objects()
    assert_lake_valid(objects, LakeLocation("split", align="none"), pushed.records)
    assert len(data_keys(objects)) == 8


@pytest.mark.full
@on_both
def test_a_backlog_of_many_budgets_arrives_exactly_once_in_windows_that_fit_the_budget(make_broker, bucket):
    """One append per partition already totals six memory budgets, and name order differs from time order."""
    broker = make_broker(**{**bucket.settings("backlog"), **FAST, "QUEEN_S3_MEMORY_MB": "1"}).start(
        QUEEN_S3_EMBEDDED="false"
    )
    pushed, payload = PushRecorder("backlog"), json.dumps("x" * 2000)
    for number in range(600):
        pushed.push(broker, [(f"p{number * 7 % 300}", f"{number}.{n}", payload) for n in range(10)])
    assert broker.terminate() == 0
    broker.start()
    row = broker.wait_sink("backlog", lambda row: row["records"] == 6000 and row["state"] == "filling")
    objects, place = bucket.objects(), LakeLocation("backlog", align="none")
    assert_lake_valid(objects, place, pushed.records)
    assert row["k"] <= 30
    assert (
        max(json.loads(objects[place.manifest_key(k)])["records"] for k in range(1, row["k"] + 1)) * len(payload)
        < 2 << 20
    )


def is_idle(threads: dict[int, str]) -> bool:
    """A new request thread has the name of the sink's thread until it renames itself."""
    return [name for name in threads.values() if name in ("queen-s3", "queen-s3-http")] == ["queen-s3"]


def test_only_the_sinks_heavy_threads_have_a_lower_priority(make_broker, bucket):
    broker = make_broker(**{**bucket.settings("polite"), **FAST}).start()
    PushRecorder("polite").push_generated(broker, 3)
    broker.wait_sink("polite", lambda row: row["records"] == 3)
    # Request threads come and go, so s3_tests checks theirs.
    background = {
        name.rstrip("-0123456789")
        for thread, name in wait_until(broker.threads, is_idle).items()
        if os.sched_getscheduler(thread) == os.SCHED_BATCH
    }
    assert background == {"queen-feed", "queen-s3-b"}
