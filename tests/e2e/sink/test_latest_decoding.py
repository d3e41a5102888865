"""Latest tables of values that the history table decodes only later."""

import pytest

from erasures import erase, wait_erasure
from latest_status import wait_latest
from ports import free_port
from schema_registry import SchemaRegistry, avro_record
from test_lake_maintenance import wait_table
from test_latest_messages import SHORT_GRACE, LatestTable, start_latest
from waiting import wait_until

pytestmark = [pytest.mark.xdist_group("readers"), pytest.mark.full]

LOST = b"\0\0\0\0\2\6bob"  # has the id that the registry gives to its second schema


def wait_names(table: LatestTable, *names: str) -> None:
    def found() -> list[str]:
        return sorted(row.get("name") or "" for row in table.iceberg().scan().to_arrow().to_pylist())

    wait_until(found, lambda now: now == list(names), interval=0.2, explain=table.broker.log_tail)


def begin_with_a_lost_schema(table: LatestTable, registry, key: str | list[str]) -> None:
    known = registry.avro("orders", avro_record("A", name="string")).encode({"name": "ada"})
    table.produce({"key": b"a", "value": known})
    table.turn_on(key)
    table.wait_complete()
    table.produce({"key": b"b", "value": LOST})
    table.wait_complete()


def import_schema(registry) -> None:
    assert registry.avro("orders", avro_record("B", name="string")).encode({"name": "bob"}) == LOST


@pytest.mark.parametrize("key", ["key", ["/name"]])
def test_the_table_follows_a_request_to_decode(make_broker, bucket, registry, key):
    table = start_latest(make_broker, bucket, **registry.settings)
    begin_with_a_lost_schema(table, registry, key)
    table.history.ctl("lake", "compact", "orders")
    wait_table(table.broker, lambda queue: queue["maintenance"]["filesWritten"] > 0)

    import_schema(registry)
    table.history.ctl("lake", "decode", "orders")
    wait_names(table, "ada", "bob")
    wait_latest(table.broker, "orders", phase="current", healthy=True, keyless=0)
    table.assert_verified(rows=2)


def test_the_table_follows_a_merge_that_finds_the_schema(make_broker, bucket, registry):
    table = start_latest(make_broker, bucket, **registry.settings)
    begin_with_a_lost_schema(table, registry, "key")

    # A new process has forgotten that the registry lacked the id.
    import_schema(registry)
    table.history.restart()
    table.produce({"key": b"c", "value": LOST})
    table.history.ctl("lake", "compact", "orders")
    wait_names(table, "ada", "bob", "bob")


def test_the_table_follows_values_that_are_replaced(make_broker, bucket, registry):
    table = start_latest(make_broker, bucket, **registry.settings)
    value = registry.avro("orders", avro_record("A", name="string", city="string")).encode(
        {"name": "Oslo", "city": "ada"}
    )
    table.produce({"key": b"a", "value": value})
    table.turn_on("key")
    table.wait_complete()
    wait_names(table, "Oslo")

    with SchemaRegistry(free_port()) as restored:
        right = restored.avro("orders", avro_record("A", city="string", name="string"))
        assert right.encode({"name": "ada", "city": "Oslo"}) == value
        table.history.restart(**restored.settings)
        table.history.ctl("lake", "decode", "orders", "--replace")
        wait_names(table, "ada")


def test_a_table_that_cannot_be_built_again_says_so(make_broker, bucket, registry):
    table = start_latest(make_broker, bucket, **registry.settings, **SHORT_GRACE)
    table.push(registry.avro("orders", avro_record("A", name="string")).encode({"name": "ada"}), LOST)
    table.push({"name": "eve"}, partition="eve")
    table.turn_on(["/name"])
    table.wait_complete()
    erase(table.broker, "eve")
    wait_erasure(table.broker, "eve")
    table.wait_complete()

    import_schema(registry)
    table.history.restart()
    table.history.ctl("lake", "decode", "orders")
    held = wait_latest(table.broker, "orders", phase="waiting", healthy=False)
    assert "has decoded older messages, and a rebuild could bring back" in held["reason"]

    table.history.ctl("lake", "latest", "orders", "--rebuild", "--force")
    wait_names(table, "ada", "bob")
    wait_latest(table.broker, "orders", phase="current", healthy=True)
