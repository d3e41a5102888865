"""Record batches that are stored as they arrive: docs/internals/kafka-producers.md#stored-batches."""

import gzip
import json
import struct
import time
import uuid

import cramjam
import pytest
from aiokafka.record.default_records import DefaultRecordBatch
from aiokafka.record.util import calc_crc32c
from confluent_kafka import Producer, TopicPartition
from confluent_kafka.admin import AdminClient

import history
from allocation_counter import AllocationCounter
from backups import queenctl
from eviction import TINY_BUDGET, push_until_evicted
from iceberg_readers import DuckDb, wait_committed
from kafka_support import Kafka, bootstrap_of, kafka_env
from queue_ops import configure
from schemas import call, varint
from test_kafka_frames import CODECS, Connection, produce_frame, sized
from test_kafka_transactions import begin
from waiting import wait_until

NOW = int(time.time() * 1000)
GZIP, ZSTD, APPEND_TIME, DELETE_HORIZON = 1, 4, 8, 0x40


def records_of(values, deltas=None) -> bytes:
    """Record n is stamped n milliseconds after the batch."""
    bodies = (
        b"\0"
        + varint(2 * n)
        + varint(2 * (deltas[n] if deltas else n))
        + b"\1"
        + varint(2 * len(value))
        + value
        + b"\0"
        for n, value in enumerate(values)
    )
    return b"".join(varint(2 * len(body)) + body for body in bodies)


def batch_of(records: bytes, count: int, attributes: int = 0, producer=(-1, -1, -1), times=(NOW, 0)) -> bytes:
    covered = struct.pack(">hiqqqhii", attributes, count - 1, *times, *producer, count) + bytes(records)
    return struct.pack(">q", 77) + sized(struct.pack(">ibI", -1, 2, calc_crc32c(covered)) + covered)


def numbers(first: int, end: int) -> list[bytes]:
    return [b"%d" % n for n in range(first, end)]


def fetch(connection, topic: str, offset: int, version: int = 12, bytes_max: int = 1 << 20) -> list[bytes]:
    """Returns the batches."""
    response = call(
        connection,
        "Fetch",
        version,
        replica_id=-1,
        max_bytes=bytes_max,
        isolation_level=1,
        topics=[{"topic": topic.encode(), "partitions": [{"fetch_offset": offset, "partition_max_bytes": bytes_max}]}],
    )
    data, batches = response["responses"][0]["partitions"][0]["records"], []
    while data:
        size = 12 + int.from_bytes(data[8:12])
        batches, data = [*batches, data[:size]], data[size:]
    return batches


def read(batches: list[bytes]) -> list[tuple[int, bytes]]:
    assert all(DefaultRecordBatch(batch).validate_crc() for batch in batches)
    return [(record.offset, record.value) for batch in batches for record in DefaultRecordBatch(batch)]


def expected(first: int, end: int) -> list[tuple[int, bytes]]:
    return list(enumerate(numbers(first, end), first))


@pytest.fixture
def wire(queen_kafka):
    """A connection to a broker with the topic `t`."""
    queen_kafka.topic(name="t")
    with Connection(queen_kafka.bootstrap) as connection:
        yield connection


def test_a_record_written_each_way_reads_the_same_everywhere(make_broker, bucket):
    settings = bucket.settings("orders", **history.HISTORY)
    broker = make_broker(**kafka_env(**settings)).start()
    kafka = Kafka(bootstrap_of(broker))
    kafka.topic(name="orders")
    history.configure_history(broker, retryLimit=0)
    payload = {"text": "compressible " * 40}
    value = json.dumps(payload).encode()
    record = {"value": value, "key": b"ada", "headers": [("type", b"paid")], "timestamp": NOW}
    content = {"key": "ada", "headers": {"type": "paid"}, "timestamp": NOW}

    broker.push([{"queue": "orders", "partition": "0", "payload": payload, **content}])
    for codec in ("none", "gzip", "snappy", "lz4", "zstd"):
        producer = Producer({**kafka.options, "compression.type": codec, "linger.ms": 60_000, "batch.num.messages": 2})
        for _ in range(2):
            producer.produce("orders", **record)
        # flush() would ignore linger.ms, and might send each record alone.
        wait_until(lambda: producer.poll(0.05) and len(producer) == 0)
    producer = begin(kafka, "orders", options={"compression.type": "lz4"})
    producer.produce("orders", **record)
    producer.commit_transaction(60)
    count = 12
    with Connection(kafka.bootstrap) as connection:
        assert [batch[22] & 7 for batch in fetch(connection, "orders", 1)] == [0, 1, 2, 3, 4, 3]
    wait_committed(broker, "orders", count)
    ids = [message["transactionId"] for message in broker.fetch_all("orders", "0")]
    assert len(set(ids)) == count
    assert ids[1:] == sorted(ids[1:])
    assert {uuid.UUID(one).version for one in ids} == {7}

    def check(messages: list[dict]) -> list[dict]:
        messages = sorted(messages, key=lambda message: message["offset"])
        assert [
            (m["transactionId"], m.get("data", m.get("payload")), {name: m[name] for name in content}) for m in messages
        ] == [(one, payload, content) for one in ids]
        return messages

    def check_everywhere(group: str) -> list[str]:
        """Returns the message ids."""
        assert [
            {"value": m.value(), "key": m.key(), "headers": m.headers(), "timestamp": m.timestamp()[1]}
            for m in kafka.read("orders", count, options={"isolation.level": "read_committed"})
        ] == [record] * count
        check(broker.fetch_all("orders", "0"))
        check(broker.get("/api/v1/resources/queues/orders/search", key="ada").json()["messages"])
        rows = DuckDb(broker.url(""), settings).rows("orders", ["offset", "transaction_id", "payload", "_key"])
        assert rows == [(offset, one, value.decode(), b"ada") for offset, one in enumerate(ids)]

        popped = broker.pop("orders", consumerGroup=group, subscriptionMode="all", batch=count)
        check(popped["messages"])
        assert broker.get(f"/api/v1/messages/{popped['partitionId']}/{ids[8]}").json()["id"] == ids[8]
        assert all(result["dlq"] for result in broker.ack_all(popped, group, "dlq"))
        check(broker.get("/api/v1/dlq", queue="orders").json()["messages"])
        assert broker.post("/api/v1/redrives", {"queue": "orders"}).json()["total"] == count
        wait_until(lambda: not broker.get("/api/v1/dlq", queue="orders").json()["messages"])
        return [message["id"] for message in check(history.drain(broker, group))]

    message_ids = check_everywhere("first")
    assert message_ids == ids
    broker.kill9()
    broker.start()
    assert check_everywhere("restarted") == message_ids
    history.empty_the_log(broker)
    check_everywhere("lake")
    assert broker.terminate() == 0
    queenctl("data", "verify", broker.directory)


def test_fetch_sends_the_producers_bytes_under_a_true_header(wire):
    portable = [(0, bytes), *(codec for codec in CODECS if codec[1] is not cramjam.lz4.compress)]
    for number, (codec, compress) in enumerate(portable):
        records = bytes(compress(records_of(numbers(3 * number, 3 * number + 3))))
        assert wire.produced(produce_frame("t", batch_of(records, 3, codec | APPEND_TIME | DELETE_HORIZON))) == (
            0,
            3 * number,
        )
        [fetched] = fetch(wire, "t", 3 * number + 1)
        assert (
            fetched
            == struct.pack(">q", 3 * number)
            + fetched[8:12]
            + bytes(4)
            + batch_of(records, 3, codec, times=(NOW, NOW + 2))[16:]
        )
    end = 3 * len(portable)
    assert read(fetch(wire, "t", 0)) == expected(0, end)
    assert read(fetch(wire, "t", 0, bytes_max=1)) == expected(0, 3)
    assert read(fetch(wire, "t", 0, bytes_max=300)) == expected(0, 6)
    before_zstd = fetch(wire, "t", end - 3, version=9)
    assert read(before_zstd) == expected(end - 3, end)
    assert before_zstd[0][22] & 7 != ZSTD


def test_a_batch_that_some_consumer_would_misread_is_rebuilt(wire):
    values = [b"x" * 100_000] * 2
    records = records_of(values)
    linked_blocks = cramjam.lz4.Compressor(block_linked=True)
    linked_blocks.compress(records)
    for number, batch in enumerate(
        [
            batch_of(records_of(values, deltas=[1, 1]), 2),
            batch_of(records, 2, times=(-1, -1)),
            batch_of(gzip.compress(records[:9]) + gzip.compress(records[9:]), 2, GZIP),
            batch_of(linked_blocks.finish(), 2, 3),
        ]
    ):
        assert wire.produced(produce_frame("t", batch)) == (0, 2 * number)
        [fetched] = fetch(wire, "t", 2 * number)
        assert fetched[61:] != batch[61:]
        assert read([fetched]) == list(enumerate(values, 2 * number))


def test_deleted_records_of_a_batch_are_never_sent(queen_kafka, wire):
    wire.produced(produce_frame("t", batch_of(records_of(numbers(0, 5)), 5)))
    queen_kafka.queen.push([{"queue": "t", "partition": "0", "payload": 5}])
    wire.produced(produce_frame("t", batch_of(records_of(numbers(6, 9)), 3)))
    admin = AdminClient(queen_kafka.options)
    for start in (0, 3, 7):
        [deleted] = admin.delete_records([TopicPartition("t", 0, start)]).values()
        deleted.result(60)
        assert read(fetch(wire, "t", start)) == expected(start, 9)
        assert [
            message["data"]
            for message in queen_kafka.queen.pop("t", consumerGroup=f"g{start}", subscriptionMode="all", batch=9)[
                "messages"
            ]
        ] == [*range(start, 9)]


def test_an_ack_needs_the_exact_id_also_after_its_row_is_evicted(make_broker):
    broker = make_broker(**kafka_env(**TINY_BUDGET)).start()
    kafka = Kafka(bootstrap_of(broker))
    kafka.topic(2, name="t")
    for partition in (0, 1):
        kafka.produce(
            "t",
            [{"value": value, "partition": partition} for value in numbers(0, 6)],
            {"linger.ms": 1000, "batch.num.messages": 6},
        )
    foreign = broker.fetch_all("t", "1")[0]["transactionId"]

    def check(group: str) -> None:
        popped = broker.pop("t", "0", consumerGroup=group, subscriptionMode="all", batch=4)
        first = popped["messages"][0]
        own = uuid.UUID(first["transactionId"]).int
        # The last is that of a message of the batch that has not been delivered.
        forged = [
            foreign,
            first["transactionId"].upper(),
            *(str(uuid.UUID(int=own + step)) for step in (-1, 6, 1 << 64, 4)),
        ]
        assert not any(
            result["success"]
            for result in broker.ack_all({"messages": [{**first, "transactionId": one} for one in forged]}, group)
        )
        assert all(result["success"] for result in broker.ack_all(popped, group))
        assert broker.ack_all({"messages": [{**first, "leaseId": ""}]}, group)[0]["noop"]
        assert (
            broker.get(f"/api/v1/messages/{first['partitionId']}/{popped['messages'][3]['transactionId']}").json()[
                "data"
            ]
            == 3
        )
        assert broker.pop("t", "0", consumerGroup=group)["messages"][0]["data"] == 4

    check("in-memory")
    push_until_evicted(broker)
    check("evicted")
    assert (
        broker.push([{"queue": "t", "partition": "1", "transactionId": foreign, "payload": 6}])[0]["status"] == "queued"
    )
    assert (
        broker.push([{"queue": "t", "partition": "1", "transactionId": foreign, "payload": 7}])[0]["status"]
        == "duplicate"
    )
    assert all(result["success"] for result in broker.ack_all(broker.pop("t", "1", batch=7)))
    assert broker.pop("t", "1") is None


def test_a_batch_counts_with_its_size_after_decompression(queen_kafka, wire):
    records = records_of([b"x" * 100_000] * 2)
    wire.produced(produce_frame("t", batch_of(gzip.compress(records), 2, GZIP)))
    assert queen_kafka.queen.get("/api/v1/resources/queues/t").json()["retainedBytes"] == 61 + len(records)


def test_a_topic_stops_keeping_batches_once_it_is_encrypted_or_names_a_compression(make_broker):
    broker = make_broker(**kafka_env(QUEEN_ENCRYPTION_KEY="7" * 64)).start()
    kafka = Kafka(bootstrap_of(broker))
    kafka.topic(name="t"), kafka.topic(name="gzip", config={"compression.type": "gzip"})
    with Connection(kafka.bootstrap) as connection:
        connection.produced(produce_frame("t", batch_of(records_of([b"before"]), 1)))
        configure(broker, "t", encryptionEnabled=True)
        connection.produced(produce_frame("t", batch_of(records_of([b"afterwards"]), 1)))
        assert read(fetch(connection, "t", 0)) == [(0, b"before"), (1, b"afterwards")]
        assert not broker.files_with("qlog", "afterwards")
        connection.produced(produce_frame("gzip", batch_of(records_of([b"x" * 1000]), 1)))
        assert fetch(connection, "gzip", 0)[0][22] & 7 == GZIP


def test_an_idempotent_produce_allocates_once_for_five_records(make_broker, work):
    """In the whole broker, for requests with eight batches of the Java producer's default size. Background work can
    only add to a round."""
    counter = AllocationCounter(work)
    broker = make_broker(**kafka_env(**counter.settings)).start()
    topic, count, rounds = Kafka(bootstrap_of(broker)).topic(8), 60, []
    with Connection(bootstrap_of(broker)) as connection:
        producer = call(connection, "InitProducerId", 1)["producer_id"]
        for number in range(30):
            batch, before = (
                batch_of(records_of([b"x" * 256] * count), count, producer=(producer, 0, number * count)),
                counter.total(),
            )
            response = call(
                connection,
                "Produce",
                9,
                acks=-1,
                topic_data=[
                    {
                        "name": topic.encode(),
                        "partition_data": [{"index": index, "records": batch} for index in range(8)],
                    }
                ],
            )
            assert [result["base_offset"] for result in response["responses"][0]["partition_responses"]] == [
                number * count
            ] * 8
            rounds.append((counter.total() - before) / (8 * count))
    print(f"allocations per record: {min(rounds)}")
    assert 0 < min(rounds) <= 0.2
