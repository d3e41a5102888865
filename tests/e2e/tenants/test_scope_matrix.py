"""Tries every route of /openapi.json through the proxy with every kind of credential, and with another tenant's ids."""

import base64
import contextlib
import json
import re

import pytest

from harness import Broker
from login import PASSWORD, SESSION_SECRET, log_in, with_headers
from proxy import ALL_SCOPES, start_proxy

pytestmark = pytest.mark.xdist_group("scope-matrix")

ROLES = ["viewer", "consumer", "producer", "admin"]
UNLIMITED = {"max_req_per_sec": None, "max_msgs_per_sec": None}
# The first pattern that matches `METHOD path` gives the class. Paths are without /api/v1.
CLASSES = {
    "blocked": r"\w+ /(system/.*|stats/refresh|pop|ephemeral/_.*|resources/(quota|tenant)|raft/liveness)",
    "operator": r"GET /(status|status/buffers|raft/.*|analytics/((system|worker)-metrics|queue-parked-replicas))",
    "produce": r"POST /(push|transaction)",
    "consume": r"GET /pop/.*|POST /(ack.*|lease/.*|fetch.*|partitions/changed|consumer-groups/positions)",
    "state read": r"GET /((kv|timers)/.*|ephemeral/queues.*|openapi.json)|POST /tokens|\w+ /access/self",
    "state write": r"\w+ /(kv|timers|ephemeral|locks|streams).*|POST /traces",
    "read": (
        r"GET /(advice|erasures|resources|status/|analytics|consumer-groups|messages|dlq|redrives|traces|lake).*|POST "
        r"/resources/kv/list|\w+ /iceberg/.*|GET /connectors.*"
    ),
    "admin": (
        r"(POST|DELETE) /(configure|resources/queues|consumer-groups|dlq|redrives|messages).*|(POST|PUT|DELETE) "
        r"/(lake|connectors)/.*|\w+ /access/.*"
    ),
}
SCOPE_MAY = {
    "read": {"read", "state read"},
    "consume": {"consume", "state read", "state write"},
    "produce": {"produce", "state read", "state write"},
    "admin": {"admin", "read", "state read"},
}
ROLE_MAY = {
    "viewer": {"read", "state read"},
    "consumer": {"read", "consume", "state read", "state write"},
    "producer": {"read", "produce", "state read", "state write"},
    "admin": set(CLASSES) - {"blocked", "operator"},
}
SECRET = "s3cr3t"


def class_of(method: str, path: str) -> str:
    route = f"{method} {path.removeprefix('/api/v1')}"
    return next(name for name, pattern in CLASSES.items() if re.fullmatch(pattern, route))


@pytest.fixture(scope="module")
def proxy(tmp_path_factory):
    with contextlib.closing(Broker(tmp_path_factory.mktemp("matrix") / "data")) as broker:
        yield start_proxy(
            broker,
            QUEEN_PROXY_JWT_SECRET=SESSION_SECRET,
            QUEEN_PROXY_OPERATOR_ENABLED="true",
            QUEEN_PROXY_OPERATORS="admin@ops.example",
            QUEEN_CONNECTORS_HOSTS="127.0.0.1:1",
        )


@pytest.fixture(scope="module")
def routes(proxy) -> list[tuple[str, str]]:
    paths = proxy.broker.get("/openapi.json").json()["paths"]
    # HEAD is left out, because its response has no code.
    found = [
        (method.upper(), path)
        for path, methods in paths.items()
        for method in methods
        if path.startswith(("/api/", "/streams/", "/iceberg/")) and method != "head"
    ]
    assert {class_of(*route) for route in found} == set(CLASSES)
    return found


@pytest.fixture(scope="module")
def sandbox(proxy):
    return proxy.provision("sandbox", password=PASSWORD, overrides=UNLIMITED)


def decision(response) -> str:
    assert response.status_code < 500, response.text
    code = response.json().get("code") if response.status_code in (401, 403, 404, 421) else None
    return (
        code
        if code in ("unauthorized", "forbidden", "route_blocked") or response.status_code in (401, 403, 421)
        else "served"
    )


def assert_matrix(
    client, routes, may: set[str], otherwise: str = "forbidden", on_operator_routes: str = "route_blocked"
):
    def expected(name: str) -> str:
        return {"blocked": "route_blocked", "operator": on_operator_routes}.get(
            name, "served" if name in may else otherwise
        )

    actual = {
        (method, path): decision(client.request(method, re.sub(r"\{.*?\}", "x", path), None if method == "GET" else {}))
        for method, path in routes
    }
    assert actual == {route: expected(class_of(*route)) for route in routes}


@pytest.mark.parametrize("scope", ALL_SCOPES)
def test_a_key_opens_only_the_routes_of_its_scope(sandbox, routes, scope):
    assert_matrix(sandbox.with_new_key([scope]), routes, SCOPE_MAY[scope])


@pytest.mark.parametrize("role", ROLES)
def test_a_member_opens_only_the_routes_of_the_role(sandbox, routes, role):
    member = {"email": f"{role}@members.example", "role": role, "password": PASSWORD}
    assert log_in(sandbox).request("POST", "/api/console/members", member).ok
    assert_matrix(log_in(sandbox, member["email"]), routes, ROLE_MAY[role])


def test_an_operator_is_admin_of_every_cluster_and_sees_the_node(proxy, sandbox, routes):
    proxy.provision("ops", password=PASSWORD)
    assert_matrix(log_in(sandbox, "admin@ops.example"), routes, ROLE_MAY["admin"], on_operator_routes="served")


@pytest.mark.parametrize(
    "headers", [{}, {"Authorization": "Bearer qk_live_unknown"}, {"Authorization": "Bearer a.b.c"}]
)
def test_nothing_is_served_without_a_valid_credential(sandbox, routes, headers):
    assert_matrix(with_headers(sandbox, **headers), routes, set(), "unauthorized", "unauthorized")


def test_nothing_is_served_to_another_tenant(proxy, sandbox, routes):
    stranger = proxy.provision("stranger", password=PASSWORD)
    session = log_in(stranger)
    session.session.headers["x-queen-act-cluster"] = sandbox.slug
    for client in (with_headers(sandbox, Authorization=f"Bearer {stranger.key}"), session):
        assert_matrix(client, routes, set(), "forbidden", "forbidden")


def test_the_paths_of_the_node_are_blocked(sandbox):
    for path in (
        "/status",
        "/internal/x",
        "/api/v1/nothing",
        "/api/v1/system%2Fkv",
        "//api/v1/system/kv",
        "/api/v1/dlq/../system/kv",
    ):
        assert decision(sandbox.get(path)) == "route_blocked", path


def succeed(client, method: str, path: str, body=None):
    response = client.request(method, path, body)
    assert response.ok, response.text
    assert '"success":false' not in response.text, response.text
    return response.json()


def populate(tenant) -> dict[str, str]:
    """Stores SECRET in every kind of state, and returns the value of each path parameter."""
    ids = {
        "queue": "q",
        "partition": "p",
        "group": "g",
        "ns": "n",
        "key": "k",
        "timerKey": "t",
        "name": "named",
        "transactionId": "dead",
        "namespace": "queen",
        "table": "q",
        "path": "namespaces",
        "subject": "user:s@a.example",
    }
    tenant.push(
        [{"queue": "q", "partition": "p", "transactionId": name, "payload": SECRET} for name in ("dead", "leased")]
        + [{"queue": SECRET, "payload": 1}]
    )
    tenant.ack_all(tenant.pop("q", consumerGroup="g", subscriptionMode="all", batch=1), "g", "dlq")
    popped = tenant.pop("q", consumerGroup="g", batch=1, leaseSeconds=3600)
    ids |= {"partitionId": popped["partitionId"], "leaseId": popped["leaseId"]}
    ids["id"] = succeed(tenant, "GET", "/api/v1/dlq")["messages"][0]["id"]
    changed = succeed(tenant, "POST", "/api/v1/partitions/changed", {"entries": [{"queue": "q"}]})
    ids["partitionUuid"] = changed["entries"][0]["partitions"][0]["id"]
    ids["queryId"] = succeed(
        tenant, "POST", "/streams/v1/queries", {"name": "s", "source_queue": "q", "config_hash": "h"}
    )["query_id"]
    succeed(
        tenant,
        "POST",
        "/streams/v1/cycle",
        {
            "query_id": ids["queryId"],
            "partition_id": ids["partitionId"],
            "state_ops": [{"type": "upsert", "key": "k", "value": SECRET}],
        },
    )
    succeed(tenant, "PUT", "/api/v1/kv/n/k", {"value": SECRET, "forever": True})
    succeed(tenant, "POST", "/api/v1/locks", [{"op": "acquire", "name": "l", "ttlSeconds": 3600, "owner": SECRET}])
    succeed(tenant, "POST", "/api/v1/timers", {"operations": [timer(SECRET)]})
    succeed(
        tenant,
        "POST",
        "/api/v1/traces",
        {"transactionId": "dead", "partitionId": ids["partitionId"], "traceNames": ["named"], "data": {"text": SECRET}},
    )
    succeed(tenant, "POST", "/api/v1/ephemeral/push", {"queue": "q", "messages": [{"payload": SECRET}]})
    succeed(tenant, "PUT", "/api/v1/access/rules/user:s@a.example", {"grants": [{"queue": SECRET, "ops": ["read"]}]})
    succeed(tenant, "PUT", f"/api/v1/connectors/{ids['name']}", connector(SECRET))
    return ids


def connector(queue: str) -> dict:
    return {
        "kind": "source",
        "enabled": False,
        "connection": {"url": "postgres://queen@127.0.0.1:1/shop"},
        "source": {"tables": [{"table": "t", "queue": queue}]},
    }


def timer(txn: str) -> dict:
    return {
        "op": "schedule",
        "queue": "q",
        "timerKey": "t",
        "delayMs": 3_600_000,
        "txn": txn,
        "payload": base64.b64encode(b"1").decode(),
    }


def bodies(ids: dict[str, str]) -> dict[str, object]:
    """A body that uses the ids for each route that takes one. Paths are without /api/v1."""
    ack = {
        "transactionId": "leased",
        "partitionId": ids["partitionId"],
        "leaseId": ids["leaseId"],
        "status": "completed",
        "consumerGroup": "g",
    }
    stream = {"query_id": ids["queryId"], "partition_id": ids["partitionId"]}
    entry = {"queue": "q", "partition": "p"}
    seek = {"timestamp": "1970-01-01T00:00:00Z"}
    queue, group, partition = (
        "/resources/queues/{queue}",
        "/consumer-groups/{group}/queues/{queue}",
        "/partitions/{partition}",
    )
    controls = [f"{target}/{verb}" for target in (queue, group, queue + partition) for verb in ("pause", "resume")]
    controls += [
        f"{queue}/purge",
        f"{queue}{partition}/erasure",
        *(f"/lake/queues/{{queue}}/{verb}" for verb in ("compact", "decode", "repair", "continue", "give-up")),
        *(f"{group}{partition}/{verb}" for verb in ("release", "skip", "dead-letter")),
    ]
    return {
        **{path: {} for path in controls},
        "/push": {"items": [{**entry, "payload": 1}]},
        "/ack": ack,
        "/ack/batch": {"consumerGroup": "g", "acknowledgments": [ack]},
        "/lease/{leaseId}/extend": {"seconds": 7200},
        "/transaction": {"operations": [{"type": "ack", **ack}]},
        "/fetch": {"entries": [{**entry, "offset": 0}]},
        "/fetch/offsets": {"entries": [{**entry, "timestamp": 0}]},
        "/partitions/changed": {"entries": [{"queue": "q"}]},
        "/consumer-groups/positions": {"consumerGroup": "g", "entries": [entry]},
        "/consumer-groups/{group}/queues/{queue}/seek": seek,
        "/consumer-groups/{group}/queues/{queue}/partitions/{partition}/seek": seek,
        "/consumer-groups/{group}/subscription": {"subscriptionTimestamp": seek["timestamp"]},
        f"{group}/limits": {"maxConcurrency": 1},
        "/configure": {"queue": "q", "options": {"leaseTime": 7}},
        "/dlq/{id}/replay": {},
        "/messages/{partitionId}/{transactionId}/retry": {},
        "/redrives": {"queue": "q", "dryRun": True},
        "/redrives/{id}/cancel": {},
        "/kv": {"operations": [{"op": "get", "ns": "n", "key": "k"}]},
        "/kv/{ns}/{key}": {"value": 1, "forever": True},
        "/resources/kv/list": {"namespace": "n"},
        "/locks": [{"op": "get", "name": "l"}],
        "/timers": {"operations": [timer("other")]},
        "/traces": {"transactionId": "dead", "partitionId": ids["partitionId"], "data": {"text": "other"}},
        "/ephemeral/push": {"queue": "q", "messages": [{"payload": 1}]},
        "/ephemeral/ack": {"queue": "q", "acks": [{"id": "1"}]},
        "/ephemeral/configure": {"queue": "q", "options": {"maxLength": 5}},
        "/ephemeral/reset": {"queue": "q"},
        "/lake/queues/{queue}/columns": {"columns": []},
        "/lake/queues/{queue}/latest": {"key": "partition"},
        "/lake/queues/{queue}/retention": {"retentionSeconds": 1},
        "/iceberg/v1/{path}": {},
        "/iceberg/v1/namespaces/{namespace}/tables/{table}/metrics": {},
        "/connectors/{name}": connector("q"),
        "/connectors/{name}/check": connector("q"),
        "/connectors/{name}/resync": {},
        "/connectors/{name}/acknowledge": {},
        "/access/rules/{subject}": {"grants": []},
        "/access/check": {"subject": "user:s@a.example", "op": "read", "queue": "q"},
        "/access/self": {"checks": []},
        "/streams/v1/queries": {"name": "s", "source_queue": "q", "config_hash": "other", "reset": True},
        "/streams/v1/state/get": stream,
        "/streams/v1/state/partitions": {"query_id": ids["queryId"]},
        "/streams/v1/claim": {"query_id": ids["queryId"], "partition_ids": [ids["partitionId"]]},
        "/streams/v1/cycle": {**stream, "state_ops": [{"type": "delete", "key": "k"}]},
    }


def use_ids(client, routes, ids: dict[str, str]) -> dict[tuple[str, str], str]:
    """Calls every route that a tenant may call, reads first, and returns the bodies of the responses."""
    texts = {}
    for method, path in sorted(
        routes, key=lambda route: (route[0] != "GET" or "/pop" in route[1], route[0] == "DELETE")
    ):
        # /api/v1/tokens takes no id, and needs a key with grants.
        if class_of(method, path) in ("blocked", "operator") or path == "/api/v1/tokens":
            continue
        body = bodies(ids)[path.removeprefix("/api/v1")] if method in ("POST", "PUT") else None
        query = {"queue": "q", "consumerGroup": "g"} if re.search("/pop|/dlq(-signatures)?$", path) else None
        if path == "/api/v1/ephemeral/pop":
            query = {"queue": "q", "group": "g"}
        if path.endswith("/search"):
            query = {"id": "leased"}
        response = client.request(method, path.format(**ids), body, params=query)
        assert response.status_code not in (401, 403, 421, 429), (path, response.text)
        assert response.status_code < 500, (path, response.text)
        assert response.status_code != 400 or not ids["partitionId"].isdigit(), (path, response.text)
        texts[method, path] = response.text
    return texts


def state_of(tenant, ids: dict[str, str]) -> list:
    def without_ages(fields: dict) -> dict:
        # `segments` counts log files, and any erasure seals those of the whole node.
        ages = "(?i)lag|^(timestamp|segments|since)$"
        return {name: value for name, value in fields.items() if not re.search(ages, name)}

    reads = [
        "/resources/queues",
        "/resources/queues/q",
        "/resources/queues/q/pauses",
        "/resources/queues/q/limits",
        "/resources/queues/q/holds",
        "/consumer-groups/g",
        "/messages/{partitionId}/leased",
        "/dlq",
        "/kv/n/k",
        "/timers/q/t",
        "/traces/{partitionId}/dead",
        "/ephemeral/queues",
        "/access/rules",
        "/connectors",
    ]
    responses = [tenant.get("/api/v1" + path.format(**ids)) for path in reads]
    responses += [
        tenant.post(path, bodies(ids)[path.removeprefix("/api/v1")])
        for path in ("/api/v1/locks", "/streams/v1/state/get")
    ]
    return [(response.status_code, json.loads(response.text, object_hook=without_ages)) for response in responses]


def test_the_ids_of_another_tenant_reveal_and_change_nothing(proxy, routes):
    victim, attacker = (proxy.provision(slug, overrides=UNLIMITED) for slug in ("victim", "attacker"))
    ids = populate(victim)
    before = state_of(victim, ids)
    assert {status for status, _ in before} == {200}
    attacker.session.headers.update(
        {"x-queen-tenant": victim.ids["broker_tenant_uuid"], "x-queen-act-cluster": victim.slug}
    )
    assert attacker.get("/api/v1/ephemeral/queues").json()["cellBytes"] == 0
    own_query = succeed(
        attacker, "POST", "/streams/v1/queries", {"name": "own", "source_queue": "q", "config_hash": "h"}
    )["query_id"]
    for used in (ids, {**ids, "queryId": own_query}, {**ids, "partitionId": ids["partitionUuid"]}):
        texts = use_ids(attacker, routes, used)
        assert not [
            route for route, text in texts.items() if SECRET in text or victim.ids["broker_tenant_uuid"] in text
        ]
        assert state_of(victim, ids) == before

    # The same calls do reveal and change the state when their owner makes them.
    assert sum(SECRET in text for text in use_ids(victim, routes, ids).values()) >= 10
    assert sum(old != new for old, new in zip(before, state_of(victim, ids))) >= 9
