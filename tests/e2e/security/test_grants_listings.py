"""What listings, the management routes and the catalog show and do for a caller with grants."""

import contextlib
import functools
import uuid

import pytest

from cluster import Cluster
from iceberg_readers import ICEBERG, TABLES, wait_committed
from tokens import HMAC_SETTINGS, bearer, call, token
from waiting import wait_until

ADMIN = bearer(token(role="admin"))


def grant(ops: str, queue: str = "a", **narrowing: str) -> dict:
    return {"queue": queue, "ops": ops.split(), **narrowing}


class Caller:
    """Has the role admin, so only its grants limit it."""

    def __init__(self, node, *grants: dict):
        self.call = functools.partial(call, node, token(role="admin", sub="d1", grants=grants))

    def send(self, method: str, path: str, body=None):
        return self.call(method, f"/api/v1/{path}", json=body)

    def get(self, path: str):
        response = self.send("GET", path)
        assert response.ok, response.text
        return response.json()

    def may(self, method: str, path: str, body=None) -> bool:
        response = self.send(method, path, body)
        assert response.ok or (response.status_code, response.json().get("code")) == (403, "scope_denied"), (
            response.text
        )
        return response.ok


@pytest.fixture
def node(make_broker):
    """Each partition has a message `m`, which both groups have traced and dead-lettered, and a backlog.

    The partitions come in the order of their age and of their backlog, so the hidden ones would lead every page.
    """
    broker = make_broker(**HMAC_SETTINGS).start()
    broker.session.headers.update(ADMIN)
    for backlog, (queue, partition) in enumerate([("a", "d1"), ("a", "d2"), ("b", "d1")], 1):
        assert broker.post("/api/v1/configure", {"queue": queue, "namespace": "shared", "task": f"task-{queue}"}).ok
        item = {"queue": queue, "partition": partition, "payload": 1}
        broker.push([{**item, "transactionId": "m"}])
        for group in ("mine", "other"):
            popped = broker.pop(queue, partition, consumerGroup=group, subscriptionMode="all")
            broker.ack_all(popped, group, "dlq")
            assert broker.post(
                "/api/v1/traces",
                {
                    "transactionId": "m",
                    "partitionId": popped["partitionId"],
                    "consumerGroup": group,
                    "traceNames": ["shared", f"{queue}-{partition}"],
                },
            ).ok
        broker.push([item] * backlog)
    return broker


def column(rows: list[dict], *fields: str) -> list[str]:
    return sorted("/".join(str(row[field]) for field in fields) for row in rows)


def dead_letter(node, queue: str = "a", partition: str = "d1", group: str = "mine") -> dict:
    return node.get("/api/v1/dlq", queue=queue, partition=partition, consumerGroup=group).json()["messages"][0]


def test_totals_and_pages_count_only_visible_queues(node):
    reader = Caller(node, grant("read"), grant("produce consume", "b"))
    page = reader.get("resources/queues?limit=1")
    assert column(page["queues"], "name") == ["a"]
    assert page["total"] == 1
    assert "kvRows" not in page
    assert "timerRows" not in page
    assert Caller(node, {"kv": "*", "ops": ["read"]}).get("resources/queues") == {
        "queues": [],
        "kvRows": 0,
        "kvBytes": 0,
    }
    overview = reader.get("resources/overview")
    assert overview["queues"] == 1
    assert overview["tasks"] == 1
    assert overview["messages"]["total"] == 5
    assert overview["lag"]["offset"]["max"] == 2
    assert column(reader.get("resources/namespaces")["namespaces"], "namespace", "queues", "partitions") == [
        "shared/1/2"
    ]
    assert column(reader.get("resources/tasks")["tasks"], "task") == ["task-a"]
    assert column(reader.get("resources/partitions?limit=1")["partitions"], "queue", "partition") == ["a/d2"]
    assert column(reader.get("analytics/partition-liveness")["rows"], "queue") == ["a"]
    assert reader.get("analytics/workload")["tenant"]["now"]["pending"] == 3
    assert reader.get("status/analytics")["dataPoints"][0]["messages"] == 5
    advice = reader.get("advice")
    assert column(advice["advice"], "queue", "rule") == ["a/dead_letters"]
    assert advice["total"] == 1
    assert [reader.may("GET", f"dlq?queue={name}") for name in ("a", "b", "none")] == [True, False, False]


def test_a_device_sees_its_own_partition(node):
    device = Caller(node, grant("read", partition="{sub}"))
    assert column(device.get("messages?limit=2")["messages"], "queuePath", "offset") == ["a/d1/0", "a/d1/1"]
    assert column(device.get("messages?status=pending")["messages"], "queuePath") == ["a/d1"]
    page = device.get("dlq?limit=1")
    assert column(page["messages"], "queue", "partition") == ["a/d1"]
    assert page["total"] == 2
    assert device.get("analytics/dlq-signatures?queue=a")["rowsNow"] == 2
    assert column(device.get("resources/partitions")["partitions"], "queue", "partition") == ["a/d1"]
    assert {
        queue: column(one["partitions"], "partition") for queue, one in device.get("consumer-groups/mine").items()
    } == {"a": ["d1"]}
    assert device.get("resources/queues")["queues"] == []

    search = "resources/queues/a/search?id=m"
    assert column(device.get(f"{search}&partition=d1")["messages"], "partition") == ["d1"]
    assert not device.may("GET", search)
    cursor = f"{int(dead_letter(node, 'a', 'd2')['partitionId']):x}.0.{2**60:x}.0"
    assert device.get(f"{search}&partition=d1&cursor={cursor}")["messages"] == []
    for name in ("d1", "d2"):
        described = f"resources/queues/a/partitions/{name}"
        partition = node.get(f"/api/v1/{described}").json()
        by_id = [f"{family}/{partition[form]}/m" for family in ("messages", "traces") for form in ("id", "partitionId")]
        for path in (described, *by_id):
            assert device.may("GET", path) == (name == "d1"), path


def test_a_grant_for_one_group_shows_the_queue_without_the_other_groups(node):
    reader = Caller(node, grant("read", group="mine"))
    assert reader.get("resources/queues/a")["totals"]["total"] == 5
    [summary] = wait_until(lambda: reader.get("resources/summary")["queues"], lambda queues: queues[0]["counts"])
    assert column(summary["counts"]["groups"], "name") == ["mine"]
    assert column(reader.get("consumer-groups"), "queueName", "name") == ["a/mine"]
    assert (
        column(reader.get("consumer-groups/lagging?minLagSeconds=-1"), "queue_name", "consumer_group") == ["a/mine"] * 2
    )
    assert column(reader.get("consumer-groups/mine/consumers")["consumers"], "queue") == ["a"]
    assert column(reader.get("dlq")["messages"], "queue", "consumerGroup") == ["a/mine"] * 2
    for path in ("resources/queues/a/depth?group=", "resources/queues/a/holds?consumerGroup=", "consumer-groups/"):
        assert reader.may("GET", f"{path}mine"), path
        assert not reader.may("GET", f"{path}other"), path


def test_traces_belong_to_their_partition_and_group(node):
    device = Caller(node, grant("read consume", partition="{sub}", group="mine"))
    unlinked = {"transactionId": "m", "traceNames": ["shared"]}
    assert not device.may("POST", "traces", unlinked)
    assert Caller(node, grant("consume", "*")).may("POST", "traces", unlinked)
    names = device.get("traces/names")
    assert column(names["trace_names"], "trace_name", "trace_count") == ["a-d1/1", "shared/1"]
    assert names["total"] == 2
    page = device.get("traces/by-name/shared?limit=1")
    assert column(page["traces"], "queue_name", "partition_name", "consumerGroup") == ["a/d1/mine"]
    assert page["total"] == 1
    own = {**unlinked, "partitionId": dead_letter(node)["partitionId"], "consumerGroup": "mine"}
    assert device.may("POST", "traces", own)
    assert not device.may("POST", "traces", {**own, "consumerGroup": "other"})
    assert not device.may("POST", "traces", {**own, "partitionId": dead_letter(node, "a", "d2")["partitionId"]})


def test_a_consumer_moves_its_own_group_and_a_manager_any(node):
    consumer, manager = Caller(node, grant("consume", group="mine")), Caller(node, grant("manage"))
    for queue in "ab":  # only a pop of the whole queue registers the group, so that its positions are listed
        node.pop(queue, consumerGroup="mine")
    assert consumer.may("POST", "consumer-groups/mine/queues/a/seek")
    positions = consumer.send("POST", "consumer-groups/positions", {"consumerGroup": "mine"}).json()
    assert column(positions["entries"], "queue", "partition", "offset") == ["a/d1/2", "a/d2/3"]
    for path, body in [
        ("consumer-groups/other/queues/a/seek", None),
        ("consumer-groups/mine/queues/a/pause", None),
        ("consumer-groups/positions", {"consumerGroup": "other", "entries": [{"queue": "a"}]}),
        ("configure", {"queue": "a", "options": {"leaseTime": 9}}),
    ]:
        assert not consumer.may("POST", path, body), path
        assert manager.may("POST", path, body), path

    everywhere = Caller(node, grant("manage", "*", group="mine"))
    for change in [
        ("POST", "consumer-groups/mine/subscription", {"subscriptionTimestamp": "2020-01-01T00:00:00Z"}),
        ("DELETE", "consumer-groups/mine"),
    ]:
        assert not manager.may(*change), change
        assert everywhere.may(*change), change
    assert manager.may("DELETE", "consumer-groups/other/queues/a")
    assert column(node.get("/api/v1/consumer-groups").json(), "queueName", "name") == ["b/other"]


def test_a_replay_neither_writes_nor_reveals_beyond_the_grants(node):
    replay = f"dlq/{dead_letter(node)['id']}/replay"
    assert not Caller(node, grant("manage read")).may("POST", replay, {"queue": "b"})
    assert not Caller(node, grant("manage read produce", partition="d1")).may("POST", replay, {"partition": "d2"})
    assert not Caller(node, grant("manage"), grant("produce read", "b")).may("POST", replay, {"queue": "b"})
    assert not Caller(node, grant("manage", group="mine")).may("POST", replay)  # the other group would get the copy
    assert Caller(node, grant("manage read"), grant("produce", "b")).may("POST", replay, {"queue": "b"})
    assert Caller(node, grant("manage")).may(
        "POST", f"messages/{dead_letter(node, group='other')['partitionId']}/m/retry"
    )


def test_redrives_and_erasures_stay_within_the_grant(node):
    manager = Caller(node, grant("manage", partition="d1"))
    foreign_letter = dead_letter(node, "b")["id"]
    foreign_redrive = node.post("/api/v1/redrives", {"queue": "a", "partition": "d2"}).json()["id"]
    for method, path, foreign in [
        ("POST", "dlq/{}/replay", foreign_letter),
        ("GET", "redrives/{}", foreign_redrive),
        ("POST", "redrives/{}/cancel", foreign_redrive),
    ]:
        [text] = {manager.send(method, path.format(one)).text.replace(one, "") for one in (foreign, str(uuid.uuid4()))}
        assert "scope_denied" in text
    assert not manager.may("POST", "redrives", {"queue": "a", "dryRun": True})
    own = manager.send("POST", "redrives", {"queue": "a", "partition": "d1"}).json()["id"]
    assert column(manager.get("redrives")["redrives"], "id") == [own]
    assert manager.get(f"redrives/{own}")["total"] == 2
    reader = Caller(node, grant("read", partition="d1"))
    assert not reader.may("POST", f"redrives/{own}/cancel")
    assert manager.may("POST", f"redrives/{own}/cancel")

    erasure = "resources/queues/a/partitions/{}/erasure"
    assert not Caller(node, grant("manage", group="mine")).may("POST", erasure.format("d1"))
    for method in ("POST", "GET"):
        assert manager.may(method, erasure.format("d1"))
        assert not manager.may(method, erasure.format("d2"))
    assert Caller(node, grant("manage")).may("POST", erasure.format("d2"))
    page = reader.get("erasures?limit=1")
    assert column(page["erasures"], "partition") == ["d1"]
    assert page["total"] == 1


def test_the_catalog_and_the_lake_show_only_readable_tables(make_broker, bucket):
    node = make_broker(**{**HMAC_SETTINGS, **bucket.settings("*"), **ICEBERG}).start()
    node.session.headers.update(ADMIN)
    queues = ["a b", "a+b", "c d"]
    node.push([{"queue": name, "payload": 1} for name in queues])
    for name in queues:
        wait_committed(node, name, 1)
    reader = Caller(node, grant("read", "a b"), grant("read", "c+d"), grant("read", "a+b", partition="Default"))
    assert column(reader.get("lake")["queues"], "name") == ["a b"]
    assert reader.may("GET", "lake/queues/a b/windows")
    assert not reader.may("POST", "lake/queues/a b/compact")
    page = reader.call("GET", f"{TABLES}?pageSize=1").json()
    assert column(page["identifiers"], "name") == ["a b"]
    assert page["next-page-token"] is None
    # A plus sign may stand for a space, and neither reading leads to a hidden table.
    assert reader.call("GET", f"{TABLES}/a+b").json() == node.get(f"{TABLES}/a b").json()
    assert reader.call("GET", f"{TABLES}/c+d").status_code == 404
    for name in ("a%2Bb", "c d", "none"):
        assert reader.call("GET", f"{TABLES}/{name}").json()["error"]["type"] == "ForbiddenException"
        assert reader.call("HEAD", f"{TABLES}/{name}").status_code == 403


@pytest.mark.full
def test_other_nodes_count_only_visible_queues(work):
    def pushed(caller: Caller) -> int:
        return sum(row["pushMessages"] for row in caller.get("analytics/throughput")["series"])

    with contextlib.closing(Cluster(work, **HMAC_SETTINGS, METRICS_FLUSH_MS="1000")) as cluster:
        cluster.start()
        for node in cluster:
            assert Caller(node, grant("produce", "*")).may(
                "POST", "push", {"items": [{"queue": name, "payload": 1} for name in "abb"]}
            )
        wait_until(lambda: pushed(Caller(node, grant("read", "*"))) == 9)
        assert pushed(Caller(node, grant("read"))) == 3
        assert pushed(Caller(node)) == 0
        assert Caller(node, grant("read")).get("analytics/queue-ops")["queues"] == ["a"]
