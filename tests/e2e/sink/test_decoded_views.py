"""Decoded values in responses and in queenctl, suggested columns, and the latest table of such values."""

import contextlib
import decimal

import pytest

from cluster import Cluster
from ctl_runner import Ctl
from iceberg_readers import ICEBERG, DuckDb, wait_committed
from kafka_support import Kafka, bootstrap_of, kafka_env
from latest_status import turn_on_latest, wait_latest
from proxy import start_proxy
from queue_ops import b64, configure
from schema_registry import avro_record
from tenant_sinks import NODE_SETTINGS, sink_body
from waiting import wait_until

pytestmark = pytest.mark.xdist_group("readers")

NO_WINDOW = {**ICEBERG, "QUEEN_S3_MAX_WINDOW_MS": "600000"}
MAINTAINED = {**ICEBERG, "QUEEN_S3_MAINTENANCE": "true"}
ADA, BOB = {"name": "ada", "total": 2**53 + 1}, {"name": "bob", "total": 5}
UNKNOWN_ID = b"\0\0\0\x7f\0\0"
SEARCH = "/api/v1/resources/queues/orders/search"


ORDER = avro_record("Order", name="string", total="long")


def push_encoded(client, *values: bytes, queue: str = "orders", **fields) -> None:
    client.push([{"queue": queue, "payloadBase64": b64(value), **fields} for value in values])


def shown(rows: list[dict]) -> list:
    return [row.get("decoded", row.get("decodeError")) for row in rows]


def browse(client, queue: str = "orders") -> list[dict]:
    return client.get("/api/v1/messages", queue=queue).json()["messages"][::-1]


def fetch(node, **options) -> list[dict]:
    return node.post("/api/v1/fetch", {"entries": [{"queue": "orders", "offset": 0}], **options}).json()["entries"][0][
        "records"
    ]


def latest_rows(node, key: str, columns: str) -> list[tuple]:
    turn_on_latest(node, "orders", key)
    wait_latest(node, "orders", phase="current")
    return sorted(
        DuckDb(node.url(""), node.settings).connection.sql(f"SELECT {columns} FROM lake.latest.orders").fetchall()
    )


def test_every_view_decodes_before_the_first_window_and_none_waits_for_the_registry(make_broker, bucket, registry):
    node = make_broker(
        **bucket.settings("*", **NO_WINDOW),
        **registry.settings,
        QUEEN_S3_DECODE_QUEUES="orders",
        QUEEN_ENCRYPTION_KEY="a1" * 32,
    ).start()
    configure(node, "orders", encryptionEnabled=True)
    encode = registry.avro("orders", ORDER).encode
    values = [encode(ADA), encode(BOB), encode(BOB)[:-2], UNKNOWN_ID, b"\xff"]
    expected = [ADA, BOB, "damaged", "unknown_schema", None]
    registry.answering.clear()
    push_encoded(node, *values)
    push_encoded(node, values[0], queue="other")
    assert shown(browse(node)) == ["unknown_schema"] * 4 + [None]
    registry.answering.set()

    listed = wait_until(lambda: browse(node), lambda rows: shown(rows) == expected)
    assert [(row["payload"], row["payloadBase64"], row["isEncrypted"]) for row in listed] == [
        (None, b64(value), True) for value in values
    ]
    assert node.get("/api/v1/messages/{partitionId}/{transactionId}".format(**listed[0])).json()["decoded"] == ADA
    assert shown(fetch(node, decode=True)) == expected
    found = node.get(SEARCH, pointer="/total", value=ADA["total"]).json()
    assert shown(found["messages"]) == [ADA]

    popped = node.pop("orders", batch=5)
    assert not any(shown(fetch(node) + popped["messages"] + browse(node, "other")))
    node.ack_all(popped, status="dlq")
    assert shown(sorted(node.get("/api/v1/dlq").json()["messages"], key=lambda row: row["offset"])) == expected


def test_queenctl_waits_for_a_new_schema(make_broker, bucket, registry):
    node = make_broker(**bucket.settings("orders", **NO_WINDOW), **registry.settings).start()
    ctl, value = Ctl(node.url("")), registry.avro("orders", ORDER).encode(ADA)
    push_encoded(node, value)
    assert [(line["data"], line["payloadBase64"], line["decoded"]) for line in ctl.lines("tail", "orders")] == [
        (None, b64(value), ADA)
    ]
    push_encoded(node, registry.json_schema("json", {"title": "Order", "type": "object"}).encode(BOB))
    assert "bob" in ctl("messages", "search", "orders", "--field", "/total=5", "-o", "table").stdout
    push_encoded(node, registry.avro("cities", avro_record("Place", city="string")).encode({"city": "Oslo"}))
    assert [column["name"] for column in ctl.json("lake", "suggest-columns", "orders")["suggested"]] == [
        "city",
        "name",
        "total",
    ]
    assert ctl.lines("tail", "orders", "--payloads") == [ADA, BOB, {"city": "Oslo"}]


@pytest.mark.full
def test_queenctl_reports_a_schema_that_never_arrives(make_broker, bucket, registry):
    node = make_broker(**bucket.settings("orders", **NO_WINDOW), **registry.settings).start()
    ctl = Ctl(node.url(""))
    push_encoded(node, UNKNOWN_ID, UNKNOWN_ID)
    assert shown(ctl.lines("tail", "orders")) == ["unknown_schema"] * 2
    assert "2 values could not be decoded" in ctl.error("messages", "search", "orders", "--field", "/total", status=2)
    assert "has not supplied 1" in ctl.error("lake", "suggest-columns", "orders", "--apply", status=2)


@pytest.mark.full
def test_values_that_expand_fill_a_response_only_to_its_limit(make_broker, bucket, registry):
    node = make_broker(**bucket.settings("orders", **NO_WINDOW), **registry.settings).start()
    ctl, item = Ctl(node.url("")), {"x" * 200: True}
    encode = registry.avro("orders", {"type": "array", "items": avro_record("Item", **{"x" * 200: "boolean"})}).encode
    large = [item] * 4000  # 4 kB of Avro, and 840 kB of JSON
    push_encoded(node, *[encode(large)] * 24)
    assert ctl.lines("tail", "orders", "--from", "beginning", "--payloads") == [large] * 24
    assert len(ctl.json("messages", "search", "orders", "--field", "/0")["messages"]) == 24
    for rows in (fetch(node, decode=True), node.get(SEARCH, pointer="/0").json()["messages"]):
        assert 1 <= shown(rows).count(large) == len(rows) <= 10
    push_encoded(node, encode(large * 2))
    page = shown(browse(node))
    assert page[:14] == ["page_full"] * 14
    assert page[-2:] == [large, "too_large"]


@pytest.mark.full
def test_every_node_decodes_with_stored_schemas_while_the_registry_is_down(work, bucket, registry):
    with contextlib.closing(Cluster(work, **bucket.settings("orders", **ICEBERG), **registry.settings)) as cluster:
        leader = cluster.start().leader()
        push_encoded(leader, registry.avro("orders", ORDER).encode(ADA))
        wait_committed(leader, "orders", 1)
        registry.stop()
        assert [shown(browse(node)) for node in cluster] == [[ADA]] * 3


@pytest.mark.full
def test_a_tenant_does_not_get_the_schemas_of_another(make_broker, bucket, registry):
    proxy = start_proxy(make_broker(**NODE_SETTINGS))
    acme, neighbour = proxy.provision("acme"), proxy.provision("neighbour")
    registry.login = ("acme", "secret")
    for tenant, password in [(acme, "secret"), (neighbour, "guess")]:
        proxy.cp_ok(
            "PUT",
            f"/clusters/{tenant.slug}/s3",
            sink_body(
                bucket,
                queues="orders",
                format="parquet",
                registryUrl=registry.url,
                registryUser="acme",
                registryPassword=password,
            ),
        )
        push_encoded(tenant, registry.avro("orders", ORDER).encode(ADA))
    wait_committed(acme, "orders", 1)
    assert shown(browse(acme)) == [ADA]
    assert wait_until(lambda: shown(browse(neighbour)), any) == ["unknown_schema"]
    assert neighbour.get("/api/v1/lake/queues/orders/suggested-columns").json()["suggested"] == []


@pytest.mark.full
def test_suggested_columns_are_appended_and_fit_the_values(make_broker, bucket, registry):
    node = make_broker(**bucket.settings("orders", **ICEBERG), **registry.settings).start()
    ctl, price = Ctl(node.url("")), decimal.Decimal("12.50")
    money = {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2}
    value = registry.avro("orders", avro_record("Order", name="string", price=money)).encode(
        {"name": "ada", "price": price}
    )
    items = [
        {"queue": "orders", "payloadBase64": b64(value)},
        {
            "queue": "orders",
            "payload": {"ts": "2026-03-29T01:30:00Z", "address": {"zip-code": 150}, "tags": ["a"], "id": 7},
        },
    ]
    ctl("lake", "suggest-columns", "orders", status=4)
    assert "does not mirror" in ctl.error("lake", "suggest-columns", "other")
    ctl("lake", "add-column", "orders", "id", "/id", "string")
    ctl("lake", "alter-column", "orders", "id", "--name", "Name")
    node.push(items)
    wait_committed(node, "orders", 2)

    suggested = [
        ["name_2", "/name", "string"],
        ["price", "/price", "decimal(9,2)"],
        ["ts_2", "/ts", "timestamp"],
        ["address_zip_code", "/address/zip-code", "long"],
    ]
    assert [row[:3] for row in ctl.table("lake", "suggest-columns", "orders")[1:]] == suggested
    assert [row[:3] for row in ctl.table("lake", "suggest-columns", "orders", "--apply")[1:]] == [
        ["Name", "/id", "string"],
        *suggested,
    ]
    ctl("lake", "suggest-columns", "orders", "--apply", status=4)
    node.push(items)
    wait_committed(node, "orders", 4)
    rows = DuckDb(node.url(""), node.settings).rows("orders", ["offset", "name_2", "price", "address_zip_code"])
    assert rows[2:] == [(2, "ada", price, None), (3, None, None, 150)]
    assert not any(ctl.json("lake", "columns", "orders")["misfits"].values())


@pytest.mark.sample(1)
@pytest.mark.parametrize("partitioning", ["number", "key"])
def test_the_latest_state_of_each_key(make_broker, bucket, registry, partitioning):
    node = make_broker(**bucket.settings("orders", **MAINTAINED), **registry.settings, **kafka_env()).start()
    kafka, (ada, bob) = Kafka(bootstrap_of(node)), map(registry.avro("orders", ORDER).encode, (ADA, BOB))
    changes = {
        "updated": [ada, bob],
        "deleted": [ada, None],
        "revived": [bob, None, ada],
        "undecodable": [ada, UNKNOWN_ID],
        "moved": [ada],
        None: [ada],
    }
    records = [{"key": key, "value": value, "partition": 0} for key, values in changes.items() for value in values]
    kafka.produce(kafka.topic(2, {"queen.partitioning": partitioning}, "orders"), records)
    kafka.produce("orders", [{"key": "moved", "value": bob, "partition": 1}])  # a lower offset in a numbered topic
    wait_committed(node, "orders", len(records) + 1)
    state = latest_rows(node, "key", "decode(_key), payload->>'name'")
    assert state == [("moved", "bob"), ("revived", "ada"), ("undecodable", None), ("updated", "bob")]


def test_the_latest_state_of_each_partition(make_broker, bucket):
    node = make_broker(**bucket.settings("orders", **MAINTAINED)).start()
    changes = {"updated": [1, 2], "deleted": [3, None], "recreated": [4, 5]}
    node.push(
        [
            {"queue": "orders", "partition": name, "payload": value}
            for name, values in changes.items()
            for value in values
        ]
    )
    wait_committed(node, "orders", 6)
    assert node.session.delete(node.url("/api/v1/resources/queues/orders/partitions/recreated?force=true")).ok
    node.push([{"queue": "orders", "partition": "recreated", "payload": 6}])
    wait_committed(node, "orders", 7)
    state = latest_rows(node, "partition", "partition, payload")
    assert state == [("recreated", "6"), ("updated", "2")]
