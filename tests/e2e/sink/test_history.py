"""Reads beyond retention, and the examples of docs/guides/history.md."""

import json
import random
import re
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
import requests

from compacted import RECLAIMING
from eviction import metric
from harness import QUEENCTL, ROOT
from history import HISTORY, configure_history, drain, empty_the_log, numbers_of, push_history
from kafka_support import Kafka, bootstrap_of, kafka_env
from s3_proxy import ErrorResponse, Fault, Proxy
from s3_servers import on_directory_and
from waiting import wait_until

EXAMPLES = dict(re.findall(r"^```(\w+)\n(.*?)^```$", (ROOT / "docs/guides/history.md").read_text(), re.M | re.S))
QUEUE = "/api/v1/resources/queues/orders"
GROUP = "/api/v1/consumer-groups/g/queues/orders"


@pytest.fixture
def start(make_broker, bucket):
    return lambda **more: make_broker(**{**bucket.settings("orders", **HISTORY), **more}).start()


def fetch(broker, *partitions: str, offset: int = 0, **more):
    return broker.post(
        "/api/v1/fetch",
        {"entries": [{"queue": "orders", "partition": name, "offset": offset} for name in partitions], **more},
    )


def without(messages: list[dict], *fields: str) -> list[dict]:
    return [{name: value for name, value in message.items() if name not in fields} for message in messages]


def search(broker, **params) -> list[dict]:
    page = broker.get(f"{QUEUE}/search", **params).json()
    return page["messages"] + (search(broker, **{**params, "cursor": page["next"]}) if page["next"] else [])


@on_directory_and("minio")
def test_every_read_returns_the_same_after_retention(start):
    broker = start(QUEEN_ENCRYPTION_KEY="7" * 64)
    subprocess.run([QUEENCTL, *EXAMPLES["bash"].split()[1:], "--server", broker.url("")], check=True)
    configure_history(broker, encryptionEnabled=True)
    push_history(broker, ["ada", "bob"], range(3), traceId="01890a5d-ac96-774b-bcce-b302099a8057")
    broker.wait_sink("orders", lambda row: row["windowsCommitted"])
    push_history(broker, ["ada", "bob"], range(3, 6), key="k", headers=[{"name": "h", "value": "v"}], timestamp=5)
    broker.push(
        [{"queue": "orders", "partition": "odd", **value} for value in ({"payload": None}, {"payloadBase64": "Af8="})]
    )
    middle = broker.fetch_all("orders", "ada")[3]["ts"]

    def read_all() -> dict:
        pages = [
            broker.get("/api/v1/messages", queue="orders", **params).json()["messages"]
            for params in (
                {},
                {"limit": 3, "offset": 2},
                {"partition": "ada", "limit": 4},
                {"partition": "bob", "status": "pending"},
                {"from": middle},
            )
        ]
        pages += [
            search(broker, pointer="/n", limit=5),
            search(broker, id="t4", partition="bob"),
            search(broker, pointer="/n", to=middle),
        ]
        assert [len(page) for page in pages] == [14, 3, 4, 6, 8, 12, 1, 6]
        out = {
            "fetch": fetch(broker, "ada", "odd").json(),
            "pages": [without(page, "segment") for page in pages],
            "detail": without([broker.get(f"/api/v1/messages/{pages[2][0]['partitionId']}/t1").json()], "queueConfig"),
            "offsets": broker.post(
                "/api/v1/fetch/offsets", {"entries": [{"queue": "orders", "partition": "ada", "timestamp": middle}]}
            ).json(),
            "pop": without(drain(broker, "g"), "leaseId", "leaseExpiresAt"),
        }
        assert broker.session.delete(broker.url(GROUP)).ok
        return out

    before = read_all()
    empty_the_log(broker)
    assert read_all() == before
    assert fetch(broker, "ada", localOnly=True).json()["entries"][0]["error"] == "OFFSET_OUT_OF_RANGE"

    push_history(broker, ["ada"], range(6, 8))
    [entry] = broker.post("/api/v1/fetch", json.loads(EXAMPLES["json"])).json()["entries"]
    assert [record["payload"]["n"] for record in entry["records"]] == list(range(8))
    assert len(drain(broker, "g", subscriptionFrom=middle)) == 10
    for target, first in (({"offset": 1}, 1), ({"timestamp": middle}, 3), ({"position": "earliest"}, 0)):
        assert broker.post(f"{GROUP}/partitions/ada/seek", target).ok
        assert broker.get(f"{QUEUE}/partitions/ada").json()["groups"][0]["pending"] == 8 - first
        assert numbers_of(drain(broker, "g", batch=2)) == {"ada": list(range(first, 8))}
    assert sorted(message["offset"] for message in drain(broker, "newest", conflation="true")) == [1, 5, 7]
    assert broker.terminate() == 0


def test_failures_purges_and_erasures_reach_the_history(start):
    broker = start(QUEEN_ENCRYPTION_KEY="7" * 64)
    configure_history(broker, encryptionEnabled=True, retryLimit=1, retryDelay=0)
    push_history(broker, ["ada", "bob"], range(5), key="marker-of-plaintext")

    def pop() -> dict:
        return broker.pop("orders", "ada", consumerGroup="g", subscriptionMode="all", batch=1)

    leased = pop()
    empty_the_log(broker)
    assert broker.ack_all(leased, "g")[0]["success"]
    assert broker.ack_all({"messages": [{**leased["messages"][0], "leaseId": ""}]}, "g")[0]["noop"]
    assert broker.get(f"{QUEUE}/depth", group="g").json()["pending"] == 9
    assert [broker.ack_all(pop(), "g", "failed")[0]["dlq"] for _ in range(2)] == [False, True]
    assert broker.post(f"{GROUP}/partitions/ada/dead-letter", {}).json()["offset"] == 2
    assert sorted(letter["data"]["n"] for letter in broker.get("/api/v1/dlq", queue="orders").json()["messages"]) == [
        1,
        2,
    ]
    assert not broker.files_with("", "marker-of-plaintext")
    assert broker.post("/api/v1/redrives", {"queue": "orders"}).ok
    wait_until(lambda: not broker.get("/api/v1/dlq", queue="orders").json()["messages"])
    assert broker.ack_all(pop(), "g", "dlq")[0]["dlq"]
    assert numbers_of(drain(broker, "g"))["ada"] == [2, 3, 4]

    assert broker.session.delete(broker.url(f"{QUEUE}/partitions/bob")).status_code == 409
    assert broker.post(f"{QUEUE}/partitions/bob/erasure", {}).ok
    [entry] = fetch(broker, "bob").json()["entries"]
    assert entry["error"] == "OFFSET_OUT_OF_RANGE"
    assert entry["logStartOffset"] == 5
    assert numbers_of(drain(broker, "second")) == {"ada": list(range(5))}
    assert broker.post(f"{QUEUE}/purge", {}).ok
    push_history(broker, ["ada"], range(5, 6))
    assert numbers_of(drain(broker, "third")) == {"ada": [5]}


def test_an_outage_or_a_lost_file_is_an_error_and_stops_no_other_partition(start, bucket):
    proxy = Proxy(bucket.server_info["endpoint"]).start()
    try:
        broker = start(QUEEN_S3_ENDPOINT=proxy.endpoint)
        configure_history(broker)
        push_history(broker, ["ada"], range(3))
        empty_the_log(broker)
        push_history(broker, ["bob"], range(1))
        for fault, status, code in (
            ((403, "AccessDenied"), 503, "lake_unavailable"),
            ((404, "NoSuchKey"), 410, "lake_range_lost"),
        ):
            proxy.inject(ErrorResponse("GET", ".parquet", 10**6, *fault))
            assert [entry.get("error") for entry in fetch(broker, "ada", "bob").json()["entries"]] == [
                code.upper(),
                None,
            ]
            assert numbers_of(drain(broker, code, pops=1)) == {"bob": [0]}
            for response in (
                fetch(broker, "ada"),
                broker.get("/api/v1/pop/queue/orders", consumerGroup=code),
                broker.get("/api/v1/messages", partition="ada"),
                broker.get(f"{QUEUE}/search", id="t1"),
            ):
                assert response.status_code == status
                assert response.json()["code"] == code
                assert "offsets 0 to 2 of partition ada" in response.text
                assert ".parquet" in response.text
            proxy.clear_faults()
        assert [(message["offset"], message["deliveryAttempt"]) for message in drain(broker, code)] == [
            (0, 1),
            (1, 1),
            (2, 1),
        ]
    finally:
        proxy.stop()


@pytest.mark.parametrize("fault", [(403, "AccessDenied"), (404, "NoSuchKey")], ids=["outage", "lost"])
def test_a_queue_whose_history_cannot_be_read_stops_no_other_and_is_reported(start, bucket, fault):
    proxy = Proxy(bucket.server_info["endpoint"]).start()
    try:
        broker = start(QUEEN_S3_ENDPOINT=proxy.endpoint)
        configure_history(broker, namespace="shop", priority=1)
        push_history(broker, [f"p{n}" for n in range(200)], range(1))
        empty_the_log(broker)
        broker.push([{"queue": "shop.mail", "payload": "served"}])
        proxy.inject(ErrorResponse("GET", ".parquet", 10**6, *fault))

        popped = broker.get("/api/v1/pop", namespace="shop", consumerGroup="g", subscriptionMode="all")

        assert popped.status_code == 200, popped.text
        assert [message["data"] for message in popped.json()["messages"]] == ["served"]
        advice = broker.get("/api/v1/advice", queue="orders").json()["advice"]
        [stuck] = [one for one in advice if one["rule"] == "unreadable_message"]
        assert ".parquet" in stuck["error"]
    finally:
        proxy.stop()


def test_leases_are_settled_after_the_table_has_expired_their_messages(start):
    broker = start(**RECLAIMING, QUEEN_QLOG_COMPACT_MIN_DEAD_PCT="1")
    configure_history(broker, leaseTime=3600)
    push_history(broker, ["ada"], range(2))
    push_history(broker, ["bob"], range(2), key="marker-of-bob")
    from_log = broker.pop("orders", "ada", consumerGroup="log", subscriptionMode="all")
    assert broker.files_with("qlog", "marker-of-bob")
    empty_the_log(broker)
    wait_until(lambda: not broker.files_with("qlog", "marker-of-bob"), interval=0.1)
    from_lake = broker.pop("orders", "bob", consumerGroup="lake", subscriptionMode="all")
    assert broker.session.put(broker.url("/api/v1/lake/queues/orders/retention"), json={"retentionSeconds": 1}).ok
    wait_until(lambda: fetch(broker, "bob").json()["entries"][0]["logStartOffset"] == 2)

    def settle(leased: dict, group: str) -> dict:
        first, second = leased["messages"]
        assert broker.ack_all({"messages": [first]}, group)[0]["success"]
        return broker.ack_all({"messages": [second]}, group, "dlq")[0]

    assert settle(from_log, "log").items() >= {"success": True, "dlq": True}.items()
    assert settle(from_lake, "lake").items() >= {"success": True, "dlq": False}.items()
    assert [letter["data"] for letter in broker.get("/api/v1/dlq", queue="orders").json()["messages"]] == [{"n": 1}]


class HoldRequest(Fault):
    """Forwards the request once `released` is set."""

    def __init__(self, method: str, path: str):
        super().__init__(method, path, 10**6)
        self.released = threading.Event()

    def apply(self, handler, body_length: int) -> None:
        self.released.wait()
        handler.respond(*handler.forward(handler.rfile.read(body_length)))


def test_a_slow_bucket_delays_no_read_of_the_log(start, bucket):
    proxy, hold = Proxy(bucket.server_info["endpoint"]).start(), HoldRequest("GET", ".parquet")
    broker = start(QUEEN_S3_ENDPOINT=proxy.endpoint)
    with ThreadPoolExecutor(4) as clients:
        try:
            configure_history(broker)
            push_history(broker, ["ada"], range(3))
            empty_the_log(broker)
            broker.push([{"queue": "other", "payload": {"n": 7}}])
            proxy.inject(hold)
            slow = [
                clients.submit(requests.get, broker.url(path))
                for path in ["/api/v1/messages?queue=orders", f"{QUEUE}/search?pointer=/n"] * 2
            ]
            wait_until(lambda: hold.hits)
            for path in ("/api/v1/messages?queue=other", "/api/v1/resources/queues/other/search?pointer=/n"):
                assert len(requests.get(broker.url(path), timeout=5).json()["messages"]) == 1
            assert requests.get(broker.url(QUEUE), timeout=5).ok
            assert not any(request.done() for request in slow)
            hold.released.set()
            assert [len(request.result().json()["messages"]) for request in slow] == [3] * 4
        finally:
            hold.released.set()
            proxy.stop()


def test_the_option_needs_a_maintained_table(broker):
    response = broker.post("/api/v1/configure", {"queue": "orders", "options": {"readBeyondRetention": True}})
    assert response.status_code == 409
    assert "QUEEN_S3_MAINTENANCE" in response.text


@pytest.mark.full
@pytest.mark.parametrize("remedy", ["retention", "earliest"])
def test_the_option_is_refused_while_the_log_has_messages_that_the_sink_skipped(start, remedy):
    broker = start(QUEEN_S3_EMBEDDED="false", QUEEN_S3_START="latest")
    push_history(broker, ["ada"], range(2))
    push_history(broker, ["bob"], range(1))
    broker.terminate()
    broker.start(QUEEN_S3_EMBEDDED="true").wait_sink("orders", lambda row: row["recordsSkipped"])

    def set_options(**options):
        return broker.post("/api/v1/configure", {"queue": "orders", "options": options})

    refused = set_options(readBeyondRetention=True)
    assert refused.status_code == 409
    assert "offset 0 of partition ada" in refused.text
    if remedy == "retention":
        assert set_options(retentionEnabled=True, retentionSeconds=1).ok
    else:
        broker.terminate()
        broker.start(QUEEN_S3_EMBEDDED="true", QUEEN_S3_START="earliest")
    wait_until(lambda: set_options(readBeyondRetention=True).ok)
    push_history(broker, ["ada"], range(2, 3))
    empty_the_log(broker)
    assert numbers_of(drain(broker, "g"))["ada"] == ([2] if remedy == "retention" else [0, 1, 2])


@pytest.mark.full
def test_a_loss_from_before_the_option_is_an_error_until_the_group_seeks_past_it(start):
    broker = start()
    push_history(broker, ["ada"], range(1))
    broker.wait_sink("orders", lambda row: row["windowsCommitted"])
    broker.terminate()
    broker.start(QUEEN_S3_ENDPOINT="http://127.0.0.1:1")
    push_history(broker, ["bob"], range(3))
    assert broker.post(f"{QUEUE}/purge?force=true", {}).ok
    push_history(broker, ["bob"], range(3, 4))
    broker.kill9()
    configure_history(broker.start())
    empty_the_log(broker)
    assert numbers_of(drain(broker, "g", pops=1)) == {"ada": [0]}
    for response in (fetch(broker, "bob"), broker.get("/api/v1/pop/queue/orders", consumerGroup="g")):
        assert response.status_code == 410
        assert "offsets 0 to 2 are lost; continue at offset 3" in response.text
    assert broker.post(f"{GROUP}/partitions/bob/seek", {"offset": 3}).ok
    assert numbers_of(drain(broker, "g")) == {"bob": [3]}


@pytest.mark.full
def test_a_lost_file_of_many_partitions_does_not_hold_up_live_messages(start, bucket):
    broker = start()
    configure_history(broker)
    push_history(broker, [f"p{n}" for n in range(200)], range(1))
    empty_the_log(broker)
    for key in bucket.keys():
        if key.endswith(".parquet"):
            bucket.client.delete_object(Bucket=bucket.name, Key=key)
    for n in range(2):
        push_history(broker, ["live"], range(n, n + 1))
        assert numbers_of(drain(broker, "g", pops=1, partitions=1)) == {"live": [n]}
        assert broker.get("/api/v1/pop/queue/orders", consumerGroup="g").status_code == 410
    assert broker.post(f"{GROUP}/seek", {"timestamp": broker.fetch_all("orders", "live")[1]["ts"]}).ok
    assert numbers_of(drain(broker, "g")) == {"live": [1]}


@pytest.mark.full
def test_a_new_group_passes_partitions_that_have_expired(start):
    broker = start()
    configure_history(broker)
    push_history(broker, [f"p{n}" for n in range(5000)], range(1))
    empty_the_log(broker)
    assert broker.session.put(broker.url("/api/v1/lake/queues/orders/retention"), json={"retentionSeconds": 1}).ok
    wait_until(lambda: fetch(broker, "p4999").json()["entries"][0]["logStartOffset"] == 1)
    push_history(broker, ["p4000"], range(1, 2))
    assert numbers_of(drain(broker, "g", partitions=1)) == {"p4000": [1]}


@pytest.mark.full
@pytest.mark.long
def test_a_replay_downloads_a_table_that_exceeds_the_cache_about_once(start):
    broker = start(QUEEN_S3_READ_CACHE_MB="16")
    configure_history(broker)
    rng = random.Random(1)
    names = [rng.randbytes(6).hex() for _ in range(5000)]
    for n in range(8):
        broker.push(
            [
                {"queue": "orders", "partition": name, "payload": {"n": n, "text": rng.randbytes(500).hex()}}
                for name in names
            ]
        )
    empty_the_log(broker)
    table = wait_until(
        lambda: broker.get("/api/v1/lake").json()["queues"][0]["contents"], lambda contents: contents["files"] <= 2
    )
    assert numbers_of(drain(broker, "g", batch=500, partitions=64)) == {name: list(range(8)) for name in names}
    assert metric(broker, 'queen_s3_read_bytes_total{kind="data"}') < 1.5 * table["bytes"]
    assert metric(broker, "queen_s3_read_cache_bytes") <= 16 << 20


@pytest.mark.full
@pytest.mark.long
def test_one_entity_among_many_takes_few_requests_even_with_a_cold_index(start, bucket):
    broker = start()
    configure_history(broker)
    for first in range(0, 150_000, 10_000):
        last_push_us = time.time_ns() // 1000
        push_history(broker, [f"p{n}" for n in range(first, first + 10_000)], range(1))
    empty_the_log(broker)

    def complete_indexes() -> list[dict]:
        roots = [json.loads(bucket.get(key)) for key in bucket.keys() if re.search(r"/data/.*\.json$", key)]
        return [root["index"] for root in roots if "index" in root and root["index"]["before"] > last_push_us]

    indexes = wait_until(complete_indexes, interval=0.5)  # retention does not wait for the index
    assert any(segment["level"] == 2 for index in indexes for segment in index["segments"])

    def total(name: str) -> float:
        return sum(metric(broker, f'queen_s3_read_{name}_total{{kind="{kind}"}}') for kind in ("index", "data"))

    for n in range(0, 150_000, 2999):
        requests, size = total("requests"), total("bytes")
        assert len(broker.fetch_all("orders", f"p{n}")) == 1
        assert total("requests") - requests <= 8
        assert total("bytes") - size <= 4 << 20


@pytest.mark.full
def test_a_kafka_consumer_starts_in_the_bucket(start):
    broker = start(**kafka_env())
    kafka = Kafka(bootstrap_of(broker), broker)
    kafka.topic(name="orders")
    configure_history(broker)
    records = [{"key": b"k", "value": bytes([255, n])} for n in range(5)]
    kafka.produce("orders", records[:3])
    empty_the_log(broker)
    kafka.produce("orders", records[3:])
    earliest = -2
    assert [
        {"key": record.key(), "value": record.value()} for record in kafka.read("orders", 5, offset=earliest)
    ] == records
