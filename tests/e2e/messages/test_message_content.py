"""Headers, keys, producer timestamps and binary values, through every route that takes or returns a message."""

import struct

import pytest

from backups import back_up, restore
from envelopes import files_with
from queue_ops import b64, configure
from waiting import wait_until

ORIGINAL = "queen-original-transaction-id"
MARK = "plain-as-day"


EVERY_BYTE = b64(bytes(range(256)))
HEADERS = [{"name": "b", "valueBase64": EVERY_BYTE}, {"name": MARK, "value": None}, {"name": "b", "value": ""}]
BOTH_FORMS = {"headers": {"b": ""}, "headerList": HEADERS}
CONTENTS = [
    {"payloadBase64": EVERY_BYTE, "keyBase64": EVERY_BYTE, **BOTH_FORMS, "timestamp": 1767225600123},
    {"payload": {"a": 1}, "key": MARK, "headers": {"type": "paid", "payload": "é"}},
    {"payload": None, "key": ""},
    {"payload": None},
    {"payload": 1},
    {"payloadBase64": ""},
    {"payloadBase64": b64(b"null")},
    {"payloadBase64": b64(b"\x02\x01x")},
]
EXPECTED = [{"payload": None, **content} for content in CONTENTS]


def contents(messages) -> list[dict]:
    names = ("payloadBase64", "key", "keyBase64", "headers", "headerList", "timestamp")
    return [
        {"payload": m["data"] if "data" in m else m["payload"], **{name: m[name] for name in names if name in m}}
        for m in messages
    ]


def items(queue: str) -> list[dict]:
    return [
        {"queue": queue, "partition": "p", "transactionId": f"t{n}", **content} for n, content in enumerate(CONTENTS)
    ]


def listed(broker, path: str, queue: str) -> list[dict]:
    return sorted(broker.get(path, queue=queue).json()["messages"], key=lambda message: message["offset"])


def timer(queue: str, name: str, payload: bytes, **more) -> dict:
    return {
        "op": "schedule",
        "queue": queue,
        "partition": name,
        "timerKey": name,
        "txn": name,
        "delayMs": 0,
        "payload": b64(payload),
        **more,
    }


def check_reads(broker, queue: str) -> None:
    assert contents(broker.fetch_all(queue, "p")) == EXPECTED
    assert contents(listed(broker, "/api/v1/messages", queue)) == EXPECTED
    assert (
        contents(broker.get(f"/api/v1/resources/queues/{queue}/search", header="b").json()["messages"]) == EXPECTED[:1]
    )
    popped = broker.pop(queue, "p", frames="true")  # the response is JSON all the same
    assert contents(popped["messages"]) == EXPECTED
    assert contents([broker.get(f"/api/v1/messages/{popped['partitionId']}/t0").json()]) == EXPECTED[:1]
    broker.ack_all(popped, status="dlq")
    assert contents(listed(broker, "/api/v1/dlq", queue)) == EXPECTED


def check_timers(broker, queue: str) -> None:
    fields = {"key": MARK, **BOTH_FORMS, "timestamp": 5}
    cases = {
        "binary": (
            bytes(range(256)),
            {"binary": True, **fields},
            {"payload": None, "payloadBase64": EVERY_BYTE, **fields},
        ),
        "json": (b"[1]", fields, {"payload": [1], **fields}),
        "null": (b"null", fields, {"payload": None, **fields}),
        "raw": (b"\xff", fields, {"payload": {"_raw_b64": "/w=="}, **fields}),
        "forged": (b"\x02\x01x", {}, {"payload": {"_raw_b64": "AgF4"}}),
    }
    later = timer(queue, "later", b"\xff", delayMs=3_600_000, binary=True, **fields)
    assert broker.post(
        "/api/v1/timers", [later, *(timer(queue, name, data, **more) for name, (data, more, _) in cases.items())]
    ).ok
    for name, (_, _, delivered) in cases.items():
        assert contents(wait_until(lambda name=name: broker.pop(queue, name))["messages"]) == [delivered]
    pending = broker.get(f"/api/v1/timers/{queue}/later").json()
    assert pending["binary"]
    assert contents([pending]) == [{"payload": "/w==", **fields}]


def test_every_route_keeps_every_byte(broker):
    query = broker.post("/streams/v1/queries", {"name": "copy", "source_queue": "pushed", "config_hash": "1"}).json()[
        "query_id"
    ]
    broker.push(items("pushed"))
    check_reads(broker, "pushed")
    check_timers(broker, "timed")
    first, *rest = items("committed")
    cycle = {
        "query_id": query,
        "partition_id": listed(broker, "/api/v1/dlq", "pushed")[0]["partitionId"],
        "push_items": items("cycled"),
    }
    for path, body in [
        ("/api/v1/transaction", {"operations": [{"type": "push", **first}, {"type": "push", "items": rest}]}),
        ("/streams/v1/cycle", cycle),
        ("/api/v1/ephemeral/push", {"queue": "e", "messages": CONTENTS}),
    ]:
        response = broker.post(path, body)
        assert response.ok, response.text
        assert "Queen-Ignored" not in response.headers, response.text
    assert contents(broker.fetch_all("committed", "p")) == contents(broker.fetch_all("cycled", "p")) == EXPECTED
    assert contents(broker.get("/api/v1/ephemeral/pop", queue="e", batch=100).json()["messages"]) == EXPECTED


@pytest.mark.single_node("restores the backup as one node")
def test_keys_and_headers_are_encrypted_and_backed_up(make_broker, work):
    node, restored = (make_broker(name, QUEEN_ENCRYPTION_KEY="ab" * 32) for name in ("node", "restored"))
    node.start()
    for queue in ("q", "timed"):
        configure(node, queue, encryptionEnabled=True)
    node.push(items("q"))
    check_timers(node, "timed")
    restore(back_up(node, work / "backup.tar"), restored)
    check_reads(restored.start(), "q")
    assert node.terminate() == 0
    assert files_with(node, MARK) == []


def test_a_replayed_copy_names_the_first_message(broker):
    broker.push(
        [
            {
                **items("q")[0],
                "headers": None,
                "headerList": [{"name": ORIGINAL, "value": "of an upstream message"}, *HEADERS],
            }
        ]
    )
    for _ in range(2):
        broker.ack_all(broker.pop("q"), status="dlq")
        [dead_letter] = listed(broker, "/api/v1/dlq", "q")
        assert broker.post(f"/api/v1/dlq/{dead_letter['id']}/replay", {}).ok
    assert contents(broker.fetch_all("q", "p")[1:]) == 2 * [
        {
            **EXPECTED[0],
            "headers": {"b": "", ORIGINAL: "t0"},
            "headerList": [*HEADERS, {"name": ORIGINAL, "value": "t0"}],
        }
    ]


def test_a_popped_message_is_pushed_back_without_loss(broker):
    in_order = [{"name": "z", "value": "1"}, {"name": "a", "value": "2"}]
    broker.push([{"queue": "q", "payload": 1, "headers": headers} for headers in (HEADERS, in_order)])
    popped = broker.pop("q")["messages"]
    broker.push([{**message, "queue": "copy", "payload": message["data"]} for message in popped])
    copies = broker.pop("copy")["messages"]
    assert (
        contents(copies)
        == contents(popped)
        == [{"payload": 1, **BOTH_FORMS}, {"payload": 1, "headers": {"z": "1", "a": "2"}}]
    )
    assert list(copies[1]["headers"]) == ["z", "a"]


def test_a_binary_push_takes_only_valid_extended_payloads(broker):
    def push(payload: bytes) -> int:
        return broker.post(
            "/api/v1/push", struct.pack("<4sBIHcHcII", b"QPB1", 0, 1, 1, b"q", 1, b"p", 1, len(payload)) + payload
        ).status_code

    keyed = b"\x02\x02\x01k"
    for bad in (
        keyed[:-1],
        keyed + b'1,"id":2',
        keyed + b" 1",
        keyed + b"null",
        keyed + b'"\xff"',
        b"\x02\x08\x82\x04" + bytes(2 * 257),
    ):
        assert push(bad) == 400, bad
    assert [push(good) for good in (keyed + b"1", keyed, b"\x02\x01\xff")] == [201] * 3
    assert contents(broker.fetch_all("q", "p")) == [
        {"payload": 1, "key": "k"},
        {"payload": None, "key": "k"},
        {"payload": None, "payloadBase64": "/w=="},
    ]


def test_bad_fields_are_named_and_nothing_is_stored(broker):
    good = {"queue": "q", "payload": 1}
    for bad, error in [
        ({"headers": {"a": "x" * 65536}}, "headers has more than 65536 bytes"),
        ({"headers": [{"name": "a"}] * 257}, "headers has more than 256 entries"),
        ({"headers": {"a": "", "b": 1}}, "headers[1].value must be a string"),
        ({"headers": [{"key": "a"}]}, "headers[0] must be an object"),
        ({"headers": "a"}, "headers must be"),
        ({"headerList": [{"key": "a"}]}, "headerList[0] must be an object"),
        ({**BOTH_FORMS, "headers": {"b": "changed"}}, "headers differs from"),
        ({"key": "x" * 65537}, "at most 65536"),
        ({"key": "", "keyBase64": ""}, "key and keyBase64"),
        ({"keyBase64": "a"}, "keyBase64 must be"),
        ({"timestamp": -1}, "timestamp must be"),
        ({"timestamp": 1767225600123456}, "253402300799999"),
    ]:
        for path, body in [
            ("push", {"items": [good, {**good, **bad}]}),
            ("transaction", {"operations": [{"type": "push", "items": [good, {**good, **bad}]}]}),
            ("timers", [timer("q", "a", b"1"), timer("q", "b", b"1", **bad)]),
            ("ephemeral/push", {"queue": "q", "messages": [{"payload": 1}, {"payload": 1, **bad}]}),
        ]:
            response = broker.post(f"/api/v1/{path}", body)
            assert response.status_code == 400, (path, response.text)
            assert error in response.text, (path, response.text)
    assert (
        "items[0].payload and payloadBase64"
        in broker.post("/api/v1/push", {"items": [{**good, "payloadBase64": ""}]}).text
    )
    assert broker.pop("q") is None
    assert broker.get("/api/v1/ephemeral/pop", queue="q").json()["messages"] == []
