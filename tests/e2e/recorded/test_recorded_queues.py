"""Configuring, listing, inspecting and deleting queues, and browsing their messages."""

from waiting import wait_until

CONFIGURE = "/api/v1/configure"
RESOURCES = "/api/v1/resources"
INTEGERS = (
    "priority leaseTime retryLimit retryDelay maxDeliveries maxQueueSize ttl delayedProcessing windowBuffer "
    "windowBufferMaxSeconds retentionSeconds completedRetentionSeconds maxWaitTimeSeconds minPopWaitTime "
    "dedupWindowSeconds retentionSinkHoldMaxSeconds"
).split()


def with_options(**options) -> dict:
    return {"queue": "q", "options": options}


def test_configure(api):
    everything = {name: 100 + index for index, name in enumerate(INTEGERS)} | {
        "deadLetterQueue": False,
        "dlqAfterMaxRetries": False,
        "retentionEnabled": True,
        "encryptionEnabled": False,
        "retentionSinkHold": "lake-1",
        "namespace": "inner",
        "task": "read",
    }
    api.post_each(
        CONFIGURE,
        {"queue": "q"},
        with_options(**everything),
        with_options(maxSize=5, maxQueueSize=6, minPopWaitTime=90_000),
        with_options(**dict.fromkeys(everything)),
        with_options(minPopWaitTime=0, dlqAfterMaxRetries=False, unknown={}),
        {"queue": "q", "namespace": "outer", "task": "t", "mode": "replace", "options": {"namespace": "inner"}},
        {"queue": "q", "leaseTime": 9, "namespace": "", "task": None, "mode": None, "options": None, "leasTime": 1},
        {"queue": "q", "mode": "merge", "leaseTime": 30, "options": {"task": "", "leaseTime": 30}},
        with_options(**{f"x{n}": n for n in range(40)}),
    )
    api.post_each(
        CONFIGURE,
        "",
        "[]",
        "7",
        '{"queue":"q",}',
        b'{"queue":"\xff"}',
        r'{"queue":"q","options":{"\ud800":1}}',
        {},
        {"queue": ""},
        {"queue": 7},
        {"queue": None},
        {"queue": "q" * 412},
        *(
            {"queue": "q", name: value}
            for name, value in [
                ("mode", "replce"),
                ("mode", 1),
                ("options", []),
                ("namespace", 1),
                ("leaseTime", "x"),
                ("task", "t" * 513),
            ]
        ),
        {"queue": "q", "task": 1, "options": {}},
        *(with_options(leaseTime=value) for value in ("30", 30.5, 30.0, True, 2**31, -(2**31) - 1)),
        *(with_options(retentionSinkHold=value) for value in ("a b", 7, "a" * 65)),
        *(with_options(retentionSinkHoldMaxSeconds=value) for value in (59, 31_536_001, "x")),
        with_options(maxDeliveries=-1),
        with_options(maxQueueSize="x"),
        with_options(minPopWaitTime=2**31),
        with_options(deadLetterQueue=1),
        with_options(namespace=7),
        with_options(task="t" * 513),
        with_options(encryptionEnabled=True),
    )
    for name in ("q?force=1", "q", "q", "%ff", "q" * 412):
        api.delete(f"{RESOURCES}/queues/{name}")


def fill(broker) -> None:
    """Leaves `orders` with completed, dead-lettered, leased and pending messages."""
    broker.post(CONFIGURE, {"queue": "orders", "namespace": "shop", "task": "ship", "options": {"priority": 4}})
    broker.post(CONFIGURE, {"queue": "idle", "namespace": "shop"})
    broker.push(
        [{"queue": "orders", "partition": "a", "transactionId": f"t{n}", "payload": {"n": n}} for n in range(5)]
    )
    broker.push(
        [
            {
                "queue": "orders",
                "partition": "b",
                "transactionId": "u",
                "payload": None,
                "traceId": "00000000-0000-0000-0000-0000000000aa",
            }
        ]
    )
    broker.push([{"queue": "Bills", "transactionId": "v", "payload": 1}])
    for status in ("completed", "dlq"):
        broker.ack_all(broker.pop("orders", "a", consumerGroup="g", subscriptionMode="all", batch=1), "g", status)
    broker.pop("orders", "a", consumerGroup="g", batch=1)
    broker.pop("Bills")


def test_statistics(api):
    api.mask = "retainedBytes|lagSeconds|ageSeconds"
    api.get(f"{RESOURCES}/overview")
    fill(api.broker)
    for base in (RESOURCES, "/api/v1/status"):
        for query in (
            "",
            "stats=lanes&search=BI",
            "stats=x&limit=1&offset=1&includePartitions=0",
            "search=&limit=1",
            "offset=9",
            "limit=0",
            "limit=",
            "offset=-1",
            "offset=x",
            "includePartitions=x",
        ):
            api.get(f"{base}/queues?{query}")
        for target in ("orders", "orders?includePartitions=false", "orders?includePartitions=", "none", "%ff"):
            api.get(f"{base}/queues/{target}")
    for target in (
        "queues?stats=lanes&search=",
        "queues?stats=&offset=9",
        "queues/orders/depth",
        "queues/orders/depth?group=g",
        "queues/orders/depth?group=",
        "queues/orders/depth?group=%ff",
        "queues/none/depth",
        "queues/none/sizes",
        "partitions?queue=orders",
        "partitions?queue=&limit=0",
        "partitions?queue=none",
        "partitions?limit=x",
        "namespaces",
        "tasks",
        "summary?queue=none",
    ):
        api.get(f"{RESOURCES}/{target}")
    api.get(f"{RESOURCES}/queues/orders/sizes", mask="a|b")
    api.get(f"{RESOURCES}/overview", mask="avg|max")
    wait_until(
        lambda: all(queue["rates"] for queue in api.broker.get(f"{RESOURCES}/summary").json()["queues"]), interval=0.1
    )
    api.get(f"{RESOURCES}/summary?queue=")
    api.get(f"{RESOURCES}/summary?queue=orders")


def test_messages(api):
    fill(api.broker)
    for query in (
        "queue=&status=&from=",
        "queue=orders&partition=a&namespace=shop&task=ship&status=dead_letter",
        "limit=0&offset=1",
        "queue=idle&limit=5000&offset=-3",
        "to=2001-01-01T00:00:00Z",
        "limit=x",
        "offset=1.5",
        "offset=1000001",
        "from=soon",
        "to=5",
        "status=done",
    ):
        api.get(f"/api/v1/messages?{query}")
    for message in api.broker.get("/api/v1/messages").json()["messages"]:
        api.get(f"/api/v1/messages/{message['partitionId']}/{message['transactionId']}")
    for target in ("1/none", "x/t0", "%ff/%ff"):
        api.get(f"/api/v1/messages/{target}")
