"""`queenctl lake verify`, `ls` and `cat` against a real bucket and a running broker.

A valid lake passes, and each corruption in test_lake_checker.py is reported with the right reason."""

import hashlib
import json
import os
import subprocess

import pytest
import zstandard

from harness import QUEENCTL, TENANT, Broker, Bucket
from lake import LakeLocation, PushRecorder, inflated, iso, line_of, micros
from ports import free_port
from s3_servers import alternate_servers, on_both
from sink_settings import FAST

pytestmark = pytest.mark.xdist_group("lake_verify")  # the lake of `shipped` is made once

QUEUE = "rides, é/1"
LOCATION = LakeLocation(QUEUE, align="none")
PAYLOADS = ['{"n":42.00}', "null", '{\n "k":\r\n 1}', '"x\\u0000 \\"payload\\":"', "[ ]", "1e2"]


def environment(bucket: Bucket, **change: str) -> dict[str, str]:
    plain = {name: value for name, value in os.environ.items() if not name.startswith("QUEEN_")}
    return {**plain, **bucket.settings("*"), "QUEEN_S3_ALIGN": "none", **change}


def ctl(bucket: Bucket, *arguments: object, **change: str) -> subprocess.CompletedProcess:
    command = [str(QUEENCTL), "lake", *map(str, arguments)]
    return subprocess.run(command, capture_output=True, text=True, timeout=120, env=environment(bucket, **change))


def verify(bucket: Bucket, *arguments: object, **change: str) -> dict:
    result = ctl(bucket, "verify", QUEUE, "--json", *arguments, **change)
    assert result.returncode in (0, 1), result.stderr
    report = json.loads(result.stdout)
    assert report["right"] == (result.returncode == 0) == (report["findings"] == []), result.stdout
    return report


def reasons(report: dict) -> set[str]:
    return {finding["reason"] for finding in report["findings"]}


def ship(broker, windows: int = 3) -> PushRecorder:
    pushed = PushRecorder(QUEUE)
    for window in range(1, windows + 1):
        items = [(f"p {n % 2}", f"{window}.{n} é", text) for n, text in enumerate(PAYLOADS)]
        # The sink is off meanwhile: it could close a window between the two pushes.
        assert broker.terminate() == 0
        broker.start(QUEEN_S3_EMBEDDED="false")
        pushed.push(broker, items)
        pushed.push(broker, [("p 1", None, '{"last":true}')])
        assert broker.terminate() == 0
        broker.start()
        broker.wait_sink(QUEUE, lambda row: row["k"] == window and row["records"] == 7 and row["state"] == "filling")
    return pushed


# ---- a lake whose windows can be changed and written again ----

Row = tuple[str, int, str, str, str]  # partition, offset, transactionId, ts, payload


class Copy:
    """A queue's decoded objects, which can be edited and written back with matching manifests."""

    def __init__(self, objects: dict[str, bytes]):
        self.objects = {key: body for key, body in objects.items() if key.startswith((LOCATION.data, LOCATION.side))}
        self.manifests = {
            json.loads(body)["k"]: json.loads(body)
            for key, body in objects.items()
            if key.startswith(LOCATION.side + "windows/")
        }
        self.rows = {k: self.rows_of(manifest) for k, manifest in self.manifests.items()}

    def rows_of(self, manifest: dict) -> list[Row]:
        text = inflated(self.objects[manifest["objects"][0]["key"]], manifest["compression"]).decode()
        out = []
        for line in text.split("\n")[:-1]:
            record = json.loads(line)
            out.append(
                (
                    record["partition"],
                    record["offset"],
                    record["transactionId"],
                    record["ts"],
                    line.split(',"payload":', 1)[1][:-1],
                )
            )
        return out

    def write(self, k: int) -> None:
        manifest, rows = self.manifests[k], self.rows[k]
        self.objects.pop(manifest["objects"][0]["key"])
        body = zstandard.compress(
            "".join(line_of(p, o, t, ts, payload) + "\n" for p, o, t, ts, payload in rows).encode()
        )
        key = LOCATION.data_key(k, manifest["tStart"], manifest["tEnd"], "zstd")
        item = {"key": key, "bytes": len(body), "records": len(rows), "sha256": hashlib.sha256(body).hexdigest()}
        timestamps = [micros(row[3]) for row in rows]
        manifest |= {
            "objects": [item],
            "records": len(rows),
            "bytes": len(body),
            "partitions": len({row[0] for row in rows}),
            "minTs": min(timestamps),
            "maxTs": max(timestamps),
        }
        self.objects[key] = body
        self.objects[LOCATION.manifest_key(k)] = json.dumps(manifest).encode()

    def change(self, k: int, at: int, **fields) -> None:
        row = dict(zip(("partition", "offset", "transaction_id", "ts", "payload"), self.rows[k][at]))
        self.rows[k][at] = tuple({**row, **fields}.values())
        self.write(k)


def other_payload(copy: Copy) -> None:
    copy.change(1, 0, payload='{"n":42.0}')


def other_transaction_id(copy: Copy) -> None:
    copy.change(1, 0, transaction_id="other")


def doubled(copy: Copy) -> None:
    copy.rows[2].insert(1, copy.rows[2][0])
    copy.write(2)


def without_a_record(copy: Copy) -> None:
    del copy.rows[2][1]
    copy.write(2)


def out_of_order(copy: Copy) -> None:
    copy.rows[2].reverse()
    copy.write(2)


def outside_its_window(copy: Copy) -> None:
    copy.change(3, len(copy.rows[3]) - 1, ts=iso(copy.manifests[3]["tEnd"]))


def overlapping(copy: Copy) -> None:
    copy.manifests[2]["tStart"] -= 1
    copy.write(2)


def an_orphan(copy: Copy) -> None:
    copy.objects[LOCATION.data + "dt=2026-11-07/hour=09/w-0000000002-1-2.jsonl.zst"] = b""


def other_bytes(copy: Copy) -> None:
    key = copy.manifests[2]["objects"][0]["key"]
    text = inflated(copy.objects[key], "zstd")
    copy.objects[key] = zstandard.ZstdCompressor(write_checksum=True).compress(text)


def flipped(copy: Copy) -> None:
    key = copy.manifests[2]["objects"][0]["key"]
    copy.objects[key] = copy.objects[key][:-1] + bytes([copy.objects[key][-1] ^ 1])


def without_an_object(copy: Copy) -> None:
    del copy.objects[copy.manifests[3]["objects"][0]["key"]]


def without_a_manifest(copy: Copy) -> None:
    del copy.objects[LOCATION.manifest_key(1)], copy.objects[copy.manifests[1]["objects"][0]["key"]]


def with_unexpected_record(copy: Copy) -> None:
    name, offset, _, ts, _ = copy.rows[3][-1]
    copy.rows[3].append((name, offset + 1, "nobody", ts, "1"))
    copy.write(3)


DAMAGES = [
    ("payload", other_payload, False),
    ("transactionId", other_transaction_id, False),
    ("duplicate", doubled, True),
    ("missing", without_a_record, True),
    ("order", out_of_order, True),
    ("ts", outside_its_window, True),
    ("tiling", overlapping, True),
    ("orphan", an_orphan, True),
    ("bytes", other_bytes, True),
]


@pytest.fixture(scope="module")
def shipped(tmp_path_factory):
    """A running broker, its pushed records and its lake objects, on a dedicated S3 server."""
    bucket = Bucket()
    broker = Broker(tmp_path_factory.mktemp("shipped") / "data", **{**bucket.settings("*"), **FAST})
    try:
        pushed = ship(broker.start())
        bucket.client.create_bucket(Bucket="copy")
        yield broker, pushed, bucket, bucket.objects()
    finally:
        broker.close()
        bucket.close()


@pytest.fixture
def damaged(shipped):
    """Writes modified objects to a separate bucket. Returns the queenctl arguments for that bucket and the broker."""
    broker, _, bucket, objects = shipped
    client = bucket.client

    def make(damage) -> list[str]:
        copy = Copy(objects)
        damage(copy)
        for key, body in copy.objects.items():
            client.put_object(Bucket="copy", Key=key, Body=body)
        return ["--bucket", "copy", "--url", broker.url("")]

    yield make
    for page in client.get_paginator("list_objects_v2").paginate(Bucket="copy"):
        for item in page.get("Contents", []):
            client.delete_object(Bucket="copy", Key=item["Key"])


# ---- verify ----


@pytest.mark.sample(1)
@on_both
@pytest.mark.parametrize("align", ["none", "hour"])
def test_a_lake_written_by_the_sink_verifies(make_broker, bucket, align):
    broker = make_broker(**{**bucket.settings("*"), **FAST, "QUEEN_S3_ALIGN": align}).start()
    pushed = ship(broker)
    report = verify(bucket, "--url", broker.url("/"), QUEEN_S3_ALIGN=align)
    assert report["findings"] == []
    assert report["windows"] == 3
    assert report["records"] == len(pushed.records)
    assert report["recordsLost"] == 0
    assert report["broker"] == {
        "committedWindows": 3,
        "recordsCompared": len(pushed.records),
        "recordsLost": 0,
        "recordsSkipped": 0,
    }
    alone = verify(bucket, QUEEN_S3_ALIGN="")
    assert alone["broker"] is None
    assert {**alone, "broker": 0} == {**report, "broker": 0}
    result = ctl(bucket, "verify", QUEUE, "--url", broker.url(""), QUEEN_S3_ALIGN=align)
    assert result.returncode == 0
    assert result.stdout.splitlines()[-1] == "right"
    assert result.stderr == ""


@pytest.mark.sample(1)
@alternate_servers("format,layout", [("parquet", "merged"), ("parquet", "per-partition"), ("jsonl", "per-partition")])
def test_other_formats_and_layouts_are_verified_and_printed_alike(make_broker, bucket, format, layout):
    broker = make_broker(
        **{**bucket.settings("*"), **FAST, "QUEEN_S3_FORMAT": format, "QUEEN_S3_LAYOUT": layout}
    ).start()
    pushed = ship(broker)
    report = verify(bucket, "--url", broker.url(""))
    assert report["findings"] == []
    assert report["broker"]["recordsCompared"] == len(pushed.records)
    assert report["objects"] == (3 if layout == "merged" else 6)
    lines = ctl(bucket, "cat", QUEUE).stdout.split("\n")[:-1]
    expected = sorted(
        line_of(*place, record[0], ts_of(broker, *place), record[1]) for place, record in pushed.records.items()
    )
    assert sorted(lines) == expected
    only = ctl(bucket, "cat", QUEUE, "--partition", "p 1").stdout.split("\n")[:-1]
    assert only == [line for line in lines if json.loads(line)["partition"] == "p 1"]
    assert only


def ts_of(broker, partition: str, offset: int) -> str:
    entry = {"queue": QUEUE, "partition": partition, "offset": offset, "maxBytes": 1}
    return broker.post("/api/v1/fetch", {"entries": [entry]}).json()["entries"][0]["records"][0]["ts"]


def test_a_rewritten_unmodified_lake_verifies(shipped, damaged):
    """This is the control case for the corruption tests below."""
    arguments = damaged(lambda copy: [copy.write(k) for k in copy.rows])
    report = verify(shipped[2], *arguments)
    # The commit pointer counts compressed bytes, which depend on the compressor.
    assert reasons(report) <= {"pointer"}, report


@pytest.mark.sample(3)
@pytest.mark.parametrize("reason,damage,_alone", DAMAGES, ids=[row[0] for row in DAMAGES])
def test_each_corruption_is_reported_with_its_reason(shipped, damaged, reason, damage, _alone):
    arguments = damaged(damage)
    bucket = shipped[2]
    report = verify(bucket, *arguments)
    assert reasons(report) - {"pointer"} == {reason}, report
    result = ctl(bucket, "verify", QUEUE, *arguments)
    lines = result.stdout.splitlines()
    assert result.returncode == 1
    assert lines[-1] == "WRONG"
    assert lines[0].split()[0] in (reason, "pointer")


@pytest.mark.parametrize(
    "reason,damage", [row[:2] for row in DAMAGES if row[2]], ids=[row[0] for row in DAMAGES if row[2]]
)
def test_internal_corruption_is_detected_without_a_broker(shipped, damaged, reason, damage):
    arguments = damaged(damage)[:2]
    assert reasons(verify(shipped[2], *arguments)) == {reason}


@pytest.mark.parametrize(
    "reason,damage",
    [("object", without_an_object), ("numbering", without_a_manifest), ("foreign", with_unexpected_record)],
)
def test_missing_and_unexpected_data_is_detected(shipped, damaged, reason, damage):
    assert reason in reasons(verify(shipped[2], *damaged(damage)))


def test_findings_name_window_partition_and_offset(shipped, damaged):
    _, _, bucket, objects = shipped
    (finding,) = verify(bucket, *damaged(without_a_record)[:2])["findings"]
    name, offset = Copy(objects).rows[2][1][:2]
    assert finding["k"] == 2
    assert finding["partition"] == name
    assert finding["offset"] == offset
    assert finding["what"] == f"offsets {offset} to {offset} are missing from the lake"


def test_uncommitted_records_are_not_reported(make_broker, bucket):
    settings = {**bucket.settings("*"), **FAST}
    broker = make_broker(**settings).start()
    shipped = ship(broker, 1)
    assert broker.terminate() == 0
    broker.start(QUEEN_S3_EMBEDDED="false")
    shipped.push(broker, [("p 0", "later", "1"), ("new", "later too", "2")])
    report = verify(bucket, "--url", broker.url(""))
    assert report["findings"] == []
    assert report["broker"]["recordsCompared"] == 7


def test_a_recreated_queue_is_not_reported(make_broker, bucket):
    broker = make_broker(**{**bucket.settings("*"), **FAST}).start()
    ship(broker, 1)
    assert broker.session.delete(broker.url("/api/v1/resources/queues/rides%2C%20%C3%A9%2F1")).status_code in (200, 204)
    pushed = PushRecorder(QUEUE)
    pushed.push(broker, [("p 0", "anew", "1"), ("p 0", "anew 2", "2")])
    broker.wait_sink(QUEUE, lambda row: row["k"] == 2 and row["state"] == "filling")
    report = verify(bucket, "--url", broker.url(""))
    assert report["findings"] == []
    assert report["windows"] == 2
    assert report["broker"]["recordsCompared"] == 2


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    "change,part",
    [
        ({"QUEEN_S3_SECRET_KEY": "wrong"}, "SignatureDoesNotMatch"),
        ({"QUEEN_S3_SECRET_KEY": ""}, "QUEEN_S3_SECRET_KEY is not set"),
        ({"QUEEN_S3_BUCKET": "no-such-lake"}, "NoSuchBucket"),
        ({"QUEEN_S3_ENDPOINT": "localhost"}, "QUEEN_S3_ENDPOINT=localhost has no scheme"),
        ({"QUEEN_S3_PREFIX": "elsewhere"}, "no windows found"),
        ({"QUEEN_S3_ALIGN": "week"}, "QUEEN_S3_ALIGN=week is not an alignment"),
    ],
)
def test_an_inaccessible_lake_exits_with_status_2(shipped, change, part):
    for command in ("verify", "ls", "cat"):
        result = ctl(shipped[2], command, QUEUE, **change)
        assert result.returncode == 2, command
        assert result.stdout == "", command
        assert part in result.stderr, result.stderr
        assert result.stderr.startswith("queenctl: "), result.stderr
        assert result.stderr.count("\n") == 1, result.stderr


def test_an_unreachable_broker_exits_with_status_2(shipped):
    broker, _, bucket, _ = shipped
    for url, part in (
        (f"http://127.0.0.1:{free_port()}", "connect"),
        ("localhost:6632", "http(s)://host[:port]"),
        (bucket.server_info["endpoint"], "POST /api/v1/resources/kv/list failed with status"),
    ):
        result = ctl(bucket, "verify", QUEUE, "--url", url)
        assert result.returncode == 2, result.stderr
        assert part in result.stderr, result.stderr
    result = ctl(bucket, "verify", "no such queue", "--url", broker.url(""))
    assert result.returncode == 2
    assert "UNKNOWN_TOPIC_OR_PARTITION" in result.stderr


@pytest.mark.parametrize(
    "arguments", [["lake"], ["lake", "look", "q"], ["lake", "verify"], ["lake", "ls", "q", "--secret-key", "x"]]
)
def test_a_usage_error_exits_with_status_2(arguments):
    assert subprocess.run([str(QUEENCTL), *arguments], capture_output=True).returncode == 2


def test_the_help_names_options_variables_and_statuses():
    for command in ("verify", "ls", "cat"):
        result = subprocess.run([str(QUEENCTL), "lake", command, "--help"], capture_output=True, text=True)
        assert result.returncode == 0
        for part in ("QUEUE", "--endpoint", "QUEEN_S3_BUCKET", "QUEEN_S3_SECRET_KEY", "Exit status", "--tenant"):
            assert part in result.stdout, part


# ---- ls and cat ----


def test_windows_are_listed_with_bounds_objects_records_and_bytes(shipped):
    _, _, bucket, objects = shipped
    listed = [json.loads(line) for line in ctl(bucket, "ls", QUEUE, "--json").stdout.splitlines()]
    manifests = Copy(objects).manifests
    assert [
        (row["k"], micros(row["tStart"]), micros(row["tEnd"]), row["records"], row["bytes"], len(row["objects"]))
        for row in listed
    ] == [(k, m["tStart"], m["tEnd"], m["records"], m["bytes"], 1) for k, m in sorted(manifests.items())]
    middle = ctl(bucket, "ls", QUEUE, "--from", listed[1]["tStart"], "--to", listed[1]["tEnd"]).stdout.splitlines()
    assert len(middle) == 1
    assert middle[0].split()[:3] == ["2", listed[1]["tStart"], listed[1]["tEnd"]]


def test_records_are_printed_as_the_lines_of_the_lake(shipped):
    _, _, bucket, objects = shipped
    copy = Copy(objects)
    lines = [line_of(p, o, t, ts, payload) for k in sorted(copy.rows) for p, o, t, ts, payload in copy.rows[k]]
    assert ctl(bucket, "cat", QUEUE).stdout.split("\n") == [*lines, ""]
    first, last = copy.rows[2][0][3], copy.rows[3][0][3]
    inside = [
        line for line in lines if first <= json.loads(line)["ts"] < last and json.loads(line)["partition"] == "p 1"
    ]
    assert inside
    result = ctl(bucket, "cat", QUEUE, "--from", first, "--to", last, "--partition", "p 1")
    assert result.stdout.split("\n") == [*inside, ""]


def test_cat_exits_with_status_1_before_printing_a_corrupt_object(shipped, damaged):
    bucket = shipped[2]
    result = ctl(bucket, "cat", QUEUE, *damaged(flipped)[:2])
    assert result.returncode == 1
    assert len(result.stdout.splitlines()) == 7
    assert "/w-0000000002-" in result.stderr
    assert "sha256" in result.stderr


@pytest.mark.parametrize(
    "arguments,part",
    [
        (["--from", "yesterday"], "--from: 'yesterday' is not a timestamp"),
        (["--from", "2026-01-02T00:00:00Z", "--to", "2026-01-01T00:00:00Z"], "--from is not before --to"),
    ],
)
def test_an_invalid_time_is_reported(shipped, arguments, part):
    result = ctl(shipped[2], "cat", QUEUE, *arguments)
    assert result.returncode == 2
    assert part in result.stderr


def test_another_tenant_has_another_lake(shipped):
    result = ctl(shipped[2], "ls", QUEUE, "--tenant", TENANT.replace("1", "2"))
    assert result.returncode == 2
    assert "no windows found" in result.stderr
