"""`queenctl access mint-token`, whose tokens a node with the same settings accepts."""

import json

import jwt
import pytest

from ctl_runner import Ctl
from tokens import HMAC_SETTINGS, SECRET, call, verdict

MINT = ("access", "mint-token", "billing")
TENANT = "01b7c0de-0001-7aaa-8bbb-00000000000a"


def test_a_token_from_the_file_of_the_secret_has_its_role_grants_and_lifetime(make_broker, tmp_path):
    path = tmp_path / "secret"
    path.write_text(SECRET + "\n")
    node = make_broker(JWT_ENABLED="true", JWT_SECRET_FILE=str(path)).start()
    grants = [{"queue": "orders", "ops": ["produce"]}]
    options = ("--role", "write-only", "--ttl", "2d", "--grants", json.dumps(grants), "--secret-file", path)
    token = Ctl(JWT_SECRET="another" * 8)(*MINT, *options).stdout.removesuffix("\n")

    claims = jwt.decode(token, SECRET, ["HS256"])
    assert claims == {
        "sub": "billing",
        "role": "write-only",
        "grants": grants,
        "iat": claims["iat"],
        "exp": claims["iat"] + 2 * 86400,
    }
    pushes = [{"items": [{"queue": queue, "payload": 1}]} for queue in ("orders", "payroll")]
    assert [call(node, token, "POST", "/api/v1/push", json=push).status_code for push in pushes] == [201, 403]


def test_the_secret_can_come_from_stdin():
    done = Ctl()("access", "mint-token", "billing", "--role", "admin", "--secret-file", "-", stdin=SECRET + "\n")
    assert jwt.decode(done.stdout.strip(), SECRET, ["HS256"])["sub"] == "billing"


def test_a_token_follows_the_settings_of_the_node(make_broker):
    settings = HMAC_SETTINGS | {
        "JWT_ALGORITHM": "HS512",
        "JWT_ISSUER": "https://issuer.test",
        "JWT_AUDIENCE": "queen",
        "JWT_ROLES_CLAIM": "",
        "JWT_ROLES_ARRAY_CLAIM": "groups",
        "JWT_ROLE_READ_ONLY": "readers",
        "JWT_TENANT_CLAIM": "tenant",
    }
    token = Ctl(**settings).json(*MINT, "--role", "read-only", "--tenant", TENANT, "-o", "json")["token"]
    assert verdict(make_broker(**settings).start(), token) == "ok"
    assert jwt.decode(token, SECRET, ["HS512"], audience="queen")["tenant"] == TENANT


@pytest.mark.parametrize(
    "settings, options, reason",
    [
        ({}, ("--role", "admin"), "pass --secret-file"),
        ({}, ("--role", "admin", "--secret-file", "/nonexistent"), "cannot read /nonexistent"),
        (HMAC_SETTINGS, ("--role", "root"), "use admin, read-write"),
        (HMAC_SETTINGS, ("--role", "admin", "--ttl", "30"), "--ttl"),
        (HMAC_SETTINGS, ("--role", "admin", "--grants", '[{"queue":"a"}]'), "grants[0].ops"),
        (HMAC_SETTINGS, ("--role", "admin", "--tenant", TENANT), "would not be bound"),
        (HMAC_SETTINGS | {"JWT_TENANT_CLAIM": "tenant"}, ("--role", "admin"), "needs a tenant"),
    ],
)
def test_no_token_is_printed_that_would_not_do_what_was_asked(settings, options, reason):
    done = Ctl(**settings)(*MINT, *options, status=1)
    assert done.stdout == ""
    assert reason in done.stderr
