"""Push, pop, ack, lease renewal, and the reads by offset."""

from queen.http.push_binary import PushBatch, encode_push_binary

from recording import MALFORMED, variants

LONG = "n" * 450
TRACE_ID = "00000000-0000-0000-0000-0000000000ab"


def fill(api, queue: str, count: int = 2, partition: str = "p") -> None:
    api.broker.push(
        [{"queue": queue, "partition": partition, "transactionId": f"t{n}", "payload": n} for n in range(count)]
    )


def test_push(api):
    push, item = "/api/v1/push", {"queue": "q", "payload": 1}
    named = {**item, "partition": "p", "transactionId": 'é"\n', "traceId": TRACE_ID}
    api.post_each(push, {"items": [item, named, named]}, {"items": [named]}, *MALFORMED)
    api.post_each(
        push, *variants({"items": []}, items=[..., None, {}, [], [1], [item] * 100_001], extra=[1], Items=[1], item=[1])
    )
    api.post_each(
        push,
        *(
            {"items": [one]}
            for one in variants(
                item,
                queue=[..., None, "", 1, LONG],
                payload=[..., None],
                partition=[None, "", 1],
                transactionId=[None, "", 1, "t" * 65_536],
                traceId=["", "x", 1],
                extra=[1],
                transaction_id=["t"],
                partiton=["p"],
            )
        ),
    )
    api.post(push, '{"items":[{"queue":"lost","payload":1}],"\\u0069tems":[{"queue":"q","payload": {"a" : 1.0}}]}')
    api.post(push + "?extra=1", {"items": []}, headers={"x-queen-tenant": TRACE_ID})
    binary = encode_push_binary([PushBatch("q", "p", [b"1", b"2"])])
    api.post_each(push, binary, binary[:-1], encode_push_binary([PushBatch("q", "p", [b"3"])], counts=True))
    api.get(push)
    api.call("HEAD", "/api/v1/pop/queue/q")


def test_pop(api):
    pop = "/api/v1/pop/queue/q"
    api.broker.post("/api/v1/configure", {"queue": "q", "namespace": "n", "task": "t", "options": {}})
    api.broker.post(
        "/api/v1/push",
        f'{{"items":[{{"queue":"q","partition":"p","traceId":"{TRACE_ID}","payload":{{"a" : 1.0}}}},'
        '{"queue":"q","partition":"p","transactionId":"t","payload":null}]}',
    )
    api.get_each(
        pop, "", "", "wait=true&timeout=200", "subscriptionMode=new", "subscriptionFrom=now", "consumerGroup=late"
    )
    options = [
        "batch=1",
        "batch=0",
        "batch=99999&partitions=999",
        "autoAck=1",
        "commitOnDelivery=TRUE",
        "autopilot=true&batch=1",
        "conflation=true",
        "leaseSeconds=-1&batch=1",
        "subscriptionFrom=2099-01-01T00:00:00Z",
        "batch=1&batch=2&extra=1",
    ]
    api.get_each(pop, *(f"consumerGroup=g{n}&subscriptionMode=all&{option}" for n, option in enumerate(options)))
    api.get_each(pop, "consumerGroup=g6&conflation=true", "consumerGroup=g0&conflation=true")
    api.get(pop + "?consumerGroup=frames&subscriptionMode=all&frames=true", edit=lambda text: text[:4])
    numbers_and_flags = [
        "batch",
        "partitions",
        "timeout",
        "leaseSeconds",
        "wait",
        "autoAck",
        "commitOnDelivery",
        "conflation",
        "autopilot",
        "frames",
    ]
    api.get_each(
        pop,
        *(f"{name}=x" for name in numbers_and_flags),
        "batch=",
        "batch=1.5",
        "wait=x&batch=x",
        "subscriptionMode=latest",
        "subscriptionFrom=x",
        "conflation=true",
        "conflation=true&consumerGroup=g&autoAck=true",
        "consumerGroup=%FF",
        f"consumerGroup={LONG}",
        "consumer_group=g",
        "consumergroup=g",
        "group=g",
        "namespace=n",
        "&".join(f"p{n}=1" for n in range(300)),
    )
    for path in (
        "",
        "%FF",
        LONG,
        "new",
        "q/partition/",
        "q/partition/none",
        "q/partition/p?consumerGroup=pinned&subscriptionMode=all&batch=1",
        "q/partition/none?consumerGroup=g6&conflation=true",
        "q/partition/p?partitions=2&autopilot=true",
    ):
        api.get("/api/v1/pop/queue/" + path)
    api.get_each(
        "/api/v1/pop",
        "",
        "namespace=",
        "batch=x",
        "namespace=none&wait=true",
        "task=t&consumerGroup=found&subscriptionMode=all&batch=1",
    )


def test_ack_and_lease(api):
    def lease(queue: str, **options) -> dict:
        fill(api, queue)
        popped = api.broker.pop(queue, **options)
        return {"transactionId": "t0", "partitionId": popped["partitionId"], "leaseId": popped["leaseId"]}

    for status in ("completed", "OK", "failed", "retry", "dlq"):
        api.post("/api/v1/ack", {**lease(status), "status": status, "error": "why"})
    ack = lease("q")
    extend = f"/api/v1/lease/{ack['leaseId']}/extend"
    api.post_each(
        extend,
        *MALFORMED,
        *variants({}, seconds=[..., None, 600, 600.0, 1.5, "5", True], extra=[1], second=[1], Seconds=[1]),
    )
    api.post(f"/api/v1/lease/{lease('short')['leaseId']}/extend", {"seconds": -1})
    api.post(f"/api/v1/lease/{lease('long')['leaseId']}/extend", {"seconds": 2**40}, mask=r"\w*[eE]xpires\w+")
    for unknown in ("", "x", "%FF", TRACE_ID):
        api.post(f"/api/v1/lease/{unknown}/extend")
    api.post_each(
        "/api/v1/ack",
        *MALFORMED,
        *variants(
            ack,
            transactionId=[..., 1, "none"],
            partitionId=[..., 1, "x", "999"],
            leaseId=[1, "x", TRACE_ID, ...],
            status=[1, "done", None],
            error=[1],
            consumerGroup=[1, "other", LONG],
            answer=[1, "x", "counts"],
            acknowledgments=[[]],
            extra=[1],
            lease_id=["x"],
            Status=["x"],
        ),
    )
    ack = lease("batch", consumerGroup="g", subscriptionMode="all")
    api.post_each(
        "/api/v1/ack/batch",
        *variants(
            {
                "consumerGroup": "g",
                "acknowledgments": [ack, {**ack, "transactionId": "t1"}, {**ack, "partitionId": "999"}],
            },
            extra=[1],
            answer=["counts"],
            status=["failed", ""],
            leaseId=["x"],
            transactionId=["t0"],
            partitionId=["1"],
            acknowledgments=[
                ...,
                [],
                {},
                [1],
                [{}],
                [ack] * 10_001,
                [{**ack, "extra": 1}],
                [{**ack, "leaseid": "x"}],
                [{**ack, "consumerGroup": "g"}],
            ],
        ),
    )


def post_entries(api, path: str, entry: dict, **values: list) -> None:
    api.post_each(
        path,
        *MALFORMED,
        *variants({}, entries=[..., None, [], {}, [1], [None], [entry] * 2, [entry] * 1025], extra=[1], Entries=[[]]),
    )
    api.post_each(
        path,
        *(
            {"entries": [one]}
            for one in variants(entry, queue=[..., None, 1, "", "none", LONG], extra=[1], Queue=["q"], **values)
        ),
    )


def test_reads_by_offset(api):
    for partition in ("p", "7", "Default"):
        fill(api, "q", partition=partition)
    partitions = [..., None, "", 7, True, "none"]
    entry = {"queue": "q", "partition": "p", "offset": 1}
    post_entries(
        api,
        "/api/v1/fetch",
        entry,
        partition=partitions,
        offset=[..., None, -1, 1.0, "0", 0, 2, 3, 2**63],
        maxBytes=[None, 0, "1", 2**40],
        max_bytes=[1],
    )
    api.post_each(
        "/api/v1/fetch",
        *variants(
            {"entries": [{**entry, "offset": 0}, {**entry, "partition": "7"}]},
            maxBytes=[0, 1, "1"],
            minBytes=[-1, "1"],
            maxWaitMs=[-1, 1.5],
            maxWait=[1],
        ),
        {"entries": [{**entry, "offset": 2}], "maxWaitMs": 10},
        {"entries": 1, "maxWaitMs": "1"},
    )
    post_entries(
        api,
        "/api/v1/fetch/offsets",
        {"queue": "q", "partition": "p", "timestamp": 0},
        partition=partitions,
        timestamp=[..., None, -1, 1.5, 2**62, "x", "1969-01-01T00:00:00.0005Z", "2099-01-01T00:00:00+01:00"],
    )
    changed = "/api/v1/partitions/changed"
    post_entries(
        api,
        changed,
        {"queue": "q", "limit": 1},
        since=[None, 0, "x", "2001-01-01T00:00:00Z", "2099-01-01T00:00:00Z"],
        limit=[..., 0, "1", 2**40],
        after=[None, 1, "", "x"],
    )
    cursor = api.broker.post(changed, {"entries": [{"queue": "q", "limit": 2}]}).json()["entries"][0]["next"]
    api.post(changed, {"entries": [{"queue": "q", "after": cursor}]})
