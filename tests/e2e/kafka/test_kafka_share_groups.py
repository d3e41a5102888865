"""Share groups, through librdkafka. test_kafka_java.py has the Java client, which can also renew."""

import collections
import concurrent.futures
import contextlib

import pytest
from confluent_kafka import AcknowledgeType, KafkaException, ShareConsumer, TopicPartition

import history
from cluster import Cluster
from harness import BASELINE, BINARY
from kafka_support import AGAINST_APACHE, Kafka, bootstrap_of, kafka_env
from queue_ops import dead_letters
from requirements import require
from schemas import call, error_codes
from test_kafka_frames import Connection
from waiting import wait_until

OFFSET_OUT_OF_RANGE, UNKNOWN_TOPIC, INVALID_TOPIC, NON_EMPTY_GROUP, GROUP_ID_NOT_FOUND, INVALID_RECORD_STATE = (
    1,
    3,
    17,
    68,
    69,
    121,
)
ACCEPT, RELEASE, REJECT = AcknowledgeType.ACCEPT, AcknowledgeType.RELEASE, AcknowledgeType.REJECT


def keyed_topic(kafka: Kafka, values: str = "", **options) -> str:
    """The key of a value is its first letter. The group of the topic's name reads it from the start."""
    topic = kafka.topic(config={"queen.partitioning": "key"} if kafka.queen else {})
    kafka.configure_group(topic, {"share.auto.offset.reset": "earliest"})
    if kafka.queen:
        assert kafka.queen.post(
            "/api/v1/configure", {"queue": topic, "options": {"retryDelay": 0, "leaseTime": 3600, **options}}
        ).ok
    kafka.produce(topic, [{"key": value[0], "value": value} for value in values.split()], {"enable.idempotence": True})
    return topic


def worker(kafka: Kafka, *topics: str, options: dict | None = None):
    consumer = ShareConsumer(
        {
            **kafka.options,
            "group.id": topics[0],
            "share.acknowledgement.mode": "explicit",
            "fetch.wait.max.ms": 150,
            **(options or {}),
        }
    )
    consumer.subscribe(list(topics))
    return contextlib.closing(consumer)


def receive(consumer) -> list:
    return wait_until(lambda: list(consumer.poll(0.1)), interval=0)


def settle(consumer, **outcomes) -> dict[str, int]:
    """Accepts the next records, except those named. Returns the delivery count of each value."""
    records = receive(consumer)
    for record in records:
        consumer.acknowledge(record, outcomes.get(record.value().decode(), ACCEPT))
    assert not any(consumer.commit_sync().values())
    return {record.value().decode(): record.delivery_count() for record in records}


def test_twenty_keys_stay_in_order_among_three_consumers_that_release_records(kafka):
    topic = keyed_topic(kafka, " ".join(f"{key}{number}" for number in range(10) for key in "abcdefghijklmnopqrst"))
    accepted = []

    def step(consumer) -> bool:
        for record in consumer.poll(0.1):
            release = record.value().endswith(b"3") and record.delivery_count() == 1
            if not release:
                accepted.append(record.value().decode())
            consumer.acknowledge(record, RELEASE if release else ACCEPT)
        return len(accepted) >= 200

    def work(_) -> None:
        with worker(kafka, topic, options={"max.poll.records": 7}) as consumer:
            wait_until(lambda: step(consumer), interval=0)

    with concurrent.futures.ThreadPoolExecutor(3) as threads:
        list(threads.map(work, range(3)))
    by_key = collections.defaultdict(str)
    for key, number in accepted:
        by_key[key] += number
    in_order = list(by_key.values()).count("0123456789")
    assert in_order == 20 if kafka.queen else in_order < 20


def test_a_share_fetch_obeys_the_filter_of_its_group(queen_kafka):
    topic = keyed_topic(queen_kafka, "a0 b0 a1 b1")
    queen_kafka.queen.pop(topic, "none", consumerGroup=topic, subscriptionMode="all", where="partition = 'b'")
    with worker(queen_kafka, topic) as consumer:
        assert [settle(consumer) for _ in range(2)] == [{"b0": 1}, {"b1": 1}]


def test_a_key_that_waits_for_its_retry_delays_no_other(queen_kafka):
    with worker(queen_kafka, keyed_topic(queen_kafka, "a0 a1 b0 b1 b2", retryDelay=3_600_000)) as consumer:
        assert [settle(consumer, a0=RELEASE) for _ in range(3)] == [{"a0": 1, "b0": 1}, {"b1": 1}, {"b2": 1}]


@pytest.mark.parametrize(
    "limit, fetched",
    [
        ({"maxConcurrency": 2}, 2),
        ({"rateLimit": {"messages": 1, "seconds": 3600, "burst": 2}}, 2),
        ({"partitionRateLimit": {"messages": 1, "seconds": 3600}}, 3),
    ],
)
def test_a_share_fetch_keeps_to_the_limits_and_wakes_when_they_are_removed(queen_kafka, limit, fetched):
    topic, queen = keyed_topic(queen_kafka, "a0 b0 c0 a1", **limit), queen_kafka.queen
    with (
        worker(queen_kafka, topic) as first,
        worker(queen_kafka, topic, options={"fetch.wait.max.ms": 30_000}) as second,
    ):
        assert len(receive(first) if "maxConcurrency" in limit else settle(first)) == fetched
        assert wait_until(lambda: list(second.poll(0.1)) or topic in queen.parked_pops(), interval=0) is True
        assert queen.pop(topic, consumerGroup=topic) is None
        assert queen.post("/api/v1/configure", {"queue": topic, "options": dict.fromkeys(limit)}).ok
        assert wait_until(
            lambda: list(second.poll(0.1)) + (list(first.poll(0.1)) if "maxConcurrency" not in limit else []),
            seconds=20,
            interval=0,
        )


def test_rejected_and_exhausted_records_become_dead_letters_that_can_be_redriven(queen_kafka):
    topic, broker = keyed_topic(queen_kafka, "a0 a1 a2", retryLimit=1), queen_kafka.queen
    with worker(queen_kafka, topic) as consumer:
        assert [settle(consumer, a0=REJECT, a1=RELEASE) for _ in range(4)] == [
            {"a0": 1},
            {"a1": 1},
            {"a1": 2},
            {"a2": 1},
        ]
        assert broker.post("/api/v1/redrives", {"queue": topic, "error": "by a share consumer"}).json()["total"] == 2
        assert [settle(consumer) for _ in range(2)] == [{"a0": 1}, {"a1": 1}]
    assert [(one["kind"], one["totalLag"]) for one in broker.get("/api/v1/consumer-groups").json()] == [("share", 0)]


def test_closing_releases_what_was_not_acknowledged(kafka):
    topic = keyed_topic(kafka, "a0", retryLimit=0)
    with worker(kafka, topic) as consumer:
        receive(consumer)
    with worker(kafka, topic) as consumer:
        assert settle(consumer) == {"a0": 2}


def dead_letter_errors(kafka: Kafka, topic: str) -> list[str]:
    return [letter["errorMessage"] for letter in dead_letters(kafka.queen, topic)]


@pytest.mark.parametrize("options, limit", [({}, 5), ({"maxDeliveries": 2}, 2)])
def test_a_record_that_consumers_close_on_becomes_a_dead_letter_at_the_limit(queen_kafka, options, limit):
    topic, got = keyed_topic(queen_kafka, "a0 a1", **options), []
    for _ in range(limit + 1):
        assert not dead_letter_errors(queen_kafka, topic) or len(got) == limit
        with worker(queen_kafka, topic) as consumer:
            got += [(record.value(), record.delivery_count()) for record in receive(consumer)]
    assert got == [(b"a0", count + 1) for count in range(limit)] + [(b"a1", 1)]
    [error] = dead_letter_errors(queen_kafka, topic)
    assert error.startswith(f"delivery limit of {limit} reached")


@pytest.mark.parametrize(
    "options, config, deliveries", [({}, None, 5), ({"retryLimit": 9}, "7", 7), ({"retryLimit": 1}, "7", 2)]
)
def test_releases_end_at_the_lower_limit_and_drop_nothing(queen_kafka, options, config, deliveries):
    topic = keyed_topic(queen_kafka, "a0 a1", deadLetterQueue=False, dlqAfterMaxRetries=False, **options)
    if config:
        queen_kafka.configure_group(topic, {"share.delivery.count.limit": config})
    with worker(queen_kafka, topic) as consumer:
        assert [settle(consumer, a0=RELEASE) for _ in range(deliveries + 1)] == [
            {"a0": n + 1} for n in range(deliveries)
        ] + [{"a1": 1}]
        assert queen_kafka.queen.post("/api/v1/redrives", {"queue": topic}).json()["total"] == 1
        assert settle(consumer) == {"a0": 1}


def test_the_delivery_limit_holds_a_key_but_a_rejection_does_not(queen_kafka):
    topic, queen = keyed_topic(queen_kafka, "a0 a1", onExhausted="hold", maxDeliveries=2), queen_kafka.queen
    with worker(queen_kafka, topic) as consumer:
        assert [settle(consumer, a0=RELEASE) for _ in range(2)] == [{"a0": 1}, {"a0": 2}]
        [hold] = queen.get(f"/api/v1/resources/queues/{topic}/holds").json()["holds"]
        assert hold["offset"] == 0
        assert hold["error"] == "delivery limit of 2 reached: released by a share consumer"
        assert queen.post(
            f"/api/v1/consumer-groups/{topic}/queues/{topic}/partitions/{hold['partition']}/release", {}
        ).json()["released"]
        assert [settle(consumer, a0=REJECT) for _ in range(2)] == [{"a0": 1}, {"a1": 1}]
    assert dead_letter_errors(queen_kafka, topic) == ["rejected by a share consumer"]


@pytest.mark.full
def test_the_count_of_deliveries_survives_expiries_and_a_crash_of_the_broker(make_broker):
    broker = make_broker(**kafka_env()).start()
    kafka = Kafka(bootstrap_of(broker), broker)
    topic = keyed_topic(kafka, "a0 a1", leaseTime=2)
    kafka.configure_group(topic, {"share.delivery.count.limit": "2"})
    with worker(kafka, topic) as first, worker(kafka, topic) as second, worker(kafka, topic) as third:
        assert [record.delivery_count() for record in receive(first)] == [1]
        broker.kill9()
        broker.start()
        assert [record.delivery_count() for record in receive(second)] == [2]
        assert settle(third) == {"a1": 1}
        assert dead_letter_errors(kafka, topic) == ["delivery limit of 2 reached: not acknowledged by a share consumer"]


def test_an_acknowledgement_after_the_end_of_the_lease_is_refused(queen_kafka):
    topic = keyed_topic(queen_kafka, "a0")
    queen_kafka.configure_group(topic, {"share.record.lock.duration.ms": "1000"})
    with worker(queen_kafka, topic) as slow:
        [record] = receive(slow)
        wait_until(lambda: queen_kafka.queen.pop(topic, consumerGroup=topic))
        slow.acknowledge(record)
        assert "INVALID_RECORD_STATE" in str(slow.commit_sync())


def test_a_new_group_starts_at_the_end_and_waits_on_several_http_queues(queen_kafka):
    broker = queen_kafka.queen
    broker.push([{"queue": queue, "partition": "ada", "payload": "old"} for queue in ("one", "two")])
    with worker(queen_kafka, "one", "two") as consumer:
        wait_until(lambda: not list(consumer.poll(0.02)) and broker.parked_pops().keys() >= {"one", "two"})
        broker.push([{"queue": queue, "partition": "ada", "payload": "new"} for queue in ("one", "two")])
        for _ in range(2):
            [record] = receive(consumer)
            assert record.value() == b'"new"'
            assert record.delivery_count() == 1
            assert record.headers() == [("queen-partition", b"ada"), ("queen-offset", b"1")]
            consumer.acknowledge(record)


def test_records_beyond_the_size_of_a_response_are_left_for_the_next(queen_kafka):
    topic = keyed_topic(queen_kafka, f"{'a' * 2000} {'b' * 2000}")
    with worker(queen_kafka, topic, options={"fetch.max.bytes": 1000, "message.max.bytes": 1000}) as consumer:
        assert [list(settle(consumer).values()) for _ in range(2)] == [[1], [1]]


def test_a_group_config_has_its_effect_or_is_refused(queen_kafka):
    topic = keyed_topic(queen_kafka, "a0")
    for name, value in [
        ("share.delivery.count.limit", "1"),
        ("share.delivery.count.limit", "11"),
        ("errors.deadletterqueue.topic.name", "dlq"),
        ("share.renew.acknowledge.enable", "no"),
        ("share.auto.offset.reset", "by_duration:P"),
        ("share.session.timeout.ms", "1"),
    ]:
        with pytest.raises(KafkaException, match=f"INVALID_CONFIG.*{name}"):
            queen_kafka.configure_group(topic, {name: value})
    queen_kafka.configure_group(topic, {"share.auto.offset.reset": "by_duration:PT1H"})
    with worker(queen_kafka, topic) as consumer:
        assert settle(consumer) == {"a0": 1}


@pytest.mark.full
def test_a_group_reads_from_the_lake_what_retention_has_removed(make_broker, bucket):
    broker = make_broker(**kafka_env(), **bucket.settings("orders", **history.HISTORY)).start()
    kafka = Kafka(bootstrap_of(broker), broker)
    kafka.configure_group("orders", {"share.auto.offset.reset": "earliest"})
    history.configure_history(broker)
    history.push_history(broker, ["ada"], range(2))
    history.empty_the_log(broker)
    history.push_history(broker, ["ada"], range(2, 3))
    with worker(kafka, "orders") as consumer:
        assert [settle(consumer) for _ in range(3)] == [{f'{{"n": {n}}}': 1} for n in range(3)]


@pytest.mark.full
def test_a_key_stays_in_order_when_the_leader_is_killed(work):
    require(not AGAINST_APACHE, "Queen, because QUEEN_TEST_KAFKA is apache")
    with contextlib.closing(Cluster(work)) as cluster:
        for node in cluster:
            node.settings |= kafka_env()
        kafka = Kafka(bootstrap_of(*cluster), cluster.start().leader())
        with worker(kafka, keyed_topic(kafka, "a0 a1 a2", leaseTime=10)) as consumer:
            assert settle(consumer) == {"a0": 1}
            [record] = receive(consumer)
            kafka.queen.kill9()
            consumer.acknowledge(record)
            assert [settle(consumer) for _ in range(2)] == [{"a1": 2}, {"a2": 1}]


def test_a_key_stays_in_order_in_a_batch_that_is_stored_in_parts(queen_kafka):
    values = [f"a{number}{'x' * 20_000}" for number in range(5)]
    with worker(queen_kafka, keyed_topic(queen_kafka, " ".join(values))) as consumer:
        assert [settle(consumer) for _ in values] == [{value: 1} for value in values]


def test_records_without_a_key_are_delivered_in_parallel_and_apart_from_keys(queen_kafka):
    topic = keyed_topic(queen_kafka, "0")
    queen_kafka.produce(
        topic, [{"value": f"n{number}"} for number in range(100)], {"enable.idempotence": True, "linger.ms": 1000}
    )
    with worker(queen_kafka, topic, options={"max.poll.records": 10}) as one, worker(queen_kafka, topic) as two:
        held = receive(one) + receive(two)
        partitions = {dict(record.headers())["queen-partition"]: record.key() for record in held}
    assert len(held) >= 20
    assert partitions.pop(b"0") == b"0"
    assert set(partitions.values()) == {None}
    assert len(queen_kafka.queen.fetch_all(topic, "0")) == 1
    assert sum(len(queen_kafka.queen.fetch_all(topic, f"queen-keyless:{number}")) for number in range(64)) == 100


def test_advice_names_the_remedy_for_a_share_group_on_a_numbered_topic(queen_kafka):
    topics = [queen_kafka.topic(config={"queen.partitioning": kind}) for kind in ("key", "number")]
    queen_kafka.configure_group(topics[0], {"share.auto.offset.reset": "earliest"})
    for topic in topics:
        queen_kafka.produce(topic, [{"key": "k", "value": "1"}] * 20)
    with worker(queen_kafka, *topics) as consumer:
        for _ in topics:
            settle(consumer)
        [advice] = wait_until(lambda: queen_kafka.queen.get("/api/v1/advice").json()["advice"])
    assert advice["rule"] == "serial_share_group"
    assert advice["queue"] == topics[1]
    assert "queen.partitioning=key" in advice["remedy"]


def ask(kafka: Kafka, api: str, version: int, **request) -> dict:
    with Connection(kafka.bootstrap) as connection:
        return call(connection, api, version, **request)


def test_a_group_can_forbid_renewals(queen_kafka):
    topic = keyed_topic(queen_kafka, "a0")
    topic_id = ask(queen_kafka, "Metadata", 12, topics=[dict(name=topic.encode())])["topics"][0]["topic_id"]
    member = dict(group_id=topic.encode(), member_id=b"m")
    fetched = ask(
        queen_kafka,
        "ShareFetch",
        2,
        **member,
        max_records=1,
        max_bytes=1000,
        topics=[dict(topic_id=topic_id, partitions=[{}])],
    )
    [acquired] = fetched["responses"][0]["partitions"][0]["acquired_records"]
    renewal = [
        dict(topic_id=topic_id, partitions=[dict(acknowledgement_batches=[acquired | dict(acknowledge_types=[4])])])
    ]
    for epoch, (enable, errors) in enumerate([("true", set()), ("false", {INVALID_RECORD_STATE})], 1):
        queen_kafka.configure_group(topic, {"share.renew.acknowledge.enable": enable})
        assert (
            error_codes(
                ask(
                    queen_kafka,
                    "ShareAcknowledge",
                    2,
                    **member,
                    share_session_epoch=epoch,
                    is_renew_ack=True,
                    topics=renewal,
                )
            )
            == errors
        )


@pytest.mark.full
def test_a_group_starts_by_duration_on_an_upgraded_follower_of_an_older_leader(work):
    require(not AGAINST_APACHE, "Queen, because QUEEN_TEST_KAFKA is apache")
    assert (BASELINE / "queen").exists(), "run scripts/build baseline"
    with contextlib.closing(Cluster(work)) as cluster:
        for node in cluster:
            node.binary = BASELINE / "queen"
            node.settings |= kafka_env()
        leader, follower, _ = cluster.start().roles()
        old = Kafka(bootstrap_of(leader))
        topic = old.topic()
        old.produce(topic, [{"value": "1"}])
        old.configure_group(topic, {"share.auto.offset.reset": "by_duration:PT1H"})
        assert follower.terminate() == 0
        follower.binary = BINARY
        follower.start()
        cluster.wait_applied()
        assert cluster.leader() is leader

        new = Kafka(bootstrap_of(follower))
        topic_id = ask(new, "Metadata", 12, topics=[dict(name=topic.encode())])["topics"][0]["topic_id"]
        fetched = ask(
            new,
            "ShareFetch",
            2,
            group_id=topic.encode(),
            member_id=b"m",
            max_records=1,
            max_bytes=1000,
            topics=[dict(topic_id=topic_id, partitions=[{}])],
        )
        assert not error_codes(fetched)
        assert len(fetched["responses"][0]["partitions"][0]["acquired_records"]) == 1


def described(kafka: Kafka, group: str) -> dict[tuple[str, int], tuple[int, int]]:
    """The start offset and the lag, by topic and partition."""
    [result] = ask(kafka, "DescribeShareGroupOffsets", 1, groups=[dict(group_id=group.encode(), topics=None)])["groups"]
    assert not error_codes(result)
    return {
        (topic["topic_name"].decode(), one["partition_index"]): (one["start_offset"], one["lag"])
        for topic in result["topics"]
        for one in topic["partitions"]
    }


def reset(kafka: Kafka, group: str, topic: str, offsets: dict[int, int]) -> set[int]:
    partitions = [dict(partition_index=number, start_offset=offset) for number, offset in offsets.items()]
    return error_codes(
        ask(
            kafka,
            "AlterShareGroupOffsets",
            0,
            group_id=group.encode(),
            topics=[dict(topic_name=topic.encode(), partitions=partitions)],
        )
    )


def delete_offsets(kafka: Kafka, group: str, topic: str) -> set[int]:
    return error_codes(
        ask(kafka, "DeleteShareGroupOffsets", 0, group_id=group.encode(), topics=[dict(topic_name=topic.encode())])
    )


def test_the_offsets_of_a_group_are_those_that_it_goes_on_with(queen_kafka):
    topic = queen_kafka.topic(2)
    queen_kafka.produce(
        topic,
        [
            {"value": f"{name}{number}", "partition": partition}
            for partition, name in enumerate("ab")
            for number in range(4)
        ],
    )
    assert reset(queen_kafka, topic, topic, {0: 5, 1: -1, 2: 0}) == {OFFSET_OUT_OF_RANGE, UNKNOWN_TOPIC}
    assert described(queen_kafka, topic) == {}
    assert delete_offsets(queen_kafka, topic, topic) == {GROUP_ID_NOT_FOUND}
    assert reset(queen_kafka, topic, topic, {1: 1}) == set()
    assert described(queen_kafka, topic) == {(topic, 0): (4, 0), (topic, 1): (1, 3)}
    with worker(queen_kafka, topic) as consumer:
        assert [settle(consumer, b2=REJECT) for _ in range(2)] == [{"b1": 1}, {"b2": 1}]
        assert (
            reset(queen_kafka, topic, topic, {1: 0}) == delete_offsets(queen_kafka, topic, topic) == {NON_EMPTY_GROUP}
        )
        assert described(queen_kafka, topic)[topic, 1] == (3, 1)
    wait_until(lambda: reset(queen_kafka, topic, topic, {0: 3, 1: 3}) == set())
    with worker(queen_kafka, topic) as consumer:
        assert settle(consumer) == {"a3": 1, "b3": 1}
    wait_until(lambda: delete_offsets(queen_kafka, topic, "other") == {UNKNOWN_TOPIC})
    assert delete_offsets(queen_kafka, topic, topic) == set()
    assert described(queen_kafka, topic) == {}


def test_what_has_no_offsets_has_a_lag_and_cannot_be_reset(queen_kafka):
    topic = keyed_topic(queen_kafka, "a0 a1 00 01 02")
    queen_kafka.queen.push([{"queue": "named", "partition": name, "payload": 1} for name in ("0", "ada", "ada")])
    with worker(queen_kafka, topic, "named") as consumer:
        for _ in range(2):
            settle(consumer)
        lags = described(queen_kafka, topic)
    assert lags == {(topic, 0): (0, 3), ("named", 0): (1, 1)}
    for name in (topic, "named"):
        assert reset(queen_kafka, "other", name, {0: 0}) == {INVALID_TOPIC}


def test_the_offsets_of_a_consumer_group_are_not_those_of_a_share_group(queen_kafka):
    topic = queen_kafka.topic()
    with queen_kafka.consumer({"group.id": "reports"}) as consumer:
        consumer.commit(offsets=[TopicPartition(topic, 0, 0)], asynchronous=False)
    assert (
        reset(queen_kafka, "reports", topic, {0: 0})
        == delete_offsets(queen_kafka, "reports", topic)
        == {GROUP_ID_NOT_FOUND}
    )
    assert described(queen_kafka, "reports") == {}
