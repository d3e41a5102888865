"""The dashboard in Chromium, against three nodes that copy queues into MinIO. Each test changes
only queues of its own."""

import contextlib
import re
import urllib.parse

import pytest
from playwright.sync_api import expect

import lake_query
import shop
from cluster import Cluster
from queue_ops import configure
from s3_proxy import Proxy
from sink_settings import FAST
from waiting import wait_until

pytestmark = [pytest.mark.xdist_group("dashboard"), pytest.mark.long]

HTML = "<img src=x onerror=alert(1)>/<b>&amp;"
EXACT = '{"id":9007199254740993,"price":42.00,"2":1E3,"payload":{"data":"\\u00e9 \\" ,:{"},  "1":[]}'


@pytest.fixture(scope="module")
def s3(module_bucket):
    bucket = module_bucket
    proxy = Proxy(bucket.server_info["endpoint"]).start()
    proxy.settings = bucket.settings(
        "orders,payments", **FAST, QUEEN_S3_ENDPOINT=proxy.endpoint, QUEEN_S3_FORMAT="parquet", QUEEN_S3_TABLE="iceberg"
    )
    yield proxy
    proxy.stop()


@pytest.fixture(scope="module")
def cluster(browser, s3, tmp_path_factory):
    # Long election timeouts keep the leader in place while Chromium takes the processors.
    settings = {
        **s3.settings,
        "QUEEN_S3_LEASE_TTL_MS": "15000",
        "QUEEN_S3_DISCOVERY_INTERVAL_MS": "500",
        "QUEEN_RAFT_ELECTION_MS": "3000",
    }
    with contextlib.closing(Cluster(tmp_path_factory.mktemp("dashboard"), **settings)) as nodes:
        shop.populate(nodes.start().leader())
        yield nodes


@pytest.fixture
def node(cluster):
    """A follower, so that every change is forwarded."""
    return cluster.followers()[0]


@pytest.fixture
def tab(visit, node):
    return visit(node.url("/"))


def counts(node, queue: str) -> dict:
    return node.get(f"/api/v1/resources/queues/{urllib.parse.quote(queue, safe='')}").json()["totals"]


def test_every_page_shows_its_data_is_accessible_and_fits_a_phone(tab, node):
    wait_until(lambda: node.get("/api/v1/lake/queues/orders/windows").json().get("windows"), interval=0.2)
    pages = [
        ("overview", {}, "payments has 5 dead letters"),
        ("queues", {}, "orders"),
        ("queues", {"queue": "orders"}, "fulfilment"),
        ("queues", {"queue": "orders", "tab": "partitions"}, "customer-7"),
        ("queues", {"queue": "orders", "tab": "messages"}, '"EUR"'),
        ("queues", {"queue": "orders", "tab": "options"}, "leaseTime"),
        ("groups", {}, "billing"),
        ("dead-letters", {}, "payments"),
        ("dead-letters", {"queue": "payments"}, "card declined for order <n>"),
        ("lake", {}, re.compile(r"orders\s+Copying.* Node \d")),
        ("lake", {"queue": "orders"}, 'SELECT * FROM lake.queen."orders"'),
        ("cluster", {}, re.compile(r"3 of 3.*log-scrub", re.S)),
        ("state", {}, '"total":42.00'),
        ("state", {"tab": "locks"}, "worker-3"),
        ("state", {"tab": "timers", "queue": "orders"}, "remind-customer-2"),
        ("partition", {"queue": "orders", "partition": "customer-7"}, "Up to date"),
        ("groups", {"queue": "payments", "group": "billing"}, "Active consumers"),
        ("queues", {"queue": "payments", "tab": "search", "pointer": "/order"}, "12 found"),
        ("tenants", {}, "QUEEN_PROXY_PORT"),
    ]
    for name, params, text in pages:
        expect(tab.open(name, **params).main).to_contain_text(text)
        assert tab.accessibility_findings() == tab.cut_off_on_a_phone() == [], (name, params)


def test_the_query_of_the_lake_page_runs_in_duckdb(tab, node, s3):
    wait_until(lambda: node.get("/iceberg/v1/namespaces/queen/tables/payments").ok, interval=0.2)
    query = tab.open("lake", queue="payments").card("Query").locator("pre").first.text_content()
    query = query.replace("<key>", s3.settings["QUEEN_S3_ACCESS_KEY"]).replace(
        "<secret>", s3.settings["QUEEN_S3_SECRET_KEY"]
    )
    wait_until(lambda: len(lake_query.with_extensions().sql(query)), lambda rows: rows == 12, interval=1)


def test_a_dead_letter_is_found_by_its_error_and_redriven_and_the_rest_are_purged(tab, node):
    shop.push_orders(node, "refunds", 4, partitions=1)
    for error in ("timeout after 10 ms", "timeout after 20 ms", "no such account", "no such bank"):
        shop.dead_letter(node, "refunds", "g", error)
    tab.open().main.get_by_role("link", name="refunds has 4 dead letters").click()
    tab.main.get_by_role("link", name="timeout after <n> ms").click()
    expect(tab.card("Messages").get_by_role("checkbox")).to_have_count(2)
    tab.row("timeout after 20 ms").get_by_role("button").click()
    tab.button("Redrive", tab.dialog).click()
    assert tab.accessibility_findings() == []
    tab.confirm("Redrive", "Redriving 1 dead letter")
    expect(tab.card("Messages").get_by_role("checkbox")).to_have_count(1)
    [redriven] = node.pop("refunds", consumerGroup="g", batch=10)["messages"]
    assert redriven["data"] == node.fetch_all("refunds", "customer-0")[1]["payload"]

    tab.act("Redrive this error", "Redriving 1 dead letter")
    wait_until(lambda: counts(node, "refunds"), lambda totals: totals["deadLetter"] == 2)

    tab.button("Purge").click()
    expect(tab.button("Purge", tab.dialog)).to_be_disabled()
    tab.dialog.get_by_label("Type the name").fill("refunds")
    tab.confirm("Purge", "Purged")
    assert counts(node, "refunds")["deadLetter"] == 0


def test_limits_are_set_for_a_queue_and_for_a_group(tab, node):
    node.push([{"queue": "hooks", "payload": 1}])
    node.pop("hooks", consumerGroup="sender", subscriptionMode="all")
    tab.open("queues", queue="hooks", tab="options")
    for name, value in {"rateLimit.seconds": "2", "rateLimit.messages": "50"}.items():
        tab.main.get_by_label(name, exact=True).fill(value)
    tab.main.get_by_label("onExhausted").select_option("hold")
    tab.act("Save", "Saved the options")
    options = node.get("/api/v1/resources/queues/hooks").json()["options"]
    assert options["rateLimit"] == {"messages": 50, "seconds": 2, "burst": 1}
    assert options["onExhausted"] == "hold"

    tab.open("groups", queue="hooks", group="sender")
    tab.main.get_by_label("maxConcurrency").fill("3")
    tab.act("Save", "Saved the limits")
    [own] = node.get("/api/v1/resources/queues/hooks/limits").json()["groups"]
    assert own["maxConcurrency"] == 3
    assert own["rateLimit"] is None


def test_a_queue_is_created_configured_filled_and_deleted(tab, node):
    tab.open("queues").button("Create queue").click()
    tab.dialog.get_by_label("Name").fill("drafts")
    tab.confirm("Create queue", "Created drafts")
    tab.main.get_by_label("leaseTime").fill("17")
    configure(node, "drafts", retryLimit=9)
    tab.button("Save").click()
    tab.confirm("Save", "Saved")
    options = node.get("/api/v1/resources/queues/drafts").json()["options"]
    assert options["leaseTime"] == 17
    assert options["retryLimit"] == 9

    tab.open("queues", queue="drafts", tab="messages").button("Push").click()
    tab.dialog.get_by_label("Payload").fill('1}, {"queue": "other"')
    tab.button("Push", tab.dialog).click()
    expect(tab.dialog.get_by_role("alert")).to_contain_text("not valid JSON")
    tab.dialog.get_by_label("Payload").fill(EXACT)
    tab.confirm("Push", "Pushed")
    tab.row("Default").get_by_role("button").click()
    expect(tab.dialog.locator("pre")).to_contain_text('"id": 9007199254740993, "price": 42.00, "2": 1E3,')
    tab.button("Raw").click()
    assert tab.dialog.locator("pre").text_content() == EXACT
    tab.page.keyboard.press("Escape")

    tab.button("Delete queue").click()
    tab.dialog.get_by_label("Type the name").fill("drafts")
    tab.confirm("Delete queue", "Deleted drafts")
    assert node.get("/api/v1/resources/queues/drafts").status_code == 404


def test_a_queue_is_not_polled_while_its_deletion_is_unanswered(visit, node):
    configure(node, "doomed")
    tab = visit(node.url("/"))
    tab.page.clock.install()
    tab.open("queues", queue="doomed").button("Delete queue").click()
    tab.dialog.get_by_label("Type the name").fill("doomed")
    tab.page.evaluate("""() => {
        const send = fetch;
        window.fetch = async (url, options) => {
            if (window.answer) window.sent.push(url);
            const response = await send(url, options);
            if (options.method === 'DELETE')
                await new Promise(resolve => { window.sent = []; window.answer = resolve; });
            return response;
        };
    }""")
    tab.button("Delete queue", tab.dialog).click()
    wait_until(lambda: tab.page.evaluate("'answer' in window"))
    tab.page.clock.run_for(20_000)
    assert tab.page.evaluate("sent") == []
    tab.page.evaluate("answer()")
    expect(tab.page.locator(".notice")).to_contain_text("Deleted doomed")
    expect(tab.button("Create queue")).to_be_visible()


def test_a_group_is_moved_with_the_keyboard_and_escape_changes_nothing(tab, node):
    shop.push_orders(node, "audit", 30)
    shop.consume(node, "audit", "archiver", 30)
    expect(tab.open("groups", search="archiver").row("archiver")).to_contain_text("Up to date")
    tab.main.get_by_role("searchbox").focus()
    while tab.page.evaluate("document.activeElement.textContent") != "Delete":
        tab.page.keyboard.press("Tab")
    for key in ("Enter", "Escape"):
        tab.page.keyboard.press(key)
    expect(tab.button("Delete")).to_be_focused()
    for key in ("Shift+Tab", "Enter", "ArrowDown", "Tab", "Tab", "Enter"):
        tab.page.keyboard.press(key)
    expect(tab.row("archiver").get_by_role("cell").nth(4)).to_have_text("30")
    assert counts(node, "audit")["pending"] == 30


def test_html_in_names_and_payloads_stays_text(tab, node):
    escaped = urllib.parse.quote(HTML, safe="")
    node.push([{"queue": HTML, "partition": HTML, "transactionId": f"{HTML}{n}", "payload": HTML} for n in range(2)])
    shop.dead_letter(node, escaped, HTML, HTML)
    shop.write_key(node, "html", escaped, f'"{HTML}"')
    shop.schedule(node, HTML, HTML)
    shop.lock(node, "html", HTML)
    queue = {"queue": HTML}
    for name, params in [
        ("overview", {}),
        ("queues", {}),
        ("queues", queue),
        ("queues", {**queue, "tab": "partitions"}),
        ("queues", {**queue, "tab": "messages"}),
        ("groups", {}),
        ("state", {"tab": "locks"}),
        ("state", {"namespace": "html"}),
        ("state", {**queue, "tab": "timers"}),
        ("dead-letters", queue),
    ]:
        expect(tab.open(name, **params).main.get_by_role("cell").filter(has_text=HTML).first).to_be_visible()
        assert tab.main.locator("img, b").count() == 0
    expect(tab.open("partition", **queue, partition=HTML).card(HTML)).to_contain_text(f"{HTML}1 at offset 1")
    tab.open("dead-letters", **queue).card("Messages").get_by_role("cell").get_by_role("button").click()
    expect(tab.dialog.locator("pre")).to_have_text(f'"{HTML}"')
    tab.button("Delete", tab.dialog).click()
    tab.confirm("Delete", "Deleted the dead letter")
    for params, notice in [
        ({"namespace": "html"}, f"Deleted {HTML}"),
        ({**queue, "tab": "timers"}, f"Deleted the timer {HTML}"),
    ]:
        tab.open("state", **params).button("Delete").click()
        tab.confirm("Delete", notice)
        expect(tab.main.get_by_role("table")).to_have_count(0)


def test_a_name_that_a_browser_would_remove_from_the_url_is_refused(tab, node):
    node.push([{"queue": "dots", "payload": 1}])
    node.pop("dots", consumerGroup="..", subscriptionMode="all")
    deletes = []
    tab.page.on("request", lambda request: request.method == "DELETE" and deletes.append(request.url))
    tab.open("groups", search="dots").button("Delete", tab.row("..")).click()
    tab.button("Delete", tab.dialog).click()
    expect(tab.dialog).to_contain_text("Use queenctl")
    assert deletes == []


def test_a_hidden_page_stops_polling(visit, node):
    tab = visit(node.url("/"))
    tab.page.clock.install()
    tab.open("queues")
    set_hidden = (
        "hidden => { Object.defineProperty(document, 'hidden', {value: hidden, configurable: true});"
        "document.dispatchEvent(new Event('visibilitychange')); }"
    )
    tab.page.evaluate(set_hidden, True)
    tab.page.evaluate(
        "() => { window.calls = 0; const send = fetch; window.fetch = (...all) => (calls++, send(...all)); }"
    )
    for _ in range(3):
        tab.page.clock.run_for(4000)
    assert tab.page.evaluate("calls") == 0
    tab.page.evaluate(set_hidden, False)
    wait_until(lambda: tab.page.evaluate("calls"))


def test_a_dead_bucket_shows_up_and_what_it_lacks_is_deleted_only_by_force(tab, node, s3):
    tab.open("lake")
    s3.stop()
    try:
        shop.push_orders(node, "orders", 1)
        expect(tab.card("Needs attention")).to_contain_text(
            re.compile("The sink of orders reported an error|behind orders")
        )
        expect(tab.open().card("Needs attention")).to_contain_text(re.compile("The sink of orders|behind orders"))

        node.push([{"queue": "orders", "partition": "late", "payload": 1}])
        tab.open("partition", queue="orders", partition="late").button("Delete partition").click()
        tab.expected_fault = "status of 409"
        tab.fill(Type_the_name_to_confirm="late").button("Delete partition", tab.dialog).click()
        tab.dialog.get_by_label("Force it").check()
        tab.confirm("Delete partition", "Deleted late")
        assert node.get("/api/v1/resources/queues/orders/partitions/late").status_code == 404
    finally:
        s3.start()
    tab.open().main.get_by_role("link", name="The lake lacks 1 record of orders").click()
    tab.act("Acknowledge loss", "Acknowledged")
    expect(tab.button("Acknowledge loss")).to_have_count(0)


def test_a_killed_node_shows_up_and_so_does_its_return(tab, cluster, node):
    [victim] = cluster.others(node, cluster.leader())
    tab.open("queues")
    victim.kill9()
    banner = tab.main.get_by_role("alert").filter(has_text=f"Node {victim.id} is unreachable")
    banner.get_by_role("link").click()
    expect(tab.row(f"Node {victim.id}")).to_contain_text("unreachable")
    expect(tab.main).to_contain_text("2 of 3")
    assert tab.accessibility_findings() == []
    victim.start()
    expect(tab.row(f"Node {victim.id}")).to_contain_text("follower")


def test_throughput_adds_the_requests_of_all_nodes(cluster):
    for node in cluster:
        shop.push_orders(node, "spread", node.id)
    for node in cluster:
        wait_until(
            lambda: node.get("/api/v1/analytics/throughput", queue="spread").json(),
            lambda body: body["complete"] and sum(row["pushMessages"] for row in body["series"]) == 6,
        )
