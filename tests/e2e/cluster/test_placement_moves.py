"""Replicas move to new nodes and leave drained ones."""

import concurrent.futures
import contextlib
import json
import os
import random
import subprocess
import threading

import pytest
from confluent_kafka import Producer

from campaign.runner import wait_for_lake
from harness import QUEENCTL
from kafka_support import Kafka, bootstrap_of, kafka_env
from ledger import Ledger, try_push, wait_log
from memory import stalled_clients
from placed import DEFAULT_TENANT, PlacedCluster
from recovery import aside_copies, operator, wait_set_aside
from sink_settings import FAST
from waiting import wait_until

ONE_GROUP = {"placed": True, "QUEEN_RAFT_GROUPS": "1"}


class AnyNode:
    """Sends each request to a random node that runs."""

    def __init__(self, cluster: PlacedCluster):
        self.cluster, self.log_tail = cluster, cluster.log_tails

    def url(self, path: str) -> str:
        return random.choice(self.cluster.running()).url(path)


def check(cluster: PlacedCluster, ledger: Ledger) -> None:
    """A fetch reads the copy of the node that serves it, so every replica is checked."""
    for node in cluster.running():
        node.session.headers.update(ledger.session.headers)
        wait_until(
            lambda: [each["transactionId"] for each in node.fetch_all(ledger.queue, "p")],
            lambda names: names == ledger.names,
        )
        node.reset_session()


def groups_on_disk(node) -> list[str]:
    return sorted(os.listdir(node.directory / "groups"))


def test_a_drained_leader_gives_its_replica_to_a_new_node(make_cluster):
    cluster, ledger = make_cluster(**ONE_GROUP).start(), Ledger()
    leaving = cluster.holders(1)[0]
    refused = cluster.try_drain(leaving)
    assert refused.status_code == 409
    assert "add a node" in refused.text
    assert "drain it first" in leaving.change_members("DELETE", f"/members/{leaving.id}").text
    new = cluster.grow()
    with ledger.pushing(leaving, pause=0.1):
        cluster.drain(leaving)
    cluster.wait_settled()
    check(cluster, ledger)
    assert groups_on_disk(leaving) == ["g0"]
    assert groups_on_disk(new) == ["g0", "g1"]
    assert new.snapshots_loaded == 1  # only that of the directory group restarts the process
    wait_until(new.membership, lambda membership: new.id in membership["voters"])
    assert len(cluster.remove(leaving)["voters"]) == 3


@contextlib.contextmanager
def producing(kafka: Kafka, topic: str):
    """Yields the list of the values that an idempotent producer sends. All are acknowledged when the block ends."""
    producer, values, errors, stopping = (
        Producer({**kafka.options, "enable.idempotence": True}),
        [],
        [],
        threading.Event(),
    )

    def run() -> None:
        while not stopping.wait(0.05):
            values.append(str(len(values)).encode())
            producer.produce(topic, values[-1], on_delivery=lambda error, _: errors.append(error))
        producer.flush()

    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        sent = pool.submit(run)
        try:
            yield values
        finally:
            stopping.set()
        sent.result()
    assert errors == [None] * len(values)


@pytest.mark.full
def test_a_cluster_grows_to_six_and_shrinks_to_four_under_load_and_faults(make_cluster, bucket):
    sink = bucket.settings("q,topic", **FAST, QUEEN_S3_FORMAT="parquet", QUEEN_S3_TABLE="iceberg")
    cluster = make_cluster(
        proxied=True,
        placed=True,
        QUEEN_RAFT_GROUPS="12",
        QUEEN_TENANCY_HEADER="true",
        QUEEN_KV_TRUSTED_PROXY="true",
        DEFAULT_TIMEOUT="3000",
        **sink,
    )
    for node in cluster:
        node.settings.update(kafka_env())
    cluster.start()
    home = cluster.group_of()
    ledgers = {group: Ledger() for group in range(1, 13)}
    for group, ledger in ledgers.items():
        ledger.session.headers["x-queen-tenant"] = DEFAULT_TENANT if group == home else cluster.tenant_in(group)
    kafka = Kafka(bootstrap_of(*cluster))

    with contextlib.ExitStack() as load:
        values = load.enter_context(producing(kafka, kafka.topic(name="topic")))
        for ledger in ledgers.values():
            load.enter_context(ledger.pushing(AnyNode(cluster), pause=0.2))
        for sender in list(cluster):
            receiver = cluster.grow(**kafka_env())
            for victim in (receiver, sender):
                wait_log(receiver, "replica_opened")
                victim.restart()
        cut_off = cluster.leader()
        cluster.isolate(cut_off)
        cluster.leader(cluster.others(cut_off))
        cluster.heal()
        assert [node["replicas"] for node in cluster.wait_settled(seconds=240)["nodes"]] == [6] * 6

        dead, live, stays = cluster.holders(home)
        dead.kill9()
        cluster.drain(dead)
        cluster.remove(dead)
        assert cluster.try_drain(live).status_code == 200
        cluster.isolate(stays)
        wait_until(lambda: stays.raft().get("problem"))
        cluster.heal(drop=True)
        live.restart()
        cluster.drain(live)
        cluster.remove(live)
        assert live.terminate() == 0
        assert groups_on_disk(live) == ["g0"]
        assert [node["replicas"] for node in cluster.wait_settled()["nodes"]] == [9] * 4

    for ledger in ledgers.values():
        check(cluster, ledger)
    outsider = cluster.outsider(home)
    assert [record.value() for record in Kafka(bootstrap_of(outsider)).read("topic", len(values))] == values
    assert len(outsider.fetch_all("topic", "0")) == len(values)
    wait_for_lake(bucket, len(ledgers[home].names) + len(values), cluster.log_tails)
    for queue in ("q", "topic"):
        verified = subprocess.run(
            [QUEENCTL, "lake", "verify", queue, "--json", "--url", outsider.url("")],
            env=os.environ | sink,
            capture_output=True,
        )
        assert json.loads(verified.stdout)["right"], verified


@pytest.mark.full
def test_an_emptied_node_is_ready_only_when_it_has_its_replicas_again(make_cluster):
    cluster, ledger = make_cluster(**ONE_GROUP).start(), Ledger()
    for node in cluster:
        ledger.push(node, 3)
        node.wipe()
        node.start()
    cluster.wait_settled()
    check(cluster, ledger)


@pytest.mark.full
def test_without_a_leader_only_a_node_that_has_its_data_becomes_ready(make_cluster):
    cluster = make_cluster(7, **ONE_GROUP).start()  # group 0 survives the loss of three nodes
    dead, emptied, intact = cluster.holders(1)
    dead.kill9()
    emptied.wipe()
    emptied.spawn()
    wait_until(lambda: emptied.snapshots_loaded and emptied.raft().get("leaderId"))
    for _ in range(2):  # each start outlasts the wait for a leader
        intact.restart()
    assert not emptied.is_ready()
    dead.start()
    emptied.wait_ready()


@pytest.mark.full
def test_a_group_serves_without_the_majority_of_the_directory_group(make_cluster):
    cluster, ledger = make_cluster(6, **ONE_GROUP).start(), Ledger()
    holders, entry = cluster.holders(1), cluster.outsider(1)
    for node in cluster.others(entry, *holders[1:]):
        node.kill9()
    wait_until(lambda: entry.raft().get("problem") == "no_leader")
    ledger.push(entry, 3)
    check(cluster, ledger)


@pytest.mark.full
def test_a_follower_that_is_short_of_memory_stops_the_growth_of_its_group(make_cluster):
    cluster = make_cluster(**ONE_GROUP).start()
    leader, follower, _ = cluster.holders(1)
    follower.restart(QUEEN_MEMORY_LIMIT_MB="128", QUEEN_TEST_MEMORY_HIGH_PCT="2", QUEEN_TEST_MEMORY_LOW_PCT="1")
    refused = wait_until(lambda: try_push(leader), lambda response: response.status_code == 503)
    assert refused.json()["code"] == "memory_pressure"
    assert f"node {follower.id}," in refused.text
    follower.kill9()
    wait_until(lambda: try_push(leader).status_code == 201)


@pytest.mark.full
def test_the_recovery_of_one_group_keeps_the_other_copies(make_cluster):
    cluster, ledger = make_cluster(**ONE_GROUP).start(), Ledger()
    survivor, *others = cluster.holders(1)
    ledger.push(survivor, 3)
    cluster.wait_applied(group=1)
    survivor.kill9()
    operator(survivor)("data", "recover", survivor.directory, "--group", 1, "--yes")
    survivor.start()
    for node in others:
        wait_set_aside(node, group=1)
        assert node.files_with("aside", "q-2")
        assert aside_copies(node, group=0) == []
        ledger.push(node)
    wait_until(lambda: len(cluster.wait_settled()["groups"][0]["replicas"]) == 3)
    check(cluster, ledger)


@pytest.mark.full
def test_the_layout_of_a_directory_cannot_change(make_cluster):
    cluster = make_cluster(placed=True).start()
    node, other_group = cluster[1], 3 - cluster.group_of()
    node.kill9()
    for change in (
        {"QUEEN_RAFT_REPLICAS": "0", "QUEEN_RAFT_GROUPS": "3"},
        {"QUEEN_RAFT_REPLICAS": "5"},
        {"QUEEN_TENANT_GROUPS": f"{DEFAULT_TENANT}={other_group}"},
    ):
        assert node.spawn(**change).wait_exit() == 1
        assert "was created with QUEEN_RAFT_REPLICAS=3, QUEEN_RAFT_GROUPS=2" in node.log().splitlines()[-1]


@pytest.mark.full
def test_a_relaying_node_that_is_short_of_memory_drops_no_popped_messages(make_cluster):
    cluster = make_cluster(**ONE_GROUP).start()
    server, entry = cluster[1], cluster.grow(QUEEN_RESPONSE_BUDGET_MB="1")
    server.push([{"queue": "large", "payload": "x" * (12 << 20)}, *[{"queue": "q", "payload": "x" * 100_000}] * 20])
    with stalled_clients(
        entry, [f"GET /api/v1/pop/queue/large?consumerGroup=g{n}&subscriptionMode=all" for n in range(6)]
    ):
        assert not entry.get("/api/v1/pop/queue/q", batch=20, autoAck="true").ok
    assert len(server.pop("q", batch=20)["messages"]) == 20
