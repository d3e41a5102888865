"""The workload, retention, partition-liveness and shared-state routes."""

import contextlib
import select
import socket

import pytest

from test_metrics import OTHER, items
from waiting import wait_until


@pytest.fixture
def broker(make_broker):
    return make_broker(RETENTION_INTERVAL="50", QUEEN_TENANCY_HEADER="true", QUEEN_KV_TRUSTED_PROXY="true").start()


def configure_with_labels(broker, queue: str, namespace: str = "", task: str = "", **options) -> None:
    response = broker.post(
        "/api/v1/configure", {"queue": queue, "namespace": namespace, "task": task, "options": options}
    )
    assert response.ok, response.text


def analytics(broker, route: str, **params) -> dict:
    response = broker.get(f"/api/v1/analytics/{route}", **params)
    assert response.status_code == 200, response.text
    return response.json()


def fill(broker) -> None:
    """`orders` has 5 messages in two partitions: one is acknowledged and one leased. `bills` has 2, and `idle` none."""
    configure_with_labels(broker, "orders", "shop", "ship")
    configure_with_labels(broker, "bills", "shop", "charge")
    configure_with_labels(broker, "idle")
    broker.push(items("orders", 3, "a") + items("orders", 2, "b") + items("bills", 2))
    broker.ack_all(broker.pop("orders", "a", consumerGroup="g", subscriptionMode="all", batch=1), "g")
    broker.pop("orders", "a", consumerGroup="g", batch=1)


def test_workload_sums_traffic_and_backlog_by_label(broker):
    fill(broker)
    workload = analytics(broker, "workload")
    unlabelled, shop = workload["rows"]
    assert workload["groupBy"] == "namespace"
    assert len(workload["buckets"]) == 61
    assert unlabelled["key"] == ""
    assert unlabelled["queues"] == 1
    assert shop["key"] == "shop"
    assert shop["queues"] == 2
    assert [shop["window"][key] for key in ("pushMessages", "popMessages", "ackSuccess", "partitionsCreated")] == [
        7,
        2,
        1,
        3,
    ]
    assert shop["now"].pop("retainedBytes") > 0
    assert shop["now"] == {
        "pending": 6,
        "processing": 1,
        "deadLetter": 0,
        "partitions": 3,
        "groups": 1,
        "queuesWithoutGroup": 1,
        "pendingWithoutGroup": 2,
        "queuesTouched": 2,
        "queuesActive": 2,
    }
    assert all(len(values) == 61 and values[0] is None for values in shop["series"].values())
    assert sum(filter(None, shop["series"]["push"])) == 7
    assert set(unlabelled["series"]["push"]) == {None}
    assert unlabelled["window"]["avgLagMs"] is None


def test_workload_filters_its_rows_but_not_the_tenant(broker):
    fill(broker)
    workload = analytics(broker, "workload", groupBy="queue", task="ship")
    assert [(row["key"], row["namespace"], row["task"]) for row in workload["rows"]] == [("orders", "shop", "ship")]
    assert workload["tenant"]["queues"] == 3
    assert workload["tenant"]["window"]["pushMessages"] == 7
    assert [row["key"] for row in analytics(broker, "workload", groupBy="queue", namespace="")["rows"]] == ["idle"]
    assert [row["key"] for row in analytics(broker, "workload", groupBy="task")["rows"]] == ["", "charge", "ship"]


def test_retention_counts_each_rule(broker):
    configure_with_labels(broker, "aged", "a", retentionEnabled=True, retentionSeconds=1)
    configure_with_labels(broker, "done", "b", retentionEnabled=True, completedRetentionSeconds=1)
    configure_with_labels(broker, "waited", "b", maxWaitTimeSeconds=1)
    broker.push(items("aged", 4) + items("done", 2) + items("waited", 3) + items("kept", 9))
    broker.ack_all(broker.pop("done", batch=10))
    totals = {"retentionMsgs": 4, "completedRetentionMsgs": 2, "evictionMsgs": 3, "totalMsgs": 9, "eventCount": 3}
    history = wait_until(
        lambda: analytics(broker, "retention"), lambda history: history["totals"] == totals, interval=0.1
    )
    assert sum(bucket["totalMsgs"] for bucket in history["series"]) == 9
    assert "rows" not in history
    rows = analytics(broker, "retention", groupBy="namespace")["rows"]
    assert [(row["key"], row["queues"], row["totals"]["totalMsgs"]) for row in rows] == [("b", 2, 5), ("a", 1, 4)]
    assert analytics(broker, "retention", queue="done")["totals"]["totalMsgs"] == 2
    broker.session.headers["x-queen-tenant"] = OTHER
    configure_with_labels(broker, "aged")
    assert analytics(broker, "retention")["totals"]["totalMsgs"] == 0


def test_liveness_lists_the_queues_with_most_partitions_first(broker):
    fill(broker)
    broker.push(items("orders", 1, "c"))
    orders, bills, idle = analytics(broker, "partition-liveness")["rows"]
    assert orders.pop("oldestWriteAt") <= orders.pop("newestWriteAt")
    assert orders == {
        "queue": "orders",
        "namespace": "shop",
        "task": "ship",
        "partitions": 3,
        "live1h": 3,
        "live24h": 3,
        "live7d": 3,
        "created24h": 3,
        "pending": 5,
    }
    assert bills["queue"] == "bills"
    assert idle["partitions"] == 0
    assert idle["newestWriteAt"] is None
    for params, expected in (
        ({"limit": 0}, ["orders"]),
        ({"namespace": ""}, ["idle"]),
        ({"task": "charge"}, ["bills"]),
    ):
        assert [row["queue"] for row in analytics(broker, "partition-liveness", **params)["rows"]] == expected


def test_another_tenant_sees_none_of_the_queues(broker):
    fill(broker)
    state = broker.get("/api/v1/system/shared-state").json()
    assert state["enabled"] is True
    assert state["reason"] == "raft_state_machine"
    assert state["queues"] == 3
    assert state["appliedIndex"] >= max(state["durableIndex"], 4)
    broker.session.headers["x-queen-tenant"] = OTHER
    workload = analytics(broker, "workload")
    assert workload["rows"] == []
    assert workload["tenant"] == {}
    assert analytics(broker, "partition-liveness")["rows"] == []
    assert broker.get("/api/v1/system/shared-state").json()["queues"] == 0


def test_invalid_queries_name_the_parameter(broker):
    for number in range(6):
        configure_with_labels(broker, f"q{number}")
    for route, params, text in (
        ("workload", {"groupBy": "x"}, "bad groupBy"),
        ("retention", {"groupBy": "x"}, "bad groupBy"),
        ("workload", {"from": "x"}, "from and to"),
        ("retention", {"to": "x"}, "from and to"),
        ("partition-liveness", {"limit": "x"}, "limit"),
        ("workload", {"from": "1980-01-01T00:00:00Z"}, "200000 buckets"),
        ("workload", {"from": "2010-01-01T00:00:00Z", "to": "2020-01-01T00:00:00Z", "groupBy": "queue"}, "500000"),
    ):
        response = broker.get(f"/api/v1/analytics/{route}", **params)
        assert response.status_code == 400, (route, params, response.text[:200])
        assert text in response.json()["error"], (route, params, response.text[:200])


def test_waiting_scans_are_served_although_others_are_abandoned(broker):
    broker.push([{"queue": "wide", "partition": f"p{number}", "payload": 1} for number in range(2000)])
    with contextlib.ExitStack() as stack:
        *scans, scrape = (
            stack.enter_context(socket.create_connection(("127.0.0.1", broker.port), timeout=60)) for _ in range(41)
        )
        for client in scans:
            client.sendall(b"GET /api/v1/analytics/workload HTTP/1.1\r\nHost: localhost\r\n\r\n")
        scrape.sendall(b"GET /metrics/prometheus HTTP/1.1\r\nHost: localhost\r\n\r\n")
        assert scrape.recv(12) == b"HTTP/1.1 200"
        for abandoned in scans[::2]:
            abandoned.close()
        assert {client.recv(12) for client in scans[1::2]} == {b"HTTP/1.1 200"}


@pytest.mark.parametrize("route", ["namespaces", "tasks"])
def test_another_tenant_overtakes_waiting_scans(broker, route):
    broker.push([{"queue": "wide", "partition": f"p{number}", "payload": 1} for number in range(10_000)])
    with contextlib.ExitStack() as stack:
        scans = [
            stack.enter_context(socket.create_connection(("127.0.0.1", broker.port), timeout=60)) for _ in range(300)
        ]
        responses = select.poll()
        for client in scans:
            client.sendall(f"GET /api/v1/resources/{route} HTTP/1.1\r\nHost: localhost\r\n\r\n".encode())
            responses.register(client, select.POLLIN)
        broker.wait_read(scans[-1])
        broker.session.headers["x-queen-tenant"] = OTHER
        assert broker.get("/api/v1/resources/queues").json()["queues"] == []
        assert len(responses.poll(0)) < len(scans) - 30, "the other tenant was served after the scans"
