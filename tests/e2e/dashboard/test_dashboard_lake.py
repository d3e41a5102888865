"""The dashboard of a node whose lake is maintained."""

import re

import pytest
from playwright.sync_api import expect

import lake_query
import shop
from erasures import erase
from iceberg_readers import ICEBERG, wait_committed
from kafka_support import Kafka, bootstrap_of, kafka_env
from latest_status import latest_of, wait_latest
from sink_status import lake_queue_status
from test_decoded_views import ADA, ORDER, UNKNOWN_ID, push_encoded
from waiting import wait_until

pytestmark = [pytest.mark.xdist_group("dashboard"), pytest.mark.long]

MAINTAINED = {
    **ICEBERG,
    "QUEEN_S3_MAINTENANCE": "true",
    "QUEEN_S3_MAINTENANCE_INTERVAL_MS": "200",
    "QUEEN_S3_SNAPSHOT_DAYS": "0",
    "QUEEN_S3_DELETE_GRACE_MS": "500",
    "QUEEN_S3_REDO_WAIT_MS": "500",
    "QUEEN_S3_LEASE_TTL_MS": "15000",
}
NAME = {"Type_the_name_to_confirm": "orders"}


@pytest.fixture
def node(make_broker, bucket):
    return make_broker(**bucket.settings("orders", **MAINTAINED)).start()


def wait_for_table(node, **contents) -> None:
    wait_until(
        lambda: lake_queue_status(node)["contents"] or {}, lambda now: contents.items() <= now.items(), interval=0.1
    )


def test_a_partition_is_erased_and_the_lake_page_shows_the_table(visit, node):
    columns = [
        {"name": "total", "pointer": "/total", "type": "decimal(9,2)"},
        {"name": "code", "pointer": "/currency", "type": "long"},
    ]
    assert node.session.put(node.url("/api/v1/lake/queues/orders/columns"), json={"columns": columns}).ok
    shop.push_orders(node, "orders", 12, partitions=3)
    wait_for_table(node, rows=12)
    tab = visit(node.url("/")).open("partition", queue="orders", partition="customer-1")
    tab.act("Erase", "Erasing customer-1", Type_the_name_to_confirm="customer-1")
    expect(tab.card("Erasure")).to_contain_text(
        re.compile(r"Completed.*4 messages.*4 rows removed from 1 file.*What remains.*ackups", re.S)
    )
    assert tab.accessibility_findings() == tab.cut_off_on_a_phone() == []

    expect(tab.open("lake", queue="orders").main).to_contain_text(re.compile(r"Rows\s*8\s*Files\s*1"))
    expect(tab.row("/currency").get_by_role("cell")).to_have_text(["code", "long", "Declaration", "/currency", "8"])
    expect(tab.row("customer-1")).to_contain_text("Completed")
    expect(tab.card("Windows")).to_contain_text("erase")
    assert tab.accessibility_findings() == tab.cut_off_on_a_phone() == []


@pytest.mark.full
def test_a_table_is_configured_repaired_and_dropped(visit, node, bucket):
    for rows in (4, 8):
        shop.push_orders(node, "orders", 4)
        wait_for_table(node, rows=rows)
    tab = visit(node.url("/")).open("queues", queue="orders", tab="options")
    tab.main.get_by_label("readBeyondRetention").select_option("On")
    tab.act("Save", "Saved")
    expect(tab.main.get_by_label("retentionSinkHold", exact=True)).to_have_value("default")

    tab.open("lake", queue="orders").act("Set retention", "Set the retention", Days="30", **NAME)
    assert lake_queue_status(node)["retentionSeconds"] == 30 * 86_400
    tab.act("Compact", "Compacting")

    lost = wait_until(
        lambda: [key for key in bucket.keys("") if key.endswith(".parquet")], lambda keys: len(keys) == 2
    )[0]
    bucket.client.delete_object(Bucket=bucket.name, Key=lost)
    expect(tab.card("Maintenance")).to_contain_text(lost)
    assert tab.cut_off_on_a_phone() == []
    tab.act("Repair", "Repairing", **NAME)
    wait_for_table(node, rows=4, missingFiles=[])

    assert node.session.delete(node.url("/api/v1/resources/queues/orders")).ok
    tab.act("Drop table", "Dropping", **NAME)
    wait_until(lambda: node.get("/iceberg/v1/namespaces/queen/tables/orders").status_code == 404, interval=0.2)


@pytest.mark.full
def test_skipped_records_are_shown_until_they_are_acknowledged(visit, make_broker, bucket):
    node = make_broker(**bucket.settings("orders", QUEEN_S3_START="latest"))
    shop.push_orders(node.start(QUEEN_S3_EMBEDDED="false"), "orders", 12, partitions=3)
    node.terminate()
    tab = visit(node.start().url("/")).open("lake", queue="orders")
    expect(tab.main).to_contain_text(re.compile(r"The lake lacks 12 records.*QUEEN_S3_START=new", re.S))
    tab.act("Acknowledge loss", "Acknowledged the loss of orders")
    expect(tab.main).not_to_contain_text("The lake lacks")


@pytest.mark.full
def test_a_partition_of_a_numbered_topic_is_erased_only_after_a_second_confirmation(visit, make_broker):
    node = make_broker(**kafka_env()).start()
    kafka = Kafka(bootstrap_of(node))
    kafka.produce(kafka.topic(name="orders"), [{"key": "customer-1", "value": "1"}])
    tab = visit(node.url("/")).open("partition", queue="orders", partition="0")
    tab.expected_fault = "status of 409"
    tab.button("Erase").click()
    tab.fill(Type_the_name_to_confirm="0").page.get_by_role("dialog").get_by_role("button", name="Erase").click()
    tab.page.get_by_label("Erase the whole partition").check()
    tab.confirm("Erase", "Erasing 0")
    expect(tab.card("Erasure")).to_contain_text("1 message")


@pytest.mark.full
def test_the_query_for_a_directory_runs_as_it_is_shown(visit, make_broker, work):
    node = make_broker(QUEEN_LAKE_DIR=str(work / "lake")).start()
    shop.push_orders(node, "orders", 4)
    node.wait_sink("orders", lambda row: row["records"] == 4)
    tab = visit(node.url("/")).open("lake")
    expect(tab.card("Bucket")).to_contain_text(re.compile(rf"Location\s*{work}/lake/queen\s*Files"))
    query = tab.open("lake", queue="orders").card("Query").locator("pre").first.text_content()
    assert "SECRET" not in query
    assert len(lake_query.with_extensions().sql(query)) == 4


@pytest.fixture
def node_with_moves(make_broker, work):
    """Ada has moved, and Bob is deleted."""
    waits = {f"QUEEN_S3_{name}_MS": "200" for name in ("MAX_WINDOW", "MAINTENANCE_INTERVAL")}
    node = make_broker(QUEEN_LAKE_DIR=str(work / "lake"), **waits).start()
    changes = [("ada", {"city": "Oslo"}), ("bob", {"city": "Rome"}), ("ada", {"city": "Lima"}), ("bob", None)]
    node.push([{"queue": "orders", "partition": name, "payload": payload} for name, payload in changes])
    return node


def test_a_latest_table_is_turned_on_queried_and_turned_off(visit, node_with_moves):
    tab = visit(node_with_moves.url("/")).open("lake", queue="orders")
    card = tab.card("Latest table")

    tab.act("Turn on", "Building the latest table")
    expect(card).to_contain_text(re.compile(r"Current.*partition.*Complete through.*Rows\s*1 in.*interval\s*1 s", re.S))
    rows = lake_query.with_extensions().sql(card.locator("pre").text_content())
    assert rows.project("partition, city").fetchall() == [("ada", "Lima")]
    assert tab.accessibility_findings() == tab.cut_off_on_a_phone() == []

    tab.act("Turn off", "Turned off", **NAME)
    expect(card).to_contain_text("Off.")


@pytest.mark.full
def test_a_rebuild_that_could_bring_back_an_erased_row_needs_a_second_confirmation(visit, node_with_moves):
    node = node_with_moves
    tab = visit(node.url("/")).open("lake", queue="orders")
    tab.button("Turn on").click()
    tab.dialog.get_by_label("Key").select_option("pointers")
    tab.fill(JSON_pointers="/city\n").confirm("Turn on", "Building")
    expect(tab.card("Latest table")).to_contain_text(re.compile(r"1 message without the key.*/city.*Rows\s*3 in", re.S))

    erase(node, "ada")
    before = wait_latest(node, "orders", rows=1)["metadata"]
    tab.expected_fault = "status of 409"
    tab.button("Rebuild").click()
    tab.fill(**NAME).button("Rebuild", tab.dialog).click()
    expect(tab.dialog).to_contain_text("could bring back an older row")
    tab.dialog.get_by_label("Rebuild it anyway").check()
    tab.confirm("Rebuild", "Rebuilding")

    wait_until(lambda: latest_of(node, "orders")["metadata"] != before)
    expect(tab.open("lake").row("orders")).to_contain_text("Current")


@pytest.fixture
def repairing_node(make_broker, work):
    """Its table has nested automatic columns, and a successor that waits, because maintenance is off."""
    settings = {"QUEEN_S3_MAINTENANCE": "false", "QUEEN_S3_MAX_WINDOW_MS": "200"}
    node = make_broker(QUEEN_LAKE_DIR=str(work / "lake"), **settings).start()
    orders = [
        {"total": 1, "group": {"city": "Oslo"}, "items": [{"quantity": 2}]},
        {"total": 9.5, "group": {"city": "Rome"}, "items": [{"quantity": "many"}]},
    ]
    for rows, order in enumerate(orders, 1):
        node.push([{"queue": "orders", "partition": "ada", "payload": order}])
        wait_committed(node, "orders", rows)
    return node


def test_automatic_columns_are_shown_as_a_tree(visit, repairing_node):
    tab = visit(repairing_node.url("/")).open("lake", queue="orders")
    card = tab.card("Typed columns")

    expect(card).to_contain_text(re.compile(r"Mode\s*Automatic"))
    rows = [
        ["total", "long", "Values", "/total", "1"],
        ["group", "struct", "Values", "/group", "0"],
        ["group.city", "string", "Values", "/group/city", "0"],
        ["items", "list", "Values", "/items", "0"],
        ["items.element", "struct", "Values", "/items/*", "0"],
        ["items.element.quantity", "long", "Values", "/items/*/quantity", "1"],
        ["items.element.quantity__text", "string", "Values", "/items/*/quantity", "0"],
        ["total__double", "double Will replace total", "Values", "/total", "0"],
    ]
    expect(card.get_by_role("cell")).to_have_text([cell for row in rows for cell in row])

    total, group, city, items, element, quantity, *_ = (
        name.bounding_box()["x"] for name in card.locator(".name").all()
    )
    assert total == group == items < city == element < quantity
    assert tab.accessibility_findings() == tab.cut_off_on_a_phone() == []


@pytest.mark.full
def test_the_query_reads_automatic_columns_and_their_successors(visit, repairing_node):
    query = visit(repairing_node.url("/")).open("lake", queue="orders").card("Query").locator("pre").first
    expect(query).to_contain_text("SELECT *")

    rows = lake_query.with_extensions().sql(query.text_content()).order("ts").project("total__long, total__double")
    assert rows.fetchall() == [(1, None), (None, 9.5)]


@pytest.mark.full
def test_avro_values_are_shown_and_found_and_become_columns(visit, make_broker, bucket, registry):
    node = make_broker(**bucket.settings("orders", **ICEBERG), **registry.settings).start()
    tab = visit(node.url("/")).open("lake", queue="orders")
    push_encoded(node, registry.avro("orders", ORDER).encode(ADA), UNKNOWN_ID, key="ada")
    wait_committed(node, "orders", 2)

    tab.button("Add columns").click()
    tab.dialog.get_by_label("/name").uncheck()
    expect(tab.dialog).to_contain_text("has not supplied 1 schema")
    assert tab.accessibility_findings() == tab.cut_off_on_a_phone() == []
    tab.confirm("Add columns", "Added 1 column")
    expect(tab.card("Typed columns").get_by_role("cell")).to_have_text(["total", "long", "Declaration", "/total", "0"])

    tab.open("queues", queue="orders", tab="search", pointer="/name", value="ada")
    expect(tab.main).to_contain_text(re.compile(f"1 value could not be decoded.*1 found.*{ADA['total']}", re.S))
    tab.open("queues", queue="orders", tab="messages").row("(binary, 6 B)").get_by_role("button").click()
    expect(tab.dialog).to_contain_text("has not supplied its schema")
    tab.page.keyboard.press("Escape")
    node.ack_all(node.pop("orders", batch=1), status="dlq")
    tab.open("dead-letters", queue="orders").card("Messages").get_by_role("cell").get_by_role("button").click()
    expect(tab.dialog.locator("pre")).to_contain_text([f'"total": {ADA["total"]}', "06 61 64 61"])
