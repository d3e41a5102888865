"""Incidents that an operator finds and solves in Chromium, on three nodes. The browser and the consumers use
different followers."""

import base64
import contextlib
import re

import pytest
from playwright.sync_api import expect

import shop
from browser import PHONE
from cluster import Cluster
from queue_ops import configure, pop_as
from waiting import wait_until

pytestmark = [pytest.mark.xdist_group("dashboard"), pytest.mark.long]

TRACEPARENT = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"


@pytest.fixture(scope="module")
def cluster(browser, tmp_path_factory):
    # Long election timeouts keep the leader in place while Chromium takes the processors.
    with contextlib.closing(Cluster(tmp_path_factory.mktemp("incidents"), QUEEN_RAFT_ELECTION_MS="3000")) as nodes:
        yield nodes.start()


@pytest.fixture
def node(cluster):
    return cluster.followers()[0]


@pytest.fixture
def tab(visit, cluster):
    return visit(cluster.followers()[1].url("/"))


@pytest.fixture
def phone(visit, cluster):
    return visit(cluster.followers()[1].url("/"), **PHONE)


def orders(*bounds: int) -> list[str]:
    return [f"order-{n}" for n in range(*bounds)]


def push_orders_of_ada(node, queue: str, count: int) -> None:
    node.push(
        [
            {"queue": queue, "partition": "ada", "transactionId": name, "payload": {"name": name}}
            for name in orders(count)
        ]
    )


def drain(node, queue: str, group: str = "ship", status: str = "completed") -> list[str]:
    """Acknowledges all that the group can receive now, and returns the transaction ids."""
    received = []
    while popped := pop_as(node, queue, group, batch=100 if status == "completed" else 1):
        assert all(ack["success"] for ack in node.ack_all(popped, group, status))
        received += [message["transactionId"] for message in popped["messages"]]
    return received


def problem(tab, queue: str, word: str):
    return tab.card("Needs attention").get_by_role("listitem").filter(has_text=queue).filter(has_text=word)


def expect_solved(tab, queue: str) -> None:
    def advice() -> dict:
        return tab.page.request.get(f"{tab.url}api/v1/advice?queue={queue}").json()

    wait_until(advice, lambda body: body["complete"] and body["advice"] == [], interval=0.2)


def test_a_held_lease_is_found_and_released_from_a_phone(phone, node):
    push_orders_of_ada(node, "parcels", 30)
    held = pop_as(node, "parcels", "ship", leaseSeconds=3600, consumer="worker-7")
    advice = problem(phone.open(), "parcels", "lease")
    expect(advice).not_to_contain_text("Add consumers")
    advice.get_by_role("link").click()
    expect(phone.card("ship")).to_contain_text(
        re.compile(r"29 pending, 1 leased.*order-0 at offset 0.*worker-7 at 127\.0\.0\.1.*\(in \d+ min\)", re.S)
    )
    phone.main.get_by_label("Status").select_option("Leased")
    expect(phone.card("Messages").locator("code")).to_have_text(['{"name": "order-0"}'])
    assert phone.accessibility_findings() == phone.cut_off_on_a_phone() == []

    phone.act("Release lease", "Released ada for ship")
    assert [ack["success"] for ack in node.ack_all(held, "ship")] == [False]
    assert drain(node, "parcels") == orders(30)
    expect_solved(phone, "parcels")

    phone.button("Menu").click()
    phone.page.get_by_role("link", name="Consumer groups").click()
    phone.row("parcels").get_by_role("link", name="ship").click()
    expect(phone.card("Active consumers")).to_contain_text("worker-7")
    expect(phone.card("Lag").get_by_role("img")).to_be_visible()


def test_a_full_queue_is_traced_to_a_hold_and_then_to_a_rate_limit(tab, node):
    options = {"onExhausted": "hold", "retryLimit": 0, "maxSize": 3, "rateLimit": {"messages": 1, "seconds": 3600}}
    wait_until(lambda: node.post("/api/v1/configure", {"queue": "hooks", "options": options}).ok, interval=0.1)
    push_orders_of_ada(node, "hooks", 3)
    node.ack_all(pop_as(node, "hooks", "ship"), "ship", "failed")
    expect(tab.open("queues").row("hooks")).to_contain_text("Full")
    expect(problem(tab.open(), "hooks", "is full")).to_contain_text("group ship")
    problem(tab, "hooks", "is held").get_by_role("link").click()
    expect(tab.card("ship")).to_contain_text("Held")
    tab.act("Release hold", "Released ada for ship")
    expect(tab.card("ship")).to_contain_text(re.compile(r"Throttled.*rateLimit.*Next delivery", re.S))
    expect(tab.open("groups").row("hooks")).to_contain_text("At rateLimit")

    configure(node, "hooks", rateLimit=None)
    assert drain(node, "hooks") == orders(3)
    expect_solved(tab, "hooks")


def test_a_message_that_crashes_its_worker_is_dead_lettered(tab, node):
    push_orders_of_ada(node, "labels", 3)
    shop.consume(node, "labels", "audit", 1)  # the link must lead past this group's buttons
    for _ in range(2):
        wait_until(lambda: pop_as(node, "labels", "ship", leaseSeconds=1), interval=0.1)
    problem(tab.open(), "labels", "crash").get_by_role("link").click()
    expect(tab.card("ship")).to_contain_text(re.compile(r"2 \(2 expired leases\)\s*Last error.*expired"))
    tab.button("Show message").click()
    expect(tab.dialog.locator("pre")).to_contain_text('"name": "order-0"')
    tab.button("Close").click()

    tab.act("Dead-letter", "Dead-lettered offset 0 for ship", Error="kills the printer")
    assert drain(node, "labels") == orders(1, 3)
    expect(tab.open("dead-letters", queue="labels").card("Messages")).to_contain_text(
        re.compile(r"kills the printer\s*ship\s*ada\s*2")
    )


def test_held_partitions_are_listed_and_each_action_ends_one(tab, node):
    configure(node, "ledger", retryLimit=0, onExhausted="hold")
    names = ("ada", "bob", "cyd")
    node.push(
        [
            {"queue": "ledger", "partition": name, "transactionId": f"{name}-{n}", "payload": n}
            for name in names
            for n in range(2)
        ]
    )
    assert drain(node, "ledger", status="failed") == [f"{name}-0" for name in names]
    tab.open("queues", queue="ledger", tab="holds")
    expect(tab.row("cyd")).to_contain_text("ship")
    assert tab.accessibility_findings() == tab.cut_off_on_a_phone() == []
    for name, action, notice in zip(
        names, ("Release", "Skip", "Dead-letter"), ("Released ada", "Skipped offset 0", "Dead-lettered offset 0")
    ):
        tab.button(action, tab.row(name)).click()
        tab.confirm(action, notice)
        expect(tab.row(name)).to_have_count(0)
    assert sorted(drain(node, "ledger")) == ["ada-0", "ada-1", "bob-1", "cyd-1"]


def test_a_redrive_reaches_only_the_group_that_failed_with_the_original_id(tab, node):
    push_orders_of_ada(node, "sales", 1)
    assert drain(node, "sales", "ship") == drain(node, "sales", "bill", "dlq") == ["order-0"]
    problem(tab.open(), "sales", "dead letter").get_by_role("link").click()
    tab.button("Select page").click()
    tab.act("Redrive selected", "Redriving 1 dead letter")
    expect(tab.card("Redrives")).to_contain_text("Completed")
    assert drain(node, "sales", "bill") == ["order-0"]
    assert drain(node, "sales", "ship") == []
    assert len(node.fetch_all("sales", "ada")) == 1  # the log, which is what the lake copies
    expect_solved(tab, "sales")


def test_more_than_a_page_of_dead_letters_is_redriven_in_order_across_a_stop(tab, node):
    push_orders_of_ada(node, "invoices", 60)
    assert drain(node, "invoices", "bill", "dlq") == orders(60)
    shop.dead_letter(node, "invoices", "audit", "not this group")
    tab.open("dead-letters", queue="invoices").button("Redrive all").click()
    tab.dialog.get_by_label("Group").select_option("bill")
    tab.dialog.get_by_label("Messages per second").fill("1")
    tab.button("Count matches").click()
    expect(tab.dialog.get_by_role("status")).to_have_text("60 dead letters.")
    assert tab.accessibility_findings() == tab.cut_off_on_a_phone() == []
    tab.confirm("Redrive all", "Redriving 60 dead letters")
    expect(tab.row("group bill")).to_contain_text(re.compile(r"Running\s+[1-9]\d? of 60"))
    tab.act("Stop", "Stopped after")
    expect(tab.row("group bill")).to_contain_text("Stopped")

    tab.act("Redrive all", "Redriving")
    expect(tab.card("Messages")).to_contain_text("No dead letters")
    assert drain(node, "invoices", "bill") == orders(60)


def test_a_message_is_found_by_its_id_or_a_field_without_its_partition(tab, node):
    shop.push_orders(node, "history", 150, partitions=50)
    node.push(
        [{"queue": "history", "partition": "grace", "transactionId": "lost", "payload": {"customer": {"id": 42}}}]
    )

    def search(fields: dict[str, str]):
        tab.open("queues", queue="history", tab="search")
        for label, value in fields.items():
            tab.main.get_by_label(label).fill(value)
        tab.button("Search").click()
        return tab.card("Results")

    for fields in ({"Transaction id": "lost"}, {"JSON pointer": "/customer/id", "Field value": "42"}):
        expect(search(fields)).to_contain_text(re.compile("1 found.*100% searched.*grace", re.S))
    tab.page.reload()
    expect(tab.row("grace")).to_be_visible()
    expect(search({"Transaction id": "lost", "Pushed before": "2020-01-01T00:00"})).to_contain_text(
        "No message matches"
    )
    expect(search({"JSON pointer": "/currency"})).to_contain_text("100 found")
    tab.button("Continue").click()
    expect(tab.card("Results")).to_contain_text("150 found in 151 messages")
    tab.expected_fault = "status of 400"
    search({"JSON pointer": "customer"})
    expect(tab.main.get_by_role("alert").filter(has_text="pointer")).to_be_visible()


def test_backoff_outlasts_a_dependency_that_is_down(tab, node):
    push_orders_of_ada(node, "charges", 3)
    tab.open("queues", queue="charges", tab="options")
    for name, value in {
        "retryDelay": "600000",
        "retryMultiplier": "30",
        "retryDelayMax": "36000000",
        "retryJitter": "0.001",
    }.items():
        tab.main.get_by_label(name, exact=True).fill(value)
    tab.act("Save", "Saved")

    for delay in (r"\d+ min", "5 h", "10 h"):
        shop.fail(node, "charges", "ship", "the bank is down")
        assert pop_as(node, "charges", "ship") is None
        tab.open("tenants").open("partition", queue="charges", partition="ada")  # sooner than the next poll
        expect(tab.card("ship")).to_contain_text(
            re.compile(rf"Waiting to retry.*the bank is down.*\(in {delay}\)", re.S)
        )
        tab.act("Retry now", "Released")
    assert drain(node, "charges") == orders(3)
    expect_solved(tab, "charges")


def test_headers_a_key_and_a_binary_value_are_pushed_found_and_shown(tab, node):
    node.push(
        [{"queue": "traced", "payload": 1, "headers": {"traceparent": TRACEPARENT, "data": "x"}, "keyBase64": "AP8="}]
    )
    tab.open("queues", queue="traced", tab="search", header="traceparent", headerValue=TRACEPARENT).row(
        "Default"
    ).get_by_role("button").click()
    expect(tab.dialog).to_contain_text(re.compile(rf"00 ff \(hex\).*traceparent: {TRACEPARENT}\sdata: x", re.S))
    tab.button("Close").click()

    value = base64.b64encode(bytes(range(256))).decode()
    tab.open("queues", queue="traced", tab="messages").button("Push").click()
    tab.button("Base64").click()
    tab.fill(Payload=value, Key="ada", Headers="via: a:1\nvia: <b>").confirm("Push", "Pushed")
    first, second = pop_as(node, "traced", "ship", batch=2)["messages"]
    assert first["headers"] == {"traceparent": TRACEPARENT, "data": "x"}
    assert second["payloadBase64"] == value
    assert second["key"] == "ada"
    tab.row("(binary, 256 B)").get_by_role("button").click()
    expect(tab.dialog.locator("pre")).to_have_text(["via: a:1\nvia: <b>", bytes(range(256)).hex(" ")])


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    "page, params", [("queues", {}), ("partition", {"partition": "ada"}), ("groups", {"group": "ship"})]
)
def test_a_pause_stops_delivery_and_the_overview_leads_to_its_end(tab, node, page, params):
    queue = f"stopped-{page}"
    push_orders_of_ada(node, queue, 2)
    shop.consume(node, queue, "ship", 1)
    tab.open(page, queue=queue, **params).act("Pause", "Paused")
    assert drain(node, queue) == []
    problem(tab.open(), queue, "paused").get_by_role("link").click()
    tab.act("Resume", "Resumed")
    assert drain(node, queue) == ["order-1"]


def test_skip_affects_only_the_message_that_was_shown_and_seek_and_purge_follow(tab, node):
    push_orders_of_ada(node, "returns", 5)
    held = pop_as(node, "returns", "ship")
    tab.open("queues", queue="returns", tab="partitions").fill(Partition_name="ada").button("Open").click()
    tab.button("Skip").click()
    node.ack_all(held, "ship")
    tab.expected_fault = "status of 409"
    tab.button("Skip", tab.dialog).click()
    expect(tab.dialog.get_by_role("alert")).to_contain_text("offset")
    tab.button("Cancel").click()
    expect(tab.card("ship")).to_contain_text("order-1 at offset 1")
    tab.act("Skip", "Skipped offset 1")
    assert drain(node, "returns") == orders(2, 5)

    tab.act("Seek", "Moved ship to offset 3", Offset="3")
    assert drain(node, "returns") == orders(3, 5)
    tab.open("queues", queue="returns").act("Purge", "Purged 5 messages", Type_the_name_to_confirm="returns")
    assert drain(node, "returns", "new") == []
