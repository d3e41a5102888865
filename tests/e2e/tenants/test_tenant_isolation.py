"""One tenant of the free plan, on a node with 256 MiB, cannot take the memory or the planner from another."""

import base64
import concurrent.futures
import json
import re
import uuid

import pytest
import zstandard

from api_errors import status_and_code
from login import PASSWORD, SESSION_SECRET, log_in
from memory import anonymous_mib, peak_resident_mib
from proxy import start_proxy
from queue_ops import configure
from waiting import wait_until

LIMIT_BYTES = 32 << 20  # an eighth of the node
OVER_MEMORY = (403, "memory_quota_exceeded")
MESSAGE = {"items": [{"queue": "q", "payload": 1}]}


@pytest.fixture
def proxy(make_broker):
    return start_proxy(
        make_broker(QUEEN_MEMORY_LIMIT_MB="256"), QUEEN_PROXY_ENFORCE="true", QUEEN_PROXY_JWT_SECRET=SESSION_SECRET
    )


def free_tenant(proxy, slug: str, **limits):
    """The rates of the plan are lifted, because they would only slow the test."""
    tenant = proxy.provision(slug, plan="free", password=PASSWORD)
    proxy.cp_ok("PUT", f"/clusters/{slug}/overrides", {"max_req_per_sec": None, "max_msgs_per_sec": None, **limits})
    return tenant


def memory_of(tenant) -> int:
    return log_in(tenant).get("/api/console/overview").json()["memory"]["used_bytes"]


def change_keys(tenant, batch: int, **fields):
    return tenant.post(
        "/api/v1/kv", {"operations": [{"ns": "n", "key": f"{batch}/{key}", **fields} for key in range(64)]}
    )


@pytest.mark.full
def test_keys_cannot_fill_the_node(proxy):
    hostile, other = free_tenant(proxy, "hostile"), free_tenant(proxy, "other")
    hostile.push([{"queue": "q", "payload": number} for number in range(2)])
    responses = [change_keys(hostile, batch, op="put", value="x" * 65_000, forever=True) for batch in range(45)]
    assert other.post("/api/v1/push", MESSAGE).status_code == 201
    assert [response.status_code for response in responses] == [200] * 8 + [403] * 37
    assert status_and_code(responses[-1]) == OVER_MEMORY
    assert str(LIMIT_BYTES) in responses[-1].text
    put = {"op": "put", "ns": "n", "value": "x" * 9000, "forever": True}
    wait_until(
        lambda: (
            status_and_code(hostile.post("/api/v1/kv", {"operations": [{**put, "key": uuid.uuid4().hex}]}))
            == OVER_MEMORY
        )
    )
    wide = {"items": [{"queue": "q", "payload": 1}] * 1000}
    for path, body in (("push", wide), ("transaction", {"operations": [{"type": "push", **wide}]})):
        assert status_and_code(hostile.post(f"/api/v1/{path}", body)) == OVER_MEMORY

    used = memory_of(hostile)
    assert LIMIT_BYTES - 10_000 < used <= LIMIT_BYTES
    assert log_in(hostile).get("/api/console/overview").json()["memory"]["limit_bytes"] == LIMIT_BYTES
    metrics = proxy.broker.get("/metrics/prometheus").text
    assert (
        float(
            re.search(
                rf'^queen_tenant_memory_bytes{{tenant="{hostile.ids["broker_tenant_uuid"]}"}} (.*)', metrics, re.M
            )[1]
        )
        == used
    )
    proxy.broker.kill9()
    proxy.broker.start()
    proxy.wait_ready()
    hostile = hostile.through(proxy)
    assert memory_of(hostile) == used
    assert status_and_code(hostile.post("/api/v1/push", wide)) == OVER_MEMORY

    assert hostile.ack_all(hostile.pop("q", batch=1))[0]["success"]
    assert hostile.ack_all(hostile.pop("q"), status="dlq")[0]["dlq"]
    assert change_keys(hostile, 0, op="delete").ok
    assert hostile.post("/api/v1/push", wide).status_code == 201


@pytest.mark.sample(1)
@pytest.mark.parametrize("path", ["timers", "transaction"])
def test_compressed_timers_cannot_fill_the_node(proxy, path):
    hostile = proxy.provision("hostile", plan="pro")
    payload = base64.b64encode(zstandard.compress(json.dumps("x" * 250_000).encode())).decode()
    timers = [
        {
            "op": "schedule",
            "queue": "q",
            "timerKey": str(key),
            "delayMs": 10**6,
            "txn": "t",
            "payload": payload,
            "payloadZstd": True,
        }
        for key in range(30)
    ]

    def schedule(some):
        return hostile.through(proxy).post(
            f"/api/v1/{path}", json.dumps(some if path == "timers" else {"timers": some})
        )

    assert status_and_code(schedule(timers)) == (413, "body_too_large"), (
        "with its copies, it is above the limit of one request"
    )
    with concurrent.futures.ThreadPoolExecutor(50) as pool:
        responses = list(pool.map(schedule, [timers[:18]] * 50))
    assert {response.status_code for response in responses} <= {200, 429}
    assert any(response.ok for response in responses)
    assert peak_resident_mib(proxy.broker) < 200


def test_the_default_tenant_is_limited_only_by_the_node(make_broker):
    broker = make_broker(QUEEN_MEMORY_LIMIT_MB="1024", QUEEN_TENANT_MEMORY_MB="1").start()
    assert all(change_keys(broker, batch, op="put", value="x" * 65_000, forever=True).ok for batch in range(2))


@pytest.mark.full
def test_dead_letters_take_no_memory_for_their_payloads(proxy):
    hostile, other = free_tenant(proxy, "hostile", max_retained_bytes=4 << 20), free_tenant(proxy, "other")
    groups = [f"g{number}" for number in range(48)]
    assert not any(hostile.pop("q", consumerGroup=group, subscriptionMode="all") for group in groups)
    hostile.push([{"queue": "q", "payload": [number, "x" * 250_000]} for number in range(20)])
    for group in groups:
        while popped := hostile.pop("q", consumerGroup=group):
            assert all(result["dlq"] for result in hostile.ack_all(popped, status="dlq", group=group))
    assert other.post("/api/v1/push", MESSAGE).status_code == 201
    page = hostile.get("/api/v1/dlq", limit=2).json()
    assert page["total"] == 48 * 20
    assert [letter["data"] for letter in page["messages"]] == [[19, "x" * 250_000], [18, "x" * 250_000]]
    assert memory_of(hostile) < 1 << 20


@pytest.mark.full
def test_huge_batches_of_acks_are_rejected_before_they_take_memory(proxy):
    hostile, other = free_tenant(proxy, "hostile"), free_tenant(proxy, "other")
    hostile.push(MESSAGE["items"])
    partition = hostile.pop("q")["messages"][0]["partitionId"]
    acks = [
        {"transactionId": str(number), "partitionId": partition, "leaseId": str(number), "status": "failed"}
        for number in range(100_000)
    ]
    mapped_files_mib = peak_resident_mib(proxy.broker) - anonymous_mib(proxy.broker)

    def send_ten(count: int) -> set[int]:
        body = json.dumps({"acknowledgments": acks[:count]})
        with concurrent.futures.ThreadPoolExecutor(10) as pool:
            sent = [pool.submit(hostile.through(proxy).post, "/api/v1/ack/batch", body) for _ in range(10)]
            assert other.post("/api/v1/push", MESSAGE).status_code == 201
            return {future.result().status_code for future in sent}

    assert send_ten(100_000) == {413}
    assert send_ten(10_000) == {200}
    assert peak_resident_mib(proxy.broker) - mapped_files_mib < 0.75 * 256
    too_many = {
        "/api/v1/ack/batch": {"acknowledgments": acks[:10_001]},
        "/api/v1/transaction": {"operations": [{"type": "ack", **ack} for ack in acks[:10_001]]},
    }
    for client in (hostile, proxy.broker):
        for path, body in too_many.items():
            response = client.post(path, body)
            assert status_and_code(response) == (413, "body_too_large")
            assert "more than 10000 elements" in response.text
    assert status_and_code(hostile.post("/api/v1/transaction", {"positions": [{}] * 10_001})) == (413, "body_too_large")


def add_groups(client, queue: str, first: int, count: int):
    positions = [
        {"queue": queue, "partition": "0", "consumerGroup": f"g{number}", "offset": 0}
        for number in range(first, first + count)
    ]
    return client.post("/api/v1/transaction", {"positions": positions})


def test_a_queue_has_at_most_a_thousand_groups(proxy):
    hostile = free_tenant(proxy, "hostile")
    hostile.push([{"queue": "q", "partition": "0", "payload": 1}])
    responses = [add_groups(hostile, "q", first, 1000) for first in range(0, 20_000, 1000)]
    assert [response.status_code for response in responses] == [200] + [403] * 19
    assert (
        status_and_code(responses[1])
        == status_and_code(hostile.get("/api/v1/pop/queue/q", consumerGroup="new"))
        == (403, "too_many_groups")
    )
    assert "QUEEN_GROUPS_PER_QUEUE_MAX (1000)" in responses[1].text
    assert hostile.request("DELETE", "/api/v1/consumer-groups/g0").ok
    assert hostile.pop("q", consumerGroup="new", subscriptionMode="all")


def test_a_push_to_many_groups_is_planned_in_steps(proxy):
    hostile = free_tenant(proxy, "hostile")
    items = [
        {"queue": f"q{queue}", "partition": str(partition), "payload": 1}
        for queue in range(8)
        for partition in range(8)
    ]
    for queue in range(8):
        hostile.push([items[8 * queue]])
        assert add_groups(hostile, f"q{queue}", 0, 1000).json()["success"]
    response = hostile.post("/api/v1/transaction", {"operations": [{"type": "push", "items": items}]})
    assert status_and_code(response) == (400, "too_large")
    assert "consumer groups in total" in response.text

    def applied() -> int:
        return proxy.broker.get("/health").json()["raft"]["applied"]

    before = applied()
    assert [result["status"] for result in hostile.push(items)] == ["queued"] * 64
    assert applied() - before >= 6


@pytest.mark.parametrize("keeper", ["dead letters", "lease"])
def test_records_that_are_kept_beyond_retention_count_as_storage(make_broker, keeper):
    proxy = start_proxy(
        make_broker(RETENTION_INTERVAL="100", QUEEN_RAFT_QLOG_ZSTD_LEVEL="0"),
        QUEEN_PROXY_STORAGE_REFRESH_MS="500",
        QUEEN_PROXY_JWT_SECRET=SESSION_SECRET,
    )
    tenant = free_tenant(proxy, "tenant")
    console = log_in(tenant)

    def stored_bytes() -> int:
        assert tenant.get("/api/v1/dlq", limit=1).ok  # an idle tenant is not measured
        return console.get("/api/console/overview").json()["storage"]["retained_bytes"]

    tenant.push([{"queue": "q", "payload": "x" * 100_000}] * 3)
    leased = tenant.pop("q")
    if keeper == "dead letters":
        tenant.ack_all(leased, status="dlq")
    tenant.push([{"queue": "q", "payload": "x" * 200_000}])
    wait_until(lambda: stored_bytes() > 500_000, interval=0.3)
    configure(tenant, "q", retentionEnabled=True, retentionSeconds=1)
    assert 300_000 < wait_until(stored_bytes, lambda used: used < 500_000, interval=0.3) < 310_000
    if keeper == "dead letters":
        assert tenant.request("DELETE", "/api/v1/dlq?queue=q").ok
    else:
        assert all(result["success"] for result in tenant.ack_all(leased))
    wait_until(lambda: stored_bytes() < 10_000, interval=0.3)
