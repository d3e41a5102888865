"""The console routes of the proxy, and its operators: docs/reference/console.md."""

import concurrent.futures
import contextlib
import json
import socket
import uuid

import pytest

from api_errors import status_and_code
from harness import Broker
from login import PASSWORD, SESSION_SECRET, log_in, post_login, with_headers
from proxy import TenantClient, key_hash, start_proxy

pytestmark = pytest.mark.xdist_group("console")

KEYS, MEMBERS = "/api/console/keys", "/api/console/members"
MEMBER_ROUTES = [("GET", "/api/console/overview"), ("GET", "/api/console/usage")]
ADMIN_ROUTES = [
    ("GET", KEYS),
    ("POST", KEYS),
    ("DELETE", KEYS + "/id"),
    ("GET", MEMBERS),
    ("POST", MEMBERS),
    ("DELETE", MEMBERS),
]
OPERATORS = {"QUEEN_PROXY_OPERATOR_ENABLED": "true", "QUEEN_PROXY_OPERATORS": "Admin@ops.example, future@ops.example"}


@pytest.fixture(scope="module")
def proxy(tmp_path_factory):
    with contextlib.closing(Broker(tmp_path_factory.mktemp("console") / "data")) as broker:
        yield start_proxy(broker, QUEEN_PROXY_JWT_SECRET=SESSION_SECRET, **OPERATORS)


@pytest.fixture
def tenant(proxy):
    return proxy.provision(new_slug(), password=PASSWORD)


@pytest.fixture
def admin(tenant):
    return log_in(tenant)


def new_slug() -> str:
    return f"t{uuid.uuid4().hex}"


def set_member(admin, email: str, role: str = "viewer", **fields):
    return admin.request("POST", MEMBERS, {"email": email, "role": role, **fields})


def new_member(admin, role: str):
    """Returns the email and the session of a user who is created in the console."""
    email = f"{new_slug()}@example.com"
    assert set_member(admin, email, role, password=PASSWORD).json()["created"] is True
    return email, log_in(admin, email)


def roles(admin) -> dict[str, str]:
    return {member["email"]: member["role"] for member in admin.request("GET", MEMBERS).json()}


def statuses(client, routes) -> set[int]:
    return {client.request(method, path).status_code for method, path in routes}


def test_routes_need_a_session_with_the_right_role(proxy, tenant, admin):
    stranger = log_in(proxy.provision(new_slug(), password=PASSWORD))
    stranger.session.headers["x-queen-act-cluster"] = tenant.slug
    assert statuses(with_headers(tenant), MEMBER_ROUTES + ADMIN_ROUTES) == {401}
    assert statuses(tenant, MEMBER_ROUTES + ADMIN_ROUTES) == statuses(stranger, MEMBER_ROUTES + ADMIN_ROUTES) == {403}
    email, member = new_member(admin, "viewer")
    for role in ("viewer", "consumer", "producer"):
        assert set_member(admin, email, role).json()["role"] == role
        assert statuses(member, MEMBER_ROUTES) == {200}
        assert statuses(member, ADMIN_ROUTES) == {403}


def test_overview_and_usage_show_the_plan_and_the_traffic(proxy, tenant, admin):
    proxy.cp_ok("PUT", f"/clusters/{tenant.ids['cluster_id']}/overrides", {"max_queues": 7})
    tenant.push([{"queue": "q", "payload": n} for n in range(3)])

    overview = admin.request("GET", "/api/console/overview").json()
    assert overview["slug"] == tenant.slug
    assert overview["status"] == "active"
    assert overview["role"] == "admin"
    assert overview["push_block"] is None
    assert overview["plan"] == {"code": "pro", "monthly_msgs_quota": None}
    assert overview["limits"]["max_queues"] == 7
    assert overview["storage"]["max_retained_bytes"] == 20 << 30
    assert overview["usage"]["msgs"] == 3
    assert overview["features"]["streams"] is True
    usage = admin.request("GET", "/api/console/usage?hours=1").json()
    assert [(row["op"], row["reqs"], row["msgs"]) for row in usage] == [("push", 1, 3)]
    assert statuses(
        admin, [("GET", f"/api/console/usage?hours={hours}") for hours in ("0", "169", "1x", "", "9" * 30)]
    ) == {400}


def test_a_key_is_shown_once_and_works_until_it_is_revoked(proxy, tenant, admin):
    assert status_and_code(admin.request("POST", KEYS, {"name": "reader", "scopes": []})) == (400, "invalid")
    created = admin.request("POST", KEYS, {"name": "reader", "scopes": ["read"]}).json()
    reader = TenantClient(proxy, tenant.slug, created["key"])
    assert reader.request("GET", "/api/v1/resources/queues").status_code == 200
    assert reader.request("POST", "/api/v1/push", {"items": []}).status_code == 403

    assert admin.request("DELETE", f"{KEYS}/{created['id']}").json() == {"ok": True, "already_revoked": False}
    assert reader.request("GET", "/api/v1/resources/queues").status_code == 401
    listing = admin.request("GET", KEYS)
    (listed,) = [key for key in listing.json() if key["id"] == created["id"]]
    assert listed["scopes"] == ["read"]
    assert listed["last_used_at"]
    assert listed["revoked_at"]
    log = proxy.broker.log()
    assert not any(secret in listing.text + log for secret in (created["key"], key_hash(created["key"])))
    assert f"key_created actor=user:admin@{tenant.slug}.example cluster={tenant.slug} key={created['id']}" in log


def test_the_key_of_another_cluster_cannot_be_revoked(proxy, admin):
    other = proxy.provision(new_slug())
    assert status_and_code(admin.request("DELETE", f"{KEYS}/{other.ids['key_id']}")) == (404, "key_unknown")
    assert other.request("GET", "/api/v1/resources/queues").status_code == 200


def test_at_the_limit_a_new_key_replaces_a_revoked_one(tenant, admin):
    def create():
        return admin.request("POST", KEYS, {"name": "k", "scopes": ["read"]}).status_code

    assert [create() for _ in range(100)] == [201] * 99 + [409]
    admin.request("DELETE", f"{KEYS}/{tenant.ids['key_id']}")
    assert [create(), create()] == [201, 409]
    assert [key["revoked_at"] for key in admin.request("GET", KEYS).json()] == [None] * 100


def test_members_are_limited(proxy, tenant, admin):
    others = [f"user{n}@{tenant.slug}.example" for n in range(100)]
    for email in others:
        proxy.provision(tenant.slug, cluster_slug=tenant.slug + "-b", email=email)
    assert [set_member(admin, email).status_code for email in others] == [200] * 99 + [409]
    assert set_member(admin, others[0], "admin").status_code == 200


def test_an_admin_creates_resets_and_removes_a_user(tenant, admin):
    assert (
        status_and_code(set_member(admin, "new@example.com"))
        == status_and_code(set_member(admin, "new@example.com", password="short"))
        == (400, "invalid")
    )
    email, member = new_member(admin, "producer")
    assert roles(admin) == {f"admin@{tenant.slug}.example": "admin", email: "producer"}

    assert set_member(admin, email, "producer", password="another password").json()["created"] is False
    assert member.request("GET", "/auth/me").status_code == 401
    member = log_in(tenant, email, "another password")

    assert admin.request("DELETE", MEMBERS, {"email": email}).status_code == 200
    assert (
        member.request("GET", "/auth/me").status_code
        == post_login(tenant, email, "another password").status_code
        == 401
    )
    assert status_and_code(admin.request("DELETE", MEMBERS, {"email": email})) == (404, "not_found")


def test_the_last_admin_stays_even_if_two_leave_at_once(tenant, admin):
    first = f"admin@{tenant.slug}.example"
    assert (
        status_and_code(admin.request("DELETE", MEMBERS, {"email": first}))
        == status_and_code(set_member(admin, first))
        == (409, "last_admin")
    )
    second, other = new_member(admin, "admin")
    with concurrent.futures.ThreadPoolExecutor(2) as pool:
        responses = pool.map(set_member, (admin, other), (first, second))
    assert sorted(one.status_code for one in responses) == [200, 409]


def test_an_admin_who_is_demoted_while_sending_a_body_changes_nothing(proxy, tenant, admin):
    email, other = new_member(admin, "admin")
    body = json.dumps({"email": email, "role": "admin"})
    with (
        socket.create_connection(("127.0.0.1", proxy.port), timeout=60) as connection,
        connection.makefile("rb") as lines,
    ):
        connection.sendall(
            f"POST {MEMBERS} HTTP/1.1\r\nHost: {tenant.slug}\r\nCookie: {other.session.headers['Cookie']}\r\n"
            f"Content-Length: {len(body)}\r\nExpect: 100-continue\r\n\r\n".encode()
        )
        assert lines.readline().startswith(b"HTTP/1.1 100")
        assert lines.readline() == b"\r\n"
        set_member(admin, email, "viewer")
        connection.sendall(body.encode())
        assert lines.readline().startswith(b"HTTP/1.1 403")
    assert roles(admin)[email] == "viewer"


def test_an_admin_cannot_take_over_a_user_who_has_other_access(proxy, tenant, admin):
    foreign = f"admin@{proxy.provision(new_slug()).slug}.example"
    assert (
        status_and_code(set_member(admin, foreign))
        == status_and_code(set_member(admin, foreign, password="taken over"))
        == (409, "conflict")
    )

    colleague = f"colleague@{tenant.slug}.example"
    sibling = proxy.provision(tenant.slug, cluster_slug=tenant.slug + "-b", email=colleague, password=PASSWORD)
    assert set_member(admin, colleague, password="taken over").status_code == 403
    assert set_member(admin, colleague).status_code == 200
    assert set_member(admin, colleague, password="taken over").status_code == 403
    assert admin.request("DELETE", MEMBERS, {"email": colleague}).status_code == 200

    # This admin knows the password, so the user must not gain access to the sibling cluster.
    prepared, _ = new_member(admin, "viewer")
    sibling_admin = log_in(sibling, colleague)
    assert (
        status_and_code(set_member(sibling_admin, prepared))
        == status_and_code(set_member(sibling_admin, prepared, password="taken over"))
        == (409, "conflict")
    )


def test_a_cluster_that_is_being_deleted_cannot_be_changed(proxy, tenant, admin):
    proxy.cp_ok("PUT", f"/tenants/{tenant.slug}/status", {"status": "deleting"})
    assert status_and_code(admin.request("POST", KEYS, {"name": "k", "scopes": ["read"]})) == (409, "deleting")


def test_an_operator_is_an_admin_of_every_cluster(proxy, tenant, admin):
    proxy.provision("ops", password=PASSWORD)
    operator = log_in(tenant, "admin@ops.example")
    identity = operator.request("GET", "/auth/me").json()
    assert identity["operator_live"]
    assert {"ops", tenant.slug} <= {cluster["slug"] for cluster in identity["clusters"]}
    assert statuses(operator, [("GET", KEYS), ("GET", "/api/v1/status")]) == {200}
    assert status_and_code(admin.request("GET", "/api/v1/status")) == (404, "route_blocked")
    assert status_and_code(set_member(admin, "future@ops.example", password=PASSWORD)) == (409, "conflict")


def test_a_user_created_by_an_admin_does_not_become_an_operator_when_listed_later(make_broker):
    proxy = start_proxy(make_broker(), QUEEN_PROXY_JWT_SECRET=SESSION_SECRET)
    tenant = proxy.provision("acme", password=PASSWORD)
    assert set_member(log_in(tenant), "future@ops.example", password=PASSWORD).status_code == 200
    proxy.broker.kill9()
    proxy.broker.start(**OPERATORS)
    proxy.wait_ready()
    identity = log_in(tenant, "future@ops.example").request("GET", "/auth/me").json()
    assert identity["operator_enabled"] is True
    assert identity["operator_live"] is False
