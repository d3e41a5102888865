"""A rotated key, or a limit that frees up, gives a Kafka client no error that would end it."""

import contextlib

import pytest
from confluent_kafka import Producer

from cluster import Cluster
from hostile import TOPIC, join_group, kafka_connections
from kafka_support import bootstrap_of, kafka_env
from node_load import lift_rate_limits, small_node
from proxy import TenantClient, start_proxies
from queue_ops import configure, payloads_of
from schemas import call, error_codes
from test_kafka_grants import OUT_OF_ORDER, Connection, create, log_in, produce
from test_kafka_login import logged_in
from tokens import HMAC_SETTINGS, bearer, token
from waiting import wait_until

LEADER_NOT_AVAILABLE, REQUEST_TIMED_OUT, COORDINATOR_NOT_AVAILABLE = 5, 7, 15


@pytest.fixture
def broker(make_broker):
    broker = make_broker(**kafka_env(**HMAC_SETTINGS), QUEEN_ENCRYPTION_KEY="ab" * 32)
    broker.credential = token(role="admin", sub="root")
    broker.session.headers.update(bearer(broker.credential))
    return broker.start()


@pytest.fixture
def senders(broker):
    """Three connections of different subjects, and a producer id. The topic exists."""
    with contextlib.ExitStack() as stack:
        connections = [
            stack.enter_context(log_in(bootstrap_of(broker), token(role="admin", sub=subject)))
            for subject in ("old", "new", "other")
        ]
        assert not create(connections[0], b"number")
        yield *connections, call(connections[0], "InitProducerId", 0)["producer_id"]


def stored_keys(broker) -> str:
    return "".join(record["key"] for record in broker.fetch_all(TOPIC.decode(), "0"))


def test_a_producer_goes_on_with_a_rotated_credential(broker):
    credential = [token(role="admin", sub="old")]
    server, errors = logged_in(broker, credential[0]), []
    producer = Producer({**server.options, "enable.idempotence": True, "error_cb": errors.append})
    producer.produce("orders", b"1")
    assert producer.flush(60) == 0

    producer.set_sasl_credentials("any", token(role="admin", sub="new"))
    broker.terminate()  # so that it logs in again
    broker.start()
    producer.produce("orders", b"2")

    assert producer.flush(60) == 0
    assert not [error for error in errors if error.fatal()]
    assert payloads_of(broker.fetch_all("orders", "0")) == [1, 2]


@pytest.mark.parametrize("encrypted", [False, True])
def test_batches_in_flight_are_stored_once_across_a_rotation(broker, senders, encrypted):
    old, new, _, producer_id = senders
    configure(broker, TOPIC.decode(), encryptionEnabled=encrypted)
    # The responses to the old connection are lost, and its last two requests are delayed.
    for connection, sequence in [
        (old, 0),
        (old, 1),
        (new, 0),
        (new, 1),
        (new, 2),
        (old, 2),
        (old, 3),
        (new, 3),
        (new, 4),
    ]:
        assert not produce(connection, b"%d" % sequence, producer=(producer_id, 0, sequence))

    assert stored_keys(broker) == "01234"


def test_a_forged_batch_is_not_taken_for_a_retry_after_a_rotation(broker, senders):
    old, new, other, producer_id = senders
    assert not produce(old, b"a", producer=(producer_id, 0, 0))
    assert not produce(other, b"x", producer=(producer_id, 0, 1))

    assert not produce(new, b"b", producer=(producer_id, 0, 1))
    assert stored_keys(broker) == "axb"


def test_a_forged_batch_lets_no_batch_overtake_another(broker, senders):
    old, _, other, producer_id = senders
    assert not produce(old, b"a", producer=(producer_id, 0, 0))
    assert not produce(other, b"x", producer=(producer_id, 0, 1))

    assert produce(old, b"c", producer=(producer_id, 0, 2)) == {REQUEST_TIMED_OUT}
    assert produce(old, b"d", producer=(producer_id, 0, 3)) == {OUT_OF_ORDER}
    assert not produce(old, b"b", producer=(producer_id, 0, 1))
    assert not produce(old, b"c", producer=(producer_id, 0, 2))
    assert stored_keys(broker) == "axbc"


def test_a_producer_goes_on_after_a_rotation_is_rolled_back(broker):
    old, new = (token(role="admin", sub=subject) for subject in ("old", "new"))
    server, errors = logged_in(broker, old), []
    options = {"enable.idempotence": True, "batch.num.messages": 1, "error_cb": errors.append}
    producer = Producer({**server.options, **options})
    for value, next_credential in [(b"1", new), (b"2", old)]:
        producer.produce("orders", value)
        assert producer.flush(60) == 0
        producer.set_sasl_credentials("any", next_credential)
        broker.terminate()  # so that it logs in again
        broker.start()

    producer.produce("orders", b"3")
    producer.produce("orders", b"4")

    assert producer.flush(60) == 0
    assert not [error for error in errors if error.fatal()]
    assert payloads_of(broker.fetch_all("orders", "0")) == [1, 2, 3, 4]


def test_a_tenant_at_its_memory_limit_gets_errors_that_clients_retry(work):
    with small_node(work / "data", QUEEN_TENANT_MEMORY_MB="2") as node:
        tenant = lift_rate_limits(node.proxy.provision("acme"))
        with kafka_connections(tenant, 1) as [connection]:
            assert not create(connection, b"key")
            assert join_group(connection, "g", 2 << 20)[0] == 0

            begun = call(connection, "InitProducerId", 0, transactional_id=b"t", transaction_timeout_ms=1000)
            assert error_codes(begun) == {COORDINATOR_NOT_AVAILABLE}
            assert produce(connection, b"new key") == {REQUEST_TIMED_OUT}


def test_a_topic_that_cannot_be_created_yet_is_not_called_unknown(work):
    with small_node(work / "data") as node:
        tenant = lift_rate_limits(node.proxy.provision("acme"))
        tenant.proxy.cp_ok("PUT", f"/clusters/{tenant.slug}/overrides", {"max_retained_bytes": 1})
        push = {"items": [{"queue": "q", "payload": "x" * 100}]}
        wait_until(lambda: tenant.post("/api/v1/push", push).status_code == 403, interval=0.2)

        with kafka_connections(tenant, 1) as [connection]:
            response = call(connection, "Metadata", 4, topics=[dict(name=b"new")], allow_auto_topic_creation=True)

        assert error_codes(response) == {LEADER_NOT_AVAILABLE}


def test_a_new_key_is_not_called_unknown_by_a_node_that_has_lost_the_leader(work):
    with contextlib.closing(Cluster(work)) as cluster:
        for node in cluster:
            node.settings |= kafka_env()
        proxies = {proxy.broker: proxy for proxy in start_proxies(cluster, QUEEN_PROXY_INVAL_POLL_MS="10000")}
        follower = cluster.followers()[0]
        proxies[follower].provision("old")  # which brings its directory up to date
        key = proxies[cluster.leader()].provision("new").key
        for node in cluster.others(follower):
            node.kill9()

        with Connection(bootstrap_of(follower)) as connection:
            call(connection, "SaslHandshake", 1, mechanism=b"PLAIN")
            assert not error_codes(call(connection, "SaslAuthenticate", 1, auth_bytes=f"\0any\0{key}".encode()))
        assert TenantClient(proxies[follower], "new", key).get("/api/v1/resources/queues").status_code in (200, 503)
