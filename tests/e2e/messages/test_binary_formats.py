"""The binary push, transaction and pop formats, encoded and decoded by the published client."""

import json
import socket
import struct
import uuid

import pytest
import zstandard
from queen.http.pop_frames import decode_pop_frames
from queen.http.push_binary import PushBatch, encode_push_binary, encode_push_frames, encode_transaction_frames

from api_errors import assert_error
from published_client import payloads, pinned, push, statuses, with_client
from test_encryption import KEY, assert_nowhere, set_encryption

PUSH, TRANSACTION = "/api/v1/push", "/api/v1/transaction"
FORMS = {
    "plain": (PUSH, encode_push_binary),
    "zstd": (PUSH, lambda batches, **more: encode_push_binary(batches, compress=True, **more)),
    "framed": (PUSH, encode_push_frames),
    "transaction": (TRANSACTION, lambda batches, **more: encode_transaction_frames(None, batches, **more)),
}
every_form = pytest.mark.parametrize("path, encode", FORMS.values(), ids=FORMS)


def sized(data: bytes, width: str = "I") -> bytes:
    return struct.pack("<" + width, len(data)) + data


def framed_body(frames: bytes, count: int = 1, queue: bytes = b"q") -> bytes:
    return (
        b"QPB1\x08\1\0\0\0" + sized(queue, "H") + b"\0\0" + struct.pack("<I", count) + sized(zstandard.compress(frames))
    )


def frame(flags: int = 0, transaction_id: bytes = b"t", message_id: bytes = bytes(16)) -> bytes:
    return sized(bytes([flags]) + message_id + sized(transaction_id, "H") + b"1")


async def push_pop_and_forward(client):
    values = [{"a": "名"}, [1, 2], {"long": "x" * 200_000}]
    items = [{"data": value, "transactionId": f"t{n}"} for n, value in enumerate(values)]
    assert statuses(await push(client, "q", *items, items[0], partition="p")) == ["queued"] * 3 + ["duplicate"]
    messages = await pinned(client, "q", batch=10).pop()
    assert payloads(messages) == values
    await client.transaction().queue("out").push([{"data": {"n": 1}}]).ack(messages).commit()
    with pytest.raises(Exception, match="rolled back"):
        await client.transaction().queue("out").push([{"data": {"n": 2}}]).ack(messages).commit()
    assert payloads(await pinned(client, "out", batch=10).pop()) == [{"n": 1}]


@with_client(binary_push=True, framed_pop=True)
async def test_client_with_binary_push(client):
    await push_pop_and_forward(client)


@with_client(binary_push=True, push_compression=True, framed_pop=True)
async def test_client_with_compressed_push(client):
    await push_pop_and_forward(client)


@every_form
def test_payloads_are_validated_like_json_pushes(broker, path, encode):
    for payload in (b"", b"{", b'1,"offset":7', b"1 2", b'"\xff"', b'"\n"', b"[" * 1025 + b"]" * 1025):
        assert_error(broker.post(path, encode([PushBatch("q", "", [b"1", payload])])), 400, "payload of message 1")
    assert_error(broker.post(path, encode([PushBatch("", "p", [b"1"])])), 400, "queue must not be empty")
    assert_error(broker.post(path, encode([PushBatch("q" * 500, "p", [b"1"])])), 413, "447")
    assert broker.post(path, encode([PushBatch("q", "", [b' {"a": 1.0}\n', b"null"])])).ok
    response = broker.get("/api/v1/pop/queue/q/partition/Default")
    assert '"data":{"a": 1.0},' in response.text
    assert payloads(response.json()["messages"]) == [{"a": 1}, None]


@every_form
def test_every_truncation_and_trailing_bytes_are_rejected(broker, path, encode):
    body = encode([PushBatch("q", "p", [b"12", b"34"], ["a", ""])])
    unknown_flag = 32 if path == TRANSACTION else 16
    for damaged in [body[:size] for size in range(len(body))] + [
        body + b"\0",
        body[:4] + bytes([body[4] | unknown_flag]) + body[5:],
    ]:
        assert broker.post(path, damaged).status_code == 400, damaged
    assert broker.post(path, body).ok
    assert [record["payload"] for record in broker.fetch_all("q", "p")] == [12, 34]


def test_a_transaction_keeps_the_white_space_around_a_value_only_with_its_flag(broker):
    body = encode_transaction_frames(None, [PushBatch("q", "p", [b" 12\n"], ["trimmed"])])
    assert broker.post(TRANSACTION, body).ok
    body = encode_transaction_frames(None, [PushBatch("q", "p", [b" 34\n"], ["verbatim"])])
    assert broker.post(TRANSACTION, body[:4] + bytes([body[4] | 16]) + body[5:]).ok

    fetched = broker.post("/api/v1/fetch", {"entries": [{"queue": "q", "partition": "p", "offset": 0}]}).text
    assert '"payload":12,' in fetched
    assert '"payload": 34\n,' in fetched


def test_frames_are_checked_and_keep_their_message_id(broker):
    for body, text in [
        (framed_body(frame(flags=1)), "flags"),
        (framed_body(frame(flags=4)), "flags"),
        (framed_body(frame(), count=2), "missing"),
        (framed_body(frame() * 2), "trailing"),
        (framed_body(frame(transaction_id=b"\xff")), "transactionId"),
        (framed_body(frame(), queue=b"\xff"), "queue"),
    ]:
        assert_error(broker.post(PUSH, body), 400, text)
    chosen = uuid.uuid4()
    assert broker.post(PUSH, framed_body(frame(message_id=chosen.bytes))).json()[0]["message_id"] == str(chosen)
    assert broker.pop("q")["messages"][0]["id"] == str(chosen)


def test_decompressed_size_and_message_count_are_bounded(make_broker):
    broker = make_broker(QUEEN_MAX_BODY_BYTES=str(1 << 20)).start()
    half = PushBatch("q", "p", [b'"' + b"x" * 600_000 + b'"'])
    for path, encode in (FORMS[name] for name in ("zstd", "framed", "transaction")):
        assert broker.post(path, encode([half])).ok
        assert_error(broker.post(path, encode([half, half])), 413, "QUEEN_MAX_BODY_BYTES")
    understated = b"QPB1\x01" + struct.pack("<I", 100) + zstandard.compress(bytes(1 << 26))
    assert_error(broker.post(PUSH, understated), 400, "more than 100 bytes")
    assert_error(
        broker.post(PUSH, encode_push_binary([PushBatch("q", "p", [b"1"] * 50_001)] * 2)), 413, "100000 messages"
    )
    assert_error(broker.post(PUSH, b"QPB1\0\xff\xff\xff\xff"), 413, "100000 groups")


def test_decompressed_bytes_count_against_the_body_budget(make_broker):
    broker = make_broker(QUEEN_HTTP_BODY_BUDGET_MB="1").start()
    body = encode_push_frames([PushBatch("q", "p", [b'"' + b"x" * (2 << 20) + b'"'])])
    assert len(body) < 1000
    # One body may exceed the budget. This unfinished upload is that one.
    with socket.create_connection(("127.0.0.1", broker.port)) as upload:
        upload.sendall(b"POST /api/v1/push HTTP/1.1\r\nContent-Length: 4000000\r\n\r\n" + b" " * 3_000_000)
        broker.wait_read(upload)
        assert broker.post(PUSH, body).status_code == 201
        # The push has waited for that memory, which ended the upload.
        assert upload.recv(4096, socket.MSG_DONTWAIT).startswith(b"HTTP/1.1 408")


def test_counts_replace_the_results(broker):
    batch = PushBatch("q", "p", [b"1"] * 3, ["a", "b", "a"])
    assert broker.post(PUSH, encode_push_binary([batch], counts=True)).json() == {
        "count": 3,
        "queued": 2,
        "duplicate": 1,
        "error": 0,
    }
    assert broker.post(PUSH, encode_push_binary([], counts=True)).json()["count"] == 0
    first, second = (
        {key: m[key] for key in ("transactionId", "partitionId", "leaseId")} for m in broker.pop("q")["messages"]
    )
    head = {
        "operations": [{"type": "ack", **first}],
        "kv": [{"op": "put", "ns": "n", "key": "k", "value": 1, "forever": True, "x": 1}],
    }
    batch.queue = "out"
    response = broker.post(TRANSACTION, encode_transaction_frames(json.dumps(head).encode(), [batch], counts=True))
    result = response.json()
    assert result["pushed"] == 2
    assert result["duplicate"] == 1
    assert result["acked"] == 1
    assert [(r["type"], r["index"]) for r in result["results"]] == [("kv", 4)]
    assert response.headers["Queen-Ignored"] == "body.kv.x"
    acks = {"acknowledgments": [second, {**second, "transactionId": "unknown"}]}
    assert_error(broker.post("/api/v1/ack/batch", {**acks, "answer": "count"}), 400, "answer")
    counts = broker.post("/api/v1/ack/batch", {**acks, "answer": "counts"}).json()
    assert counts.pop("error")
    assert counts == {"count": 2, "success": 1, "failed": 1}


@pytest.mark.parametrize("options", [{}, {"autoAck": "true"}, {"conflation": "true"}, {"autopilot": "true"}], ids=str)
def test_a_framed_pop_equals_the_json_pop(broker, options):
    for partition in "aba":
        broker.push(
            [
                {"queue": "q", "partition": partition, "payload": None, "traceId": str(uuid.uuid4())},
                {"queue": "q", "partition": partition, "payload": {"p": partition}},
            ]
        )

    def pop(group, **more):
        return broker.get(
            "/api/v1/pop/queue/q", consumerGroup=group, subscriptionMode="all", partitions=2, **options, **more
        )

    def comparable(popped):
        for part in (popped, *popped["messages"]):
            part.update(leaseId=len(part["leaseId"]), consumerGroup="", createdAt=part.get("createdAt", "")[:23])
        return popped

    framed = pop("framed", frames="true")
    assert framed.headers["Content-Type"] == "application/x-queen-pop"
    assert comparable(decode_pop_frames(framed.content)) == comparable(pop("json").json())
    assert pop("framed", frames="true").status_code == pop("json").status_code


def test_binary_pushes_are_encrypted_and_framed_pops_decrypted(make_broker):
    broker = make_broker(QUEEN_ENCRYPTION_KEY=KEY).start()
    set_encryption(broker, "q")
    for path, encode in FORMS.values():
        assert broker.post(path, encode([PushBatch("q", "p", [b'"plain-as-day"'])])).ok
    assert (
        payloads(decode_pop_frames(broker.get("/api/v1/pop/queue/q", frames="true").content)["messages"])
        == ["plain-as-day"] * 4
    )
    assert broker.terminate() == 0
    assert_nowhere(broker, "plain-as-day")


def test_a_frame_of_empty_blocks_is_rejected(broker):
    def padded(content: bytes, blocks: int) -> bytes:
        """A zstd frame with a window of 128 MiB, in which empty compressed blocks precede `content`."""
        header = bytes.fromhex("28b52ffd8088") + struct.pack("<I", len(content))
        return header + bytes.fromhex("1c0000040000") * blocks + (len(content) << 3 | 1).to_bytes(3, "little") + content

    group = b"\1\0\0\0" + sized(b"padded", "H") + b"\0\0\1\0\0\0"
    whole = group + sized(b"1")
    for body in (
        lambda blocks: b"QPB1\1" + struct.pack("<I", len(whole)) + padded(whole, blocks),
        lambda blocks: b"QPB1\x08" + group + sized(padded(frame(), blocks)),
    ):
        assert broker.session.post(broker.url(PUSH), data=body(100)).ok
        assert_error(broker.session.post(broker.url(PUSH), data=body(100_000)), 400, "too many frames or blocks")
