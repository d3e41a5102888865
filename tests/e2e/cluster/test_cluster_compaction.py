"""The log cleaner, while leaders are killed during its passes."""

import pytest
from confluent_kafka import TopicPartition

from backups import queenctl
from compacted import PROMPT, RECLAIMING, Updates, cleaner_metric, row_of
from kafka_support import Kafka, bootstrap_of, kafka_env
from queue_ops import configure
from waiting import wait_until


@pytest.mark.full
@pytest.mark.long
def test_a_consumer_inside_the_base_gets_the_last_record_of_each_key(make_cluster):
    cluster = make_cluster(**RECLAIMING, QUEEN_LOG_CLEANER_MB_PER_S="1")
    for node in cluster:
        node.settings |= kafka_env()
    kafka = Kafka(bootstrap_of(*cluster.start()))
    topic = kafka.topic(config=PROMPT)
    configure(cluster.leader(), topic, dedupWindowSeconds=0)
    updates, sent, seen = Updates(kafka, topic, 1000), [], []
    sent += updates.send(4000, size=3000)  # a pass over the base takes about 3 s
    updates.wait_compacted()

    slow = {
        "queued.min.messages": 1,
        "max.partition.fetch.bytes": 20_000,
        "fetch.queue.backoff.ms": 10,
        "auto.offset.reset": "error",
    }
    with kafka.consumer(slow) as consumer:
        consumer.assign([TopicPartition(topic, 0, 0)])

        def read(until) -> None:
            wait_until(
                lambda: seen.extend(row_of(one) for one in consumer.consume(10, 0.05)) or until(),
                seconds=120,
                interval=0,
            )

        for kills in range(1, 5):
            read(lambda: len(seen) >= 50 * kills)
            leader = cluster.leader()
            passes, written = cleaner_metric(leader, "passes_total"), cleaner_metric(leader, "written_bytes_total")
            sent += updates.send(200, size=3000)
            wait_until(lambda: cleaner_metric(leader, "written_bytes_total") > written + 500_000)
            assert cleaner_metric(leader, "passes_total") == passes
            assert seen[-1][0] < 4000
            leader.kill9()
            cluster.leader()
            leader.start()
            updates.wait_compacted()
        read(lambda: seen[-1][0] == updates.count - 1)

    offsets = [row[0] for row in seen]
    assert offsets == sorted(set(offsets))
    assert seen == [sent[offset] for offset in offsets]
    assert {row[2]: row for row in seen} == updates.latest
    cluster.wait_applied()
    for node in cluster:
        assert node.terminate() == 0
        queenctl("data", "verify", node.directory)
