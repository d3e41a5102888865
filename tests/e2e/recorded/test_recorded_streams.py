"""Stream queries and their state."""

from recording import variants

QUERIES, STATE, PARTITIONS, CLAIM, CYCLE = (
    f"/streams/v1/{path}" for path in ("queries", "state/get", "state/partitions", "claim", "cycle")
)
QUERY = {"name": "n", "source_queue": "in", "config_hash": "h"}
UNKNOWN = "00000000-0000-7000-8000-000000000007"
LONG = "n" * 500


def test_validation(api):
    for route in (QUERIES, STATE, PARTITIONS, CLAIM, CYCLE):
        api.post_each(route, "", "{", "[]", {})
    missing = [..., None, "", 7]
    api.post_each(
        QUERIES,
        *variants(
            QUERY,
            name=missing,
            source_queue=missing,
            config_hash=missing,
            sink_queue=[[], "", None],
            reset=["yes", None],
            sinkQueue=["s"],
        ),
    )
    query = {"query_id": UNKNOWN}
    target = query | {"partition_id": "42"}
    api.post_each(
        STATE,
        *variants(
            target,
            query_id=[*missing, "x"],
            partition_id=[*missing, "-1"],
            keys=[{}, [7], [None], None],
            key_prefix=[7, None],
            ripe_at_or_before=["1", 1.5, 1.0, None],
            other=[1],
        ),
    )
    api.post_each(PARTITIONS, *variants(query, limit=[0, 1001, "1", None], untouched_for_ms=[-1], after=[7, "x", None]))
    api.post_each(
        CLAIM,
        *variants(
            query | {"partition_ids": ["1"]},
            partition_ids=[..., [], 7, [7], ["x"], ["1"] * 1001],
            consumer_group=[7, LONG],
            lease_seconds=[0, 601, "1", None],
        ),
    )
    changes = variants({"key": "k"}, type=["put", 7, None], key=[..., 7, "", "k" * 485, "k" * 486], other=[1])
    items = variants(
        {"queue": "q"}, queue=[*missing, LONG], partition=[7], messageId=[7, "", "x"], transactionId=[7, "t" * 65536]
    )
    acks = variants({}, leaseId=[7], status=[True, "x", "dlq"], count=["3", 1.5], transactionId=[7], lease_id=["l"])
    api.post_each(
        CYCLE,
        *variants(
            target,
            partition_id=[UNKNOWN],
            consumer_group=[7, LONG, None],
            release_lease=["no", None],
            other=[1],
            state_ops=[{}, [7], None, *([change] for change in changes)],
            push_items=["x", [[]], None, *([item] for item in items)],
            ack=[[], None, *acks],
        ),
    )


def test_results(make_api):
    api = make_api(QUEEN_TENANCY_HEADER="true", QUEEN_KV_TRUSTED_PROXY="true")
    api.post(QUERIES, QUERY, headers={"x-queen-tenant": UNKNOWN})
    query = {"query_id": api.post(QUERIES, QUERY).json()["query_id"]}
    api.post_each(QUERIES, QUERY, QUERY | {"config_hash": "other"}, QUERY | {"config_hash": "other", "reset": True})
    api.broker.push([{"queue": "in", "partition": name, "payload": 1} for name in "ab"])
    first, second = (
        api.get(f"/api/v1/pop/queue/in/partition/{name}?consumerGroup=g&subscriptionMode=all").json() for name in "ab"
    )
    target = query | {"partition_id": first["partitionId"]}
    named = {"queue": "out", "transactionId": "t"}
    api.post_each(
        CYCLE,
        target | {"consumer_group": "g", "ack": {"leaseId": "another"}},
        target
        | {
            "consumer_group": "g",
            "ack": {"leaseId": first["leaseId"], "count": 1},
            "state_ops": [{"key": "a", "value": {"windowEnd": 10}}, {"key": "b"}, {"key": "c", "type": "delete"}],
            "push_items": [named | {"messageId": UNKNOWN}, named, {"queue": "out", "data": 2}],
        },
        query | {"partition_id": second["partitionId"], "state_ops": [{"key": "a", "value": 1}]},
    )
    api.post_each(
        STATE, *variants(target, keys=[..., ["b"]], key_prefix=["a"], ripe_at_or_before=[9, 10], partition_id=["77"])
    )
    api.post_each(
        PARTITIONS, *variants(query, limit=[..., 1], after=[first["partitionId"]], untouched_for_ms=[3_600_000])
    )
    claim = query | {"partition_ids": [first["partitionId"], second["partitionId"], "77"]}
    api.post_each(CLAIM, claim | {"consumer_group": "g", "lease_seconds": 60}, claim)
