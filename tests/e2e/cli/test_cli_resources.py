"""The commands for consuming, queues, groups, dead letters, keys and manifests."""

import json

import pytest

from ctl_runner import ndjson


def fill(node, queue: str, count: int = 3, partition: str = "p") -> None:
    node.push([{"queue": queue, "partition": partition, "payload": n, "transactionId": f"t{n}"} for n in range(count)])


def pending(ctl, queue: str, group: str) -> int:
    return ctl.json("queue", "depth", queue, "--cg", group)["pending"]


def row_of(table: list[list[str]], *first: str) -> dict[str, str]:
    return dict(zip(table[0], next(row for row in table[1:] if tuple(row[: len(first)]) == first)))


def test_pop_extend_and_ack(ctl, node, queue):
    fill(node, queue, 4)
    [first] = ctl.lines("pop", queue, "--cg", "g", "--from-mode", "all", "--lease", "10m")
    ctl("pop", queue, "--cg", "g", "--wait=false", status=4)
    assert ctl.json("lease", "extend", first["leaseId"], "--seconds", "1h")["renewed"] == 1
    ids = ["--partition-id", first["partitionId"], "--lease-id", first["leaseId"], "--cg", "g"]
    assert "1 of 1 acknowledgments failed" in ctl.error("ack", "unknown", *ids)
    assert ctl.json("ack", "t0", *ids) == {"acknowledged": 1}
    ctl("lease", "extend", first["leaseId"], status=4)
    taken = ctl("pop", queue, "--cg", "g", "-p", "p", "-n", 2).stdout
    assert "line 3" in ctl.error("ack", "--batch", "-", stdin=taken + "{}\n")
    assert pending(ctl, queue, "g") == 1
    assert ctl.lines("pop", queue, "--cg", "g", "--ack")[0]["data"] == 3
    assert pending(ctl, queue, "g") == 0
    ctl("pop", queue, "--cg", "g", "--wait=false", status=4)


def test_pop_waits_and_selects_by_label(ctl, node, queue):
    ctl("queue", "configure", queue, "--namespace", queue)
    with ctl.running("pop", queue, "--timeout", "60s", "--commit-on-delivery") as pop:
        node.wait_parked(queue)
        fill(node, queue, 2)
        assert json.loads(pop.stdout.read())["data"] == 0
    assert ctl.lines("pop", "--namespace", queue)[0]["data"] == 1


def test_tx_commits_or_rolls_back(ctl, queue):
    push = {"operations": [{"type": "push", "items": [{"queue": queue, "payload": 1}]}]}
    assert ctl.json("tx", "-f", "-", "--dry-run", stdin=json.dumps(push)) == push
    failing = {
        **push,
        "kv": [{"op": "put", "ns": queue, "key": "k", "value": 1, "forever": True, "expect": 7, "required": True}],
    }
    assert "rolled back" in ctl.error("tx", "-f", "-", stdin=json.dumps(failing))
    assert ctl.json("tx", "-f", "-", stdin=json.dumps(push))["success"]
    assert len(ctl.lines("tail", queue)) == 1


def test_configure_sends_only_what_was_given(ctl, queue):
    ctl(
        "queue",
        "configure",
        queue,
        "--lease-time",
        "2m",
        "--retry-delay",
        "1s500ms",
        "--retention-enabled",
        "--retention",
        "7d",
    )
    ctl("queue", "configure", queue, "--retry-limit", 0, "--dead-letter-queue=false")
    options = ctl.json("queue", "describe", queue)["options"]
    assert (
        options.items()
        >= {
            "leaseTime": 120,
            "retryDelay": 1500,
            "retentionEnabled": True,
            "retentionSeconds": 604800,
            "retryLimit": 0,
            "deadLetterQueue": False,
            "dedupWindowSeconds": 3600,
        }.items()
    )
    assert ["options.leaseTime", "120"] in ctl.table("queue", "describe", queue)


def test_queue_and_partition_tables(ctl, node, queue):
    fill(node, queue)
    assert (
        row_of(ctl.table("queue", "list"), queue).items()
        >= {"PARTITIONS": "1", "MESSAGES": "3", "PENDING": "3", "DEAD": "0"}.items()
    )
    assert row_of(ctl.table("queue", "stats", queue), "p")["MESSAGES"] == "3"
    assert row_of(ctl.table("queue", "depth", queue), queue)["READY"] == "3"
    assert row_of(ctl.table("partition", "list", queue), queue, "p")["UNCONSUMED"] == "3"
    assert ctl.json("partition", "describe", queue, "p")["messages"]["total"] == 3
    assert "no such partition" in ctl.error("partition", "describe", queue, "other")
    assert ctl.json("status", queue)["totals"]["total"] == 3


@pytest.mark.parametrize("name", ["..", "a/b?c=d#e %41+é"])
def test_any_name_is_one_path_segment(ctl, node, name):
    fill(node, name)
    assert ctl.json("queue", "describe", name)["name"] == name
    assert ctl.json("queue", "delete", name, "--yes")["existed"]
    ctl("queue", "delete", name, "--yes", status=4)


def test_groups_are_listed_moved_and_deleted(ctl, node, queue):
    group = f"g-{queue}"
    fill(node, queue, 3, "a")
    fill(node, queue, 2, "b")
    for partition in "ab":
        ctl("pop", queue, "-p", partition, "--cg", group, "--since", "beginning", "--ack")
    assert row_of(ctl.table("cg", "list"), group, queue)["LAG"] == "3"
    assert row_of(ctl.table("cg", "describe", group), queue, "a")["LAG"] == "2"
    assert row_of(ctl.table("lag", "--cg", group), group, queue, "b")["LAG"] == "1"
    assert len(ctl.json("cg", "lag", "--queue", queue)) == 2
    assert ctl.json("lag", "--cg", group, "--min-lag", "1d") == []
    ctl("partition", "seek", queue, "a", "--cg", group, "--to", "now", "-y")
    assert pending(ctl, queue, group) == 1
    ctl("replay", queue, "--cg", group, "--to", "1h ago", "-y")
    assert pending(ctl, queue, group) == 5
    ctl("cg", "seek", group, queue, "--to", "now", "-y")
    assert pending(ctl, queue, group) == 0
    assert "is empty" in ctl.error("cg", "delete", group, "--queue", "", "-y")
    assert ctl.json("cg", "delete", group, "--queue", queue + "-other", "-y")["deletedPartitions"] == 0
    assert ctl.json("cg", "delete", group, "-y")["deletedPartitions"] == 2
    assert "not found" in ctl.error("cg", "describe", group)


def test_a_seek_creates_a_group_only_on_request(ctl, node, queue):
    group = f"g-{queue}"
    fill(node, queue, 3, "a")
    for words in (
        ["replay", queue, "--cg", group],
        ["cg", "seek", group, queue],
        ["partition", "seek", queue, "a", "--cg", group],
    ):
        assert "--create" in ctl.error(*words, "--to", "beginning", "-y")
    assert "not found" in ctl.error("cg", "describe", group)
    ctl("cg", "seek", group, queue, "--to", "beginning", "-y", "--create")
    assert pending(ctl, queue, group) == 3
    # A group that has subscribed but read nothing has no position either.
    ctl("pop", queue, "--cg", "idle", "--from-mode", "new", "--wait=false", status=4)
    ctl("replay", queue, "--cg", "idle", "--to", "beginning", "-y", "--create")
    assert pending(ctl, queue, "idle") == 3


def test_messages_are_searched_and_traced(ctl, node, queue):
    fill(node, queue)
    rows = ctl.lines(
        "messages", "list", "--queue", queue, "--status", "pending", "--from", "1d ago", "-n", 2, "-o", "ndjson"
    )
    assert [row["data"] for row in rows] == [2, 1]
    ctl("messages", "list", "--queue", queue, "--status", "completed", status=4)
    partition = rows[0]["partitionId"]
    assert ctl.json("messages", "get", partition, "t1")["data"] == 1
    ctl("messages", "traces", partition, "t1", status=4)
    assert node.post(
        "/api/v1/traces", {"partitionId": partition, "transactionId": "t1", "eventType": "billed", "data": {}}
    ).ok
    assert ctl.table("messages", "traces", partition, "t1")[1][1] == "billed"


def test_dead_letters_are_listed_replayed_and_deleted(ctl, node, queue):
    fill(node, queue)
    ctl("queue", "configure", queue, "--retry-limit", 0)
    for how in ("--failed", "--dlq", "--dlq"):
        ctl("ack", "--batch", "-", how, "--error", "boom", stdin=ctl("pop", queue).stdout)
    letters = {row["data"]: row for row in ctl.json("dlq", "list", "--queue", queue)["messages"]}
    assert row_of(ctl.table("dlq", "list", "--queue", queue), letters[0]["id"])["ERROR"] == "boom"
    assert ctl.json("dlq", "describe", letters[1]["id"]) == letters[1]
    ctl("dlq", "retry", letters[1]["id"], "--queue", queue + "-again")
    assert ctl.lines("tail", queue + "-again", "--payloads") == [1]
    assert "no dead letter" in ctl.error("dlq", "describe", letters[1]["id"])
    assert ctl.json("messages", "delete", letters[0]["partitionId"], "t0", "-y")["deleted"] == 1
    ctl("dlq", "drain", queue, "--cg", "other", "-y", status=4)
    assert ctl.json("dlq", "drain", queue, "-y")["deleted"] == 1
    ctl("dlq", "list", "--queue", queue, status=4)


def test_dead_letters_of_one_ack_are_listed_by_offset(ctl, queue):
    ctl("push", queue, stdin="\n".join(map(str, range(20))))
    ctl("ack", "--batch", "-", "--dlq", stdin=ctl("pop", queue, "-n", 20).stdout)
    assert [row["data"] for row in ctl.json("dlq", "list", "--queue", queue)["messages"]] == list(range(19, -1, -1))


def test_keys(ctl, queue):
    version = ctl.json("kv", "put", queue, "a/b", '{"n":1.50}')["version"]
    ctl("kv", "put", queue, "c", "-1", "--ttl", "1h", "--expect", 0)
    assert ctl("kv", "get", queue, "a/b", "--value-only").stdout == '{"n":1.50}\n'
    assert ctl.json("kv", "get", queue, "a/b")["expiresAt"] is None
    assert ctl.json("kv", "get", queue, "c")["expiresAt"]
    assert f"version is {version}" in ctl.error("kv", "put", queue, "a/b", "2", "--expect", 0)
    assert row_of(ctl.table("kv", "list", queue, "--prefix", "c"), "c")["VALUE"] == "-1"
    assert "more rows" in ctl("kv", "list", queue, "-n", 1).stderr
    assert row_of(ctl.table("kv", "namespaces"), queue)["KEYS"] == "2"
    ctl("kv", "delete", queue, "a/b", "--expect", version, "-y")
    ctl("kv", "get", queue, "a/b", status=4)
    ctl("kv", "delete", queue, "a/b", "-y", status=4)


def test_the_limits_of_a_partition_are_configured_and_applied(ctl, queue):
    ctl("queue", "configure", queue, "--retention-messages", 3, "--retention-bytes", 2**40)
    manifest = f"{{kind: Queue, name: {queue}, options: {{retentionMessages: 5, retentionBytes: {2**40}}}}}"
    assert ctl.json("apply", "-f", "-", stdin=manifest)[0]["detail"] == "retentionMessages: 3 -> 5"


def test_rate_limits_are_configured_and_applied_for_a_queue_and_a_group(ctl, queue):
    ctl("queue", "configure", queue, "--rate-limit", "100/1m:10", "--priority=-2", "--on-exhausted", "hold")
    ctl("cg", "limit", "g", queue, "--max-concurrency", 3, "--partition-rate-limit", "1/500ms")
    manifests = (
        f"{{kind: Queue, name: {queue}, options: {{rateLimit: {{burst: 10, seconds: 60, messages: 100}}, "
        "priority: -2, onExhausted: hold}}\n---\n"
        f"{{kind: ConsumerGroup, name: g, queue: {queue}, limits: {{maxConcurrency: null, rateLimit: {{messages: 0}}, "
        "partitionRateLimit: {messages: 1, seconds: 0.5}}}"
    )
    assert [row["detail"] for row in ctl.json("apply", "-f", "-", stdin=manifests)] == [
        "",
        'maxConcurrency: 3 -> null, rateLimit: null -> {"messages":0}',
    ]
    ctl("apply", "-f", "-", stdin=manifests, status=4)
    assert [group["rateLimit"] for group in ctl.json("queue", "limits", queue)["groups"]] == [{"messages": 0}]
    ctl("cg", "limit", "g", queue, "--replace")
    assert ctl.json("queue", "limits", queue)["groups"] == []


def test_apply_changes_only_what_differs(ctl, node, queue):
    def manifests(lease: int) -> str:
        return (
            f"kind: ConsumerGroup\nname: all\nqueue: {queue}\nfrom: beginning\n---\nkind: Queue\nname: {queue}\n"
            f"options:\n  leaseTime: {lease}\n  namespace: '007'\n  deadLetterQueue: false\n---\n"
        )

    def actions(text: str, *options, **expected) -> list[str]:
        return [row["action"] for row in ctl.json("apply", "-f", "-", *options, stdin=text, **expected)]

    assert actions(manifests(30), "--dry-run") == ["create", "create"]
    assert node.get(f"/api/v1/resources/queues/{queue}").status_code == 404
    assert actions(manifests(30)) == ["create", "create"]
    assert actions(manifests(30), status=4) == ["unchanged", "unchanged"]
    assert ctl.json("apply", "-f", "-", stdin=manifests(45))[0]["detail"] == "leaseTime: 30 -> 45"
    ctl("push", queue, stdin=ndjson(range(2)))
    ctl("push", queue, "-p", "p", "-d", 2)
    assert actions(f"{{kind: ConsumerGroup, name: new, queue: {queue}, from: now}}") == ["create"]
    ctl("push", queue, "-p", "p", "-d", 3)
    for group, expected in (("all", [0, 1, 2, 3]), ("new", [3])):
        assert (
            sorted(row["data"] for row in ctl.lines("pop", queue, "--cg", group, "-n", 9, "--max-partitions", 9))
            == expected
        )


@pytest.mark.parametrize(
    "manifest,reason",
    [
        ("kind: Topic", "kind must be"),
        ("{kind: Queue, name: q, options: {leaseTme: 1}}", "unknown field leaseTme"),
        ("{kind: Queue, name: q, options: {leaseTime: 30s}}", "leaseTime must be a number"),
        ("{kind: ConsumerGroup, name: g, queue: q}", "from must be"),
        ("a: [", "line "),
        ("&a [*a]", "64 levels"),
    ],
)
def test_a_bad_manifest_stops_apply_before_any_change(ctl, node, queue, manifest, reason):
    assert reason in ctl.error("apply", "-f", "-", stdin=f"{{kind: Queue, name: {queue}}}\n---\n{manifest}")
    assert node.get(f"/api/v1/resources/queues/{queue}").status_code == 404


def test_status_ping_and_version(ctl, node):
    assert ctl.json("status").keys() >= {"status", "role", "queues", "messages"}
    assert ctl.json("ping")["status"] == "healthy"
    version = node.get("/health").json()["version"]
    assert ctl.json("version") == {"client": version, "server": version}
    assert ctl.json("version", "--client") == {"client": version}
