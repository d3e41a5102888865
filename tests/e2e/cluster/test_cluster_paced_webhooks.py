"""Runs examples/paced-webhooks on three nodes, kills the leader, and counts the requests that reach the receiver."""

import collections
import http.server
import itertools
import json
import os
import subprocess
import sys
import threading
import time

import pytest

from harness import ROOT
from waiting import wait_until

Limit = collections.namedtuple("Limit", "per_second burst")
# As the example sets them.
PER_CUSTOMER, OVERALL, CONCURRENCY = Limit(2, 1), Limit(50, 5), 10
JITTER_SECONDS = 1
RESPONSE_SECONDS = 0.1
SECONDS_BEFORE, SECONDS_AFTER = 8, 12  # the election; the rate is measured in both


class Webhook(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        body, receiver = json.loads(self.rfile.read(int(self.headers["Content-Length"]))), self.server
        with receiver.lock:
            receiver.times.append(time.monotonic())
            receiver.by_customer[body["customer"]].append((receiver.times[-1], body["event"]))
            receiver.open += 1
            receiver.open_max = max(receiver.open_max, receiver.open)
        time.sleep(RESPONSE_SECONDS)
        with receiver.lock:
            receiver.open -= 1
        self.send_response_only(204)
        self.end_headers()


class Receiver(http.server.ThreadingHTTPServer):
    request_queue_size = 64  # a connection that does not fit is repeated a second later

    def __init__(self):
        super().__init__(("127.0.0.1", 0), Webhook)
        self.lock = threading.Lock()
        self.times, self.by_customer = [], collections.defaultdict(list)
        self.open = self.open_max = 0

    def rate(self, start: float, seconds: float) -> float:
        return sum(start <= at < start + seconds for at in self.times) / seconds


@pytest.fixture
def receiver():
    with Receiver() as server:
        threading.Thread(target=server.serve_forever).start()
        yield server
        server.shutdown()


def excess(times: list[float], limit: Limit) -> float:
    """The most requests by which an interval exceeds what the limit allows in it and the jitter."""
    return max(
        last - first + 1 - limit.burst - limit.per_second * (times[last] - times[first] + JITTER_SECONDS)
        for first, last in itertools.combinations(range(len(times)), 2)
    )


@pytest.mark.full
@pytest.mark.serial
@pytest.mark.parametrize(
    "customers", [pytest.param(10, id="each_customer_at_its_limit"), pytest.param(50, id="all_at_the_common_limit")]
)
def test_the_limits_hold_and_are_used_when_the_leader_is_killed(cluster, receiver, customers):
    allowed = min(customers * PER_CUSTOMER.per_second, OVERALL.per_second)
    events = allowed * (SECONDS_BEFORE + SECONDS_AFTER + 4) // customers
    backlog = {f"customer{number}": events for number in range(customers)}
    command = [
        sys.executable,
        ROOT / "examples/paced-webhooks/sender.py",
        f"--url=http://127.0.0.1:{receiver.server_port}/",
        *(f"{name}={count}" for name, count in backlog.items()),
    ]
    leader, *followers = cluster.roles()
    environment = {**os.environ, "QUEEN_URL": ",".join(node.url("") for node in cluster)}
    with subprocess.Popen(command, env=environment, stdout=subprocess.DEVNULL) as sender:
        try:
            wait_until(lambda: receiver.times)
            time.sleep(JITTER_SECONDS + SECONDS_BEFORE)
            killed = time.monotonic()
            leader.kill9()
            cluster.leader(followers)
            elected = time.monotonic()
            assert sender.wait(120) == 0
        finally:
            sender.kill()

    rates = (
        receiver.rate(killed - SECONDS_BEFORE, SECONDS_BEFORE),
        receiver.rate(elected + JITTER_SECONDS, SECONDS_AFTER),
    )
    print(
        f"{allowed}/s allowed; {rates[0]:.1f}/s before and {rates[1]:.1f}/s after an election of "
        f"{elected - killed:.1f} s; at most {receiver.open_max} at a time"
    )
    assert excess(receiver.times, OVERALL) <= 0
    assert receiver.open_max <= CONCURRENCY
    for customer in backlog:
        times, received = zip(*receiver.by_customer[customer])
        assert excess(times, PER_CUSTOMER) <= 0, customer
        # An event whose ack was lost with the leader is repeated, before the next one.
        assert [event for event, _ in itertools.groupby(received)] == list(range(1, events + 1)), customer
    assert min(rates) >= 0.9 * allowed
