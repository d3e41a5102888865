"""`queenctl lake verify` and `lake gc` on an Iceberg table in a real bucket."""

import concurrent.futures
import hashlib
import json
import re
import shutil
import subprocess

import pytest

from harness import QUEENCTL
from iceberg_readers import ICEBERG, keys_of, static_table
from lake import PushRecorder, encoded
from s3_proxy import Fault, Proxy
from test_lake_verify import LOCATION, QUEUE, ctl, environment, reasons, verify
from waiting import wait_until

FOLDER = LOCATION.side + "iceberg/metadata/"
HINT = FOLDER + "version-hint.text"
TABLE = {**ICEBERG, "QUEEN_S3_MAX_WINDOW_MS": "100", "QUEEN_S3_SNAPSHOT_DAYS": "0"}


def commit(broker, bucket, windows: range) -> None:
    """Commits one window of one record for each number, and waits for its hint."""
    for k in windows:
        PushRecorder(QUEUE).push(broker, [("p", f"t{k}", '{"n":%d}' % k)])
        wait_until(lambda: bucket.keys(HINT) and int(bucket.get(HINT)[:10]) == k, explain=broker.log_tail)


def gc(bucket, *arguments: str) -> dict:
    done = subprocess.run(
        [QUEENCTL, "lake", "gc", QUEUE, "--json", *arguments], capture_output=True, text=True, env=environment(bucket)
    )
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)


def replace_object(bucket, key: str, body: bytes | str | None) -> None:
    if body is None:
        bucket.client.delete_object(Bucket=bucket.name, Key=key)
    else:
        bucket.client.put_object(Bucket=bucket.name, Key=key, Body=body)


def table_at(bucket, key: str):
    settings = bucket.settings("")
    return static_table(
        f"s3://{bucket.name}/{key}",
        {**keys_of(settings), "s3.endpoint": settings["QUEEN_S3_ENDPOINT"], "s3.region": "us-east-1"},
    )


def file_of(bucket, k: int, extension: str) -> str:
    [key] = [key for key in bucket.keys(f"{FOLDER}{k:010}-") if key.endswith(extension)]
    return key


@pytest.mark.full
def test_verify_finds_each_kind_of_damage_to_the_table(make_broker, bucket):
    broker = make_broker(**bucket.settings("*", **TABLE)).start()
    columns = {"columns": [{"name": "n", "pointer": "/n", "type": "long"}]}
    assert broker.post("/api/v1/configure", {"queue": QUEUE}).ok
    wait_until(lambda: broker.session.put(broker.url(f"/api/v1/lake/queues/{encoded(QUEUE)}/columns"), json=columns).ok)
    commit(broker, bucket, range(1, 4))
    url = ("--url", broker.url(""))
    for report in (verify(bucket), verify(bucket, *url)):
        assert report["right"]
        assert [report["table"][name] for name in ("snapshot", "files", "records")] == [3, 3, 3]

    def findings(changes: dict, *arguments: str) -> str:
        before = bucket.objects()
        for key, body in changes.items():
            replace_object(bucket, key, body)
        report = verify(bucket, *arguments)
        for key in changes:
            replace_object(bucket, key, before.get(key))
        return "\n".join(f"{finding['reason']}: {finding['what']}" for finding in report["findings"])

    def window(change, **fields) -> dict:
        manifest = json.loads(bucket.get(LOCATION.manifest_key(2)))
        change(manifest["objects"][0])
        return {LOCATION.manifest_key(2): json.dumps({**manifest, **fields})}

    for k, extension in ((3, ".metadata.json"), (3, ".list.avro"), (1, ".list.avro"), (2, ".manifest.avro")):
        key = file_of(bucket, k, extension)
        assert findings({key: None}) == f"table: s3://{bucket.name}/{key}: not found in the bucket"
        assert "does not have the hash in its name" in findings({key: bucket.get(key) + b" "})
    assert "table: the table has another size" in findings(window(lambda item: item.update(bytes=item["bytes"] + 1)))
    assert "table: the table has another record count" in findings(window(lambda item: item.update(records=2)))
    bounds = findings(window(lambda item: item["statistics"][5].update(upper="ff00000000000000")))
    assert "table: the table has other column bounds" in bounds
    assert "statistics: " in bounds
    moved = findings(window(lambda item: item.update(key=item["key"] + ".parquet")))
    assert "the table lacks 1 windows" in moved
    assert "none of its windows does" in moved
    assert "lacks typed columns" in findings(
        window(lambda item: None, columns=[{"name": "m", "pointer": "/n", "type": "long"}])
    )
    assert "table: the manifest of window 3 is missing" in findings({LOCATION.manifest_key(3): None})

    data_key = json.loads(bucket.get(LOCATION.manifest_key(2)))["objects"][0]["key"]
    other_pointer = bucket.get(data_key).replace(b'"/n"', b'"/m"')
    assert findings(
        {data_key: other_pointer, **window(lambda item: item.update(sha256=hashlib.sha256(other_pointer).hexdigest()))}
    ).startswith("typed: ")

    assert findings({HINT: file_of(bucket, 2, ".json").removeprefix(FOLDER).removesuffix(".metadata.json")}, *url) == ""
    assert findings({HINT: "0000000004-" + "0" * 32}, *url) == "hint: names metadata that the broker has not committed"
    assert findings({HINT: None}, *url) == "hint: not found in the bucket"
    assert "does not name a metadata file" in findings({HINT: "x"})


def test_verify_accepts_omitted_windows_and_checks_partition_values(make_broker, bucket):
    hourly = {"QUEEN_S3_ALIGN": "hour"}
    broker = make_broker(**bucket.settings("*", **{**TABLE, **hourly})).start(
        QUEEN_S3_FORMAT="jsonl", QUEEN_S3_TABLE="none"
    )
    PushRecorder(QUEUE).push(broker, [("p", "first", "1")])
    broker.wait_sink(QUEUE, lambda row: row["k"] == 1)
    broker.terminate()
    commit(broker.start(), bucket, range(2, 3))
    report = verify(bucket, "--url", broker.url(""), **hourly)
    assert report["right"]
    assert report["table"]["files"] == 1
    assert report["table"]["windowsOmitted"] == 1
    manifest = json.loads(bucket.get(LOCATION.manifest_key(2)))
    replace_object(
        bucket, LOCATION.manifest_key(2), json.dumps({**manifest, "minTs": manifest["minTs"] - 3_600_000_000})
    )
    assert "the table has another partition value" in [
        finding["what"] for finding in verify(bucket, **hourly)["findings"]
    ]


class OldUpToSnapshot3(Fault):
    """Backdates those files in a listing."""

    def apply(self, handler, body_length: int) -> None:
        status, headers, body = handler.forward(b"")
        handler.respond(
            status, headers, re.sub(rb"(000000000[123]-[^<]*</Key><LastModified>)\d{4}", rb"\g<1>2000", body)
        )


@pytest.mark.full
def test_a_restored_backup_under_a_new_prefix_needs_no_metadata_that_gc_of_the_old_one_can_delete(
    make_broker, bucket, work
):
    broker = make_broker(**bucket.settings("*", **TABLE)).start()
    commit(broker, bucket, range(1, 3))
    broker.terminate()
    shutil.copytree(broker.directory, work / "backup")
    commit(broker.start(), bucket, range(3, 5))
    broker.terminate()
    shutil.rmtree(broker.directory)
    shutil.copytree(work / "backup", broker.directory)

    broker.start(QUEEN_S3_PREFIX="moved")
    moved = "moved/" + FOLDER.split("/", 1)[1]
    wait_until(lambda: bucket.keys(moved + "version-hint.text"), explain=broker.log_tail)
    for key in bucket.keys(FOLDER):
        replace_object(bucket, key, None)
    assert table_at(bucket, moved.removesuffix("/metadata/")).scan().to_arrow().num_rows == 2


def test_gc_counts_from_when_a_file_was_superseded_and_deletes_only_metadata(make_broker, bucket):
    broker = make_broker(**bucket.settings("*", **TABLE)).start()
    assert "has no Iceberg table" in ctl(bucket, "gc", QUEUE).stderr
    commit(broker, bucket, range(1, 5))
    broker.terminate()
    unfinished, abandoned = (f"{FOLDER}{k:010}-{'0' * 32}.manifest.avro" for k in (5, 1))
    for key in (unfinished, abandoned, FOLDER + "notes.txt", f"{FOLDER}copy/0000000001-0.list.avro"):
        replace_object(bucket, key, b"x")
    before = bucket.objects()
    assert gc(bucket, "--delete")["files"] == 0
    garbage = {abandoned, file_of(bucket, 1, ".json"), file_of(bucket, 2, ".json")}
    assert gc(bucket, "--grace", "0s") == {
        "dryRun": True,
        "files": 3,
        "bytes": sum(len(before[key]) for key in garbage),
    }

    current_list = file_of(bucket, 4, ".list.avro")
    replace_object(bucket, current_list, None)
    assert ctl(bucket, "gc", QUEUE, "--grace", "0s", "--delete").returncode == 1
    replace_object(bucket, current_list, before[current_list])
    assert bucket.objects() == before

    # If only snapshot 4 is younger than the grace period, a reader may still use snapshot 3 or 2, however
    # old their files are.
    proxy = Proxy(bucket.server_info["endpoint"]).start()
    try:
        proxy.inject(OldUpToSnapshot3("GET", "prefix=", 100))
        assert gc(bucket, "--endpoint", proxy.endpoint, "--delete")["files"] == 2
    finally:
        proxy.stop()
    assert file_of(bucket, 2, ".json")

    assert gc(bucket, "--grace", "0s", "--delete")["files"] == 1
    assert before.keys() - bucket.objects().keys() == garbage
    commit(broker.start(), bucket, range(5, 6))
    assert reasons(verify(bucket, "--url", broker.url(""))) == set()


@pytest.mark.full
@pytest.mark.parametrize("windows", [10, pytest.param(105, marks=pytest.mark.full)])
def test_gc_during_commits_keeps_every_snapshot_readable(make_broker, bucket, windows):
    broker = make_broker(**bucket.settings("*", **TABLE)).start()
    commit(broker, bucket, range(1, 2))
    deleted = 0
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        committing = pool.submit(commit, broker, bucket, range(2, windows + 1))
        while concurrent.futures.wait([committing], timeout=0.5).not_done:
            deleted += gc(bucket, "--grace", "0s", "--delete")["files"]
        committing.result()
    deleted += gc(bucket, "--grace", "0s", "--delete")["files"]
    keys = bucket.keys(FOLDER)
    assert deleted >= windows - 2 == windows - sum(key.endswith(".json") for key in keys)
    assert sum(key.endswith(".list.avro") for key in keys) == min(windows, 101)
    assert verify(bucket, "--url", broker.url(""))["right"]

    table = table_at(bucket, f"{LOCATION.side}iceberg")
    assert len(table.snapshots()) == min(windows, 100)
    for snapshot in table.snapshots():
        scan = table.scan(snapshot_id=snapshot.snapshot_id, selected_fields=("offset",))
        assert len(scan.plan_files()) == snapshot.snapshot_id
        # Planning has read all the metadata of the other snapshots.
        if snapshot.snapshot_id <= 10 or snapshot.snapshot_id == windows:
            assert sorted(scan.to_arrow()["offset"].to_pylist()) == list(range(snapshot.snapshot_id))
