"""Frames and record batches that are written by hand, most of which no client would send."""

import contextlib
import gzip
import select
import socket
import struct
import subprocess
import sys

import cramjam
import pytest
from aiokafka.codec import snappy_encode
from aiokafka.record.util import calc_crc32c
from confluent_kafka import TopicCollection
from confluent_kafka.admin import AdminClient

from allocation_counter import AllocationCounter
from harness import ROOT
from kafka_support import JARS, Kafka, bootstrap_of, kafka_env
from memory import peak_resident_mib
from proxy import start_proxy
from requirements import require
from tokens import HMAC_SETTINGS, token
from waiting import wait_until

CORRUPT_MESSAGE, MESSAGE_TOO_LARGE, INVALID_RECORD = 2, 10, 87
CODECS = [
    (1, lambda data: gzip.compress(data, 1)),
    (2, cramjam.snappy.compress_raw),
    (2, snappy_encode),
    (3, cramjam.lz4.compress),
    (4, cramjam.zstd.compress),
]


def sized(data: bytes, width: int = 4) -> bytes:
    return len(data).to_bytes(width) + data


def frame(key: int, version: int, body: bytes = b"") -> bytes:
    return sized(struct.pack(">hhih", key, version, 7, -1) + body)


def record(key: bytes = b"", value: bytes = b"1") -> bytes:
    """At most 63 bytes, so that each length is one byte."""
    fields = bytes([0, 0, 0, 2 * len(key), *key, 2 * len(value), *value, 0])
    return bytes([2 * len(fields)]) + fields


def batch(records: bytes, count: int = 1, attributes: int = 0, producer: tuple[int, int, int] = (-1, -1, -1)) -> bytes:
    """`producer` is the id, the epoch and the first sequence number."""
    covered = struct.pack(">hiqqqhii", attributes, count - 1, 1, 1, *producer, count) + bytes(records)
    return bytes(8) + sized(struct.pack(">ibI", -1, 2, calc_crc32c(covered)) + covered)


def produce_frame(topic: str, records: bytes, timeout_ms: int = 60_000) -> bytes:
    return frame(
        0,
        7,
        struct.pack(">hhii", -1, -1, timeout_ms, 1)
        + sized(topic.encode(), 2)
        + struct.pack(">ii", 1, 0)
        + sized(records),
    )


class Connection(contextlib.closing):
    def __init__(self, bootstrap: str):
        self.socket = socket.create_connection(tuple(bootstrap.split(":")), timeout=60)
        self.input = self.socket.makefile("rb")
        super().__init__(self)

    def close(self) -> None:
        self.input.close()
        self.socket.close()

    def call(self, request: bytes = b"") -> bytes | None:
        """Returns the next response, or None if the server has closed the connection."""
        with contextlib.suppress(ConnectionError):
            self.socket.sendall(request)
            if size := self.input.read(4):
                return self.input.read(int.from_bytes(size))
        return None

    def produced(self, request: bytes = b"") -> tuple[int, int]:
        """Returns the error code and the offset."""
        return struct.unpack(">hq", self.call(request)[-30:-20])


def test_a_malformed_frame_closes_only_its_connection(kafka):
    for request in [
        b"\x7f\xff\xff\xff",
        b"\xff\xff\xff\xff",
        b"GET / HTTP/1.1\r\n\r\n",
        sized(b""),
        sized(b"\0"),
        frame(999, 0),
        frame(3, 99),
        frame(3, 1, b"\x7f\xff\xff\xff"),
        frame(0, 7, b"\xff"),
    ]:
        with Connection(kafka.bootstrap) as connection:
            assert connection.call(request) is None, request
    with Connection(kafka.bootstrap) as connection:
        assert connection.call(frame(18, 0))[:6] == struct.pack(">ih", 7, 0)


def test_a_node_that_stops_sends_no_metadata_without_brokers(make_broker):
    """The request creates its topics one by one, so the signal arrives while it runs."""
    broker = make_broker(**kafka_env(QUEEN_TEST_FSYNC_DELAY_MS="100")).start()
    with Connection(bootstrap_of(broker)) as connection:
        connection.socket.sendall(
            frame(3, 1, struct.pack(">i", 100) + b"".join(sized(b"t%d" % n, 2) for n in range(100)))
        )
        wait_until(lambda: broker.get("/api/v1/resources/queues").json()["queues"])
        assert broker.terminate() == 0
        response = connection.call()
    assert response is None or int.from_bytes(response[4:8]) == 1


def test_an_invalid_batch_gets_an_error_and_stores_nothing(kafka):
    topic, valid = kafka.topic(), batch(record())
    assert kafka.produce(topic, [{"value": b"0"}]) == [0]
    with Connection(kafka.bootstrap) as connection:
        assert connection.produced(produce_frame(topic, valid[:-2] + b"2\0")) == (CORRUPT_MESSAGE, -1)
        for records in [
            batch(record(), 2),
            batch(record(), 2**31 - 1),
            batch(record() * 2),
            batch(b"", 0),
            valid * 2,
            batch(record(), 1, 0x20),
        ]:
            assert connection.produced(produce_frame(topic, records)) == (INVALID_RECORD, -1), records
        assert connection.produced(produce_frame(topic, valid)) == (0, 1)


def test_requests_may_be_pipelined_deeply_and_split_anywhere(kafka):
    topic = kafka.topic()
    assert kafka.produce(topic, [{"value": b"0"}]) == [0]
    request = produce_frame(topic, batch(record()))
    with Connection(kafka.bootstrap) as connection:
        connection.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        for byte in request:
            connection.socket.send(bytes([byte]))
        connection.socket.sendall(request * 499)
        assert [connection.produced() for _ in range(500)] == [(0, offset) for offset in range(1, 501)]


def test_a_waiting_fetch_gets_the_compression_of_the_first_batch(kafka):
    topic, gzip_codec = kafka.topic(), 1
    assert kafka.produce(topic, [{"value": b"0"}]) == [0]
    from_offset_1 = (
        struct.pack(">iiiibi", -1, 30_000, 1, 1 << 20, 0, 1)
        + sized(topic.encode(), 2)
        + struct.pack(">iiqi", 1, 0, 1, 1 << 20)
    )
    with Connection(kafka.bootstrap) as consumer, Connection(kafka.bootstrap) as producer:
        consumer.socket.sendall(frame(1, 4, from_offset_1))
        assert select.select([consumer.socket], [], [], 0.5)[0] == []
        assert producer.produced(produce_frame(topic, batch(gzip.compress(record() * 100), 100, gzip_codec))) == (0, 1)
        fetched = consumer.call()[48 + len(topic) :]  # the first batch
    offset, attributes = struct.unpack_from(">q13xh", fetched)
    assert offset == 1
    assert attributes & 7 == gzip_codec


def test_a_waiting_share_fetch_gets_the_compression_of_the_first_batch(queen_kafka):
    topic, gzip_codec = queen_kafka.topic(config={"queen.partitioning": "key"}), 1
    queen_kafka.configure_group(topic, {"share.auto.offset.reset": "earliest"})
    admin = AdminClient(queen_kafka.options)
    topic_id = admin.describe_topics(TopicCollection([topic]))[topic].result().topic_id
    partition_0 = (
        struct.pack(">qqbi", topic_id.get_most_significant_bits(), topic_id.get_least_significant_bits(), 2, 0)
        + b"\1\0\0"
    )
    group_and_member = b"\0" + bytes([len(topic) + 1]) + topic.encode() + b"\2m"
    new_session = group_and_member + struct.pack(">iiiiiib", 0, 30_000, 1, 1 << 20, 100, 100, 2) + partition_0 + b"\1\0"
    records = b"".join(record(b"%d" % key, b"v" * 40) for key in range(100))
    with Connection(queen_kafka.bootstrap) as consumer, Connection(queen_kafka.bootstrap) as producer:
        consumer.socket.sendall(frame(78, 1, new_session))
        assert select.select([consumer.socket], [], [], 0.5)[0] == []
        assert producer.produced(produce_frame(topic, batch(gzip.compress(records), 100, gzip_codec)))[0] == 0
        fetched = consumer.call()[55:]  # the first batch
    attributes, count = struct.unpack_from(">21xh34xi", fetched)
    assert count == 100
    assert attributes & 7 == gzip_codec


def test_decompression_is_checked_and_bounded(make_broker):
    broker = make_broker(**kafka_env(QUEEN_MAX_BODY_BYTES="4000000")).start()
    topic = Kafka(bootstrap_of(broker)).topic(config={"max.message.bytes": "4000000"})
    before = peak_resident_mib(broker)
    with Connection(bootstrap_of(broker)) as connection:
        for number, (codec, compress) in enumerate(CODECS):
            valid = bytes(compress(record() * 5000))
            assert connection.produced(produce_frame(topic, batch(compress(bytes(64 << 20)), 1, codec))) == (
                MESSAGE_TOO_LARGE,
                -1,
            )
            for damaged in (valid[:-1], valid + b"x", b""):
                assert connection.produced(produce_frame(topic, batch(damaged, 5000, codec))) == (INVALID_RECORD, -1)
            assert connection.produced(produce_frame(topic, batch(valid, 5000, codec))) == (0, 5000 * number)
    assert peak_resident_mib(broker) - before < 56


@pytest.mark.full
def test_stalled_requests_give_their_memory_to_others(make_broker):
    broker = make_broker(**kafka_env(QUEEN_HTTP_BODY_BUDGET_MB="1")).start()
    topic = Kafka(bootstrap_of(broker)).topic()
    with contextlib.ExitStack() as stack:
        *stalled, honest = (stack.enter_context(Connection(bootstrap_of(broker))) for _ in range(6))
        for connection in stalled:
            connection.call(frame(18, 0) + struct.pack(">i", 1 << 20))
        assert honest.produced(produce_frame(topic, batch(record(value=b"1" * 50) * 500, 500))) == (0, 0)
        assert "queen_kafka_connections 6" not in broker.get("/metrics/prometheus").text


def test_the_waiting_requests_of_a_tenant_leave_memory_to_others(make_broker):
    proxy = start_proxy(make_broker(**kafka_env(QUEEN_HTTP_BODY_BUDGET_MB="1")), QUEEN_PROXY_MAX_BODY_BYTES="100000")
    greedy, other = proxy.provision("greedy"), proxy.provision("other")
    other.push([{"queue": "orders", "partition": "0", "payload": 1}])
    with contextlib.ExitStack() as stack:

        def log_in(tenant) -> Connection:
            connection = stack.enter_context(Connection(bootstrap_of(proxy.broker)))
            connection.call(frame(17, 0, sized(b"PLAIN", 2)))
            assert connection.call(sized(f"\0\0{tenant.key}".encode())) == b""
            return connection

        assert log_in(greedy).call(frame(18, 0, bytes(100_000))) is None
        waiting = [log_in(greedy).socket for _ in range(25)]
        for client in waiting:
            client.sendall(frame(1, 4, struct.pack(">iii", -1, 60_000, 1) + bytes(50_000)))
        assert log_in(other).produced(produce_frame("orders", batch(record(value=b"1" * 50) * 1000, 1000))) == (0, 1)
        assert select.select(waiting, [], [], 0)[0] == [], "the other tenant had to wait until these were closed"


def test_the_first_version_of_the_handshake_is_followed_by_a_bare_token(make_broker):
    broker = make_broker(**kafka_env(**HMAC_SETTINGS)).start()
    for credential, accepted in ((token(role="admin"), True), ("wrong", False)):
        with Connection(bootstrap_of(broker)) as connection:
            assert connection.call(frame(17, 0, sized(b"PLAIN", 2)))[4:6] == b"\0\0"
            assert connection.call(sized(f"\0user\0{credential}".encode())) == (b"" if accepted else None)
            assert bool(connection.call(frame(3, 1, bytes(4)))) == accepted


@pytest.mark.parametrize("partitioning", ["number", "key"])
def test_produce_allocates_at_most_once_per_record(make_broker, work, partitioning):
    """In the whole broker, for one batch of 100 records at a time. Background work can only add to a round."""
    counter = AllocationCounter(work)
    broker = make_broker(**kafka_env(**counter.settings)).start()
    topic = Kafka(bootstrap_of(broker)).topic(config={"queen.partitioning": partitioning})
    request, rounds = (
        produce_frame(topic, batch(b"".join(record(b"%020d" % n, b'"%030d"' % n) for n in range(100)), 100)),
        [],
    )
    with Connection(bootstrap_of(broker)) as connection:
        for _ in range(30):
            before = counter.total()
            assert connection.produced(request)[0] == 0
            rounds.append((counter.total() - before) / 100)
    print(f"allocations per record: {min(rounds)}")
    assert 0 < min(rounds) <= 1


@pytest.mark.full
def test_the_codec_is_what_the_generator_makes_of_kafkas_definitions(work):
    jar, directory = JARS / "kafka-clients-4.4.0.jar", ROOT / "src/server/kafka/protocol"
    require(jar.exists(), "Kafka's jars (scripts/setup full)")
    subprocess.run([sys.executable, directory / "generate.py", jar, work], check=True)
    for name in ("messages.h", "messages.cc"):
        assert (work / name).read_text() == (directory / name).read_text()
