"""Kafka's clients go on after restarts and kills of the leader."""

import collections
import contextlib
import os
import pathlib
import subprocess
import sys
import threading
import time

import pytest
from confluent_kafka import Producer, TopicPartition

from cluster import Node
from kafka_support import Kafka, bootstrap_of, java, kafka_env
from waiting import wait_until

ROUNDS = int(os.environ.get("QUEEN_RESTART_ROUNDS", "30"))
AWAY_SECONDS = 6
PARTITIONS = 4
BACKLOG_MAX = 20
PROGRAMS = pathlib.Path(__file__).parent / "kafka_clients"
KINDS = ("copy-classic", "copy-consumer", "read-classic", "read-consumer", "read-share")


@pytest.fixture
def cluster(make_cluster):
    cluster = make_cluster()
    for node in cluster:
        node.settings |= kafka_env()
    return cluster.start()


@pytest.mark.sample(1)
@pytest.mark.parametrize("departure", ["removed", "killed", "stopped"])
def test_a_producer_sends_offsets_after_the_coordinator_that_it_remembers_has_left(cluster, departure):
    kafka, old = Kafka(bootstrap_of(*cluster)), cluster.leader()
    topic = kafka.topic()
    producer = Producer({**kafka.options, "transactional.id": topic})
    producer.init_transactions(60)
    with kafka.consumer() as consumer:
        group = consumer.consumer_group_metadata()

        def commit(offset: int) -> None:
            producer.begin_transaction()
            producer.produce(topic, str(offset))
            assert producer.flush(60) == 0
            # The call ignores its timeout while it waits for a connection.
            sender = threading.Thread(
                target=producer.send_offsets_to_transaction,
                args=([TopicPartition(topic, 0, offset)], group),
                daemon=True,
            )
            sender.start()
            wait_until(lambda: not sender.is_alive(), seconds=20)
            producer.commit_transaction(60)

        producer.list_topics(topic, 60)
        commit(1)
        if departure == "removed":
            cluster.remove(old)
        old.terminate() if departure == "stopped" else old.kill9()
        wait_until(lambda: old.id not in producer.list_topics(topic, 60).brokers, interval=0.1)
        commit(2)
        assert consumer.committed([TopicPartition(topic, 0)], 60)[0].offset == 2


class Clients:
    """Writes the numbers from 0 to two topics, which groups of two members of each kind and library read."""

    def __init__(self, kafka: Kafka, stack: contextlib.ExitStack, logs: pathlib.Path):
        self.kafka, self.written, self.stopped = kafka, 0, threading.Event()
        self.finished: dict[str, list[int]] = {}
        self.processes: dict[pathlib.Path, subprocess.Popen] = {}
        kafka.topic(PARTITIONS, name="numbered")
        kafka.topic(config={"queen.partitioning": "key"}, name="keyed")
        for library, command in (
            ("librdkafka", [sys.executable, PROGRAMS / "clients.py"]),
            ("java", java(PROGRAMS / "Clients.java")),
        ):
            for kind in ("copy-classic", "copy-consumer"):
                kafka.topic(name=f"{library}-{kind}")
            kafka.configure_group(
                f"{library}-read-share",
                {"share.auto.offset.reset": "earliest", "share.record.lock.duration.ms": "15000"},
            )
            names = [f"{library}-{kind}.{member}" for kind in KINDS for member in (1, 2)]
            self.finished |= {name: [] for name in names}
            log = logs / f"{library}.log"
            process = subprocess.Popen(
                [*command, kafka.bootstrap, *names],
                stdout=subprocess.PIPE,
                stderr=stack.enter_context(log.open("w")),
                text=True,
            )
            self.processes[log] = process
            stack.callback(process.wait)
            stack.callback(process.kill)
        for process in self.processes.values():
            threading.Thread(target=self.collect, args=(process,), daemon=True).start()
        self.producer = Producer({**kafka.options, "enable.idempotence": True, "log_level": 0})
        self.writer = threading.Thread(target=self.write)
        self.writer.start()
        stack.callback(self.stopped.set)

    def collect(self, process: subprocess.Popen) -> None:
        with process.stdout:
            for name, number in map(str.split, process.stdout):
                self.finished[name].append(int(number))

    def write(self) -> None:
        """Pauses while a group is behind, so that a slow machine builds no backlog."""
        while not self.stopped.wait(0.3):
            if any(len(numbers) >= BACKLOG_MAX for numbers in self.unfinished().values()):
                continue
            self.producer.produce("numbered", str(self.written), partition=self.written % PARTITIONS)
            self.producer.produce("keyed", str(self.written), key=str(self.written % 16))
            self.producer.poll(0)
            self.written += 1

    def wait_for_none(self, probe) -> None:
        def checked():
            for log, process in self.processes.items():
                assert process.poll() is None, f"a client ended with {process.returncode}:\n{log.read_text()[-4000:]}"
            return probe()

        wait_until(
            checked,
            lambda stranded: not stranded,
            seconds=120,
            interval=0.2,
            explain=lambda: f"unfinished: {self.unfinished()}",
        )

    def expect_progress(self) -> None:
        """Waits until every client has finished a record that is written from now on."""
        first = self.written
        self.wait_for_none(
            lambda: [name for name, numbers in self.finished.items() if max(numbers, default=-1) < first]
        )

    def unfinished(self) -> dict[str, set[int]]:
        left = collections.defaultdict(lambda: set(range(self.written)))
        for name, numbers in self.finished.items():
            left[name.partition(".")[0]] -= set(numbers)
        return {group: numbers for group, numbers in left.items() if numbers}

    def check_output(self) -> None:
        self.stopped.set()
        self.writer.join()
        assert self.producer.flush(60) == 0
        self.wait_for_none(self.unfinished)
        for topic in {name.partition(".")[0] for name in self.finished if "-copy-" in name}:
            with self.kafka.consumer() as consumer:
                assert consumer.get_watermark_offsets(TopicPartition(topic, 0), 60) == (0, self.written), topic
            copies = [int(record.value()) for record in self.kafka.read(topic, self.written)]
            for partition in range(PARTITIONS):
                assert [number for number in copies if number % PARTITIONS == partition] == list(
                    range(partition, self.written, PARTITIONS)
                ), topic


@pytest.mark.full
@pytest.mark.long
@pytest.mark.timeout(600 + 90 * ROUNDS)
@pytest.mark.parametrize("fault", ["rolling_restart", "leader_kill"])
def test_no_client_is_stranded(cluster, tmp_path, fault):
    """Any connection that closes can wake a stranded client, so progress is checked before the next node stops.
    In every other round it is also checked before the leader is back."""

    def restart(node: Node, round_number: int) -> None:
        led = node is cluster.leader()
        if fault == "leader_kill":
            node.kill9()
        else:
            assert node.terminate() == 0
        if led:
            time.sleep(AWAY_SECONDS)
            if round_number % 2:
                clients.expect_progress()
        node.start()
        if led:
            clients.expect_progress()

    with contextlib.ExitStack() as stack:
        clients = Clients(Kafka(bootstrap_of(*cluster)), stack, tmp_path)
        clients.expect_progress()
        for round_number in range(ROUNDS):
            began, nodes = time.monotonic(), cluster.roles()
            if fault == "rolling_restart":
                nodes.insert(round_number % 3, nodes.pop(0))  # the leader stops first, second or last
            for node in nodes if fault == "rolling_restart" else nodes[:1]:
                restart(node, round_number)
            clients.expect_progress()
            print(f"{fault} {round_number + 1}: {time.monotonic() - began:.0f} s")
        clients.check_output()
        print(f"{len(clients.finished)} clients, {clients.written} records")


@pytest.mark.full
def test_pipelined_batches_keep_their_order_through_membership_changes(cluster):
    """The leader plans nothing during a change. The batches that wait meanwhile must not be overtaken by those that
    arrive just after it, which for an idempotent producer would be fatal."""
    kafka, learner = Kafka(bootstrap_of(*cluster)), cluster.new_node(**kafka_env())
    learner.spawn(QUEEN_RAFT_JOIN="true")
    topic = kafka.topic()
    producer = Producer({**kafka.options, "linger.ms": 0, "batch.num.messages": 1, "retries": 0})
    values, errors, stopping = [], [], threading.Event()

    def produce() -> None:
        while not stopping.wait(0.0005):
            producer.poll(0)
            if len(producer) < 50:
                values.append(str(len(values)).encode())
                producer.produce(topic, values[-1], on_delivery=lambda error, _: errors.append(error))

    sender = threading.Thread(target=produce)
    sender.start()
    try:
        for _ in range(40):
            learner_addresses = {"id": learner.id, "raft": learner.raft_address, "http": learner.http_address}
            cluster.change_members("POST", "/learners", learner_addresses)
            cluster.remove(learner)
    finally:
        stopping.set()
        sender.join()

    assert producer.flush(60) == 0
    assert errors == [None] * len(values)
    assert [record.value() for record in kafka.read(topic, len(values))] == values
