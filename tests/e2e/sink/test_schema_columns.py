"""Automatic columns from writers' schemas, a table with every type in each engine, and decoding a table again."""

import contextlib
import json
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal

import pytest

from column_tables import AUTOMATIC, MAINTENANCE, Table, typed_rows
from iceberg_readers import Spark, clickhouse_source
from kafka_support import Kafka, bootstrap_of, kafka_env
from ports import free_port
from schema_registry import SchemaRegistry, avro_record
from test_lake_maintenance import findings, wait_table
from test_schema_values import logical
from waiting import wait_until

pytestmark = pytest.mark.xdist_group("readers")

MOMENT = datetime(2026, 3, 1, 0, 30, 15, 123456)
EPOCH = datetime(1970, 1, 1)


@pytest.fixture
def table(make_broker, bucket, registry) -> Table:
    settings = bucket.settings("orders", **AUTOMATIC, **MAINTENANCE, **registry.settings)
    return Table(make_broker(**settings, **kafka_env()).start())


def test_an_avro_field_with_an_alias_continues_the_column(table, registry):
    renamed = {"type": "record", "name": "Order", "fields": [{"name": "cents", "type": "long", "aliases": ["amount"]}]}
    table.commit(registry.avro("orders", avro_record("Order", amount="long")).encode({"amount": 1}))
    table.commit(registry.avro("orders", renamed).encode({"cents": 2}))
    table.assert_rows([{"cents": 1}, {"cents": 2}])


@pytest.mark.full
def test_a_protobuf_field_with_the_same_number_continues_the_column(table, registry):
    for name, value in (("amount", 1), ("cents", 2)):
        source = f'syntax = "proto3"; message Order {{ int64 {name} = 1; }}'
        protobuf = registry.protobuf("orders", {"order.proto": source}, "Order")
        table.commit(protobuf.encode(protobuf.message(**{name: value})))
    table.assert_rows([{"cents": 1}, {"cents": 2}])


def test_debeziums_avro_types_become_dates_timestamps_and_exact_numbers(table, registry):
    def debezium(kind: str, name: str) -> dict:
        return {"type": kind, "connect.version": 1, "connect.name": f"io.debezium.time.{name}"}

    schema = avro_record(
        "Value",
        day=debezium("int", "Date"),
        local=debezium("long", "MicroTimestamp"),
        zoned=debezium("string", "ZonedTimestamp"),
        price=avro_record("io.debezium.data.VariableScaleDecimal", scale="int", value="bytes"),
    )
    change = {
        "day": (MOMENT - EPOCH).days,
        "local": (MOMENT - EPOCH) // timedelta(microseconds=1),
        "zoned": f"{MOMENT.isoformat()}Z",
        "price": {"scale": 2, "value": (1250).to_bytes(2)},
    }
    table.commit(registry.avro("orders", schema).encode(change))

    assert table.types() == {"day": "date", "local": "timestamp", "zoned": "timestamptz", "price": "decimal(38, 9)"}
    table.assert_rows(
        [{"day": MOMENT.date(), "local": MOMENT, "zoned": MOMENT.replace(tzinfo=UTC), "price": Decimal("12.50")}]
    )


def test_the_fields_of_an_avro_key_are_columns_also_for_a_tombstone(table, registry):
    key = registry.avro("keys", avro_record("Key", id="long")).encode({"id": 987654321})
    kafka = Kafka(bootstrap_of(table.broker))
    kafka.produce(kafka.topic(name="orders"), [{"key": key, "value": None}])

    wait_table(table.broker, lambda queue: queue["contents"]["rows"] == 1)
    table.assert_rows([{"key": {"id": 987654321}}])


def test_a_row_names_its_branch_of_a_union_of_records_with_equal_fields(table, registry):
    branches = [avro_record(name, cents="long") for name in ("bank.Credited", "bank.Debited")]
    avro = registry.avro("orders", avro_record("Entry", event=branches))
    table.commit(*(avro.encode({"event": (branch["name"], {"cents": 7})}) for branch in branches))
    table.assert_rows([{"event": {"type": branch["name"], "cents": 7}} for branch in branches])


@pytest.mark.full
@pytest.mark.long
def test_the_rows_of_a_lost_schema_are_decoded_on_request_once_it_is_imported_again(table, registry, bucket):
    known = registry.avro("orders", avro_record("Order", name="string")).encode({"name": "ada"})
    lost = b"\0\0\0\0\2\6bob"
    table.commit(known)
    table.commit(lost)

    # Compaction tries the id once, and does not return to the file by itself.
    table.ctl("lake", "compact", "orders")
    wait_table(table.broker, lambda queue: queue["maintenance"]["filesWritten"] > 0)
    assert registry.avro("orders", avro_record("Imported", name="string")).encode({"name": "bob"}) == lost
    assert [row.get("name") for row in table.rows()] == ["ada", None]

    table.ctl("lake", "decode", "orders")
    table.wait_rows([{"name": "ada"}, {"name": "bob"}])
    assert findings(bucket, "--url", table.broker.url("")) == []


@pytest.mark.full
def test_decoding_again_replaces_decoded_rows_only_when_asked_and_only_in_the_range(table, registry):
    def payloads() -> list[dict | None]:
        return [payload and json.loads(payload) for _, payload in table.reader().rows("orders", ["offset", "payload"])]

    def wait_payloads(*expected: dict) -> None:
        wait_until(payloads, lambda found: found == list(expected), interval=0.2, explain=table.broker.log_tail)

    wrong, right = {"customer": "b", "cents": 7}, {"sku": "b", "stock": 7}
    value = registry.avro("orders", avro_record("Order", customer="string", cents="long")).encode(wrong)
    for _ in range(3):
        table.commit(value)
    table.restart(QUEEN_S3_REGISTRY_URL="")
    table.commit(value)
    times = [record["ts"] for record in table.broker.fetch_all("orders", "p")]

    with SchemaRegistry(free_port()) as restored:
        assert restored.avro("orders", avro_record("Stock", sku="string", stock="long")).encode(right) == value
        table.restart(**restored.settings)
        table.ctl("lake", "decode", "orders")
        wait_payloads(wrong, wrong, wrong, right)

        table.ctl("lake", "decode", "orders", "--replace", "--from", times[1], "--to", times[2])
        wait_payloads(wrong, right, wrong, right)


# The name of each field, with its Avro type, a value, and the type of its column.
SCALARS = {
    "flag": ("boolean", True, "boolean"),
    "small": ("int", -7, "int"),
    "large": ("long", 2**53 + 1, "long"),
    "single": ("float", 1.25, "float"),
    "precise": ("double", 0.1, "double"),
    "price": (logical("bytes", "decimal", precision=12, scale=2), Decimal("12.25"), "decimal(12, 2)"),
    "text": ("string", "Köln", "string"),
    "blob": ("bytes", b"\0\xff", "binary"),
    "day": (logical("int", "date"), date(2026, 3, 1), "date"),
    "instant": (logical("long", "timestamp-micros"), MOMENT.replace(tzinfo=UTC), "timestamptz"),
    "local": (logical("long", "local-timestamp-micros"), MOMENT, "timestamp"),
    "clock": (logical("long", "time-micros"), time(1, 2, 3, 456789), "string"),
    "free": (["long", {"type": "array", "items": "long"}], [1, 2], "string"),
}
SCALARS_AS_READ = {name: value for name, (_, value, _) in SCALARS.items()} | {
    "clock": "01:02:03.456789",
    "free": "[1,2]",
}


def schema_with_numbers(kind: str) -> dict:
    """Has a number of this type at the top, in a struct, in a list, in a list of structs and in a map."""
    return avro_record(
        "Order",
        **{name: avro_type for name, (avro_type, _, _) in SCALARS.items()},
        total=kind,
        parcel=avro_record("Parcel", weight=kind),
        sizes={"type": "array", "items": kind},
        items={"type": "array", "items": avro_record("Item", quantity=kind)},
        rates={"type": "map", "values": kind},
    )


def numbers(number) -> dict:
    return {
        "total": number,
        "parcel": {"weight": number},
        "sizes": [number],
        "items": [{"quantity": number}],
        "rates": {"*": number},
    }


REPAIRED_ROWS = [SCALARS_AS_READ | numbers(1), SCALARS_AS_READ | numbers(9.5)]


@pytest.fixture
def repaired(table, registry) -> Table:
    """Has a column of every type. Its numbers were of the type long in the first window."""
    scalars = {name: value for name, (_, value, _) in SCALARS.items()}
    for kind, number in (("long", 1), ("double", 9.5)):
        table.commit(registry.avro("orders", schema_with_numbers(kind)).encode(scalars | numbers(number)))
    table.wait_rows(REPAIRED_ROWS)
    return table


def test_a_repaired_table_has_every_type(repaired):
    scalar_types = {name: column_type for name, (_, _, column_type) in SCALARS.items()}
    assert repaired.types() == scalar_types | numbers("double")


@pytest.mark.full
def test_spark_reads_a_repaired_table_with_every_type(repaired):
    with contextlib.closing(Spark(repaired.broker.url(""), repaired.broker.settings, "unchecked")) as spark:
        assert typed_rows(spark.arrow("orders")) == REPAIRED_ROWS


@pytest.mark.full
def test_clickhouse_reads_a_repaired_table_with_every_type(repaired):
    import chdb

    source = clickhouse_source(repaired.iceberg().location(), repaired.broker.settings)
    query = f"SELECT * REPLACE (hex(blob) AS blob) FROM {source} SETTINGS session_timezone = 'UTC'"

    # ClickHouse has neither a type for bytes nor a timestamp without a zone.
    differences = {"blob": "00FF", "local": MOMENT.replace(tzinfo=UTC)}
    assert typed_rows(chdb.query(query, "ArrowTable")) == [row | differences for row in REPAIRED_ROWS]

    # The guide gives this form for a struct's field, because ClickHouse does not find `parcel.weight`.
    query = f"SELECT sum(tupleElement(parcel, 'weight')) FROM {source} SETTINGS optimize_functions_to_subcolumns = 0"
    assert str(chdb.query(query, "TSVRaw")) == "10.5\n"
