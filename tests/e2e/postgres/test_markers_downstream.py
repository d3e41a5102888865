"""Generations and markers for those who keep a source's events: the lake, and compacted queues."""

import json

import pytest

from compacted import PROMPT, read_to_end, set_configs
from kafka_support import start_kafka
from postgres import put_connector, require_version, resync_connector, source_document, wait_phase
from queue_ops import configure
from source_lake import Lake
from waiting import wait_until

pytestmark = pytest.mark.full

LAYOUTS = pytest.mark.parametrize("layout", ["key", "single", {"hash": 2}], ids=["key", "single", "hash"])


def create_ranges(database, type_: str, bounds: list[str], values: list[str]) -> None:
    """Makes the table `t`, with the partitions t0, t1 and so on between the bounds, and a row for each value."""
    require_version(15, "a source on a partitioned table")
    database.sql(f'CREATE TABLE t ("the id" {type_} PRIMARY KEY, n int) PARTITION BY RANGE ("the id")')
    for number, (low, high) in enumerate(zip(["MINVALUE", *bounds], [*bounds, "MAXVALUE"])):
        database.sql(f"CREATE TABLE t{number} PARTITION OF t FOR VALUES FROM ({low}) TO ({high})")
    database.sql(f"INSERT INTO t VALUES {', '.join(f'({value}, 0)' for value in values)}")


# ---- the lake ----


@LAYOUTS
def test_the_latest_table_has_the_current_rows(make_broker, work, database, layout):
    database.sql("""
        CREATE TABLE t (id int PRIMARY KEY, n int, large text);
        ALTER TABLE t ALTER large SET STORAGE EXTERNAL;
        INSERT INTO t SELECT id, 0, repeat(id::text, 5000) FROM generate_series(1, 8) AS id""")
    lake = Lake(make_broker, work, database)
    lake.capture("t", partition_by=layout, heartbeatSeconds=1, onTruncate="emit" if layout == "single" else "skip")
    lake.wait(8)

    database.sql("""
        UPDATE t SET n = NULL WHERE id = 1;
        UPDATE t SET large = NULL WHERE id = 2;
        UPDATE t SET n = 1 WHERE id = 2;
        DELETE FROM t WHERE id IN (3, 4);
        INSERT INTO t VALUES (4, 2, NULL);
        UPDATE t SET id = id + 10 WHERE id > 4;
        UPDATE t SET id = 5 WHERE id = 16""")
    lake.wait_rows_of("t")

    # No event reports this deletion.
    database.sql("ALTER PUBLICATION queen_in DROP TABLE t; DELETE FROM t WHERE id = 1")
    resync_connector(lake.broker, "in")
    lake.wait_rows_of("t")

    database.sql("TRUNCATE t; INSERT INTO t VALUES (2, 3, 'after')")
    lake.wait_rows_of("t")

    database.sql("ALTER TABLE t ALTER n TYPE bigint USING n + 1")
    lake.wait_rows_of("t")

    database.sql("TRUNCATE t")
    lake.wait_rows_of("t")
    assert lake.misfits() == []


def test_the_latest_table_follows_a_row_to_another_partition(make_broker, work, database):
    database.sql("""
        CREATE TABLE t (id int PRIMARY KEY, owner text);
        ALTER TABLE t REPLICA IDENTITY FULL;
        INSERT INTO t VALUES (1, 'b'), (2, 'b'), (3, 'b')""")
    lake = Lake(make_broker, work, database)
    lake.capture("t", partition_by=["owner"], heartbeatSeconds=1)
    lake.wait(3)

    database.sql("""
        UPDATE t SET owner = 'a' WHERE id = 1;
        UPDATE t SET owner = 'c' WHERE id = 2;
        UPDATE t SET id = 4 WHERE id = 3""")
    lake.wait_rows_of("t")


@pytest.mark.parametrize(
    "type_, bounds, values",
    [
        ("bigint", ["-5", "9", "100"], ["-10", "-5", "8", "9", "20", "100", "1000"]),
        ("date", ["'2030-01-01'", "'2031-01-01'", "'2032-01-01'"], [f"'{year}-01-01'" for year in range(2029, 2034)]),
        (
            "timestamp",
            ["'2031-04-05 06:07:08'", "'2031-04-05 06:07:09'", "'2031-04-05 06:07:09.5'"],
            [f"'2031-04-05 06:07:{second}'" for second in ("07.5", "08", "08.5", "09", "09.25", "09.5")],
        ),
        (
            "timestamptz",
            ["'2031-04-05 06:00+02'", "'2031-04-05 06:00Z'", "'2031-04-05 06:00:00.5Z'"],
            [f"'2031-04-05 {time}Z'" for time in ("03:59", "04:00", "04:00:00.5", "06:00", "06:00:00.5")],
        ),
    ],
    ids=["bigint", "date", "timestamp", "timestamptz"],
)
def test_the_latest_table_removes_the_rows_of_dropped_partitions_and_no_others(
    make_broker, work, database, type_, bounds, values
):
    create_ranges(database, type_, bounds, values)
    lake = Lake(make_broker, work, database)
    lake.capture("t", partition_by={"hash": 2}, heartbeatSeconds=1)
    lake.wait(len(values))

    for leaf in ("t1", "t3", "t0"):
        database.sql(f"DROP TABLE {leaf}")
        lake.wait_rows_of("t")

    assert lake.query("SELECT count(DISTINCT sweep.range) FROM lake.queen.events") == [(3,)]
    assert lake.query("SELECT count(*) FROM lake.queen.events WHERE op = 'r'") == [(len(values),)]
    assert lake.misfits() == []


# ---- compaction ----


def surviving_keys(events: list[dict]) -> list[int]:
    """Applies events as a consumer does. Those of one key are in order."""
    generations = {}
    for event in events:
        if event["op"] == "u" and event["before"]:
            generations.pop(event["before"]["the id"], None)
        if event["op"] == "d":
            generations.pop(event["key"]["the id"], None)
        else:
            generations[event["key"]["the id"]] = event.get("gen", 0)

    def is_swept(key: int, sweep: dict) -> bool:
        bounds = sweep.get("range", {})
        return generations[key] < sweep["below"] and bounds.get("from", key) <= key < bounds.get("to", key + 1)

    sweeps = [event["sweep"] for event in events if "sweep" in event]
    return sorted(key for key in generations if not any(is_swept(key, sweep) for sweep in sweeps))


def change_and_drop_two_ranges(broker, database, layout, read_events) -> None:
    """Returns once `read_events` gives the rows 22 and 30, of which 22 was 20 and has been updated since."""
    create_ranges(database, "int", ["10", "20"], ["1", "11", "20", "30"])
    table = {"table": "t", "queue": "events", "partitionBy": layout}
    put_connector(broker, "in", source_document(database, table, heartbeatSeconds=1))
    wait_phase(broker, "in", "streaming")

    database.sql('UPDATE t SET "the id" = 22 WHERE "the id" = 20; UPDATE t SET n = 1 WHERE "the id" = 22')
    for leaf, keys in (("t0", [11, 22, 30]), ("t1", [22, 30])):
        database.sql(f"DROP TABLE {leaf}")
        wait_until(lambda: surviving_keys(read_events()), keys.__eq__, interval=0.2, explain=broker.log_tail)


@pytest.mark.parametrize("layout", ["key", "single", {"hash": 1}], ids=["key", "single", "hash"])
def test_a_compacted_topic_keeps_what_gives_the_current_rows(make_broker, database, layout):
    kafka = start_kafka(make_broker)
    kafka.topic(1, name="events")

    def events() -> list[dict]:
        return [json.loads(record.value()) for record in read_to_end(kafka, "events") if record.key() != b"probe"]

    change_and_drop_two_ranges(kafka.queen, database, layout, events)

    # A pass has covered the events once the first of these is gone.
    kafka.produce("events", [{"key": "probe", "value": "1"}] * 2)
    set_configs(kafka, "events", PROMPT)
    wait_until(lambda: sum(record.key() == b"probe" for record in read_to_end(kafka, "events")) == 1, interval=0.2)

    assert surviving_keys(events()) == [22, 30]


def retained_records(broker, partition: str) -> list[dict]:
    offset = 0
    while True:
        body = {"entries": [{"queue": "events", "partition": partition, "offset": offset}]}
        [entry] = broker.post("/api/v1/fetch", body).json()["entries"]
        if entry["logStartOffset"] <= offset:
            return entry["records"]
        offset = entry["logStartOffset"]


def test_a_queue_that_keeps_the_last_message_of_each_partition_gives_the_current_rows(make_broker, database):
    broker = make_broker(RETENTION_INTERVAL="100").start()
    configure(broker, "events", retentionMessages=1)

    def partitions() -> list[list[dict]]:
        names = [one["name"] for one in broker.get("/api/v1/resources/queues/events").json()["partitions"]]
        return [retained_records(broker, name) for name in names]

    def events() -> list[dict]:
        return [record["payload"] for records in partitions() for record in records]

    change_and_drop_two_ranges(broker, database, "key", events)
    wait_until(lambda: all(len(records) == 1 for records in partitions()), interval=0.2)

    assert surviving_keys(events()) == [22, 30]
