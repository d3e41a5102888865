"""Dead letters and traces."""

DLQ = "/api/v1/dlq"
TRACES = "/api/v1/traces"
UNKNOWN_ID = "00000000-0000-0000-0000-0000000000aa"


def test_dead_letters(api):
    api.broker.push([{"queue": "q", "partition": "p", "transactionId": f"t{n}", "payload": {"n": n}} for n in range(6)])
    for n in range(6):
        message = api.broker.pop("q", consumerGroup="g", subscriptionMode="all", batch=1)["messages"][0]
        ack = {name: message[name] for name in ("transactionId", "partitionId", "leaseId")}
        api.broker.post(
            "/api/v1/ack", ack | {"consumerGroup": "g", "status": "dlq", "error": f"job {n} failed" if n else "odd"}
        )
    first, second, *_ = api.get(f"{DLQ}?queue=&signature=&from=").json()["messages"]
    for query in (
        "queue=q&consumerGroup=g&partition=p&signature=odd",
        "limit=0&offset=2",
        "queue=none&limit=5000&offset=-1",
        "from=2099-01-01T00:00:00Z",
        "to=2001-01-01T00:00:00Z",
        "limit=x",
        "offset=",
        "from=x",
        "to=x",
    ):
        api.get(f"{DLQ}?{query}")
    for query in ("queue=q", "queue=q&limit=0", "queue=%ff", "", "queue=", "queue=q&limit=x"):
        api.get(f"/api/v1/analytics/dlq-signatures?{query}")

    api.post_each(
        f"{DLQ}/{first['id']}/replay",
        "{",
        "[1]",
        "null",
        {"queue": 1},
        {"queue": ""},
        {"partition": ""},
        r'{"queue":"\ud800"}',
        {"queu": "x"},
        {"queue": "q" * 412},
        None,
        None,
    )
    api.post(f"{DLQ}/x/replay")
    api.broker.push([{"queue": "q", "partition": "p", "transactionId": f"dlq:{second['id']}", "payload": 1}])
    api.post_each(f"{DLQ}/{second['id']}/replay", {"partition": None, "x": 1}, {"queue": "other", "partition": "b"})
    messages = f"/api/v1/messages/{first['partitionId']}"
    api.post_each(f"{messages}/t0/retry", {"partition": 1}, {}, {})
    for target in (f"{messages}/t1?group=g", f"{messages}/t1", f"{messages}/t1", "/api/v1/messages/%ff/%ff"):
        api.delete(target)
    for query in (
        "",
        "queue=",
        "queue=%ff",
        "queue=q&partition=p",
        "queue=q&consumerGroup=none",
        "queue=q&consumerGroup=",
    ):
        api.delete(f"{DLQ}?{query}")


def test_traces(api):
    api.broker.push([{"queue": "q", "payload": 1}])
    partition = api.broker.pop("q")["messages"][0]["partitionId"]
    api.post_each(
        TRACES,
        '{"transactionId":"t","traceNames":["a"],"data":{"a": 1.50},"x":1}',
        {
            "transactionId": "t",
            "partitionId": partition,
            "traceNames": ["a", "b", "a"],
            "eventType": "step",
            "consumerGroup": "g",
            "worker": "w",
            "messageId": "m",
            "traceId": UNKNOWN_ID,
        },
        {
            "transactionId": None,
            "transaction_id": "t",
            "partition_id": partition,
            "names": ["b"],
            "type": "alias",
            "data": None,
        },
        {"transactionId": "t", "transaction_id": "u", "partitionId": partition, "type": "alias", "eventType": "name"},
        *({"transactionId": "t" * size} for size in (462, 463)),
        *({"transactionId": "t" * size, "partitionId": partition} for size in (454, 455)),
        "",
        "[]",
        {},
        {"transactionId": ""},
        {"transactionId": 1},
        *(
            {"transactionId": "t", name: value}
            for name, value in [
                ("partitionId", "999"),
                ("partitionId", ""),
                ("partitionId", 1),
                ("partition_id", 1),
                ("traceNames", "a"),
                ("names", [1]),
                ("traceNames", [""]),
                ("traceNames", [str(n) for n in range(257)]),
                ("traceNames", ["n" * 500]),
                ("eventType", ""),
                ("type", 1),
                ("worker", 1),
                ("traceId", "x"),
                ("traceId", 1),
                ("traceID", UNKNOWN_ID),
            ]
        ),
    )
    for target in (f"{partition}/t", "999/t", "by-name/a", "by-name/none", "names"):
        for query in ("", "limit=0&offset=1", "limit=x"):
            api.get(f"{TRACES}/{target}?{query}")
