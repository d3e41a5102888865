"""The program behind scripts/screenshot."""

import contextlib
import math
import pathlib
import sys
import tempfile
import time

import shop
from browser import CHROMIUM, NO_CHROMIUM, PHONE, Dashboard, chromium
from cluster import Cluster
from harness import ROOT, Bucket
from login import PASSWORD, SESSION_SECRET
from proxy import start_proxies

LOAD_SECONDS = 66  # a little more than the width of the live chart
OVERVIEW_IMAGE = ROOT / "docs/images/dashboard.png"
OVERVIEW_IMAGE_BYTES_MAX = 200_000
# Queue: messages per second, partitions, and the share of them that each group consumes.
LOAD = {
    "orders": (420, 64, {"fulfilment": 1, "analytics": 0.8}),
    "payments": (160, 32, {"billing": 1}),
    "emails": (90, 8, {"mailer": 0.9}),
    "inventory": (240, 48, {"warehouse": 1}),
    "shipments": (40, 16, {"tracking": 1}),
}
PAGES = {
    "overview": ("overview", {}),
    "queues": ("queues", {}),
    "queue": ("queues", {"queue": "orders"}),
    **{f"queue-{tab}": ("queues", {"queue": "orders", "tab": tab}) for tab in ("partitions", "messages", "options")},
    "queue-search": ("queues", {"queue": "payments", "tab": "search", "pointer": "/total", "value": "99.5"}),
    "partition": ("partition", {"queue": "orders", "partition": "customer-7"}),
    "group": ("groups", {"queue": "orders", "group": "analytics"}),
    "groups": ("groups", {}),
    "dead-letters": ("dead-letters", {}),
    "dead-letters-queue": ("dead-letters", {"queue": "payments"}),
    "lake": ("lake", {}),
    "lake-queue": ("lake", {"queue": "orders"}),
    "cluster": ("cluster", {}),
    "state": ("state", {}),
    "state-locks": ("state", {"tab": "locks"}),
    "state-timers": ("state", {"tab": "timers", "queue": "orders"}),
}


def run_load(node, tenant) -> None:
    started = last = time.monotonic()
    while last - started < LOAD_SECONDS:
        time.sleep(0.3)
        now = time.monotonic()
        for queue, (per_second, partitions, groups) in LOAD.items():
            count = math.ceil(per_second * (now - last) * (1 + 0.25 * math.sin((now - started) / 7)))
            shop.push_orders(node, queue, count, partitions)
            for group, share in groups.items():
                shop.consume(node, queue, group, math.ceil(count * share))
        shop.push_orders(tenant, "orders", 10)
        last = now


def photograph(tab: Dashboard, directory: pathlib.Path, name: str) -> None:
    for scheme in ("light", "dark"):
        tab.page.emulate_media(color_scheme=scheme)
        tab.page.screenshot(path=directory / f"{name}-{scheme}.png")
    size = tab.page.viewport_size
    tab.page.set_viewport_size(PHONE["viewport"])
    tab.page.screenshot(path=directory / f"{name}-phone.png", full_page=True)
    tab.page.set_viewport_size(size)


def photograph_all(tab: Dashboard, tenant_tab: Dashboard, directory: pathlib.Path) -> None:
    for name, (page, params) in PAGES.items():
        photograph(tab.open(page, **params), directory, name)
    tab.open("dead-letters", queue="payments").card("Messages").get_by_role("cell").get_by_role("button").first.click()
    photograph(tab, directory, "dead-letter")
    photograph(tenant_tab.open("tenants"), directory, "sign-in")
    tenant_tab.sign_in(Email="admin@acme.example", Password=PASSWORD).card("API keys").wait_for()
    photograph(tenant_tab.open("tenants"), directory, "tenants")


def main(directory: str | None = None) -> None:
    if not CHROMIUM:
        sys.exit(NO_CHROMIUM)
    with contextlib.ExitStack() as stack:
        bucket = stack.enter_context(contextlib.closing(Bucket()))
        sink = bucket.settings(
            "orders,payments,shipments",
            QUEEN_S3_FORMAT="parquet",
            QUEEN_S3_TABLE="iceberg",
            QUEEN_S3_MAX_WINDOW_MS="4000",
            QUEEN_S3_SAFE_GUARD_MS="500",
        )
        cluster = stack.enter_context(
            contextlib.closing(Cluster(stack.enter_context(tempfile.TemporaryDirectory()), **sink))
        )
        proxy, *_ = start_proxies(
            cluster,
            QUEEN_PROXY_JWT_SECRET=SESSION_SECRET,
            QUEEN_PROXY_OPERATOR_ENABLED="true",
            QUEEN_PROXY_OPERATORS="admin@acme.example",
        )

        tenant, _ = (proxy.provision(slug, password=PASSWORD) for slug in ("acme", "globex"))
        node = cluster.leader()
        shop.populate(node)

        browser = stack.enter_context(chromium())
        tab = Dashboard(browser, node.url("/")).open()
        tab.button("Live").click()
        run_load(node, tenant)
        tab.page.mouse.move(0, 0)
        tab.page.screenshot(path=OVERVIEW_IMAGE)
        if directory:
            photograph_all(tab, Dashboard(browser, proxy.url("/")), pathlib.Path(directory))

    if OVERVIEW_IMAGE.stat().st_size > OVERVIEW_IMAGE_BYTES_MAX:
        sys.exit(f"{OVERVIEW_IMAGE} has more than {OVERVIEW_IMAGE_BYTES_MAX} bytes")


if __name__ == "__main__":
    main(*sys.argv[1:])
