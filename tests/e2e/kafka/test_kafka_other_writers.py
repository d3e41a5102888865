"""What is written to a topic in another way than by Produce gets a partition that Kafka's consumers read."""

import pytest

from api_errors import status_and_code
from queue_ops import ack, b64, configure, dead_letters, payloads_of, push, transaction
from waiting import wait_until

PARTITIONS = 7
KEYS = ["", "a", "ab", "abc", "abcd", "ålesund", "customer-1234567"]


@pytest.fixture
def broker(queen_kafka):
    queen_kafka.topic(PARTITIONS, name="t")
    return queen_kafka.queen


def placed(broker, queue: str = "t") -> dict:
    """The partition of each payload."""
    names = [one["name"] for one in broker.get(f"/api/v1/resources/queues/{queue}").json()["partitions"]]
    return {payload: name for name in names for payload in payloads_of(broker.fetch_all(queue, name))}


def by_push(broker, message: dict):
    return broker.post("/api/v1/push", {"items": [{"queue": "t", "payload": 1, **message}]})


def by_transaction(broker, message: dict):
    return broker.post("/api/v1/transaction", {"operations": [{"type": "push", "queue": "t", "payload": 1, **message}]})


def timer(queue: str, delay_ms: int = 0, payload: str = "1", **more) -> dict:
    named = {"queue": queue, "timerKey": payload, "txn": payload}
    return {"op": "schedule", **named, "delayMs": delay_ms, "payload": b64(payload), **more}


def by_timer(broker, message: dict):
    return broker.post("/api/v1/timers", [timer("t", **message)])


def by_stream(broker, message: dict):
    query = broker.post("/streams/v1/queries", {"name": "s", "source_queue": "in", "config_hash": "1"}).json()
    push(broker, "in", 0)
    source = broker.pop("in")["partitionId"]
    items = [{"queue": "t", "payload": 1, **message}]
    return broker.post(
        "/streams/v1/cycle",
        {"query_id": query["query_id"], "partition_id": source, "consumer_group": "s", "push_items": items},
    )


def by_replay(broker, message: dict):
    broker.push([{"queue": "failing", "payload": 1, **message}])
    ack(broker, broker.pop("failing")["messages"], "dlq")
    [dead] = dead_letters(broker, "failing")
    return broker.post(f"/api/v1/dlq/{dead['id']}/replay", {"queue": "t"})


WRITERS = pytest.mark.parametrize("write", [by_push, by_transaction, by_timer, by_stream, by_replay])


@WRITERS
@pytest.mark.parametrize("message, partition", [({}, "0"), ({"partition": "Default", "key": "abc"}, "4")])
def test_a_message_without_a_partition_goes_by_its_key_or_to_the_first(broker, write, message, partition):
    assert write(broker, message).ok
    assert wait_until(lambda: placed(broker)) == {1: partition}


@WRITERS
def test_a_new_name_is_refused(broker, write):
    for_nobody = write(broker, {"partition": "ada"})
    assert "the partitions 0 to 6" in for_nobody.text
    assert placed(broker) == {}


def test_a_number_beyond_the_topic_refuses_the_whole_push(broker):
    items = [{"queue": "t", "partition": name, "payload": name} for name in ("6", "7")]
    assert status_and_code(broker.post("/api/v1/push", {"items": items})) == (400, "bad_request")
    assert placed(broker) == {}


def test_a_key_gets_the_partition_that_a_java_producer_gives_it(queen_kafka, broker):
    records = [{"key": key, "value": f'"kafka {key}"'} for key in KEYS]
    queen_kafka.produce("t", records, {"partitioner": "murmur2"})
    broker.push([{"queue": "t", "key": key, "payload": f"http {key}"} for key in KEYS])

    found = placed(broker)
    assert [found[f"http {key}"] for key in KEYS] == [found[f"kafka {key}"] for key in KEYS]


def test_placed_messages_keep_their_order_and_are_deduplicated(queen_kafka, broker):
    items = [
        {"queue": "t", "transactionId": str(n), "payload": n, **named}
        for n, named in enumerate([{}, {"partition": "0"}, {}])
    ]
    broker.push(items)

    assert [broker.push([one])[0]["status"] for one in items] == ["duplicate"] * 3
    assert [record.value() for record in queen_kafka.read("t", 3)] == [b"0", b"1", b"2"]


def test_in_a_keyed_topic_a_key_gets_its_own_partition(queen_kafka):
    queen_kafka.topic(config={"queen.partitioning": "key"}, name="t")
    messages = [{"key": "ada"}, {"key": ""}, {}, {"partition": "bob"}]
    queen_kafka.queen.push([{"queue": "t", "payload": n, **message} for n, message in enumerate(messages)])
    assert placed(queen_kafka.queen) == {0: "ada", 1: "hex:", 2: "Default", 3: "bob"}


def test_a_queue_that_is_not_declared_keeps_its_partitions(broker):
    broker.push([{"queue": "q", "key": "abc", "payload": 1}, {"queue": "q", "partition": "ada", "payload": 2}])
    assert placed(broker, "q") == {1: "Default", 2: "ada"}


def test_a_partition_from_before_the_topic_takes_further_messages(queen_kafka):
    broker = queen_kafka.queen
    push(broker, "t", 1, partition="ada")
    queen_kafka.topic(name="t")
    push(broker, "t", 2, partition="ada")
    assert placed(broker) == {1: "ada", 2: "ada"}


def test_a_position_does_not_open_a_name(broker):
    position = {"queue": "t", "partition": "ada", "consumerGroup": "g", "offset": 0}
    assert transaction(broker, positions=[position])["success"]
    assert status_and_code(by_push(broker, {"partition": "ada"})) == (400, "bad_request")


def test_timers_from_before_the_topic_fire_into_its_numbers(queen_kafka):
    broker = queen_kafka.queen
    configure(broker, "t", maxSize=1)  # a full queue keeps its timers waiting
    push(broker, "t", 0, partition="0")
    assert broker.post("/api/v1/timers", [timer("t"), timer("t", payload="2", partition="abc")]).ok
    queen_kafka.topic(PARTITIONS, name="t")

    configure(broker, "t", maxSize=0)

    assert wait_until(lambda: placed(broker), lambda found: len(found) == 3) == {0: "0", 1: "0", 2: "4"}
