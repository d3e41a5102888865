"""Calls every route of /openapi.json with every role. The expected levels are written here, not
read from the broker."""

import re

import pytest

from harness import TENANT, Broker
from tokens import HMAC_SETTINGS, call, token

# The first match of "METHOD path" wins, and everything else is read-write.
LEVELS = [
    ("public", r"(GET|HEAD) /(health|metrics)|GET /auth/login|POST /auth/logout"),
    (
        "admin",
        (
            r"\w+ /api/v1/(system/.*|access/(rules.*|check)|stats/refresh|ephemeral/_.*|resources/(quota|tenant|"
            r"queues/x/purge))"
        ),
    ),
    ("admin", r"DELETE /api/v1/(consumer-groups/.*|resources/queues/.*|dlq|ephemeral/queue/.*|lake/.*)"),
    ("admin", r"POST .*/erasure"),
    (
        "admin",
        r"(POST|PUT|DELETE) /api/v1/lake/queues/x/(compact|decode|repair|continue|give-up|latest|retention|table)",
    ),
    ("admin", r"(POST|PUT|DELETE) /api/v1/connectors/.*"),
    ("read-only", r"GET /api/v1/connectors.*"),
    ("read-only", r"(GET|HEAD) /(status|metrics/prometheus|openapi.json)|\w+ /api/v1/access/self"),
    (
        "read-only",
        (
            r"GET /api/v1/(status|advice|erasures|analytics|resources|messages|consumer-groups|dlq|redrives|traces|kv|"
            r"timers|ephemeral/queues|raft)(/.*)?"
        ),
    ),
    ("read-only", r"POST /api/v1/(fetch|fetch/offsets|partitions/changed|resources/kv/list|consumer-groups/positions)"),
    ("read-only", r"POST /streams/v1/state/(get|partitions)"),
    ("read-only", r"GET /api/v1/lake.*|\w+ /iceberg/.*"),
    ("write-only", r"POST /api/v1/(push|timers|ephemeral/push)"),
    ("read-write", r".*"),
]
PASSES = {
    "guest": set(),
    "read-only": {"read-only"},
    "write-only": {"write-only"},
    "read-write": {"read-only", "write-only", "read-write"},
    "admin": {"read-only", "write-only", "read-write", "admin"},
}
# What a token that is bound to a tenant may not call, whatever its role.
NODE_WIDE = (
    r"/status|/metrics/prometheus|/api/v1/(system/.*|raft/.*|status|status/buffers|stats/refresh|analytics/(system|"
    r"worker)-metrics|ephemeral/_.*|analytics/queue-parked-replicas|resources/(quota|tenant))"
)
NOT_IN_THE_DOCUMENT = [
    (method, path) for method in ("GET", "HEAD") for path in ("/health", "/status", "/metrics", "/metrics/prometheus")
] + [("GET", "/openapi.json"), ("GET", "/auth/login"), ("POST", "/auth/logout"), ("GET", "/api/v1/no-such-route")]

OTHER_TENANT = "01b7c0de-0001-7aaa-8bbb-00000000000a"
ITEM = {"queue": "x", "partition": "x", "payload": 1}
ENTRIES = {"entries": [{"queue": "x", "partition": "x", "offset": 0}]}
TIMER = {"op": "schedule", "queue": "x", "timerKey": "x", "txn": "x", "delayMs": 3_600_000, "payload": "e30="}
# Every path parameter is `x`. These bodies make the calls take effect if they are admitted; the others send {}.
BODIES = {
    "/api/v1/push": {"items": [ITEM]},
    "/api/v1/transaction": {"operations": [{"type": "push", "items": [ITEM]}]},
    "/api/v1/configure": {"queue": "y", "options": {}},
    "/api/v1/timers": [TIMER],
    "/api/v1/kv/x/x": {"value": 1, "forever": True},
    "/api/v1/ephemeral/push": {"queue": "x", "messages": [{"payload": 1}]},
    "/api/v1/ephemeral/reset": {"queue": "x"},
    "/api/v1/system/quota": {"kind": "kv", "tenant": OTHER_TENANT},
    "/api/v1/resources/kv/list": {"namespace": "x"},
    "/streams/v1/queries": {"name": "x", "source_queue": "x", "config_hash": "x"},
    "/api/v1/fetch": ENTRIES,
    "/api/v1/consumer-groups/positions": {"consumerGroup": "x", "entries": [{"queue": "x", "partition": "x"}]},
    "/api/v1/partitions/changed": {"entries": [{"queue": "x"}]},
}
OPERATOR = token(role="admin", tenant="*")


def level_of(route: tuple[str, str]) -> str:
    return next(level for level, pattern in LEVELS if re.fullmatch(pattern, " ".join(route)))


def send(broker, credential: str | None, route: tuple[str, str]):
    method, path = route
    return call(broker, credential, method, path, json=BODIES.get(path, {}) if method in ("POST", "PUT") else None)


def outcome(broker, credential: str | None, route: tuple[str, str]) -> int | str:
    response = send(broker, credential, route)
    return response.status_code if "WWW-Authenticate" in response.headers else "admitted"


def state(broker) -> tuple:
    """Every durable change advances the log. Ephemeral queues are not in it."""
    return broker.get("/health").json()["raft"]["applied"], call(
        broker, OPERATOR, path="/api/v1/ephemeral/queues/x/depth"
    ).json()


@pytest.fixture
def node(tmp_path):
    """Not shared, because the rows of a queue that one test deletes are removed by log entries up to a second later."""
    broker = Broker(
        tmp_path / "data",
        **HMAC_SETTINGS,
        JWT_TENANT_CLAIM="tenant",
        METRICS_FLUSH_MS="3600000",
        QUEEN_TENANCY_HEADER="true",
        QUEEN_KV_TRUSTED_PROXY="true",
        QUEEN_KV_REQUIRE_GRANT="false",
        QUEEN_EPHEMERAL_REQUIRE_GRANT="false",
        RETENTION_INTERVAL="3600000",
    )
    yield broker.start()
    broker.close()


@pytest.fixture
def routes(node) -> list[tuple[str, str]]:
    """Also creates the queue, timer, key and ephemeral queue that the calls name."""
    for route in [
        ("POST", "/api/v1/push"),
        ("POST", "/api/v1/timers"),
        ("PUT", "/api/v1/kv/x/x"),
        ("POST", "/api/v1/ephemeral/push"),
    ]:
        before = state(node)
        assert send(node, OPERATOR, route).ok, route
        assert state(node) != before, route
    paths = call(node, OPERATOR, path="/openapi.json").json()["paths"]
    assert len(paths) > 70
    return [
        (method.upper(), re.sub(r"\{\w+\}", "x", path)) for path in paths for method in paths[path]
    ] + NOT_IN_THE_DOCUMENT


@pytest.mark.parametrize("credential", [None, token(role="admin", tenant="*", exp=1)], ids=["none", "expired"])
def test_only_public_routes_work_without_a_valid_token(node, routes, credential):
    before = state(node)
    assert {route: outcome(node, credential, route) for route in routes} == {
        route: "admitted" if level_of(route) == "public" else 401 for route in routes
    }
    assert state(node) == before


@pytest.mark.parametrize("tenant", ["*", TENANT], ids=["unbound", "bound"])
@pytest.mark.parametrize("role", PASSES)
def test_a_role_passes_exactly_its_levels_and_rejected_calls_change_nothing(node, routes, role, tenant):
    credential = token(role=role, tenant=tenant)
    allowed = [
        route
        for route in routes
        if level_of(route) in PASSES[role] | {"public"} and (tenant == "*" or not re.fullmatch(NODE_WIDE, route[1]))
    ]
    before = state(node)
    assert [route for route in routes if route not in allowed and outcome(node, credential, route) != 403] == []
    assert state(node) == before
    assert [route for route in allowed if outcome(node, credential, route) != "admitted"] == []
    if role == "read-only":
        assert state(node) == before


def test_a_write_only_token_cannot_cancel_a_timer(node, routes):
    cancel = {"op": "cancel", "queue": "x", "timerKey": "x"}
    before = state(node)
    for operations in ([cancel], [{**TIMER, "timerKey": "new"}, cancel]):
        assert (
            call(node, token(role="write-only", tenant="*"), "POST", "/api/v1/timers", json=operations).status_code
            == 403
        )
    assert state(node) == before
    response = call(node, token(role="read-write", tenant="*"), "POST", "/api/v1/timers", json=[cancel])
    assert response.json()["results"][0]["status"] == "cancelled"


def test_a_bound_token_cannot_name_another_tenant(node):
    def queues(credential: str, tenant: str) -> set[str]:
        return {queue["name"] for queue in call(node, credential, headers={"x-queen-tenant": tenant}).json()["queues"]}

    bound = token(role="admin", tenant=OTHER_TENANT)
    pushed = call(
        node,
        bound,
        "POST",
        "/api/v1/push",
        {"x-queen-tenant": TENANT},
        json={"items": [{"queue": "theirs", "payload": 1}]},
    )
    assert pushed.status_code == 201
    assert queues(bound, TENANT) == queues(OPERATOR, OTHER_TENANT) == {"theirs"}
    assert "theirs" not in queues(OPERATOR, TENANT)
    assert call(node, token(role="admin")).status_code == 401
    assert (
        call(node, token(role="admin", tenant="00000000-0000-0000-0000-00000000fffe")).json()["code"]
        == "reserved_tenant"
    )
