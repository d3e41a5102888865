"""The times of records: ListOffsets, and the topic configs `message.timestamp.*`."""

import base64
import contextlib
import os
import random
import struct

import pytest
from aiokafka.record.util import calc_crc32c
from confluent_kafka import TIMESTAMP_LOG_APPEND_TIME, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, OffsetSpec

import history
from cluster import Cluster
from harness import BASELINE, BINARY
from iceberg_readers import ICEBERG, DuckDb, wait_committed
from kafka_support import Kafka, bootstrap_of, kafka_env, now_ms
from queue_ops import configure
from test_kafka_frames import Connection, frame, produce_frame, record, sized
from test_kafka_share_groups import receive, worker
from waiting import wait_until

HOUR = 3_600_000
LOG_APPEND_TIME = {"message.timestamp.type": "LogAppendTime"}


def offsets_at(kafka: Kafka, topic: str, *times: int | None) -> list[tuple[int, int]]:
    """The offset and the time of the first record at or after each time. None asks for the highest time."""
    admin = AdminClient(kafka.options)
    specs = [OffsetSpec.max_timestamp() if at is None else OffsetSpec.for_timestamp(at) for at in times]
    found = [
        future.result(60) for spec in specs for future in admin.list_offsets({TopicPartition(topic, 0): spec}).values()
    ]
    return [(one.offset, one.timestamp) for one in found]


def assert_lookups_match_fetch(kafka: Kafka, topic: str, start: int, end: int) -> None:
    records = [(one.offset(), one.timestamp()[1]) for one in kafka.read(topic, end - start, offset=start)]
    assert [offset for offset, _ in records] == list(range(start, end))
    distinct = sorted({at for _, at in records})
    times = [at + more for at in {*distinct[:: len(distinct) // 20 + 1], distinct[-1]} for more in (0, 1)]
    expected = [next((one for one in records if one[1] >= at), (-1, -1)) for at in times]
    assert offsets_at(kafka, topic, *times, None) == [*expected, max(records, key=lambda one: one[1])]


def produce_at(kafka: Kafka, topic: str, times, size: int = 1, options: dict | None = None) -> list:
    return kafka.produce(topic, [{"value": os.urandom(size), "timestamp": at, "partition": 0} for at in times], options)


def delete_before(kafka: Kafka, topic: str, offset: int) -> None:
    admin = AdminClient(kafka.options)
    for future in admin.delete_records([TopicPartition(topic, 0, offset)]).values():
        future.result(60)


def test_offsets_are_found_by_the_time_of_the_record(kafka):
    topic, first = kafka.topic(), now_ms() - 24 * HOUR
    assert offsets_at(kafka, topic, first, None) == [(-1, -1)] * 2
    times = [first, first + HOUR, first + 2 * HOUR]
    produce_at(kafka, topic, times)
    assert offsets_at(kafka, topic, *(at + 1 for at in times)) == [(1, times[1]), (2, times[2]), (-1, -1)]
    produce_at(kafka, topic, [times[2], first])
    assert offsets_at(kafka, topic, None, 2**62) == [(2, times[2]), (-1, -1)]


@pytest.mark.parametrize("encrypted", [False, True])
def test_lookups_agree_with_fetch_however_a_record_was_written(make_broker, encrypted):
    broker = make_broker(**kafka_env(QUEEN_ENCRYPTION_KEY="7" * 64)).start()
    kafka, rng, first = Kafka(bootstrap_of(broker)), random.Random(1), now_ms() - 24 * HOUR
    configure(broker, "t", encryptionEnabled=encrypted)

    def push(*times) -> int:
        items = [{"queue": "t", "partition": "0", "payload": 1, **({"timestamp": at} if at else {})} for at in times]
        return broker.push(items)[-1]["offset"] + 1

    produce_at(kafka, "t", [first + 10 * n + rng.randrange(200) for n in range(200)], 20_000, {"batch.num.messages": 7})
    push(first + 3000, first)
    producer = Producer({**kafka.options, "transactional.id": "t"})
    producer.list_topics("t", 60)
    producer.init_transactions(60)
    producer.begin_transaction()
    for at in (first + 4000, first + 3500):
        producer.produce("t", os.urandom(600_000), timestamp=at)
    producer.commit_transaction(60)
    timer = {
        "op": "schedule",
        "queue": "t",
        "partition": "0",
        "timerKey": "k",
        "delayMs": 0,
        "txn": "timer",
        "timestamp": first + 5000,
        "payload": base64.b64encode(b"1").decode(),
    }
    assert broker.post("/api/v1/timers", [timer]).ok
    assert kafka.read("t", 1, offset=204)[0].timestamp()[1] == first + 5000
    assert_lookups_match_fetch(kafka, "t", 0, 205)

    for times in ([None], [first], [first, None], [None] * 1100, [first + 48 * HOUR], [None] * 1100, [first], [None]):
        end = push(*times)
    broker.kill9()
    broker.start()
    assert_lookups_match_fetch(kafka, "t", 0, end)
    for start in (100, end - 1102, end - 2):  # the second is just after the highest time
        delete_before(kafka, "t", start)
        assert_lookups_match_fetch(kafka, "t", start, end)


def test_a_lookup_reads_a_small_part_of_the_partition(queen_kafka):
    def bytes_read() -> int:
        with open(f"/proc/{queen_kafka.queen.process.pid}/io") as counters:
            return int(counters.readline().split()[1])

    topic = queen_kafka.topic()
    produce_at(queen_kafka, topic, range(1, 201), 100_000, {"batch.num.messages": 2})
    for _ in range(20):
        queen_kafka.queen.push(
            [{"queue": topic, "partition": "0", "payload": os.urandom(5000).hex()} for _ in range(100)]
        )
    last = queen_kafka.read(topic, 1, offset=2199)[0].timestamp()[1]
    for at, offset in ((190, 189), (last, 2100), (last + 1, -1), (None, 2100)):
        before = bytes_read()
        assert offsets_at(queen_kafka, topic, at)[0][0] == offset
        assert (offset > 0) * 50_000 <= bytes_read() - before < 5 << 20


def test_a_share_group_that_starts_by_duration_goes_by_the_time_of_records(queen_kafka):
    topic = queen_kafka.topic(2)
    produce_at(queen_kafka, topic, [now_ms() - hours * HOUR for hours in (5, 3)])
    queen_kafka.produce(
        topic, [{"value": f"{hours}", "timestamp": now_ms() - hours * HOUR, "partition": 1} for hours in (3, 1)]
    )
    queen_kafka.configure_group(topic, {"share.auto.offset.reset": "by_duration:PT2H"})
    with worker(queen_kafka, topic) as consumer:
        assert [one.value() for one in receive(consumer)] == [b"1"]


def test_a_topic_limits_how_far_a_timestamp_is_from_the_clock(kafka):
    limits = {"message.timestamp.before.max.ms": str(2 * HOUR), "message.timestamp.after.max.ms": str(HOUR)}
    topic, now = kafka.topic(config=limits), now_ms()
    for wrong in (now - 3 * HOUR, now + 2 * HOUR):
        assert produce_at(kafka, topic, [wrong]) == ["INVALID_TIMESTAMP"]
    assert produce_at(kafka, topic, [now - HOUR, now + HOUR // 2]) == [0, 1]
    assert produce_at(kafka, kafka.topic(config=limits | LOG_APPEND_TIME), [1]) == [0]


@pytest.mark.parametrize("config", [{}, {"compression.type": "lz4"}], ids=["stored", "rebuilt"])
def test_log_append_time_replaces_the_time_of_the_producer(kafka, config):
    topic, told = kafka.topic(config=LOG_APPEND_TIME | config), []
    producer, began = Producer(kafka.options), now_ms()
    for _ in range(2):
        for at in (1, 2):
            producer.produce(topic, b"1", timestamp=at, on_delivery=lambda _, sent: told.append(sent.timestamp()))
        producer.flush()
        wait_until(lambda: now_ms() > told[-1][1])
    assert all(kind == TIMESTAMP_LOG_APPEND_TIME and began <= at <= now_ms() for kind, at in told)
    assert [one.timestamp() for one in kafka.read(topic, 4)] == told
    assert_lookups_match_fetch(kafka, topic, 0, 4)


def test_a_repeated_batch_gets_the_log_append_time_of_its_first_copy(kafka):
    topic = kafka.topic(config=LOG_APPEND_TIME)
    assert kafka.produce(topic, [{"value": b"0"}], {"enable.idempotence": True}) == [0]
    with Connection(kafka.bootstrap) as connection:
        producer, epoch = struct.unpack(">qh", connection.call(frame(22, 0, struct.pack(">hi", -1, 0)))[-10:])

        def send(sequence: int) -> tuple[int, int, int]:
            covered = struct.pack(">hiqqqhii", 0, 0, 1, 1, producer, epoch, sequence, 1) + record()
            batch = bytes(8) + sized(struct.pack(">ibI", -1, 2, calc_crc32c(covered)) + covered)
            result = struct.unpack(">hqq", connection.call(produce_frame(topic, batch))[-30:-12])
            wait_until(lambda: now_ms() > result[2])
            return result

        first = [send(sequence) for sequence in range(7)]
        assert [send(sequence) for sequence in range(2, 7)] == first[2:]
    assert first == [(0, one.offset(), one.timestamp()[1]) for one in kafka.read(topic, 7, offset=1)]


def test_pops_search_and_the_table_have_the_log_append_time(make_broker, bucket):
    settings = bucket.settings("*", **ICEBERG)
    broker = make_broker(**kafka_env(**settings)).start()
    kafka = Kafka(bootstrap_of(broker))
    kafka.produce(kafka.topic(config=LOG_APPEND_TIME, name="t"), [{"key": "k", "value": "1", "timestamp": 1}])
    at = kafka.read("t", 1)[0].timestamp()[1]
    assert at > 1
    assert broker.pop("t")["messages"][0]["timestamp"] == at
    assert broker.get("/api/v1/resources/queues/t/search", key="k").json()["messages"][0]["timestamp"] == at
    wait_committed(broker, "t", 1)
    [(stored,)] = DuckDb(broker.url(""), settings).rows("t", ["_timestamp"])
    assert round(stored.timestamp() * 1000) == at


@pytest.mark.full
def test_lookups_continue_into_the_lake(make_broker, bucket):
    broker = make_broker(**kafka_env(), **bucket.settings("orders", **history.HISTORY)).start()
    kafka = Kafka(bootstrap_of(broker))
    history.configure_history(broker)
    produce_at(kafka, "orders", [1000 + 10 * n + n % 3 * 20 for n in range(60)], 50_000, {"batch.num.messages": 5})
    history.push_history(broker, ["0"], range(1100))
    history.empty_the_log(broker)
    produce_at(kafka, "orders", [5, now_ms() + HOUR])
    assert_lookups_match_fetch(kafka, "orders", 0, 1162)


@pytest.mark.full
def test_records_from_before_and_during_an_upgrade_are_found_on_every_leader(work):
    assert (BASELINE / "queen").exists(), "run scripts/build baseline"
    with contextlib.closing(Cluster(work, QUEEN_RAFT_CLUSTER_VERSION_MS="100")) as cluster:
        for node in cluster:
            node.binary = BASELINE / "queen"
            node.settings.update(kafka_env())
        kafka = Kafka(bootstrap_of(*cluster.start()))
        topic, times = kafka.topic(), iter(range(1000, 10_000, 10))

        def write() -> int:
            produce_at(kafka, topic, [next(times) for _ in range(20)], 60_000, {"enable.idempotence": True})
            return (
                max(
                    node.push([{"queue": topic, "partition": "0", "payload": 1, "timestamp": next(times)}])[0]["offset"]
                    for node in cluster
                )
                + 1
            )

        for node in cluster:
            write()
            node.binary = BINARY
            node.restart()
            cluster.leader()
        wait_until(
            lambda: cluster.leader().get("/health").json()["raft"], lambda raft: raft["clusterVersion"] == raft["kinds"]
        )
        end = write()
        assert_lookups_match_fetch(kafka, topic, 0, end)
        cluster.leader().kill9()
        cluster.leader()
        assert_lookups_match_fetch(kafka, topic, 0, end)
