"""`queenctl data verify` and `dump`: they report every kind of corruption, accept healthy data and modify nothing."""

import json
import os
import pathlib
import random
import shutil
import struct
import subprocess
import tempfile
from dataclasses import replace

import pytest

from harness import QUEENCTL, Broker
from qlog_file import ENTRY, HEADER, MESSAGE, STUB, Logs, flip, header, put_record, records, write_over
from test_startup_corruption import RECOVERABLE_DAMAGE, SETTINGS, fatal_line, fill, snapshot
from waiting import wait_until

# One group, so that the data directories are made once.
pytestmark = [pytest.mark.on_disk, pytest.mark.xdist_group("queenctl_data")]


def ctl(*arguments: object) -> subprocess.CompletedProcess:
    return subprocess.run([str(QUEENCTL), *map(str, arguments)], capture_output=True, text=True, timeout=120)


def verify(directory: pathlib.Path) -> dict:
    result = ctl("data", "verify", directory, "--json")
    assert result.returncode in (0, 1), result.stderr
    report = json.loads(result.stdout)
    assert report["healthy"] == (result.returncode == 0), result.stdout
    return report


def damages(report: dict) -> list[dict]:
    return [finding for finding in report["findings"] if finding["severity"] == "damage"]


def notes(report: dict) -> list[dict]:
    return [finding for finding in report["findings"] if finding["severity"] == "note"]


def populate_store(broker: Broker) -> None:
    """Populates the store with leases, acks, dead letters, groups, and KV rows with and without expiry."""
    fill(broker)
    for group in ("billing", "audit"):
        popped = broker.pop("orders", consumerGroup=group, batch=5, subscriptionMode="all")
        broker.ack_all(popped, group=group)
    broker.pop("rides", consumerGroup="billing", batch=3, subscriptionMode="all")
    broker.ack_all(broker.pop("meters", batch=4), status="failed")
    for _ in range(6):
        popped = broker.pop("rides", batch=2)
        if popped is None:
            break
        broker.ack_all(popped, status="dlq")
    put = {"op": "put", "ns": "n", "value": {"a": 1}}
    result = broker.post(
        "/api/v1/kv", {"operations": [{**put, "key": "k", "forever": True}, {**put, "key": "e", "ttlSeconds": 3600}]}
    )
    assert result.status_code == 200, result.text
    broker.push(
        [
            {"queue": "compressed", "partition": "p", "transactionId": f"c{n}", "payload": "text " * 300}
            for n in range(4)
        ]
    )


def prepare(root: pathlib.Path, name: str, clean: bool, **settings: str) -> pathlib.Path:
    broker = Broker(root / name, **{**SETTINGS, "QUEEN_RAFT_QLOG_ZSTD_LEVEL": "1", **settings}).start()
    try:
        populate_store(broker)
        assert clean is False or broker.terminate() == 0
    finally:
        broker.close()
    return root / name


@pytest.fixture(scope="module")
def prepared_dirs():
    """Prepared directories: `clean` is fully checkpointed, `killed` partly and `raw` not at all. `shards` and
    `lanes` use other layouts."""
    root = pathlib.Path(tempfile.mkdtemp(prefix="queenctl-"))
    yield {
        "clean": prepare(root, "clean", True),
        "raw": prepare(root, "raw", False, QUEEN_RAFT_DURABLE_EVERY_MS="3600000"),
        "killed": prepare(root, "killed", False, QUEEN_RAFT_DURABLE_EVERY_MS="50"),
        "shards": prepare(root, "shards", True, QUEEN_QLOG_SHARDS="2"),
        "lanes": prepare(root, "lanes", False, QUEEN_QLOG_LANES="3"),
    }
    shutil.rmtree(root, ignore_errors=True)


@pytest.fixture
def copy(prepared_dirs, work):
    def copy_of(base: str) -> pathlib.Path:
        shutil.copytree(prepared_dirs[base], work / "data")
        return work / "data"

    return copy_of


# ---- healthy ----


@pytest.mark.sample(2)
@pytest.mark.parametrize("base", ["clean", "raw", "killed", "shards", "lanes"])
def test_a_healthy_directory_verifies(prepared_dirs, base):
    before = snapshot(prepared_dirs[base])
    report = verify(prepared_dirs[base])
    assert damages(report) == []
    assert report["wouldBoot"] is True
    assert report["logs"]["messageRecords"] > 60
    assert snapshot(prepared_dirs[base]) == before


def test_a_read_only_copy_without_lock_files_verifies_unchanged(copy):
    directory = copy("clean")
    (directory / "LOCK").unlink()
    (directory / "store/lock.mdb").unlink()
    paths = [directory, *directory.rglob("*")]
    for path in paths:
        path.chmod(0o500 if path.is_dir() else 0o400)
    before = snapshot(directory)
    try:
        assert damages(verify(directory)) == []
        assert snapshot(directory) == before
        assert not (directory / "LOCK").exists()
        assert not (directory / "store/lock.mdb").exists()
    finally:
        for path in paths:
            path.chmod(0o700)


def test_a_directory_in_use_is_not_inspected(make_broker, work):
    broker = make_broker(**SETTINGS).start()
    broker.push([{"queue": "q", "partition": "p", "payload": 1}])
    result = ctl("data", "verify", work / "data")
    assert result.returncode == 2
    assert "in use" in result.stderr
    assert result.stdout == ""
    broker.kill9()
    assert ctl("data", "verify", work / "data").returncode == 0


@pytest.mark.parametrize(
    "arguments",
    [
        ["data", "verify"],
        ["data", "verify", "/nowhere"],
        ["data", "verify", "/tmp"],
        ["data", "look", "/tmp"],
        ["data", "verify", "/tmp", "--fast"],
        ["data", "dump", "/nowhere"],
    ],
)
def test_a_usage_error_or_invalid_directory_exits_with_status_2(arguments):
    assert ctl(*arguments).returncode == 2


# ---- damage ----


def message_of(path: pathlib.Path):
    return next(record for record in records(path) if record.kind == MESSAGE)


FIELDS = {
    "length": 0,
    "check": 4,
    "seq": 12,
    "pid": 20,
    "base offset": 28,
    "count": 36,
    "created_at": 40,
    "kind": 48,
    "hash": 50,
    "payload": 90,
}


@pytest.mark.sample(3)
@pytest.mark.parametrize("field", FIELDS)
@pytest.mark.parametrize("indexed", [True, False])
def test_a_flipped_bit_of_a_sealed_record_is_named_by_file_and_byte(copy, field, indexed):
    """Startup would miss this corruption because it trusts the index."""
    directory = copy("clean")
    path = Logs(directory).sealed()
    record = message_of(path)
    if not indexed:
        path.with_suffix(".qidx").unlink()
    flip(path, record.position + FIELDS[field], 1)
    report = verify(directory)
    found = [
        finding
        for finding in damages(report)
        if finding["path"] == str(path) and finding["position"] == record.position
    ]
    assert [finding["kind"] for finding in found] == ["damaged_record" if indexed else "unreadable_record"], report
    assert report["wouldBoot"] is indexed
    # The report also names the affected messages.
    assert any(finding["kind"] == "message_coverage" and "offsets" in finding["what"] for finding in damages(report)), (
        report
    )


@pytest.mark.parametrize("kind", [ENTRY, STUB])
def test_a_flipped_bit_of_an_entry_part_is_found(copy, kind):
    directory = copy("raw")
    path, part = next(
        (path, part)
        for _, parts in sorted(Logs(directory).parts().items())
        for path, part in parts
        if part.kind == kind
        and path == Logs(directory).files(path.parent)[0]
        and len(Logs(directory).files(path.parent)) > 1
    )
    flip(path, part.position + part.length - 3, 2)
    found = damages(verify(directory))
    assert any(
        finding["kind"] == "unreadable_record" and finding["path"] == str(path) and finding["position"] == part.position
        for finding in found
    ), found


def test_multiple_corruptions_are_all_reported(copy):
    directory = copy("clean")
    logs = Logs(directory)
    places = []
    for log in logs.rolled():
        path = logs.files(log)[0]
        for record in records(path)[1::4]:
            flip(path, record.position + 14)
            places.append((str(path), record.position))
    flip(logs.active(), 3)
    found = {(finding["path"], finding["position"]) for finding in damages(verify(directory))}
    assert len(places) > 4, (places, found)
    assert {*places, (str(logs.active()), 0)} <= found, (places, found)


def test_an_undecodable_entry_with_a_valid_checksum_is_found(copy):
    directory = copy("raw")
    path, part = next(
        (path, part)
        for _, parts in sorted(Logs(directory).parts().items())
        for path, part in parts
        if part.kind == ENTRY and len(parts) == 1
    )
    put_record(path, replace(part, body=bytes(len(part.body))))
    found = damages(verify(directory))
    assert [(finding["kind"], finding["path"], finding["position"]) for finding in found] == [
        ("invalid_entry", str(path), part.position)
    ], found


def change_hash(body: bytes) -> bytes:
    return bytes([body[0] ^ 1]) + body[1:]


def change_frame_length(body: bytes) -> bytes:
    return body[:16] + bytes([body[16] ^ 1]) + body[17:]


def break_zstd(body: bytes) -> bytes:
    return body[:-30] + bytes(20) + body[-10:]


@pytest.mark.parametrize("change,name", [(change_hash, "hash"), (change_frame_length, "frame"), (break_zstd, "zstd")])
def test_inconsistent_contents_with_a_valid_checksum_are_found(copy, change, name):
    directory = copy("clean")
    path, record = next(
        (path, record)
        for log in Logs(directory).directories()
        for path in Logs(directory).files(log)
        for record in records(path)
        if record.kind & 0x7F == MESSAGE and (record.kind & 0x80 != 0) == (name == "zstd")
    )
    put_record(path, replace(record, body=change(record.body)))
    found = damages(verify(directory))
    assert any(
        finding["kind"] == "damaged_messages"
        and finding["path"] == str(path)
        and finding["position"] == record.position
        and name in finding["what"].lower()
        for finding in found
    ), found


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    "at,data,field",
    [
        (3, b"X", "magic"),
        (8, struct.pack("<Q", 77), "file id"),
        (16, bytes(8), "first seq"),
        (12, bytes(4), "first seq"),
    ],
)
@pytest.mark.parametrize("which", ["sealed", "active"])
def test_a_damaged_file_header_is_found(copy, which, at, data, field):
    directory = copy("clean")
    path = getattr(Logs(directory), which)()
    write_over(path, at, data)
    report = verify(directory)
    found = damages(report)
    assert any(
        finding["kind"] == "file_header" and finding["path"] == str(path) and field in finding["what"]
        for finding in found
    ), found
    assert report["wouldBoot"] is False


@pytest.mark.parametrize("which", ["sealed", "active"])
def test_a_missing_file_is_found(copy, which):
    directory = copy("clean")
    path = getattr(Logs(directory), which)()
    path.unlink()
    report = verify(directory)
    assert any(finding["kind"] == "missing_file" and finding["path"] == str(path) for finding in damages(report)), (
        damages(report)
    )
    assert any(finding["kind"] == "message_coverage" for finding in damages(report))
    assert report["wouldBoot"] is False


def test_a_missing_log_is_found(copy):
    directory = copy("clean")
    log = Logs(directory).rolled()[0]
    shutil.rmtree(log)
    found = damages(verify(directory))
    assert any(finding["kind"] == "missing_file" and finding["path"] == str(log) for finding in found), found


def test_a_truncated_active_file_is_found(copy):
    directory = copy("clean")
    path = Logs(directory).active()
    os.truncate(path, records(path)[-2].position)
    found = damages(verify(directory))
    assert any(finding["kind"] == "short_log" and path.parent.name in finding["what"] for finding in found), found


def test_a_file_of_another_log_is_found(copy):
    """Its sequence numbers do not continue from the previous file."""
    directory = copy("clean")
    logs = Logs(directory)
    from_log, to_log = logs.rolled()[:2]
    number = int(logs.files(to_log)[-1].stem[1:]) + 1
    data = logs.files(from_log)[0].read_bytes()
    path = to_log / f"r{number:08}.qlog"
    path.write_bytes(header(number, HEADER.unpack_from(data)[2]) + data[HEADER.size :])
    found = damages(verify(directory))
    assert any(finding["path"] == str(path) for finding in found), found


@pytest.mark.parametrize("name,content", [("LANES", b"two\n"), ("SHARDS", b"4097\n"), ("LANES", None), ("SHARDS", b"")])
def test_a_damaged_layout_file_is_found(copy, name, content):
    directory = copy("clean")
    path = directory / "qlog" / name
    path.unlink() if content is None else path.write_bytes(content)
    report = verify(directory)
    assert [(finding["kind"], finding["path"]) for finding in damages(report)] == [("log_layout", str(path))], report


def test_an_index_that_does_not_match_its_file_is_corruption(copy):
    """Its checksums are valid, so a node would use it."""
    import xxhash

    directory = copy("clean")
    path = Logs(directory).sealed().with_suffix(".qidx")
    data = bytearray(path.read_bytes())
    data[48 + 24] ^= 1  # created_at of the first record
    data[32:40] = struct.pack("<Q", xxhash.xxh3_64_intdigest(bytes(data[48:])))
    data[40:48] = struct.pack("<Q", xxhash.xxh3_64_intdigest(bytes(data[:40])))
    path.write_bytes(data)
    found = damages(verify(directory))
    assert [(finding["kind"], finding["path"], finding["position"]) for finding in found] == [
        ("wrong_index", str(path), 48)
    ], found


@pytest.mark.sample(2)
@pytest.mark.parametrize("position", [2, 9, 17, 21, 25, 34, 42, 48, 60, 72, 80, 88, 92])
def test_a_flipped_bit_of_an_index_is_a_note(copy, position):
    """The node rebuilds the index."""
    directory = copy("clean")
    path = Logs(directory).sealed().with_suffix(".qidx")
    flip(path, position, 1)
    report = verify(directory)
    assert damages(report) == []
    assert [finding["path"] for finding in notes(report) if finding["kind"] == "unusable_index"] == [str(path)]


# ---- directories over sealed files ----

DIRECTORY_ROW = struct.Struct("<QQQqI")


def checked_directory(data: bytes) -> bytes:
    """Returns the file with recomputed checksums."""
    import xxhash

    out = bytearray(data)
    out[40:48] = struct.pack("<Q", xxhash.xxh3_64_intdigest(bytes(out[56:])))
    out[48:56] = struct.pack("<Q", xxhash.xxh3_64_intdigest(bytes(out[:48])))
    return bytes(out)


@pytest.fixture(scope="module")
def with_directory():
    """Returns a stopped node's data, including a directory file written by background maintenance."""
    root = pathlib.Path(tempfile.mkdtemp(prefix="queenctl-dirx-"))
    broker = Broker(root / "data", **SETTINGS).start()
    try:
        for n in range(60):
            broker.push(
                [
                    {"queue": "q", "partition": f"p{n % 5}", "transactionId": f"d{n}-{i}", "payload": "x" * 1500}
                    for i in range(3)
                ]
            )
        wait_until(lambda: list((root / "data/qlog").glob("q*/dirx-*.qdx")))
        assert broker.terminate() == 0
    finally:
        broker.close()
    yield root / "data"
    shutil.rmtree(root, ignore_errors=True)


@pytest.fixture
def directory_file(with_directory, work):
    shutil.copytree(with_directory, work / "data")
    return max((work / "data/qlog").glob("q*/dirx-*.qdx"), key=lambda path: path.stat().st_size)


def test_a_healthy_directory_file_verifies(with_directory):
    before = snapshot(with_directory)
    report = verify(with_directory)
    assert damages(report) == []
    assert not [finding for finding in notes(report) if finding["path"].endswith(".qdx")], report
    assert snapshot(with_directory) == before


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    "where",
    ["magic", "log id", "rows", "files", "row size", "reserved", "content check", "header check", "list", "row", "end"],
)
def test_a_flipped_bit_of_a_directory_file_is_found_and_does_not_block_startup(directory_file, work, where):
    """Readers ignore the file, but a crash cannot cause this corruption."""
    size = directory_file.stat().st_size
    at = {
        "magic": 1,
        "log id": 9,
        "rows": 17,
        "files": 25,
        "row size": 29,
        "reserved": 33,
        "content check": 41,
        "header check": 50,
        "list": 57,
        "row": size - 20,
        "end": size - 1,
    }[where]
    flip(directory_file, at)
    report = verify(work / "data")
    found = damages(report)
    assert [(finding["kind"], finding["path"]) for finding in found] == [
        ("unusable_directory_file", str(directory_file))
    ], report
    assert report["wouldBoot"] is True


@pytest.mark.parametrize("field,change", [("pid", 1), ("first_offset", 1), ("end", 1), ("last_stamp", 1)])
def test_an_inconsistent_directory_row_with_valid_checksums_is_found(directory_file, work, field, change):
    """A node would use it, and miss messages."""
    data = directory_file.read_bytes()
    at = len(data) - DIRECTORY_ROW.size  # the last row: its neighbours stay in order
    row = dict(zip(("pid", "first_offset", "end", "last_stamp", "file"), DIRECTORY_ROW.unpack_from(data, at)))
    row[field] += change
    directory_file.write_bytes(checked_directory(data[:at] + DIRECTORY_ROW.pack(*row.values())))
    report = verify(work / "data")
    assert {(finding["kind"], finding["path"]) for finding in damages(report)} == {
        ("directory_file_coverage", str(directory_file))
    }, report
    assert report["wouldBoot"] is True


@pytest.mark.parametrize("left", ["nothing", "empty", "half", "zeros"])
def test_a_missing_or_truncated_directory_file_is_not_corruption(directory_file, work, left):
    """The file is never synced, and the node rebuilds it."""
    data = directory_file.read_bytes()
    if left == "nothing":
        directory_file.unlink()
    else:
        directory_file.write_bytes({"empty": b"", "half": data[: len(data) // 2], "zeros": bytes(len(data))}[left])
    report = verify(work / "data")
    assert damages(report) == [], report
    kinds = {
        finding["kind"]
        for finding in notes(report)
        if finding["kind"] in ("directory_file_coverage", "unusable_directory_file")
    }
    assert kinds == (
        {"directory_file_coverage"} if left == "nothing" else {"directory_file_coverage", "unusable_directory_file"}
    ), report


def test_parts_that_contradict_each_other_are_found_below_the_checkpoint_too(copy):
    """Startup does not read below the checkpoint."""
    directory = copy("clean")
    _, stubs = Logs(directory).shared_entry()
    path, stub = stubs[0]
    put_record(path, replace(stub, created_at=stub.created_at + 1))
    report = verify(directory)
    found = [finding for finding in damages(report) if finding["kind"] == "conflicting_parts"]
    assert len(found) == 1, report
    assert f"entry {stub.seq}" in found[0]["what"], report
    assert found[0]["refusesBoot"] is False, report


@pytest.mark.sample(3)
@pytest.mark.parametrize("damage", RECOVERABLE_DAMAGE, ids=lambda value: value.__name__)
def test_recoverable_damage_is_a_note(copy, damage):
    directory = copy("clean")
    damage(directory)
    report = verify(directory)
    assert damages(report) == [], report
    assert report["wouldBoot"] is True
    assert damage.__name__ == "zeros_at_the_end" or notes(report), report


def test_an_unknown_file_is_a_note_with_its_path(copy):
    directory = copy("clean")
    strangers = [directory / "notes.txt", directory / "qlog/old", Logs(directory).directories()[0] / "r1.qlog.bak"]
    for path in strangers:
        path.write_bytes(b"x")
    report = verify(directory)
    assert damages(report) == []
    assert {str(path) for path in strangers} <= {finding["path"] for finding in notes(report)}


def test_a_damaged_raft_state_is_damage(copy):
    directory = copy("clean")
    (directory / "raft").mkdir()
    (directory / "raft/state.json").write_text("{}")
    assert [finding["kind"] for finding in damages(verify(directory))] == ["raft"]


# ---- the store ----


@pytest.mark.full
def test_flipped_bits_of_the_store_are_found_whenever_a_boot_rejects_them(copy, work, make_broker):
    """Flips bits at 60 positions. The report must predict correctly whether the broker starts."""
    directory = copy("clean")
    path = directory / "store/data.mdb"
    original = path.read_bytes()
    rng = random.Random(5)
    rejected = 0
    for number in range(60):
        position, bit = rng.randrange(len(original)), rng.randrange(8)
        flip(path, position, bit)
        report = verify(directory)
        if number % 6 == 0 or not report["wouldBoot"]:
            trial = work / f"boot{number}"
            shutil.copytree(directory, trial)
            broker = Broker(trial, **SETTINGS)
            try:
                if report["wouldBoot"]:
                    broker.start()
                else:
                    rejected += 1
                    fatal_line(broker.spawn())
                    found = damages(report)
                    assert all(
                        finding["path"] == str(path)
                        for finding in found
                        if finding["kind"] in ("damaged_row", "damaged_checkpoint")
                    )
            finally:
                broker.close()
                shutil.rmtree(trial)
        path.write_bytes(original)
    assert rejected > 0


def test_every_damaged_row_is_found_not_only_the_first(copy):
    directory = copy("clean")
    path = directory / "store/data.mdb"
    data = path.read_bytes()
    for queue in (b"orders", b"rides", b"meters"):
        at = -1
        while (at := data.find(queue, at + 1)) >= 0:
            flip(path, at, 0)
    found = damages(verify(directory))
    keyspaces = {finding["keyspace"] for finding in found if finding["kind"] == "damaged_row"}
    assert {"partitions"} <= keyspaces, found
    assert len(found) > 6, found


@pytest.mark.parametrize("size", [100, 4096, 20_000])
def test_a_truncated_store_is_found(copy, size):
    directory = copy("clean")
    os.truncate(directory / "store/data.mdb", size)
    report = verify(directory)
    assert any(finding["kind"] == "damaged_checkpoint" for finding in damages(report)), report
    assert report["wouldBoot"] is False, report


@pytest.mark.parametrize("base,damaged", [("raw", False), ("clean", False)])
def test_a_store_that_is_gone_is_a_note_while_the_logs_are_complete(copy, base, damaged):
    directory = copy(base)
    (directory / "store/data.mdb").unlink()
    report = verify(directory)
    assert (damages(report) != []) is damaged, report
    assert any(finding["kind"] == "no_checkpoint" for finding in notes(report))


def test_a_store_that_is_gone_after_a_log_was_removed_would_not_boot(copy):
    """The record of the removal is enough to prevent startup, even if the log never held an entry."""
    directory = copy("clean")
    (directory / "qlog/REMOVED").touch()
    assert verify(directory)["wouldBoot"] is True
    (directory / "store/data.mdb").unlink()
    report = verify(directory)
    assert [finding["kind"] for finding in damages(report)] == ["no_checkpoint"], report
    assert report["wouldBoot"] is False, report


# ---- dump ----


def dump(directory: pathlib.Path, *arguments: object) -> list[dict]:
    result = ctl("data", "dump", directory, "--json", *arguments)
    assert result.returncode in (0, 1), result.stderr
    return [json.loads(line) for line in result.stdout.splitlines()]


def test_a_dump_lists_every_record_and_row(prepared_dirs):
    lines = dump(prepared_dirs["clean"])
    of = {
        kind: [line for line in lines if line["line"] == kind] for kind in ("file", "message", "entry", "stub", "row")
    }
    logs = Logs(prepared_dirs["clean"])
    expected = [record for log in logs.directories() for path in logs.files(log) for record in records(path)]
    assert len(of["message"]) == sum(record.kind & 0x7F == MESSAGE for record in expected)
    assert len(of["entry"]) == sum(record.kind == ENTRY for record in expected)
    assert len(of["stub"]) == sum(record.kind == STUB for record in expected)
    assert {row["row"]["queue"] for row in of["row"] if row["keyspace"] == "partitions"} == {
        "orders",
        "rides",
        "meters",
        "compressed",
    }
    assert not any("messages" in line for line in of["message"])
    assert "value" not in json.dumps([row for row in of["row"] if row["keyspace"] == "kv"]).replace("valueBytes", "")


def test_a_dump_can_be_filtered_and_can_include_payloads(prepared_dirs):
    lines = dump(prepared_dirs["clean"], "--queue", "compressed", "--payloads")
    texts = [message["payload"] for line in lines if line["line"] == "message" for message in line["messages"]]
    assert texts == [json.dumps("text " * 300)] * 4
    assert {line["line"] for line in dump(prepared_dirs["clean"], "--keyspace", "kv")} == {"row"}
    dumped = dump(prepared_dirs["clean"], "--keyspace", "kv", "--payloads")
    assert [json.loads(row["row"]["value"]) for row in dumped] == [{"a": 1}] * 2
    assert min(line["seq"] for line in dump(prepared_dirs["clean"], "--from", 40) if "seq" in line) == 40
    assert {line["line"] for line in dump(prepared_dirs["clean"], "--log", 0)} <= {"file", "entry", "stub"}
    assert ctl("data", "dump", prepared_dirs["clean"], "--keyspace", "nothing").returncode == 2
    assert ctl("data", "dump", prepared_dirs["clean"], "--queue", "nothing").returncode == 2
    assert "message {" in ctl("data", "dump", prepared_dirs["clean"]).stdout


def test_a_dump_skips_corrupt_records(copy):
    directory = copy("clean")
    path = Logs(directory).sealed()
    before = len(dump(directory))
    record = records(path)[1]
    flip(path, record.position + 30)
    lines = dump(directory)
    damaged = [line for line in lines if line["line"] == "damage"]
    assert [(line["path"], line["position"], line["bytes"]) for line in damaged] == [
        (str(path), record.position, record.length)
    ]
    assert len(lines) == before
