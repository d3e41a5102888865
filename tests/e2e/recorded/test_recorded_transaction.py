"""Transactions. Their timers are in test_recorded_timers.py."""

from recording import variants

TRANSACTION = "/api/v1/transaction"
ITEM = {"queue": "out", "payload": 1}
PUSH = {"type": "push"} | ITEM
ACK = {"type": "ack", "transactionId": "a", "partitionId": "77"}
POSITION = {"queue": "out", "consumerGroup": "g", "offset": 0}
PUT = {"op": "put", "ns": "n", "key": "k", "value": 1, "forever": True}
LONG = "n" * 500


def test_validation(api):
    api.post_each(
        TRANSACTION,
        "",
        "{",
        "[]",
        b'{"kv":"\xff"}',
        "QTB1",
        {},
        {"operations": [{"type": "push"}, {"type": "pop"}]},
        *variants(
            {"operations": [PUSH]},
            operations=[{}, None, [ACK] * 10001],
            requiredLeases=[7, [7], None],
            kv=[7],
            timers=[7],
            positions=[7, [POSITION] * 16385],
            other=[1, None],
        ),
    )
    operations = [
        7,
        *variants(
            PUSH,
            type=[..., "pop", "kv", "timer", "timers"],
            queue=[..., None, "", 7, LONG],
            payload=[..., None],
            partition=[7, "", None],
            transactionId=[7, "", "t" * 65536],
            traceId=[7, "", "x"],
            other=[1],
            partiton=["p"],
        ),
        *variants(
            {"type": "push", "items": [ITEM]},
            queue=["q", "", None],
            partition=["p"],
            payload=[1],
            transactionId=["t"],
            items=[7, [], [7], *([item] for item in variants(ITEM, queue=[..., None], payload=[...], other=[1]))],
        ),
        *variants(
            ACK,
            transactionId=[..., 7],
            partitionId=[..., 7, "", "x", "77"],
            leaseId=[7],
            status=[7, "x"],
            error=[7],
            consumerGroup=[7, LONG],
        ),
    ]
    api.post_each(TRANSACTION, *({"operations": [operation]} for operation in operations))
    positions = variants(
        POSITION,
        queue=[..., "", 7, LONG],
        consumerGroup=[..., 7],
        partition=[7, ""],
        offset=[..., -1, 1.0, "1", None],
        metadata=[7, "m" * 4097],
        subscriptionMode=[7, "x", " New "],
    )
    api.post_each(TRANSACTION, *({"positions": [position]} for position in [7, *positions]))
    operations = [
        7,
        {"op": "getPrefix", "ns": "n", "prefix": "p"},
        {"op": "getMany", "ns": "n", "keys": ["k"] * 257},
        *variants(PUT, ns=["N", "queen-s3"], value=["v" * 70000]),
    ]
    api.post_each(TRANSACTION, {"kv": [PUT] * 65}, *({"kv": [operation]} for operation in operations))


def test_results(api):
    api.broker.push([{"queue": "in", "payload": 1, "transactionId": name} for name in "ab"])
    popped = api.get("/api/v1/pop/queue/in?batch=2").json()
    ack = ACK | {"partitionId": popped["partitionId"]}
    named = ITEM | {"transactionId": "t"}
    timer = {"op": "schedule", "queue": "q", "timerKey": "k", "delayMs": 3_600_000, "txn": "x", "payload": "MQ=="}
    api.post_each(
        TRANSACTION,
        {"operations": [ack], "requiredLeases": ["another"]},
        {
            "operations": [
                ack,
                PUSH,
                {"type": "push", "items": [named, named]},
                ack | {"transactionId": "b", "status": "dlq"},
            ],
            "requiredLeases": [popped["leaseId"]],
            "kv": [PUT, {"op": "get", "ns": "n", "key": "none"}],
            "timers": [timer],
            "positions": [POSITION],
        },
        {"operations": [PUSH | named]},
        {"operations": [PUSH, PUSH], "kv": [PUT | {"key": "other"}, PUT | {"expect": 0, "required": True}]},
        {"kv": [PUT | {"key": "none", "expect": 7, "required": True}]},
    )
    api.post("/api/v1/system/kv-timers", {"kv": False})
    api.post(TRANSACTION, {"kv": [PUT]})
