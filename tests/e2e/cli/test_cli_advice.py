"""The broker's advice on queues, as `doctor` shows it, and the debug bundle."""

import json
import subprocess
import tarfile

import pytest

from ctl_runner import Ctl
from harness import QUEENCTL
from queue_ops import configure
from tokens import SECRET, bearer, token
from waiting import wait_until

GROUP = {"consumerGroup": "g", "subscriptionMode": "all", "batch": 1}


def expect(node, queue, *rules, lag=0) -> list[dict]:
    """Waits, because counts are renewed at a limited rate."""
    return wait_until(
        lambda: node.get("/api/v1/advice", queue=queue, lagSeconds=lag).json()["advice"],
        lambda advice: tuple(one["rule"] for one in advice) == rules,
        interval=0.1,
    )


def push_to_each(node, queue, *partitions) -> None:
    node.push([{"queue": queue, "partition": partition, "payload": "private"} for partition in partitions])


def test_a_held_lease_is_not_blamed_on_the_number_of_consumers(broker):
    ctl = Ctl(broker.url(""))
    push_to_each(broker, "q", *["ada"] * 30)
    broker.pop("q", leaseSeconds=3600, **GROUP)
    expect(broker, "q", "held_lease")
    shown = ctl("doctor", "--lag", 0, "-o", "table").stdout
    assert "30 messages in q/ada" in shown
    assert broker.url("/#/partition?queue=q&partition=ada") in shown
    assert "Add consumers" not in shown
    ctl("partition", "release", "q", "ada", "--cg", "g")
    expect(broker, "q", lag=300)


def test_a_crashing_message_is_not_blamed_on_missing_consumers(ctl, node, queue):
    push_to_each(node, queue, "ada")
    for _ in range(2):
        assert node.pop(queue, leaseSeconds=1, wait="true", **GROUP)
    assert "expired 2 times" in expect(node, queue, "crashing_message")[0]["remedy"]
    ctl("partition", "dead-letter", queue, "ada", "--cg", "g")
    expect(node, queue, "dead_letters")


def test_more_consumers_are_suggested_only_if_there_are_partitions_for_them(ctl, node, queue):
    push_to_each(node, queue, "a", "a")
    expect(node, queue, lag=300)
    assert expect(node, queue, "no_consumer")[0]["group"] is None
    node.pop(queue, **GROUP)
    assert "more partitions" in expect(node, queue, "slow_consumers")[0]["remedy"]
    push_to_each(node, queue, "b")
    wait_until(lambda: "Add consumers" in expect(node, queue, "slow_consumers")[0]["remedy"])
    ctl("partition", "seek", queue, "a", "--cg", "absent", "--offset", 0, "--create", "-y")
    assert expect(node, queue, "no_consumer", "slow_consumers")[0]["group"] == "absent"
    node.post("/api/v1/configure", {"queue": queue, "options": {"delayedProcessing": 3600}})
    expect(node, queue)


@pytest.mark.parametrize(
    "option,value,rule,limit",
    [
        ("maxConcurrency", 1, "concurrency_limit", "concurrency"),
        ("rateLimit", {"messages": 1, "seconds": 3600}, "rate_limit", "group_rate"),
        ("partitionRateLimit", {"messages": 1, "seconds": 3600}, "partition_rate_limit", "partition_rate"),
    ],
)
def test_a_limit_is_named_instead_of_the_consumers(ctl, node, queue, option, value, rule, limit):
    assert node.post("/api/v1/configure", {"queue": queue, "options": {option: value}}).ok
    push_to_each(node, queue, "a", "a")
    popped = node.pop(queue, **GROUP)
    waiting = "a" if limit == "partition_rate" else "b"
    if limit != "concurrency":
        node.ack_all(popped, "g")
    push_to_each(node, queue, waiting)
    [advice] = expect(node, queue, rule)
    assert option in advice["title"]
    assert "more consumers do not help" in advice["remedy"]
    expect(node, queue, lag=300)

    [group] = ctl.json("partition", "describe", queue, waiting)["groups"]
    assert group["state"] == "throttled"
    assert group["limitedBy"] == limit
    assert (group["readyAt"] is None) == (limit == "concurrency")
    assert option in ctl("partition", "describe", queue, waiting, "-o", "table").stdout
    assert [row[-1] for row in ctl.table("cg", "list") if queue in row] == [limit]
    assert [row[-1] for row in ctl.table("lag", "--queue", queue) if waiting in row] == [limit]
    assert node.get(f"/api/v1/resources/queues/{queue}/depth", group="g").json()["limited"] == (
        1 if limit == "concurrency" else 2
    )

    assert node.post("/api/v1/configure", {"queue": queue, "options": {option: None}}).ok
    expect(node, queue, "slow_consumers")


def test_a_hold_that_fills_its_queue_is_reported_with_it(ctl, node, queue):
    configure(node, queue, onExhausted="hold", retryLimit=0, maxSize=2)
    push_to_each(node, queue, "ada", "ada")
    node.ack_all(node.pop(queue, **GROUP), "g", "failed")
    full, held = expect(node, queue, "queue_full", "held_partition")
    assert full["severity"] == "failure"
    assert "group g" in full["remedy"]
    assert held["partition"] == "ada"
    [group] = ctl.json("partition", "describe", queue, "ada")["groups"]
    assert group["state"] == "held"
    assert group["limitedBy"] == "hold"
    assert group["readyAt"] is None
    assert group["head"]["offset"] == 0
    ctl("partition", "skip", queue, "ada", "--cg", "g", "-y")
    expect(node, queue, lag=300)


def test_a_pause_explains_the_backlog_and_its_command_ends_it(ctl, node, queue):
    hostile = "-it's $(exit 1); x"
    push_to_each(node, queue, hostile, hostile)
    node.ack_all(node.pop(queue, **GROUP), "g")
    for words in (["queue", "pause", queue], ["cg", "pause", "g", queue], ["partition", "pause", "--", queue, hostile]):
        ctl(*words)
        subprocess.run(
            expect(node, queue, "paused")[0]["command"],
            shell=True,
            check=True,
            env={**ctl.env, "PATH": str(QUEENCTL.parent)},
        )
        expect(node, queue, "slow_consumers")


def test_a_bundle_has_no_secret_or_payload(make_broker, work):
    issuer = "https://u:private@host/?private"
    broker = make_broker(
        JWT_ENABLED="true", JWT_SECRET=SECRET, QUEEN_ENCRYPTION_KEY="7e" * 32, JWT_ISSUER=issuer
    ).start()
    admin = token(role="admin", iss=issuer)
    broker.session.headers.update(bearer(admin))
    broker.post("/api/v1/configure", {"queue": "q", "options": {"retryDelay": 600_000}})
    push_to_each(broker, "q", "ada")
    message = broker.pop("q")["messages"][0]
    broker.post(
        "/api/v1/ack",
        {**{name: message[name] for name in ("transactionId", "partitionId")}, "status": "failed", "error": "private"},
    )
    assert expect(broker, "q", "failing_message")[0]["error"] == "private"

    ctl = Ctl(broker.url(""), QUEEN_TOKEN=admin)
    assert ctl.json("debug", "bundle", work / "all.tar.gz")["missing"] == {}
    with tarfile.open(work / "all.tar.gz", "r:gz") as archive:
        files = {member.name.split("/")[1]: archive.extractfile(member).read().decode() for member in archive}
    assert json.loads(files["settings.json"])["settings"]["JWT_ISSUER"] == "https://<masked>@host/?<masked>"
    assert "failing_message" in files["advice.json"]
    assert "queen_" in files["metrics.txt"]
    assert [
        name for name, text in files.items() for secret in (SECRET, admin, "7e" * 32, "private") if secret in text
    ] == []
    assert "exists" in ctl.error("debug", "bundle", work / "all.tar.gz")
    assert list(
        ctl.json("debug", "bundle", work / "some.tar.gz", "--token", token(role="read-only", iss=issuer))["missing"]
    ) == ["settings.json"]
