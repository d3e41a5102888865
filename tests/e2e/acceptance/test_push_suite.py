"""Push behaviour that the published clients rely on."""

import asyncio
import json
import time
import uuid

import pytest

import queue_ops
from published_client import make, payloads, pinned, push, statuses, with_client


@with_client()
async def test_one_object_is_queued_and_popped(client, queue):
    await make(client, queue)
    assert statuses(await client.queue(queue).push({"data": {"meter": "é", "kwh": 12.5}})) == ["queued"]
    assert payloads(await pinned(client, queue).pop()) == [{"meter": "é", "kwh": 12.5}]


@with_client()
async def test_an_id_is_a_duplicate_in_its_partition_only(client, queue):
    await make(client, queue)
    item = {"transactionId": "one", "data": 1}
    for partition in (None, "named"):
        assert statuses(await push(client, queue, item, partition=partition)) == ["queued"]
        assert statuses(await push(client, queue, item, partition=partition)) == ["duplicate"]
    assert statuses(await push(client, queue, item, partition="third")) == ["queued"]


@with_client()
async def test_a_duplicate_with_another_payload_has_the_message_id_of_the_first(client, queue):
    """The first payload is kept."""
    await make(client, queue)
    first = (await push(client, queue, {"transactionId": "one", "data": "first"}))[0]
    again = (await push(client, queue, {"transactionId": "one", "data": "second"}))[0]
    assert again["status"] == "duplicate"
    assert again["message_id"] == first["message_id"]
    assert payloads(await pinned(client, queue, 10).pop()) == ["first"]


@with_client()
async def test_three_items_of_one_new_id_are_one_message(client, queue):
    await make(client, queue)
    results = await push(client, queue, *[{"transactionId": "same", "data": n} for n in range(3)])
    assert statuses(results) == ["queued", "duplicate", "duplicate"]
    assert len({result["message_id"] for result in results}) == 1


@with_client()
async def test_two_items_of_a_stored_id_name_the_stored_message(client, queue):
    await make(client, queue)
    stored = (await push(client, queue, {"transactionId": "same", "data": 0}))[0]
    results = await push(client, queue, *[{"transactionId": "same", "data": n} for n in (1, 2)])
    assert statuses(results) == ["duplicate", "duplicate"]
    assert {result["message_id"] for result in results} == {stored["message_id"]}


@with_client()
async def test_of_eight_concurrent_pushes_one_wins(client, queue):
    await make(client, queue)
    responses = await asyncio.gather(*[push(client, queue, {"transactionId": "same", "data": n}) for n in range(8)])
    winner = [response[0] for response in responses if response[0]["status"] == "queued"]
    losers = [response[0] for response in responses if response[0]["status"] == "duplicate"]
    assert len(winner) == 1
    assert len(losers) == 7
    assert {loser["message_id"] for loser in losers} == {winner[0]["message_id"]}


def test_a_hundred_items_without_an_id_are_a_hundred_messages(broker, queue):
    """Uses raw HTTP because the client generates missing ids itself."""
    queue_ops.configure(broker, queue)
    results = queue_ops.push(broker, queue, *range(100))
    assert statuses(results) == ["queued"] * 100
    assert len({result["message_id"] for result in results}) == 100
    assert all(result["transaction_id"] == result["message_id"] for result in results)


@with_client()
async def test_an_empty_push_returns_no_results(client, queue):
    await make(client, queue)
    assert await client.queue(queue).push([]) == []


@with_client()
async def test_a_push_creates_its_queue_and_partition(client, queue):
    assert statuses(await push(client, queue, {"data": "first"}, partition="never-seen")) == ["queued"]
    assert payloads(await client.queue(queue).partition("never-seen").timeout_millis(10_000).pop()) == ["first"]


@with_client()
async def test_a_non_uuid_trace_id_does_not_fail_the_push(client, broker, queue):
    """The client leaves it out."""
    assert statuses(await push(client, queue, {"data": {"n": 1}, "traceId": "not-a-uuid"})) == ["queued"]
    message = broker.pop(queue)["messages"][0]
    assert message["data"] == {"n": 1}
    assert message["traceId"] is None


@with_client()
async def test_the_producer_of_an_unauthenticated_push_is_null(client, queue):
    """The request body cannot set the producer."""
    await make(client, queue)
    await client.queue(queue).push({"data": {"producerSub": "me"}, "producerSub": "me"})
    message = (await pinned(client, queue).pop())[0]
    assert message["producerSub"] is None


@pytest.mark.parametrize(
    "payload", [{"values": list(range(10_000)), "text": "v" * 1_450_000}, None, {}], ids=["large", "null", "empty"]
)
@with_client()
async def test_payloads_round_trip_unchanged(client, queue, payload):
    await make(client, queue)
    await client.queue(queue).push({"data": payload})
    assert payloads(await pinned(client, queue).pop()) == [payload]


@with_client()
async def test_a_delayed_message_is_popped_after_its_delay(client, queue, clock):
    await make(client, queue, delayed_processing=1)
    await client.queue(queue).push({"data": "later"})
    clock.advance(0.9)
    assert await pinned(client, queue).pop() == []
    clock.advance(0.2)
    assert payloads(await client.queue(queue).timeout_millis(20000).pop()) == ["later"]


@with_client()
async def test_a_window_holds_its_messages_together(client, queue, clock):
    await make(client, queue, window_buffer=1)
    await push(client, queue, *[{"data": n} for n in range(3)])
    assert await pinned(client, queue).pop() == []
    clock.advance(1.2)
    assert payloads(await pinned(client, queue, 4).pop()) == [0, 1, 2]


def test_an_encrypted_queue_without_a_key_stores_no_plaintext(broker, queue):
    """The push is rejected."""
    queue_ops.configure(broker, queue, encryptionEnabled=True)
    response = broker.post("/api/v1/push", {"items": [{"queue": queue, "payload": "secret"}]})
    assert response.status_code == 400
    assert response.json()["code"] == "encryption_required"
    assert queue_ops.nothing_deliverable(broker, queue)


@with_client()
async def test_buffered_messages_are_seen_after_the_flush_only(client, queue):
    await make(client, queue)
    buffered = client.queue(queue).buffer({"message_count": 1000, "time_millis": 700})
    started = time.monotonic()
    for n in range(5):
        await buffered.push({"data": n})
    assert payloads(await client.queue(queue).batch(100).timeout_millis(20000).pop()) == list(range(5))
    assert time.monotonic() - started > 0.6


def test_the_text_of_a_payload_is_kept(broker, queue):
    text = '{"kwh":42.00,"big":12345678901234567890,"id":"%s"}' % uuid.uuid4()
    broker.post("/api/v1/push", f'{{"items":[{{"queue":"{queue}","payload":{text}}}]}}')
    response = broker.get(f"/api/v1/pop/queue/{queue}")
    assert f'"data":{text},' in response.text
    assert json.loads(text) == response.json()["messages"][0]["data"]
