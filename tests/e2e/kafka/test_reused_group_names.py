"""A dead letter stays one when its group is deleted and another group takes the name."""

import pytest
from confluent_kafka import TopicPartition

from waiting import wait_until

GROUP = "billing"


def dead_letter_payloads(broker, topic: str) -> list:
    return [letter["data"] for letter in broker.get("/api/v1/dlq", queue=topic).json()["messages"]]


def fail_one_message(kafka) -> str:
    """Returns a topic whose only message is a dead letter of GROUP."""
    topic, broker = kafka.topic(), kafka.queen
    broker.push([{"queue": topic, "partition": "0", "payload": "the only copy"}])
    broker.ack_all(broker.pop(topic, consumerGroup=GROUP, subscriptionMode="all"), GROUP, status="dlq")
    assert dead_letter_payloads(broker, topic) == ["the only copy"]
    return topic


def delete_group(broker, topic: str) -> None:
    assert broker.session.delete(broker.url(f"/api/v1/consumer-groups/{GROUP}/queues/{topic}")).ok


def commit_an_offset(kafka, topic: str) -> None:
    with kafka.consumer({"group.id": GROUP}) as consumer:
        [committed] = consumer.commit(offsets=[TopicPartition(topic, 0, 1)], asynchronous=False)
    assert committed.error is None


def complete_the_message(kafka, topic: str) -> None:
    popped = kafka.queen.pop(topic, consumerGroup=GROUP, subscriptionMode="all")
    assert all(result["success"] for result in kafka.queen.ack_all(popped, GROUP))


@pytest.mark.parametrize("reuse_name", [commit_an_offset, complete_the_message])
def test_a_redrive_skips_the_dead_letters_of_an_earlier_group(queen_kafka, reuse_name):
    broker, topic = queen_kafka.queen, fail_one_message(queen_kafka)
    delete_group(broker, topic)
    reuse_name(queen_kafka, topic)

    redrive = broker.post("/api/v1/redrives", {"queue": topic}).json()
    assert redrive["total"] == 0
    assert redrive["skipped"] == 1
    assert dead_letter_payloads(broker, topic) == ["the only copy"]


def test_redriven_messages_become_dead_letters_when_their_group_is_deleted(queen_kafka):
    broker, topic = queen_kafka.queen, fail_one_message(queen_kafka)
    assert broker.post("/api/v1/redrives", {"queue": topic}).json()["total"] == 1
    wait_until(lambda: dead_letter_payloads(broker, topic) == [])

    delete_group(broker, topic)
    commit_an_offset(queen_kafka, topic)
    assert dead_letter_payloads(broker, topic) == ["the only copy"]
