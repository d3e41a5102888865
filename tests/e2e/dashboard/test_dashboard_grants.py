"""The Access page, and the other pages as a caller with grants sees them. `visit` fails a test in which any
request is refused."""

import contextlib

import pytest
from playwright.sync_api import expect

import shop
from harness import Broker
from login import PASSWORD, SESSION_SECRET
from proxy import start_proxy
from tokens import HMAC_SETTINGS, bearer, call, token

pytestmark = pytest.mark.xdist_group("dashboard")

ADMIN = token(role="admin", sub="ada")
CHANGES = (
    "Push",
    "Pause",
    "Purge",
    "Delete queue",
    "Seek",
    "Delete",
    "Save",
    "Redrive all",
    "Erase",
    "Skip",
    "Create queue",
    "Add rule",
)


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with contextlib.closing(Broker(tmp_path_factory.mktemp("grants") / "data", **HMAC_SETTINGS)) as broker:
        broker.start().session.headers.update(bearer(ADMIN))
        shop.populate(broker)
        shop.push_orders(broker, "payroll", 1)
        yield broker


@pytest.fixture
def tab_of(visit, node):
    """The role admin allows everything, so only grants can hide something."""

    def signed_in(**claims):
        tab = visit(node.url("/")).open("access").sign_in(Token=token(role="admin", **claims))
        expect(tab.button("Sign out")).to_be_visible()
        return tab

    return signed_in


def offered(tab) -> set[str]:
    return {text.strip() for text in tab.main.get_by_role("button").all_text_contents()} & set(CHANGES)


def fill_in(form, op: str, **fields: str) -> None:
    for label, value in fields.items():
        form.get_by_label(label, exact=True).fill(value)
    form.get_by_label(op, exact=True).check()


def test_an_admin_edits_rules_and_asks_what_they_allow(tab_of, node):
    def pop(group: str) -> int:
        return call(
            node, token(role="read-write", sub="billing"), path=f"/api/v1/pop/queue/orders?consumerGroup={group}"
        ).status_code

    tab = tab_of(sub="ada")
    tab.expected_fault = "status of 400"
    tab.button("Add rule").click()
    fill_in(tab.dialog, "consume", Subject="billing", Name="*ord", Group="fulfilment")
    tab.button("Add rule", tab.dialog).click()
    expect(tab.dialog.get_by_role("alert")).to_contain_text("only at its end")
    fill_in(tab.dialog, "read", Name="ord*")
    tab.confirm("Add rule", "Added a rule for billing")
    assert pop("fulfilment") < 300
    assert pop("other") == 403

    check = tab.card("Check access")
    fill_in(check, "consume", Subject="billing", Name="orders", Group="fulfilment")
    tab.button("Check").click()
    expect(check).to_contain_text("consume, read on queue ord*, group fulfilment")
    assert tab.accessibility_findings() == tab.cut_off_on_a_phone() == []

    tab.button("Remove", tab.row("billing")).click()
    tab.confirm("Remove", "Removed a rule of billing")
    expect(check).to_contain_text("Refused")
    expect(tab.row("billing")).to_contain_text("None")
    assert pop("fulfilment") == 403


def test_a_caller_sees_its_queues_and_is_offered_what_its_grants_allow(tab_of):
    tab = tab_of(
        grants=[
            {"queue": "ord*", "ops": ["read", "manage"]},
            {"queue": "payments", "ops": ["read"]},
            {"queue": "payments", "partition": "test-*", "ops": ["produce"]},
            {"kv": "carts", "ops": ["read"]},
            {"kv": "carts", "key": "customer-1", "ops": ["write"]},
        ]
    )
    expect(tab.card("Your grants")).to_contain_text("read, manage on queue ord*")
    expect(tab.open("overview").main).to_contain_text("payments has 5 dead letters")
    expect(tab.page.get_by_role("link", name="Cluster")).to_have_count(0)
    expect(tab.open("queues").button("Create queue")).to_be_visible()
    expect(tab.row("payroll")).to_have_count(0)
    expect(tab.open("queues", queue="orders").button("Seek")).to_be_visible()
    assert offered(tab) == {"Pause", "Purge", "Delete queue", "Seek", "Delete"}
    expect(tab.open("queues", queue="payments").button("Push")).to_be_visible()
    assert offered(tab) == {"Push"}
    expect(tab.open("state").button("Delete", tab.row("customer-1"))).to_be_visible()
    expect(tab.button("Delete")).to_have_count(1)


@pytest.mark.full
@pytest.mark.parametrize("narrowed", [{}, {"group": "billing"}, {"partition": "customer-1"}], ids=str)
def test_no_page_makes_a_request_that_a_reader_is_refused(tab_of, narrowed):
    tab = tab_of(grants=[{"queue": "payments", "ops": ["read"], **narrowed}])
    pages = [
        (name, {})
        for name in ("overview", "queues", "groups", "dead-letters", "lake", "cluster", "state", "access", "tenants")
    ]
    pages.append(("connectors", {}))
    pages += [
        (name, {"queue": "payments", **params})
        for name, params in (
            ("groups", {"group": "billing"}),
            ("dead-letters", {}),
            ("partition", {"partition": "customer-1"}),
            ("partition", {"partition": "customer-1", "group": "billing"}),
            ("state", {"tab": "locks"}),
            ("state", {"tab": "timers"}),
            ("queues", {}),
        )
    ]

    def check():
        tab.page.wait_for_timeout(300)  # for the requests and buttons that must not follow
        assert tab.main.get_by_role("alert").all_text_contents() == [], tab.page.url
        assert offered(tab) == set(), tab.page.url
        assert tab.faults == [], tab.page.url
        expect(tab.main).not_to_contain_text("orders")

    for name, params in pages:
        tab.open(name, **params)
        check()
    for link in tab.main.get_by_role("navigation").get_by_role("link").all():
        link.click()
        check()


@pytest.mark.full
def test_an_open_page_follows_a_change_of_the_rules(tab_of, node):
    def grant(*ops: str):
        assert call(
            node, ADMIN, "PUT", "/api/v1/access/rules/grace", json={"grants": [{"queue": "orders", "ops": ops}]}
        ).ok

    grant("read", "manage")
    tab = tab_of(sub="grace").open("queues", queue="orders")
    expect(tab.button("Purge")).to_be_visible()
    grant("read", "produce")
    expect(tab.button("Push")).to_be_visible()
    assert offered(tab) == {"Push"}


@pytest.mark.full
def test_a_user_of_the_proxy_without_access_is_refused_only_a_queue_that_it_names(visit, make_broker):
    proxy = start_proxy(make_broker(), QUEEN_PROXY_JWT_SECRET=SESSION_SECRET)
    acme = proxy.provision("acme", password=PASSWORD)
    shop.push_orders(acme, "invoices", 1)
    url = f"http://acme.queen.test:{proxy.port}/"
    admin = visit(url).open("access")
    admin.button("API key").click()
    admin.sign_in(API_key=acme.key).button("Add rule").click()
    fill_in(admin.dialog, "produce", Subject="user:admin@acme.example", Name="other")
    admin.confirm("Add rule", "Added")

    tab = visit(url).open().sign_in(Email="admin@acme.example", Password=PASSWORD)
    expect(tab.main).to_contain_text("No queues to show")
    for name in ("tenants", "queues", "groups", "dead-letters", "lake", "connectors", "state", "access"):
        assert offered(tab.open(name)) == set(), name
        assert tab.faults == [], name
    tab.expected_fault = "summary?queue=invoices"
    expect(tab.open("queues", queue="invoices").main.get_by_role("alert")).to_contain_text("no grant")
