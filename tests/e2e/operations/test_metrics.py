"""Statistics and metrics routes, over HTTP and with the published client."""

import contextlib
import datetime
import re
import threading
import time

import pytest
import requests

from published_client import make, pinned, push, with_client
from waiting import wait_until

DEFAULT = "00000000-0000-0000-0000-000000000001"
OTHER = "11111111-2222-4333-8444-555555555555"


def now() -> datetime.datetime:
    return datetime.datetime.now(datetime.UTC)


@pytest.fixture
def within_one_minute():
    """Metrics are flushed every full minute. A test that expects one unflushed row must not cross that boundary."""
    wait_until(lambda: now().second < 50)


def items(queue: str, count: int, partition: str = "Default", start: int = 0) -> list[dict]:
    return [
        {"queue": queue, "partition": partition, "transactionId": f"t{start + i}", "payload": {"n": i}}
        for i in range(count)
    ]


def generate_traffic(broker, queue: str = "orders", count: int = 5) -> None:
    """One push, one pop, one ack of a batch, one empty pop."""
    broker.push(items(queue, count))
    popped = broker.pop(queue, batch=100, consumerGroup="g", subscriptionMode="all")
    assert len(popped["messages"]) == count
    broker.ack_all(popped, "g")
    assert broker.pop(queue, batch=100, consumerGroup="g", wait="false") is None


def ops(broker, queue: str, **params) -> dict:
    """The sums of a queue's rows."""
    response = broker.get("/api/v1/analytics/queue-ops", queue=queue, **params)
    assert response.status_code == 200, response.text
    out: dict = {}
    for row in response.json()["series"]:
        for key, value in row.items():
            if isinstance(value, int) and not isinstance(value, bool):
                out[key] = out.get(key, 0) + value
    return out


def samples(broker) -> dict[str, float]:
    response = broker.get("/metrics/prometheus")
    assert response.status_code == 200
    assert response.headers["Content-Type"] == "text/plain; version=0.0.4"
    found = {}
    for line in response.text.splitlines():
        if not line.startswith("#"):
            series, value = line.rsplit(" ", 1)
            assert series not in found
            found[series] = float(value)
    return found


# ---- the published client ----


@pytest.mark.usefixtures("within_one_minute")
@with_client()
async def test_the_status_counts_client_activity(client):
    await make(client, "orders", retryLimit=0)
    await push(client, "orders", *[{"data": {"n": n}} for n in range(4)])
    messages = await pinned(client, "orders", batch=3).group("g").subscription_mode("all").pop()
    await client.ack(messages, True, {"group": "g"})
    status = await client.admin.get_status()
    assert status["engine"] == "raft"
    assert status["bucketMinutes"] == 1
    assert status["pointCount"] == len(status["throughput"]) >= 1
    assert sum(point["ingested"] for point in status["throughput"]) == 4
    assert sum(point["processed"] for point in status["throughput"]) == 3
    assert sum(point["popMessages"] for point in status["throughput"]) == 3
    queue = status["queues"][0]
    assert queue["name"] == "orders"
    assert queue["partitions"] == 1
    assert queue["totalConsumed"] == 3
    kept = {
        key: status["messages"][key] for key in ("total", "pending", "processing", "completed", "failed", "deadLetter")
    }
    assert kept == {"total": 4, "pending": 1, "processing": 0, "completed": 3, "failed": 0, "deadLetter": 0}
    assert status["messages"]["requests"]["push"] >= 1
    assert status["workers"][0]["messagesProcessed"] == 10
    assert status["statsAge"] == -1


@with_client()
async def test_the_queue_stats_are_the_rows_of_the_list(client):
    await push(client, "orders", {"data": 1}, {"data": 2})
    await push(client, "bills", {"data": 1})
    stats = await client.admin.get_queue_stats()
    listed = await client.admin.list_queues()
    assert set(stats) == {"queues"}
    assert stats["queues"] == listed["queues"]
    assert {queue["name"]: queue["messages"]["total"] for queue in stats["queues"]} == {"orders": 2, "bills": 1}


@with_client()
async def test_the_queue_detail_has_config_partitions_and_totals(client):
    await make(client, "acme.orders", leaseTime=77)
    await push(client, "acme.orders", {"data": 1}, {"data": 2}, partition="p1")
    detail = await client.admin.get_queue_detail("acme.orders")
    assert set(detail) == {"queue", "partitions", "totals"}
    assert set(detail["queue"]) == {"id", "name", "namespace", "task", "priority", "createdAt", "config"}
    assert detail["queue"]["config"]["leaseTime"] == 77
    assert [partition["name"] for partition in detail["partitions"]] == ["p1"]
    assert detail["totals"]["messages"]["total"] == 2
    with pytest.raises(Exception, match=r"404|not found"):
        await client.admin.get_queue_detail("none")


@with_client()
async def test_the_analytics_are_one_point_of_the_present_total(client):
    await push(client, "orders", *[{"data": n} for n in range(3)])
    analytics = await client.admin.get_analytics()
    assert [point["messages"] for point in analytics["dataPoints"]] == [3]
    assert analytics["interval"] == "hour"
    assert set(analytics) == {"dataPoints", "interval", "from", "to"}


@with_client()
async def test_refreshing_the_stats_is_a_noop(client):
    assert await client.admin.refresh_consumer_stats() == {"success": True, "refreshed": False, "engine": "raft"}


@with_client()
async def test_the_metrics_sum_up_the_process(client):
    await push(client, "orders", {"data": 1}, {"data": 2})
    await pinned(client, "orders", batch=10).pop()
    metrics = await client.admin.metrics()
    assert metrics["requests"] == {"total": 2, "rate": 0}
    assert metrics["messages"] == {"total": 4, "rate": 0}
    assert metrics["memory"]["rss"] > 1 << 20
    assert metrics["engine"] == "raft"
    assert metrics["raft"]["role"] == "leader"
    assert metrics["raft"]["storageReady"] is True


@with_client()
async def test_the_system_metrics_are_gauges_of_this_node(client, make_broker):
    broker = make_broker("second", METRICS_FLUSH_MS="1000", HOSTNAME="node-7").start()
    wait_until(lambda: broker.get("/api/v1/analytics/system-metrics").json()["replicas"])
    own = broker.get("/api/v1/analytics/system-metrics").json()
    assert own["replicaCount"] == 1
    replica = own["replicas"][0]
    assert replica["hostname"] == "node-7"
    assert replica["port"] == broker.port
    assert replica["workerId"] == "worker-0"
    metrics = replica["timeSeries"][-1]["metrics"]
    assert set(metrics["memory"]["rss_bytes"]) == {"avg", "min", "max", "last"}
    assert metrics["memory"]["virtual_bytes"]["last"] > metrics["memory"]["rss_bytes"]["last"] > 1 << 20
    assert metrics["database"]["pool_size"] is None
    requested = await client.admin.get_system_metrics(hostname="somebody else")
    assert requested["replicas"] == []
    assert requested["pointCount"] == 0


@with_client()
async def test_the_worker_metrics_count_pushes_pops_and_acks(client):
    await push(client, "orders", *[{"data": n} for n in range(4)])
    messages = await pinned(client, "orders", batch=4).group("g").subscription_mode("all").pop()
    await client.ack(messages[:3], True, {"group": "g"})
    metrics = await client.admin.get_worker_metrics()
    assert metrics["summary"] == {
        "totalPushMessages": 4,
        "totalPopMessages": 4,
        "totalAckMessages": 3,
        "totalPushRequests": 1,
        "totalPopRequests": 1,
        "totalAckRequests": 1,
        "totalDbErrors": 0,
        "totalAckFailed": 0,
        "totalDlq": 0,
        "pendingMessages": 1,
    }
    assert [(queue["queueName"], queue["popCount"]) for queue in metrics["queues"]] == [("orders", 4)]
    assert metrics["workers"][0]["lastSeen"].endswith("Z")


# ---- counting ----


def test_calls_are_counted_by_outcome(broker):
    generate_traffic(broker)
    counted = ops(broker, "orders")
    assert {
        key: counted[key]
        for key in (
            "pushRequests",
            "pushMessages",
            "popMessages",
            "popEmpty",
            "ackRequests",
            "ackSuccess",
            "ackFailed",
            "transactions",
            "partitionsCreated",
        )
    } == {
        "pushRequests": 1,
        "pushMessages": 5,
        "popMessages": 5,
        "popEmpty": 1,
        "ackRequests": 1,
        "ackSuccess": 5,
        "ackFailed": 0,
        "transactions": 0,
        "partitionsCreated": 1,
    }
    broker.push(items("orders", 2))  # duplicates
    assert ops(broker, "orders")["pushMessages"] == 5


def test_failed_messages_and_dead_letters_are_counted(make_broker):
    broker = make_broker(METRICS_FLUSH_MS="1000").start()
    broker.post("/api/v1/configure", {"queue": "orders", "options": {"retryLimit": 0}})
    broker.push(items("orders", 2))
    popped = broker.pop("orders", batch=10, consumerGroup="g", subscriptionMode="all")
    broker.ack_all(popped, "g", "dlq")
    assert ops(broker, "orders")["ackFailed"] == 2
    status = broker.get("/api/v1/status").json()
    assert status["errors"] == {"dbErrors": 0, "ackFailed": 2, "dlqMessages": 2}
    dead_letters = status["deadLetterQueue"]
    assert dead_letters["totalMessages"] == 2
    assert dead_letters["currentMessages"] == 2
    assert dead_letters["affectedPartitions"] == 1
    assert sum(row["count"] for row in dead_letters["topErrors"]) == 2
    wait_until(lambda: samples(broker).get('queen_dlq_depth_by_queue{queue="orders"}') == 2, interval=0.1)


def test_a_transaction_counts_where_it_pushes_and_acks(broker):
    broker.push(items("orders", 1))
    popped = broker.pop("orders", batch=1, consumerGroup="g", subscriptionMode="all")["messages"][0]
    response = broker.post(
        "/api/v1/transaction",
        {
            "operations": [
                {"type": "push", "items": [{"queue": "bills", "payload": 1}, {"queue": "bills", "payload": 2}]},
                {
                    "type": "ack",
                    "transactionId": popped["transactionId"],
                    "partitionId": popped["partitionId"],
                    "leaseId": popped["leaseId"],
                    "consumerGroup": "g",
                },
            ]
        },
    )
    assert response.json()["success"] is True, response.text
    bills = ops(broker, "bills")
    assert bills["transactions"] == 1
    assert bills["pushMessages"] == 2
    orders = ops(broker, "orders")
    assert orders["transactions"] == 1
    assert orders["ackSuccess"] == 1
    lost = broker.post(
        "/api/v1/transaction",
        {
            "operations": [
                {"type": "push", "items": [{"queue": "bills", "payload": 3}]},
                {
                    "type": "ack",
                    "transactionId": "never pushed",
                    "partitionId": popped["partitionId"],
                    "consumerGroup": "g",
                },
            ]
        },
    )
    assert lost.json()["success"] is False
    bills = ops(broker, "bills")
    assert bills["transactions"] == 1
    assert bills["pushMessages"] == 2


def test_rows_outlive_a_restart_and_kill9(make_broker):
    broker = make_broker(METRICS_FLUSH_MS="1000").start()
    generate_traffic(broker)
    wait_until(lambda: broker.get("/api/v1/status").json()["statsAge"] >= 0)
    time.sleep(2.1)
    broker.kill9()
    broker.start()
    assert ops(broker, "orders")["pushMessages"] == 5
    broker.push(items("orders", 3, start=100))
    assert broker.terminate() == 0
    broker.start()
    counted = ops(broker, "orders")
    assert counted["pushMessages"] == 8
    assert counted["ackSuccess"] == 5


def test_damaged_rows_never_stop_a_boot(make_broker):
    broker = make_broker(METRICS_FLUSH_MS="1000").start()
    generate_traffic(broker)
    assert broker.terminate() == 0
    files = sorted((broker.directory / "metrics").iterdir())
    assert files
    for number, path in enumerate(files):
        data = path.read_bytes()
        path.write_bytes(data[: len(data) // 2] if number % 2 else b"\xff" * len(data))
    broker.start()
    assert "metrics_history_corrupt" in broker.log()
    generate_traffic(broker, "later")
    assert ops(broker, "later")["pushMessages"] == 5
    assert broker.pop("orders", batch=10, consumerGroup="new", subscriptionMode="all") is not None


def test_the_total_of_a_partition_ends_where_its_log_starts(broker):
    broker.push(items("orders", 4))
    detail = broker.get("/api/v1/status/queues/orders").json()
    assert detail["totals"]["messages"]["total"] == 4
    assert broker.get("/api/v1/status/analytics").json()["dataPoints"][0]["messages"] == 4


def test_pending_uses_the_slowest_named_group_then_queue_mode_then_the_total(broker):
    broker.push(items("orders", 6))

    def pending():
        return broker.get("/api/v1/status").json()["messages"]["pending"]

    assert pending() == 6
    broker.ack_all(broker.pop("orders", batch=4))
    assert pending() == 2
    broker.ack_all(broker.pop("orders", batch=1, consumerGroup="slow", subscriptionMode="all"), "slow")
    assert pending() == 5
    broker.ack_all(broker.pop("orders", batch=5, consumerGroup="fast", subscriptionMode="all"), "fast")
    assert pending() == 5


def test_pending_includes_processing_except_in_lists(broker):
    broker.push(items("orders", 6))
    broker.pop("orders", batch=4, consumerGroup="g", subscriptionMode="all")
    status = broker.get("/api/v1/status").json()
    assert status["messages"]["pending"] == 6
    assert status["messages"]["processing"] == 4
    assert status["leases"] == {"active": 1, "partitionsWithLeases": 1, "totalBatchSize": 4, "totalAcked": 0}
    row = broker.get("/api/v1/status/queues").json()["queues"][0]
    assert row["messages"]["pending"] == 2
    assert row["messages"]["processing"] == 4
    broker.pop("orders", batch=4, consumerGroup="h", subscriptionMode="all")
    # A message that two groups hold counts once.
    assert broker.get("/api/v1/status").json()["messages"]["processing"] == 4


def test_completed_excludes_pending_messages_and_dead_letters(broker):
    broker.push(items("orders", 6))
    broker.ack_all(broker.pop("orders", batch=3, consumerGroup="g", subscriptionMode="all"), "g")
    broker.ack_all(broker.pop("orders", batch=1, consumerGroup="g"), "g", "dlq")
    messages = broker.get("/api/v1/status").json()["messages"]
    assert messages["total"] == 6
    assert messages["pending"] == 2
    assert messages["deadLetter"] == 1
    assert messages["completed"] == 3


def test_an_unknown_route_is_404_json(broker):
    for path in ("/api/v1/analytics/nothing", "/api/v1/status/nothing/at/all", "/streams/nothing"):
        response = broker.get(path)
        assert response.status_code == 404
        assert response.json() == {"code": "no_such_route", "error": "not found", "path": path}


# ---- query parameters ----

ROUTES = [
    "/api/v1/status",
    "/api/v1/analytics/system-metrics",
    "/api/v1/analytics/worker-metrics",
    "/api/v1/analytics/queue-ops",
    "/api/v1/analytics/queue-lag",
    "/api/v1/analytics/queue-parked-replicas",
]


def test_a_range_that_does_not_parse_is_400_with_an_error(broker):
    for route in ROUTES:
        for bad in ({"from": "yesterday"}, {"to": "12"}):
            response = broker.get(route, **bad)
            assert response.status_code == 400, route
            assert list(response.json()) == ["error", "code"], route
        assert broker.get(route, **{"from": "", "to": ""}).status_code == 200
    assert broker.get("/api/v1/analytics/worker-metrics", workerId="first").status_code == 400


@pytest.mark.usefixtures("within_one_minute")
def test_the_range_is_inclusive_and_defaults_to_the_last_hour(broker):
    generate_traffic(broker)
    row = broker.get("/api/v1/analytics/queue-ops").json()["series"][0]
    for route in ROUTES[:4]:
        given = broker.get(route).json()["timeRange"]
        ends = [datetime.datetime.fromisoformat(given[key]) for key in ("from", "to")]
        assert ends[1] - ends[0] == datetime.timedelta(hours=1)
        assert abs(now() - ends[1]) < datetime.timedelta(seconds=30)
    assert ops(broker, "orders", **{"from": row["bucket"], "to": row["bucket"]})["pushMessages"] == 5
    minute = datetime.datetime.fromisoformat(row["bucket"])
    later = (minute + datetime.timedelta(minutes=10)).isoformat().replace("+00:00", "Z")
    assert ops(broker, "orders", **{"from": later, "to": later}) == {}


@pytest.mark.usefixtures("within_one_minute")
@pytest.mark.parametrize(
    "minutes, width", [(60, 1), (61, 5), (360, 5), (361, 15), (1440, 15), (1441, 60), (10080, 60), (10081, 360)]
)
def test_the_width_of_buckets_follows_the_range(broker, minutes, width):
    generate_traffic(broker)
    end = now() + datetime.timedelta(minutes=1)
    span = {
        "from": (end - datetime.timedelta(minutes=minutes)).strftime("%Y-%m-%dT%H:%M:%S.%fZ"),
        "to": end.strftime("%Y-%m-%dT%H:%M:%S.%fZ"),
    }
    response = broker.get("/api/v1/analytics/queue-ops", **span).json()
    assert response["bucketMinutes"] == width
    lag = broker.get("/api/v1/analytics/queue-lag", **span).json()
    assert {row["bucketMinutes"] for row in lag} == {width}
    for row in response["series"]:
        minute = int(row["bucket"][14:16])
        assert minute % min(width, 60) == 0
        assert re.fullmatch(r"\d{4}-\d\d-\d\dT\d\d:\d\d:00Z", row["bucket"])
    [pushed] = [row for row in response["series"] if row["pushMessages"]]
    assert pushed["pushPerSecond"] == round(5 / (width * 60), 2)


def test_timestamps_have_millisecond_precision(make_broker):
    broker = make_broker(METRICS_FLUSH_MS="1000").start()
    generate_traffic(broker)
    system = wait_until(lambda: (a := broker.get("/api/v1/analytics/system-metrics").json())["replicas"] and a)
    millis, seconds = r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z", r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ"
    assert re.fullmatch(millis, system["timeRange"]["from"])
    assert re.fullmatch(millis, system["replicas"][0]["timeSeries"][0]["timestamp"])
    assert re.fullmatch(seconds, broker.get("/api/v1/status").json()["throughput"][0]["timestamp"])
    assert re.fullmatch(seconds, broker.get("/api/v1/analytics/queue-lag").json()[0]["bucketTime"])


def test_a_filter_counts_its_queues_alone(broker):
    generate_traffic(broker, "acme.orders", 5)
    generate_traffic(broker, "acme.bills", 3)
    generate_traffic(broker, "other.orders", 2)

    def ingested(**filters):
        return sum(p["ingested"] for p in broker.get("/api/v1/status", **filters).json()["throughput"])

    assert ingested() == ingested(queue="") == 10
    assert ingested(queue="acme.orders") == 5
    assert ingested(namespace="acme") == 8
    assert ingested(task="orders") == 7
    assert ingested(namespace="none") == 0
    assert [q["name"] for q in broker.get("/api/v1/status", namespace="other").json()["queues"]] == ["other.orders"]


def test_deleting_a_queue_resets_its_metrics(broker):
    generate_traffic(broker)
    broker.session.delete(broker.url("/api/v1/resources/queues/orders"), timeout=30)
    response = broker.get("/api/v1/analytics/queue-ops").json()
    assert response["series"] == []
    assert response["queues"] == []


def test_responses_are_scoped_to_the_tenant(make_broker):
    broker = make_broker(QUEEN_TENANCY_HEADER="true", QUEEN_KV_TRUSTED_PROXY="true").start()
    generate_traffic(broker)
    broker.session.headers["x-queen-tenant"] = OTHER
    for route in ("queue-ops", "queue-parked-replicas"):
        assert broker.get(f"/api/v1/analytics/{route}").json()["series"] == []
    assert broker.get("/api/v1/analytics/queue-lag").json() == []
    status = broker.get("/api/v1/status").json()
    assert status["queues"] == []
    assert status["messages"]["total"] == 0
    assert sum(point["ingested"] for point in status["throughput"]) == 5  # node metrics include all tenants
    worker = broker.get("/api/v1/analytics/worker-metrics").json()
    assert worker["queues"] == []
    assert worker["summary"]["totalPushMessages"] == 5
    broker.push(items("theirs", 1))
    broker.session.headers["x-queen-tenant"] = DEFAULT
    assert broker.get("/api/v1/analytics/queue-ops").json()["queues"] == ["orders"]


def test_long_polls_that_wait_are_counted(make_broker):
    broker = make_broker(METRICS_FLUSH_MS="1000").start()
    broker.push(items("orders", 1))
    broker.ack_all(broker.pop("orders", consumerGroup="g", subscriptionMode="all"), "g")

    def poll():
        with contextlib.suppress(OSError):
            broker.session.get(
                broker.url("/api/v1/pop/queue/orders"),
                params={"wait": "true", "timeout": "20000", "consumerGroup": "g"},
                timeout=30,
            )

    threading.Thread(target=poll, daemon=True).start()
    requested = requests.Session()
    wait_until(
        lambda: (
            'queen_parked_long_polls{queue="orders"} 1\n'
            in requested.get(broker.url("/metrics/prometheus"), timeout=60).text
        )
    )
    series = requested.get(broker.url("/api/v1/analytics/queue-parked-replicas"), timeout=60).json()
    assert [row["parkedCount"] for row in series["series"] if row["queueName"] == "orders"][-1] == 1
    assert len(series["replicas"]) == 1
    assert requested.get(broker.url("/api/v1/status/buffers"), timeout=60).json() == {
        "pending": 0,
        "failed": 0,
        "worker": 0,
        "engine": "raft",
        "spool": False,
    }


def test_dead_letter_signatures_group_similar_errors(broker):
    assert broker.get("/api/v1/analytics/dlq-signatures").status_code == 400
    broker.push(items("orders", 3))
    popped = broker.pop("orders", batch=10, consumerGroup="g", subscriptionMode="all")
    broker.post(
        "/api/v1/ack/batch",
        {
            "consumerGroup": "g",
            "acknowledgments": [
                {
                    "transactionId": m["transactionId"],
                    "partitionId": m["partitionId"],
                    "leaseId": m["leaseId"],
                    "status": "dlq",
                    "error": f"job {number} died at 2026-01-02T03:04:05Z",
                }
                for number, m in enumerate(popped["messages"])
            ],
        },
    )
    response = broker.get("/api/v1/analytics/dlq-signatures", queue="orders", limit=2).json()
    assert response["rowsNow"] == 3
    assert response["sample"] == 2
    assert response["signatures"] == [{"text": "job <n> died at <date>", "n": 2, "share": 1}]
    assert response["groups"] == [{"group": "g", "n": 2}]
    assert [day["n"] for day in response["byDay"]] == [2]


# ---- Prometheus ----


def test_prometheus_text_parses_and_declares_each_family_once(broker):
    generate_traffic(broker)
    text = broker.get("/metrics/prometheus").text
    reported, family = set(), None
    for line in text.splitlines():
        if line.startswith("# HELP "):
            family = line.split()[2]
            assert family not in reported
            reported.add(family)
        elif line.startswith("# TYPE "):
            assert line.split()[2] == family
            assert line.split()[3] in ("gauge", "counter")
        else:
            match = re.fullmatch(
                r'([a-z_]+)(\{[a-z]+="(?:[^"\\\n]|\\.)*"(?:,[a-z]+="(?:[^"\\\n]|\\.)*")*\})? ([0-9.e+-]+)', line
            )
            assert match, line
            assert match[1] == family, line
    assert {
        "queen_uptime_seconds",
        "queen_process_resident_memory_bytes",
        "queen_raft_index",
        "queen_raft_inflight",
        "queen_raft_storage_full",
        "queen_raft_log_storage",
        "queen_consume_cold_claims_total",
    } <= reported


def test_the_heap_grows_by_the_values_that_are_stored(make_broker):
    broker = make_broker().start()
    before = samples(broker)["queen_process_heap_bytes"]
    for key in range(100):
        assert broker.post(
            "/api/v1/kv", [{"op": "put", "ns": "n", "key": str(key), "value": "x" * 50_000, "forever": True}]
        ).ok
    assert 4e6 < samples(broker)["queen_process_heap_bytes"] - before < 100e6


def test_jobs_of_every_raft_group_are_listed(make_broker):
    broker = make_broker(QUEEN_RAFT_GROUPS="2", RETENTION_INTERVAL="50", QUEEN_QLOG_SCRUB_MB_PER_S="0").start()

    def jobs():
        return {(job["group"], job["name"]): job for job in broker.get("/api/v1/status").json()["jobs"]}

    wait_until(
        lambda: all(jobs()[group, name]["lastRunAt"] for group in (0, 1) for name in ("retention", "quota-usage"))
    )
    listed, found = jobs(), samples(broker)
    assert listed[1, "retention"]["active"]
    assert listed[1, "retention"]["leaderOnly"]
    assert not listed[1, "log-scrub"]["active"]
    assert [job for job in listed.values() if job["lastError"]] == []
    assert found['queen_job_active{group="1",name="log-scrub"}'] == 0
    assert abs(found['queen_job_last_run_timestamp_seconds{group="1",name="retention"}'] - time.time()) < 60
    assert found['queen_job_cpu_seconds_total{group="1",name="retention"}'] > 0


def test_prometheus_counts_the_process(make_broker):
    broker = make_broker(METRICS_FLUSH_MS="1000").start()
    generate_traffic(broker, 'a "quoted" \\ name')
    found = samples(broker)
    assert found["queen_process_push_messages_total"] == 5
    assert found["queen_process_pop_requests_total"] == 2
    assert found["queen_process_ack_messages_total"] == 5
    assert found["queen_raft_storage_full"] == 0
    assert found['queen_raft_index{kind="log"}'] >= found['queen_raft_index{kind="applied"}'] >= 3
    assert found['queen_raft_log_storage{kind="bytes"}'] > 0
    series = 'queen_queue_pop_lag_milliseconds{queue="a \\"quoted\\" \\\\ name",stat="max"}'
    for _ in range(30):  # counted in the previous bucket
        if series in samples(broker):
            return
        use_again = broker.push(items('a "quoted" \\ name', 1, start=int(time.monotonic() * 1000)))
        assert use_again
        popped = broker.pop('a "quoted" \\ name', batch=10, consumerGroup="g")
        if popped:
            broker.ack_all(popped, "g")
        time.sleep(0.3)
    raise AssertionError("no pop lag in nine seconds")


def test_expired_leases_are_counted_by_group(broker):
    broker.post("/api/v1/configure", {"queue": "orders", "options": {"leaseTime": 1}})
    broker.push(items("orders", 1))
    assert broker.pop("orders", consumerGroup="g", subscriptionMode="all")
    assert broker.pop("orders", consumerGroup="g", wait="true", timeout=20000)
    assert samples(broker)['queen_expired_leases{queue="orders",group="g"}'] == 1
