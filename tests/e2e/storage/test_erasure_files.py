"""After an erasure, no file of a node has the entity's data."""

import json
import re

import pytest

from backups import BACKUPS, COMPACTING, Load, back_up, queenctl, restore
from erasures import ONE_OF_EACH, erase, erasure_path, files_of, marker_of, populate, wait_erasure
from harness import ROOT
from waiting import wait_until

FAST = {"QUEEN_RAFT_DURABLE_EVERY_MS": "100"}


@pytest.mark.sample(1)
@pytest.mark.parametrize("shards", ["0", "1"])
def test_the_commands_of_the_guide_leave_no_byte_of_the_entity(make_broker, shards):
    broker = make_broker(**FAST, QUEEN_QLOG_SHARDS=shards).start()
    for partition in ("cust-7", "cust-8", "cust-9"):
        populate(broker, partition)
    broker.terminate()
    (broker.directory / "cut/1").mkdir(parents=True)
    (broker.directory / "cut/1/torn.bin").write_text(marker_of("cust-7"))
    assert set(files_of(broker.start(), "cust-7")) == {"data.mdb", "r00000001.qlog", "torn.bin"}
    assert broker.post(erasure_path("cust-7"), {"before": 1}).status_code == 400
    assert broker.post(erasure_path("cust-7").replace("orders", "odrers"), {}).status_code == 404
    assert broker.get(erasure_path("cust-7")).status_code == 404

    shown = {
        verb: [*rest.split(), "--server", broker.url("")]
        for verb, rest in re.findall(
            r"^queenctl partition (\w+) (.*)$", (ROOT / "docs/guides/erasure.md").read_text(), re.M
        )
    }
    started = json.loads(queenctl("partition", "erase", *shown["erase"])[0])
    receipt = json.loads(queenctl("partition", "erasure", *shown["erasure"])[0])
    listed = json.loads(queenctl("partition", "erasures", *shown["erasures"])[0])

    assert files_of(broker, "cust-7") == []
    assert "data.mdb" in files_of(broker, "cust-8")
    assert started["state"] == "running"
    assert started["waitingFor"] == ["The node has to rewrite its files."]
    assert receipt["state"] == "completed"
    assert receipt["removed"] == ONE_OF_EACH
    assert receipt["lake"]["state"] == "none"
    assert listed == {"erasures": [receipt], "total": 1}
    assert [
        broker.get("/api/v1/erasures", queue="orders", partition=name).json()["total"] for name in ("cust-7", "cust-8")
    ] == [1, 0]
    assert b"Remains: Backups" in queenctl("partition", "erasure", *shown["erasure"], "-o", "table")[0]
    broker.kill9()
    queenctl("data", "verify", broker.directory)
    assert len(broker.start().fetch_all("orders", "cust-8")) == 3
    assert broker.push([{"queue": "orders", "partition": "cust-7", "payload": 1}])[0]["offset"] == 3
    assert [message["data"] for message in broker.pop("orders", "cust-7")["messages"]] == [1]


@pytest.mark.full
def test_an_open_backup_delays_the_receipt_and_its_restore_purges_again(make_broker, work):
    broker = make_broker(**FAST).start()
    populate(broker, "cust-7")
    held = broker.post(BACKUPS, {}).json()["id"]
    erase(broker, "cust-7")
    archive = back_up(broker, work / "backup")
    wait_until(
        lambda: (
            not broker.files_with("store", marker_of("cust-7")) and not broker.files_with("qlog", marker_of("cust-7"))
        )
    )
    copy = make_broker("copy", **FAST)
    restore(archive, copy)
    wait_erasure(copy.start(), "cust-7")
    assert files_of(copy, "cust-7") == []

    assert files_of(broker, "cust-7")
    assert broker.get(erasure_path("cust-7")).json()["state"] == "running"
    assert broker.session.delete(broker.url(f"{BACKUPS}/{held}")).ok
    wait_erasure(broker, "cust-7")
    assert files_of(broker, "cust-7") == []


@pytest.mark.full
def test_a_purge_that_is_killed_ends_under_load_and_keeps_all_other_data(make_broker):
    broker = make_broker(**{**COMPACTING, "QUEEN_RAFT_SEGMENT_BYTES": "1048576"}).start()
    for partition in ("cust-7", "cust-8"):
        populate(broker, partition)
    erase(broker, "cust-7")
    wait_until(lambda: list(broker.directory.rglob("*.compact")))
    broker.kill9()
    with Load(broker.start()) as load:
        wait_erasure(broker, "cust-7")
    assert files_of(broker, "cust-7") == []
    broker.kill9()
    queenctl("data", "verify", broker.directory)
    load.so_far().check(broker.start())


@pytest.mark.full
def test_a_damaged_file_is_named_and_the_erasure_ends_once_its_queue_is_deleted(make_broker):
    broker = make_broker(**FAST).start()
    broker.push([{"queue": queue, "payload": f"payload of {queue}"} for queue in ("orders", "other")])
    [path] = [path for path in broker.directory.rglob("*.qlog") if b"payload of other" in path.read_bytes()]
    with open(path, "r+b") as file:
        file.seek(path.read_bytes().index(b"payload of other"))
        file.write(b"X")
    erase(broker, "Default")
    wait_erasure(
        broker,
        "Default",
        lambda erasure: "damaged" in str(erasure["waitingFor"]) and "file_purge_blocked" in broker.log(),
    )
    assert broker.session.delete(broker.url("/api/v1/resources/queues/other")).ok
    wait_until(lambda: not path.exists(), seconds=120)  # a failed rewrite is retried after a minute
    wait_erasure(broker, "Default")
