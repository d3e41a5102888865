"""One tenant must not exhaust what the tenants of a proxy share. See "Plans and limits" in docs/reference/proxy.md."""

import base64
import contextlib
import socket
import uuid

import pytest
import zstandard

import kv_ops
from api_errors import status_and_code
from harness import Broker
from login import PASSWORD, SESSION_SECRET, log_in, post_login
from proxy import start_proxy
from tenant_sinks import NODE_SETTINGS
from waiting import wait_until

pytestmark = pytest.mark.xdist_group("hostile_tenant")

BODY_BYTES_MAX, EPHEMERAL_SHARE = 400_000, 200_000
TRANSACTION, KEYS, MEMBERS = "/api/v1/transaction", "/api/console/keys", "/api/console/members"
OVER_STORAGE, TOO_LARGE = (403, "storage_quota_exceeded"), (413, "payload_too_large")
EPHEMERAL_FULL = (403, "ephemeral_quota_exceeded")


@pytest.fixture(scope="module")
def proxy(tmp_path_factory):
    with contextlib.closing(Broker(tmp_path_factory.mktemp("hostile") / "data", **NODE_SETTINGS)) as broker:
        yield start_proxy(
            broker,
            QUEEN_PROXY_ENFORCE="true",
            QUEEN_PROXY_STORAGE_REFRESH_MS="500",
            QUEEN_PROXY_JWT_SECRET=SESSION_SECRET,
            QUEEN_PROXY_MAX_BODY_BYTES=str(BODY_BYTES_MAX),
            QUEEN_EPHEMERAL_MAX_BYTES=str(8 * EPHEMERAL_SHARE),
            QUEEN_EDGE_TRUSTED_PROXIES="127.0.0.0/8",
        )


def set_limits(tenant, **limits) -> None:
    tenant.proxy.cp_ok(
        "PUT", f"/clusters/{tenant.slug}/overrides", {"max_req_per_sec": None, "max_msgs_per_sec": None, **limits}
    )


def new_tenant(proxy, password=None, **limits):
    tenant = proxy.provision(f"t{uuid.uuid4().hex}", **({"password": password} if password else {}))
    set_limits(tenant, **limits)
    return tenant


def timer(queue: str, payload: bytes = b"1", **more) -> dict:
    return {
        "op": "schedule",
        "queue": queue,
        "timerKey": uuid.uuid4().hex,
        "delayMs": 3_600_000,
        "txn": "t",
        "payload": base64.b64encode(payload).decode(),
        **more,
    }


def ack_of(message: dict, **more) -> dict:
    return {**{name: message[name] for name in ("transactionId", "partitionId", "leaseId")}, **more}


def ways_to_add_rows(tenant) -> dict:
    """Functions that store a list of texts in rows that are not messages. Creates queue `q` with one message."""
    tenant.push([{"queue": "q", "payload": 1}])
    source = tenant.post("/api/v1/partitions/changed", {"entries": [{"queue": "q"}]}).json()["entries"][0][
        "partitions"
    ][0]["id"]
    query = tenant.post("/streams/v1/queries", {"name": "s", "source_queue": "q", "config_hash": "h"}).json()[
        "query_id"
    ]
    return {
        "positions": lambda texts: tenant.post(
            TRANSACTION,
            {
                "positions": [
                    {"queue": "q", "consumerGroup": f"g{n}", "offset": 0, "metadata": text}
                    for n, text in enumerate(texts)
                ]
            },
        ),
        "state": lambda texts: tenant.post(
            "/streams/v1/cycle",
            {
                "query_id": query,
                "partition_id": source,
                "state_ops": [{"type": "upsert", "key": f"k{n}", "value": text} for n, text in enumerate(texts)],
            },
        ),
        "trace": lambda texts: tenant.post("/api/v1/traces", {"transactionId": "t", "data": texts}),
        "query": lambda texts: tenant.post(
            "/streams/v1/queries", {"name": "new", "source_queue": "q", "config_hash": "".join(texts)}
        ),
    }


def test_deleting_a_queue_does_not_free_the_name_that_a_timer_holds(proxy):
    tenant = new_tenant(proxy, max_queues=1)
    assert tenant.post("/api/v1/timers", [timer("a")]).ok
    assert tenant.request("DELETE", "/api/v1/resources/queues/a").ok
    assert status_and_code(tenant.post("/api/v1/timers", [timer("b")])) == (403, "quota_exceeded")


def test_rows_are_limited_in_size_and_number(proxy):
    ways = ways_to_add_rows(new_tenant(proxy, max_payload_bytes=100, max_batch_items=2))
    for name, way in ways.items():
        assert status_and_code(way(["x" * 101])) == TOO_LARGE, name
        assert way(["x", "x"]).ok, name
    assert status_and_code(ways["positions"](["x"] * 3)) == status_and_code(ways["state"](["x"] * 3)) == TOO_LARGE


def test_rows_are_measured(proxy):
    tenant = new_tenant(proxy)
    ways = ways_to_add_rows(tenant)
    for name in ("positions", "state", "trace"):
        assert ways[name](["x" * 4000]).ok
    message = tenant.pop("q")["messages"][0]
    assert tenant.post("/api/v1/ack", ack_of(message, status="dlq", error="x" * 4000)).json()[0]["dlq"]
    # The dead letter is not counted on admission, so only a measurement of all four exceeds this.
    set_limits(tenant, max_retained_bytes=16_000)
    wait_until(lambda: status_and_code(tenant.post(TRANSACTION, {})) == OVER_STORAGE)


def test_a_tenant_over_its_storage_adds_no_rows_but_consumes_with_its_groups(proxy):
    tenant = new_tenant(proxy)
    ways = ways_to_add_rows(tenant)
    assert ways["positions"]([""]).json()["success"]
    set_limits(tenant, max_retained_bytes=0)
    refused = [way(["x"]) for way in ways.values()] + [
        tenant.get("/api/v1/pop/queue/q", consumerGroup="new"),
        tenant.get("/api/v1/pop/queue/new"),
        tenant.post("/api/v1/consumer-groups/new/queues/q/seek", {"toEnd": True}),
        tenant.post("/api/v1/configure", {"queue": "new"}),
        tenant.post("/api/v1/ephemeral/configure", {"queue": "new"}),
        tenant.post("/api/v1/locks", {"operations": [{"op": "acquire", "name": "l", "ttlSeconds": 60}]}),
    ]
    assert [status_and_code(response) for response in refused] == [OVER_STORAGE] * len(refused)
    assert tenant.ack_all(tenant.pop("q"))[0]["success"]
    assert tenant.post("/api/v1/configure", {"queue": "q"}).ok
    assert tenant.post("/streams/v1/queries", {"name": "s", "source_queue": "q", "config_hash": "h"}).ok
    message = tenant.pop("q", consumerGroup="g0")["messages"][0]
    assert tenant.post("/api/v1/ack", ack_of(message, consumerGroup="g0", status="dlq")).json()[0]["dlq"]
    assert tenant.request("DELETE", "/api/v1/resources/queues/q").ok


def test_the_error_of_an_ack_is_truncated_between_characters(proxy):
    tenant = new_tenant(proxy)
    for queue, send in (
        ("a", lambda ack: tenant.post("/api/v1/ack", ack)),
        ("b", lambda ack: tenant.post(TRANSACTION, {"operations": [{"type": "ack", **ack}]})),
    ):
        tenant.push([{"queue": queue, "payload": 1}])
        assert send(ack_of(tenant.pop(queue)["messages"][0], status="dlq", error="€" * 2000)).ok
    assert [letter["errorMessage"] for letter in tenant.get("/api/v1/dlq").json()["messages"]] == [
        "€" * (4096 // 3)
    ] * 2


def test_the_body_limit_applies_to_decompressed_timers(proxy):
    tenant, payload = new_tenant(proxy), zstandard.compress(b'"' + b"x" * (BODY_BYTES_MAX // 2) + b'"')
    timers = [timer("q", payload, payloadZstd=True) for _ in range(2)]
    assert tenant.post("/api/v1/timers", timers).status_code == 413
    assert not tenant.post(TRANSACTION, {"timers": timers}).json()["success"]
    assert tenant.post("/api/v1/timers", timers[:1]).ok


@pytest.mark.parametrize("payloads, entry_bytes", [(["x" * 100_000], 1), ([1] * 1000, 1 << 20)])
def test_a_fetch_cannot_multiply_messages(proxy, payloads, entry_bytes):
    tenant = new_tenant(proxy)
    tenant.push([{"queue": "q", "payload": payload} for payload in payloads])
    response = tenant.post("/api/v1/fetch", {"entries": [{"queue": "q", "offset": 0, "maxBytes": entry_bytes}] * 50})
    assert len(response.json()["entries"][0]["records"]) == len(payloads)
    assert len(response.content) < 2 * BODY_BYTES_MAX


def test_unread_responses_stop_further_requests(proxy):
    tenant = new_tenant(proxy)
    for _ in range(30):  # more than the limit and than the socket's buffers
        tenant.push([{"queue": "q", "payload": "x" * (BODY_BYTES_MAX - 1000)}])
    with socket.socket() as client:
        client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        client.connect(("127.0.0.1", proxy.port))
        client.sendall(
            f"GET /api/v1/pop/queue/q HTTP/1.1\r\nHost: {tenant.slug}\r\nAuthorization: {tenant.key}\r\n\r\n".encode()
        )
        wait_until(lambda: status_and_code(tenant.get("/api/v1/dlq")) == (429, "rate_limited"))
    assert (
        len(
            wait_until(lambda: tenant.get("/api/v1/pop/queue/q"), lambda popped: popped.status_code == 200).json()[
                "messages"
            ]
        )
        == 30
    )
    wait_until(lambda: tenant.get("/api/v1/dlq").ok)


def ephemeral_push(tenant, queue: str = "q", partition: str = "p", payload=1, count: int = 1):
    return tenant.post(
        "/api/v1/ephemeral/push", {"queue": queue, "partition": partition, "messages": [{"payload": payload}] * count}
    )


def test_ephemeral_queues_are_limited_in_number_and_memory(proxy):
    tenant = new_tenant(proxy, max_queues=1)
    assert status_and_code(ephemeral_push(tenant, payload="x" * EPHEMERAL_SHARE)) == EPHEMERAL_FULL
    assert (
        status_and_code(ephemeral_push(tenant, "other"))
        == status_and_code(tenant.post("/api/v1/ephemeral/configure", {"queue": "other"}))
        == EPHEMERAL_FULL
    )
    assert ephemeral_push(tenant, count=5000).ok  # 5,000 bytes of payload, and more than the share with their overhead
    assert (
        status_and_code(ephemeral_push(tenant))
        == status_and_code(tenant.get("/api/v1/ephemeral/pop", queue="q", group="new"))
        == EPHEMERAL_FULL
    )
    assert tenant.get("/api/v1/ephemeral/pop", queue="q").json()["messages"]
    assert ephemeral_push(new_tenant(proxy)).ok
    assert tenant.request("DELETE", "/api/v1/ephemeral/queue/q").ok
    assert ephemeral_push(tenant).ok


def test_the_people_of_a_suspended_tenant_can_only_look_and_revoke(proxy):
    tenant = new_tenant(proxy, PASSWORD)
    proxy.cp_ok("PUT", f"/tenants/{tenant.slug}/status", {"status": "suspended"})
    admin = log_in(tenant)
    for method, path in [
        ("POST", KEYS),
        ("POST", MEMBERS),
        ("GET", "/api/console/usage"),
        ("GET", "/auth/session-token"),
        ("POST", "/auth/password"),
    ]:
        assert status_and_code(admin.request(method, path)) == (403, "cluster_suspended"), path
    assert all(admin.get(path).ok for path in ("/auth/me", "/api/console/overview", KEYS, MEMBERS))
    assert admin.request("DELETE", f"{KEYS}/{tenant.ids['key_id']}").ok


@pytest.mark.serial  # on a busy machine, password hashing is too slow to exceed the rate
def test_the_requests_and_logins_of_a_tenant_have_a_rate(proxy):
    tenant = new_tenant(proxy, PASSWORD)
    admin, neighbour = log_in(tenant), new_tenant(proxy, PASSWORD)
    wait_until(lambda: admin.get("/api/console/usage", hours=168).status_code == 429, interval=0)
    wait_until(lambda: admin.get(KEYS).status_code == 429, interval=0)
    wait_until(
        lambda: (
            post_login(tenant, f"admin@{tenant.slug}.example", **{"X-Forwarded-For": "192.0.2.1"}).status_code == 429
        ),
        interval=0,
    )
    assert log_in(neighbour).get(KEYS).ok


def test_a_stored_secret_signs_no_request_for_a_new_glue_endpoint(proxy):
    path = f"/clusters/{new_tenant(proxy).slug}/s3"
    sink = {
        "endpoint": "http://127.0.0.1:9",
        "region": "r",
        "bucket": "b",
        "accessKey": "a",
        "enabled": False,
        "queues": "a",
        "format": "parquet",
        "table": "iceberg",
        "glueDatabase": "one",
    }
    other = {"glueEndpoint": "http://127.0.0.1:9"}
    changes = [{"secretKey": "s"}, {"glueDatabase": "two"}, other, {**other, "secretKey": "s"}]
    assert [proxy.cp("PUT", path, {**sink, **change}).status_code for change in changes] == [200, 200, 400, 200]


def test_a_sink_is_limited_by_the_plan_and_its_state_is_hidden(proxy):
    tenant = new_tenant(proxy, max_queues=2)
    sink = {
        "endpoint": "http://127.0.0.1:9",
        "region": "r",
        "bucket": "b",
        "accessKey": "a",
        "secretKey": "s",
        "enabled": False,
        "queues": "a,b",
    }
    changes = [{"queues": "a,b,c"}, {"queues": list("abc")}, {"prefix": "a\nb"}, {}]
    assert [proxy.cp("PUT", f"/clusters/{tenant.slug}/s3", {**sink, **change}).status_code for change in changes] == [
        400,
        400,
        400,
        200,
    ]
    read = {**kv_ops.get(), "ns": "queen-s3"}
    assert {
        status_and_code(response)
        for response in (
            tenant.post("/api/v1/resources/kv/list", {"namespace": "queen-s3"}),
            tenant.get("/api/v1/kv/queen-s3/k"),
            tenant.post("/api/v1/kv", {"operations": [read]}),
            tenant.post(TRANSACTION, {"kv": [read]}),
        )
    } == {(403, "forbidden")}
