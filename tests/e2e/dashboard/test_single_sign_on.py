"""Single sign-on against the npm package oidc-provider, on both listeners of three nodes behind a balancer."""

import contextlib
import json
import os
import pathlib
import re
import subprocess
import time
import types
import urllib.parse

import jwt
import pytest
from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient
from playwright.sync_api import expect

from cluster import Cluster
from harness import QUEENCTL, ROOT, new_session
from kafka_support import kafka_env
from login import PASSWORD, SESSION_SECRET
from ports import free_port
from proxy import Proxy, new_key, provision_body, start_proxies, start_proxy
from requirements import require
from test_kafka_login import logged_in
from tokens import HMAC_SETTINGS, call, private_key, token
from waiting import DEADLINE_SECONDS, wait_until

pytestmark = pytest.mark.xdist_group("dashboard")

SERVICE = token(role="admin", sub="ada")
MESSAGES = {"items": [{"queue": queue, "payload": 1} for queue in ("orders", "salaries")]}


class Provider:
    """The tests know its key, so they can also sign what it would never issue."""

    def __init__(self, directory: pathlib.Path, dashboards=()):
        self.issuer, self.directory = f"http://127.0.0.1:{free_port()}", directory
        key = jwt.get_algorithm_by_name("RS256").to_jwk(private_key("RS256", "one"), as_dict=True)
        del key["key_ops"]
        self.config = {
            "issuer": self.issuer,
            "key": {**key, "kid": "one"},
            "dashboards": dashboards,
            "balancers": {},
            "groups": {},
        }
        self.settings = {
            "JWT_ENABLED": "true",
            "QUEEN_OIDC_ISSUER": self.issuer,
            "QUEEN_OIDC_CLIENT_ID": "queen",
            "QUEEN_OIDC_ROLES": "platform=admin,support=read-only",
            "QUEEN_PROXY_DEFAULT_CLUSTER": "acme",
            "QUEEN_PROXY_OIDC_ROLES": "platform=acme/admin,support=acme/viewer,sre=operator",
        }
        self.set_groups(ada=["platform"])

    def set_groups(self, **groups: list[str]) -> None:
        self.config["groups"].update(groups)
        (self.directory / "provider.json").write_text(json.dumps(self.config))

    @contextlib.contextmanager
    def running(self):
        modules, log = ROOT / ".toolchain/oidc-provider/node_modules", self.directory / "provider.log"
        require(modules.exists(), "oidc-provider (scripts/setup test)")
        command = [
            "node",
            pathlib.Path(__file__).parent / "oidc-provider/provider.cjs",
            self.directory / "provider.json",
        ]
        with (
            log.open("w") as output,
            subprocess.Popen(
                command, stdout=output, stderr=output, env={**os.environ, "NODE_PATH": str(modules)}
            ) as process,
        ):
            try:
                wait_until(log.read_text, lambda text: "listening" in text)
                yield self
            finally:
                process.kill()

    def token(self, algorithm: str = "RS256", **changes) -> str:
        claims = {
            "iss": self.issuer,
            "aud": "queen",
            "sub": "ada",
            "exp": time.time() + 600,
            "groups": ["platform"],
            **changes,
        }
        return token(algorithm, **{name: value for name, value in claims.items() if value is not None})


def balancer():
    port = free_port()
    return types.SimpleNamespace(port=port, session=new_session(), url=lambda path: f"http://127.0.0.1:{port}{path}")


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    directory, plain, proxy = tmp_path_factory.mktemp("sso"), balancer(), balancer()
    provider = Provider(directory, [plain.url("/"), proxy.url("/")])
    with contextlib.closing(Cluster(directory, 3)) as nodes:
        proxies = start_proxies(
            nodes,
            **provider.settings | HMAC_SETTINGS,
            QUEEN_PROXY_JWT_SECRET=SESSION_SECRET,
            QUEEN_PROXY_OPERATOR_ENABLED="true",
        )
        provider.config["balancers"] = {
            plain.port: [node.port for node in nodes],
            proxy.port: [one.port for one in proxies],
        }
        provider.set_groups()
        with provider.running():
            plain.admin, proxy.admin = SERVICE, proxies[0].provision("acme", password=PASSWORD).key
            proxies[0].provision("other")
            for server in (plain, proxy):
                assert call(server, server.admin, "POST", "/api/v1/push", json=MESSAGES).ok
            yield types.SimpleNamespace(provider=provider, nodes=nodes, plain=plain, proxy=proxy)


@pytest.fixture(params=["plain", "proxy"])
def server(request, site):
    return getattr(site, request.param)


@pytest.fixture
def tab(visit, site, server):
    opened = visit(server.url("/"))
    # Stands in for the provider's web font.
    opened.context.route(re.compile("^https:"), lambda route: route.fulfill(content_type="text/css"))
    yield opened
    opened.faults[:] = [
        fault
        for fault in opened.faults
        if site.provider.issuer not in fault and "request to https://fonts." not in fault
    ]


def approve(page, person: str) -> None:
    page.locator("[name=login]").fill(person)
    page.locator("[name=password]").fill("any")
    page.get_by_role("button", name="Sign-in").click()
    page.get_by_role("button", name="Continue").click()


def queues_of(server, credential: str) -> set[str]:
    return {queue["name"] for queue in call(server, credential).json()["queues"]}


@pytest.mark.full
def test_a_person_signs_in_and_has_the_role_of_their_current_groups(site, tab):
    site.provider.set_groups(grace=["support", "platform"])
    assert tab.open("queues", queue="orders").accessibility_findings() == []
    tab.button("Single sign-on").click()
    approve(tab.page, "grace")
    expect(tab.button("Delete queue")).to_be_visible()
    assert tab.page.url == tab.url + "#/queues?queue=orders"
    for node in site.nodes:
        wait_until(node.log, lambda log: re.search(f"signed_in.*token:{site.provider.issuer}#grace.*admin", log))

    site.provider.set_groups(grace=["support"])
    with tab.page.expect_response(f"{site.provider.issuer}/token"):
        tab.page.clock.set_system_time(time.time() + 500)  # the token is renewed after 450 s
        tab.open("groups")
    tab.page.reload()
    expect(tab.open("queues", queue="orders").card("Throughput")).to_be_visible()
    expect(tab.button("Delete queue")).to_have_count(0)

    tab.button("Sign out").click()
    expect(tab.button("Single sign-on")).to_be_visible()
    assert not any(tab.page.evaluate("Object.values(sessionStorage)"))
    site.provider.set_groups(grace=[])
    tab.button("Single sign-on").click()
    expect(tab.main.get_by_role("alert")).to_contain_text("no such role")


@pytest.mark.full
def test_a_sign_in_that_was_tampered_with_is_refused(site, tab):
    def begin_with(**changes: str):
        def redirect(route):
            path, query = route.request.url.split("?")
            route.fulfill(
                status=302,
                headers={"Location": f"{path}?{urllib.parse.urlencode(dict(urllib.parse.parse_qsl(query)) | changes)}"},
            )

        tab.page.route(re.compile(r"/auth\?"), redirect, times=1)
        tab.button("Single sign-on").click()

    def begin_with_claims(**changes: str):
        def replace(route):
            response = route.fetch()
            claims = jwt.decode(response.json()["id_token"], options={"verify_signature": False})
            route.fulfill(
                response=response, json={**response.json(), "id_token": site.provider.token(**claims | changes)}
            )

        tab.page.route(f"{site.provider.issuer}/token", replace, times=1)
        tab.button("Single sign-on").click()

    def expect_refusal(reason: str):
        expect(tab.main.get_by_role("alert")).to_contain_text(re.compile(f"Single sign-on failed: .*{reason}"))
        assert not any(tab.page.evaluate("Object.values(sessionStorage)"))

    tab.open()
    begin_with(state="another")
    with tab.page.expect_request(re.compile(r"\?code=")) as unused:
        approve(tab.page, "ada")
    expect_refusal('"state"')
    tab.page.goto(unused.value.url)  # as a link with an attacker's valid code would
    expect_refusal("not started in this tab")
    begin_with(nonce="another")
    expect_refusal('"nonce"')
    begin_with(code_challenge="A" * 43)
    expect_refusal("grant request is invalid")
    begin_with_claims(iss="https://another.example")
    expect_refusal('"iss"')
    begin_with_claims(aud="another")
    expect_refusal('"aud"')
    begin_with(redirect_uri="http://attacker.test/")
    expect(tab.page.locator("body")).to_contain_text("redirect_uri did not match")

    tab.page.goto(tab.url + "?redirect_uri=http://attacker.test/#//attacker.test/")
    begin_with_claims()
    expect(tab.button("Sign out")).to_be_visible()
    assert tab.page.url == tab.url + "#//attacker.test/"


def test_a_node_accepts_only_what_the_provider_has_issued_to_its_client(site, server):
    signed = site.provider.token
    for valid in (signed(), signed(groups="support"), signed(aud=["queen", "another"], azp="queen"), server.admin):
        assert call(server, valid).status_code == 200
    for wrong in (
        {"iss": "https://another.example"},
        {"iss": None},
        {"aud": "another"},
        {"aud": None},
        {"aud": ["queen", "another"]},
        {"azp": "another"},
        {"exp": None},
        {"exp": 1},
        {"sub": None},
        {"sub": "a" * 250},
        {"grants": [{"queue": "orders"}]},
        {"algorithm": "HS256"},
        {"algorithm": "EdDSA"},
    ):
        assert call(server, signed(role="admin", **wrong)).status_code == 401, wrong
    assert call(server, signed().rsplit(".", 1)[0] + "." + signed(sub="eve").rsplit(".", 1)[1]).status_code == 401
    assert call(server, None, headers={"Cookie": f"queen_session={signed()}"}).status_code == 401
    assert (
        call(
            server, signed(groups=["admin"], role="admin", sub="admin@acme.example", email="admin@acme.example")
        ).status_code
        == 403
    )
    assert call(server, signed(groups=["support"]), "POST", "/api/v1/push", json=MESSAGES).status_code == 403


def test_grants_and_rules_restrict_a_person(site, server):
    grants = [{"queue": "orders", "ops": ["read"]}]
    wait_until(lambda: queues_of(server, site.provider.token(sub="bob")) == {"orders", "salaries"})
    assert queues_of(server, site.provider.token(grants=grants)) == {"orders"}
    subject = call(server, site.provider.token(sub="bob"), path="/auth/access").json()["subject"]
    assert subject == f"{site.provider.issuer}#bob"
    assert call(
        server,
        server.admin,
        "PUT",
        "/api/v1/access/rules/" + urllib.parse.quote(subject, safe=""),
        json={"grants": grants},
    ).ok
    wait_until(lambda: queues_of(server, site.provider.token(sub="bob")) == {"orders"})
    assert queues_of(site.plain, token(role="admin", sub="bob")) == {"orders", "salaries"}


def test_a_person_has_only_their_clusters_and_is_no_user_of_the_proxy(site):
    def status(method: str, path: str, body=None, cluster: str = "acme", **claims) -> int:
        return call(
            site.proxy, site.provider.token(**claims), method, path, {"x-queen-act-cluster": cluster}, json=body
        ).status_code

    key = {"name": "reports", "scopes": ["read"]}
    assert (
        status("POST", "/api/console/keys", key)
        == status("POST", "/api/console/keys", key, "other", groups=["sre"])
        == 201
    )
    assert (
        status("POST", "/api/console/keys", key, "other") == status("POST", "/api/console/keys", key, grants=[]) == 403
    )
    assert [status("GET", "/api/v1/raft/members", groups=["sre"], grants=grants) for grants in (None, [])] == [200, 403]
    assert (
        status("GET", "/auth/session-token")
        == status("POST", "/auth/password", {"current_password": PASSWORD, "new_password": PASSWORD})
        == 403
    )
    assert status("POST", "/auth/logout") == 200
    assert not any(f"user/{site.provider.issuer}" in node.log() for node in site.nodes)
    with_password = new_session()
    assert with_password.post(
        site.proxy.url("/auth/login"), json={"email": "admin@acme.example", "password": PASSWORD}
    ).ok
    assert call(site.proxy, with_password.get(site.proxy.url("/auth/session-token")).json()["token"]).ok


def test_a_node_needs_no_other_key_and_finds_a_provider_that_starts_later(make_broker, tmp_path):
    provider = Provider(tmp_path)
    proxy = start_proxy(make_broker(), **provider.settings)
    proxy.provision("acme")
    wait_until(proxy.broker.log, lambda log: "jwks_fetch_failed" in log)
    assert "QUEEN_OIDC_ISSUER" in proxy.broker.get("/health").text
    with provider.running():
        assert call(proxy, provider.token()).ok
        assert call(proxy.broker, provider.token()).ok
    assert call(proxy.broker, SERVICE).status_code == 401


def test_an_id_token_gets_503_on_both_ports_while_the_provider_is_down(make_broker, tmp_path):
    provider = Provider(tmp_path)
    proxy = start_proxy(make_broker(), **provider.settings)
    assert [call(port, provider.token()).status_code for port in (proxy, proxy.broker)] == [503, 503]


def test_a_new_cluster_does_not_inherit_the_roles_of_a_deleted_one(make_broker, tmp_path):
    proxy = start_proxy(make_broker(), **Provider(tmp_path).settings)
    for slug in ("acme", "other"):
        proxy.provision(slug)
        proxy.cp_ok("DELETE", f"/tenants/{slug}", force="true")

    proxy.provision("other")
    refused = proxy.cp("POST", "/provision", provision_body("acme", new_key()))
    assert refused.status_code == 409
    assert "QUEEN_PROXY_OIDC_ROLES" in refused.text

    proxy.broker.terminate()
    proxy.broker.settings["QUEEN_PROXY_OIDC_ROLES"] = "sre=operator"
    Proxy(proxy.broker.start()).wait_ready().provision("acme")


def test_only_a_person_with_a_role_logs_in_to_kafka(make_broker, site):
    settings = {name: value for name, value in site.provider.settings.items() if not name.startswith("QUEEN_PROXY_")}
    broker = make_broker(**kafka_env(**settings)).start()
    assert logged_in(broker, site.provider.token()).produce("orders", [{"value": b"1"}]) == [0]
    with pytest.raises(KafkaException):
        AdminClient(logged_in(broker, site.provider.token(groups=["visitors"])).options).list_topics(timeout=1)
    wait_until(lambda: "the token has no role" in broker.log())


def test_settings_with_which_nobody_could_sign_in_safely_stop_the_boot(make_broker, tmp_path):
    for number, (name, value, text) in enumerate(
        [
            ("QUEEN_OIDC_ISSUER", "http://login.example", "must use https"),
            ("QUEEN_OIDC_ISSUER", "", "needs QUEEN_OIDC_ISSUER"),
            ("QUEEN_OIDC_CLIENT_ID", "", "QUEEN_OIDC_CLIENT_ID"),
            ("QUEEN_OIDC_SCOPES", "groups", "must include openid"),
            ("QUEEN_OIDC_ROLES", "=admin", "GROUP=ROLE"),
            ("QUEEN_OIDC_ROLES", "platform=root", "GROUP=ROLE"),
            ("QUEEN_PROXY_OIDC_ROLES", "platform=admin", "GROUP=ROLE"),
            ("JWT_ENABLED", "false", "needs JWT_ENABLED"),
        ]
    ):
        broker = make_broker(
            f"data{number}", **Provider(tmp_path).settings | {name: value}, QUEEN_PROXY_EMBEDDED="true"
        )
        assert broker.spawn().wait_exit() == 1, broker.log()
        assert text in broker.log(), broker.log()


@pytest.mark.full
def test_queenctl_signs_in_with_the_device_flow(site, server, tab, tmp_path):
    def queenctl(*arguments: str, url: str = server.url("")) -> subprocess.Popen:
        return subprocess.Popen(
            [QUEENCTL, *arguments, "--server", url],
            env={"HOME": str(tmp_path)},
            text=True,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
        )

    def finish(process: subprocess.Popen, status: int = 0) -> str:
        output = process.communicate(timeout=DEADLINE_SECONDS)[0]
        assert process.returncode == status, output
        return output

    def log_in(decision: str) -> subprocess.Popen:
        process = queenctl("login")
        url, code = re.fullmatch(r"Open (\S+) and enter the code (\S+)\n", process.stdout.readline()).groups()
        tab.page.goto(url)
        tab.page.locator("[name=user_code]").fill(code)
        tab.button("Continue").click()
        expect(tab.page.get_by_role("heading")).to_have_text("Confirm Device")
        tab.page.get_by_role("button", name=decision).click()
        return process

    assert "queenctl login" in finish(queenctl("queue", "list"), 3)
    assert "is a redirect URI" in finish(queenctl("login", url=f"http://localhost:{server.port}"), 3)
    approved = log_in("Continue")
    approve(tab.page, "ada")
    assert f"as {site.provider.issuer}#ada" in finish(approved)
    assert "access_denied" in finish(log_in("Abort"), 3)
    [file] = (tmp_path / ".queen/logins").iterdir()
    assert file.stat().st_mode & 0o777 == 0o600
    assert file.parent.stat().st_mode & 0o777 == 0o700
    assert "orders" in finish(queenctl("queue", "list"))
    finish(queenctl("queue", "list", url=f"http://localhost:{server.port}"), 3)  # the same nodes would accept the token

    # The provider accepts each refresh token once.
    file.write_text(
        json.dumps({**json.loads(file.read_text()), "id_token": site.provider.token(exp=1), "renew_at_us": 0})
    )
    assert all("orders" in finish(process) for process in [queenctl("queue", "list") for _ in range(4)])

    renewal = {
        "grant_type": "refresh_token",
        "client_id": "queen",
        "refresh_token": json.loads(file.read_text())["refresh_token"],
    }
    finish(queenctl("logout"))
    assert not file.exists()
    assert server.session.post(f"{site.provider.issuer}/token", data=renewal).json()["error"] == "invalid_grant"
