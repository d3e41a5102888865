"""Responses that are many times as large as what they are read from, as when JSON takes six bytes for
each control character."""

import itertools
import json

import pytest
from queen.http.push_binary import PushBatch, encode_transaction_frames

from ctl_runner import Ctl
from memory import stalled_clients
from node_load import LIMIT_MIB, WATERMARK_MIB, peak_anonymous_mib, reset_peak
from waiting import wait_until

MIB = 1 << 20
ROWS = 24
# With a budget of 1 MiB a pop may have about 512 KiB and a page 768 KiB, and either ends with a whole row.
RESPONSE_BYTES_MAX = 800 << 10


def control_text(number: int, length: int = 10_000) -> str:
    return f"{number:04}" + "\x01" * length


def quoted_headers(length: int) -> list[dict]:
    """Because of the null, a response has the text both in `headers` and in `headerList`."""
    return [{"name": "text", "value": '"' * length}, {"name": "null", "value": None}]


@pytest.fixture
def small(make_broker):
    return make_broker(QUEEN_RESPONSE_BUDGET_MB="1").start()


def push_long_ids(broker, partitions: int = 1) -> list[str]:
    ids = [control_text(number) for number in range(ROWS)]
    broker.push(
        [
            {"queue": "q", "partition": f"p{number % partitions}", "transactionId": id, "payload": 1}
            for number, id in enumerate(ids)
        ]
    )
    return ids


def bounded_json(response) -> dict:
    assert response.status_code == 200, response.text[:400]
    assert len(response.content) < RESPONSE_BYTES_MAX
    return response.json()


def rows_of_all_pages(broker, path: str, field: str) -> list[dict]:
    rows, offset = [], 0
    while offset is not None:
        page = bounded_json(broker.get(path, limit=1000, offset=offset))
        rows += page[field]
        offset = page["pagination"].get("nextOffset")
    return rows


def post_trace(broker, **fields) -> None:
    response = broker.post("/api/v1/traces", {"transactionId": "t", "traceNames": ["k"], **fields})
    assert response.status_code == 201, response.text


# ---- pages ----


def test_pages_of_messages_end_early_and_together_have_each_message_once(small):
    ids = push_long_ids(small, partitions=3)

    rows = rows_of_all_pages(small, "/api/v1/messages", "messages")

    assert sorted(row["transactionId"] for row in rows) == ids


def test_pages_of_messages_with_long_headers_end_early(small):
    small.push([{"queue": "q", "payload": number, "headers": quoted_headers(10_000)} for number in range(ROWS)])

    rows = rows_of_all_pages(small, "/api/v1/messages", "messages")

    assert [row["offset"] for row in rows] == list(reversed(range(ROWS)))


def test_pages_of_dead_letters_end_early(small):
    ids = push_long_ids(small)
    while popped := small.pop("q", batch=ROWS):
        small.ack_all(popped, status="dlq")

    rows = rows_of_all_pages(small, "/api/v1/dlq", "messages")

    assert sorted(row["transactionId"] for row in rows) == ids


@pytest.mark.parametrize("field", ["eventType", "worker", "messageId", "consumerGroup"])
def test_pages_of_traces_end_early(small, field):
    texts = [control_text(number) for number in range(6)]
    for text in texts:
        post_trace(small, **{field: text})

    rows = rows_of_all_pages(small, "/api/v1/traces/by-name/k", "traces")

    assert [row[field] for row in reversed(rows)] == texts


def test_pages_of_timers_end_early(small):
    timers = [
        {
            "op": "schedule",
            "queue": "q",
            "timerKey": f"k{number:02}",
            "delayMs": 10**8,
            "txn": control_text(number),
            "payload": "MQ==",
        }
        for number in range(ROWS)
    ]
    assert small.post("/api/v1/timers", {"operations": timers}).status_code == 200

    keys, after = [], ""
    while after is not None:
        page = bounded_json(small.get("/api/v1/timers/q", after=after))
        keys += [row["timerKey"] for row in page["rows"]]
        after = page["nextAfter"]

    assert keys == [timer["timerKey"] for timer in timers]


def test_a_search_ends_its_step_early(small):
    ids = push_long_ids(small)

    found, cursor = [], ""
    while cursor is not None:
        step = bounded_json(small.get("/api/v1/resources/queues/q/search", pointer="", cursor=cursor))
        found += [row["transactionId"] for row in step["messages"]]
        cursor = step["next"]

    assert found == ids


def test_queenctl_says_how_to_continue_a_page(small):
    push_long_ids(small)
    next_offset = small.get("/api/v1/messages").json()["pagination"]["nextOffset"]

    listed = Ctl(small.url(""))("messages", "list", "--queue", "q", "-o", "json")

    assert f"continue with --offset {next_offset}" in listed.stderr


# ---- deliveries ----


@pytest.mark.parametrize("auto_ack", ["true", "false"])
def test_shortened_pops_deliver_each_message_once(small, auto_ack):
    ids = push_long_ids(small)

    delivered = []
    while (response := small.get("/api/v1/pop/queue/q", batch=ROWS, autoAck=auto_ack)).status_code != 204:
        popped = bounded_json(response)
        delivered += [(message["transactionId"], message["deliveryAttempt"]) for message in popped["messages"]]
        if auto_ack == "false":
            small.ack_all(popped)

    assert delivered == [(id, 1) for id in ids]


def test_shortened_fetches_return_each_message_once(small):
    ids = push_long_ids(small)

    fetched = []
    while len(fetched) < ROWS:
        body = bounded_json(
            small.post("/api/v1/fetch", {"entries": [{"queue": "q", "partition": "p0", "offset": len(fetched)}]})
        )
        fetched += [record["transactionId"] for record in body["entries"][0]["records"]]

    assert fetched == ids


@pytest.mark.full
def test_ephemeral_pops_are_limited_by_the_size_of_their_headers_as_json(small):
    messages = [{"payload": number, "headers": quoted_headers(65_000)} for number in range(70)]
    assert small.post("/api/v1/ephemeral/push", {"queue": "q", "messages": messages}).status_code == 201

    delivered = []
    while len(delivered) < len(messages):
        response = small.get("/api/v1/ephemeral/pop", queue="q", batch=100, autoAck="true")
        assert len(response.content) <= 16 * MIB
        delivered += [message["payload"] for message in response.json()["messages"]]

    assert delivered == list(range(len(messages)))


# ---- other responses ----


def test_a_transaction_whose_results_would_be_too_large_is_refused_before_its_commit(small):
    ids = [control_text(number, 65_000) for number in range(110)]
    body = encode_transaction_frames(None, [PushBatch("q", "p", [b"1"] * len(ids), ids)])

    response = small.post("/api/v1/transaction", body)

    assert response.status_code == 413
    assert "QUEEN_RESPONSE_BUDGET_MB" in response.json()["error"]
    assert small.pop("q") is None


@pytest.mark.full
def test_a_response_above_the_limit_is_refused_without_being_allocated(make_broker):
    broker = make_broker(QUEEN_MEMORY_LIMIT_MB=str(LIMIT_MIB)).start()
    post_trace(broker, worker="\x01" * 2_900_000)  # a page has it four times
    reset_peak(broker)
    before_mib = peak_anonymous_mib(broker)

    response = broker.get("/api/v1/traces/by-name/k")

    assert response.status_code == 400
    assert response.json()["code"] == "too_large"
    assert "the limit is 67108864" in response.json()["error"]
    assert peak_anonymous_mib(broker) - before_mib < 32


def test_an_unread_response_to_a_push_counts_against_the_budget(make_broker):
    broker = make_broker(QUEEN_RESPONSE_BUDGET_MB="8").start()
    broker.push([{"queue": "q", "payload": "x" * 100_000}] * 10)
    items = [{"queue": "other", "transactionId": f"{number}" + "x" * 65_000, "payload": 1} for number in range(150)]

    def fetched() -> int:
        return len(
            broker.post("/api/v1/fetch", {"entries": [{"queue": "q", "offset": 0}]}).json()["entries"][0]["records"]
        )

    with stalled_clients(broker, ["POST /api/v1/push"], json.dumps({"items": items})) as statuses:
        assert statuses == {201}
        assert fetched() < 10
    wait_until(lambda: fetched() == 10)


# ---- at full size ----


def assert_read_stays_below_the_watermark(broker, path: str) -> None:
    reset_peak(broker)
    response = broker.get(path, limit=1000)

    assert response.status_code == 200
    assert peak_anonymous_mib(broker) < WATERMARK_MIB
    assert "nextOffset" in response.json()["pagination"]
    broker.push([{"queue": "neighbour", "payload": 1}])


@pytest.mark.full
def test_a_thousand_long_ids_do_not_fill_a_small_node(make_broker):
    broker = make_broker(QUEEN_MEMORY_LIMIT_MB=str(LIMIT_MIB)).start()
    for numbers in itertools.batched(range(1000), 10):
        broker.push([{"queue": "q", "transactionId": control_text(number, 65_000), "payload": 1} for number in numbers])

    assert_read_stays_below_the_watermark(broker, "/api/v1/messages")


@pytest.mark.full
def test_long_fields_of_traces_do_not_fill_a_small_node(make_broker):
    broker = make_broker(QUEEN_MEMORY_LIMIT_MB=str(LIMIT_MIB)).start()
    for number in range(60):
        post_trace(broker, worker=control_text(number, 200_000))

    assert_read_stays_below_the_watermark(broker, "/api/v1/traces/by-name/k")
