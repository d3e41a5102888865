"""Filtered consumer groups: docs/reference/filters.md."""

import json

import pytest

import qlog_file
from api_errors import status_and_code
from ctl_runner import Ctl
from erasures import erase
from history import HISTORY, configure_history, empty_the_log, push_history
from queue_ops import ack, acked, configure, data_of, dead_letters, depth, item, pop_as, push, seek
from s3_proxy import ErrorResponse, Proxy
from tokens import HMAC_SETTINGS, call, token
from waiting import wait_until

PAID = "data.status = 'paid'"
PAID_LIST = [{"field": "data.status", "op": "=", "value": "paid"}]
SUBSCRIPTION = "/api/v1/consumer-groups/g/subscription"


def orders(*statuses: str) -> list[dict]:
    return [{"n": number, "status": status} for number, status in enumerate(statuses)]


def numbers(popped: dict) -> list[int]:
    assert popped["filtered"] is True
    return [payload["n"] for payload in data_of(popped)]


def try_pop(node, queue: str = "q", **params):
    return node.get(f"/api/v1/pop/queue/{queue}", **{"consumerGroup": "g", "subscriptionMode": "all", **params})


def log_entries(node) -> int:
    return node.get("/health").json()["raft"]["applied"]


def test_a_group_gets_only_matches_and_other_groups_get_everything(broker):
    push(broker, "q", *orders("new", "paid", "new", "paid", "new"))

    popped = pop_as(broker, "q", where=PAID, batch=10)

    assert (numbers(popped), [message["offset"] for message in popped["messages"]]) == ([1, 3], [1, 3])
    assert acked(ack(broker, popped["messages"], group="g"))
    assert numbers(pop_as(broker, "q")) == []
    assert depth(broker, "q", "g")["pending"] == 0
    everything = pop_as(broker, "q", "other", batch=10)
    assert len(everything["messages"]) == 5
    assert "filtered" not in everything


def test_both_spellings_are_one_filter_and_lists_show_it(broker):
    push(broker, "q", *orders("paid", "paid", "paid"))
    for where in (PAID, json.dumps(PAID_LIST), '[["data.status","==","paid"]]'):
        assert acked(ack(broker, pop_as(broker, "q", where=where)["messages"], group="g"))

    [listed] = broker.get("/api/v1/consumer-groups").json()
    for shown in (listed, broker.get("/api/v1/consumer-groups/g").json()["q"], depth(broker, "q", "g")):
        assert (shown["filtered"], shown["where"]) == (True, PAID_LIST)


def test_headers_partitions_and_binary_payloads(broker):
    kind = [{"name": "kind", "value": "sent"}]
    broker.push(
        [
            item(partition="eu-1", payload={"n": 0}, headers=kind),
            item(partition="eu-1", payload={"n": 1}),
            item(partition="us-1", payload={"n": 2}, headers=kind),
            {"queue": "q", "partition": "eu-1", "payloadBase64": "Af8=", "headers": kind},
        ]
    )

    def offsets(group: str, where: str) -> list[int]:
        popped = pop_as(broker, "q", group, where=where, batch=10, partitions=4)
        return [message["offset"] for message in popped["messages"]]

    assert offsets("a", "headers.kind in ('paid', 'sent') AND partition prefix 'eu-'") == [0, 2]
    assert offsets("b", "partition = 'eu-1' and data exists") == [0, 1]


@pytest.mark.parametrize(
    "params,code",
    [
        ({"where": "data.status = paid"}, "bad_where"),
        ({"where": "data.a = 1 or data.b = 2"}, "bad_where"),
        ({"where": "status = 'paid'"}, "bad_where"),
        ({"where": "data.items[0].a = 1"}, "bad_where"),
        ({"where": " and ".join(["data.a = 1"] * 17)}, "bad_where"),
        ({"where": PAID, "consumerGroup": None}, "bad_request"),
        ({"where": PAID, "conflation": "true"}, "bad_request"),
        ({"where": PAID, "queue": "missing"}, "queue_not_found"),
    ],
)
def test_a_refused_pop_registers_nothing(broker, params, code):
    push(broker, "q", *orders("paid"))
    assert status_and_code(try_pop(broker, **params)) == (400, code)
    assert broker.get("/api/v1/consumer-groups").json() == []


def test_a_pop_never_changes_a_filter(broker):
    push(broker, "q", *orders("new", "paid"))
    assert numbers(pop_as(broker, "q", where="data.n > 9")) == []
    pop_as(broker, "q", "plain")

    other = try_pop(broker, where=PAID)

    assert status_and_code(other) == (400, "where_mismatch")
    assert "data.n" in other.json()["error"]
    assert status_and_code(try_pop(broker, where=PAID, consumerGroup="plain")) == (400, "where_mismatch")


def test_a_pop_by_label_obeys_a_stored_filter_and_sets_none(broker):
    configure(broker, "q", namespace="shop")
    assert numbers(pop_as(broker, "q", where=PAID)) == []
    push(broker, "q", *orders("new", "paid"))
    label = {"namespace": "shop", "consumerGroup": "g", "batch": 10}

    assert broker.get("/api/v1/pop", where=PAID, **label).status_code == 400
    assert [one["data"]["n"] for one in broker.get("/api/v1/pop", **label).json()["messages"]] == [1]


def test_a_replaced_filter_applies_from_the_cursor_and_survives_a_crash(broker):
    push(broker, "q", *orders("paid", "new", "sent", "paid"))
    assert acked(ack(broker, pop_as(broker, "q", where=PAID)["messages"], group="g"))
    assert broker.post(SUBSCRIPTION, {"queue": "q", "where": "data.status != 'new'"}).ok
    seek(broker, "g", "q", timestamp="2000-01-01T00:00:00Z")
    broker.kill9()

    popped = pop_as(broker.start(), "q", batch=10)
    assert numbers(popped) == [0, 2, 3]
    assert acked(ack(broker, popped["messages"], group="g"))

    assert broker.post(SUBSCRIPTION, {"queue": "q", "where": []}).ok
    push(broker, "q", *orders("new"))
    assert data_of(pop_as(broker, "q")) == orders("new")


def test_a_queue_takes_64_filters(broker):
    configure(broker, "q")
    for number in range(64):
        pop_as(broker, "q", f"g{number}", where=PAID)
    assert status_and_code(try_pop(broker, where=PAID)) == (400, "too_many_readers")


def test_a_waiting_pop_passes_other_messages_and_returns_the_match(broker):
    configure(broker, "q")
    with Ctl(broker.url("")).running("pop", "q", "--cg", "g", "--where", PAID, "--wait", "--timeout", "60s") as waiting:
        broker.wait_parked("q")
        for payload in orders("new", "new", "paid"):
            push(broker, "q", payload)
        assert json.loads(waiting.stdout.readline())["data"] == {"n": 2, "status": "paid"}


def test_only_a_match_becomes_a_dead_letter_and_its_redrive_is_not_tested_again(broker):
    configure(broker, "q", retryLimit=0)
    push(broker, "q", *orders("new", "paid", "new"))
    ack(broker, pop_as(broker, "q", where=PAID)["messages"], "failed", "g")
    assert [letter["data"]["n"] for letter in dead_letters(broker, "q")] == [1]

    ctl = Ctl(broker.url(""))
    ctl("cg", "filter", "g", "q", "data.n > 9")
    ctl("dlq", "redrive", "q", "--cg", "g", "--detach")

    assert numbers(wait_until(lambda: pop_as(broker, "q"), data_of)) == [1]


def test_search_finds_what_the_group_would_get(broker):
    push(broker, "q", *orders("new", "paid", "paid"))
    found = Ctl(broker.url("")).json("messages", "search", "q", "--where", PAID + " and data.n >= 2")
    assert data_of(found) == [{"n": 2, "status": "paid"}]
    assert status_and_code(broker.get("/api/v1/resources/queues/q/search", where="data.n")) == (400, "bad_where")


def test_erased_matches_are_not_delivered(broker):
    for partition in ("ada", "bob"):
        push(broker, "orders", *orders("new", "paid"), partition=partition)
    assert numbers(pop_as(broker, "orders", partition="bob", where=PAID)) == [1]

    erase(broker, "ada")

    assert numbers(pop_as(broker, "orders", partitions=8, batch=10)) == []


def test_setting_a_filter_needs_the_group_on_every_partition(make_broker):
    broker = make_broker(**HMAC_SETTINGS).start()
    assert call(broker, token(role="admin"), "POST", "/api/v1/push", json={"items": [item(partition="ada")]}).ok
    narrow = token(role="admin", grants=[{"queue": "q", "partition": "ada", "ops": ["consume"]}])
    path, group = "/api/v1/pop/queue/q/partition/ada", {"consumerGroup": "g"}

    assert call(broker, narrow, "GET", path, params={**group, "where": PAID}).status_code == 403
    assert call(broker, narrow, "GET", path, params=group).ok


@pytest.mark.parametrize("others", [50_000, pytest.param(1_000_000, marks=[pytest.mark.full, pytest.mark.long])])
def test_one_match_behind_many_others_takes_few_entries_and_no_rate_tokens(broker, others):
    configure(broker, "q", rateLimit={"messages": 1, "seconds": 1}, dedupWindowSeconds=0)
    for _ in range(others // 10_000):
        push(broker, "q", *[{"status": "new"}] * 10_000)
    push(broker, "q", *orders("paid"))
    before = log_entries(broker)

    assert numbers(pop_as(broker, "q", where=PAID, timeout=60_000)) == [0]
    assert log_entries(broker) - before < 300 * others / 1_000_000 + 5 * (others < 1_000_000)


def test_without_a_consumer_lag_and_the_backlog_of_max_size_reach_zero(broker):
    configure(broker, "q", maxSize=1_000)
    assert numbers(pop_as(broker, "q", where=PAID)) == []
    for _ in range(3):
        broker.push([item(partition=f"p{number % 20}", payload={"status": "new"}) for number in range(1_000)])
        wait_until(lambda: depth(broker, "q", "g")["pending"] == 0)

    push(broker, "q", *orders("new", "paid", "new"))
    wait_until(lambda: depth(broker, "q", "g")["pending"] == 2)
    assert numbers(pop_as(broker, "q")) == [1]


def test_a_damaged_record_stops_its_partition_until_it_is_repaired(broker):
    configure(broker, "q")
    for payload in [{"status": "new"}, {"n": 1, "status": "paid", "mark": "damaged"}, {"n": 2, "status": "paid"}]:
        push(broker, "q", payload)
    [log] = [path for path in broker.directory.rglob("*.qlog") if b'"damaged"' in path.read_bytes()]
    position = log.read_bytes().index(b'"damaged"')
    qlog_file.flip(log, position)

    for _ in range(3):
        assert try_pop(broker, where=PAID).status_code >= 500
    assert depth(broker, "q", "g")["pending"] >= 2

    qlog_file.flip(log, position)
    assert numbers(wait_until(lambda: try_pop(broker, batch=10), lambda response: response.ok).json()) == [1, 2]


def test_a_missing_key_stops_its_partition_until_the_key_is_back(make_broker):
    broker, key = make_broker(), {"QUEEN_ENCRYPTION_KEY": "7" * 64}
    configure(broker.start(**key), "q", encryptionEnabled=True)
    push(broker, "q", *orders("new", "paid"))
    broker.terminate()

    broker.start()
    for _ in range(3):
        assert try_pop(broker, where=PAID).status_code >= 500
    assert depth(broker, "q", "g")["pending"] == 2
    broker.terminate()

    assert numbers(pop_as(broker.start(**key), "q")) == [1]


def test_an_unavailable_bucket_stops_its_partition_until_it_is_back(make_broker, bucket):
    proxy = Proxy(bucket.server_info["endpoint"]).start()
    try:
        broker = make_broker(**{**bucket.settings("orders", **HISTORY), "QUEEN_S3_ENDPOINT": proxy.endpoint}).start()
        configure_history(broker)
        push_history(broker, ["ada"], range(3))
        empty_the_log(broker)
        push_history(broker, ["ada"], range(3, 5))
        proxy.inject(ErrorResponse("GET", ".parquet", 10**6, 403, "AccessDenied"))

        for _ in range(3):
            assert status_and_code(try_pop(broker, "orders", where="data.n in (1, 4)")) == (503, "lake_unavailable")

        proxy.clear_faults()
        popped = wait_until(lambda: try_pop(broker, "orders"), lambda response: response.ok).json()
        assert numbers(popped)[0] == 1
    finally:
        proxy.stop()
