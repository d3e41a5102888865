"""`scripts/bench dashboard`: the dashboard in Chromium, on a node with many queues and partitions.

Each partition has one message, and each queue a group that has read 64 partitions. A page is timed in a new tab with an
empty cache, from the start of its navigation until it shows its data. The first also meets a broker that has counted nothing.
Pushes then run in pairs of rounds, with and without an open overview, in alternating order. The browser shares the
machine's cores with the broker. The goal is the median of the ratios within each pair.
"""

import argparse
import contextlib
import http.client
import json
import pathlib
import shutil
import statistics
import sys
import tempfile
import time

import servers
from push import load

sys.path += [str(servers.ROOT / "scripts"), str(servers.ROOT / "tests/e2e/support")]
from browser import CHROMIUM, NO_CHROMIUM, Dashboard, chromium

QUEUE = "queue-0000"
ROWS = "main tbody tr"
# The fragment of each page, and an element that exists only when its data has arrived.
PAGES = {"overview": ROWS, "queues": ROWS, f"queues?queue={QUEUE}": ROWS, f"queues?queue={QUEUE}&tab=partitions": ROWS,
         f"queues?queue={QUEUE}&tab=messages": ROWS, f"queues?queue={QUEUE}&tab=options": "main input", "groups": ROWS, "dead-letters": ROWS,
         f"dead-letters?queue={QUEUE}": ROWS, "lake": "main section", "cluster": ROWS, "state": "main section", "tenants": "main section"}
# Resolves to the milliseconds from the start of the navigation to the frame that shows the data.
TIMER = """selector => { window.shown = new Promise(resolve => new MutationObserver((_, observer) => {
    if (!document.querySelector(selector) || document.querySelector('[aria-busy]')) return;
    observer.disconnect();
    requestAnimationFrame(() => resolve(performance.now()));
}).observe(document, {childList: true, subtree: true})); }"""


def call(connection: http.client.HTTPConnection, path: str, body=None):
    connection.request("GET" if body is None else "POST", f"/api/v1/{path}", body and json.dumps(body))
    response = connection.getresponse()
    text = response.read()
    if response.status >= 300:
        raise SystemExit(f"{path} returned {response.status}: {text[:200]}")
    return json.loads(text or "null")


def fill(port: int, queues: int, partitions: int) -> None:
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=120)) as connection:
        for queue in (f"queue-{n:04}" for n in range(queues)):
            for first in range(0, partitions // queues, 5000):
                names = range(first, min(first + 5000, partitions // queues))
                call(connection, "push", {"items": [{"queue": queue, "partition": f"device-{n}", "payload": n} for n in names]})
            popped = call(connection, f"pop/queue/{queue}?consumerGroup=g&subscriptionMode=all&batch=64&partitions=64")["messages"]
            acks = [{**{name: message[name] for name in ("transactionId", "partitionId", "leaseId")}, "status": "completed" if n else "dlq"}
                    for n, message in enumerate(popped)]
            call(connection, "ack/batch", {"consumerGroup": "g", "acknowledgments": acks})


def time_pages(browser, url: str) -> float:
    """Returns the seconds of the slowest page."""
    Dashboard(browser, url).open("cluster").close()  # warms up the browser; this page counts nothing
    slowest = 0.0
    for fragment, selector in PAGES.items():
        with contextlib.closing(Dashboard(browser, url)) as tab:
            tab.page.add_init_script(f"({TIMER})({selector!r})")
            tab.page.goto(f"{url}#/{fragment}")
            seconds = tab.page.evaluate("shown") / 1000
            print(f"  {fragment:45}{seconds:6.2f} s")
            if fragment == "overview":
                tab.page.get_by_text("Counting partitions").wait_for(state="detached")
                print(f"  {'  every partition counted':45}{tab.page.evaluate('performance.now()') / 1000:6.2f} s")
            slowest = max(slowest, seconds)
    return slowest


def push_cost_pct(browser, url: str, port: int, rounds: int, seconds: float) -> float:
    def rate(watched: bool) -> float:
        with contextlib.closing(Dashboard(browser, url)) as tab:
            if watched:
                tab.open().page.get_by_text("Counting partitions").wait_for(state="detached")
            time.sleep(1)
            return load("queen", port, 16, 100, seconds)["messages_per_s"]

    load("queen", port, 16, 100, 1)  # warm-up
    ratios = []
    for number in range(rounds):
        rates = {watched: rate(watched) for watched in ((False, True) if number % 2 else (True, False))}
        ratios.append(rates[True] / rates[False])
        print(f"  {rates[False]:>10,} messages/s alone, {rates[True]:>10,} with the dashboard")
    return 100 * (1 - statistics.median(ratios))


def main() -> int:
    arguments = argparse.ArgumentParser()
    arguments.add_argument("--queues", type=int, default=1000)
    arguments.add_argument("--partitions", type=int, default=1_000_000)
    arguments.add_argument("--rounds", type=int, default=10, help="pairs of push rounds; 0 times only the pages")
    arguments.add_argument("--seconds", type=float, default=3, help="of each round; the overview polls every 3")
    arguments.add_argument("--check", action="store_true", help="exit 1 when a goal is missed")
    options = arguments.parse_args()
    if not CHROMIUM:
        raise SystemExit(NO_CHROMIUM)
    print(__doc__)
    work = pathlib.Path(tempfile.mkdtemp(prefix="queen-bench-", dir=servers.BUILD))
    try:
        with servers.queen(work) as server, chromium() as browser:
            url = f"http://127.0.0.1:{server.port}/"
            fill(server.port, options.queues, options.partitions)
            print(f"{options.queues:,} queues, {options.partitions:,} partitions")
            goals = [("slowest page (s)", time_pages(browser, url), "<=", 1.0)]
            if options.rounds:
                cost = push_cost_pct(browser, url, server.port, options.rounds, options.seconds)
                goals.append(("push rate lost to an open dashboard (%)", cost, "<=", 5.0))
    finally:
        shutil.rmtree(work, ignore_errors=True)
    return 1 if servers.check_goals(goals) and options.check else 0


if __name__ == "__main__":
    sys.exit(main())
