"""The control plane: docs/reference/control-plane.md."""

import concurrent.futures
import itertools
import re
import socket
import uuid

import pytest

from api_errors import status_and_code
from cluster import Cluster
from harness import Broker
from proxy import (
    CP_TOKEN,
    Proxy,
    TenantClient,
    key_hash,
    new_key,
    provision_body,
    proxy_settings,
    start_proxies,
    start_proxy,
)
from waiting import wait_until

ITEM = {"queue": "orders", "payload": 1}
NO_ID = "00000000-0000-7000-8000-000000000000"
SLUGS = (f"tenant-{number}" for number in itertools.count())
LOGIN = {"QUEEN_PROXY_JWT_SECRET": "a session secret of at least 32 bytes"}


@pytest.fixture(scope="module")
def proxy(tmp_path_factory):
    broker = Broker(tmp_path_factory.mktemp("control") / "data")
    try:
        yield start_proxy(broker, QUEEN_CELL_ID="eu-1", **LOGIN)
    finally:
        broker.close()


@pytest.fixture
def slug():
    return next(SLUGS)


def push_result(client: TenantClient) -> int | str:
    """201, or the error code."""
    response = client.post("/api/v1/push", {"items": [ITEM]})
    return response.status_code if response.ok else response.json()["code"]


def logs_in(proxy: Proxy, email: str, password: str) -> bool:
    response = proxy.session.post(proxy.url("/auth/login"), json={"email": email, "password": password})
    assert response.status_code in (200, 401), response.text
    return response.ok


def set_status(proxy: Proxy, slug: str, status: str):
    return proxy.cp("PUT", f"/tenants/{slug}/status", {"status": status})


# ---- the token ----


@pytest.mark.parametrize("token", [None, "wrong", CP_TOKEN[:-1], CP_TOKEN + "x"])
def test_a_wrong_token_changes_nothing(proxy, slug, token):
    for path in ("/api/cp/tenants", "/api/cp/unknown"):
        response = proxy.session.post(proxy.url(path), json={"slug": slug}, headers={"x-queen-cp-token": token})
        assert status_and_code(response) == (401, "unauthorized")
    assert proxy.cp("POST", "/tenants", {"slug": slug}).status_code == 201


def test_the_token_is_checked_before_the_body_arrives(proxy):
    with socket.create_connection(("127.0.0.1", proxy.port), timeout=20) as client:
        client.sendall(b"POST /api/cp/tenants HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1000\r\n\r\n")
        assert client.recv(12) == b"HTTP/1.1 401"


def test_unknown_routes_and_large_bodies_are_refused(proxy):
    assert status_and_code(proxy.cp("GET", "/tenants")) == (404, "not_found")
    assert proxy.cp("POST", "/tenants", b" " * (1 << 20)).status_code == 400
    assert proxy.cp("POST", "/tenants", b" " * ((1 << 20) + 1)).status_code == 413


def test_changes_and_refusals_are_audited_without_secrets(proxy, slug):
    made = proxy.cp_ok(
        "POST", "/bootstrap", {"tenant_slug": slug, "admin_email": f"a@{slug}", "password": "never in a log"}
    )
    proxy.cp_ok("GET", f"/clusters/{slug}")
    proxy.cp("GET", f"/clusters/{slug}-missing")
    proxy.cp_ok("DELETE", f"/keys/{made['key_id']}")
    log = wait_until(
        proxy.broker.log, lambda text: re.search(rf"actor=control-plane .*/keys/{made['key_id']}.* status=200", text)
    )
    assert re.search(rf"audit: directory_changed .*tenant/{made['tenant_id']}", log)
    assert re.findall(rf"/api/cp/clusters/{slug}(?:-missing)?\b.* status=(\d+)", log) == ["404"]
    assert not any(secret in log for secret in (CP_TOKEN, made["api_key"], "never in a log"))


# ---- provisioning ----


def test_bootstrap_returns_its_key_once(proxy, slug):
    body = {"tenant_slug": slug, "admin_email": f"Ada@{slug}.example", "password": "first password"}
    made = proxy.cp_ok("POST", "/bootstrap", body)
    assert re.fullmatch(r"qk_live_[\w-]{43}", made["api_key"])
    assert push_result(TenantClient(proxy, slug, made["api_key"])) == 201
    assert proxy.cp_ok("GET", f"/clusters/{slug}")["plan_code"] == "free"
    assert proxy.cp_ok("POST", "/bootstrap", {**body, "password": "second password"}) == {**made, "api_key": None}
    assert logs_in(proxy, f"ada@{slug}.example", "first password")

    proxy.cp_ok("DELETE", f"/keys/{made['key_id']}")
    again = proxy.cp_ok("POST", "/bootstrap", body)
    assert push_result(TenantClient(proxy, slug, again["api_key"])) == 201


def test_a_password_can_be_reset(proxy, slug):
    email = f"admin@{slug}.example"
    user_id = proxy.provision(slug, password="forgotten password").ids["user_id"]
    assert status_and_code(proxy.cp("PUT", f"/users/{email}/password", {"password": "short"})) == (400, "invalid")
    assert status_and_code(proxy.cp("PUT", f"/users/x{email}/password", {"password": "new password"})) == (
        404,
        "user_unknown",
    )
    assert proxy.cp_ok("PUT", f"/users/{email}/password", {"password": "new password"}) == {
        "ok": True,
        "user_id": user_id,
    }
    assert logs_in(proxy, email, "new password")
    assert not logs_in(proxy, email, "forgotten password")


def test_a_deleted_user_cannot_log_in_and_the_email_is_free(proxy, slug):
    email = f"admin@{slug}.example"
    client = proxy.provision(slug, password="the first password")
    other = provision_body(f"{slug}-2", new_key(), email=email)
    assert status_and_code(proxy.cp("POST", "/provision", other)) == (409, "conflict")
    assert proxy.cp_ok("DELETE", f"/users/{email}") == {"ok": True, "existed": True}
    assert proxy.cp_ok("DELETE", f"/users/{email}") == {"ok": True, "existed": False}
    assert not logs_in(proxy, email, "the first password")
    assert push_result(client) == 201
    assert proxy.cp_ok("POST", "/provision", other)["created"]["user"]


def test_provision_can_be_repeated_and_changes_the_plan(proxy, slug):
    body = provision_body(slug, new_key(), tenant_name="Acme", overrides={"max_queues": 3})
    first = proxy.cp_ok("POST", "/provision", body)
    assert first["created"] == dict.fromkeys(["tenant", "cluster", "user", "key"], True)
    assert first["user_id"] == body["user_id"]
    assert first["plan_code"] == "pro"
    assert first["overrides"] == {"max_queues": 3}
    repeated = {**first, "created": dict.fromkeys(first["created"], False)}
    assert proxy.cp_ok("POST", "/provision", body) == repeated
    assert proxy.cp_ok("POST", "/provision", {**body, "plan": "dev", "overrides": None}) == {
        **repeated,
        "plan_code": "dev",
    }

    cluster = proxy.cp_ok("GET", f"/clusters/{slug}")
    assert cluster == {
        "id": first["cluster_id"],
        "slug": slug,
        "tenant_id": first["tenant_id"],
        "tenant_slug": slug,
        "tenant_name": "Acme",
        "broker_tenant_uuid": first["broker_tenant_uuid"],
        "plan_code": "dev",
        "status": "active",
        "tenant_status": "active",
        "overrides": {"max_queues": 3},
        "created_at": cluster["created_at"],
        "limits": {
            "max_req_per_sec": 10,
            "req_burst": 50,
            "max_msgs_per_sec": 40,
            "msgs_burst": 200,
            "max_queues": 3,
            "max_partitions_per_queue": 16,
            "max_parked_pops": 150,
            "max_payload_bytes": 512 << 10,
            "max_batch_items": 2000,
            "max_retained_bytes": 3 << 30,
            "max_retention_seconds": 14 * 86400,
            "monthly_msgs_quota": None,
        },
    }
    assert cluster in proxy.cp_ok("GET", "/clusters", plan="dev")["clusters"]
    assert cluster not in proxy.cp_ok("GET", "/clusters", plan="pro")["clusters"]


@pytest.mark.parametrize(
    "field,value",
    [
        ("tenant_slug", "Upper"),
        ("tenant_slug", None),
        ("cluster_slug", "-a"),
        ("cluster_slug", "a" * 64),
        ("plan", "gold"),
        ("user_id", "7"),
        ("email", "nobody"),
        ("email", "a b@c"),
        ("role", "owner"),
        ("key_name", ""),
        ("key_name", "k" * 257),
        ("key_hash", "z" * 64),
        ("scopes", []),
        ("scopes", ["write"]),
        ("scopes", "read"),
        ("overrides", [1]),
        ("password", "short"),
        ("misspelled", 1),
    ],
)
def test_an_invalid_field_is_named_and_nothing_is_created(proxy, slug, field, value):
    response = proxy.cp("POST", "/provision", provision_body(slug, new_key(), **{field: value}))
    assert status_and_code(response) == (400, "invalid")
    assert field in response.json()["error"]
    assert set_status(proxy, slug, "active").status_code == 404


@pytest.mark.parametrize("body", [b"", b"[]", b"{", b'{"slug":"\xff"}', b"[" * 10_000])
def test_a_body_must_be_a_json_object(proxy, body):
    assert status_and_code(proxy.cp("POST", "/tenants", body)) == (400, "invalid")


@pytest.mark.parametrize("fields", [["cluster_slug"], ["email"], ["user_id"], ["email", "user_id"], ["key_hash"]])
def test_nothing_of_another_tenant_can_be_claimed(proxy, slug, fields):
    theirs = provision_body(next(SLUGS), new_key())
    proxy.cp_ok("POST", "/provision", theirs)
    response = proxy.cp(
        "POST", "/provision", provision_body(slug, new_key(), **{field: theirs[field] for field in fields})
    )
    assert status_and_code(response) == (409, "conflict")
    assert set_status(proxy, slug, "active").status_code == 404


def test_a_user_made_by_a_cluster_admin_is_taken_over_only_with_a_new_password(proxy, slug):
    proxy.provision(slug, password="the admin's password")
    console, email = Proxy(proxy.broker), f"ceo@{slug}.example"
    assert logs_in(console, f"admin@{slug}.example", "the admin's password")
    headers = {"Host": f"{slug}.queen.test", "Authorization": "Bearer " + console.session.cookies["queen_session"]}
    added = console.session.post(
        console.url("/api/console/members"),
        headers=headers,
        json={"email": email, "role": "viewer", "password": "known to the admin"},
    )
    assert added.ok, added.text
    body = {"tenant_slug": slug, "cluster_slug": f"{slug}-other", "admin_email": email}
    assert status_and_code(proxy.cp("POST", "/bootstrap", body)) == (409, "conflict")
    proxy.cp_ok("POST", "/bootstrap", {**body, "password": "known to nobody else"})
    assert logs_in(proxy, email, "known to nobody else")


def test_tenants_and_clusters_can_be_created_separately(proxy, slug):
    tenant = proxy.cp("POST", "/tenants", {"slug": slug, "name": "Acme"})
    assert tenant.status_code == 201
    assert status_and_code(proxy.cp("POST", "/tenants", {"slug": slug})) == (409, "conflict")
    body = {"tenant_slug": slug, "slug": f"{slug}-eu", "cell_id": "eu-1"}
    assert status_and_code(proxy.cp("POST", "/clusters", {**body, "cell_id": "us-1"})) == (400, "invalid")
    first, again = proxy.cp("POST", "/clusters", body), proxy.cp("POST", "/clusters", body)
    assert first.status_code == 201
    assert again.status_code == 200
    assert again.json() == first.json()
    assert first.json().keys() == {"id", "tenant_id", "broker_tenant_uuid", "slug"}
    assert first.json()["tenant_id"] == tenant.json()["id"]
    assert status_and_code(proxy.cp("POST", "/clusters", {**body, "tenant_slug": next(SLUGS)})) == (409, "conflict")


def test_a_key_works_until_it_is_revoked(proxy, slug):
    key, ids = new_key(), proxy.provision(slug).ids
    body = {"cluster_id": ids["cluster_id"], "name": "ci", "key_hash": key_hash(key).upper(), "scopes": ["produce"]}
    first, again = proxy.cp("POST", "/keys", body), proxy.cp("POST", "/keys", body)
    assert first.status_code == 201
    assert again.status_code == 200
    assert again.json() == first.json()
    assert status_and_code(proxy.cp("POST", "/keys", {**body, "cluster_id": NO_ID})) == (404, "cluster_unknown")
    assert push_result(TenantClient(proxy, slug, key)) == 201
    assert [proxy.cp_ok("DELETE", f"/keys/{first.json()['id']}")["already_revoked"] for _ in range(2)] == [False, True]
    assert status_and_code(proxy.cp("POST", "/keys", body)) == (409, "conflict")
    assert push_result(TenantClient(proxy, slug, key)) == "unauthorized"
    assert status_and_code(proxy.cp("DELETE", f"/keys/{NO_ID}")) == (404, "key_unknown")


# ---- clusters ----


@pytest.mark.parametrize(
    "method,path,body",
    [
        ("GET", "%ff", None),
        ("GET", "none/queues", None),
        ("GET", "none/keys", None),
        ("POST", "none/configure", {}),
        ("PUT", f"{NO_ID}/overrides", {}),
        ("PUT", f"{NO_ID}/status", {"status": "active"}),
        ("GET", f"{NO_ID}/usage", None),
    ],
)
def test_an_unknown_cluster_is_404(proxy, method, path, body):
    assert status_and_code(proxy.cp(method, f"/clusters/{path}", body)) == (404, "cluster_unknown")


def test_overrides_replace_single_limits(proxy, slug):
    client = proxy.provision(slug, overrides={"max_queues": 3})
    path = f"/clusters/{client.ids['cluster_id']}/overrides"

    def limits() -> tuple:
        found = proxy.cp_ok("GET", f"/clusters/{slug}")["limits"]
        return found["max_queues"], found["max_payload_bytes"], found["max_parked_pops"]

    assert proxy.cp_ok("PUT", path, {"max_payload_bytes": 2, "max_parked_pops": None}) == {"ok": True}
    assert client.post("/api/v1/push", {"items": [{**ITEM, "payload": 100}]}).status_code == 413
    for body in (
        b"",
        b"7",
        {"max_queue": 1},
        {"max_queues": -1},
        {"max_queues": 1.5},
        {"max_queues": "1"},
        {"req_burst": 0},
    ):
        assert status_and_code(proxy.cp("PUT", path, body)) == (400, "invalid")
    assert limits() == (200, 2, None)
    proxy.cp_ok("PUT", path, b"null")
    assert limits() == (200, 1 << 20, 1000)


def test_the_worse_status_applies(proxy, slug):
    client = proxy.provision(slug)
    path = f"/clusters/{client.ids['cluster_id']}/status"
    for tenant, cluster, expected in [
        ("grace", "active", "push_blocked"),
        ("active", "push_blocked", "push_blocked"),
        ("suspended", "push_blocked", "cluster_suspended"),
        ("grace", "suspended", "cluster_suspended"),
        ("deleting", "deleting", "cluster_suspended"),
        ("active", "active", 201),
    ]:
        assert set_status(proxy, slug, tenant).json() == {
            "ok": True,
            "tenant_id": client.ids["tenant_id"],
            "clusters": [
                {"id": client.ids["cluster_id"], "slug": slug, "broker_tenant_uuid": client.ids["broker_tenant_uuid"]}
            ],
        }
        proxy.cp_ok("PUT", path, {"status": cluster})
        assert push_result(client) == expected
    assert status_and_code(set_status(proxy, slug, "push_blocked")) == (400, "invalid")
    assert status_and_code(proxy.cp("PUT", path, {"status": "grace"})) == (400, "invalid")


def test_queues_are_configured_and_listed_in_the_clusters_own_tenant(proxy, slug):
    client, other = proxy.provision(slug), proxy.provision(next(SLUGS))
    proxy.cp_ok("POST", f"/clusters/{slug}/configure", {"queue": "invoices", "options": {"leaseTime": 7}})
    assert proxy.cp("POST", f"/clusters/{slug}/configure", b"{").status_code == 400
    for listing in (proxy.cp_ok("GET", f"/clusters/{slug}/queues"), client.get("/api/v1/resources/queues").json()):
        assert [queue["name"] for queue in listing["queues"]] == ["invoices"]
    assert proxy.cp_ok("GET", f"/clusters/{other.slug}/queues")["queues"] == []
    assert proxy.broker.get("/api/v1/resources/queues").json()["queues"] == []


def test_usage_and_activity_are_reported(proxy, slug):
    client, idle = proxy.provision(slug), proxy.provision(next(SLUGS))
    client.push([ITEM, ITEM])
    (minute,) = proxy.cp_ok("GET", f"/clusters/{client.ids['cluster_id']}/usage")["minutes"]
    assert minute["op"] == "push"
    assert minute["reqs"] == 1
    assert minute["msgs"] == 2
    assert minute["bytes_in"] > 0
    assert minute["bytes_out"] > 0
    active, unused, missing = proxy.cp_ok("POST", "/activity", {"slugs": [slug, idle.slug, "none"]})["clusters"]
    assert active["last_active_minute"] == minute["minute"]
    assert active["first_push_at"]
    assert active["last_key_use_at"]
    assert unused["exists"] is True
    assert unused["last_active_minute"] is None
    assert unused["first_push_at"] is None
    assert unused["last_key_use_at"] is None
    assert missing == {**dict.fromkeys(active), "slug": "none", "exists": False}
    assert status_and_code(proxy.cp("POST", "/activity", {"slugs": ["a"] * 257})) == (400, "invalid")


# ---- removal ----


def test_a_tenant_is_purged_and_deleted_in_order(proxy, slug):
    client, neighbour = proxy.provision(slug), proxy.provision(next(SLUGS))
    for one in (client, neighbour):
        one.push([ITEM])
    cluster = {"slug": slug, "broker_tenant_uuid": client.ids["broker_tenant_uuid"]}
    assert status_and_code(proxy.cp("POST", f"/tenants/{slug}/purge")) == (409, "not_deleting")
    assert status_and_code(proxy.cp("DELETE", f"/tenants/{slug}")) == (409, "not_deleting")
    set_status(proxy, slug, "deleting")
    assert status_and_code(proxy.cp("DELETE", f"/tenants/{slug}")) == (409, "not_purged")

    assert proxy.cp_ok("POST", f"/tenants/{slug}/purge") == {
        "existed": True,
        "done": False,
        "clusters": [{**cluster, "done": False, "partitions_deleted": 1}],
    }
    assert status_and_code(set_status(proxy, slug, "active")) == (409, "deleting")
    proxy.purge(slug)
    assert proxy.cp_ok("DELETE", f"/tenants/{slug}") == {
        "existed": True,
        "clusters": [{**cluster, "cluster_id": client.ids["cluster_id"]}],
    }
    assert proxy.cp_ok("DELETE", f"/tenants/{slug}") == {"existed": False, "clusters": []}
    assert proxy.cp_ok("POST", f"/tenants/{slug}/purge") == {"existed": False, "done": True, "clusters": []}
    assert len(neighbour.pop("orders")["messages"]) == 1


def test_nothing_is_added_to_a_tenant_that_is_being_deleted(proxy, slug):
    ids = proxy.provision(slug).ids
    set_status(proxy, slug, "deleting")
    for method, path, body in [
        ("POST", "/provision", provision_body(slug, new_key(), user_id=ids["user_id"])),
        ("POST", "/bootstrap", {"tenant_slug": slug, "admin_email": f"b@{slug}"}),
        ("POST", "/clusters", {"tenant_slug": slug, "slug": f"{slug}-eu"}),
        (
            "POST",
            "/keys",
            {"cluster_id": ids["cluster_id"], "name": "k", "key_hash": key_hash(new_key()), "scopes": ["read"]},
        ),
        ("POST", f"/clusters/{slug}/configure", {"queue": "q"}),
        ("GET", f"/clusters/{slug}/queues", None),
    ]:
        assert status_and_code(proxy.cp(method, path, body)) == (409, "deleting"), path


def test_a_reused_slug_inherits_nothing_from_a_large_tenant_deleted_by_force(proxy, slug):
    old = proxy.provision(slug)
    old.push([ITEM])
    last = [old.with_new_key() for _ in range(210)][-1]  # more rows than one step removes
    assert status_and_code(proxy.cp("DELETE", f"/tenants/{slug}", force="yes")) == (400, "invalid")
    assert proxy.cp_ok("DELETE", f"/tenants/{slug}", force="true")["existed"]
    new = proxy.provision(slug)
    assert not {new.ids[name] for name in ("tenant_id", "cluster_id", "broker_tenant_uuid")} & set(
        map(str, old.ids.values())
    )
    assert new.get("/api/v1/resources/queues").json()["queues"] == []
    for gone in (old, last):
        assert push_result(gone) == "unauthorized"
        assert status_and_code(proxy.cp("DELETE", f"/keys/{gone.ids['key_id']}")) == (404, "key_unknown")


def test_shared_data_is_never_purged_or_configured(make_broker):
    proxy = start_proxy(make_broker(), QUEEN_PROXY_TENANT_HEADER="false")
    proxy.provision("acme").push([ITEM])
    set_status(proxy, "acme", "deleting")
    for method, path in [
        ("GET", "/clusters/acme/queues"),
        ("POST", "/clusters/acme/configure"),
        ("POST", "/tenants/acme/purge"),
        ("DELETE", "/tenants/acme"),
    ]:
        assert status_and_code(proxy.cp(method, path)) == (409, "system_tenant")
    assert proxy.cp_ok("DELETE", "/tenants/acme", force="true")["existed"]
    assert len(proxy.broker.pop("orders")["messages"]) == 1


@pytest.mark.on_disk  # the volume must be at least 1% full
def test_a_tenant_can_be_removed_when_the_disk_is_full(make_broker):
    proxy = start_proxy(make_broker(QUEEN_RAFT_DISK_HIGH_PCT="1", QUEEN_RAFT_DISK_LOW_PCT="1"))
    assert push_result(proxy.provision("acme")) == "storage_full"
    proxy.purge("acme")
    assert proxy.cp_ok("DELETE", "/tenants/acme")["existed"]


# ---- startup and restarts ----


def test_changes_survive_a_kill_and_bootstrap_does_not_undo_them(make_broker):
    key = new_key()
    proxy = start_proxy(
        make_broker(),
        QUEEN_PROXY_BOOTSTRAP_TENANT="first",
        QUEEN_PROXY_BOOTSTRAP_API_KEY=key,
        QUEEN_PROXY_BOOTSTRAP_PASSWORD="initial password",
        **LOGIN,
    )
    first, acme = TenantClient(proxy, "first", key), proxy.provision("acme", overrides={"max_queues": 3})
    assert push_result(first) == 201
    assert logs_in(proxy, "admin@localhost", "initial password")
    proxy.cp_ok("PUT", "/users/admin@localhost/password", {"password": "changed password"})
    key_id = proxy.cp_ok("POST", "/bootstrap", {"tenant_slug": "first", "admin_email": "admin@localhost"})["key_id"]
    proxy.cp_ok("DELETE", f"/keys/{key_id}")
    clusters = proxy.cp_ok("GET", "/clusters")["clusters"]
    assert [(cluster["slug"], cluster["plan_code"]) for cluster in clusters] == [("acme", "pro"), ("first", "dev")]

    proxy.broker.kill9()
    proxy.broker.start()
    assert proxy.wait_ready().cp_ok("GET", "/clusters")["clusters"] == clusters
    assert push_result(acme.through(proxy)) == 201
    assert push_result(first.through(proxy)) == "unauthorized"
    assert logs_in(proxy, "admin@localhost", "changed password")


def test_without_a_token_there_is_only_the_bootstrap_tenant(make_broker):
    key = new_key()
    settings = proxy_settings(
        QUEEN_PROXY_CP_TOKEN=" ", QUEEN_PROXY_BOOTSTRAP_TENANT="first", QUEEN_PROXY_BOOTSTRAP_API_KEY=key
    )
    proxy = Proxy(make_broker(**settings).start())
    wait_until(lambda: push_result(TenantClient(proxy, "first", key)) == 201)
    for token in (None, "", CP_TOKEN):
        assert proxy.session.get(proxy.url("/api/cp/clusters"), headers={"x-queen-cp-token": token}).status_code == 404


@pytest.mark.parametrize(
    "name,value", [("TENANT", "Acme"), ("PLAN", "gold"), ("EMAIL", "ada"), ("API_KEY", "secret"), ("PASSWORD", "short")]
)
def test_an_invalid_bootstrap_setting_stops_the_start(make_broker, name, value):
    broker = make_broker(
        **proxy_settings(**{"QUEEN_PROXY_BOOTSTRAP_TENANT": "acme", f"QUEEN_PROXY_BOOTSTRAP_{name}": value})
    )
    assert broker.spawn().wait_exit() == 1
    assert f"QUEEN_PROXY_BOOTSTRAP_{name} must" in broker.log()


# ---- three nodes ----


@pytest.fixture
def nodes(work):
    cluster = Cluster(work / "cluster")
    yield cluster
    cluster.close()
    assert not cluster.crashes(), cluster.log_tails()


def repeated(proxy: Proxy, method: str, path: str, body=None):
    """Repeats a call that an election has interrupted."""
    return wait_until(lambda: proxy.cp(method, path, body), lambda response: response.status_code != 503)


def test_a_new_key_works_on_every_node_without_waiting_for_a_poll(nodes):
    proxies = start_proxies(nodes, QUEEN_PROXY_INVAL_POLL_MS="10000", QUEEN_PROXY_BOOTSTRAP_TENANT="first")
    for proxy in proxies:
        client = proxy.provision(next(SLUGS))
        assert [push_result(client.through(other)) for other in proxies] == [201] * 3
    assert sum(node.log().count("plan/free") for node in nodes) <= 1  # no node wrote the plans again

    def claim(proxy: Proxy) -> int:
        return repeated(proxy, "POST", "/clusters", {"tenant_slug": str(uuid.uuid4()), "slug": "contested"}).status_code

    with concurrent.futures.ThreadPoolExecutor(3) as pool:
        assert sorted(pool.map(claim, proxies)) == [201, 409, 409]


def test_a_revocation_reaches_every_node_and_outlasts_the_leader(nodes):
    proxies = start_proxies(nodes)
    client = proxies[0].provision("acme")
    revoked = client.with_new_key()
    assert [push_result(revoked.through(proxy)) for proxy in proxies] == [201] * 3
    proxies[0].cp_ok("DELETE", f"/keys/{revoked.ids['key_id']}")
    for proxy in proxies:
        wait_until(lambda: push_result(revoked.through(proxy)) == "unauthorized")

    leader = nodes.leader()
    leader.kill9()
    one, other = (proxy for proxy in proxies if proxy.broker is not leader)
    assert repeated(one, "PUT", "/tenants/acme/status", {"status": "deleting"}).ok
    wait_until(lambda: repeated(other, "POST", "/tenants/acme/purge").json()["done"])
    assert repeated(one, "DELETE", "/tenants/acme").ok
    leader.start()
    wait_until(lambda: push_result(client.through(Proxy(leader))) == "unauthorized")


def test_a_node_that_was_paused_during_a_purge_stores_nothing_for_the_tenant(nodes):
    proxies = start_proxies(nodes)
    client = proxies[0].provision("acme")
    paused = next(proxy for proxy in proxies if proxy.broker is not nodes.leader())
    other = next(proxy for proxy in proxies if proxy is not paused)
    wait_until(lambda: push_result(client.through(paused)) == 201)
    paused.broker.pause()
    assert repeated(other, "PUT", "/tenants/acme/status", {"status": "deleting"}).ok
    wait_until(lambda: repeated(other, "POST", "/tenants/acme/purge").json()["done"])
    assert repeated(other, "DELETE", "/tenants/acme").ok
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        waiting = pool.submit(push_result, client.through(paused))
        paused.broker.resume()
        assert waiting.result() in ("unauthorized", "unavailable")
