"""The administration of topics."""

import os
import subprocess

import pytest
from confluent_kafka import OFFSET_BEGINNING, Producer, TopicCollection, TopicPartition
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewPartitions, NewTopic

from kafka import KafkaProducer
from kafka_support import Kafka, bootstrap_of, java, kafka_env
from queue_ops import configure
from waiting import wait_until


def result(futures: dict):
    """The result of the only future, or the name of its error."""
    (future,) = futures.values()
    return future.exception(60).args[0].name() if future.exception(60) else future.result()


def configs(admin: AdminClient, topic: str) -> dict[str, str]:
    return {
        name: entry.value for name, entry in result(admin.describe_configs([ConfigResource("topic", topic)])).items()
    }


def alter(admin: AdminClient, topic: str, name: str, value: str | None, operation: str = "SET", **options):
    entry = ConfigEntry(name, value, incremental_operation=AlterConfigOpType[operation])
    return result(
        admin.incremental_alter_configs([ConfigResource("topic", topic, incremental_configs=[entry])], **options)
    )


def test_a_topic_is_created_grown_deleted_and_recreated(kafka):
    admin, topic = AdminClient(kafka.options), kafka.topic(2)
    assert result(admin.create_partitions([NewPartitions(topic, 2)])) == "INVALID_PARTITIONS"
    assert result(admin.create_partitions([NewPartitions(topic, 3)])) is None
    first = wait_until(
        lambda: result(admin.describe_topics(TopicCollection([topic]))), lambda found: len(found.partitions) == 3
    )
    assert kafka.produce(topic, [{"value": "old", "partition": 2}]) == [0]
    assert [result(admin.delete_topics([topic])) for _ in range(2)] == [None, "UNKNOWN_TOPIC_OR_PART"]
    kafka.topic(3, name=topic)
    assert kafka.produce(topic, [{"value": "new", "partition": 2}]) == [0]
    assert kafka.read(topic, 1, 2)[0].value() == b"new"
    assert str(result(admin.describe_topics(TopicCollection([topic]))).topic_id) != str(first.topic_id)


def test_an_invalid_or_only_validated_topic_is_not_created(kafka):
    admin = AdminClient(kafka.options)
    for topic, error in [
        (NewTopic(kafka.topic()), "TOPIC_ALREADY_EXISTS"),
        (NewTopic("a b"), "TOPIC_EXCEPTION"),
        (NewTopic("never", 0), "INVALID_PARTITIONS"),
        (NewTopic("never", 1, 3), "INVALID_REPLICATION_FACTOR"),
        (NewTopic("never", config={"retention.ms": "soon"}), "INVALID_CONFIG"),
        (NewTopic("never", config={"colour": "red"}), "INVALID_CONFIG"),
    ]:
        assert result(admin.create_topics([topic])) == error
    assert result(admin.create_topics([NewTopic("never")], validate_only=True)) is None
    assert "never" not in admin.list_topics(timeout=60).topics


@pytest.mark.filterwarnings("ignore:alter_configs")
def test_configs_are_set_appended_deleted_and_replaced(kafka):
    admin, topic = AdminClient(kafka.options), kafka.topic(config={"max.message.bytes": "200"})

    def expect(*expected: str) -> None:
        wait_until(
            lambda: configs(admin, topic),
            lambda found: (found["cleanup.policy"], found["max.message.bytes"]) == expected,
        )

    assert alter(admin, topic, "max.message.bytes", "900", validate_only=True) is None
    assert kafka.produce(topic, [{"value": bytes(300)}]) == ["MSG_SIZE_TOO_LARGE"]
    alter(admin, topic, "cleanup.policy", "compact", "APPEND")
    alter(admin, topic, "cleanup.policy", "delete", "SUBTRACT")
    alter(admin, topic, "max.message.bytes", None, "DELETE")
    expect("compact", "1048588")
    result(admin.alter_configs([ConfigResource("topic", topic, {"max.message.bytes": "400"})]))
    expect("delete", "400")


def test_a_config_that_queen_cannot_honour_is_refused(queen_kafka):
    admin, topic = AdminClient(queen_kafka.options), queen_kafka.topic()
    before = configs(admin, topic)
    for name, value in {
        "unclean.leader.election.enable": "true",
        "message.timestamp.type": "EventTime",
        "compression.type": "brotli",
        "min.insync.replicas": "2",
        "queen.partitioning": "key",
        "remote.storage.enable": "true",
    }.items():
        assert alter(admin, topic, name, value) == "INVALID_CONFIG", name
    assert configs(admin, queen_kafka.topic(config=before)) == configs(admin, topic) == before


@pytest.mark.filterwarnings("ignore:alter_configs")
def test_the_limits_of_a_queue_are_topic_configs(queen_kafka):
    admin, topic = (
        AdminClient(queen_kafka.options),
        queen_kafka.topic(config={"queen.rate.limit": "100/s:10", "queen.on.exhausted": "hold"}),
    )
    configure(queen_kafka.queen, topic, maxSize=7)
    for name, good, bad in [
        ("queen.priority", "-3", "high"),
        ("queen.max.concurrency", "2", "-1"),
        ("queen.partition.rate.limit", "1/7d", "1/8d"),
    ]:
        assert alter(admin, topic, name, good) is None, name
        assert alter(admin, topic, name, bad) == "INVALID_CONFIG", name
    assert alter(admin, topic, "queen.on.exhausted", None, "DELETE") is None
    assert result(admin.alter_configs([ConfigResource("topic", topic, {"max.message.bytes": "400"})])) is None
    assert (
        configs(admin, topic).items()
        >= {"queen.rate.limit": "100/1s:10", "queen.max.size": "7", "queen.on.exhausted": "advance"}.items()
    )
    options = queen_kafka.queen.get(f"/api/v1/resources/queues/{topic}").json()["options"]
    assert options["priority"] == -3
    assert options["maxConcurrency"] == 2
    assert options["partitionRateLimit"] == {"messages": 1, "seconds": 604800, "burst": 1}


def test_the_limits_of_a_group_are_group_configs_that_name_the_topic(queen_kafka):
    admin, topic = AdminClient(queen_kafka.options), queen_kafka.topic()
    name = f"queen.rate.limit.{topic}"

    def change(config: str, value: str | None):
        entry = ConfigEntry(config, value, incremental_operation=AlterConfigOpType["SET" if value else "DELETE"])
        return result(admin.incremental_alter_configs([ConfigResource("group", "paced", incremental_configs=[entry])]))

    def described() -> dict:
        return result(admin.describe_configs([ConfigResource("group", "paced")]))

    assert [change(name, "fast"), change(name + "-none", "1/s"), change(name, "5/m")] == [
        "INVALID_CONFIG",
        "INVALID_CONFIG",
        None,
    ]
    assert described()[name].value == "5/1m"
    [own] = queen_kafka.queen.get(f"/api/v1/resources/queues/{topic}/limits").json()["groups"]
    assert own["consumerGroup"] == "paced"
    assert own["rateLimit"] == {"messages": 5, "seconds": 60, "burst": 1}
    assert change(name, None) is None
    assert name not in described()


# The defaults of Kafka 4.4.
KAFKA_DEFAULTS = dict(
    line.split("=")
    for line in """
    cleanup.policy=delete compression.gzip.level=-1 compression.lz4.level=9 compression.type=producer
    compression.zstd.level=3 delete.retention.ms=86400000 errors.deadletterqueue.group.enable=false
    file.delete.delay.ms=60000 flush.messages=9223372036854775807 flush.ms=9223372036854775807
    follower.replication.throttled.replicas= index.interval.bytes=4096 leader.replication.throttled.replicas=
    local.retention.bytes=-2 local.retention.ms=-2 max.compaction.lag.ms=9223372036854775807
    max.decompressed.message.bytes=2147483639 max.message.bytes=1048588 message.timestamp.after.max.ms=3600000
    message.timestamp.before.max.ms=9223372036854775807 message.timestamp.type=CreateTime
    min.cleanable.dirty.ratio=0.5 min.compaction.lag.ms=0 min.insync.replicas=1 preallocate=false
    remote.copy.lag.bytes=-1 remote.copy.lag.ms=0 remote.log.copy.disable=false remote.log.delete.on.disable=false
    remote.storage.enable=false retention.bytes=-1 retention.ms=604800000 segment.bytes=1073741824
    segment.index.bytes=10485760 segment.jitter.ms=0 segment.ms=604800000
    unclean.leader.election.enable=false""".split()
)


def test_a_topic_is_created_with_all_defaults_of_kafka(kafka):
    assert len(KAFKA_DEFAULTS) == 37
    assert configs(AdminClient(kafka.options), kafka.topic(config=KAFKA_DEFAULTS)).items() >= KAFKA_DEFAULTS.items()


def test_configs_are_synced_as_mirrormaker_does_by_deleting_the_defaults(kafka):
    admin, topic = (
        AdminClient(kafka.options),
        kafka.topic(config={"retention.ms": "604800000", "compression.gzip.level": "9"}),
    )
    # The last two names are from Kafka 3.
    deleted = [
        *KAFKA_DEFAULTS.keys() - {"retention.ms"},
        "message.format.version",
        "message.downconversion.enable",
    ]
    entries = [ConfigEntry(name, None, incremental_operation=AlterConfigOpType.DELETE) for name in deleted]
    entries.append(ConfigEntry("retention.ms", "2592000000", incremental_operation=AlterConfigOpType.SET))
    assert (
        result(admin.incremental_alter_configs([ConfigResource("topic", topic, incremental_configs=entries)])) is None
    )
    wait_until(
        lambda: configs(admin, topic),
        lambda found: (found["retention.ms"], found["compression.gzip.level"]) == ("2592000000", "-1"),
    )


def test_values_are_checked_as_kafka_does(kafka):
    admin, topic = AdminClient(kafka.options), kafka.topic(config={"max.compaction.lag.ms": "10"})
    for name, good, bad in [
        ("compression.gzip.level", "1", "0"),
        ("compression.lz4.level", " 17 ", "18"),
        ("compression.zstd.level", "-131072", "23"),
        ("index.interval.bytes", "0", "2147483648"),
        ("segment.index.bytes", "4", "3"),
        ("local.retention.ms", "-1", "-3"),
        ("preallocate", "TRUE", "yes"),
        ("leader.replication.throttled.replicas", "0:1, 1:2", "0"),
        ("segment.ms", "100", "0"),
        ("cleanup.policy", "compact, delete", "erase"),
        ("min.compaction.lag.ms", "10", "11"),
        ("min.cleanable.dirty.ratio", "1", "1.5"),
    ]:
        assert alter(admin, topic, name, good) is None, name
        assert alter(admin, topic, name, bad) == "INVALID_CONFIG", name


def test_delete_records_moves_the_start_into_a_batch(kafka):
    admin, topic = AdminClient(kafka.options), kafka.topic()
    kafka.produce(topic, [{"value": str(n)} for n in range(5)])
    assert result(admin.delete_records([TopicPartition(topic, 0, 6)])) == "OFFSET_OUT_OF_RANGE"
    assert result(admin.delete_records([TopicPartition(topic, 0, 3)])).low_watermark == 3
    assert [one.value() for one in kafka.read(topic, 2, offset=OFFSET_BEGINNING)] == [b"3", b"4"]


def test_retention_removes_what_delete_records_left_and_spares_a_compacted_topic(make_broker):
    kafka = Kafka(bootstrap_of(make_broker(**kafka_env(RETENTION_INTERVAL="100")).start()))
    admin, kept, expiring = (
        AdminClient(kafka.options),
        kafka.topic(config={"cleanup.policy": "compact", "retention.ms": "1"}),
        kafka.topic(),
    )
    for topic in (kept, expiring):
        kafka.produce(topic, [{"key": "k", "value": "v"}] * 3)
    result(admin.delete_records([TopicPartition(expiring, 0, 1)]))
    alter(admin, expiring, "retention.ms", "1")
    with kafka.consumer() as consumer:
        wait_until(
            lambda: consumer.get_watermark_offsets(TopicPartition(expiring, 0), 60), lambda found: found == (3, 3)
        )
        assert consumer.get_watermark_offsets(TopicPartition(kept, 0), 60) == (0, 3)


@pytest.mark.parametrize("by", ["client", pytest.param("tool", marks=pytest.mark.full)])
def test_retention_bytes_advances_the_earliest_offset(make_broker, by):
    kafka = Kafka(bootstrap_of(make_broker(**kafka_env(RETENTION_INTERVAL="100")).start()))
    kept, limited = kafka.topic(config={"cleanup.policy": "compact", "retention.bytes": "1"}), kafka.topic()
    producer = Producer({**kafka.options, "compression.type": "zstd"})
    for n in range(10):
        for topic in (kept, limited):
            producer.produce(topic, key=str(n), value=bytes(10_000))
        assert producer.flush(60) == 0
    if by == "client":
        assert alter(AdminClient(kafka.options), limited, "retention.bytes", "25000") is None
    else:
        subprocess.check_call(
            java(
                "org.apache.kafka.tools.ConfigCommand",
                "--bootstrap-server",
                kafka.bootstrap,
                "--alter",
                "--topic",
                limited,
                "--add-config",
                "retention.bytes=25000",
            )
        )
    with kafka.consumer() as consumer:
        wait_until(
            lambda: consumer.get_watermark_offsets(TopicPartition(limited, 0), 60), lambda found: found == (7, 10)
        )
        assert consumer.get_watermark_offsets(TopicPartition(kept, 0), 60) == (0, 10)
    assert [record.key() for record in kafka.read(limited, 3, offset=OFFSET_BEGINNING)] == [b"7", b"8", b"9"]


@pytest.mark.full
def test_the_kafka_topics_tool(kafka):
    def tool(*options: str) -> str:
        return subprocess.check_output(
            java(
                "org.apache.kafka.tools.TopicCommand",
                "--bootstrap-server",
                kafka.bootstrap,
                "--topic",
                "tool",
                *options,
            ),
            text=True,
        )

    tool("--create", "--config", "retention.ms=60000")
    tool("--alter", "--partitions", "4")
    described = tool("--describe")
    assert "PartitionCount: 4" in described
    assert "retention.ms=60000" in described
    tool("--delete")
    assert tool("--list").strip() == ""


def test_offsets_that_kafka_clients_rely_on_never_restart(queen_kafka):
    queen = queen_kafka.queen
    queen.push([{"queue": "plain", "partition": str(n), "payload": n} for n in range(100)])
    with queen_kafka.consumer() as consumer:
        assert len(consumer.list_topics("plain", 60).topics["plain"].partitions) == 100
        consumer.commit(offsets=[TopicPartition("plain", 0, 1)], asynchronous=False)
    for queue, partition, status in ((queen_kafka.topic(), 0, 409), ("plain", 0, 409), ("plain", 99, 200)):
        assert (
            queen.session.delete(queen.url(f"/api/v1/resources/queues/{queue}/partitions/{partition}")).status_code
            == status
        )


def test_an_encrypted_topic_on_a_node_without_a_key_fails_alone(make_broker):
    broker = make_broker(**kafka_env()).start(QUEEN_ENCRYPTION_KEY="7" * 64)
    broker.post("/api/v1/configure", {"queue": "secret", "options": {"encryptionEnabled": True}}).raise_for_status()
    broker.terminate()
    # librdkafka would send a request for each topic.
    producer = KafkaProducer(bootstrap_servers=bootstrap_of(broker.start()), linger_ms=10_000, enable_idempotence=False)
    secret, plain = (producer.send(topic, b"1") for topic in ("secret", "plain"))
    producer.flush()
    producer.close()
    assert type(secret.exception).__name__ == "PolicyViolationError"
    assert plain.get().offset == 0


@pytest.mark.full
def test_segment_bytes_seals_the_file_of_its_topic(queen_kafka):
    for config in ({}, {"segment.bytes": "1048576"}):
        topic = queen_kafka.topic(config=config)
        queen_kafka.produce(topic, [{"value": os.urandom(600_000)}] * 2)
    assert len(wait_until(lambda: list(queen_kafka.queen.directory.rglob("*.qidx")))) == 1
    assert alter(AdminClient(queen_kafka.options), topic, "segment.bytes", "100") == "INVALID_CONFIG"


def test_creating_a_topic_never_makes_a_queue_lose_messages(queen_kafka):
    admin, broker = AdminClient(queen_kafka.options), queen_kafka.queen
    broker.push([{"queue": "jobs", "payload": "unread"}])
    broker.post(
        "/api/v1/configure", {"queue": "hourly", "options": {"retentionEnabled": True, "retentionSeconds": 3600}}
    ).raise_for_status()
    for name, config in [
        ("jobs", {"retention.ms": "1000"}),
        ("jobs", {"retention.ms": "604800000"}),
        ("hourly", {"retention.ms": "3599000"}),
        ("jobs", {"retention.bytes": "1000000"}),
        ("jobs", {"cleanup.policy": "compact"}),
        ("hourly", {"cleanup.policy": "compact,delete"}),
    ]:
        for validate_only in (True, False):
            assert (
                result(admin.create_topics([NewTopic(name, 1, config=config)], validate_only=validate_only))
                == "TOPIC_ALREADY_EXISTS"
            ), (name, config)
    assert [configs(admin, name)["retention.ms"] for name in ("jobs", "hourly")] == ["-1", "3600000"]

    queen_kafka.topic(name="jobs")
    queen_kafka.topic(name="hourly", config={"retention.ms": "3600000"})
    assert configs(admin, "jobs")["retention.ms"] == "-1"
    assert broker.pop("jobs")["messages"][0]["data"] == "unread"
