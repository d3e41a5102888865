"""A cluster of the baseline version is upgraded by the steps of docs/operations/install.md and cluster.md, under HTTP
and Kafka load and with the sink on: a plain one node by node, and a placed one in a full stop. What the old version
wrote must then work with the features of the new one."""

import collections
import concurrent.futures
import contextlib
import itertools
import json
import subprocess
import threading
import time

import pytest
import requests

import history
from audited_table import AuditedTable
from campaign.client import Client
from campaign.history import successful
from campaign.workloads.kafka_groups import KafkaGroups
from ctl_runner import Ctl
from eviction import metric
from harness import BASELINE, BINARY, new_session
from iceberg_readers import ICEBERG, DuckDb, PyIceberg
from kafka_support import Kafka, bootstrap_of, kafka_env
from lake import LakeLocation
from ledger import Ledger
from placed import PlacedCluster
from postgres import Postgres
from queue_ops import configure
from replicas import SHORT_HOLD, check_replicas_equal, write_until_purged
from sources import Source, table
from test_lake_verify import ctl as lake_ctl
from waiting import wait_until

QUEUES = ["a", "b", "c"]
TOPICS = KafkaGroups("topic").queues
PARTITION = "0"  # Kafka's clients see only numbered ones
UNMERGED_FILES_MAX = 2  # compaction may leave that many in an hour or day that has just ended
MAINTENANCE = {
    "QUEEN_S3_MAINTENANCE": "true",
    "QUEEN_S3_MAINTENANCE_INTERVAL_MS": "2000",
    "QUEEN_S3_SNAPSHOT_DAYS": "0",
    "QUEEN_S3_DELETE_GRACE_MS": "15000",
}
HOLD_VERSION = {"QUEEN_RAFT_CLUSTER_VERSION_MS": "0"}


class Load:
    """For each queue, a producer and a consumer that send each request to the next node. The consumer acks in a
    transaction that also counts its messages in KV and copies them to `<queue>-out`. Every tenth message becomes
    a dead letter instead.

    Beside them runs the campaign's workload of idempotent and transactional Kafka producers and
    three kinds of group."""

    def __init__(self, cluster):
        self.cluster, self.nodes = cluster, itertools.cycle(cluster.nodes)
        self.pushed = collections.Counter()
        self.consumed = collections.Counter()  # at least; a transaction may commit without a response
        self.stop_producers, self.stop_consumers = threading.Event(), threading.Event()
        self.kafka = KafkaGroups("topic")
        self.kafka.set_up(self.client(cluster.leader()), {})
        self.pool = concurrent.futures.ThreadPoolExecutor(2 * len(QUEUES) + 1)
        self.producers = [self.pool.submit(self.produce, queue) for queue in QUEUES] + [
            self.pool.submit(self.use_kafka)
        ]
        self.consumers = [self.pool.submit(self.consume, queue) for queue in QUEUES]

    def client(self, node) -> Client:
        client = Client("client", lambda: node, self.kafka.ops, 1, lambda *response: pytest.fail(str(response)))
        client.kafka_options["bootstrap.servers"] = bootstrap_of(*self.cluster)
        return client

    def use_kafka(self) -> None:
        client = self.client(self.cluster[1])
        while not self.stop_producers.wait(0.05):
            self.kafka.step(client)
        self.kafka.drain(client)

    def check_kafka(self, bucket, committed: float, upgrading: float) -> None:
        """What a group had read at the time `committed`, it must not get again after the time `upgrading`."""
        self.kafka.final = {node.id: self.kafka.read_final(self.client(node)) for node in self.cluster}
        self.kafka.check()
        for group in ("classic", "consumer"):
            polls = successful(self.kafka.ops, group)
            early = {record for op in polls if op.end < committed for record in op.result}
            assert early
            assert not [op for op in polls if op.start > upgrading and early.intersection(op.result)]
        reader = DuckDb(self.cluster[1].url(""), self.cluster[1].settings)
        self.kafka.check_tables(reader)
        self.kafka.check_columns(reader)
        for topic in TOPICS:
            verify_lake(
                self.cluster,
                bucket,
                topic,
                sum(len(log) for (name, _), log in self.kafka.agreed("logs").items() if name == topic),
            )

    def send(self, session, method: str, path: str, **options) -> requests.Response | None:
        """None if the outcome is unknown."""
        try:
            response = session.request(method, next(self.nodes).url(path), timeout=60, **options)
        except requests.ConnectionError, requests.exceptions.ChunkedEncodingError:
            return None
        assert response.ok or response.status_code == 503, response.text
        return response if response.ok else None

    def produce(self, queue: str) -> None:
        session = new_session()
        while not self.stop_producers.wait(0.02):
            n = self.pushed[queue]
            body = {"items": [{"queue": queue, "partition": PARTITION, "transactionId": str(n), "payload": n}]}
            assert wait_until(lambda: self.send(session, "POST", "/api/v1/push", json=body)).json()[0]["offset"] == n
            self.pushed[queue] += 1

    def consume(self, queue: str) -> None:
        session = new_session()
        while not self.stop_consumers.wait(0.02):
            popped = self.send(session, "GET", f"/api/v1/pop/queue/{queue}", params={"batch": 20, "leaseSeconds": 3})
            if popped is None or popped.status_code == 204:
                continue
            messages = popped.json()["messages"]
            acks = [
                {
                    "type": "ack",
                    "status": "dlq" if one["data"] % 10 == 9 else "completed",
                    **{name: one[name] for name in ("transactionId", "partitionId", "leaseId")},
                }
                for one in messages
            ]
            # The copies have no transaction id, so deduplication cannot hide a second delivery.
            copies = {
                "type": "push",
                "items": [
                    {"queue": f"{queue}-out", "partition": PARTITION, "payload": one["data"]} for one in messages
                ],
            }
            count = {"op": "incr", "ns": "counts", "key": queue, "delta": len(messages), "forever": True}
            done = self.send(
                session, "POST", "/api/v1/transaction", json={"operations": [*acks, copies], "kv": [count]}
            )
            self.consumed[queue] += len(messages) if done and done.json()["success"] else 0

    def check_threads(self) -> None:
        for future in self.producers + self.consumers:
            if future.done():
                future.result()

    def wait_progress(self) -> None:
        """Waits until every queue has been consumed further and has new windows, and each Kafka
        client has got further."""

        def progress() -> list[int]:
            self.check_threads()
            lake = self.cluster.running()[0].get("/api/v1/lake").json()
            windows = {row["name"]: (row["lastWindow"] or {"k": 0})["k"] for row in lake["queues"]}
            return [self.consumed[queue] // 20 for queue in QUEUES] + [
                windows.get(queue, 0) for queue in QUEUES + TOPICS
            ]

        before, since = progress(), time.monotonic()
        wait_until(
            progress,
            lambda now: all(new >= old + 2 for new, old in zip(now, before)),
            interval=0.2,
            explain=self.cluster.log_tails,
        )
        wait_until(
            lambda: self.kafka.lacking_progress(since, 2),
            lambda lacking: not lacking,
            interval=0.2,
            explain=self.check_threads,
        )

    def drain(self) -> None:
        self.stop_producers.set()
        concurrent.futures.wait(self.producers)
        for queue in QUEUES:
            wait_until(
                lambda: self.cluster[1].get(f"/api/v1/kv/counts/{queue}").json()["value"] >= self.pushed[queue],
                explain=self.check_threads,
            )

    def close(self) -> None:
        self.stop_producers.set()
        self.stop_consumers.set()
        self.pool.shutdown()
        self.check_threads()


def start_baseline(cluster):
    assert (BASELINE / "queen").exists(), "run scripts/build baseline"
    for node in cluster:
        node.binary = BASELINE / "queen"
    return cluster.start()


def start_baseline_with_lake(make_cluster, bucket, size: int = 3, **options):
    settings = bucket.settings(",".join(QUEUES + TOPICS), **{**ICEBERG, "QUEEN_S3_MAX_WINDOW_MS": "1000"})
    cluster = make_cluster(size, **settings, **options)
    for node in cluster:
        node.settings.update(kafka_env())
    return start_baseline(cluster)


def prepare_upgrade(cluster) -> None:
    """Takes a backup with the old release, and checks the settings with the new one while the old nodes run."""
    archive = cluster.directory / "before.tar"
    backup = [BASELINE / "queenctl", "backup", archive, "--server", cluster[1].url("")]
    subprocess.run(backup, env=Ctl().env, check=True)
    Ctl()("verify-backup", archive)

    for node in cluster:
        checked = subprocess.run([BINARY, "--check-config"], env=node.environment({}), capture_output=True, text=True)
        assert checked.returncode == 0, checked.stdout + checked.stderr


def wait_ping(node) -> None:
    wait_until(lambda: Ctl(node.url(""))("ping", status=None).returncode == 0, interval=0.2, explain=node.log_tail)


def replace_in_a_full_stop(cluster, binary, **settings: str) -> None:
    for node in cluster:
        assert node.terminate() == 0, node.log_tail()
    for node in cluster:
        node.binary = binary
        node.settings.update(settings)
        node.spawn()
    for node in cluster:
        wait_ping(node)
    cluster.wait_settled()


def data_versions(cluster) -> set[int]:
    return {node.raft().get("clusterVersion") for node in cluster}


def wait_new_data_version(cluster) -> None:
    """/health shows the version of group 0. The tenant's group raises its own, and refuses new features until then."""
    newest = cluster[1].raft()["kinds"]
    wait_until(lambda: data_versions(cluster), lambda versions: versions == {newest}, explain=cluster.log_tails)
    wait_until(lambda: try_new_feature(cluster[1]).ok, explain=cluster.log_tails)


def try_new_feature(node) -> requests.Response:
    return node.post("/api/v1/configure", {"queue": "probe", "endEncryption": True})


def check_new_feature_waits(node) -> None:
    refused = try_new_feature(node)
    assert refused.status_code == 503, refused.text
    assert "upgrade in progress" in refused.text


def add_columns_and_a_node(cluster, load: Load) -> None:
    """The tables of the Kafka topics get automatic columns, and a node joins. The final checks include both."""
    for topic in TOPICS:
        Ctl(cluster[1].url(""))("lake", "columns", topic, "--mode", "auto")
    cluster.join(**kafka_env(), **MAINTENANCE)
    if isinstance(cluster, PlacedCluster):
        cluster.wait_settled()
    load.wait_progress()


def upgrade(cluster, node, load: Load) -> None:
    """The node also gets lake maintenance. The data version must wait for the last node."""
    old_version = node.raft()["kinds"]
    assert [each.raft()["clusterVersion"] for each in cluster] == [old_version] * 3
    assert node.terminate() == 0
    load.wait_progress()
    assert [each.raft()["clusterVersion"] for each in cluster.running()] == [old_version] * 2, (
        "the stopped node is still old"
    )
    node.binary = BINARY
    node.settings.update(MAINTENANCE)
    wait_ping(node.spawn())
    if any(each.binary != BINARY for each in cluster):
        check_new_feature_waits(node)
    load.wait_progress()
    if len(upgraded := [each for each in cluster if each.binary == BINARY]) == 2:
        # Whoever led so far, a new leader now serves an old follower.
        while (former := cluster.leader()) not in upgraded:
            assert former.terminate() == 0
            former.start()
        load.wait_progress()


def crash_and_downgrade(node, load: Load) -> None:
    """Old nodes must continue the windows of the only new one, and the old program its directory."""
    wait_until(
        lambda: [node.sink_row(queue) or {} for queue in QUEUES + TOPICS],
        lambda rows: any(row.get("ownedHere") and row["windowsCommitted"] > 2 for row in rows),
        interval=0.5,
        explain=node.log_tail,
    )
    node.kill9()
    load.wait_progress()
    node.binary = BASELINE / "queen"
    node.start()
    load.wait_progress()


def window_files(bucket, queue: str) -> set[str]:
    return set(bucket.keys(LakeLocation(queue).data))


def check_table_has_no_gap(node, queue: str) -> int:
    """Returns the number of rows."""
    rows = PyIceberg(node.url(""), node.settings).rows(queue, ["offset", "transaction_id", "payload"])
    assert rows
    assert rows == [(n, str(n), str(n)) for n in range(len(rows))]
    return len(rows)


def check_queue(cluster, bucket, queue: str, count: int) -> None:
    numbers = list(range(count))
    for node in cluster:
        for name in (queue, f"{queue}-out"):
            assert [record["payload"] for record in node.fetch_all(name, PARTITION)] == numbers, (name, node)
        assert node.get(f"/api/v1/kv/counts/{queue}").json()["value"] == count
        pages = (
            node.get("/api/v1/dlq", queue=queue, limit=1000, offset=first).json()
            for first in range(0, count // 10 + 1, 1000)
        )
        assert sorted(dead["data"] for page in pages for dead in page["messages"]) == numbers[9::10]
    assert [int(record.value()) for record in Kafka(bootstrap_of(*cluster)).read(queue, count)] == numbers
    wait_until(lambda: check_table_has_no_gap(cluster[1], queue), lambda rows: rows == count, interval=0.5)
    verify_lake(cluster, bucket, queue, count)


def wait_read_beyond_retention(node, queue: str, count: int) -> None:
    """Reads the whole queue until retention has run, so that the node has taken some of it from the lake."""

    def lake_reads() -> float:
        assert [record["payload"] for record in node.fetch_all(queue, PARTITION)] == list(range(count))
        return metric(node, 'queen_s3_read_requests_total{kind="data"}')

    wait_until(lake_reads, lambda reads: reads > 0, interval=0.5)


def verify_lake(cluster, bucket, queue: str, count: int) -> None:
    done = lake_ctl(bucket, "verify", queue, "--json", "--url", cluster[1].url(""))
    assert done.returncode == 0, done.stdout + done.stderr
    verified = json.loads(done.stdout)
    assert verified["records"] == count
    assert verified["recordsLost"] == 0


def check_replicas_without_sink(cluster, group: int = 0) -> None:
    for node in cluster:
        assert node.terminate() == 0
        node.settings["QUEEN_S3_EMBEDDED"] = "false"  # its leases would keep the log growing
    check_replicas_equal(cluster.start(), upgraded=True, group=group)


@pytest.mark.full
@pytest.mark.timeout(900)
@pytest.mark.parametrize("leader", ["first", "last"])
def test_a_rolling_upgrade_from_the_baseline_loses_and_duplicates_nothing(bucket, make_cluster, leader):
    cluster = start_baseline_with_lake(make_cluster, bucket, QUEEN_RAFT_CLUSTER_VERSION_MS="100")
    with contextlib.closing(Load(cluster)) as load:
        load.wait_progress()
        committed = time.monotonic()
        load.wait_progress()
        old_files = {
            queue: wait_until(lambda: window_files(bucket, queue), lambda files: len(files) > UNMERGED_FILES_MAX)
            for queue in QUEUES
        }
        prepare_upgrade(cluster)

        upgrading = time.monotonic()
        for node, queue in zip(cluster.roles() if leader == "first" else reversed(cluster.roles()), QUEUES):
            for catalog in cluster:
                check_table_has_no_gap(catalog, queue)
            upgrade(cluster, node, load)
            if queue == QUEUES[0]:
                crash_and_downgrade(node, load)
                upgrade(cluster, node, load)
        wait_new_data_version(cluster)

        add_columns_and_a_node(cluster, load)
        options = {"readBeyondRetention": True, "retentionEnabled": True, "retentionSeconds": 1}
        configure(cluster[1], QUEUES[0], **options)
        refused = cluster[1].post("/api/v1/configure", {"queue": QUEUES[0], "options": {"retentionBytes": 1}})
        assert refused.status_code == 400
        assert "readBeyondRetention needs retention by age" in refused.text
        load.wait_progress()
        load.drain()

    for queue in QUEUES:
        assert cluster[1].post(f"/api/v1/lake/queues/{queue}/compact", {}).ok
    cluster.wait_applied()
    for queue in QUEUES:
        wait_until(
            lambda: old_files[queue] & window_files(bucket, queue),
            lambda left: len(left) <= UNMERGED_FILES_MAX,
            seconds=180,
            interval=1,
            explain=cluster.log_tails,
        )
        check_queue(cluster, bucket, queue, load.pushed[queue])
    load.check_kafka(bucket, committed, upgrading)
    for node in cluster:
        wait_read_beyond_retention(node, QUEUES[0], load.pushed[QUEUES[0]])
    check_replicas_without_sink(cluster)


@pytest.mark.full
@pytest.mark.timeout(900)
def test_a_full_stop_upgrades_a_placed_cluster_and_loses_and_duplicates_nothing(bucket, make_cluster):
    """The clients keep running. The first upgrade holds the data version back, and is undone."""
    cluster = start_baseline_with_lake(make_cluster, bucket, 4, placed=True)
    old_version = cluster[1].raft()["kinds"]
    with contextlib.closing(Load(cluster)) as load:
        load.wait_progress()
        committed = time.monotonic()
        load.wait_progress()
        prepare_upgrade(cluster)

        upgrading = time.monotonic()
        for binary in (BINARY, BASELINE / "queen"):
            replace_in_a_full_stop(cluster, binary, **HOLD_VERSION)
            load.wait_progress()
            assert data_versions(cluster) == {old_version}

        for node in cluster:
            del node.settings["QUEEN_RAFT_CLUSTER_VERSION_MS"]
        replace_in_a_full_stop(cluster, BINARY, **MAINTENANCE)
        wait_new_data_version(cluster)

        add_columns_and_a_node(cluster, load)
        load.drain()

    group = cluster.group_of()
    cluster.wait_applied(group=group)
    for queue in QUEUES:
        check_queue(cluster, bucket, queue, load.pushed[queue])
    load.check_kafka(bucket, committed, upgrading)
    check_replicas_without_sink(cluster, group)


@pytest.mark.full
def test_a_large_push_has_sections_only_once_every_node_reads_them(make_cluster):
    cluster = start_baseline(make_cluster(3))

    def push_and_fetch(node, partition):
        items = [{"queue": "q", "partition": partition, "payload": [number] * 100} for number in range(1000)]
        assert node.post("/api/v1/push", {"items": items}).status_code == 201
        for reader in cluster:
            entries = [{"queue": "q", "partition": partition, "offset": 900}]
            fetched = reader.post("/api/v1/fetch", {"entries": entries}).json()
            assert fetched["entries"][0]["records"][0]["payload"] == [900] * 100

    def has_sections(node):
        return any(b"QSEC" in path.read_bytes() for path in node.directory.rglob("*.qlog"))

    for number, node in enumerate(cluster):
        if number > 0:
            push_and_fetch(cluster.nodes[0], f"mixed-{number}")
        assert not has_sections(node)
        assert node.terminate() == 0
        node.binary = BINARY
        wait_ping(node.spawn())
        cluster.leader()

    wait_new_data_version(cluster)
    push_and_fetch(cluster.nodes[0], "upgraded")
    assert all(has_sections(node) for node in cluster)


@pytest.mark.full
@pytest.mark.parametrize("size,placed", [(3, False), (4, True)])
def test_a_source_runs_through_a_rolling_upgrade_and_new_features_wait_for_the_last_node(make_cluster, size, placed):
    cluster = start_baseline(make_cluster(size, placed=placed))
    group = cluster.group_of() if placed else 0
    with contextlib.closing(Postgres()) as server:
        database = server.start().database()
        items = AuditedTable(database, 50)
        source = Source(cluster[1], database).start(table("items", {"hash": 2}))

        # The last node has a replica of the tenant's group, whose data version thus waits for it.
        for node in sorted(cluster, key=lambda node: bool(node.raft(group))):
            for upgraded in (each for each in cluster.running(group) if each.binary == BINARY):
                check_new_feature_waits(upgraded)
            assert node.terminate() == 0
            with database.connect() as connection:
                for _ in range(40):
                    items.change(connection)
            node.binary = BINARY
            wait_ping(node.spawn())

        wait_new_data_version(cluster)
        source.catch_up()
        source.broker = cluster.leader(group=group)
        assert items.check(source.records("items")).keys() == set("rcud")


@pytest.mark.full
@pytest.mark.parametrize("receiver", ["old", "new"])
def test_a_node_loads_a_snapshot_of_the_other_version(make_cluster, receiver):
    cluster, ledger = make_cluster(**SHORT_HOLD), Ledger()
    *senders, away = start_baseline(cluster)
    ledger.push(away, 5)
    for node in senders if receiver == "old" else [away]:
        assert node.terminate() == 0
        node.binary = BINARY
        node.start()
    away.kill9()
    ledger.push(senders[0], 20)
    write_until_purged(cluster, cluster.leader().raft()["commit"])
    loaded = away.snapshots_loaded
    away.spawn()
    cluster.wait_applied()
    ledger.push(away, 5)
    ledger.check(cluster)
    assert away.snapshots_loaded == loaded + 1
    check_replicas_equal(cluster, upgraded=True)


@pytest.mark.full
@pytest.mark.parametrize("leader_version", ["old", "new"])
def test_a_follower_of_the_other_version_makes_a_dead_letter_from_the_lake(bucket, make_cluster, leader_version):
    """The log still has the record, because its file is not sealed."""
    cluster = make_cluster(**bucket.settings("orders", **history.HISTORY))
    leader, follower, other = start_baseline(cluster).roles()
    history.configure_history(leader)
    history.push_history(leader, ["ada"], range(2))
    history.empty_the_log(leader)
    time.sleep(2)  # until the ids are forgotten too

    for node in [follower] if leader_version == "old" else [leader, other]:
        assert node.terminate() == 0
        node.binary = BINARY
        node.start()
    while cluster.leader() is follower:
        assert follower.terminate() == 0
        follower.start()

    leased = wait_until(lambda: follower.pop("orders", consumerGroup="g", subscriptionMode="all"))
    results = follower.ack_all(leased, "g", "dlq")
    assert [result["dlq"] for result in results] == [True, True], results
