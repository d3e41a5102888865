"""Consumer groups of both protocols, through librdkafka."""

import contextlib
import itertools
import secrets

import pytest
from confluent_kafka import ConsumerGroupTopicPartitions, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient

from cluster import Cluster
from kafka_support import AGAINST_APACHE, Kafka, bootstrap_of, kafka_env, poll
from requirements import require
from waiting import wait_until


@pytest.fixture
def group() -> str:
    return secrets.token_hex(4)


@pytest.fixture(params=["classic", "consumer"])
def protocol(request) -> str:
    return request.param


def member(kafka: Kafka, group: str, protocol: str = "classic", options: dict | None = None):
    if protocol == "consumer" and kafka.queen:
        kafka.configure_group(group, {"consumer.heartbeat.interval.ms": "100"})
    classic = {"heartbeat.interval.ms": 100} if protocol == "classic" else {}
    return kafka.consumer({"group.id": group, "group.protocol": protocol, **classic, **(options or {})})


def assigned(consumer) -> list[int]:
    assert consumer.poll(0.01) is None
    return [one.partition for one in consumer.assignment()]


def wait_shares(consumers: list, count: int) -> list[list[int]]:
    return wait_until(
        lambda: list(map(assigned, consumers)), lambda shares: all(len(share) == count for share in shares)
    )


def error_of(action) -> str:
    with pytest.raises(KafkaException) as raised:
        action()
    return raised.value.args[0].name()


def test_members_divide_the_partitions_and_take_over_from_one_that_leaves(kafka, group, protocol):
    topic, admin = kafka.topic(4), AdminClient(kafka.options)
    with member(kafka, group, protocol) as first:
        first.subscribe([topic])
        wait_shares([first], 4)
        with member(kafka, group, protocol) as second:
            second.subscribe([f"^{topic}.*"])
            assert sorted(itertools.chain(*wait_shares([first, second], 2))) == [0, 1, 2, 3]
            described = admin.describe_consumer_groups([group])[group].result()
            assert [len(one.assignment.topic_partitions) for one in described.members] == [2, 2]
            assert described.type.name == protocol.upper()
        wait_shares([first], 4)
        assert error_of(admin.delete_consumer_groups([group])[group].result) == "NON_EMPTY_GROUP"


@pytest.mark.full
def test_a_static_member_restarts_without_a_rebalance(kafka, group, protocol):
    topic, assignments = kafka.topic(2), []
    with member(kafka, group, protocol) as other:
        other.subscribe([topic], on_assign=lambda _, partitions: assignments.append(partitions))
        seen = []
        for _ in range(2):
            with member(kafka, group, protocol, {"group.instance.id": "host-1"}) as static:
                static.subscribe([topic])
                seen.append((wait_shares([other, static], 1), len(assignments)))
        assert seen[0] == seen[1]


def test_only_current_members_commit_while_a_group_has_any(kafka, group, protocol):
    topic, admin = kafka.topic(), AdminClient(kafka.options)
    offsets = [TopicPartition(topic, 0, 5, "a note")]

    def commit_as_tool():
        return (
            admin.alter_consumer_group_offsets([ConsumerGroupTopicPartitions(group, offsets)])[group]
            .result()
            .topic_partitions[0]
            .error
        )

    with member(kafka, group, protocol) as consumer:
        consumer.subscribe([topic])
        wait_shares([consumer], 1)
        former = consumer.consumer_group_metadata()
        assert commit_as_tool().name() == "UNKNOWN_MEMBER_ID"
    producer = Producer({**kafka.options, "transactional.id": group})
    producer.init_transactions(60)
    producer.begin_transaction()
    assert error_of(lambda: producer.send_offsets_to_transaction(offsets, former, 60)) == "UNKNOWN_MEMBER_ID"
    producer.abort_transaction(60)

    assert commit_as_tool() is None
    [stored] = admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions(group)])[group].result().topic_partitions
    assert stored.offset == 5
    assert stored.metadata == "a note"
    assert group in [one.group_id for one in admin.list_consumer_groups().result().valid]
    admin.delete_consumer_groups([group])[group].result()
    assert (
        admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions(group)])[group].result().topic_partitions == []
    )


def test_a_committed_offset_is_the_cursor_of_the_group(queen_kafka):
    topic, broker = queen_kafka.topic(), queen_kafka.queen
    queen_kafka.produce(topic, [{"value": "1"}] * 3)
    with member(queen_kafka, "g", options={"client.id": "worker-1"}) as consumer:
        consumer.subscribe([topic])
        consumer.commit(poll(consumer, 1)[0], asynchronous=False)
        [active] = wait_until(lambda: broker.get("/api/v1/consumer-groups/g/consumers").json()["consumers"])
        assert active["name"] == "worker-1"
    broker.kill9()
    broker.start()
    assert [(one["kind"], one["totalLag"]) for one in broker.get("/api/v1/consumer-groups").json()] == [("kafka", 2)]
    assert broker.get(f"/api/v1/pop/queue/{topic}", consumerGroup="g").status_code == 409
    assert broker.post(f"/api/v1/consumer-groups/g/queues/{topic}/pause", {}).status_code == 409
    assert broker.post(f"/api/v1/consumer-groups/g/queues/{topic}/seek", {"position": "earliest"}).ok
    with member(queen_kafka, "g") as consumer:
        assert consumer.committed([TopicPartition(topic, 0)])[0].offset == 0


def test_a_group_that_pops_can_neither_commit_nor_join(queen_kafka):
    topic = queen_kafka.topic()
    queen_kafka.queen.pop(topic, consumerGroup="g")
    with member(queen_kafka, "g") as consumer:
        assert (
            error_of(lambda: consumer.commit(offsets=[TopicPartition(topic, 0, 1)], asynchronous=False))
            == "INCONSISTENT_GROUP_PROTOCOL"
        )
        consumer.subscribe([topic])
        assert poll(consumer, 1)[0].error().name() == "INCONSISTENT_GROUP_PROTOCOL"


@pytest.mark.full
@pytest.mark.parametrize("stop", ["kill9", "isolate"])
def test_a_group_continues_from_its_offset_under_a_new_leader(work, protocol, stop):
    require(not AGAINST_APACHE, "Queen, because QUEEN_TEST_KAFKA is apache")
    with contextlib.closing(Cluster(work, proxied=stop == "isolate")) as cluster:
        for node in cluster:
            node.settings |= kafka_env()
        old = cluster.start().leader()
        kafka = Kafka(bootstrap_of(*cluster), old)
        topic, assignments = kafka.topic(), []
        kafka.produce(topic, [{"value": "0"}])
        with member(kafka, "g", protocol) as consumer:
            consumer.subscribe([topic], on_assign=lambda _, partitions: assignments.extend(partitions))
            consumer.commit(poll(consumer, 1)[0], asynchronous=False)
            old.kill9() if stop == "kill9" else cluster.isolate(old)
            wait_until(lambda: assigned(consumer) and len(assignments) == 2)
            cluster.leader(cluster.others(old)).push([{"queue": topic, "partition": "0", "payload": 1}])
            assert consumer.commit(poll(consumer, 1)[0], asynchronous=False)[0].offset == 2
