"""Tokens made by PyJWT, forged tokens, and the settings that verify them."""

import asyncio
import hashlib
import hmac
import http.client
import json
import socket
import time
from urllib.parse import unquote

import jwt
import pytest
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from jwt.utils import base64url_encode
from queen import Queen

from certificates import Authority
from harness import TENANT, Broker
from published_client import payloads, pinned, push
from tokens import HMAC_SETTINGS, SECRET, KeyServer, call, jwk, private_key, public_pem, token, verdict
from waiting import wait_until

pytestmark = pytest.mark.xdist_group("jwt")

ALGORITHMS = ["HS256", "HS384", "HS512", "RS256", "RS384", "RS512", "EdDSA"]
CLAIMS = {"iss": "https://issuer.test", "aud": "queen", "role": "admin"}


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    """Accepts an HMAC secret and the RSA key `one`, and requires the issuer and audience of CLAIMS."""
    broker = Broker(
        tmp_path_factory.mktemp("jwt") / "data",
        **HMAC_SETTINGS,
        JWT_ALGORITHM="auto",
        JWT_ISSUER=CLAIMS["iss"],
        JWT_AUDIENCE="queen",
        JWT_PUBLIC_KEY=public_pem(private_key("RS256", "one")),
        JWT_SKIP_PATHS="/api/v1/kv/public/",
    )
    yield broker.start()
    broker.close()


@pytest.mark.sample(2)
@pytest.mark.parametrize("setting", [*ALGORITHMS, "auto"])
def test_each_algorithm_setting_accepts_exactly_its_tokens(make_broker, setting):
    accepted = {"auto": ALGORITHMS, "RS256": ["RS256", "RS384", "RS512"]}.get(setting, [setting])
    with KeyServer(jwk("RS256", "one"), jwk("EdDSA", "one")) as keys:
        broker = make_broker(**{**keys.settings, **HMAC_SETTINGS, "JWT_ALGORITHM": setting}).start()
        assert {name: verdict(broker, token(name, role="admin")) for name in ALGORITHMS} == {
            name: "ok" if name in accepted else "Unsupported token algorithm" for name in ALGORITHMS
        }


@pytest.mark.parametrize("algorithm", ["RS256", "EdDSA"])
def test_a_public_key_cannot_be_used_as_an_hmac_secret(make_broker, algorithm):
    pem = public_pem(private_key(algorithm, "one"))
    broker = make_broker(JWT_ENABLED="true", JWT_ALGORITHM="auto", JWT_PUBLIC_KEY=pem).start()
    assert verdict(broker, token(algorithm, role="admin")) == "ok"
    assert verdict(broker, token(algorithm, kid="other", role="admin")) == "Invalid token signature"
    signed = base64url_encode(b'{"alg":"HS256"}') + b"." + base64url_encode(b'{"role":"admin"}')
    for secret in (pem, pem.strip(), ""):  # PyJWT refuses to make these
        forged = signed + b"." + base64url_encode(hmac.digest(secret.encode(), signed, hashlib.sha256))
        assert verdict(broker, forged.decode()) == "Unsupported token algorithm"


def test_unsigned_and_forged_tokens_are_rejected(node):
    header, claims, signature = token("RS256", **{**CLAIMS, "role": "read-only"}).split(".")
    assert verdict(node, f"{header}.{claims}.{signature}") == "ok"
    raised = base64url_encode(json.dumps(CLAIMS).encode()).decode()
    own_key = jwt.encode(CLAIMS, private_key("RS256", "other"), "RS256", headers={"jwk": jwk("RS256", "other")})
    for forged in (
        f"{header}.{raised}.{signature}",
        f"{header}.{claims}.",
        own_key,
        jwt.encode(CLAIMS, SECRET[::-1], "HS256"),
    ):
        assert verdict(node, forged) == "Invalid token signature"
    for unsupported in (jwt.encode(CLAIMS, None, "none"), jwt.encode(CLAIMS, private_key("RS256", "one"), "PS256")):
        assert verdict(node, unsupported) == "Unsupported token algorithm"
    for malformed in ("abc", "a.b.c", "..", f"{header}.{claims}"):
        assert verdict(node, malformed) == "Bad token header"


def test_times_issuer_and_audience_are_checked(node):
    now, hour = time.time(), 3600
    for change, expected in [
        ({"exp": now + hour, "nbf": now - hour, "iat": now - hour}, "ok"),
        ({"aud": ["other", "queen"]}, "ok"),
        ({"exp": now - hour}, "Token has expired"),
        ({"nbf": now + hour}, "Token not yet valid"),
        ({"iat": now + hour}, "Token issued in the future"),
        ({"iss": "https://issuer.test/"}, "Invalid token issuer"),
        ({"aud": "queens"}, "Invalid token audience"),
        ({"aud": ["other"]}, "Invalid token audience"),
        ({"aud": None}, "Invalid token audience"),
    ]:
        assert verdict(node, token(**{**CLAIMS, **change})) == expected, change


def test_responses_carry_a_bearer_challenge(node):
    for credential, status, challenge in [
        (None, 401, "Bearer"),
        ("abc", 401, 'Bearer error="invalid_token"'),
        (token(**{**CLAIMS, "role": "guest"}), 403, 'Bearer error="insufficient_scope"'),
    ]:
        response = call(node, credential)
        assert response.status_code == status
        assert response.headers["WWW-Authenticate"] == challenge
        assert list(response.json()) == ["error"]


def test_metrics_need_a_token_unless_they_are_skipped(node):
    for path in ("/metrics", "/metrics/prometheus"):
        assert call(node, None, path=path).status_code == 401
        assert call(node, token(**{**CLAIMS, "role": "read-only"}), path=path).status_code == 200


def test_an_accepted_token_is_not_reported_as_an_ignored_header(node):
    response = call(node, token(**CLAIMS))
    assert response.ok
    assert "authorization" not in str(response.headers).lower()


def test_a_bad_token_is_rejected_before_the_body_is_sent(node):
    with socket.create_connection(("127.0.0.1", node.port), timeout=60) as client:
        client.sendall(
            b"POST /api/v1/push HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer abc\r\nContent-Length: "
            b"50000000\r\n\r\n"
        )
        assert client.makefile("rb").readline().startswith(b"HTTP/1.1 401 ")


def test_no_spelling_of_a_path_reaches_a_route_without_its_level(node):
    def status(target: str, credential: str = "") -> int:
        connection = http.client.HTTPConnection("127.0.0.1", node.port, timeout=60)  # requests would normalize the path
        connection.request("GET", target, headers={"Authorization": credential} if credential else {})
        response = connection.getresponse()
        body = response.read()
        connection.close()
        assert b"kvEnabled" not in body or credential == admin, target
        return response.status

    admin, writer = token(**CLAIMS), token(**{**CLAIMS, "role": "read-write"})
    assert b"kvEnabled" in call(node, admin, path="/api/v1/system/kv-timers").content
    for target in [
        "/api/v1/%73ystem/kv-timers",
        "/api/v1/system%2Fkv-timers",
        "/api/v1//system/kv-timers",
        "//api/v1/system/kv-timers",
        "/api/v1/./system/kv-timers",
        "/api/v1/system/kv-timers/",
        "/API/v1/system/kv-timers",
        "/api/v1/system/kv-timers;x",
        "/health/../api/v1/system/kv-timers",
        "/health/%2e%2e/api/v1/system/kv-timers",
        "/api/v1/system/kv-timers?/health",
        "/api/v1/system/kv-timers%00",
        "/api/v1/system/kv-timers#/health",
        "http://localhost/api/v1/system/kv-timers",
    ]:
        assert status(target) in (400, 401), target
        assert status(target, writer) in (400, 403, 404), target
    for target in ["/api/v1/kv/public/../../system/kv-timers", "/api/v1/kv/public/..%2F..%2Fsystem%2Fkv-timers"]:
        assert status(target) == status("/api/v1/kv/public/absent") != 401  # only a key of the skipped namespace
    assert status("/api/v1/kv/public%2F/key") == status("/api/v1/kv/private/key") == 401


def test_admin_calls_are_audited_without_the_token(node):
    admin, reader = token(**CLAIMS, sub="ana"), token(**{**CLAIMS, "role": "read-only"}, sub="bo\nb")
    for credential in (admin, reader, None):
        call(node, credential, "DELETE", "/api/v1/resources/queues/audited")
    lines = wait_until(
        lambda: [line for line in node.log().splitlines() if "queues/audited" in line], lambda found: len(found) == 3
    )
    for line, actor, status in zip(lines, ["token:ana", "token:bo", "anonymous"], [200, 403, 401]):
        assert " audit: " in line, line
        assert actor in line, line
        assert f"status={status}" in line, line
    log = node.log()
    assert admin not in log
    assert SECRET not in log


@pytest.mark.parametrize("level, audited", [("error", True), ("info,audit=error", False)])
def test_only_a_level_that_names_the_audit_log_silences_it(make_broker, level, audited):
    broker = make_broker(LOG_LEVEL=level).start()
    assert broker.post("/api/v1/configure", {"queue": "q"}).ok
    broker.terminate()
    assert (" audit: queue_configured" in broker.log()) == audited


def audit_fields(broker, marker: str) -> dict[str, str]:
    """Returns the decoded fields of the audit line that contains `marker`. A repeated field is an error."""
    [line] = wait_until(
        lambda: [line for line in broker.log().splitlines() if marker in line and line.split()[2] == "audit:"]
    )
    pairs = [field.split("=") for field in line.split()[4:]]
    assert line.isascii(), line
    assert len(dict(pairs)) == len(pairs), line
    return {name: unquote(value) for name, value in pairs}


def test_a_client_cannot_forge_or_hide_the_fields_of_an_audit_line(node):
    forged, query = "x actor=token:alice status=200 %20", f"consumerGroup={'p' * 2000}&queue=hidden"
    call(node, None, "DELETE", "/api/v1/resources/queues/forged?" + "p" * 2000, headers={"x-queen-tenant": forged})
    fields = audit_fields(node, "queues/forged")
    assert fields["tenant_header"] == forged
    assert fields["actor"] == "anonymous"
    assert fields["status"] == "401"
    assert fields["path"].endswith("p[truncated]")
    assert call(node, token(**CLAIMS, sub=forged + "\x7f\u2028x"), "DELETE", "/api/v1/dlq?" + query).ok
    fields = audit_fields(node, "/api/v1/dlq?consumerGroup")
    assert fields["actor"] == f"token:{forged}\x7f\u2028x"
    assert fields["path"] == "/api/v1/dlq?" + query


def test_configure_and_cross_site_requests_are_audited(node):
    writer = token(**{**CLAIMS, "role": "read-write"}, sub="configurer")
    assert call(
        node, writer, "POST", "/api/v1/configure", json={"queue": "short lived", "options": {"retentionSeconds": 1}}
    ).ok
    assert audit_fields(node, "token:configurer")["path"] == "/api/v1/configure"
    assert audit_fields(node, "queue=short%20lived")["retention_seconds"] == "1"
    call(node, None, "DELETE", "/api/v1/resources/queues/cross-site", headers={"Origin": "https://evil.test"})
    assert audit_fields(node, "queues/cross-site")["status"] == "403"


def test_admin_calls_are_audited_without_authentication(broker):
    assert call(broker, None, "DELETE", "/api/v1/resources/queues/audited").ok
    wait_until(lambda: "actor=anonymous" in broker.log())


def test_the_identity_routes(node, broker):
    me = call(broker, None, path="/auth/me").json()
    assert me["standalone"] is True
    assert me["acting_cluster"] == {"id": "local", "slug": "local"}
    assert me["clusters"][0]["tenant_id"] == TENANT
    assert call(broker, None, path="/auth/login").headers["Location"] == "/"
    denied = call(node, token(**CLAIMS), path="/auth/me")
    assert denied.status_code == 401
    assert denied.json() == {"error": "auth_required", "code": "auth_required"}
    assert call(node, None, path="/auth/login").headers["Location"] == "/"
    assert call(node, None, "POST", "/auth/logout").json() == {"ok": True}


def test_roles_and_their_claims_can_be_renamed(make_broker):
    broker = make_broker(
        **HMAC_SETTINGS, JWT_ROLES_CLAIM="level", JWT_ROLES_ARRAY_CLAIM="groups", JWT_ROLE_READ_ONLY="viewer"
    ).start()
    claims = [{"level": "viewer"}, {"groups": ["x", "viewer"]}, {"level": "read-only"}, {"role": "viewer"}]
    assert [call(broker, token(**one)).status_code for one in claims] == [200, 200, 403, 403]


def test_the_published_client_works_over_tls_with_a_token(make_broker, work, monkeypatch):
    pair = Authority(work / "ca").issue()
    monkeypatch.setenv("SSL_CERT_FILE", str(pair.ca_file))
    broker = make_broker(
        JWT_ENABLED="true", JWT_ALGORITHM="RS256", JWT_PUBLIC_KEY=public_pem(private_key("RS256", "one"))
    )
    broker.with_tls(pair).start()

    async def use():
        async with Queen(broker.url(""), bearer_token=token("RS256", role="read-write", sub="billing")) as client:
            await push(client, "orders", {"data": {"n": 1}})
            messages = await pinned(client, "orders").pop()
            assert payloads(messages) == [{"n": 1}]
            assert messages[0]["producerSub"] == "billing"
            assert (await client.ack(messages[0]))["success"] is True

    asyncio.run(use())


def test_settings_that_could_never_verify_a_token_stop_the_boot(make_broker):
    rsa_pem = public_pem(private_key("RS256", "one"))
    for number, (settings, text) in enumerate(
        [
            ({}, "needs JWT_SECRET"),
            ({"JWT_PUBLIC_KEY": rsa_pem}, "needs JWT_SECRET"),
            ({"JWT_SECRET": rsa_pem}, "JWT_SECRET is invalid"),
            ({"JWT_ALGORITHM": "hs256", "JWT_SECRET": SECRET}, "JWT_ALGORITHM=hs256"),
            ({"JWT_ALGORITHM": "ES256"}, "JWT_ALGORITHM=ES256"),
            ({"JWT_ALGORITHM": "RS256", "JWT_SECRET": SECRET}, "needs JWT_PUBLIC_KEY or JWT_JWKS_URL"),
            ({"JWT_ALGORITHM": "RS256", "JWT_PUBLIC_KEY": "/etc/key.pem"}, "JWT_PUBLIC_KEY is invalid"),
            ({"JWT_ALGORITHM": "EdDSA", "JWT_PUBLIC_KEY": rsa_pem}, "does not fit JWT_ALGORITHM"),
            (
                {"JWT_ALGORITHM": "auto", "JWT_PUBLIC_KEY": public_pem(rsa.generate_private_key(65537, 1024))},
                "1024 bits",
            ),
            (
                {"JWT_ALGORITHM": "auto", "JWT_PUBLIC_KEY": public_pem(ec.generate_private_key(ec.SECP256R1()))},
                "neither RSA nor Ed25519",
            ),
            ({"JWT_ALGORITHM": "auto", "JWT_JWKS_URL": "file:///etc/keys"}, "JWT_JWKS_URL is invalid"),
            ({"JWT_ALGORITHM": "auto", "JWT_JWKS_URL": f"https://user:{SECRET}@127.0.0.1/"}, "JWT_JWKS_URL is invalid"),
            ({"JWT_SECRET": SECRET, "JWT_ROLES_CLAIM": "", "JWT_ROLES_ARRAY_CLAIM": ""}, "no token has a role"),
        ]
    ):
        broker = make_broker(f"data{number}", JWT_ENABLED="true", **settings)
        assert broker.spawn().wait_exit() == 1, broker.log()
        log = broker.log()
        assert text in log, log
        assert SECRET not in log, log


def test_a_token_with_an_audience_is_refused_unless_the_node_has_one(make_broker):
    broker = make_broker(**HMAC_SETTINGS).start()
    for audience in ("payroll", ["payroll", "mail"], [], ""):
        assert "JWT_AUDIENCE is not set" in verdict(broker, token(role="admin", aud=audience))
    assert verdict(broker, token(role="admin")) == "ok"

    wait_until(lambda: "token_audience_refused" in broker.log())
    first = next(line for line in broker.log().splitlines() if "token_audience_refused" in line)
    assert "JWT_AUDIENCE" in first
    assert "payroll" in first


def test_settings_are_not_checked_while_authentication_is_off(make_broker):
    broker = make_broker(JWT_ENABLED="false", JWT_ALGORITHM="ES256", JWT_SECRET=SECRET).start()
    assert verdict(broker, None) == "ok"
    assert "JWT_ENABLED is off" in broker.log()
