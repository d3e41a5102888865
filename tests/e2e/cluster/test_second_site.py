"""Follows docs/operations/second-site.md."""

import contextlib
import re
import time

import pytest
from confluent_kafka.admin import AdminClient

from backups import queenctl
from erasures import erase, files_of, populate, wait_erasure
from eviction import metric
from guides import code_blocks
from harness import ROOT, Bucket
from iceberg_readers import ICEBERG, PyIceberg
from kafka_support import bootstrap_of, kafka_env
from lake import micros
from ledger import Ledger
from recovery import aside_copies, history_of, operator, wait_plan, wait_set_aside, wait_stored, wait_voters
from test_cluster_tenant_sinks import change_secret
from test_erasure import wait_rows
from test_lake_maintenance import findings, wait_table
from waiting import wait_until

pytestmark = pytest.mark.full

RUNBOOK = (ROOT / "docs/operations/second-site.md").read_text()
[STANDBY] = (dict(line.split("=") for line in block.split()) for block in code_blocks(RUNBOOK, "ini"))


def command_of_runbook(start: str) -> list[str]:
    [command] = re.findall(rf"^queenctl ({start}.*)$", RUNBOOK, re.M)
    return command.split()


def stored(node) -> list[dict]:
    return node.fetch_all("orders", "p")


@pytest.fixture
def own_bucket(work):
    with contextlib.closing(Bucket(directory=work / "minio")) as bucket:
        yield bucket


def take_over(cluster, second: list, placed: bool) -> dict[int, float]:
    """Step 2. Returns the time up to which the plan has promised the data of each group."""
    groups = range(3 if placed else 1)
    wait_plan(second[0], dict.fromkeys(groups, "no_majority"), reached=second)
    # The first site still runs, and only its peer links are cut.
    plan = operator(second[0]).json(*command_of_runbook("cluster recover"), "--force", "--yes", "-o", "json")
    assert plan["notReached"] == [1, 2, 3]

    for node in second:
        node.wait_ready()
    if placed:
        wait_until(
            lambda: [
                [each["ready"] for each in group["replicas"] if each["state"] == "active"]
                for group in cluster.placement(second[0])["groups"]
                if group["group"]
            ],
            lambda ready: ready == [[True, True]] * 2,
            interval=0.25,
            explain=cluster.log_tails,
        )
    return {each["group"]: each["dataThroughUs"] for each in plan["groups"]}


@pytest.mark.long
@pytest.mark.parametrize("placed", [False, True], ids=["plain", "placed"])
def test_the_second_site_takes_over_and_the_first_cannot_disturb_it(make_cluster, own_bucket, work, placed):
    cluster = make_cluster(
        proxied=True, placed=placed, QUEEN_RAFT_TOKEN="first" * 8, **own_bucket.settings("orders", **ICEBERG)
    ).start()
    first = list(cluster)
    zone = {"QUEEN_RAFT_ZONE": "second"} if placed else {}
    second = [cluster.join(**STANDBY, **zone) for _ in range(2)]
    group, holder = 0, second[0]
    if placed:
        cluster.wait_settled()
        group = cluster.group_of()
        [holder] = set(cluster.holders(group)) & set(second)
        second.sort(key=lambda node: node is holder)  # the tenant is not on the node that queenctl asks

    old = Ledger("orders")
    with old.pushing(first[0], pause=0.05):
        wait_table(holder, lambda queue: queue["contents"]["rows"] > 0)
        cluster.partition(first, second)
        at_cut = len(old.names)
        wait_until(lambda: len(old.names) > at_cut + 10)
    assert not old.failures
    wait_rows(first[0], len(old.names))
    assert not any("queue_task_started" in node.log() for node in second)

    change_secret(own_bucket, work / "minio")
    for node in second:  # one MinIO has one secret, so the second site gets its own only now
        assert node.terminate() == 0
        node.settings.update(own_bucket.settings("orders", **ICEBERG))
        node.spawn()
    through_us = take_over(cluster, second, placed)[group]
    promised = [each["transactionId"] for each in stored(first[0]) if micros(each["ts"]) <= through_us]

    node = second[0]
    kept = [each["transactionId"] for each in stored(node)]
    assert kept == old.names[: len(kept)]
    assert 0 < len(promised) <= len(kept) <= len(promised) + 2 < len(old.names)
    wait_until(lambda: "the bucket is ahead" in node.get("/api/v1/lake").text, interval=0.2, explain=cluster.log_tails)
    queenctl(*command_of_runbook("lake continue"), "--server", node.url(""))

    mirrored, term = list(old.names), node.raft()["term"]
    old.push(first[0], 3)
    wait_until(
        lambda: "SignatureDoesNotMatch" in first[0].get("/api/v1/lake").text, interval=0.2, explain=cluster.log_tails
    )
    new = [f"new-{n}" for n in range(4)]
    for name, through in zip(new, second * 2):
        through.push([{"queue": "orders", "partition": "p", "transactionId": name, "payload": {}}])
    wait_rows(node, len(mirrored + new))
    assert [each["transactionId"] for each in stored(node)] == kept + new
    assert node.raft()["term"] == term
    history, set_aside = history_of(node, group), [aside_copies(each) for each in second]

    # The first site returns, with a majority and with more entries than the second.
    cluster.heal()
    for each in first:
        wait_set_aside(each, group)
        assert each.files_with("aside", old.names[-1])
    wait_stored(cluster, kept + new, "orders")
    assert history_of(cluster.leader(group=group), group) == history
    assert [aside_copies(each) for each in second] == set_aside
    if not placed:  # with placement, leadership is handed to the voters that return
        wait_voters(cluster, [1, 2, 3, 4, 5])
        assert node.raft()["term"] == term

    assert sorted(PyIceberg(node.url(""), node.settings).rows("orders", ["transaction_id"])) == sorted(
        (name,) for name in mirrored + new
    )
    assert findings(own_bucket) == []


def test_a_learner_holds_up_only_erasures_and_its_lag_outlasts_the_leader(make_cluster):
    cluster = make_cluster(QUEEN_RAFT_DURABLE_EVERY_MS="100", QUEEN_RAFT_PURGE_HOLD_S="3", QUEEN_RAFT_LOG_KEEP="1")
    for node in cluster:
        node.settings.update(kafka_env())
    leader, follower, _ = cluster.start().roles()
    learner = cluster.add_learner(cluster.new_node(**kafka_env()))

    def lag(node) -> float:
        return node.membership()["members"][-1]["lagSeconds"]

    assert set(AdminClient({"bootstrap.servers": bootstrap_of(learner)}).list_topics(timeout=60).brokers) == {1, 2, 3}
    for n in range(30):
        response = learner.post(
            "/api/v1/ephemeral/push", {"queue": "e", "partition": f"p{n}", "messages": [{"payload": n}]}
        )
        assert response.ok, response.text
    assert metric(learner, "queen_ephemeral_bytes") == 0
    populate(leader, "cust-7")
    cluster.wait_applied()
    wait_until(lambda: lag(leader) == 0)

    paused_at = time.monotonic()
    learner.pause()
    erase(leader, "cust-7")
    Ledger().push(leader, 3)
    wait_erasure(leader, "cust-7", lambda erasure: erasure["waitingFor"] == ["Node 4 has to rewrite its files."])
    before = wait_until(lambda: lag(follower), lambda seconds: seconds > 3, interval=0.2)
    assert leader.terminate() == 0
    assert (
        before < metric(cluster.leader(), 'queen_raft_member_lag_seconds{node="4"}') < time.monotonic() - paused_at + 1
    )
    assert cluster.leader().get("/api/v1/raft/members").json()["members"][-1]["error"] == "node 4 is unreachable"

    learner.resume()
    wait_erasure(follower, "cust-7")
    assert not files_of(learner, "cust-7")
    wait_until(lambda: lag(follower) == 0)
