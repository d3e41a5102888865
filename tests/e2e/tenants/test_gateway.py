"""The proxy's data plane: hosts, statuses, plans, quotas and metering. See docs/reference/proxy.md."""

import base64
import collections
import concurrent.futures
import contextlib
import json
import re
import socket
import struct
import uuid

import pytest
import requests
import zstandard

import kv_ops
from api_errors import status_and_code
from certificates import Authority
from cluster import Cluster
from harness import Broker
from login import with_headers
from proxy import CP_TOKEN, Proxy, start_proxies, start_proxy
from queue_ops import item
from waiting import wait_until

pytestmark = pytest.mark.xdist_group("gateway")

PUSH, TRANSACTION = "/api/v1/push", "/api/v1/transaction"
BODY_BYTES_MAX = 400_000
FAST = {"QUEEN_PROXY_STORAGE_REFRESH_MS": "500", "QUEEN_PROXY_METER_FLUSH_MS": "100"}
# A bucket this deep in debt refills only after the test has timed out.
ONE_BURST = {"max_msgs_per_sec": 1, "msgs_burst": 1}


@pytest.fixture(scope="module")
def proxy(tmp_path_factory):
    with contextlib.closing(Broker(tmp_path_factory.mktemp("gateway") / "data")) as broker:
        yield start_proxy(
            broker,
            **FAST,
            QUEEN_PROXY_ENFORCE="true",
            QUEEN_PROXY_SHARED_HOSTS="Shared.example",
            QUEEN_RAFT_GROUPS="2",
            QUEEN_PROXY_MAX_BODY_BYTES=str(BODY_BYTES_MAX),
            QUEEN_EDGE_TRUSTED_PROXIES="127.0.0.0/8",
        )


def new_tenant(proxy, plan: str = "pro", **limits):
    return proxy.provision(
        f"t{uuid.uuid4().hex}", plan=plan, overrides={"max_req_per_sec": None, "max_msgs_per_sec": None, **limits}
    )


def post_items(tenant, *items: dict):
    return tenant.post(PUSH, {"items": list(items) or [item()]})


def timer(queue: str = "q", partition: str = "p", payload=1) -> dict:
    return {
        "op": "schedule",
        "queue": queue,
        "partition": partition,
        "timerKey": uuid.uuid4().hex,
        "delayMs": 3_600_000,
        "txn": "t",
        "payload": base64.b64encode(json.dumps(payload).encode()).decode(),
    }


def binary_push(items: list[dict]) -> bytes:
    def sized(text: str, width: str) -> bytes:
        return struct.pack("<" + width, len(text)) + text.encode()

    groups = struct.pack("<I", len(items)) + b"".join(
        sized(one["queue"], "H")
        + sized(one["partition"], "H")
        + struct.pack("<I", 1)
        + sized(json.dumps(one["payload"]), "I")
        for one in items
    )
    return b"QPB1\1" + struct.pack("<I", len(groups)) + zstandard.compress(groups)


def ways_to_push(tenant) -> dict:
    """Functions that store a list of items, by every route that can. Creates queue `q` with partition
    `p` and one message."""
    tenant.push([item()])
    source = tenant.post("/api/v1/partitions/changed", {"entries": [{"queue": "q"}]}).json()["entries"][0][
        "partitions"
    ][0]["id"]
    query = tenant.post("/streams/v1/queries", {"name": "s", "source_queue": "q", "config_hash": "h"}).json()[
        "query_id"
    ]
    return {
        "push": lambda items: post_items(tenant, *items),
        "escaped field": lambda items: tenant.post(PUSH, '{"\\u0069tems":%s}' % json.dumps(items)),
        "binary": lambda items: tenant.post(PUSH, binary_push(items)),
        "transaction": lambda items: tenant.post(TRANSACTION, {"operations": [{"type": "push", "items": items}]}),
        "timers": lambda items: tenant.post("/api/v1/timers", {"operations": [timer(**one) for one in items]}),
        "timers in a transaction": lambda items: tenant.post(TRANSACTION, {"timers": [timer(**one) for one in items]}),
        "cycle": lambda items: tenant.post(
            "/streams/v1/cycle", {"query_id": query, "partition_id": source, "push_items": items}
        ),
    }


def outcomes(ways: dict, items: list[dict]) -> set:
    results = {name: way(items) for name, way in ways.items()}
    return {status_and_code(response) if not response.ok else f"{name} passed" for name, response in results.items()}


def dead_letter(tenant) -> str:
    """Dead-letters the first message of `q` and returns the path that replays it."""
    tenant.ack_all(tenant.pop("q", batch=1), status="dlq")
    return f"/api/v1/dlq/{tenant.get('/api/v1/dlq').json()['messages'][0]['id']}/replay"


def set_status(tenant, status: str) -> None:
    tenant.proxy.cp_ok("PUT", f"/clusters/{tenant.ids['cluster_id']}/status", {"status": status})


def usage(tenant, proxy=None) -> dict[str, collections.Counter]:
    sums = collections.defaultdict(collections.Counter)
    for row in (proxy or tenant.proxy).cp_ok("GET", f"/clusters/{tenant.ids['cluster_id']}/usage")["minutes"]:
        sums[row["op"]].update({name: row[name] for name in ("reqs", "msgs", "bytes_in", "bytes_out")})
    return sums


def metric(proxy, name: str) -> float:
    page = proxy.session.get(proxy.url("/metrics/prometheus"), headers={"x-queen-cp-token": CP_TOKEN}, timeout=60).text
    return float(re.search(rf"^{re.escape(name)} (\S+)$", page, re.M)[1])


def is_serving(proxy) -> bool:
    with contextlib.suppress(requests.ConnectionError):
        return proxy.session.get(proxy.url("/healthz"), timeout=60).ok
    return False


def test_the_host_selects_the_cluster_and_only_a_valid_key_learns_about_it(proxy):
    tenant, other = new_tenant(proxy), new_tenant(proxy)
    set_status(other, "suspended")

    def on(host: str, client=tenant):
        return status_and_code(client.request("GET", "/api/v1/resources/queues", headers={"Host": host}))

    assert on(f"{tenant.slug.upper()}.example:443") == on("shared.example") == on("shared.example.:443") == (200, None)
    assert on(other.slug) == (403, "forbidden")
    assert on("nobody.example") == (421, "cluster_unknown")
    assert {on(host, with_headers(tenant)) for host in (tenant.slug, other.slug, "nobody.example")} == {
        (401, "unauthorized")
    }


def test_a_bad_key_is_rejected_before_the_body_is_sent(proxy):
    with socket.create_connection(("127.0.0.1", proxy.port), timeout=60) as client:
        client.sendall(
            b"POST /api/v1/push HTTP/1.1\r\nHost: x\r\nAuthorization: qk_x\r\nContent-Length: 300000\r\n\r\n"
        )
        assert client.recv(4096).startswith(b"HTTP/1.1 401")


def test_a_push_block_stops_every_way_to_add_data_and_nothing_else(proxy):
    tenant = new_tenant(proxy)
    ways = ways_to_push(tenant)
    replay = dead_letter(tenant)
    tenant.push([item()])
    set_status(tenant, "push_blocked")
    assert outcomes(ways, [item()]) == {(403, "push_blocked")}
    for path, body in [
        (replay, {}),
        ("/api/v1/kv", {"operations": [kv_ops.get(), kv_ops.put()]}),
        ("/api/v1/ephemeral/push", {"queue": "q", "messages": [{"payload": 1}]}),
    ]:
        assert status_and_code(tenant.post(path, body)) == (403, "push_blocked"), path
    kv_ops.kv(tenant, kv_ops.get(), kv_ops.op("delete"))
    assert tenant.post("/api/v1/timers", {"operations": [{"op": "cancel", "queue": "q", "timerKey": "k"}]}).ok
    assert tenant.ack_all(tenant.pop("q"))[0]["success"]
    set_status(tenant, "suspended")
    assert status_and_code(tenant.get("/api/v1/pop/queue/q")) == (403, "cluster_suspended")
    set_status(tenant, "active")
    assert outcomes(ways, [item()]) == {f"{name} passed" for name in ways}


def test_an_upload_that_began_before_a_suspension_stores_nothing(proxy):
    tenant, body = new_tenant(proxy), json.dumps({"items": [item()]})
    with socket.create_connection(("127.0.0.1", proxy.port), timeout=60) as client:
        client.sendall(
            f"POST {PUSH} HTTP/1.1\r\nHost: {tenant.slug}\r\nAuthorization: {tenant.key}\r\n"
            f"Expect: 100-continue\r\nContent-Length: {len(body)}\r\n\r\n".encode()
        )
        assert client.recv(4096).startswith(b"HTTP/1.1 100")
        set_status(tenant, "suspended")
        client.sendall(body.encode())
        assert client.recv(4096).startswith(b"HTTP/1.1 403")


def test_a_plan_gates_features(proxy):
    tenant = new_tenant(proxy, "free")
    assert (
        status_and_code(tenant.post("/streams/v1/queries", {}))
        == status_and_code(tenant.post("/api/v1/traces", {}))
        == (403, "feature_gated")
    )


def test_each_part_of_a_request_needs_its_own_scope(proxy):
    tenant = new_tenant(proxy)
    ways = ways_to_push(tenant)
    producer, consumer = tenant.with_new_key(["produce"]), tenant.with_new_key(["consume"])
    message = tenant.pop("q")["messages"][0]
    ack = {
        "type": "ack",
        "status": "completed",
        **{name: message[name] for name in ("transactionId", "partitionId", "leaseId")},
    }
    stream = {"query_id": str(uuid.uuid4()), "partition_id": message["partitionId"]}
    for path, body in [
        (TRANSACTION, {"operations": [ack]}),
        (TRANSACTION, {"positions": [{"consumerGroup": "g", "queue": "q", "offset": 1}]}),
        ("/streams/v1/cycle", {**stream, "ack": {"leaseId": message["leaseId"], "status": "completed"}}),
        ("/streams/v1/claim", {"query_id": stream["query_id"], "partition_ids": [message["partitionId"]]}),
    ]:
        assert status_and_code(producer.post(path, body)) == (403, "forbidden"), body
    assert tenant.post(TRANSACTION, {"operations": [ack]}).json()["success"]
    tenant.session.headers["Authorization"] = consumer.key
    assert outcomes(ways, [item()]) == {(403, "forbidden")}


def test_size_limits_hold_on_every_route(proxy):
    tenant = new_tenant(proxy, max_payload_bytes=10, max_batch_items=2)
    ways = ways_to_push(tenant)
    assert outcomes(ways, [item(payload="x" * 9)]) == outcomes(ways, [item()] * 3) == {(413, "payload_too_large")}
    assert outcomes(ways, [item(payload="x" * 8)] * 2) == {f"{name} passed" for name in ways}
    assert status_and_code(
        tenant.post("/api/v1/ephemeral/push", {"queue": "q", "messages": [{"payload": "x" * 9}]})
    ) == (
        413,
        "payload_too_large",
    )


def test_the_body_limit_also_applies_after_decompression(proxy):
    tenant, large = new_tenant(proxy), item(payload="x" * BODY_BYTES_MAX)
    assert status_and_code(post_items(tenant, large)) == (413, "payload_too_large")
    assert tenant.post(PUSH, binary_push([large])).status_code == 413
    assert post_items(tenant, item(payload="x" * (BODY_BYTES_MAX - 1000))).ok


def test_queue_and_partition_limits_hold_on_every_route(proxy):
    tenant = new_tenant(proxy, max_queues=2, max_partitions_per_queue=2)
    ways = ways_to_push(tenant)
    replay = dead_letter(tenant)
    assert outcomes(ways, [item("a"), item("b")]) == {(403, "quota_exceeded")}
    assert ways["timers"]([item("later"), item("q", "second")]).ok
    assert outcomes(ways, [item("third")]) == outcomes(ways, [item("q", "third")]) == {(403, "quota_exceeded")}
    position = {"consumerGroup": "g", "queue": "q", "partition": "third", "offset": 0}
    assert {
        status_and_code(response)
        for response in (
            tenant.get("/api/v1/pop/queue/third"),
            tenant.post("/api/v1/configure", {"queue": "third"}),
            tenant.post(replay, {"queue": "third"}),
            tenant.post(TRANSACTION, {"positions": [position]}),
        )
    } == {(403, "quota_exceeded")}
    assert [queue["name"] for queue in tenant.get("/api/v1/resources/queues").json()["queues"]] == ["q"]
    assert post_items(tenant, item("later")).ok


def test_deleting_a_queue_makes_room_for_another(proxy):
    tenant = new_tenant(proxy, max_queues=1)
    assert post_items(tenant).ok
    assert tenant.request("DELETE", "/api/v1/resources/queues/q").ok
    wait_until(lambda: post_items(tenant, item("other")).ok, seconds=30)


def test_retention_above_the_plan_is_rejected(proxy):
    tenant = new_tenant(proxy, max_retention_seconds=100)
    for option in ("retentionSeconds", "completedRetentionSeconds"):
        assert status_and_code(tenant.post("/api/v1/configure", {"queue": "q", "options": {option: 101}})) == (
            403,
            "quota_exceeded",
        )
        assert status_and_code(tenant.post("/api/v1/configure", {"queue": "q", option: 101})) == (403, "quota_exceeded")
        assert tenant.post("/api/v1/configure", {"queue": "q", "options": {option: 100}}).ok


def test_rates_are_limited_for_each_cluster(proxy):
    tenant, neighbour = new_tenant(proxy, **ONE_BURST), new_tenant(proxy, **ONE_BURST)
    tenant.push([item()] * 1000)
    limited = post_items(tenant)
    assert status_and_code(limited) == (429, "rate_limited")
    assert limited.headers["Retry-After"] == "60"
    assert len(tenant.pop("q")["messages"]) > 0
    assert post_items(neighbour).ok
    slow = new_tenant(proxy, max_req_per_sec=1, req_burst=1)
    wait_until(lambda: status_and_code(slow.get("/api/v1/dlq")) == (429, "rate_limited"), interval=0)


def test_delivered_messages_use_the_message_rate(proxy):
    tenant = new_tenant(proxy)
    tenant.push([item()] * 1000)
    proxy.cp_ok("PUT", f"/clusters/{tenant.ids['cluster_id']}/overrides", ONE_BURST)
    assert len(tenant.pop("q", batch=1000)["messages"]) == 1000
    assert status_and_code(post_items(tenant)) == (429, "rate_limited")


def test_long_polls_are_limited_and_a_client_that_leaves_frees_its_slot(proxy):
    tenant = new_tenant(proxy, max_parked_pops=1)
    tenant.push([item("log")])
    with socket.create_connection(("127.0.0.1", proxy.port), timeout=60) as client:
        client.sendall(
            f"GET /api/v1/pop/queue/q?wait=true&timeout=60000 HTTP/1.1\r\nHost: {tenant.slug}\r\n"
            f"Authorization: {tenant.key}\r\n\r\n".encode()
        )
        wait_until(lambda: metric(proxy, "queen_proxy_parked_pops") == 1)
        for response in (
            tenant.get("/api/v1/pop/queue/q", wait="true"),
            tenant.get("/api/v1/ephemeral/pop", queue="q", wait="true"),
            tenant.post(
                "/api/v1/fetch", {"maxWaitMs": 1, "entries": [{"queue": "log", "partition": "p", "offset": 1}]}
            ),
        ):
            assert status_and_code(response) == (429, "rate_limited")
            assert response.headers["Retry-After"] == "5"
        assert tenant.pop("q") is None
    wait_until(lambda: metric(proxy, "queen_proxy_parked_pops") == 0, seconds=30)
    assert tenant.pop("log", wait="true")
    assert tenant.get("/api/v1/ephemeral/pop", queue="q", wait="true", timeout=1).ok


def test_the_storage_quota_blocks_pushes_until_data_is_deleted(proxy):
    tenant = new_tenant(proxy, max_retained_bytes=5000)
    tenant.push([item("large", payload="x" * 6000)])
    wait_until(lambda: post_items(tenant).status_code == 403)
    wait_until(
        lambda: (
            status_and_code(tenant.post("/api/v1/kv", {"operations": [kv_ops.put()]}))
            == (403, "storage_quota_exceeded")
        )
    )
    assert tenant.pop("large")
    assert tenant.request("DELETE", "/api/v1/resources/queues/large").ok
    wait_until(lambda: post_items(tenant).ok)
    kv_ops.kv(tenant, kv_ops.put(value="x" * 6000))
    wait_until(lambda: tenant.post("/api/v1/kv", {"operations": [kv_ops.put("other")]}).status_code == 403)


def test_the_monthly_quota_warns_and_then_blocks(proxy):
    tenant = new_tenant(proxy, monthly_msgs_quota=10)
    tenant.push([item()] * 9)
    wait_until(
        lambda: (
            tenant.get("/api/v1/dlq").ok and f"monthly_quota_near cluster={tenant.slug} used=9" in proxy.broker.log()
        )
    )
    assert post_items(tenant).ok
    assert status_and_code(post_items(tenant)) == (403, "quota_exceeded")
    assert len(tenant.pop("q")["messages"]) == 10


def test_usage_counts_stored_and_delivered_messages(proxy):
    tenant = new_tenant(proxy)
    pushed = post_items(tenant, item(transactionId="a"), item(transactionId="a"), item(transactionId="b"))
    operations = [{"type": "push", "items": [item(transactionId="c")]}]
    assert [tenant.post(TRANSACTION, {"operations": operations}).json()["success"] for _ in range(2)] == [True, False]
    tenant.ack_all(tenant.pop("q"))
    assert len(tenant.fetch_all("q", "p")) == 3
    assert tenant.get("/api/v1/dlq").ok
    counts = usage(tenant)
    assert counts["push"] == {
        "reqs": 1,
        "msgs": 2,
        "bytes_in": len(pushed.request.body),
        "bytes_out": len(pushed.content),
    }
    assert {op: (sums["reqs"], sums["msgs"]) for op, sums in counts.items()} == {
        "push": (1, 2),
        "txn": (2, 1),
        "delivery": (4, 6),
        "read": (1, 0),
    }


def test_administrative_calls_are_audited_with_the_forwarded_address(proxy):
    tenant = new_tenant(proxy)
    for client, status in ((tenant, 200), (tenant.with_new_key(["read"]), 403)):
        client.request(
            "POST", "/api/v1/configure", {"queue": "q"}, headers={"X-Forwarded-For": "192.0.2.1, 192.0.2.2, 127.0.0.9"}
        )
        line = (
            rf"audit: call cluster={tenant.slug} actor=key:{client.ids['key_id']} address=192.0.2.2 "
            rf".*/api/v1/configure .*status={status}"
        )
        wait_until(lambda: re.search(line, proxy.broker.log()), explain=proxy.broker.log_tail)
    assert tenant.key not in proxy.broker.log()


def test_shadow_mode_logs_rates_and_counts_but_enforces_sizes(make_broker):
    proxy = start_proxy(make_broker())
    tenant = new_tenant(proxy, **ONE_BURST, max_queues=1, max_payload_bytes=10)
    assert post_items(tenant, *[item()] * 1000).ok
    assert post_items(tenant).ok
    assert post_items(tenant, item("second")).ok
    assert status_and_code(post_items(tenant, item(payload="x" * 10))) == (413, "payload_too_large")
    for limit in (
        "max_msgs_per_sec value=1 would_block",
        "max_queues value=1 would_block",
        "max_payload_bytes value=10 blocked",
    ):
        wait_until(lambda: f"limits: limit_exceeded cluster={tenant.slug} limit={limit}=true" in proxy.broker.log())
    assert metric(proxy, 'queen_proxy_limit_exceeded_total{limit="max_queues"}') == 1


def test_a_shutdown_ends_long_polls_and_keeps_usage_and_quotas(make_broker):
    proxy = start_proxy(make_broker(), QUEEN_PROXY_ENFORCE="true", QUEEN_PROXY_METER_FLUSH_MS="3600000")
    monthly, stored = new_tenant(proxy, monthly_msgs_quota=2), new_tenant(proxy, max_retained_bytes=10)
    monthly.push([item()] * 2)
    stored.push([item(payload="x" * 100)])
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        poll = pool.submit(monthly.through(proxy).pop, "empty", wait="true", timeout=60000)
        wait_until(lambda: metric(proxy, "queen_proxy_parked_pops") == 1)
        assert proxy.broker.terminate() == 0
        assert poll.result() is None
    proxy = Proxy(proxy.broker.start()).wait_ready()
    assert status_and_code(post_items(monthly.through(proxy))) == (403, "quota_exceeded")
    assert status_and_code(post_items(stored.through(proxy))) == (403, "storage_quota_exceeded")
    assert usage(monthly, proxy)["push"]["msgs"] == 2


def test_the_proxy_can_replace_the_broker_on_its_tls_port(make_broker, work):
    key = "qk_bootstrap_" + "k" * 43
    broker = make_broker(
        QUEEN_PROXY_EMBEDDED="true",
        QUEEN_PROXY_CP_TOKEN=CP_TOKEN,
        QUEEN_PROXY_BOOTSTRAP_TENANT="dev",
        QUEEN_PROXY_BOOTSTRAP_API_KEY=key,
        QUEEN_PROXY_DEFAULT_CLUSTER="dev",
    )
    broker.with_tls(Authority(work / "ca").issue()).start()
    assert broker.get("/health").json() == {"status": "healthy"}
    assert broker.get("/healthz").json() == {"status": "ok", "enforce": False}
    assert [broker.get(path).status_code for path in ("/metrics", "/metrics/prometheus", "/api/v1/dlq", "/status")] == [
        401,
        401,
        401,
        404,
    ]
    broker.session.headers.update({"Authorization": key, "x-queen-cp-token": CP_TOKEN})
    assert post_items(broker).ok
    assert "raft" in broker.get("/health").json()
    assert broker.get("/metrics").ok
    assert status_and_code(
        broker.session.post(broker.url(PUSH), headers={"Origin": "https://other.example"}, timeout=60)
    ) == (
        403,
        "cross_site_request",
    )


def test_nodes_share_keys_and_usage_and_spool_what_they_cannot_store(work):
    with contextlib.closing(Cluster(work / "cluster")) as cluster:
        first, second, third = start_proxies(
            cluster, QUEEN_PROXY_INVAL_POLL_MS="10000", QUEEN_PROXY_METER_FLUSH_MS="3600000"
        )
        cluster.leader()
        tenant = new_tenant(first)
        for proxy in (second, third):
            # A node gives up waiting for its directory after a second, so only a faster rejection is wrong.
            answer = wait_until(
                lambda: post_items(tenant.through(proxy)),
                lambda pushed: pushed.ok or pushed.elapsed.total_seconds() < 1,
            )
            assert answer.ok
        assert second.broker.terminate() == 0
        first.broker.kill9()
        assert third.broker.terminate() == 0
        assert len(list((third.broker.directory / "proxy-spool").iterdir())) == 1
        for node in cluster:
            node.settings["QUEEN_PROXY_METER_FLUSH_MS"] = "100"
        # Without a leader, a restarted node cannot know whether the key has been revoked.
        third.broker.spawn()
        wait_until(lambda: is_serving(third))
        # This route needs no leader.
        assert status_and_code(tenant.through(third).get("/openapi.json")) == (503, "unavailable")
        cluster.start()
        wait_until(lambda: not list((third.broker.directory / "proxy-spool").iterdir()))
        first = Proxy(first.broker).wait_ready()
        wait_until(lambda: usage(tenant, first)["push"]["msgs"] == 2)
