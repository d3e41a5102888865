"""How the dashboard is served, how people sign in, and what each role is offered."""

import contextlib
import re
import shutil

import pytest
from playwright.sync_api import expect

import shop
from harness import TENANT, Broker
from login import PASSWORD, SESSION_SECRET
from proxy import TenantClient, start_proxy
from requirements import require
from tokens import HMAC_SETTINGS, call, token
from waiting import wait_until

pytestmark = pytest.mark.xdist_group("dashboard")

OPERATOR = token(role="admin", tenant="*", sub="ada")


@pytest.fixture(scope="module")
def proxy(tmp_path_factory):
    """The broker's own port requires tokens."""
    broker = Broker(
        tmp_path_factory.mktemp("access") / "data", **HMAC_SETTINGS, JWT_TENANT_CLAIM="tenant", JWT_SKIP_PATHS="/health"
    )
    with contextlib.closing(broker):
        running = start_proxy(
            broker,
            QUEEN_PROXY_JWT_SECRET=SESSION_SECRET,
            QUEEN_PROXY_OPERATOR_ENABLED="true",
            QUEEN_PROXY_OPERATORS="admin@ops.example",
        )
        assert call(broker, OPERATOR, "POST", "/api/v1/push", json={"items": [{"queue": "orders", "payload": 1}]}).ok
        yield running


@pytest.fixture(scope="module")
def acme(proxy):
    tenant = proxy.provision("acme", password=PASSWORD)
    shop.push_orders(tenant, "invoices", 5)
    return tenant


def test_the_files_are_public_and_the_same_on_both_ports(proxy):
    for url in (proxy.url, proxy.broker.url):
        page = proxy.session.get(url("/"))
        policy = page.headers["Content-Security-Policy"]
        assert page.status_code == 200
        assert page.headers["Cache-Control"] == "no-store"
        assert "default-src 'none'" in policy
        assert "frame-ancestors 'none'" in policy
        assert "unsafe" not in policy
        assets = re.findall(r'"\.(/assets/[^"]+)"', page.text)
        assert len(assets) == 3
        for path in assets:
            compressed, plain = (
                proxy.session.get(url(path), headers={"Accept-Encoding": coding}) for coding in ("br, gzip", "gzip;q=0")
            )
            assert compressed.headers["Content-Encoding"] == "gzip"
            assert plain.headers.get("Content-Encoding") is None
            assert compressed.content == plain.content
            assert "immutable" in plain.headers["Cache-Control"]
        assert proxy.session.head(url("/")).status_code == 200
        for path in ("/api/v1/nothing", "/assets/nothing.js"):
            missing = (
                call(proxy.broker, OPERATOR, path=path) if url == proxy.broker.url else proxy.session.get(url(path))
            )
            assert missing.status_code == 404
            assert missing.headers["Content-Type"] == "application/json"


def test_access_describes_each_credential(proxy, acme):
    def can(response) -> set[str]:
        return {name for name, allowed in response.json()["can"].items() if allowed}

    def on_broker(credential):
        return call(proxy.broker, credential, path="/auth/access")

    assert can(on_broker(None)) == can(proxy.session.get(proxy.url("/auth/access"))) == set()
    assert can(on_broker(token(role="read-only", tenant="*"))) == {"read", "readNodes"}
    assert can(on_broker(token(role="read-write", tenant=TENANT))) == {"read", "push", "configure", "writeState"}
    assert can(acme.with_new_key(["read", "produce"]).get("/auth/access")) == {"read", "push", "writeState"}
    assert (
        on_broker("a.b.c").status_code
        == TenantClient(proxy, "acme", "qk_unknown").get("/auth/access").status_code
        == 401
    )


def test_a_token_signs_in_for_one_tab_and_gets_only_what_its_role_allows(visit, proxy):
    tab = visit(proxy.broker.url("/")).open("queues", queue="orders")
    assert tab.accessibility_findings() == []
    expect(tab.sign_in(Token=token(role="admin", tenant="*", exp=1)).main.get_by_role("alert")).to_contain_text(
        "expired"
    )
    tab.expected_fault = "status of 401"

    expect(tab.sign_in(Token=token(role="read-only", tenant=TENANT)).card("Throughput")).to_be_visible()
    for hidden in (
        *map(tab.button, ("Push", "Pause", "Purge", "Delete queue")),
        tab.page.get_by_role("link", name="Cluster"),
    ):
        expect(hidden).to_have_count(0)
    tab.button("Sign out").click()

    expect(tab.sign_in(Token=OPERATOR).button("Delete queue")).to_be_visible()
    tab.button("Dark").click()
    tab.page.reload()
    expect(tab.button("Push")).to_be_visible()
    expect(tab.page.locator("html")).to_have_css("color-scheme", "dark")
    assert OPERATOR not in str(tab.context.storage_state())


def test_the_api_reference_is_scrolled_and_searched_and_sends_a_request_with_the_token_of_the_session(visit, proxy):
    tab = visit(proxy.broker.url("/")).open("api").sign_in(Token=OPERATOR)
    operations = tab.main.locator(".opblock-summary-control")
    expect(operations.first).to_contain_text("/api/v1/push")
    paths = call(proxy.broker, OPERATOR, path="/openapi.json").json()["paths"]
    *_, last = {
        operation["tags"][0]: operation["summary"] for methods in paths.values() for operation in methods.values()
    }.values()
    # Only the rows on the screen exist.
    wait_until(
        lambda: tab.page.evaluate("void scrollBy(0, 1e5)") or last in operations.last.text_content(), interval=0.2
    )
    expect(tab.fill(Search_operations="xyzzy").main).to_contain_text("No operation matches")
    tab.fill(Search_operations="GET popqueue")
    expect(operations).to_have_count(1)
    assert tab.accessibility_findings() == tab.cut_off_on_a_phone() == []

    operations.click()
    expect(tab.row("x-queen-access")).to_contain_text("read-write")
    expect(tab.row("subscriptionMode")).to_contain_text("Where a new consumer group starts")

    tab.fill(Search_operations="post v1/push")
    expect(operations).to_contain_text("Store messages")
    operations.click()
    tab.main.get_by_role("tab", name="Schema").first.click()
    expect(tab.main).to_contain_text("Created by its first push.")
    tab.button("Try it out").click()
    tab.button("Execute").click()
    expect(tab.main.locator(".live-responses-table")).to_contain_text('"status": "queued"')
    expect(tab.main).not_to_contain_text(OPERATOR)
    expect(tab.open("queues").row("orders")).to_be_visible()


def test_a_tenant_signs_in_with_a_password_and_manages_its_keys(visit, proxy, acme):
    url = f"http://acme.queen.test:{proxy.port}/"
    tab = visit(url).open("queues").sign_in(Email="admin@acme.example", Password=PASSWORD)
    expect(tab.row("invoices")).to_be_visible()
    expect(tab.row("orders")).to_have_count(0)
    expect(tab.open("tenants").main).to_contain_text("No bucket is configured")
    assert tab.accessibility_findings() == []
    tab.button("Create key").click()
    tab.dialog.get_by_label("Name").fill("reports")
    tab.dialog.get_by_label("Grants").fill('[{"queue": "inv*", "ops": ["read"]}]')
    tab.confirm("Create key", "Created the key reports")
    key = tab.dialog.locator("pre").text_content()
    tab.button("Done").click()
    expect(tab.row("reports")).to_contain_text("inv*")

    reader = visit(url).open("queues")
    reader.button("API key").click()
    expect(reader.sign_in(API_key=key).row("invoices")).to_be_visible()
    expect(reader.button("Create queue")).to_have_count(0)

    tab.button("Revoke", tab.row("reports")).click()
    tab.confirm("Revoke", "Revoked")
    expect(reader.main.get_by_role("alert")).to_contain_text("Your session has ended")
    reader.expected_fault = "status of 401"
    tab.button("Sign out").click()
    expect(tab.button("Sign in")).to_be_visible()
    assert tab.context.cookies() == []


def test_an_operator_sees_the_nodes_and_switches_between_clusters(visit, proxy, acme):
    proxy.provision("ops", password=PASSWORD)
    tab = visit(proxy.url("/")).open("cluster").sign_in(Email="admin@ops.example", Password=PASSWORD)
    expect(tab.row("Node 1")).to_contain_text("leader")
    for slug, text in (("ops", "No queues yet"), ("acme", "invoices")):
        tab.open("tenants")
        if not tab.row(slug).filter(has_text="Selected").count():
            tab.button(f"Select {slug}").click()
        expect(tab.main).to_contain_text(f"of the cluster {slug}")
        expect(tab.open("queues").main).to_contain_text(text)


@pytest.mark.on_disk
def test_a_full_disk_and_a_lost_connection_show_up(visit, make_broker):
    broker = make_broker(QUEEN_RAFT_DISK_HIGH_PCT="1", QUEEN_RAFT_DISK_LOW_PCT="1").start()
    volume = shutil.disk_usage(broker.directory)
    require(volume.used > 0.01 * volume.total, "a temporary directory on a volume that is 1% full")
    tab = visit(broker.url("/")).open("groups")
    expect(tab.main.get_by_role("alert")).to_contain_text("Node 1 rejects pushes: its disk is full")
    broker.kill9()
    expect(tab.main).to_contain_text("This is out of date: The node did not respond.")
    tab.expected_fault = "net::ERR_"
