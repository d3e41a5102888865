"""The subject of the token is recorded as the producer, however a message is created."""

import pytest
from queen.http.push_binary import PushBatch, encode_push_binary, encode_push_frames, encode_transaction_frames

from tokens import HMAC_SETTINGS, bearer, call, token
from waiting import wait_until


@pytest.fixture
def node(make_broker):
    broker = make_broker(**HMAC_SETTINGS).start()
    broker.session.headers.update(bearer(token(role="admin", sub="zoë")))
    return broker


def forged_item(queue: str) -> dict:
    return {"queue": queue, "payload": 1, "producerSub": "mallory"}


def timer(queue: str) -> dict:
    return {"op": "schedule", "queue": queue, "timerKey": "k", "txn": "t", "delayMs": 0, "payload": "e30="}


def test_every_kind_of_write_records_the_subject(node):
    node.push([forged_item("source")])
    source = node.pop("source")
    query = node.post("/streams/v1/queries", {"name": "s", "source_queue": "source", "config_hash": "h"}).json()[
        "query_id"
    ]
    writes = {
        "push": ("/api/v1/push", {"items": [forged_item("push")]}),
        "binary": ("/api/v1/push", encode_push_binary([PushBatch("binary", "", [b"1"])])),
        "framed": ("/api/v1/push", encode_push_frames([PushBatch("framed", "", [b"1"])])),
        "transaction": (
            "/api/v1/transaction",
            {"operations": [{"type": "push", "items": [forged_item("transaction")]}]},
        ),
        "attached": ("/api/v1/transaction", encode_transaction_frames(None, [PushBatch("attached", "", [b"1"])])),
        "timer": ("/api/v1/timers", [timer("timer")]),
        "transaction-timer": ("/api/v1/transaction", {"timers": [timer("transaction-timer")]}),
        "stream": (
            "/streams/v1/cycle",
            {
                "query_id": query,
                "partition_id": source["partitionId"],
                "consumer_group": "s",
                "push_items": [forged_item("stream")],
            },
        ),
    }
    for queue, (path, body) in writes.items():
        response = node.post(path, body)
        assert response.ok, response.text
        assert '"success":false' not in response.text, response.text
        assert wait_until(lambda: node.pop(queue))["messages"][0]["producerSub"] == "zoë", queue


def test_a_replayed_dead_letter_records_who_replayed_it(node):
    node.push([forged_item("q")])
    popped = node.pop("q")
    node.ack_all(popped, status="dlq")
    message = popped["messages"][0]
    path = f"/api/v1/messages/{message['partitionId']}/{message['transactionId']}/retry"
    assert call(node, token(role="read-write", sub="operator"), "POST", path).json()["result"] == "moved"
    assert (
        call(node, token(role="admin"), path="/api/v1/pop/queue/q").json()["messages"][0]["producerSub"] == "operator"
    )


@pytest.mark.parametrize("claims", [{}, {"sub": ""}])
def test_a_token_without_a_subject_records_null(node, claims):
    assert call(node, token(role="write-only", **claims), "POST", "/api/v1/push", json={"items": [forged_item("q")]}).ok
    assert node.pop("q")["messages"][0]["producerSub"] is None
