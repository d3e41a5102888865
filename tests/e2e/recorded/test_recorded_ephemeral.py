"""In-memory queues."""

from recording import variants

ROOT = "/api/v1/ephemeral"
QUEUE = {"queue": "q"}
PUSH = QUEUE | {"messages": [{"payload": 1}]}
ACK = QUEUE | {"acks": []}
BAD_NAMES = [7, "", "n" * 513, "a\nb"]


def test_validation(api):
    for route, body in (("push", PUSH), ("ack", ACK), ("configure", QUEUE), ("reset", QUEUE)):
        api.post_each(
            f"{ROOT}/{route}", "", "{", "[]", *variants(body, queue=[..., None, *BAD_NAMES], other=[1], Queue=["q"])
        )
    api.post_each(
        f"{ROOT}/push",
        *variants(
            PUSH,
            partition=[None, *BAD_NAMES],
            messages=[..., None, 7, [], [7], [{}], [{"payload": None}], [{"payload": 1}] * 10001],
        ),
    )
    acks = [7, *variants({"id": "x"}, id=[..., 7], status=[None, 7, "", "x", "dlq"], error=[7])]
    api.post_each(
        f"{ROOT}/ack",
        *variants(ACK, group=[None, *BAD_NAMES], acks=[..., 7, [{"id": "x"}] * 10001, *([ack] for ack in acks)]),
    )
    options = variants(
        {},
        maxBytes=[-1, 1.0, "1", None, 2**50],
        policy=["x", 7, None],
        other=[1],
        windowBuffer=[7, None, {"ms": -1}, {"count": "1"}, {"other": 1}],
    )
    api.post_each(f"{ROOT}/configure", *variants(QUEUE, options=[7, None, {"\ud800": 1}, *options]))
    for query in ("", "queue=", "queue=%ff", "queue=%0a"):
        api.get(f"{ROOT}/pop?{query}")
    for query in (
        "partition= group= group=%0a batch=x batch= batch=0 wait=x timeout=x autoAck=x commitOnDelivery=x other=1"
    ).split():
        api.get(f"{ROOT}/pop?queue=none&{query}")
    for path in ("%0a/depth", "%ff/depth", "q/depth?group=%0a", "unknown/depth"):
        api.get(f"{ROOT}/queues/{path}")
    api.delete(f"{ROOT}/queue/%0a")
    api.delete(f"{ROOT}/queue/q?other=1")
    api.post(f"{ROOT}/_adopt", {})
    api.post(f"{ROOT}/_leaving")
    api.get(f"{ROOT}/_ready")


def test_results(api):
    options = {"maxBytes": 1000, "maxLength": 3, "ttlSeconds": 3000, "leaseSeconds": 600, "retryLimit": 4}
    api.post(f"{ROOT}/configure", QUEUE | {"options": options})
    api.post(
        f"{ROOT}/configure",
        {"queue": "window", "options": {"policy": "dropOldest", "windowBuffer": {"ms": 5, "count": 6}}},
    )
    api.post_each(
        f"{ROOT}/push",
        '{"queue":"q","messages":[{"payload":[1,  2.0]},{"payload":2}]}',
        PUSH | {"partition": "p"},
        PUSH,
        PUSH | {"queue": "implicit"},
    )
    ids = [message["id"] for message in api.get(f"{ROOT}/pop?queue=q&group=g&batch=2", mask="id").json()["messages"]]
    api.recording.alias(ids[0].split(":Default")[0], "epoch")
    api.post(
        f"{ROOT}/ack",
        QUEUE
        | {"group": "g", "acks": [{"id": ids[0]}, {"id": ids[1], "status": "retry"}, {"id": ids[0]}, {"id": "x"}]},
    )
    api.get(f"{ROOT}/pop?queue=q&group=g&partition=p&autoAck=true", mask="id")
    api.get(f"{ROOT}/pop?queue=window&wait=true&timeout=1")
    for path in ("", "/q/depth", "/q/depth?group=g", "/implicit/depth?group="):
        api.get(f"{ROOT}/queues{path}", mask="cellBytes")
    api.post(f"{ROOT}/reset", QUEUE)
    for queue in ("q", "implicit", "none"):
        api.delete(f"{ROOT}/queue/{queue}")
    api.post("/api/v1/system/ephemeral", {"enabled": False})
    for route, body in (("push", PUSH), ("ack", ACK), ("configure", QUEUE), ("reset", QUEUE)):
        api.post(f"{ROOT}/{route}", body)
    api.get(f"{ROOT}/pop?queue=q")
    api.delete(f"{ROOT}/queue/q")
