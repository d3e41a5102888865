"""Runs the programs of examples/, and checks what its README says about them."""

import contextlib
import http.server
import json
import os
import queue
import re
import subprocess
import sys
import threading

import pytest

from harness import GO_ENVIRONMENT, ROOT
from kafka_support import bootstrap_of, kafka_env
from postgres import Postgres
from sink_settings import FAST
from tokens import HMAC_SETTINGS, call, token
from waiting import DEADLINE_SECONDS, wait_until

EXAMPLES = ROOT / "examples"


def by_entity(output: str) -> list[tuple[str, str]]:
    """Groups the lines `entity: text`, without the times at their ends, and keeps the order within each entity."""
    return sorted(re.findall(r"^([a-z0-9-]+): (.*?)(?: after [\d.]+ s)?$", output, re.M), key=lambda line: line[0])


def check_output(program: str, **environment: str) -> None:
    documented = re.search(
        rf"python examples/{program}.*?```text\n(.*?)```", (EXAMPLES / "README.md").read_text(), re.S
    )[1]
    printed = subprocess.check_output(
        [sys.executable, EXAMPLES / program], env={**os.environ, **environment}, text=True, timeout=120
    )
    assert by_entity(printed) == by_entity(documented) != []


def test_the_order_pipeline(make_broker, bucket):
    sink = bucket.settings("*", **FAST, QUEEN_S3_FORMAT="parquet", QUEEN_S3_TABLE="iceberg")
    broker = make_broker(**sink).start()
    check_output("orders/pipeline.py", QUEEN_URL=broker.url(""), **sink)


@pytest.mark.full
def test_the_order_service_with_an_outbox(broker):
    with contextlib.closing(Postgres()) as server:
        database = server.start().database()
        check_output("outbox/shop.py", QUEEN_URL=broker.url(""), DATABASE_URL=database.url())
        wait_until(lambda: not database.slots())


def test_the_paced_webhooks(broker):
    check_output("paced-webhooks/sender.py", QUEEN_URL=broker.url(""))


def test_the_share_consumers(make_broker):
    check_output("kafka-share/parcels.py", KAFKA_BOOTSTRAP=bootstrap_of(make_broker(**kafka_env()).start()))


class Delivery(http.server.BaseHTTPRequestHandler):
    """A worker's request, which stays open until the test responds."""

    def do_POST(self):
        self.payload = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        status = queue.Queue()
        self.respond = status.put
        self.server.deliveries.put(self)
        self.send_response_only(status.get())
        self.end_headers()


class Receiver(http.server.ThreadingHTTPServer):
    def __init__(self):
        super().__init__(("127.0.0.1", 0), Delivery)
        self.deliveries = queue.Queue()

    def expect(self, payload) -> Delivery:
        delivery = self.deliveries.get(timeout=DEADLINE_SECONDS)
        assert delivery.payload == payload
        return delivery


@pytest.fixture
def receiver():
    with Receiver() as server:
        threading.Thread(target=server.serve_forever).start()
        yield server
        server.shutdown()


# Go has to compile net/http first.
@pytest.fixture(params=["javascript", pytest.param("go", marks=pytest.mark.full)])
def start_worker(request, receiver, tmp_path):
    command = ["node", EXAMPLES / "javascript-worker/worker.mjs"]
    if request.param == "go":
        command = [tmp_path / "worker"]
        subprocess.run(
            ["go", "build", "-o", *command, EXAMPLES / "go-worker/worker.go"],
            env={**os.environ, **GO_ENVIRONMENT},
            check=True,
        )

    def start(broker, scheme="http://", **environment: str) -> subprocess.Popen:
        worker = subprocess.Popen(
            [*command, f"{scheme}127.0.0.1:{receiver.server_port}/"],
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
            env={**os.environ, "QUEEN_URL": broker.url(""), **environment},
        )
        stack.callback(stack.enter_context(worker).kill)
        return worker

    with contextlib.ExitStack() as stack:
        yield start


def webhooks(*names: str) -> list[dict]:
    return [{"queue": "webhooks", "partition": name[0], "transactionId": name, "payload": name} for name in names]


def test_a_worker_keeps_the_order_through_failures_and_finishes_its_delivery_on_sigterm(broker, receiver, start_worker):
    broker.push(webhooks("a1", "a2"))
    worker = start_worker(broker)
    slow = receiver.expect("a1")
    broker.push(webhooks("b1", "b2"))
    receiver.expect("b1").respond(400)
    receiver.expect("b2").respond(200)
    slow.respond(503)
    retry = receiver.expect("a1")
    retry.respond(200)
    last = receiver.expect("a2")
    assert slow.headers["Idempotency-Key"] == retry.headers["Idempotency-Key"] != last.headers["Idempotency-Key"]

    worker.terminate()
    wait_until(lambda: not broker.parked_pops().get("webhooks"))
    last.respond(200)
    assert worker.wait(DEADLINE_SECONDS) == 0
    assert [text for _, text in by_entity(worker.stdout.read())] == [
        "a1 failed",
        "a1 completed",
        "a2 completed",
        "b1 dlq",
        "b2 completed",
    ]
    assert broker.get("/api/v1/resources/queues/webhooks/depth", group="delivery").json()["pending"] == 0
    [dead] = broker.get("/api/v1/dlq", queue="webhooks").json()["messages"]
    assert dead["data"] == "b1"
    assert dead["errorMessage"] == "HTTP 400"


def test_a_worker_needs_an_http_url_and_does_not_change_numbers(broker, receiver, start_worker):
    payload = {"id": 2**53 + 1, "beyond a double": [10**400]}
    broker.push([{"queue": "webhooks", "payload": payload}])
    for scheme in ("", "ftp://"):
        refused = start_worker(broker, scheme)
        assert refused.wait(DEADLINE_SECONDS) != 0
        assert "usage" in refused.stderr.read()
    start_worker(broker)
    receiver.expect(payload).respond(200)


def test_a_worker_exits_without_a_token_but_repeats_its_ack_while_the_broker_is_down(
    make_broker, receiver, start_worker
):
    broker, credential = make_broker(**HMAC_SETTINGS).start(), token(role="read-write")
    refused = start_worker(broker)
    assert refused.wait(DEADLINE_SECONDS) == 1
    assert "HTTP 401" in refused.stderr.read()

    assert call(broker, credential, "POST", "/api/v1/push", json={"items": webhooks("a1", "a2")}).ok
    worker = start_worker(broker, QUEEN_TOKEN=credential)
    first = receiver.expect("a1")
    broker.kill9()
    first.respond(200)
    assert "retrying" in worker.stderr.readline()
    broker.start()
    receiver.expect("a2").respond(200)
