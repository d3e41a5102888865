"""Password login and sessions on the proxy: docs/reference/console.md."""

import concurrent.futures
import contextlib
import socket
import uuid

import jwt
import pytest
import requests
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from api_errors import status_and_code
from cluster import Cluster
from harness import Broker
from login import PASSWORD, SESSION_SECRET, cookie_of, log_in, post_login, with_headers
from proxy import start_proxies, start_proxy
from waiting import wait_until

pytestmark = pytest.mark.xdist_group("login")

# The backoff outlasts the tests, and X-Forwarded-For lets a test fail from an address of its own.
SETTINGS = {
    "QUEEN_PROXY_JWT_SECRET": SESSION_SECRET,
    "QUEEN_PROXY_JWT_AUD": "queen.test",
    "QUEEN_EDGE_TRUSTED_PROXIES": "127.0.0.1",
    "QUEEN_LOGIN_BACKOFF_BASE_MS": "900000",
    "QUEEN_LOGIN_FREE_FAILURES_ACCOUNT": "3",
}


@pytest.fixture(scope="module")
def proxy(tmp_path_factory):
    with contextlib.closing(Broker(tmp_path_factory.mktemp("login") / "data")) as broker:
        yield start_proxy(broker, **SETTINGS)


@pytest.fixture
def tenant(proxy):
    return proxy.provision(f"t{uuid.uuid4().hex}", password=PASSWORD)


@pytest.fixture
def email(tenant):
    return f"admin@{tenant.slug}.example"


def me(client) -> int:
    return client.request("GET", "/auth/me").status_code


def with_token(tenant, token: str):
    return with_headers(tenant, Authorization=f"Bearer {token}")


def short_token(user):
    return with_token(user, user.request("GET", "/auth/session-token").json()["token"])


def test_a_login_sets_a_cookie_that_identifies_the_user_and_opens_the_data_plane(tenant, email):
    response = post_login(tenant, email.upper())
    assert response.headers["Set-Cookie"].split("; ")[1:] == ["Path=/", "Max-Age=86400", "HttpOnly", "SameSite=Lax"]
    user = with_headers(tenant, Cookie=cookie_of(response))

    identity = user.request("GET", "/auth/me").json()
    standalone = tenant.proxy.broker.session.get(tenant.proxy.broker.url("/auth/me")).json()
    assert identity.keys() == standalone.keys()
    assert identity["clusters"][0].keys() == standalone["clusters"][0].keys()
    assert identity["email"] == email
    assert identity["role"] == "admin"
    assert identity["is_operator"] is False
    assert identity["acting_cluster"] == {"id": tenant.ids["cluster_id"], "slug": tenant.slug}
    assert [cluster["slug"] for cluster in identity["clusters"]] == [tenant.slug]
    assert user.request("POST", "/api/v1/push", {"items": [{"queue": "q", "payload": 1}]}).status_code == 201
    assert me(with_headers(tenant)) == me(tenant) == 401


def test_an_unknown_email_and_a_user_without_a_password_look_like_a_wrong_password(proxy, tenant, email):
    proxy.provision("no-password")
    responses = [
        post_login(tenant, one, "wrong password") for one in (email, "nobody@example.com", "admin@no-password.example")
    ]
    assert {(one.status_code, one.text, tuple(one.headers)) for one in responses} == {
        (401, responses[0].text, tuple(responses[0].headers))
    }
    assert "Set-Cookie" not in responses[0].headers
    assert f"actor=user:{email} address=127.0.0.1 method=POST path=/auth/login status=401" in proxy.broker.log()
    assert "wrong password" not in proxy.broker.log()


@pytest.mark.parametrize(
    "body, status",
    [
        (b"", 400),
        (b"[]", 400),
        (b'{"email":1,"password":"x"}', 400),
        (b"email=%ff&password=%00", 400),
        (b'{"email":"a@b.example","password":"%s"}' % (b"x" * 257), 400),
        (b"x" * 9000, 413),
    ],
    ids=["empty", "array", "number", "binary-form", "long-password", "large"],
)
def test_a_malformed_login_is_rejected(proxy, body, status):
    headers = {"Content-Type": "application/x-www-form-urlencoded"}
    assert requests.post(proxy.url("/auth/login"), data=body, headers=headers, timeout=60).status_code == status


def test_parallel_guesses_from_many_addresses_get_only_the_free_failures(tenant, email):
    with concurrent.futures.ThreadPoolExecutor(8) as pool:
        responses = pool.map(
            lambda i: post_login(tenant, email, "wrong password", **{"X-Forwarded-For": f"192.0.2.{i}"}), range(8)
        )
    assert sorted(one.status_code for one in responses) == [401] * 3 + [429] * 5
    blocked = post_login(tenant, email)
    assert status_and_code(blocked) == (429, "rate_limited")
    assert int(blocked.headers["Retry-After"]) > 0


def test_guesses_at_many_accounts_block_only_their_network(tenant, email):
    for i in range(10):
        assert post_login(tenant, f"user{i}@example.com", **{"X-Forwarded-For": f"2001:db8::{i}"}).status_code == 401
    assert post_login(tenant, email, **{"X-Forwarded-For": "2001:db8::ffff"}).status_code == 429
    assert post_login(tenant, email, **{"X-Forwarded-For": "2001:db8:1::1"}).status_code == 200


def test_the_login_page_is_the_dashboard_and_other_sites_cannot_log_in(tenant, email):
    assert requests.get(tenant.url("/auth/login"), allow_redirects=False, timeout=60).headers["Location"] == "/"
    assert post_login(tenant, email, **{"Sec-Fetch-Site": "cross-site"}).status_code == 403


def test_the_cookie_does_not_work_for_a_navigation_or_another_site(tenant):
    user = log_in(tenant)

    def pop(site, mode):
        return user.request(
            "GET", "/api/v1/pop/queue/q", headers={"Sec-Fetch-Site": site, "Sec-Fetch-Mode": mode}
        ).status_code

    assert pop("same-origin", "cors") == 204
    assert pop("none", "navigate") == pop("same-origin", "navigate") == 401
    assert pop("cross-site", "no-cors") == pop("same-site", "cors") == 403
    assert (
        with_headers(tenant, Cookie=f"queen_session={tenant.key}").request("GET", "/api/v1/pop/queue/q").status_code
        == 401
    )


def test_only_an_unchanged_token_is_accepted(tenant):
    token = log_in(tenant).session.headers["Cookie"].removeprefix("queen_session=")
    claims = jwt.decode(token, SESSION_SECRET, ["HS256"], audience="queen.test", issuer="queen-proxy")
    assert claims["exp"] - claims["iat"] == 86400
    assert me(with_token(tenant, jwt.encode(claims, SESSION_SECRET))) == 200

    changes = [
        {"exp": claims["iat"] - 5},
        {"exp": "never"},
        {"aud": "other"},
        {"iss": "other"},
        {"sub": str(uuid.uuid4())},
        {"session_exp": 2**63 - 1},
        {"stamp": ""},
    ]
    forged = [jwt.encode(claims | change, SESSION_SECRET) for change in changes]
    forged += [
        jwt.encode({k: v for k, v in claims.items() if k != name}, SESSION_SECRET) for name in claims.keys() - {"iat"}
    ]
    forged += [
        jwt.encode(claims, None, "none"),
        jwt.encode(claims, SESSION_SECRET + "x"),
        token.rpartition(".")[0] + ".",
        "..",
        "a.b.c",
    ]
    assert [me(with_token(tenant, one)) for one in forged] == [401] * len(forged)


def test_logout_ends_the_session_and_its_tokens_but_not_other_sessions(tenant):
    user, other = log_in(tenant), log_in(tenant)
    bearer = short_token(user)
    assert me(bearer) == 200
    assert status_and_code(bearer.request("GET", "/auth/session-token")) == (403, "forbidden")

    assert "Max-Age=0" in user.request("POST", "/auth/logout").headers["Set-Cookie"]
    assert me(user) == 401
    assert me(bearer) == 401
    assert me(other) == 200
    assert bearer.request("GET", "/api/v1/resources/queues").status_code == 401
    assert user.request("POST", "/auth/logout").json() == {"ok": True}


def test_a_password_change_needs_the_old_password_and_ends_older_sessions(tenant, email):
    user, other = log_in(tenant), log_in(tenant)

    def change(current, new):
        return user.request("POST", "/auth/password", {"current_password": current, "new_password": new})

    assert status_and_code(change("wrong password", "a new password")) == (403, "forbidden")
    assert status_and_code(change(PASSWORD, "short")) == (400, "invalid")
    renewed = with_headers(tenant, Cookie=cookie_of(change(PASSWORD, "a new password")))
    assert me(user) == 401
    assert me(other) == 401
    assert me(renewed) == 200
    assert post_login(tenant, email).status_code == 401
    assert post_login(tenant, email, "a new password").status_code == 200


def test_the_session_of_a_deleted_user_ends(proxy, tenant):
    user = log_in(tenant)
    proxy.cp_ok("DELETE", f"/tenants/{tenant.slug}", force="true")
    assert me(user) == 401


@pytest.mark.parametrize("path", ["/auth/password", "/api/console/keys", "/api/console/members"])
def test_a_request_without_a_session_is_rejected_before_its_body(proxy, path):
    with socket.create_connection(("127.0.0.1", proxy.port), timeout=60) as connection:
        connection.sendall(
            f"POST {path} HTTP/1.1\r\nHost: a\r\nContent-Length: 100\r\nExpect: 100-continue\r\n\r\n".encode()
        )
        assert connection.makefile("rb").readline().startswith(b"HTTP/1.1 401")


def test_without_a_signing_key_login_names_the_setting(make_broker):
    tenant = start_proxy(make_broker()).provision("acme", password=PASSWORD)
    response = post_login(tenant, "admin@acme.example")
    assert status_and_code(response) == (503, "login_disabled")
    assert "QUEEN_PROXY_JWT_SECRET" in response.text
    assert tenant.request("GET", "/.well-known/jwks.json").json() == {"keys": []}


def test_ed25519_sessions_verify_with_the_published_key_and_survive_a_restart(make_broker):
    pem = Ed25519PrivateKey.generate().private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
    proxy = start_proxy(
        make_broker(), QUEEN_PROXY_JWT_ED25519_PEM=pem.decode(), QUEEN_PROXY_PUBLIC_URL="https://queen.test"
    )
    tenant = proxy.provision("acme", password=PASSWORD)
    response = post_login(tenant, "admin@acme.example")
    assert response.headers["Set-Cookie"].endswith("; Secure")
    token = cookie_of(response).removeprefix("queen_session=")
    keys = jwt.PyJWKSet.from_dict(tenant.request("GET", "/.well-known/jwks.json").json())
    claims = jwt.decode(token, keys[jwt.get_unverified_header(token)["kid"]].key, ["EdDSA"], audience="queen.test")
    assert me(with_token(tenant, jwt.encode(claims, Ed25519PrivateKey.generate(), "EdDSA"))) == 401
    ended = log_in(tenant)
    ended.request("POST", "/auth/logout")

    proxy.broker.kill9()
    proxy.broker.start()
    proxy.wait_ready()
    assert me(with_token(tenant, token)) == 200
    assert me(with_headers(tenant, Cookie=ended.session.headers["Cookie"])) == 401


def test_a_session_works_and_ends_on_every_node(work):
    with contextlib.closing(Cluster(work)) as cluster:
        proxies = start_proxies(cluster, **SETTINGS)
        tenant = proxies[0].provision("acme", password=PASSWORD)
        cookie = log_in(tenant.through(proxies[1])).session.headers["Cookie"]
        users = [with_headers(tenant.through(proxy), Cookie=cookie) for proxy in proxies]
        bearers = [short_token(user) for user in users]
        assert [me(client) for client in users + bearers] == [200] * 6
        assert users[2].request("POST", "/auth/logout").status_code == 200
        wait_until(lambda: [me(client) for client in users + bearers], lambda statuses: statuses == [401] * 6)
