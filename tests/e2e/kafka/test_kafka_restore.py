"""What Kafka's producers and records find after a restore, from a backup or from the lake."""

import json

from confluent_kafka import Producer

from backups import back_up, queenctl
from compacted import PROMPT, read_to_end
from iceberg_readers import ICEBERG
from kafka_support import Kafka, bootstrap_of, kafka_env, start_kafka
from test_lake_verify import ctl
from waiting import wait_until


def start_from(archive, make_broker, **settings: str) -> Kafka:
    broker = make_broker("restored", **kafka_env(**settings))
    _, notes = queenctl("restore", archive, broker.directory)
    assert "Restart any Kafka producers that use transactions" in notes
    return Kafka(bootstrap_of(broker.start()), broker)


def start_mirrored(make_broker, bucket) -> Kafka:
    return start_kafka(make_broker, **bucket.settings("*", **ICEBERG))


def stop_when_mirrored(kafka: Kafka, records: int) -> None:
    kafka.queen.wait_sink("orders", lambda row: row["records"] == records)
    assert kafka.queen.terminate() == 0


def restore_lake(bucket, kafka: Kafka, *options: str):
    """A backup has the sink's commit pointer if a window happened to close before it."""
    options = ("--allow-duplicate-rows", *options)
    return ctl(bucket, "restore", "orders", "--json", "--server", kafka.queen.url(""), *options)


def values(kafka: Kafka, partition: int = 0) -> list[bytes]:
    return [message.value() for message in read_to_end(kafka, "orders", partition)]


def test_idempotent_producers_go_on_after_a_restore(make_broker, work):
    old, errors = start_kafka(make_broker), []
    old.topic(name="orders")
    options = {**old.options, "enable.idempotence": True, "reconnect.backoff.max.ms": 100}

    def send(producer: Producer, value: str) -> None:
        producer.produce("orders", value, on_delivery=lambda error, _: errors.append(error and error.name()))
        assert producer.flush(60) == 0

    before = Producer(options)
    send(before, "in the backup")
    archive = back_up(old.queen, work / "queen.tar")
    after = Producer(options)
    for producer in (before, after):
        send(producer, "lost")
    old.queen.kill9()

    new = start_from(archive, make_broker, QUEEN_KAFKA_PORT=old.queen.settings["QUEEN_KAFKA_PORT"])
    send(after, "started after it")
    send(before, "started before it")
    assert errors == [None] * 5
    assert values(new) == [b"in the backup", b"started after it", b"started before it"]


def test_a_restore_from_the_lake_finds_the_batches_that_a_backup_has(make_broker, bucket, work):
    old = start_mirrored(make_broker, bucket)
    old.topic(2, name="orders")
    records = [{"value": b"%d" % number, "partition": number % 2} for number in range(10)]
    old.produce("orders", records[:6])
    archive = back_up(old.queen, work / "queen.tar")
    old.produce("orders", records[6:])
    stop_when_mirrored(old, 10)

    # This record takes an offset that another has in the lake.
    new = start_from(archive, make_broker)
    new.produce("orders", [{"value": b"new", "partition": 0}])

    stopped = restore_lake(bucket, new)
    assert stopped.returncode == 1, stopped.stdout + stopped.stderr
    assert "--skip-duplicates" in stopped.stderr, stopped.stdout + stopped.stderr
    report = json.loads(restore_lake(bucket, new, "--skip-duplicates").stdout)
    assert report["restored"] == 4
    assert report["skipped"] == 6
    assert values(new, 0) == [b"0", b"2", b"4", b"new", b"6", b"8"]
    assert values(new, 1) == [b"1", b"3", b"5", b"7", b"9"]


def test_a_restore_from_the_lake_does_not_bring_back_what_compaction_has_removed(make_broker, bucket, work):
    old = start_mirrored(make_broker, bucket)
    old.topic(name="orders", config=PROMPT)
    old.produce("orders", [{"key": "k", "value": value} for value in ("1", "2", "3")])
    wait_until(lambda: values(old) == [b"3"], interval=0.1)
    archive = back_up(old.queen, work / "queen.tar")
    stop_when_mirrored(old, 3)

    new = start_from(archive, make_broker)
    stopped = restore_lake(bucket, new, "--skip-duplicates")
    assert stopped.returncode == 1, stopped.stdout + stopped.stderr
    assert "is compacted" in stopped.stderr, stopped.stdout + stopped.stderr
    assert values(new) == [b"3"]


def test_a_restore_from_the_lake_keeps_the_white_space_around_a_value(make_broker, bucket):
    old, sent = start_mirrored(make_broker, bucket), [b'{"a": 1}\n', b"1", b' \t"text"\r\n', b" null ", None, b"\xff "]
    old.produce(old.topic(name="orders"), [{"key": "k", "value": value} for value in sent])
    stop_when_mirrored(old, len(sent))

    new = start_kafka(make_broker, "empty")
    done = restore_lake(bucket, new)
    assert done.returncode == 0, done.stderr
    assert values(new) == sent
