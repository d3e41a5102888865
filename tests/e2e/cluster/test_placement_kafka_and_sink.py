"""Kafka clients, sinks and reads of the lake follow a group to other nodes."""

import concurrent.futures
import contextlib
import itertools
import threading

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient

from history import HISTORY, configure_history, drain, empty_the_log, numbers_of, push_history
from kafka_support import Kafka, bootstrap_of, kafka_env, poll
from lake_check import check_lake, records_of
from proxy import Proxy, proxy_settings
from schemas import call
from tenant_sinks import NODE_SETTINGS, sink_body, sink_of
from test_kafka_frames import Connection
from test_lake_maintenance import findings, wait_table
from waiting import wait_until

pytestmark = [pytest.mark.full, pytest.mark.long]


@pytest.fixture
def one_group(make_cluster):
    """Starts a cluster in which no process may exit, not even to load a snapshot."""
    nodes = []

    def start(size: int, ports=dict, **settings):
        cluster = make_cluster(size, placed=True, QUEEN_RAFT_GROUPS="1", **settings)
        nodes.extend(cluster)
        for node in cluster:
            node.settings.update(ports())
        return cluster.start()

    yield start
    assert not any(node.exits for node in nodes)


@contextlib.contextmanager
def repeating(step):
    """Calls `step` on another thread. One call precedes the block, and one follows it."""
    done = threading.Event()

    def run() -> None:
        while not done.wait(0.05):
            step()

    step()
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        running = pool.submit(run)
        try:
            yield
        finally:
            done.set()
        running.result()
    step()


def test_a_transactional_producer_is_not_initialised_through_the_relay(one_group):
    """Such a request could run after its own retry, and fence the producer."""
    cluster, not_coordinator = one_group(4, kafka_env), 16

    def init(node, name: bytes | None) -> int:
        with Connection(bootstrap_of(node)) as connection:
            return call(connection, "InitProducerId", 1, transactional_id=name, transaction_timeout_ms=60_000)[
                "error_code"
            ]

    wait_until(lambda: init(cluster.holders(1)[0], b"tx") == 0)
    wait_until(lambda: init(cluster.outsider(1), None) == 0)
    assert init(cluster.outsider(1), b"tx") == not_coordinator


def test_kafka_clients_and_the_sink_of_a_tenant_follow_its_group_to_three_other_nodes(one_group, bucket):
    cluster = one_group(6, lambda: kafka_env(**proxy_settings()), **NODE_SETTINGS)
    old, outsider = cluster.holders(1), cluster.outsider(1)
    proxy = Proxy(outsider).wait_ready()
    tenant = proxy.provision("acme")
    proxy.cp_ok("PUT", "/clusters/acme/s3", sink_body(bucket))
    login = {
        "security.protocol": "SASL_PLAINTEXT",
        "sasl.mechanism": "PLAIN",
        "sasl.username": "acme",
        "sasl.password": tenant.key,
    }

    def wait_served_by(nodes: list, asking) -> None:
        wait_until(
            lambda: {node for node in cluster if sink_of(node, "acme")} == set(nodes),
            interval=0.2,
            explain=cluster.log_tails,
        )
        admin = AdminClient({"bootstrap.servers": bootstrap_of(asking), **login})
        assert set(admin.list_topics(timeout=60).brokers) == {node.id for node in nodes}

    wait_served_by(old, asking=outsider)
    assert 'api="Metadata"' not in outsider.get("/metrics/prometheus").text
    kafka = Kafka(bootstrap_of(*old), options=login)
    kafka.topic(name="q")
    producer, offsets, seen = Producer({**kafka.options, "enable.idempotence": True}), [], set()
    with kafka.consumer({"enable.auto.commit": True}) as consumer:
        consumer.subscribe(["q"])

        def send_and_receive() -> None:
            value = b"%d" % len(offsets)
            producer.produce("q", value, on_delivery=lambda error, sent: offsets.append(error or sent.offset()))
            assert producer.flush(60) == 0
            while value not in seen:
                seen.add(poll(consumer, 1)[0].value())

        with repeating(send_and_receive):
            for node in old:
                assert cluster.try_drain(node).ok
            for node in old:
                cluster.drain(node)
    assert offsets == list(range(len(seen)))
    wait_served_by(cluster.others(*old), asking=old[0])
    wait_until(lambda: len(records_of(bucket.objects())) == len(offsets), interval=0.5, explain=cluster.log_tails)
    assert [node.terminate() for node in [*old[:1], outsider]] == [0, 0]
    rest = tenant.through(Proxy(cluster.others(outsider, *old)[0]))
    check_lake(bucket, {("q", "0"): [each["transactionId"] for each in rest.fetch_all("q", "0")]})


def test_a_replica_leaves_and_returns_while_it_mirrors_and_reads_the_lake(one_group, bucket):
    cluster = one_group(4, **bucket.settings("orders", **HISTORY))
    spare, leader = cluster.outsider(1), cluster.holders(1)[0]
    assert spare.get("/status").json()["s3"]["sinks"] == []
    configure_history(leader)
    push_history(leader, ["a", "b"], range(5))
    empty_the_log(leader)
    owner = wait_until(
        lambda: next((node for node in cluster.holders(1) if (node.sink_row("orders") or {}).get("ownedHere")), None)
    )
    numbers = itertools.count()

    def read_and_write() -> None:
        number = next(numbers)
        item = {"queue": "orders", "partition": "c", "transactionId": f"t{number}", "payload": {"n": number}}
        wait_until(lambda: owner.post("/api/v1/push", {"items": [item]}).status_code, lambda status: status != 503)
        response = owner.post("/api/v1/fetch", {"entries": [{"queue": "orders", "partition": "a", "offset": 0}]})
        assert (
            response.status_code == 503
            or "closing its replica" in response.text
            or len(response.json()["entries"][0]["records"]) == 5
        )

    with repeating(read_and_write):
        cluster.drain(owner)
        log = owner.log()
        assert "queue_drained" in log
        assert "row_release_failed" not in log
        assert cluster.try_drain(owner, "DELETE").ok
        cluster.drain(spare)
    cluster.wait_settled()
    count = next(numbers)
    assert owner.get("/status").json()["s3"]["sinks"][0]["phase"] == "running"
    assert numbers_of(drain(owner, "g")) == {"a": list(range(5)), "b": list(range(5)), "c": list(range(count))}
    wait_table(spare, lambda queue: queue["contents"]["rows"] == 10 + count)
    assert findings(bucket) == []


def index_of(node, kind: str) -> int:
    lines = node.get("/metrics/prometheus").text.splitlines()
    return next(
        int(line.split()[1])
        for line in lines
        if line.startswith("queen_raft_index") and f'kind="{kind}"' in line and 'group="1"' in line
    )


def test_a_replica_that_owns_a_queue_is_reopened_to_load_a_snapshot(one_group, bucket):
    short_hold = {"QUEEN_RAFT_PURGE_HOLD_S": "1", "QUEEN_RAFT_LOG_KEEP": "16", "QUEEN_RAFT_DURABLE_EVERY_MS": "100"}
    cluster = one_group(3, proxied=True, **bucket.settings("orders", **HISTORY), **short_hold)
    push_history(cluster[1], ["a"], range(1))
    wait_table(cluster[1], lambda queue: queue["contents"]["rows"] == 1)
    owner = wait_until(
        lambda: next((node for node in cluster if (node.sink_row("orders") or {}).get("ownedHere")), None)
    )
    other = cluster.others(owner)[0]
    cluster.isolate(owner)
    cluster.wait_settled(cluster.others(owner))
    last, numbers = index_of(owner, "log"), itertools.count(1)
    with repeating(lambda: push_history(other, ["a"], [next(numbers)])):
        wait_until(lambda: min(index_of(node, "purged") for node in cluster.others(owner)) > last + 16, interval=0.3)
    cluster.heal(drop=True)
    wait_until(lambda: "replica_closed" in owner.log(), interval=0.2, explain=owner.log_tail)
    cluster.wait_settled()
    assert "row_release_failed" not in owner.log().partition("snapshot_staged")[2]
    wait_until(lambda: owner.get("/status").json()["s3"]["sinks"][0]["placement"]["nodes"] == 3)
    assert findings(bucket) == []
