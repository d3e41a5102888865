"""The connector engine `http`: docs/reference/http-delivery.md."""

import contextlib
import json
import re
import threading

import pytest

from api_errors import status_and_code
from certificates import Authority
from cluster import Cluster
from ctl_runner import Ctl
from erasures import erase, wait_erasure
from postgres import (
    CONNECTORS,
    check_connector,
    get_connector,
    put_connector,
    try_put_connector,
    wait_error,
    wait_phase,
    wait_status,
)
from proxy import start_proxy
from queue_ops import configure, dead_letters, depth, item, push
from receiver import SECRET, Receiver, secret_of
from tokens import HMAC_SETTINGS, call, token
from waiting import wait_until

KEY = {"QUEEN_ENCRYPTION_KEY": "7" * 64}


@pytest.fixture
def broker(make_broker):
    """Its queue `q` makes a dead letter of a message that has failed three times."""
    made = make_broker(**KEY).start()
    configure(made, "q", retryLimit=2, retryDelay=1)
    return made


def fill(node, partitions: int, count: int) -> dict[str, list[int]]:
    """Pushes the numbers below `count` to each partition, and returns them."""
    items = [item(partition=f"p{partition}", payload=n) for n in range(count) for partition in range(partitions)]
    for first in range(0, len(items), 5_000):
        node.push(items[first : first + 5_000])
    return {f"p{partition}": list(range(count)) for partition in range(partitions)}


def wait_drained(node) -> None:
    wait_status(node, "hook", lambda status: status["requests"] > 0)
    wait_until(lambda: depth(node, "q", "http-hook")["pending"] == 0, explain=lambda: get_connector(node, "hook"))


def rejecting(payload, status):
    return lambda delivery: status if payload in (message["data"] for message in delivery.messages) else 200


def test_a_request_has_the_message_its_signature_and_the_fixed_headers(broker, receiver):
    put_connector(broker, "hook", receiver.document({"headers": {"Authorization": "Bearer hidden"}}))
    broker.push([item(payload={"total": 9007199254740993}, transactionId="t", headers=[{"name": "h", "value": "v"}])])

    [request] = wait_until(lambda: receiver.requests)

    [message] = request.messages
    assert (message["queue"], message["partition"], message["offset"], message["transactionId"]) == ("q", "p", 0, "t")
    assert (message["data"], message["headers"]) == ({"total": 9007199254740993}, {"h": "v"})
    assert (request.headers["webhook-id"], request.headers["authorization"]) == (message["id"], "Bearer hidden")
    wait_drained(broker)


@pytest.mark.parametrize("batch", [1, 7])
def test_partitions_stay_in_order_on_few_connections(broker, receiver, batch):
    expected = fill(broker, 20, 30)
    put_connector(broker, "hook", receiver.document(batch=batch, concurrency=4))

    wait_status(broker, "hook", lambda status: status["messages"] == 600)

    assert receiver.by_partition() == expected
    assert len(receiver.accepted) == 600
    assert max(len(request.messages) for request in receiver.requests) == batch
    assert len(receiver.connections) <= 4
    wait_drained(broker)


def test_partitions_are_delivered_in_parallel(broker, receiver):
    together = threading.Barrier(4, timeout=60)
    receiver.respond = lambda _: 200 if together.wait() >= 0 else 500
    expected = fill(broker, 4, 1)
    put_connector(broker, "hook", receiver.document())
    receiver.wait_for(expected)


def test_only_matches_are_delivered(broker, receiver):
    fill(broker, 2, 10)
    put_connector(broker, "hook", receiver.document(where="data in (3, 7)"))
    receiver.wait_for({"p0": [3, 7], "p1": [3, 7]})
    wait_drained(broker)

    by_hand = broker.post("/api/v1/consumer-groups/http-hook/subscription", {"queue": "q", "where": "data = 1"})
    assert by_hand.status_code == 409
    assert "sink.where" in by_hand.text

    put_connector(broker, "hook", receiver.document(where="data = 1"))
    wait_until(lambda: depth(broker, "q", "http-hook")["where"][0]["value"] == 1)
    push(broker, "q", 3, 1, partition="p0")
    receiver.wait_for({"p0": [3, 7, 1], "p1": [3, 7]})


@pytest.mark.parametrize("status", [400, 422, 500])
@pytest.mark.parametrize("batch", [1, 10])
@pytest.mark.parametrize("payloads", [["bad"], ["bad", 2], [1, "bad", 2]], ids=["alone", "first", "between"])
@pytest.mark.sample(6)
def test_a_message_that_always_fails_becomes_the_only_dead_letter(broker, receiver, status, batch, payloads):
    receiver.respond = rejecting("bad", status)
    push(broker, "q", *payloads)
    put_connector(broker, "hook", receiver.document(batch=batch))

    [letter] = wait_until(lambda: dead_letters(broker, "q"), explain=lambda: get_connector(broker, "hook"))

    assert (letter["data"], letter["errorMessage"]) == ("bad", f"HTTP {status}")
    wait_drained(broker)
    assert receiver.by_partition().get("p", []) == [payload for payload in payloads if payload != "bad"]
    assert get_connector(broker, "hook")["status"]["error"] is None
    if batch == 1:
        attempts = receiver.attempts_of("bad")
        assert len(attempts) == 3
        assert len({attempt.headers["webhook-id"] for attempt in attempts}) == 1


@pytest.mark.parametrize(
    "status,code",
    [(None, "connection"), (401, "authentication"), (409, "endpoint"), (422, "endpoint"), (502, "endpoint")],
)
@pytest.mark.parametrize("retries", [0, 2])
@pytest.mark.sample(4)
def test_an_outage_makes_no_dead_letters_and_ends_by_itself(broker, receiver, status, code, retries):
    configure(broker, "q", retryLimit=retries)
    receiver.respond = lambda _: status
    if status is None:
        receiver.close()
    expected = fill(broker, 10, 3)
    put_connector(broker, "hook", receiver.document())

    wait_error(broker, "hook", code)
    failed = get_connector(broker, "hook")["status"]["failedRequests"]
    wait_status(broker, "hook", lambda found: found["failedRequests"] >= failed + 3)
    assert '"hook"' in broker.get("/api/v1/advice").text

    receiver.respond = lambda _: 200
    if status is None:
        receiver.start()
    receiver.wait_for(expected)
    wait_phase(broker, "hook", "running")
    assert dead_letters(broker, "q") == []


def dropping_repeats(receiver, respond, repeat_status: int = 200, probe_status: int = 200):
    """`respond` sees only new messages."""

    def outcome(delivery):
        if not delivery.messages:
            return probe_status
        is_repeat = delivery.messages[0]["id"] in (message["id"] for message in receiver.accepted)
        return repeat_status if is_repeat else respond(delivery)

    return outcome


@pytest.mark.parametrize("status,partitions", [(500, 10), (503, 1), (408, 1)])
def test_an_endpoint_that_accepts_only_repeats_and_probes_is_down(broker, receiver, status, partitions):
    expected = fill(broker, partitions, 3)
    receiver.respond = dropping_repeats(receiver, lambda _: status)
    put_connector(broker, "hook", receiver.document())

    wait_error(broker, "hook", "endpoint")
    failed = get_connector(broker, "hook")["status"]["failedRequests"]
    assert wait_status(broker, "hook", lambda found: found["failedRequests"] >= failed + 3)["error"]
    receiver.respond = lambda _: 200

    receiver.wait_for(expected)
    assert dead_letters(broker, "q") == []


def test_batches_that_look_like_an_outage_are_split(broker, receiver):
    configure(broker, "q", retryLimit=0)
    receiver.respond = rejecting(2, 500)
    fill(broker, 2, 5)
    put_connector(broker, "hook", receiver.document(batch=5))

    wait_until(receiver.by_partition, lambda found: [found.get(name, [])[:2] for name in ("p0", "p1")] == [[0, 1]] * 2)
    push(broker, "q", 9)
    receiver.wait_for({"p0": [0, 1, 3, 4], "p1": [0, 1, 3, 4], "p": [9]})


def test_an_operator_frees_a_partition_whose_bad_messages_look_like_an_outage(broker, receiver):
    receiver.respond = rejecting("bad", 500)
    push(broker, "q", "bad", "bad", 1)
    put_connector(broker, "hook", receiver.document())
    wait_status(broker, "hook", lambda status: status["error"] and "422" in status["error"]["message"])

    Ctl(broker.url(""))("partition", "dead-letter", "q", "p", "--cg", "http-hook")

    receiver.wait_for({"p": [1]})


def test_bad_messages_that_looked_like_an_outage_end_once_another_is_accepted(broker, receiver):
    receiver.respond = rejecting("bad", 500)
    broker.push([item(partition=f"p{number}", payload="bad") for number in range(20)])
    put_connector(broker, "hook", receiver.document())
    wait_error(broker, "hook", "endpoint")

    push(broker, "q", 1)

    wait_drained(broker)
    assert [letter["data"] for letter in dead_letters(broker, "q")] == ["bad"] * 20
    wait_phase(broker, "hook", "running")


@pytest.mark.parametrize(
    "payloads,refusal", [([1, "bad", 2], {"repeat_status": 409}), (["bad", 2], {"probe_status": 422})]
)
def test_an_endpoint_may_refuse_repeats_or_probes(broker, receiver, payloads, refusal):
    receiver.respond = dropping_repeats(receiver, rejecting("bad", 500), **refusal)
    push(broker, "q", *payloads)
    put_connector(broker, "hook", receiver.document())

    wait_drained(broker)

    assert [letter["data"] for letter in dead_letters(broker, "q")] == ["bad"]


def test_a_message_of_a_failed_batch_has_a_retry_of_its_own(broker, receiver):
    def respond(delivery) -> int:
        payloads = [message["data"] for message in delivery.messages]
        is_first_alone = payloads == [1] and sum(len(one.messages) == 1 for one in receiver.attempts_of(1)) == 1
        return 500 if "bad" in payloads or is_first_alone else 200

    receiver.respond = respond
    push(broker, "q", 0, 1, "bad", 3)
    put_connector(broker, "hook", receiver.document(batch=4))

    wait_drained(broker)

    assert [letter["data"] for letter in dead_letters(broker, "q")] == ["bad"]
    assert receiver.by_partition() == {"p": [0, 1, 3]}


@pytest.mark.parametrize("response", [429, (422, {"Retry-After": "3600"})])
def test_one_message_does_not_hold_up_the_other_partitions(broker, receiver, response):
    receiver.respond = rejecting("bad", response)
    push(broker, "q", "bad")
    put_connector(broker, "hook", receiver.document(concurrency=1))
    wait_until(lambda: receiver.requests)

    receiver.wait_for(fill(broker, 5, 1))


def test_an_outage_leases_no_backlog_that_would_later_exceed_the_rate_limit(broker, clock, receiver):
    configure(broker, "q", rateLimit={"messages": 2, "seconds": 1})
    receiver.respond = lambda _: 503
    fill(broker, 100, 1)
    put_connector(broker, "hook", receiver.document())

    for _ in range(4):
        requests = len(receiver.requests)
        clock.advance(1)
        wait_until(lambda: len(receiver.requests) > requests)

    assert depth(broker, "q", "http-hook")["processing"] <= 4


def test_a_new_subscription_gets_all_that_is_pushed_after_the_put(broker, receiver):
    push(broker, "q", "old")
    put_connector(broker, "hook", receiver.document(subscriptionMode="new"))
    broker.kill9()
    push(broker.start(), "q", "new")
    receiver.wait_for({"p": ["new"]})


def test_retry_after_is_obeyed_and_uses_no_retry(broker, receiver):
    configure(broker, "q", retryLimit=0)
    receiver.respond = lambda _: (429, {"Retry-After": "2"}) if len(receiver.requests) == 1 else 200
    push(broker, "q", 1)
    put_connector(broker, "hook", receiver.document())

    receiver.wait_for({"p": [1]})

    first, second = receiver.requests
    assert second.at - first.at >= 2


def test_the_rate_limit_of_the_queue_applies(broker, receiver):
    configure(broker, "q", rateLimit={"messages": 1, "seconds": 3_600, "burst": 3})
    fill(broker, 1, 10)
    put_connector(broker, "hook", receiver.document())

    wait_until(lambda: depth(broker, "q", "http-hook")["pending"] == 7)

    assert receiver.by_partition() == {"p0": [0, 1, 2]}


def test_a_redirect_is_not_followed(broker, receiver):
    with contextlib.closing(Receiver().start()) as elsewhere:
        receiver.respond = lambda _: (307, {"Location": elsewhere.url})
        push(broker, "q", 1)
        put_connector(broker, "hook", receiver.document())

        assert "redirect" in wait_error(broker, "hook", "endpoint")["message"]
        assert elsewhere.connections == []


def write_forever(handler) -> None:
    handler.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n")
    while True:
        handler.wfile.write(b"x" * 65_536)


def write_nothing(handler) -> None:
    handler.rfile.read()


def test_an_endless_response_counts_by_its_status_and_a_silent_endpoint_times_out(broker, receiver):
    configure(broker, "q", retryLimit=0)
    receiver.respond = lambda delivery: write_nothing if delivery.messages[0]["data"] == "silent" else write_forever
    push(broker, "q", "endless", "silent", "last")
    put_connector(broker, "hook", receiver.document({"timeoutSeconds": 1}))

    wait_until(lambda: receiver.attempts_of("last"))

    [letter] = dead_letters(broker, "q")
    assert letter["data"] == "silent"
    assert "no response" in letter["errorMessage"]


def test_during_a_rotation_either_secret_verifies(broker, receiver):
    put_connector(broker, "hook", receiver.document({"secrets": [SECRET, secret_of("second")]}))
    push(broker, "q", 1)
    receiver.wait_for({"p": [1]})

    receiver.secret = secret_of("second")
    push(broker, "q", 2)

    receiver.wait_for({"p": [1, 2]})
    assert receiver.unverified == 0


def test_secrets_are_sealed_kept_and_never_sent_to_another_host(broker, receiver):
    put_connector(broker, "hook", receiver.document({"headers": {"X-Key": "credential"}}))
    shown = get_connector(broker, "hook")
    assert (shown["endpoint"]["secretsSet"], shown["endpoint"]["headerNames"]) == (1, ["X-Key"])
    for secret in (SECRET[6:], "credential"):
        assert secret not in json.dumps(shown) + broker.log()
        assert broker.files_with(".", secret) == []

    shown["endpoint"]["url"] += "/other-path"
    put_connector(broker, "hook", shown)
    push(broker, "q", 1)
    assert wait_until(lambda: receiver.requests)[0].headers["x-key"] == "credential"

    shown["endpoint"]["url"] = "http://127.0.0.1:1/"
    for again in ({}, {"secrets": [SECRET]}):
        moved = try_put_connector(broker, "hook", shown | {"endpoint": shown["endpoint"] | again})
        assert moved.status_code == 400, moved.text
        assert "endpoint.secrets" in moved.text, moved.text


def test_https_verifies_the_certificate(broker, work):
    pair = Authority(work).issue()
    with contextlib.closing(Receiver(pair).start()) as receiver:
        [problem] = check_connector(broker, "hook", receiver.document())
        assert problem["code"] == "connection"
        assert "certificate" in problem["message"]

        put_connector(broker, "hook", receiver.document({"caCert": pair.ca_file.read_text()}))
        push(broker, "q", 1)
        receiver.wait_for({"p": [1]})


@pytest.mark.parametrize(
    "endpoint,sink,text",
    [
        ({"url": "example.com/hook"}, {}, "endpoint.url"),
        ({"url": "ftp://127.0.0.1/"}, {}, "endpoint.url"),
        ({"url": "http://user:hidden@127.0.0.1:1/"}, {}, "endpoint.url"),
        ({"secrets": ["hidden"]}, {}, "whsec_"),
        ({"secrets": [SECRET] * 3}, {}, "at most 2"),
        ({"headers": {"X-Key": "hidden\r\nHost: other"}}, {}, "endpoint.headers"),
        ({"headers": {"webhook-id": "1"}}, {}, "endpoint.headers"),
        ({"timeout": 5}, {}, "timeout"),
        ({}, {"batch": 0}, "sink.batch"),
        ({}, {"where": "data.a ="}, "where"),
    ],
)
@pytest.mark.sample(4)
def test_a_bad_document_is_refused_without_showing_a_credential(broker, receiver, endpoint, sink, text):
    response = try_put_connector(broker, "hook", receiver.document(endpoint, **sink))
    assert response.status_code == 400, response.text
    assert text in response.text, response.text
    assert "hidden" not in response.text, response.text


def test_a_tenant_reaches_a_private_address_only_if_the_operator_lists_it(make_broker, receiver):
    listed = f"127.0.0.1:{receiver.port}"
    acme = start_proxy(make_broker(**KEY), QUEEN_CONNECTORS_PRIVATE_ENDPOINTS=listed).provision("acme")
    push(acme, "q", 1)

    with contextlib.closing(Receiver().start()) as unlisted:
        assert status_and_code(try_put_connector(acme, "hook", unlisted.document())) == (400, "egress_refused")
        by_name = unlisted.document({"url": unlisted.url.replace("127.0.0.1", "localhost")})
        if try_put_connector(acme, "hook", by_name).ok:
            wait_error(acme, "hook", "egress")
        assert unlisted.connections == []

    put_connector(acme, "hook", receiver.document())
    receiver.wait_for({"p": [1]})


def test_creating_one_needs_admin_and_the_grant_to_consume(make_broker, receiver):
    broker = make_broker(**HMAC_SETTINGS, **KEY).start()

    def status(**claims) -> int:
        return call(broker, token(**claims), "PUT", f"{CONNECTORS}/hook", json=receiver.document()).status_code

    assert status(role="read-write") == 403
    assert status(role="admin", grants=[{"queue": "other", "ops": ["all"]}]) == 403
    assert status(role="admin") == 200


def test_an_erasure_names_the_endpoint_and_ends_the_delivery_of_its_partition(broker, receiver):
    receiver.close()
    push(broker, "orders", 1, 2, partition="ada")
    push(broker, "orders", 3, partition="bob")
    put_connector(broker, "hook", receiver.document(queue="orders"))
    wait_error(broker, "hook", "connection")

    erase(broker, "ada")
    receiver.start()

    receiver.wait_for({"bob": [3]})
    assert "HTTP endpoint" in json.dumps(wait_erasure(broker, "ada", lambda _: True))


def test_metrics_count_messages_and_failures(broker, receiver):
    receiver.respond = rejecting("bad", 422)
    push(broker, "q", 1, "bad")
    put_connector(broker, "hook", receiver.document())

    def metrics() -> dict[str, str]:
        return dict(re.findall(r"^queen_webhook_(\w+)\S* (\d+)$", broker.get("/metrics/prometheus").text, re.M))

    counts = {"messages_total": "1", "requests_total": "5", "failed_requests_total": "3", "dead_letters_total": "1"}
    wait_until(metrics, lambda found: found == {**counts, "failing": "0"})


def test_queenctl_creates_one_and_apply_finds_it_unchanged(broker, receiver, work):
    ctl = Ctl(broker.url(""), HOOK_SECRET=SECRET)
    (work / "secret").write_bytes(b"\xef\xbb\xbf" + SECRET.encode() + b"\r\n")
    ctl(
        "connector",
        "http",
        "hook",
        receiver.url,
        "--queue",
        "q",
        "--where",
        "data > 1",
        "--secret-file",
        work / "secret",
    )
    push(broker, "q", 1, 2)
    receiver.wait_for({"p": [2]})

    manifest = {
        "kind": "Connector",
        "name": "hook",
        "endpoint": {"url": receiver.url, "secretsEnv": "HOOK_SECRET"},
        "sink": {"queue": "q", "where": "data > 1"},
    }
    ctl("apply", "-f", "-", stdin=json.dumps(manifest), status=4)
    manifest["sink"]["where"] = None
    assert "sink.where" in ctl.error("apply", "-f", "-", stdin=json.dumps(manifest))
    assert SECRET not in ctl.error("connector", "http", "other", receiver.url, "--queue", "q", "--secret-file", SECRET)
    assert "hook" in ctl("connector", "list", "-o", "table").stdout


@pytest.mark.long
@pytest.mark.parametrize("count,batch", [(2_000, 3), pytest.param(100_000, 1, marks=pytest.mark.full)])
def test_every_message_arrives_in_order_through_leader_kills_and_an_outage(work, receiver, count, batch):
    with contextlib.closing(Cluster(work / "cluster", **KEY)) as cluster:
        leader = cluster.start().leader()
        configure(leader, "q", retryLimit=0)
        expected = fill(leader, 100, count // 100)

        # The endpoint waits at each quarter until the fault is there, so none comes after the last message.
        allowed = threading.Semaphore(count // 4 // batch)
        receiver.respond = lambda _: 200 if allowed.acquire(timeout=60) else 500
        put_connector(leader, "hook", receiver.document({"timeoutSeconds": 120}, batch=batch))
        for quarter, fault in enumerate(["kill", "outage", "kill"], 1):
            wait_until(lambda: len(receiver.requests) > quarter * (count // 4 // batch), seconds=300)
            if fault == "kill":
                leader.kill9()
                killed, leader = leader, cluster.leader()
                killed.start()
            else:
                receiver.close()
                wait_error(leader, "hook", "connection")
                receiver.start()
            allowed.release(count // 4 // batch if quarter < 3 else count)

        receiver.wait_for(expected, seconds=300, interval=0.5)
        wait_until(lambda: depth(leader, "q", "http-hook")["pending"] == 0)
        assert receiver.unverified == 0
        assert dead_letters(leader, "q") == []
        assert not cluster.crashes()
