"""Latest tables of Debezium's events, in each of its converters' forms."""

import json
from datetime import date
from decimal import Decimal

import pytest

from latest_status import wait_latest
from schema_registry import avro_record
from test_latest_messages import LatestTable, start_latest

pytestmark = pytest.mark.xdist_group("readers")

UNAVAILABLE = "__debezium_unavailable_value"


def event(op: str, after: dict | None = None, before: dict | None = None, table: str = "orders") -> dict:
    source = {"connector": "postgresql", "schema": "public", "table": table}
    return {"before": before, "after": after, "source": source, "op": op, "ts_ms": 1}


def compact(value) -> bytes:
    return json.dumps(value, separators=(",", ":")).encode()


def plain(key: int, value: dict | None) -> dict:
    """A record of JsonConverter with `schemas.enable=false`."""
    return {"key": compact({"id": key}), "value": value and compact(value)}


def struct(field: str | None, fields: list[dict]) -> dict:
    fields = [{"optional": True, **one} for one in fields]
    return {"type": "struct", "fields": fields, "optional": True, **({"field": field} if field else {})}


def enveloped(key: int, value: dict | None, columns: list[dict]) -> dict:
    """A record of JsonConverter with its schemas. The first of `columns` is the key."""
    fields = [
        struct("before", columns),
        struct("after", columns),
        struct("source", [{"type": "string", "field": name} for name in ("connector", "schema", "table")]),
        {"type": "string", "field": "op"},
        {"type": "int64", "field": "ts_ms"},
    ]
    return {
        "key": compact({"schema": struct(None, columns[:1]), "payload": {"id": key}}),
        "value": value and compact({"schema": struct(None, fields), "payload": value}),
        "partition": key % 2,
    }


@pytest.fixture
def table(make_broker, bucket) -> LatestTable:
    return start_latest(make_broker, bucket)


def test_json_events_give_the_fields_of_after_and_keep_unavailable_values(table):
    table.produce(*(plain(n, event("r", {"id": n, "total": n, "body": f"long {n}"})) for n in range(1, 6)))
    table.turn_on("key")
    table.wait_complete()

    table.produce(
        plain(1, event("u", {"id": 1, "total": 10, "body": UNAVAILABLE})),
        plain(2, event("u", {"id": 2, "total": 20, "body": "new"})),
        plain(2, event("u", {"id": 2, "total": 21, "body": UNAVAILABLE})),
        plain(3, event("d", before={"id": 3})),
        plain(4, None),
    )
    table.assert_rows(
        [
            {"id": 1, "total": 10, "body": "long 1"},
            {"id": 2, "total": 21, "body": "new"},
            {"id": 5, "total": 5, "body": "long 5"},
        ]
    )
    assert [field.name for field in table.iceberg().schema().fields] == ["id", "total", "body"]
    table.assert_verified(rows=3)


@pytest.mark.full
def test_a_truncation_removes_the_rows_before_it(table):
    table.produce(plain(1, event("c", {"id": 1})), plain(2, event("c", {"id": 2})))
    table.turn_on("key")
    table.wait_complete()

    table.produce({"value": compact(event("t"))})
    table.produce(plain(2, event("c", {"id": 2})))
    table.assert_rows([{"id": 2}])
    wait_latest(table.broker, "orders", keyless=0)
    table.assert_verified(rows=1)


@pytest.mark.full
def test_a_table_that_begins_with_a_tombstone_gets_the_fields_of_later_events(table):
    table.produce(plain(1, None))
    table.turn_on("key")
    table.assert_rows([])

    table.produce(plain(2, event("c", {"id": 2})))
    table.assert_rows([{"id": 2}])
    table.assert_verified(rows=1)


@pytest.mark.full
def test_a_table_that_begins_with_a_heartbeat_is_built_again_at_the_first_event(table):
    table.produce({"key": compact({"serverName": "shop"}), "value": compact({"ts_ms": 1})})
    table.turn_on("key")
    wait_latest(table.broker, "orders", phase="current", rows=1)

    table.produce(plain(1, event("c", {"id": 1})), plain(2, event("c", {"id": 2})))
    table.produce(plain(1, event("d", before={"id": 1})))
    table.assert_rows([{"id": 2}])
    wait_latest(table.broker, "orders", phase="current", healthy=True, keyless=1)
    table.assert_verified(rows=1)


@pytest.mark.full
def test_the_events_of_a_second_table_are_refused_until_that_is_accepted(table):
    table.produce(plain(1, event("c", {"id": 1})))
    table.turn_on("key")
    table.wait_complete()

    table.produce(plain(2, event("c", {"id": 2}, table="bills")))
    refused = wait_latest(table.broker, "orders", phase="refused", healthy=False)
    assert "several tables, such as public.orders and public.bills" in refused["reason"]
    assert table.iceberg().scan().to_arrow().to_pylist() == [{"id": 1}]

    table.history.ctl("lake", "ack-loss", "orders")
    table.produce(plain(3, event("c", {"id": 3}, table="bills")))
    table.assert_rows([{"id": 1}, {"id": 2}, {"id": 3}])

    table.produce(plain(1, event("c", {"id": 1}, table="notes")))
    assert "public.notes" in wait_latest(table.broker, "orders", phase="refused", healthy=False)["reason"]


@pytest.mark.full
def test_routed_shards_stay_apart_and_the_truncation_of_one_is_not_published(table):
    def routed(shard: str) -> dict:
        key = {"id": 1, "__dbz__physicalTableIdentifier": f"shop.public.{shard}"}
        return {"key": compact(key), "value": compact(event("c", {"id": 1, "shard": shard}, table=shard))}

    table.produce(routed("east"), routed("west"))
    table.turn_on("key")
    table.assert_rows([{"id": 1, "shard": "east"}, {"id": 1, "shard": "west"}])

    table.produce({"value": compact(event("t", table="east"))})
    held = wait_latest(table.broker, "orders", phase="waiting", healthy=False, rows=2)
    assert "the truncation of one table" in held["reason"]


@pytest.mark.full
def test_a_large_value_that_no_old_row_has_is_a_misfit_until_an_event_has_it(table):
    table.produce(plain(1, event("c", {"id": 1, "total": 1, "body": "long"})))
    table.turn_on("key")
    table.wait_complete()

    table.produce(plain(1, event("d", before={"id": 1})))
    table.produce(*(plain(n, event("c", {"id": n, "total": 1, "body": UNAVAILABLE})) for n in (2, 3, 4)))
    table.assert_rows([{"id": n, "total": 1, "_misfits": ["/body"]} for n in (2, 3, 4)])

    # The new type of `total` makes every row be converted again.
    table.produce(
        plain(3, event("u", {"id": 3, "total": 2.5, "body": UNAVAILABLE})),
        plain(4, event("u", {"id": 4, "total": 1, "body": None})),
    )
    table.assert_rows(
        [
            {"id": 2, "total": 1, "_misfits": ["/body"]},
            {"id": 3, "total": 2.5, "_misfits": ["/body"]},
            {"id": 4, "total": 1},
        ]
    )
    table.assert_verified(rows=3)


@pytest.mark.full
def test_envelopes_give_logical_types_and_a_key_outlives_its_schema(table):
    def columns(integer: str, scale: int) -> list[dict]:
        decimal = {"name": "org.apache.kafka.connect.data.Decimal", "parameters": {"scale": str(scale)}}
        return [
            {"type": integer, "field": "id"},
            {"type": "int32", "name": "io.debezium.time.Date", "field": "day"},
            {"type": "bytes", "field": "price", **decimal},
            {"type": "bytes", "field": "blob"},
        ]

    row = {"day": 20513, "price": "BOI=", "blob": "/w=="}  # the price is 1250, unscaled
    table.produce(*(enveloped(n, event("c", {"id": n, **row}), columns("int32", 2)) for n in (1, 2, 3)))
    table.turn_on("key")
    table.wait_complete()

    unavailable = "X19kZWJleml1bV91bmF2YWlsYWJsZV92YWx1ZQ=="
    table.produce(
        enveloped(2, event("u", {"id": 2, **row, "blob": unavailable}), columns("int64", 3)),
        enveloped(3, None, columns("int64", 3)),
    )
    typed = {"day": date(2026, 3, 1), "blob": b"\xff"}
    table.assert_rows([{"id": 1, "price": Decimal("12.5"), **typed}, {"id": 2, "price": Decimal("1.25"), **typed}])
    assert table.types()["id"] == "long"
    table.assert_verified(rows=2)


@pytest.mark.full
def test_avro_events_follow_a_change_of_type(make_broker, bucket, registry):
    table = start_latest(make_broker, bucket, **registry.settings)

    def record(key: int, value: dict | None, integer: str, total: str) -> dict:
        row = avro_record("Value", id=integer, total=total, body=["null", "string"], blob="bytes")
        source = avro_record("Source", connector="string")
        envelope = avro_record(
            "Envelope", before=["null", row], after=["null", "Value"], source=source, op="string", ts_ms="long"
        )
        return {
            "key": registry.avro("keys", avro_record("Key", id=integer)).encode({"id": key}),
            "value": value and registry.avro("orders", envelope).encode(value),
            "partition": key % 2,
        }

    def row(key: int, total: float, body: str = "long") -> dict:
        return {"id": key, "total": total, "body": body, "blob": b"\0\xff"}

    table.produce(*(record(n, event("c", row(n, n)), "int", "int") for n in range(1, 5)))
    table.turn_on("key")
    table.assert_rows([row(n, n) for n in range(1, 5)])

    table.produce(
        record(2, event("u", row(2, 2.5, UNAVAILABLE)), "long", "double"),
        record(3, event("d", before=row(3, 3)), "long", "double"),
        record(4, None, "long", "double"),
    )
    table.assert_rows([row(1, 1), row(2, 2.5)])
    assert table.types() == {"id": "long", "total": "double", "body": "string", "blob": "binary"}
    table.assert_verified(rows=2)
