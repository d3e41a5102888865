"""The S3 sink across nodes: each queue has one owner, ownership moves, and the lake has every record once."""

import collections
import contextlib
import json
import re
import subprocess

import pytest

from campaign.host import Host, build_library
from campaign.runner import wait_for_lake
from harness import QUEENCTL, data_keys, window_keys
from iceberg_readers import wait_committed
from lake_check import check_lake
from ledger import Ledger, elect, wait_log
from s3_proxy import DelayRequest, Proxy
from sink_settings import FAST
from waiting import wait_until

QUEUES = [f"q{n}" for n in range(6)]


class Sinks:
    """A cluster whose nodes all run the sink, and a ledger for each of its queues."""

    def __init__(self, make_cluster, bucket, queues: list[str], **settings: str):
        self.bucket = bucket
        self.cluster = make_cluster(**bucket.settings(",".join(queues), **{**FAST, **settings}))
        self.ledgers = [Ledger(queue) for queue in queues]
        self.cluster.start()
        self.push()

    def push(self) -> None:
        for ledger in self.ledgers:
            ledger.push(self.cluster.running()[0], 3)

    @contextlib.contextmanager
    def pushing(self, node):
        with contextlib.ExitStack() as stack:
            for ledger in self.ledgers:
                stack.enter_context(ledger.pushing(node, pause=0.2))
            yield

    def leases(self) -> dict[str, dict]:
        """The live lease rows by queue."""
        scan = [{"op": "getPrefix", "ns": "queen-s3", "prefix": "s3:default:", "limit": 1000}]
        response = wait_until(
            lambda: self.cluster.running()[0].post("/api/v1/kv", scan), lambda response: response.status_code == 200
        )
        return {
            row["key"].split(":")[2]: row["value"]
            for row in response.json()["results"][0]["rows"]
            if row["key"].endswith(":lease")
        }

    def owners(self) -> dict[str, int]:
        return {queue: int(re.search(r"node-(\d+)", row["instance"])[1]) for queue, row in self.leases().items()}

    def wait_shares(self, shares: dict[int, int]) -> dict[str, int]:
        return wait_until(
            self.owners,
            lambda owners: collections.Counter(owners.values()) == shares,
            interval=0.3,
            explain=self.cluster.log_tails,
        )

    def wait_owner(self, queue: str, other_than=None):
        owner = wait_until(
            lambda: self.owners().get(queue),
            lambda owner: owner not in (None, other_than and other_than.id),
            interval=0.1,
        )
        return self.cluster[owner]

    def check(self) -> None:
        wait_for_lake(self.bucket, sum(len(ledger.names) for ledger in self.ledgers), self.cluster.log_tails)
        check_lake(self.bucket, {(ledger.queue, "p"): ledger.names for ledger in self.ledgers})


@pytest.mark.on_disk  # the volume must be at least 1% full
def test_followers_run_the_sink_while_every_disk_is_full(make_cluster, bucket):
    cluster = make_cluster(
        **bucket.settings("q", **FAST), QUEEN_RAFT_DISK_HIGH_PCT="1", QUEEN_RAFT_DISK_LOW_PCT="1"
    ).start()
    _, follower, _ = cluster.roles()
    wait_until(
        lambda: follower.get("/status").json()["s3"]["sinks"][0]["placement"]["nodes"] == 3, explain=cluster.log_tails
    )

    put = {"op": "put", "ns": "queen-s3", "key": "k", "value": 1, "forever": True}
    assert follower.post("/api/v1/system/kv", [put]).status_code == 507


@pytest.mark.full
def test_queues_are_shared_fairly_and_move_when_a_node_dies_and_returns(make_cluster, bucket):
    sinks = Sinks(make_cluster, bucket, QUEUES)
    cluster = sinks.cluster
    leader, writing, _ = cluster.roles()
    with sinks.pushing(writing):
        owners = sinks.wait_shares({1: 2, 2: 2, 3: 2})
        for queue, owner in owners.items():
            cluster[owner].wait_sink(queue, lambda row: row["windowsCommitted"] > 0)  # followers commit windows too
        leader.kill9()
        sinks.wait_shares({node.id: 3 for node in cluster.others(leader)})
        leader.start()
        sinks.wait_shares({1: 2, 2: 2, 3: 2})
    sinks.check()


@pytest.mark.full
def test_sigterm_releases_the_lease_on_the_leader_and_on_a_follower(make_cluster, bucket):
    """The lease would last an hour, so only a release removes it."""
    sinks = Sinks(make_cluster, bucket, ["q"], QUEEN_S3_LEASE_TTL_MS="3600000")
    cluster, owner = sinks.cluster, sinks.wait_owner("q")
    elect(cluster, owner)
    # A node that has just started tries once to take the lease, and could get it between the steps below.
    wait_until(
        lambda: all("queue_held_elsewhere" in node.log().rsplit("sink_started")[-1] for node in cluster.others(owner))
    )
    for role in ("leader", "follower"):
        sinks.push()
        assert sinks.wait_owner("q") == owner
        assert owner.raft()["role"] == role
        assert owner.terminate() == 0
        assert sinks.owners() == {}
        owner.start()
    # A window ages by the log's clock, which in an idle cluster only the renewals of the lease advance.
    assert owner.terminate() == 0
    owner.start(QUEEN_S3_LEASE_TTL_MS=FAST["QUEEN_S3_LEASE_TTL_MS"])
    sinks.check()


@pytest.mark.long
def test_another_node_takes_a_queue_over_after_sigterm(make_cluster, bucket):
    sinks = Sinks(make_cluster, bucket, ["q"])
    owner = sinks.wait_owner("q")
    with sinks.pushing(sinks.cluster.others(owner)[0]):
        owner.wait_sink("q", lambda row: row["windowsCommitted"] > 0)
        assert owner.terminate() == 0
        sinks.wait_owner("q", other_than=owner).wait_sink("q", lambda row: row["windowsCommitted"] > 0)
    sinks.check()


@pytest.mark.full
def test_an_owner_that_is_paused_during_an_upload_is_fenced(make_cluster, bucket):
    """The next owner completes the window and goes on. The old one then tries to commit the same window."""
    proxy = Proxy(bucket.server_info["endpoint"]).start()
    try:
        sinks = Sinks(make_cluster, bucket, ["q"], QUEEN_S3_ENDPOINT=proxy.endpoint)
        sinks.check()
        delay = DelayRequest("PUT", "/w-", 1, 3)
        proxy.inject(delay)
        sinks.push()
        wait_until(lambda: delay.hits)
        old = sinks.wait_owner("q")
        old.pause()
        sinks.wait_owner("q", other_than=old)
        sinks.push()
        sinks.check()
        before = bucket.objects()
        old.resume()
        old.wait_sink("q", lambda row: row["state"] in ("fenced", "held"))
        wait_log(old, "queue_fenced")
        assert all(bucket.get(key) == before[key] for key in data_keys(before))
        sinks.push()
        sinks.check()
    finally:
        proxy.stop()


@pytest.mark.full
def test_the_lease_leaves_an_owner_that_cannot_reach_the_bucket_once_another_node_can(make_cluster, bucket):
    cluster = make_cluster(**bucket.settings("q", **FAST))
    with contextlib.ExitStack() as stack:
        proxies = {node: Proxy(bucket.server_info["endpoint"]).start() for node in cluster}
        for node, proxy in proxies.items():
            stack.callback(proxy.stop)
            node.settings["QUEEN_S3_ENDPOINT"] = proxy.endpoint
        sinks = Sinks(lambda **_: cluster, bucket, ["q"])
        sinks.check()
        owner, lease = sinks.wait_owner("q"), sinks.leases()["q"]
        for proxy in proxies.values():
            proxy.stop()
        sinks.push()
        for node in cluster:
            wait_log(node, "bucket_unreachable")
        assert sinks.leases()["q"] == lease

        for node in cluster.others(owner):
            proxies[node].start()
        successor = sinks.wait_owner("q", other_than=owner)
        sinks.check()
        assert "queues_yielded" in owner.log()
        lake = successor.get("/api/v1/lake").json()
        assert not lake["ok"]
        assert lake["bucket"]["error"].endswith(f"(on node {owner.id})")
        proxies[owner].start()
        wait_until(lambda: successor.get("/api/v1/lake").json()["ok"], interval=0.2)


def test_lost_records_are_reported_by_the_next_owner_and_acknowledged_through_any_node(make_cluster, bucket):
    """The queue is deleted while no node can reach the bucket, so none has read it."""
    proxy = Proxy(bucket.server_info["endpoint"])
    try:
        sinks = Sinks(make_cluster, bucket, ["q"], QUEEN_S3_ENDPOINT=proxy.endpoint)
        cluster = sinks.cluster
        assert cluster[1].session.delete(cluster[1].url("/api/v1/resources/queues/q")).ok
        proxy.start()
        wait_until(lambda: window_keys(bucket.keys()))
        finder = wait_until(lambda: next((node for node in cluster if "loss_detected" in node.log()), None))
        finder.kill9()
        for node in cluster.running():
            wait_until(lambda: node.get("/api/v1/lake").json()["queues"][0]["recordsLost"] == 3, seconds=20)
        [follower] = cluster.followers()
        response = wait_until(
            lambda: follower.session.delete(follower.url("/api/v1/lake/queues/q/loss")), lambda response: response.ok
        )
        assert response.json()["recordsLost"] == 3
        for node in cluster.running():
            node.wait_sink("q", lambda row: row["recordsLost"] == 0)
    finally:
        proxy.stop()


def test_a_queue_is_new_although_the_sink_first_started_on_a_node_whose_clock_is_ahead(cluster, bucket):
    node = cluster.followers()[0]
    node.terminate()
    host = Host(build_library(cluster.directory), node.directory)
    host.control.clock_offset_us = 300_000_000  # less than the skew that S3 accepts
    node.start(**host.environment, **bucket.settings("*", **FAST, QUEEN_S3_START="new"))
    scan = [{"op": "getPrefix", "ns": "queen-s3", "prefix": "s3:default:"}]
    wait_until(lambda: node.post("/api/v1/kv", scan).json()["results"][0]["rows"])
    cluster.leader().push([{"queue": "late", "payload": n} for n in range(3)])
    wait_for_lake(bucket, 3, cluster.log_tails)


@pytest.mark.full
def test_the_lake_of_a_url_continues_after_the_leader_is_killed(make_cluster, bucket):
    variables = {"QUEEN_LAKE_DIR": f"s3://{bucket.name}/queen", **bucket.aws_variables()}
    cluster = make_cluster(**variables, **FAST).start()
    first = cluster.leader()
    first.push([{"queue": "orders", "payload": 1}])
    wait_committed(first, "orders", 1)

    first.kill9()
    second = cluster.leader()
    second.push([{"queue": "orders", "payload": 2}])
    wait_committed(second, "orders", 2)

    records = subprocess.check_output([QUEENCTL, "lake", "cat", "orders"], env=variables, text=True, timeout=60)
    assert [json.loads(line)["payload"] for line in records.splitlines()] == [1, 2]
