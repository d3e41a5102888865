"""Requests whose effects reach beyond the names in them. test_non_interference.py searches for more."""

import pytest
from confluent_kafka import TopicPartition
from kafka.record import MemoryRecords

from kafka_support import bootstrap_of, kafka_env, poll
from schemas import call, error_codes
from test_kafka_grants import TOPIC_REFUSED, create, log_in
from test_kafka_login import logged_in
from tokens import HMAC_SETTINGS, token
from twin_calls import Caller
from waiting import wait_until

ADMIN = token(role="admin", sub="root")
DEVICE = [
    {"queue": "t", "partition": "{sub}", "ops": ["produce", "consume", "read", "manage"]},
    {"timers": "t", "key": "{sub}", "ops": ["write"]},
    {"queue": "own", "ops": ["all"]},
]


@pytest.fixture
def node(make_broker):
    return make_broker(**kafka_env(**HMAC_SETTINGS)).start()


@pytest.fixture
def admin(node):
    return Caller(node.port, ADMIN)


def caller_with(node, grants: list[dict], subject: str = "eve") -> Caller:
    return Caller(node.port, token(role="admin", sub=subject, grants=grants))


def test_the_group_of_one_device_does_not_fill_an_ephemeral_queue_for_another(node, admin):
    admin.ok("ephemeral/configure", {"queue": "t", "options": {"maxLength": 20}})
    one, two = (caller_with(node, DEVICE, subject) for subject in ("one", "two"))
    one.call("ephemeral/pop?queue=t&partition=one&group=one")

    received = []
    for number in range(40):
        two.call("ephemeral/push", {"queue": "t", "partition": "two", "messages": [{"payload": number}]})
        received += two.ok("ephemeral/pop?queue=t&partition=two&group=two&commitOnDelivery=true")["messages"]
    assert [message["payload"] for message in received] == list(range(40))


def test_the_pop_of_one_partition_does_not_keep_a_kafka_group_from_the_others(node, admin):
    with log_in(bootstrap_of(node), ADMIN) as connection:
        assert not create(connection, b"number")
    admin.ok("push", {"items": [{"queue": "t", "partition": name, "payload": name} for name in "01"]})
    device = caller_with(node, DEVICE, "0")
    own_partition = "pop/queue/t/partition/0?consumerGroup=billing&subscriptionMode=all"
    assert len(device.ok(own_partition)["messages"]) == 1

    with logged_in(node, ADMIN).consumer({"group.id": "billing", "auto.offset.reset": "earliest"}) as consumer:
        consumer.subscribe(["t"])
        records = poll(consumer, 1)
        assert records[0].error() is None
        records += poll(consumer, 1)
        assert {record.partition() for record in records} == {0, 1}
        consumer.commit(offsets=[TopicPartition("t", 1, 1)], asynchronous=False)
        assert consumer.committed([TopicPartition("t", 1)])[0].offset == 1
    assert device.call(own_partition).status == 409


def test_redriven_messages_are_dead_letters_again_when_a_kafka_group_takes_their_name(node, admin):
    with log_in(bootstrap_of(node), ADMIN) as connection:
        assert not create(connection, b"number")
        admin.ok("push", {"items": [{"queue": "t", "partition": "1", "payload": 1, "transactionId": "x"}]})
        popped = admin.ok("pop/queue/t/partition/1?consumerGroup=billing&subscriptionMode=all")
        failure = {"transactionId": "x", "status": "dlq", "consumerGroup": "billing"}
        admin.ok("ack", failure | {"partitionId": popped["partitionId"]})
        assert admin.ok("redrives", {"queue": "t"})["total"] == 1
        wait_until(lambda: not admin.ok("dlq?queue=t")["messages"])

        commit = dict(group_id=b"billing", topics=[dict(name=b"t", partitions=[{}])])
        assert not error_codes(call(connection, "OffsetCommit", 2, **commit))

    assert [message["transactionId"] for message in admin.ok("dlq?queue=t")["messages"]] == ["x"]


# ---- A lease names its group ----


def register_query(caller: Caller, source: str) -> str:
    return caller.ok("/streams/v1/queries", {"name": "eve", "source_queue": source, "config_hash": "k"})["query_id"]


def ack_without_group(route: str, caller: Caller, popped: dict):
    ack = {
        "transactionId": popped["messages"][0]["transactionId"],
        "partitionId": popped["partitionId"],
        "leaseId": popped["leaseId"],
    }
    if route == "cycle":
        cycle = {
            "query_id": register_query(caller, "t"),
            "partition_id": ack["partitionId"],
            "ack": {"leaseId": ack["leaseId"]},
        }
        return caller.call("/streams/v1/cycle", cycle)
    return caller.call(
        route,
        {"ack": ack, "ack/batch": {"acknowledgments": [ack]}, "transaction": {"operations": [{"type": "ack", **ack}]}}[
            route
        ],
    )


def lease_for(admin: Caller, group: str) -> dict:
    admin.ok("push", {"items": [{"queue": "t", "payload": 1}]})
    return admin.ok(f"pop/queue/t?consumerGroup={group}&subscriptionMode=all")


def consumer_in(*groups: str) -> list[dict]:
    return [{"queue": "t", "group": group, "ops": ["consume"]} for group in groups]


ACK_ROUTES = ["ack", "ack/batch", "transaction", "cycle"]


@pytest.mark.parametrize("route", ACK_ROUTES)
def test_an_ack_without_a_group_cannot_use_the_lease_of_another_group(node, admin, route):
    popped = lease_for(admin, "billing")
    eve = caller_with(node, consumer_in("streams.eve", "__QUEUE_MODE__"))
    assert ack_without_group(route, eve, popped).status == 403
    assert admin.ok(f"lease/{popped['leaseId']}/extend", {})["renewed"] == 1


@pytest.mark.parametrize("route", ACK_ROUTES)
def test_an_ack_without_a_group_needs_only_the_group_of_its_lease(node, admin, route):
    popped = lease_for(admin, "streams.eve")
    assert ack_without_group(route, caller_with(node, consumer_in("streams.eve")), popped).succeeded


def test_a_repeated_ack_is_decided_by_the_group_that_has_released_the_lease(node, admin):
    popped = lease_for(admin, "billing")
    billing, eve = caller_with(node, consumer_in("billing")), caller_with(node, consumer_in("__QUEUE_MODE__"))
    assert [ack_without_group("ack", caller, popped).status for caller in (billing, billing, eve)] == [200, 200, 403]


# ---- Labels ----

MANAGES_A = {"queue": "a.*", "ops": ["manage", "produce"]}


@pytest.mark.parametrize("label", ["namespace", "task"])
def test_a_label_needs_its_own_grant(node, admin, label):
    eve = caller_with(node, [MANAGES_A])
    assert eve.call("configure", {"queue": "a.x", label: "b"}).status == 403
    assert eve.call("configure", {"queue": "a.x", "options": {label: "b", "priority": 9}}).status == 403
    assert admin.call("resources/queues/a.x").status == 404

    granted = caller_with(node, [MANAGES_A, {label: "b", "ops": ["manage"]}])
    assert granted.ok("configure", {"queue": "a.x", label: "b"})[label] == "b"


def test_a_label_that_the_grant_spells_out_and_one_that_the_queue_has_need_no_grant(node, admin):
    eve = caller_with(node, [MANAGES_A])
    assert eve.call("configure", {"queue": "a.x", "task": "x"}).status == 403
    eve.ok("configure", {"queue": "a.x", "namespace": "a"})
    admin.ok("configure", {"queue": "a.x", "namespace": "b"})
    eve.ok("configure", {"queue": "a.x", "namespace": "b", "mode": "replace"})


def test_a_higher_priority_needs_the_task_in_the_name(node, admin):
    eve = caller_with(node, [MANAGES_A])
    assert eve.call("configure", {"queue": "a.billing", "options": {"priority": 9}}).status == 403

    granted = caller_with(node, [MANAGES_A, {"task": "billing", "ops": ["manage"]}])
    granted.ok("configure", {"queue": "a.billing", "options": {"priority": 9}})
    for priority in (9, 1, -1, 0):
        eve.ok("configure", {"queue": "a.billing", "options": {"priority": priority}})


def test_a_higher_priority_needs_the_task_on_the_kafka_port_too(node):
    topic = dict(
        name=b"a.billing", num_partitions=1, replication_factor=-1, configs=[dict(name=b"queen.priority", value=b"9")]
    )

    def errors_with(grants: list[dict]) -> set[int]:
        with log_in(bootstrap_of(node), token(role="admin", sub="eve", grants=grants)) as connection:
            return error_codes(call(connection, "CreateTopics", 2, topics=[topic]))

    assert errors_with([MANAGES_A]) == {TOPIC_REFUSED}
    assert not errors_with([MANAGES_A, {"task": "billing", "ops": ["manage"]}])


# ---- Keys and reserved headers ----


@pytest.fixture
def keyed_topic(node):
    """A connection of the administrator."""
    with log_in(bootstrap_of(node), ADMIN) as connection:
        assert not create(connection, b"key")
        yield connection


def write(route: str, caller: Caller, key: str):
    """Sends a message with that key to the caller's partition."""
    place = {"queue": "t", "partition": "eve"}
    item = place | {"key": key, "payload": "MTEx"}
    if route == "push":
        return caller.call("push", {"items": [item]})
    if route == "transaction":
        return caller.call("transaction", {"operations": [{"type": "push", **item}]})
    timer = item | {"op": "schedule", "timerKey": "eve", "delayMs": 10**8, "txn": "x"}
    if route == "timer":
        return caller.call("timers", [timer])
    if route == "timer in a transaction":
        return caller.call("transaction", {"timers": [timer]})

    caller.ok("push", {"items": [{"queue": "own", "key": key, "payload": 1, "transactionId": key}]})
    partition_id = caller.ok("pop/queue/own")["partitionId"]
    caller.ok("ack", {"partitionId": partition_id, "transactionId": key, "status": "dlq"})
    if route == "replay":
        return caller.call(f"messages/{partition_id}/{key}/retry", place)
    return caller.call(
        "/streams/v1/cycle",
        {"query_id": register_query(caller, "own"), "partition_id": partition_id, "push_items": [item]},
    )


@pytest.mark.parametrize("route", ["push", "transaction", "timer", "timer in a transaction", "cycle", "replay"])
def test_a_device_writes_only_its_own_key_to_a_keyed_topic(node, keyed_topic, route):
    eve = caller_with(node, DEVICE)
    assert write(route, eve, "ada").status == 403
    assert write(route, eve, "eve").succeeded


def test_a_binary_key_belongs_to_the_partition_that_it_has_on_the_kafka_port(node, keyed_topic):
    device = caller_with(node, DEVICE, "hex:ff")
    item = {"queue": "t", "partition": "hex:ff", "payload": 1}
    assert device.call("push", {"items": [item | {"keyBase64": "/w=="}]}).status == 201
    assert device.call("push", {"items": [item | {"keyBase64": "/g=="}]}).status == 403


@pytest.mark.parametrize("route", ["push", "timer"])
def test_a_device_cannot_store_the_key_of_another_before_the_topic_is_declared(node, route):
    assert write(route, caller_with(node, DEVICE), "ada").status == 403


def test_a_key_is_free_in_a_numbered_topic(node):
    with log_in(bootstrap_of(node), ADMIN) as connection:
        assert not create(connection, b"number")
    device = caller_with(node, [{"queue": "t", "partition": "0", "ops": ["produce"]}])
    assert device.call("push", {"items": [{"queue": "t", "partition": "0", "key": "ada", "payload": 1}]}).succeeded


def test_a_share_consumer_gets_only_the_brokers_own_reserved_headers(node, keyed_topic):
    [topic] = call(keyed_topic, "Metadata", 12, topics=[dict(name=b"t")])["topics"]
    fetch = dict(
        group_id=b"g", member_id=b"m", max_records=1, topics=[dict(topic_id=topic["topic_id"], partitions=[{}])]
    )
    assert not error_codes(call(keyed_topic, "ShareFetch", 1, **fetch))
    headers = {"queen-partition": "ada", "other": "kept", "queen-offset": "7"}
    caller_with(node, DEVICE).ok(
        "push", {"items": [{"queue": "t", "partition": "eve", "payload": 1, "headers": headers}]}
    )

    [fetched] = call(keyed_topic, "ShareFetch", 1, **fetch, share_session_epoch=1, max_wait_ms=30_000)["responses"]
    [[record]] = MemoryRecords(fetched["partitions"][0]["records"])
    assert record.headers == [("other", b"kept"), ("queen-partition", b"eve"), ("queen-offset", b"0")]
