"""Who may call each route of /openapi.json, and how a call is audited and metered. Every path parameter is `x`."""

import collections
import re

from harness import TENANT
from login import PASSWORD, SESSION_SECRET, log_in, with_headers
from proxy import ALL_SCOPES, Proxy, proxy_settings
from tokens import HMAC_SETTINGS, call, token

NOT_IN_THE_DOCUMENT = [
    (path, method)
    for path in ("/", "/health", "/healthz", "/status", "/metrics", "/metrics/prometheus")
    for method in ("GET", "HEAD")
]
NOT_IN_THE_DOCUMENT += [
    (path, "GET") for path in ("/openapi.json", "/auth/me", "/auth/access", "/auth/login", "/no-such-route")
]


def routes_of(document: dict) -> list[tuple[str, str]]:
    found = {
        (re.sub(r"\{\w+\}", "x", path), method.upper())
        for path, methods in document["paths"].items()
        for method in methods
    }
    return sorted(found | set(NOT_IN_THE_DOCUMENT))


def audited_calls(broker) -> collections.Counter:
    """Stops the broker, so that its log is complete."""
    broker.terminate()
    return collections.Counter(
        (path, method) for method, path in re.findall(r" audit: call .*method=(\w+) path=(\S+)", broker.log())
    )


def test_tokens(make_api, recording):
    broker = make_api(**HMAC_SETTINGS, JWT_TENANT_CLAIM="tenant", JWT_SKIP_PATHS="/unused").broker
    callers = {
        role: token(role=role, tenant="*") for role in ("guest", "read-only", "write-only", "read-write", "admin")
    }
    callers |= {"bound-admin": token(role="admin", tenant=TENANT), "anonymous": None}
    admitted = {
        (path, method): [
            name
            for name, credential in callers.items()
            if "WWW-Authenticate" not in call(broker, credential, method, path).headers
        ]
        for path, method in routes_of(call(broker, callers["admin"], path="/openapi.json").json())
    }
    audited = audited_calls(broker)
    for (path, method), names in admitted.items():
        recording.add(f"{method} {path}: {' '.join(names)}; {audited[path, method]} audited")


def test_proxy(make_api, recording):
    broker = make_api(
        **proxy_settings(),
        QUEEN_PROXY_JWT_SECRET=SESSION_SECRET,
        QUEEN_PROXY_OPERATOR_ENABLED="true",
        QUEEN_PROXY_OPERATORS="admin@free.example",
    ).broker
    proxy, unlimited = Proxy(broker).wait_ready(), {"max_req_per_sec": None, "max_msgs_per_sec": None}
    tenant = proxy.provision("acme", password=PASSWORD, overrides=unlimited)
    free = proxy.provision("free", password=PASSWORD, overrides=unlimited, plan="free")
    blocked = proxy.provision("blocked", overrides=unlimited)
    proxy.cp_ok("PUT", "/clusters/blocked/status", {"status": "push_blocked"})
    admin = log_in(tenant)
    callers = {f"key:{scope}": tenant.with_new_key([scope]) for scope in ALL_SCOPES}
    for role in ("viewer", "consumer", "producer"):
        admin.post("/api/console/members", {"email": f"{role}@acme.example", "role": role, "password": PASSWORD})
        callers[role] = log_in(tenant, f"{role}@acme.example")
    callers |= {
        "admin": admin,
        "operator": log_in(tenant, "admin@free.example"),
        "free-plan": free,
        "push-blocked": blocked,
        "anonymous": with_headers(tenant),
    }

    def is_admitted(client, method: str, path: str) -> bool:
        response = client.request(method, path, allow_redirects=False)
        return response.status_code not in (401, 403) and "route_blocked" not in response.text

    def metered() -> collections.Counter:
        minutes = proxy.cp_ok("GET", f"/clusters/{tenant.ids['cluster_id']}/usage")["minutes"]
        return sum((collections.Counter({row["op"]: row["reqs"]}) for row in minutes), collections.Counter())

    rows, before = {}, metered()
    for path, method in routes_of(broker.get("/openapi.json").json()):
        names = [name for name, client in callers.items() if is_admitted(client, method, path)]
        after = metered()
        rows[path, method] = f"{' '.join(names) or 'nobody'}; metered as {' '.join(after - before) or 'nothing'}"
        before = after
    audited = audited_calls(broker)
    for (path, method), row in rows.items():
        recording.add(f"{method} {path}: {row}; {audited[path, method]} audited")
