"""`queenctl lake restore` from a real bucket into real brokers."""

import hashlib
import itertools
import json
import posixpath
import shutil
import subprocess
import threading

import pytest

from envelopes import files_with
from harness import QUEENCTL, ROOT
from iceberg_readers import ICEBERG, wait_committed
from lake import LakeLocation, PushRecorder, encoded, iso, line_of
from queue_ops import configure
from s3_proxy import Fault, Proxy
from sink_settings import FAST
from test_lake_verify import ctl, environment
from waiting import wait_until

QUEUE = "rides, é/1"
PLACE = LakeLocation(QUEUE, align="none")
WIDE = json.dumps({f"field {n}": "x" * 700 for n in range(300)})
PAYLOADS = ['{"n":42.00}', "null", '{ "k": 1}', '"x\\u0000 \\"payload\\":"', "[ ]", "1e2", "[" * 100 + "]" * 100, WIDE]
START = 1_794_042_000_000_000
Record = tuple[str, str, str]  # partition, transaction id, payload


def arguments(server, *more: object) -> list[str]:
    return [
        "restore",
        QUEUE,
        "--json",
        "--server",
        server if isinstance(server, str) else server.url(""),
        *map(str, more),
    ]


def restore(bucket, broker, *more: object, **change: str) -> dict:
    done = ctl(bucket, *arguments(broker, *more), **change)
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)


def refusal(bucket, broker, *more: object, status: int = 1, **change: str) -> str:
    done = ctl(bucket, *arguments(broker, *more), **change)
    assert done.returncode == status, done.stdout + done.stderr
    return done.stderr


def spawn(bucket, server) -> subprocess.Popen:
    return subprocess.Popen(
        [QUEENCTL, "lake", "restore", *arguments(server)[1:]],
        env=environment(bucket),
        text=True,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
    )


def stored(broker, queue: str = QUEUE) -> list[Record]:
    """The queue's records by partition and offset, with the payloads as they are spelled."""
    records = []
    for partition in sorted(
        one["name"] for one in broker.get(f"/api/v1/resources/queues/{encoded(queue)}").json()["partitions"]
    ):
        response = broker.post(
            "/api/v1/fetch", {"entries": [{"queue": queue, "partition": partition, "offset": 0, "maxBytes": 8 << 20}]}
        )
        entry, text, end = response.json()["entries"][0], response.content.decode(), 0
        assert len(entry["records"]) == entry["highWatermark"]
        for record in entry["records"]:
            start = text.index('"payload":', end) + len('"payload":')
            end = json.JSONDecoder().raw_decode(text, start)[1]
            records.append((partition, record["transactionId"], text[start:end]))
    return records


def by_partition(records: list[Record]) -> list[Record]:
    return sorted(records, key=lambda record: record[0])


def put_window(bucket, k: int, body: bytes, records: int, extension: str = "jsonl", **fields) -> str:
    """Writes window `k`, which covers the k-th second from START, and returns the key of its object."""
    key, sizes = f"{PLACE.data}w-{k:010}-x.{extension}", {"records": records, "bytes": len(body)}
    manifest = {
        "sink": "default",
        "tenant": PLACE.tenant,
        "queue": QUEUE,
        "k": k,
        "tStart": START + k * 10**6,
        "tEnd": START + (k + 1) * 10**6,
        "format": "jsonl",
        "compression": "none",
        "layout": "merged",
        **sizes,
        "partitions": 1,
        "writer": "test",
        "committedAt": iso(START),
        "objects": [{"key": key, **sizes, "sha256": hashlib.sha256(body).hexdigest()}],
        **fields,
    }
    bucket.client.put_object(Bucket=bucket.name, Key=key, Body=body)
    bucket.client.put_object(Bucket=bucket.name, Key=PLACE.manifest_key(k), Body=json.dumps(manifest))
    return key


def put_records(bucket, k: int, records: list[Record], **fields) -> str:
    lines = [
        line_of(partition, n, name, iso(START + k * 10**6 + n), payload) + "\n"
        for n, (partition, name, payload) in enumerate(records)
    ]
    return put_window(bucket, k, "".join(lines).encode(), len(records), **fields)


def numbered(first: int, count: int) -> list[Record]:
    return by_partition([(f"p{n % 3}", f"t{n}", str(n)) for n in range(first, first + count)])


def test_push_mirror_destroy_the_data_directory_restore(make_broker, bucket, work):
    """The lake has every format and layout, three changes of prefix, and a queue that was deleted and created again."""
    stages = [
        {"QUEEN_S3_COMPRESSION": "zstd"},
        {"QUEEN_S3_COMPRESSION": "gzip", "QUEEN_S3_LAYOUT": "per-partition", "QUEEN_S3_PREFIX": "other"},
        {**ICEBERG, "QUEEN_S3_LAYOUT": "per-partition", "QUEEN_S3_PREFIX": "third"},
        ICEBERG,
    ]
    source = make_broker(**bucket.settings("*", **{**FAST, "QUEEN_S3_MAX_WINDOW_MS": "200"}))
    pushed: list[Record] = []
    for number, stage in enumerate(stages):
        source.start(**stage)
        if number == 2:
            assert source.session.delete(source.url(f"/api/v1/resources/queues/{encoded(QUEUE)}")).ok
        records = [(f"p é{n % 2}", f"{number}.{n}", payload) for n, payload in enumerate(PAYLOADS)]
        if stage.get("QUEEN_S3_FORMAT") == "parquet":
            records.append(("p é0", f"{number} lines", '{\n "k":\r\n 1}'))
        PushRecorder(QUEUE).push(source, records)
        source.wait_sink(QUEUE, lambda row: row["records"] == len(records) and row["state"] == "filling")
        pushed += records
        assert source.terminate() == 0
    shutil.rmtree(work / "data")

    # The new broker has the old settings, so its sink finds the bucket ahead and must leave it alone.
    before = bucket.objects()
    source.start(**ICEBERG)
    assert restore(bucket, source, "--dry-run")["restored"] == len(pushed)
    assert source.get(f"/api/v1/resources/queues/{encoded(QUEUE)}").status_code == 404
    assert restore(bucket, source)["restored"] == len(pushed)
    assert stored(source) == by_partition(pushed)
    source.wait_sink(QUEUE, lambda row: "the bucket is ahead" in json.dumps(row["lastError"]))
    assert bucket.objects() == before


def test_the_records_of_an_encrypted_queue_are_restored_encrypted(make_broker, bucket):
    secret, key = "do not store this in the clear", {"QUEEN_ENCRYPTION_KEY": "ab" * 32}
    records = [("p", "a", json.dumps(secret))]
    source = make_broker(**bucket.settings("*", **ICEBERG), **key).start()
    configure(source, QUEUE, encryptionEnabled=True)
    PushRecorder(QUEUE).push(source, records)
    wait_committed(source, QUEUE, 1)
    target = make_broker("target", **key).start()
    configure(target, "plain")

    assert restore(bucket, target)["restored"] == 1
    assert stored(target) == records
    assert files_with(target, secret) == []

    assert "--allow-plaintext" in refusal(bucket, target, "--into", "plain")
    assert restore(bucket, target, "--into", "plain", "--allow-plaintext")["restored"] == 1
    assert files_with(target, secret)


def test_a_restore_into_the_mirrored_queue_does_not_read_its_own_copies(make_broker, bucket, work):
    secret = "do not store this in the clear"
    broker = make_broker(**bucket.settings("*", **ICEBERG), QUEEN_ENCRYPTION_KEY="ab" * 32).start()
    configure(broker, QUEUE, encryptionEnabled=True, dedupWindowSeconds=0)
    records = [("p", "a", json.dumps(secret)), ("p", "b", "2.0")]
    PushRecorder(QUEUE).push(broker, records)
    wait_committed(broker, QUEUE, 2)
    assert "--allow-duplicate-rows" in refusal(bucket, broker)
    assert restore(bucket, broker, "--allow-duplicate-rows")["restored"] == 2
    wait_committed(broker, QUEUE, 4)
    again = restore(bucket, broker)
    assert again["restored"] == 0
    assert again["restoredEarlier"] == 2
    assert stored(broker) == records * 2
    assert broker.terminate() == 0
    logs = [file.read_bytes() for file in (work / "data").rglob("*.qlog")]
    assert logs
    assert not any(secret.encode() in log for log in logs)


@pytest.mark.full
def test_a_restore_into_a_deleted_queue_whose_lake_continues_is_refused(make_broker, bucket):
    broker = make_broker(**bucket.settings("*", **ICEBERG)).start()
    PushRecorder(QUEUE).push(broker, numbered(0, 3))
    wait_committed(broker, QUEUE, 3)
    assert broker.session.delete(broker.url(f"/api/v1/resources/queues/{encoded(QUEUE)}")).ok
    for settings in ({}, {"QUEEN_S3_PREFIX": "moved"}):  # after a restart, the status no longer lists the queue
        for more in ([], ["--dry-run"], ["--skip-duplicates"]):
            assert "in its lake and its table twice" in refusal(bucket, broker, *more)
        assert broker.get(f"/api/v1/resources/queues/{encoded(QUEUE)}").status_code == 404
        assert broker.terminate() == 0
        broker.start(**settings)
    assert "in its lake and its table twice" in refusal(bucket, broker)
    assert restore(bucket, broker, "--into", "replay")["restored"] == 3

    # A new lake of the same queue has none of these records, although it has a window with the same number.
    other = make_broker("other", **bucket.settings("*", prefix="new", **ICEBERG)).start()
    PushRecorder(QUEUE).push(other, numbered(10, 1))
    wait_committed(other, QUEUE, 1)
    assert restore(bucket, other)["restored"] == 3
    wait_committed(other, QUEUE, 4)


def test_objects_of_every_kind_are_restored(broker, bucket):
    golden = sorted(
        file
        for file in (ROOT / "tests/golden/lake").glob("*.hex")
        if not {"typed", "message"} & set(file.stem.split("-"))
    )
    extensions = {"jsonl-gzip": "jsonl.gz", "jsonl-none": "jsonl", "jsonl-zstd": "jsonl.zst"}
    for k, file in enumerate(golden, 1):
        put_window(bucket, k, bytes.fromhex(file.read_text()), 4, extensions.get(file.stem[:-3], "parquet"))
    configure(broker, QUEUE, dedupWindowSeconds=0)
    assert restore(bucket, broker)["restored"] == 4 * len(golden) >= 20
    assert len({record[:2] for record in stored(broker)}) == 4


def test_a_sink_that_is_turned_off_still_counts_as_mirroring_the_queue(make_broker, bucket):
    broker = make_broker(**bucket.settings("*", **ICEBERG)).start()
    PushRecorder(QUEUE).push(broker, [("p", "a", "1")])
    wait_committed(broker, QUEUE, 1)
    assert broker.terminate() == 0
    broker.start(QUEEN_S3_EMBEDDED="false")
    assert "--allow-duplicate-rows" in refusal(bucket, broker)


def test_objects_whose_manifest_is_missing_are_named(broker, bucket):
    for k in (1, 2):
        put_records(bucket, k, numbered(10 * k, 3))
    bucket.client.delete_object(Bucket=bucket.name, Key=PLACE.manifest_key(2))
    done = ctl(bucket, "restore", QUEUE, "--server", broker.url(""))
    assert "1 objects after window 1 that have no manifest" in done.stderr


def test_ranges_losses_and_changed_lakes(broker, bucket):
    windows = [numbered(10 * k, 10) for k in range(3)]
    for k, records in enumerate(windows, 1):
        put_records(bucket, k, records, lost=[{"partition": "gone", "from": k, "to": k + 4}])
    bucket.client.put_object(
        Bucket=bucket.name, Key=f"{PLACE.data}w-0000000004-x.jsonl", Body=b"an upload without a manifest"
    )
    span = ("--into", "part", "--from", iso(START + 2 * 10**6 + 3), "--to", iso(START + 2 * 10**6 + 8))
    report = restore(bucket, broker, *span)
    assert report["windows"] == 1
    assert report["recordsLost"] == 5
    assert report["lost"] == [{"partition": "gone", "from": 2, "to": 6}]
    assert stored(broker, "part") == windows[1][3:8]
    assert restore(bucket, broker, *span)["restored"] == 0
    assert restore(bucket, broker, *span, "--restart", "--skip-duplicates")["skipped"] == 5
    assert broker.session.delete(broker.url("/api/v1/resources/queues/part")).ok
    assert restore(bucket, broker, *span)["restored"] == 5

    assert restore(bucket, broker)["restored"] == 30
    put_records(bucket, 3, numbered(100, 2))
    assert "read another lake" in refusal(bucket, broker, status=2)
    bucket.client.delete_object(Bucket=bucket.name, Key=PLACE.manifest_key(1))
    assert f"window 1 is missing; --from {iso(START + 2 * 10**6)}" in refusal(bucket, broker, "--into", "rest")
    assert restore(bucket, broker, "--into", "rest", "--from", iso(START + 2 * 10**6))["restored"] == 12
    assert "no windows found" in refusal(bucket, broker, "--prefix", "nothing", status=2)


@pytest.mark.sample(1)
@pytest.mark.parametrize("damage", ["missing", "corrupt"])
@pytest.mark.parametrize("k", range(1, 6))
def test_the_windows_around_a_damaged_manifest_can_be_restored(broker, bucket, k, damage):
    windows = [numbered(10 * n, 3) for n in range(5)]
    for n, records in enumerate(windows, 1):
        put_records(bucket, n, records)
    hint = f"{PLACE.manifest_key(1).rsplit('/', 2)[0]}/iceberg/metadata/version-hint.text"
    bucket.client.put_object(Bucket=bucket.name, Key=hint, Body=f"{5:010}-{'0' * 32}")
    if damage == "missing":
        bucket.client.delete_object(Bucket=bucket.name, Key=PLACE.manifest_key(k))
    else:
        bucket.client.put_object(Bucket=bucket.name, Key=PLACE.manifest_key(k), Body=b"{")
    error = refusal(bucket, broker)
    for option, second, possible in (("--to", k, k > 1), ("--from", k + 1, k < 5)):
        assert (f"{option} {iso(START + second * 10**6)}" in error) == possible
        if possible:
            restore(bucket, broker, option, iso(START + second * 10**6))
    assert stored(broker) == by_partition(list(itertools.chain(*windows[: k - 1], *windows[k:])))


def test_the_deepest_payload_is_restored_and_a_rejected_record_is_named(broker, bucket):
    records = [("p", "t0", "1"), ("p", "t1", "[" * 1024 + "]" * 1024), ("p", "t2", "2"), ("q" * 390, "t3", "3")]
    put_records(bucket, 1, records)
    assert restore(bucket, broker)["restored"] == 4
    assert stored(broker) == records
    error = refusal(bucket, broker, "--into", "n" * 30)
    assert "offset 3" in error
    assert "name_too_long" in error


def test_the_deepest_payload_keeps_its_key(broker, bucket):
    deep = "[" * 1024 + "]" * 1024
    line = line_of("p", 0, "t", iso(START + 10**6), deep).replace(',"payload":', ',"key":"k","payload":')
    put_window(bucket, 1, f"{line}\n".encode(), 1)
    restore(bucket, broker, "--into", "deep-keyed")
    assert stored(broker, "deep-keyed") == [("p", "t", deep)]
    assert broker.fetch_all("deep-keyed", "p")[0]["key"] == "k"


def test_a_manifest_with_a_wrong_object_list_stops_the_restore_before_it_begins(broker, bucket):
    put_records(bucket, 1, numbered(0, 2))
    put_records(bucket, 2, numbered(2, 2))
    manifest = json.loads(bucket.get(PLACE.manifest_key(2)))
    for change in (
        {"objects": []},
        {"objects": manifest["objects"] * 2},
        {"objects": manifest["objects"] * 2, "records": 4},
    ):
        bucket.client.put_object(Bucket=bucket.name, Key=PLACE.manifest_key(2), Body=json.dumps({**manifest, **change}))
        assert "window 2 is damaged" in refusal(bucket, broker, "--into", "unlisted")
    assert broker.get("/api/v1/resources/queues/unlisted").status_code == 404


def test_into_tenant_selects_the_target(make_broker, bucket):
    broker = make_broker(
        QUEEN_TENANCY_HEADER="true", QUEEN_KV_TRUSTED_PROXY="true", QUEEN_KV_REQUIRE_GRANT="false"
    ).start()
    tenant = "00000000-0000-0000-0000-0000000000aa"
    put_records(bucket, 1, numbered(0, 3))
    restore(bucket, broker, "--into-tenant", tenant)
    assert broker.get(f"/api/v1/resources/queues/{encoded(QUEUE)}").status_code == 404
    broker.session.headers["x-queen-tenant"] = tenant
    assert stored(broker) == numbered(0, 3)


def test_a_damaged_object_stops_the_restore_until_it_is_repaired(broker, bucket):
    put_records(bucket, 1, numbered(0, 1500))
    key = put_records(bucket, 2, numbered(1500, 5))
    body = bucket.get(key)
    bucket.client.put_object(Bucket=bucket.name, Key=key, Body=body.replace(b":1501}", b":9999}"))
    assert "sha256 does not match" in refusal(bucket, broker, "--dry-run")
    assert "sha256 does not match" in refusal(bucket, broker)
    bucket.client.put_object(Bucket=bucket.name, Key=key, Body=body)
    report = restore(bucket, broker)
    assert report["restoredEarlier"] == 1000
    assert report["restored"] == 505
    assert stored(broker) == by_partition(numbered(0, 1505))


def test_a_repeated_transaction_id_is_never_dropped_silently(broker, bucket):
    records = [("p", name, str(n)) for n, name in enumerate("abcadeaf")]
    put_records(bucket, 1, records)
    assert 'already has the transaction id of the record at offset 3 of partition "p"' in refusal(bucket, broker)
    assert stored(broker) == records[:3]
    configure(broker, QUEUE, dedupWindowSeconds=0)
    assert restore(bucket, broker)["restored"] == 5
    assert stored(broker) == records
    report = restore(bucket, broker, "--into", "unique", "--skip-duplicates")
    assert report["restored"] == 6
    assert report["skipped"] == 2
    assert stored(broker, "unique") == [record for n, record in enumerate(records) if n not in (3, 6)]


def test_batches_shrink_to_the_request_limit_and_a_larger_record_is_named(make_broker, bucket):
    records = [("p", f"t{n}", json.dumps("x" * size)) for n, size in enumerate([30_000] * 9 + [2_000_000, 5])]
    put_records(bucket, 1, records)
    broker = make_broker().start(QUEEN_MAX_BODY_BYTES="100000")
    error = refusal(bucket, broker)
    assert "offset 9" in error
    assert "QUEEN_MAX_BODY_BYTES" in error
    broker.terminate()
    assert restore(bucket, broker.start())["restored"] == 2
    assert stored(broker) == records


class OnTransaction(Fault):
    """Calls `action` instead of serving the n-th transaction. It gets a function that forwards the request."""

    def __init__(self, number: int, action):
        super().__init__("POST", "/api/v1/transaction", number)
        self.action, self.done = action, threading.Event()

    def apply(self, handler, body_length: int) -> None:
        body = handler.rfile.read(body_length)
        if self.left > 0:
            handler.respond(*handler.forward(body))
            return
        handler.drop()
        self.action(lambda: handler.forward(body))
        self.done.set()


@pytest.fixture
def relay(broker):
    proxy = Proxy(broker.url("")).start()
    yield proxy
    proxy.stop()


@pytest.mark.full
@pytest.mark.parametrize("window_seconds", [0, 3600])
def test_lost_responses_and_kill_9_of_either_side_store_each_record_once(broker, bucket, relay, window_seconds):
    records = [numbered(3500 * k, 3500) for k in range(2)]
    for k, window in enumerate(records, 1):
        put_records(bucket, k, window)
    configure(broker, QUEUE, dedupWindowSeconds=window_seconds)

    def run_until(*faults: OnTransaction) -> None:
        relay.inject(*faults)
        with spawn(bucket, relay.endpoint) as process:
            running[:] = [process]
            wait_until(faults[-1].done.is_set)
            process.kill()

    running, held = [], []
    # The first transaction of a run claims the restore, and the second is a batch.
    run_until(OnTransaction(2, lambda forward: (forward(), running[0].kill())))
    run_until(OnTransaction(2, lambda forward: (running[0].kill(), held.append(forward))))
    run_until(OnTransaction(3, lambda forward: (forward(), broker.kill9(), running[0].kill())))
    broker.start()
    assert json.loads(held[0]()[2])["success"] is False, "a late request of a killed run was stored"
    # The client repeats a request whose response was lost: first the claim, then a batch.
    faults = [OnTransaction(1, lambda forward: forward()), OnTransaction(2, lambda forward: forward())]
    relay.inject(*faults)
    report = restore(bucket, relay.endpoint, "--skip-duplicates")
    assert all(fault.done.is_set() for fault in faults)
    assert report["restoredEarlier"] == 3000
    assert report["restored"] == 4000
    assert report["skipped"] == 0
    assert stored(broker) == by_partition(records[0] + records[1])


@pytest.mark.parametrize("window_seconds", [0, 3600])
def test_a_second_run_takes_over_and_stops_the_first(broker, bucket, relay, window_seconds):
    put_records(bucket, 1, numbered(0, 2500))
    configure(broker, QUEUE, dedupWindowSeconds=window_seconds)
    second = []
    relay.inject(OnTransaction(3, lambda forward: second.append(restore(bucket, broker))))
    assert "another queenctl is running" in refusal(bucket, relay.endpoint)
    assert second[0]["restored"] == 1500
    assert stored(broker) == numbered(0, 2500)


FOREIGN = [
    LakeLocation(QUEUE, prefix="other").data,
    LakeLocation("secrets").data,
    LakeLocation(QUEUE, tenant="another").data,
    PLACE.side,
    PLACE.data + "../queue=secrets/",
]


@pytest.mark.sample(1)
@pytest.mark.parametrize("folder", FOREIGN)
def test_no_reader_follows_a_manifest_to_an_object_outside_its_folder(broker, bucket, folder):
    body, key = bucket.get(put_records(bucket, 1, [("p", "t", '"confidential"')])), folder + "w-0000000001-x.jsonl"
    bucket.client.put_object(Bucket=bucket.name, Key=posixpath.normpath(key), Body=body)
    manifest = json.loads(bucket.get(PLACE.manifest_key(1)))
    manifest["objects"][0]["key"] = key
    bucket.client.put_object(Bucket=bucket.name, Key=PLACE.manifest_key(1), Body=json.dumps(manifest))
    bucket.client.delete_object(Bucket=bucket.name, Key=PLACE.data + "w-0000000001-x.jsonl")
    is_copy = folder.startswith("other/")  # whose object is sought beside its manifest, after the queue is created
    for command in (["cat", QUEUE], ["verify", QUEUE], arguments(broker)):
        done = ctl(bucket, *command)
        assert done.returncode == 1, done
        assert ("not found" if is_copy else "which is outside") in done.stdout + done.stderr, done
        assert "confidential" not in done.stdout, done
    assert (
        stored(broker) == [] if is_copy else broker.get(f"/api/v1/resources/queues/{encoded(QUEUE)}").status_code == 404
    )


def test_previous_does_not_lead_to_the_lake_of_another_tenant(broker, bucket):
    foreign = LakeLocation(QUEUE, tenant="another")
    put_records(bucket, 1, numbered(0, 2))
    for key, body in bucket.objects().items():
        bucket.client.delete_object(Bucket=bucket.name, Key=key)
        bucket.client.put_object(
            Bucket=bucket.name,
            Key=key.replace(PLACE.tenant, "another"),
            Body=body.replace(PLACE.tenant.encode(), b"another"),
        )
    put_records(bucket, 2, numbered(2, 2), previous=foreign.manifest_key(1))
    assert "window 1 is missing" in refusal(bucket, broker)
    assert "as previous" in ctl(bucket, "verify", QUEUE).stdout
