"""The proxy's control plane, its console, and the errors of its data plane."""

import re

import pytest

from login import PASSWORD, SESSION_SECRET, log_in, with_headers
from proxy import CP_TOKEN, Proxy, provision_body, proxy_settings
from recording import RecordedClient, variants
from tenant_sinks import NODE_SETTINGS

FIGURES = "api_key|key|token|retained_bytes|memory_bytes|used_bytes|limit_bytes|month"
UNKNOWN_ID = "00000000-0000-0000-0000-0000000000ab"


def without_measurement(text: str) -> str:
    """The stored bytes are null until the background task has measured them."""
    return text.replace('"retained_bytes":null', '"retained_bytes":0')


@pytest.fixture
def proxy(make_api):
    return Proxy(
        make_api(
            **proxy_settings(), **NODE_SETTINGS, QUEEN_PROXY_JWT_SECRET=SESSION_SECRET, QUEEN_PROXY_ENFORCE="true"
        ).broker
    ).wait_ready()


@pytest.fixture
def control(proxy, recording):
    proxy.session.headers["x-queen-cp-token"] = CP_TOKEN
    return RecordedClient(recording, proxy, FIGURES)


def test_provisioning(control):
    for path in ("/api/cp/clusters", "/api/cp/nothing", "/health", "/healthz", "/metrics"):
        control.get(path, headers={"x-queen-cp-token": "wrong"})
    control.get("/api/cp/nothing")
    control.post_each(
        "/api/cp/tenants",
        "",
        "null",
        "[]",
        b'{"slug":"\xff"}',
        {"slug": "t", "name": 'é"\b\f\x01\x7f'},
        *variants({"slug": "t"}, slug=[..., 1, "T"], name=[None, "", 1, "n" * 257], extra=[1]),
    )
    control.post_each(
        "/api/cp/clusters",
        *variants(
            {"tenant_slug": "t", "slug": "c"}, plan=[..., "pro", "x"], tenant_slug=["u"], cell_id=["x", 1], extra=[1]
        ),
    )
    control.post_each(
        "/api/cp/bootstrap",
        *variants(
            {"tenant_slug": "b", "admin_email": "A@b"},
            plan=[..., None],
            cluster_slug=["c", "-"],
            admin_email=[..., "x"],
            password=["", "short"],
            extra=[1],
        ),
    )
    body = provision_body("acme", "key", overrides={"max_queues": 1, "max_req_per_sec": None})
    ids = control.post("/api/cp/provision", body).json()
    control.post_each(
        "/api/cp/provision",
        {},
        *variants(
            body,
            plan=[..., "dev"],
            user_id=["x", UNKNOWN_ID],
            email=["a@b"],
            role=[..., "x"],
            key_hash=["x"],
            scopes=[..., [], ["x"], "read"],
            overrides=[None, 1, {"x": 1}, {"max_queues": -1}, {"req_burst": 0}, {"max_queues": 1.0}],
            extra=[1],
        ),
    )
    key = {"cluster_id": ids["cluster_id"], "name": "k", "key_hash": "AB" * 32, "scopes": ["admin", "read", "read"]}
    control.post_each("/api/cp/keys", key, key, *variants(key, cluster_id=["x", UNKNOWN_ID], name=[...], extra=[1]))
    for key_id in (ids["key_id"], ids["key_id"], "x"):
        control.delete(f"/api/cp/keys/{key_id}")
    for path in (
        "",
        "?plan=dev",
        "/acme",
        "/acme/keys",
        "/acme/queues",
        "/acme/usage",
        "/none",
        "/%FF/keys",
        "/none/queues",
    ):
        control.get("/api/cp/clusters" + path)
    for email, password in (("A@B", PASSWORD), ("none@b", PASSWORD), ("a@b", "short"), ("a@b", None)):
        control.put(f"/api/cp/users/{email}/password", {"password": password})
    for _ in range(2):
        control.delete("/api/cp/users/a@b")


def test_life_of_a_tenant(proxy, control, recording):
    tenant, cluster = proxy.provision("acme", plan="free"), "/api/cp/clusters/acme"
    data, push = RecordedClient(recording, tenant), ("/api/v1/push", {"items": [{"queue": "q", "payload": 100}]})
    data.post(*push)
    control.get(f"/api/cp/clusters/{tenant.ids['cluster_id']}/usage")
    control.post_each(
        "/api/cp/activity", *variants({}, slugs=[["acme", "none"], ..., [1], ["x"] * 257]), edit=without_measurement
    )
    control.post(cluster + "/configure", {})
    for path in ("/api/v1/system/kv-timers", "/api/v1/status"):
        data.get(path)
    data.post("/api/v1/traces")
    for headers in (
        {"Host": "none.queen.test"},
        {"Authorization": "Bearer qk_x"},
        {"Authorization": "Bearer x"},
        {"Authorization": ""},
    ):
        data.post(*push, headers=headers)
    for scope, method, path in (
        ("read", "POST", "push"),
        ("read", "POST", "ack"),
        ("read", "POST", "configure"),
        ("read", "POST", "kv"),
        ("produce", "GET", "dlq"),
    ):
        RecordedClient(recording, tenant.with_new_key([scope])).call(method, "/api/v1/" + path)
    for limit in ("max_payload_bytes", "max_retained_bytes", "monthly_msgs_quota"):
        control.put(cluster + "/overrides", {limit: 1})
        data.post(*push)
    for body in ("", "1", "null"):
        control.put(cluster + "/overrides", body)
    for status in ("grace", "push_blocked", "suspended", "active"):
        control.put(cluster + "/status", {"status": status})
        data.post(*push)

    sink = {
        "endpoint": "https://s3.example",
        "region": "r",
        "bucket": "lake",
        "queues": "q",
        "accessKey": "a",
        "secretKey": "s",
        "enabled": False,
    }
    control.get(cluster + "/s3")
    for body in ("[]", *variants(sink, secretKey=[..., 1, "s", None], enabled=[1], bucket=[...], secret_key=["s"])):
        control.put(cluster + "/s3", body)
    control.get(cluster + "/s3", edit=lambda text: re.sub(r'"state":\{.*\}\}', '"state":{...}}', text))
    for slug in ("acme", "acme", "none", "-"):
        control.delete(f"/api/cp/clusters/{slug}/s3")

    for status in ("push_blocked", "deleting"):
        control.put("/api/cp/tenants/acme/status", {"status": status})
        control.delete("/api/cp/tenants/acme")
        control.post("/api/cp/tenants/acme/purge")
    control.get(cluster + "/queues")
    for force in ("1", "true", "false"):
        control.put("/api/cp/tenants/acme/status", {"status": "active"})
        control.delete(f"/api/cp/tenants/acme?force={force}")
    control.post("/api/cp/tenants/acme/purge")


def test_console(proxy, recording):
    tenant = proxy.provision("acme", password=PASSWORD)
    stranger, key, admin = (
        RecordedClient(recording, client, FIGURES) for client in (with_headers(tenant), tenant, log_in(tenant))
    )
    stranger.post_each(
        "/auth/login",
        "",
        *variants(
            {"email": "Admin@acme.example", "password": PASSWORD},
            email=["x"],
            password=[PASSWORD, "wrong", ...],
            extra=[1],
        ),
    )
    for path in ("/auth/login", "/.well-known/jwks.json"):
        stranger.get(path)
    for client in (stranger, key, admin):
        for path in ("/auth/me", "/auth/access", "/auth/session-token", "/api/console/overview"):
            client.get(path, edit=without_measurement)
    for path in ("/auth/me", "/auth/access"):
        admin.get(path, headers={"Host": "none.queen.test"})
    tenant.push([{"queue": "q", "payload": 1}])
    admin.get_each("/api/console/usage", "", "hours=0", "hours=x")
    created = admin.post("/api/console/keys", {"name": "k", "scopes": ["produce", "read"]}).json()
    admin.post_each("/api/console/keys", {}, {"name": "k"})
    for key_id in (created["id"], created["id"], "x"):
        admin.delete(f"/api/console/keys/{key_id}")
    admin.get("/api/console/keys")
    admin.get("/api/console/members")
    admin.post_each(
        "/api/console/members",
        *variants(
            {"email": "v@acme.example", "role": "viewer"},
            password=[..., "short", PASSWORD],
            role=["x", "consumer"],
            email=["admin@acme.example"],
        ),
    )
    RecordedClient(recording, log_in(tenant, "v@acme.example")).get("/api/console/keys")
    for email in ("v@acme.example", "v@acme.example", "admin@acme.example", None):
        admin.delete("/api/console/members", {"email": email})
    admin.post_each(
        "/auth/password",
        *variants(
            {"current_password": PASSWORD, "new_password": PASSWORD},
            current_password=[..., "wrong"],
            new_password=["short", PASSWORD],
        ),
    )
    admin.post("/auth/logout")
