"""Latest tables of queues with plain messages, as DuckDB, PyIceberg and `queenctl lake verify` see them."""

import json

import pytest

from backups import back_up, restore
from column_tables import AUTOMATIC, MAINTENANCE, Table, is_typed_column, type_of, without_empty
from erasures import erase, erasure_path, wait_erasure
from iceberg_readers import DuckDb
from kafka_support import Kafka, bootstrap_of, kafka_env
from lake import LakeLocation
from latest_status import latest_path, turn_on_latest, wait_latest, wait_latest_complete
from s3_proxy import ErrorResponse
from schema_registry import avro_record
from sink_status import sink_state
from test_lake_maintenance import ROUTES, wait_table
from test_lake_verify import ctl
from waiting import wait_until

pytestmark = pytest.mark.xdist_group("readers")

FOLDER = LakeLocation("orders").side + "latest/"
SHORT_GRACE = {"QUEEN_S3_SNAPSHOT_DAYS": "0", "QUEEN_S3_DELETE_GRACE_MS": "300"}


def in_order(rows: list[dict]) -> list[dict]:
    return sorted(rows, key=lambda row: repr(sorted(row.items())))


class LatestTable:
    """The latest table of the queue `orders`."""

    def __init__(self, broker, bucket):
        self.broker, self.bucket, self.history = broker, bucket, Table(broker)
        self.push = self.history.push

    def turn_on(self, key: str | list[str]) -> None:
        turn_on_latest(self.broker, "orders", key)

    def produce(self, *records: dict) -> None:
        """Each record has the arguments of a Kafka producer. The topic is created at first."""
        kafka = Kafka(bootstrap_of(self.broker))
        if not self.broker.get("/api/v1/resources/queues/orders").ok:
            kafka.topic(partitions=2, name="orders")
        assert all(isinstance(offset, int) for offset in kafka.produce("orders", list(records)))

    def wait_complete(self) -> dict:
        return wait_latest_complete(self.broker, "orders")

    def iceberg(self):
        return self.history.reader().catalog.load_table(("latest", "orders"))

    def types(self) -> dict:
        columns = type_of(self.iceberg().schema().as_struct())
        return {name: kind for name, kind in columns.items() if is_typed_column(name)}

    def rows(self, table, others: tuple[str, ...]) -> list[dict]:
        """The typed columns, `_misfits` and `others` of an Arrow table, without empty values."""
        names = [name for name in table.column_names if is_typed_column(name) or name in ("_misfits", *others)]
        return in_order([without_empty(row) or {} for row in table.select(names).to_pylist(maps_as_pydicts="strict")])

    def assert_rows(self, expected: list[dict], *others: str) -> None:
        """Waits for the messages so far."""
        self.wait_complete()
        duckdb = self.history.reader(DuckDb).connection
        assert self.rows(self.iceberg().scan().to_arrow(), others) == in_order(expected)
        assert self.rows(duckdb.execute("FROM lake.latest.orders").to_arrow_table(), others) == in_order(expected)

    def wait_types(self, expected: dict) -> None:
        wait_until(self.types, lambda types: types == expected, interval=0.1, explain=self.broker.log_tail)

    def verify(self, *options: str) -> dict:
        done = ctl(self.bucket, "verify", "orders", "--json", *options)
        assert done.returncode in (0, 1), done.stderr
        return json.loads(done.stdout)

    def assert_verified(self, rows: int, compared: int | None = None) -> None:
        """With the broker and without it. By default all rows must have been compared."""
        for options in ((), ("--url", self.broker.url(""))):
            report = self.verify(*options)
            assert report["findings"] == []
            assert report["latest"]["rows"] == rows
            assert report["latest"]["rowsCompared"] == (rows if compared is None else compared)

    def wait_swept(self) -> None:
        """With a short grace period, history's files can go while `verify` reads them."""

        def is_swept(queue: dict) -> bool:
            files = [key for key in self.bucket.keys() if key.endswith(".parquet") and not key.startswith(FOLDER)]
            maintenance = queue["maintenance"]
            return (
                len(files) == queue["contents"]["files"]
                and (maintenance["sweptWindow"] or 0) >= maintenance["lastWindow"] - 1
            )

        wait_table(self.broker, is_swept)


def start_latest(make_broker, bucket, **settings: str) -> LatestTable:
    broker = make_broker(**bucket.settings("orders", **{**AUTOMATIC, **MAINTENANCE, **settings}), **kafka_env())
    return LatestTable(broker.start(), bucket)


@pytest.fixture
def table(make_broker, bucket) -> LatestTable:
    return start_latest(make_broker, bucket)


def test_a_partition_has_its_last_message_also_from_before_the_table_and_null_deletes(table):
    table.history.commit({"total": 1}, {"total": 2}, partition="ada")
    table.history.commit({"total": 3}, partition="bob")
    table.history.commit({"total": 4}, partition="eve")
    table.turn_on("partition")
    table.wait_complete()

    table.push(None, partition="bob")
    table.push(None, {"total": 5, "note": "back"}, partition="eve")
    table.assert_rows(
        [
            {"partition": "ada", "offset": 1, "payload": '{"total":2}', "total": 2},
            {"partition": "eve", "offset": 2, "payload": '{"total":5,"note":"back"}', "total": 5, "note": "back"},
        ],
        "partition",
        "offset",
        "payload",
    )
    table.assert_verified(rows=2)


def test_pointers_compare_exact_values_across_partitions(table):
    table.push({"shop": {"id": "a"}, "n": 7, "v": 1}, {"shop": {"id": "b"}, "n": 7, "v": 2}, partition="one")
    table.push({"shop": {"id": "a"}, "n": 7.0, "v": 3}, {"shop": {"id": "a"}, "n": 7.5, "v": 4}, partition="two")
    table.push({"shop": {"id": None}, "n": 7, "v": 5}, {"v": 6}, None, partition="one")
    table.turn_on(["/shop/id", "/n"])

    table.assert_rows(
        [
            {"shop": {"id": "a"}, "n": 7, "v": 3},
            {"shop": {"id": "a"}, "n": 7.5, "v": 4},
            {"shop": {"id": "b"}, "n": 7, "v": 2},
        ]
    )
    wait_latest(table.broker, "orders", keyless=3)
    table.assert_verified(rows=3)


@pytest.mark.full
def test_kafka_records_keep_their_keys_headers_and_binary_values_when_the_columns_change(table):
    headers = [("trace", b"\xff"), ("trace", None)]
    table.produce(
        {"key": b"a", "value": b'{"total":1}', "headers": headers},
        {"key": b"\x00\x01", "value": b"\xfe", "timestamp": 1_000},
        {"key": b"gone", "value": b'{"total":2}'},
        {"value": b'{"total":3}'},
    )
    table.turn_on("key")
    table.wait_complete()
    table.produce({"key": b"gone", "value": None}, {"key": b"b", "value": b'{"total":9.5}'})

    table.wait_types({"total": "double"})
    table.assert_rows(
        [
            {"_key": b"a", "total": 1, "_headers": [{"name": "trace", "value": b"\xff"}, {"name": "trace"}]},
            {"_key": b"\x00\x01", "_value": b"\xfe", "_misfits": [""]},
            {"_key": b"b", "total": 9.5},
        ],
        "_key",
        "_value",
        "_headers",
    )
    table.assert_verified(rows=3)


@pytest.mark.full
def test_avro_values_and_keys_give_typed_rows_through_a_wider_schema(make_broker, bucket, registry):
    table = start_latest(make_broker, bucket, **registry.settings)
    keys = registry.avro("keys", avro_record("Key", id="long"))
    first = registry.avro("orders", avro_record("Order", total="int", blob="bytes"))
    table.produce(
        *({"key": keys.encode({"id": n}), "value": first.encode({"total": n, "blob": b"\xff"})} for n in (1, 2, 3))
    )
    table.turn_on("key")
    table.wait_complete()

    second = registry.avro("orders", avro_record("Order", total="double", blob="bytes"))
    table.produce(
        {"key": keys.encode({"id": 2}), "value": second.encode({"total": 2.5, "blob": b"\0"})},
        {"key": keys.encode({"id": 3}), "value": None},
    )
    table.assert_rows(
        [{"key": {"id": 1}, "total": 1, "blob": b"\xff"}, {"key": {"id": 2}, "total": 2.5, "blob": b"\0"}]
    )
    table.assert_verified(rows=2)


@pytest.mark.full
def test_the_rows_follow_a_successor_an_altered_column_and_a_dropped_one(table):
    table.push({"total": 1, "zip": 150, "items": [{"sku": "a"}]}, partition="ada")
    table.turn_on("partition")
    table.wait_complete()

    table.push({"total": 9.5, "zip": "N1", "items": [{"sku": "b", "n": 2}]}, partition="bob")
    table.assert_rows(
        [
            {"total": 1, "zip": 150, "items": [{"sku": "a"}]},
            {"total": 9.5, "zip__text": "N1", "items": [{"sku": "b", "n": 2}], "_misfits": ["/zip"]},
        ]
    )
    table.assert_verified(rows=2)

    table.history.ctl("lake", "alter-column", "orders", "zip", "--type", "string")
    table.history.ctl("lake", "drop-column", "orders", "items")
    table.wait_types({"total": "double", "zip": "string"})
    table.assert_rows([{"total": 1, "zip": "150"}, {"total": 9.5, "zip": "N1"}])
    table.assert_verified(rows=2)


@pytest.mark.full
def test_a_declared_column_is_filled_in_the_rows_that_exist(make_broker, bucket):
    table = start_latest(make_broker, bucket, QUEEN_S3_COLUMNS="manual")
    table.push({"total": 1}, partition="ada")
    table.turn_on("partition")
    table.assert_rows([{"payload": '{"total":1}'}], "payload")

    table.history.ctl("lake", "add-column", "orders", "total", "/total", "long")
    table.push({"total": 2}, partition="bob")
    table.assert_rows([{"total": 1}, {"total": 2}])
    table.assert_verified(rows=2)


@pytest.mark.full
def test_compaction_and_retention_of_history_remove_no_row(make_broker, bucket):
    table = start_latest(make_broker, bucket, **SHORT_GRACE)
    table.history.commit({"total": 0}, partition="ada")
    table.turn_on("partition")
    for total, partition in enumerate(["bob", "ada", "eve"], 1):
        table.history.commit({"total": total}, partition=partition)
    table.history.ctl("lake", "compact", "orders")
    wait_table(table.broker, lambda queue: queue["maintenance"]["filesWritten"] > 0)
    table.wait_swept()
    table.assert_rows([{"total": 1}, {"total": 2}, {"total": 3}])
    table.assert_verified(rows=3)

    assert table.broker.session.put(table.broker.url(f"{ROUTES}/retention"), json={"retentionSeconds": 1}).ok
    wait_table(table.broker, lambda queue: queue["contents"]["rows"] == 0)
    assert table.broker.session.put(table.broker.url(f"{ROUTES}/retention"), json={"retentionSeconds": 3600}).ok
    table.push({"total": 4}, partition="bob")
    table.assert_rows([{"total": 2}, {"total": 3}, {"total": 4}])
    table.wait_swept()
    table.assert_verified(rows=3, compared=1)


@pytest.mark.full
def test_an_erasure_leaves_no_object_with_the_row_and_revives_no_older_one(make_broker, bucket):
    table = start_latest(make_broker, bucket, **SHORT_GRACE)
    table.push({"id": 1, "name": "older"}, {"id": 2, "name": "kept"}, partition="bob")
    table.push({"id": 1, "name": "SECRET"}, partition="ada")
    table.turn_on(["/id"])
    table.wait_complete()
    with_the_row = set(bucket.keys(FOLDER + "rows/"))

    erase(table.broker, "ada")
    wait_erasure(table.broker, "ada")
    assert not with_the_row & set(bucket.keys(FOLDER))
    table.assert_rows([{"id": 2, "name": "kept"}])
    table.wait_swept()
    assert [key for key, content in bucket.objects().items() if b"SECRET" in content] == []
    table.assert_verified(rows=1)


@pytest.mark.full
def test_a_receipt_covers_the_rows_of_an_earlier_topic_that_only_the_latest_table_has(make_broker, bucket):
    table = start_latest(make_broker, bucket, **SHORT_GRACE)
    node = table.broker
    table.produce({"key": b"ada", "value": b'{"name":"SECRET"}', "partition": 0})
    table.turn_on("key")
    table.wait_complete()
    assert node.session.put(node.url(f"{ROUTES}/retention"), json={"retentionSeconds": 1}, timeout=60).ok
    wait_table(node, lambda queue: queue["contents"]["rows"] == 0)
    assert node.session.put(node.url(f"{ROUTES}/retention"), json={"retentionSeconds": 3600}, timeout=60).ok

    assert node.session.delete(node.url("/api/v1/resources/queues/orders"), timeout=60).ok
    table.push({"name": "eve"}, partition="eve")
    erase(node, "ada")
    assert wait_erasure(node, "ada")["lake"]["state"] == "incomplete"

    assert node.post(erasure_path("0") + "?wholePartition=true", {}).ok
    receipt = wait_erasure(node, "0")
    assert (receipt["lake"]["state"], receipt["lake"]["rows"], receipt["notes"]) == ("erased", 1, [])
    table.assert_rows([])
    erase(node, "ada")
    assert wait_erasure(node, "ada")["lake"]["state"] == "erased"


@pytest.mark.full
def test_a_table_with_a_damaged_file_is_built_again(table, bucket):
    table.push({"total": 1}, partition="ada")
    table.turn_on("partition")
    table.wait_complete()
    [file] = bucket.keys(FOLDER + "rows/")
    bucket.client.put_object(Bucket=bucket.name, Key=file, Body=bucket.get(file)[:-1] + b"?")
    assert [(finding["reason"], finding["key"]) for finding in table.verify()["findings"]] == [("latestObject", file)]

    table.push({"total": 2}, partition="bob")
    table.assert_rows([{"total": 1}, {"total": 2}])
    table.assert_verified(rows=2)


@pytest.mark.full
def test_another_key_and_turning_off_end_a_build_that_does_not_end_by_itself(make_broker, bucket, proxy):
    table = start_latest(make_broker, bucket)
    table.history.restart(QUEEN_S3_ENDPOINT=proxy.endpoint)
    throttled = ErrorResponse("PUT", "/latest/rows/", 10**6, 503, "SlowDown")
    proxy.inject(throttled)
    table.push({"id": 1})
    table.turn_on("partition")
    wait_until(lambda: throttled.hits)

    # No message has this key, so its table has no file.
    table.turn_on(["/other"])
    wait_latest(table.broker, "orders", phase="current", keyless=1)

    hits = throttled.hits
    table.turn_on(["/id"])
    wait_until(lambda: throttled.hits > hits)
    assert table.broker.session.delete(table.broker.url(latest_path("orders"))).ok
    wait_until(lambda: sink_state(table.broker, "latest-table:default:orders")["state"] == "")


@pytest.mark.full
def test_a_restored_broker_continues_the_table_from_the_bucket(make_broker, bucket, work):
    table = start_latest(make_broker, bucket, **SHORT_GRACE)
    table.push({"total": 1}, partition="ada")
    table.turn_on("partition")
    table.wait_complete()
    uuid, in_the_backup = table.iceberg().metadata.table_uuid, set(bucket.keys(FOLDER + "rows/"))
    archive = back_up(table.broker, work / "backup")

    table.push({"total": 2}, partition="bob")
    wait_until(lambda: not in_the_backup & set(bucket.keys(FOLDER)), explain=table.broker.log_tail)
    assert table.broker.terminate() == 0

    broker = make_broker("restored", **bucket.settings("orders", **AUTOMATIC, **MAINTENANCE, **SHORT_GRACE))
    restore(archive, broker)
    table = LatestTable(broker.start(), bucket)
    wait_until(lambda: "lake continue" in broker.get("/api/v1/lake").text, explain=broker.log_tail)
    table.history.ctl("lake", "continue", "orders", "--yes")

    table.push({"total": 3}, partition="eve")
    table.assert_rows([{"total": 1}, {"total": 2}, {"total": 3}])
    assert table.iceberg().metadata.table_uuid == uuid
    assert "latest_continued" in broker.log()
    table.wait_swept()
    table.assert_verified(rows=3)
