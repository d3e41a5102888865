"""A sink that decodes: crashes, a failing registry, bad values, tenants, and the other features of the lake."""

import base64
import contextlib
import hashlib
import json
import random
import signal

import pytest

import history
from certificates import Authority
from cluster import Cluster
from erasures import erase, files_of, marker_of, wait_erasure
from iceberg_readers import DuckDb, PyIceberg, wait_committed
from kafka_support import Kafka, bootstrap_of, kafka_env
from ports import free_port
from proxy import start_proxy
from queue_ops import configure
from schema_registry import SchemaRegistry, avro_record
from tenant_sinks import ENCRYPTION_KEY, NODE_SETTINGS, sink_body, wait_sink
from test_erasure import objects_of, rows, wait_rows
from test_lake_maintenance import MAINTAINED, PLAIN, ROUTES, data_files, findings, run_ctl_example, wait_table
from test_lake_verify import ctl
from waiting import wait_until

pytestmark = pytest.mark.xdist_group("readers")

LOGIN = ("lake", "the p@ssword: of/the+registry")
PROTO = {"order.proto": 'syntax = "proto3"; message Order { string name = 1; map<string, int32> counts = 2; }'}
COUNTS = {key: n + 1 for n, key in enumerate("qwertyuiop")}


def order(registry, name: str, version: int = 1) -> bytes:
    """Each version is another Avro schema."""
    schema = avro_record(f"Order{version}", name="string", counts={"type": "map", "values": "int"})
    return registry.avro("orders", schema).encode({"name": name, "counts": COUNTS})


def proto_order(registry, name: str) -> bytes:
    protobuf = registry.protobuf("proto", PROTO, "Order")
    return protobuf.encode(protobuf.message(name=name, counts=COUNTS))


def push_serialized(node, *values: bytes, partition: str = "p", queue: str = "orders") -> None:
    node.push(
        [
            {"queue": queue, "partition": partition, "payloadBase64": base64.b64encode(value).decode()}
            for value in values
        ]
    )


def names(node, reader=None, queue: str = "orders") -> list[str | None]:
    """The name in each row's payload."""
    found = (reader or PyIceberg(node.url(""), node.settings)).rows(queue, ["partition", "offset", "payload"])
    return [payload and json.loads(payload)["name"] for *_, payload in found]


def add_name_column(node) -> None:
    wait_until(
        lambda: (
            node.session.put(
                node.url(f"{ROUTES}/columns"),
                json={"columns": [{"name": "name", "pointer": "/name", "type": "string"}]},
            ).ok
        )
    )


def wait_healthy(node, healthy: bool) -> None:
    wait_until(
        lambda: node.get("/status").json()["s3"]["sinks"][0]["health"]["ok"] == healthy,
        interval=0.1,
        explain=node.log_tail,
    )


def wait_cause(node, cause: str) -> dict:
    return node.wait_sink("orders", lambda row: cause in str(row["lastError"]))


@pytest.fixture
def start(make_broker, bucket, registry):
    """Starts a broker that decodes the queue `orders`."""
    return lambda **more: make_broker(
        **kafka_env(), **{**bucket.settings("orders", **PLAIN), **registry.settings, **more}
    ).start()


@pytest.mark.sample(1)
@pytest.mark.parametrize("registry_is", ["ahead", "unset", "stopped"])
def test_a_redo_writes_the_same_bytes_without_the_registry(start, bucket, registry, registry_is):
    def hashes() -> dict[str, str]:
        return {key: hashlib.sha256(bucket.get(key)).hexdigest() for key in data_files(bucket)}

    broker = start()
    add_name_column(broker)
    broker.terminate()
    values = [order(registry, "ada"), proto_order(registry, "bob")]
    values.append(b"\0\0\0\0\3" + values[0][5:])
    push_serialized(broker.start(QUEEN_S3_EMBEDDED="false"), *values)
    broker.terminate()
    assert broker.spawn(QUEEN_S3_CRASH_AT="mid_upload").wait_exit() == -signal.SIGABRT
    first = hashes()
    [key] = first
    bucket.client.delete_object(Bucket=bucket.name, Key=key)  # only the intent is left

    assert order(registry, "ada", version=2) == values[2]
    registry.requests.clear()
    if registry_is == "stopped":
        registry.stop()
    if registry_is == "unset":
        del broker.settings["QUEEN_S3_REGISTRY_URL"]
    wait_committed(broker.start(), "orders", 3)
    assert hashes() == first
    assert registry.requests == []
    assert names(broker) == ["ada", "bob", None]
    assert findings(bucket) == []


@pytest.mark.full
def test_another_node_redoes_a_window_and_decodes_with_the_replicated_schemas(work, bucket, registry):
    with contextlib.closing(Cluster(work, **bucket.settings("orders", **PLAIN), **registry.settings)) as cluster:
        cluster[1].settings["QUEEN_S3_CRASH_AT"] = "after_intent"
        for node in (cluster[2], cluster[3]):
            node.settings["QUEEN_S3_EMBEDDED"] = "false"
        values = order(registry, "ada"), proto_order(registry, "bob")
        registry.answering.clear()  # so that the push returns before the crash
        push_serialized(cluster.start()[2], *values)
        registry.answering.set()
        assert cluster[1].wait_exit() == -signal.SIGABRT
        assert data_files(bucket) == []
        registry.stop()
        for node in (cluster[2], cluster[3]):
            node.restart(QUEEN_S3_EMBEDDED="true")
        wait_committed(cluster[2], "orders", 2)
        del cluster[1].settings["QUEEN_S3_CRASH_AT"]
        cluster[1].start()
        cluster.leader().kill9()
        push_serialized(cluster.leader(), *values)
        for node in cluster.running():
            wait_committed(node, "orders", 4)
            assert names(node) == ["ada", "bob"] * 2
        assert findings(bucket) == []


@pytest.mark.full
def test_bad_values_are_counted_and_never_stop_the_queue(start, registry):
    broker, rng = start(), random.Random(70)
    good = [
        order(registry, "ada"),
        proto_order(registry, "bob"),
        registry.json_schema("json", {"title": "Order"}).encode({"name": "eve"}),
    ]
    # An array of 2^40 nulls.
    nulls = registry.avro("nulls", {"type": "array", "items": "null"}).encode([])[:5] + b"\x80\x80\x80\x80\x80\x40\0"
    deep = (
        registry.avro("deep", avro_record("Link", next=["null", "Link"])).encode({"next": None})[:5]
        + b"\2" * 100_000
        + b"\0"
    )
    unusable = (
        registry.client.register_schema("unusable", registry.schema("PROTOBUF", "message {", {})).to_bytes(5) + b"\0"
    )
    bad = [
        b"",
        b"\0",
        nulls,
        deep,
        unusable,
        good[1][:5] + b"\2\x7e",
        *(value[:-1] for value in good),
        *(value + b"\xff" for value in good),
        *(value.replace(name, b"\xff\xfe\xfd") for value, name in zip(good, (b"ada", b"bob", b"eve"))),
        *(prefix + rng.randbytes(20) for prefix in (b"", b"\0") for _ in range(1000)),
    ]
    values, kafka = [*bad, None, b'{"name":"plain"}', *good], Kafka(bootstrap_of(broker))
    kafka.produce(kafka.topic(name="orders"), [{"key": "k", "value": value} for value in values], {"linger.ms": 1000})
    windows = wait_committed(broker, "orders", len(values))

    assert names(broker) == [None] * (len(bad) + 1) + ["plain", "ada", "bob", "eve"]
    assert [value for _, value in rows(broker, "offset", "_value")] == [*bad, None, None, *good]
    broker.wait_sink("orders", lambda row: row["undecoded"] == len(bad))
    [counter] = [
        line
        for line in broker.get("/metrics/prometheus").text.splitlines()
        if line.startswith("queen_s3_undecoded_values_total")
    ]
    assert counter.endswith(f" {len(bad)}")
    assert len(registry.requests) <= 48 * (windows + 1) + 5 * windows + 5
    wait_healthy(broker, True)


@pytest.mark.full
@pytest.mark.long
def test_an_unavailable_registry_holds_the_window_and_no_producer(start, registry):
    broker = start(QUEEN_S3_QUEUES="orders,known")
    push_serialized(broker, order(registry, "known"), queue="known")
    wait_committed(broker, "known", 1)
    registry.stop()
    push_serialized(broker, order(registry, "ada", version=2))
    wait_cause(broker, "cannot reach the schema registry")
    wait_healthy(broker, False)
    registry.fault = (500, b"")
    registry.start()
    for status, body in [(500, b'{"error_code":50001}'), (404, b"<html>"), (302, b""), (200, b"[" * 10_000_000)]:
        registry.fault = (status, body)
        wait_cause(broker, f"HTTP {status}")
    registry.answering.clear()
    push_serialized(broker, order(registry, "bob", version=2))
    push_serialized(broker, order(registry, "known"), queue="known")
    wait_committed(broker, "known", 2)
    assert wait_cause(broker, "cannot reach")["records"] == 0
    assert broker.terminate() == 0

    wait_healthy(broker.start(), False)
    registry.fault = None
    registry.answering.set()
    wait_committed(broker, "orders", 2)
    wait_healthy(broker, True)
    assert names(broker) == ["ada", "bob"]
    assert names(broker, queue="known") == ["known"] * 2


@pytest.mark.full
def test_a_registry_that_is_still_loading_its_schemas_leaves_no_null_payload(start, registry):
    broker = start()
    registry.fault = (404, b'{"error_code":40403,"message":"Schema not found"}')
    push_serialized(broker, order(registry, "ada"))
    wait_until(lambda: "waiting_for_unknown_schema" in broker.log(), explain=broker.log_tail)
    registry.fault = None
    wait_committed(broker, "orders", 1)
    assert names(broker) == ["ada"]


@pytest.mark.full
def test_an_id_that_the_registry_gives_to_another_schema_holds_the_queue(start, registry):
    broker = start()
    value = registry.avro("orders", avro_record("Order", name="string", cents="long")).encode({"name": "a", "cents": 7})
    push_serialized(broker, value)
    wait_committed(broker, "orders", 1)

    other = avro_record("Stock", sku="string", stock="long")
    registry.fault = (200, json.dumps({"schema": json.dumps(other)}).encode())
    push_serialized(broker, value)
    wait_cause(broker, "has changed in the schema registry")
    wait_healthy(broker, False)
    assert names(broker) == ["a"]

    registry.fault = None
    wait_committed(broker, "orders", 2)
    wait_healthy(broker, True)
    assert names(broker) == ["a", "a"]


@pytest.mark.full
def test_only_the_chosen_queues_are_decoded_with_a_password_and_a_ca_from_files(start, work):
    with SchemaRegistry(free_port(), LOGIN, Authority(work / "ca").issue()) as registry:
        (work / "password").write_text(LOGIN[1] + "\n")
        broker = start(
            **registry.settings,
            QUEEN_S3_QUEUES="*",
            QUEEN_S3_DECODE_QUEUES="orders",
            QUEEN_S3_REGISTRY_USER=LOGIN[0],
            QUEEN_S3_REGISTRY_PASSWORD_FILE=str(work / "password"),
            QUEEN_S3_REGISTRY_CA_FILE=str(registry.tls.ca_file),
        )
        for queue, name in (("orders", "ada"), ("images", None)):
            push_serialized(broker, order(registry, "ada"), queue=queue)
            wait_committed(broker, queue, 1)
            assert names(broker, queue=queue) == [name]
        assert LOGIN[1] not in broker.log() + broker.get("/status").text + broker.get("/api/v1/lake").text


@pytest.mark.full
@pytest.mark.long
def test_each_tenant_has_its_own_registry_and_its_password_is_sealed(make_broker, bucket, registry, work):
    def put(slug: str, **fields):
        return proxy.cp(
            "PUT",
            f"/clusters/{slug}/s3",
            sink_body(bucket, queues="orders", format="parquet", table="iceberg", prefix=slug, **fields),
        )

    node = make_broker(**NODE_SETTINGS)
    proxy = start_proxy(node, QUEEN_PROXY_SHARED_HOSTS="127.0.0.1")
    acme, other = proxy.provision("acme"), proxy.provision("other")
    for url in (
        "http://169.254.169.254",
        "http://2852039166/x",
        "http://[::ffff:169.254.169.254]",
        "http://[fe80::1]",
        "file:///etc/passwd",
        "http://user:hidden@registry.example",
    ):
        refused = put("acme", registryUrl=url)
        assert refused.status_code == 400, url
        assert "registryUrl" in refused.text, url
        assert "hidden" not in refused.text, url

    with SchemaRegistry(free_port(), LOGIN, Authority(work / "ca").issue()) as private:
        fields = {"registryUrl": private.url, "registryUser": LOGIN[0], "registryCa": private.tls.ca_file.read_text()}
        values = order(private, "ada"), proto_order(registry, "bob")
        assert values[0][:5] == values[1][:5], "the same id"
        push_serialized(acme, values[0])
        push_serialized(other, values[1])
        assert put("other", registryUrl=registry.url).ok
        assert put("acme", registryUrl=private.url, registryUser=LOGIN[0], registryPassword=LOGIN[1]).ok
        wait_sink(node, "acme", lambda sink: "certificate" in str(sink["queues"]))
        assert private.requests == []
        assert put("acme", **fields, registryPassword="wrong").ok
        wait_sink(node, "acme", lambda sink: "HTTP 401" in str(sink["queues"]))
        stored = put("acme", **fields, registryPassword=LOGIN[1])
        wait_committed(acme, "orders", 1)

        assert "registryPassword is required" in put("acme", **{**fields, "registryUrl": registry.url}).text
        assert put("acme", **fields, targetMb=7).ok
        node.terminate()
        node.start()
        proxy.wait_ready()
        push_serialized(acme, order(private, "eve", version=2))
        for tenant, expected in ((acme, ["ada", "eve"]), (other, ["bob"])):
            wait_committed(tenant, "orders", len(expected))
            assert names(tenant, PyIceberg(tenant.url(""), bucket.settings(""), tenant.key)) == expected
    shown = [
        stored.text,
        proxy.cp("GET", "/clusters/acme/s3").text,
        acme.get("/api/v1/lake").text,
        node.get("/status").text,
        node.log(),
    ]
    assert LOGIN[1] not in "".join(shown)
    assert node.files_with(".", "registry_password_sealed")
    assert not node.files_with(".", LOGIN[1])


@pytest.mark.full
def test_a_fetch_beyond_retention_and_a_restore_return_the_original_bytes(start, make_broker, bucket, registry):
    broker = start(**history.HISTORY)
    kafka, values = (
        Kafka(bootstrap_of(broker)),
        [order(registry, "ada"), proto_order(registry, "bob"), b"\0\0\0\0\x63", None, b'{"name": "plain"}'],
    )
    kafka.topic(name="orders")
    history.configure_history(broker)
    for count, value in enumerate(values, 1):
        kafka.produce("orders", [{"key": "k", "value": value}])
        wait_rows(broker, count)
    fetched = broker.fetch_all("orders", "0")
    history.empty_the_log(broker)
    assert [one.value() for one in kafka.read("orders", 5)] == values
    run_ctl_example(broker, "lake", "compact")
    wait_table(broker, lambda queue: queue["contents"]["files"] <= 2)
    registry.stop()
    broker.terminate()  # forgets the files that it has read
    assert broker.start().fetch_all("orders", "0") == fetched
    assert [one.value() for one in kafka.read("orders", 5)] == values
    assert names(broker) == ["ada", "bob", None, None, "plain"]

    target = make_broker("target").start()
    restored = ctl(bucket, "restore", "orders", "--server", target.url(""))
    assert restored.returncode == 0, restored.stderr
    for again, original in zip(target.fetch_all("orders", "0"), fetched, strict=True):
        assert {**again, "ts": None} == {**original, "ts": None}


@pytest.mark.full
def test_compaction_fills_older_rows_and_keeps_decoded_ones_without_a_registry(make_broker, bucket, registry):
    broker = make_broker(**bucket.settings("orders", **MAINTAINED)).start()
    values = [order(registry, "ada"), proto_order(registry, "bob"), order(registry, "eve", version=2)]
    push_serialized(broker, *values[:2])
    wait_rows(broker, 2)
    assert names(broker) == [None, None]
    broker.terminate()
    push_serialized(broker.start(**registry.settings, QUEEN_S3_DELETE_GRACE_MS="600000"), values[2])
    wait_rows(broker, 3)
    run_ctl_example(broker, "lake", "compact")
    wait_until(lambda: names(broker), ["ada", "bob", "eve"].__eq__, interval=0.3, explain=broker.log_tail)
    assert findings(bucket, "--url", broker.url("")) == []

    broker.terminate()
    add_name_column(broker.start(QUEEN_S3_DELETE_GRACE_MS="600000"))
    push_serialized(broker, values[0])
    wait_rows(broker, 4)
    run_ctl_example(broker, "lake", "compact")
    expected = list(zip(range(4), ["ada", "bob", "eve", None], [*values, values[0]]))
    wait_until(lambda: rows(broker, "offset", "name", "_value"), expected.__eq__, interval=0.3, explain=broker.log_tail)
    assert names(broker, DuckDb(broker.url(""), broker.settings)) == ["ada", "bob", "eve", None]
    assert findings(bucket) == findings(bucket, "--url", broker.url("")) == []


@pytest.mark.full
@pytest.mark.parametrize("encrypted", [False, True])
def test_an_erasure_removes_the_decoded_copy_while_the_registry_is_down(start, bucket, registry, work, encrypted):
    broker = start(**MAINTAINED, QUEEN_ENCRYPTION_KEY=ENCRYPTION_KEY, QUEEN_RAFT_DURABLE_EVERY_MS="100")
    configure(broker, "orders", encryptionEnabled=encrypted)
    add_name_column(broker)
    avro, entities = registry.avro("orders", avro_record("Order", name="string")), ("cust-7", "cust-8")
    broker.push(
        [
            {
                "queue": "orders",
                "partition": one,
                "payloadBase64": base64.b64encode(avro.encode({"name": marker_of(one)})).decode(),
            }
            for one in entities
        ]
    )
    wait_rows(broker, 2)
    assert names(broker) == list(map(marker_of, entities))
    assert bool(files_of(broker, "cust-7")) != encrypted
    assert {key.rsplit(".")[-1] for key in objects_of(bucket, "cust-7", work)} >= {"parquet", "avro"}

    registry.stop()
    erase(broker, "cust-7")
    assert wait_erasure(broker, "cust-7")["lake"]["rows"] == 1
    assert objects_of(bucket, "cust-7", work) == files_of(broker, "cust-7") == []
    assert names(broker) == [marker_of("cust-8")]
    assert rows(broker, "name") == [(marker_of("cust-8"),)]
    assert findings(bucket, "--url", broker.url("")) == []


@pytest.mark.full
def test_windows_that_wait_for_the_registry_leave_the_memory_to_other_queues(start, registry):
    def reads() -> list[str]:
        return [
            line
            for line in broker.get("/metrics/prometheus").text.splitlines()
            if line.startswith("queen_s3_fetch_calls_total") and "avro" in line
        ]

    broker = start(QUEEN_S3_QUEUES="*", QUEEN_S3_MEMORY_MB="16", QUEEN_S3_EMBEDDED="false")
    value, queues = order(registry, "a" * 100_000), [f"avro{n}" for n in range(6)]
    for queue in queues * 6:
        push_serialized(broker, *[value] * 10, queue=queue)
    broker.push([{"queue": "orders", "payload": 1}])
    broker.terminate()
    registry.stop()
    broker.start(QUEEN_S3_EMBEDDED="true")
    for queue in queues:
        broker.wait_sink(queue, lambda row: "waiting for schema" in str(row["lastError"]))
    before, attempts = reads(), set()
    broker.push([{"queue": "orders", "payload": 2}])
    wait_committed(broker, "orders", 2)
    broker.wait_sink("avro0", lambda row: attempts.add(row["lastError"]["at"]) or len(attempts) == 3)
    wait_healthy(broker, False)
    assert before
    assert reads() == before
    registry.start()
    for queue in queues:
        wait_committed(broker, queue, 60)
        assert [len(name) for name in names(broker, queue=queue)] == [100_000] * 60
    wait_healthy(broker, True)
