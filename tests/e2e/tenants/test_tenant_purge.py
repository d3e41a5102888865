"""DELETE /api/v1/resources/tenant removes all data of one tenant, and nothing else."""

import base64
import concurrent.futures
import contextlib
import subprocess

import pytest
import requests

from api_errors import status_and_code
from cluster import Cluster
from harness import QUEENCTL, TENANT, Broker, new_session
from waiting import wait_until

PURGED, NEIGHBOUR = "01b7c0de-0001-7aaa-8bbb-00000000000a", "01b7c0de-0001-7aaa-8bbb-00000000000b"
SETTINGS = {
    "QUEEN_TENANCY_HEADER": "true",
    "QUEEN_KV_TRUSTED_PROXY": "true",
    "METRICS_FLUSH_MS": "1000",
    "QUEEN_KV_REQUIRE_GRANT": "false",
    "QUEEN_EPHEMERAL_REQUIRE_GRANT": "false",
}
PARTITIONS = 12


def call(node, tenant: str, method: str, path: str, body=None, **params) -> dict:
    with new_session() as session:
        response = session.request(
            method, node.url(path), json=body, params=params, headers={"x-queen-tenant": tenant}, timeout=60
        )
    assert response.ok, response.text
    return response.json()


def request_purge(node, body=None, **params) -> requests.Response:
    with new_session() as session:
        return session.delete(node.url("/api/v1/resources/tenant"), params=params, json=body, timeout=60)


def purge(node) -> int:
    """Repeats the request until a pass finds nothing. Returns the number of partitions deleted."""
    passes = []

    def one_pass() -> bool:
        response = request_purge(node, tenant=PURGED)
        assert response.status_code in (200, 503), response.text
        passes.append(response.json())
        return passes[-1].get("found") is False

    wait_until(one_pass)
    assert passes[-1] == {"success": True, "tenant": PURGED, "partitionsDeleted": 0, "found": False, "done": True}
    return sum(one.get("partitionsDeleted", 0) for one in passes)


def populate(node, tenant: str) -> None:
    def post(path: str, body: dict) -> None:
        call(node, tenant, "POST", path, body)

    for kind in ("kv", "ephemeral", "streams"):
        post("/api/v1/system/quota", {"kind": kind})
    post(
        "/api/v1/push",
        {"items": [{"queue": "orders", "partition": f"p{n}", "payload": f"of-{tenant}"} for n in range(PARTITIONS)]},
    )
    message = call(node, tenant, "GET", "/api/v1/pop/queue/orders", consumerGroup="g", subscriptionMode="all", batch=1)[
        "messages"
    ][0]
    ids = {name: message[name] for name in ("transactionId", "partitionId")}
    post("/api/v1/ack", {**ids, "leaseId": message["leaseId"], "consumerGroup": "g", "status": "dlq"})
    post("/api/v1/traces", {**ids, "traceNames": ["import"], "data": {}})
    post("/api/v1/kv", {"operations": [{"op": "put", "ns": "n", "key": "k", "value": 1, "forever": True}]})
    post("/api/v1/locks", {"operations": [{"op": "acquire", "name": "l", "ttlSeconds": 3600}]})
    post(
        "/api/v1/timers",
        {
            "operations": [
                {
                    "op": "schedule",
                    "queue": "later",
                    "timerKey": "t",
                    "delayMs": 3_600_000,
                    "txn": "t",
                    "payload": base64.b64encode(b"1").decode(),
                }
            ]
        },
    )
    post("/streams/v1/queries", {"name": "sums", "source_queue": "orders", "config_hash": "h"})
    post("/api/v1/ephemeral/configure", {"queue": "declared"})
    for n in range(PARTITIONS):
        post("/api/v1/ephemeral/push", {"queue": "implicit", "partition": f"p{n}", "messages": [{"payload": n}]})


def contents(node, tenant: str) -> dict[str, int]:
    lists = {
        "/api/v1/resources/queues": "queues",
        "/api/v1/dlq": "messages",
        "/api/v1/traces/by-name/import": "traces",
        "/api/v1/resources/kv/namespaces": "namespaces",
        "/api/v1/timers/later": "rows",
        "/api/v1/ephemeral/queues": "queues",
    }
    return {path: len(call(node, tenant, "GET", path)[field]) for path, field in lists.items()}


def assert_healthy(node) -> None:
    result = subprocess.run([QUEENCTL, "data", "verify", node.directory], capture_output=True, text=True, timeout=120)
    assert result.returncode == 0, result.stdout + result.stderr


@pytest.fixture
def node(work):
    with contextlib.closing(Broker(work / "data", **SETTINGS, QUEEN_QLOG_SEAL_AGE_S="1")) as broker:
        yield broker.start()


def test_only_a_named_tenant_that_is_not_the_default_or_reserved_is_purged(node):
    node.push([{"queue": "q", "payload": 1}])
    for params in (
        {},
        {"tenant": TENANT},
        {"tenant": ""},
        {"tenant": "acme"},
        {"body": {"tenant": 7}},
        {"body": []},
        {"tenant": PURGED, "dryRun": "maybe"},
    ):
        assert request_purge(node, **params).status_code == 400, params
    reserved = request_purge(node, tenant="00000000-0000-0000-0000-00000000fffe")
    assert status_and_code(reserved) == (403, "reserved_tenant")
    assert request_purge(node, {"tenant": PURGED.upper()}).json()["tenant"] == PURGED
    assert call(node, PURGED, "DELETE", "/api/v1/resources/tenant")["tenant"] == PURGED
    assert node.pop("q")


def test_a_purge_removes_data_log_files_and_metrics_and_survives_a_kill(node):
    for tenant in (PURGED, NEIGHBOUR):
        populate(node, tenant)
        wait_until(lambda: node.files_with("metrics", tenant))
    before = contents(node, NEIGHBOUR)
    assert all(before.values()), before
    assert request_purge(node, tenant=PURGED, dryRun="true").json()["found"] is True
    assert contents(node, PURGED) == before
    assert node.files_with("qlog", f"of-{PURGED}")

    assert purge(node) == PARTITIONS

    assert not any(contents(node, PURGED).values())
    assert contents(node, NEIGHBOUR) == before
    wait_until(
        lambda: node.files_with("metrics", PURGED) + node.files_with("qlog", f"of-{PURGED}"), lambda files: not files
    )
    assert node.files_with("metrics", NEIGHBOUR)
    assert node.files_with("qlog", f"of-{NEIGHBOUR}")
    node.kill9()
    assert_healthy(node)
    node.start()
    assert request_purge(node, tenant=PURGED, dryRun="true").json()["found"] is False


def test_a_purge_that_is_killed_continues_after_the_restart(node):
    queues = 300
    populate(node, NEIGHBOUR)
    call(node, PURGED, "POST", "/api/v1/push", {"items": [{"queue": f"q{n}", "payload": n} for n in range(queues)]})
    with concurrent.futures.ThreadPoolExecutor() as pool:
        pool.submit(request_purge, node, tenant=PURGED)
        wait_until(lambda: len(call(node, PURGED, "GET", "/api/v1/resources/queues")["queues"]) < queues, interval=0)
        node.kill9()
    assert_healthy(node)
    node.start()
    left = len(call(node, PURGED, "GET", "/api/v1/resources/queues")["queues"])
    assert purge(node) == left
    assert len(call(node, NEIGHBOUR, "GET", "/api/v1/dlq")["messages"]) == 1
    node.kill9()
    assert_healthy(node)


def test_a_follower_purges_every_node(work):
    with contextlib.closing(Cluster(work / "cluster", **SETTINGS)) as cluster:
        follower = cluster.start().followers()[0]
        populate(follower, PURGED)
        wait_until(lambda: all(contents(one, PURGED)["/api/v1/ephemeral/queues"] == 2 for one in cluster))
        wait_until(lambda: all(one.files_with("metrics", PURGED) for one in cluster))
        purge(follower)
        cluster.wait_applied()
        for one in cluster:
            assert not any(contents(one, PURGED).values())
            wait_until(lambda: not one.files_with("metrics", PURGED))
