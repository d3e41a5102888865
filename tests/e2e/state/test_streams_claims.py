"""Finding and claiming idle partitions, so that a window is closed once even when its runner is gone."""

import concurrent.futures
import threading

from queen import Stream

from published_client import with_client
from queue_ops import push_numbered
from test_streams import OTHER, UNKNOWN, ack_leg, assert_rejected, committed, query_of, register, state, take, upsert
from waiting import async_wait_until, wait_until


def call(broker, route, query, **more):
    response = broker.post(f"/streams/v1/{route}", {"query_id": query, **more})
    assert response.status_code == 200, response.text
    assert "Queen-Ignored" not in response.headers, response.text
    return response.json()


def claim(broker, query, partition, **more):
    body = call(broker, "claim", query, partition_ids=[partition], **more)
    return body["partitions"][0]["status"], body["lease_id"]


def idle_partition(broker):
    query = query_of(broker)
    push_numbered(broker, "in", 1)
    partition, lease, _ = take(broker)
    committed(broker, query, partition, ack=ack_leg(lease), state_ops=[upsert("open", 1)])
    return query, partition


def test_a_claim_holds_the_partition_across_a_crash_and_moves_no_cursor(broker, clock):
    query, partition = idle_partition(broker)
    body = call(broker, "claim", query, partition_ids=[partition, "999"])
    assert [(p["partition"], p["status"]) for p in body["partitions"]] == [("p", "claimed"), ("", "missing")]
    assert body["lease_seconds"] == 30
    assert abs(body["now_ms"] / 1000 - clock.now()) < 10
    push_numbered(broker, "in", 1, first=1)
    broker.kill9()
    broker.start()
    assert claim(broker, query, partition)[0] == "busy"
    assert take(broker) is None
    for status in ("completed", "dlq"):
        undelivered = {"transactionId": "m1", "partitionId": partition, "leaseId": body["lease_id"], "status": status}
        assert (
            broker.post("/api/v1/ack", {**undelivered, "consumerGroup": "streams.sales"}).json()[0]["success"] is False
        )
    with concurrent.futures.ThreadPoolExecutor() as pool:
        waiting = pool.submit(broker.pop, "in", consumerGroup="streams.sales", wait="true", timeout=20000)
        broker.wait_parked("in")
        assert committed(broker, query, partition, ack=ack_leg(body["lease_id"]))["ack_result"]["count"] == 0
        assert [(m["data"], m["deliveryAttempt"]) for m in waiting.result()["messages"]] == [(1, 1)]


def test_an_expired_claim_cannot_commit(broker):
    query, partition = idle_partition(broker)
    _, expired = claim(broker, query, partition, lease_seconds=1)
    _, lease = wait_until(lambda: claim(broker, query, partition), lambda got: got[0] == "claimed")
    assert_rejected(broker, query, partition, "bad_lease", ack=ack_leg(expired), state_ops=[upsert("open", 2)])
    committed(broker, query, partition, ack=ack_leg(lease))
    push_numbered(broker, "in", 1, first=1)
    assert claim(broker, query, partition)[0] == "backlog"
    assert state(broker, query, partition) == {"open": 1}
    assert take(broker)[2] == [1]


def test_claims_stay_within_the_tenant_the_source_and_the_limits(make_broker):
    broker = make_broker(QUEEN_TENANCY_HEADER="true", QUEEN_KV_TRUSTED_PROXY="true").start()
    query, partition = idle_partition(broker)
    elsewhere = register(broker, "other", source_queue="elsewhere").json()["query_id"]
    assert claim(broker, elsewhere, partition, consumer_group="streams.sales")[0] == "missing"
    assert claim(broker, query_of(broker, "n" * 600), partition)[0] == "backlog"
    good = {"query_id": query, "partition_ids": [partition]}
    for path in ("/streams/v1/claim", "/streams/v1/state/partitions"):
        assert broker.post(path, {**good, "query_id": UNKNOWN}).status_code == 404
        assert broker.session.post(broker.url(path), json=good, headers={"x-queen-tenant": OTHER}).status_code == 404
    for field, value in [
        ("lease_seconds", 601),
        ("lease_seconds", 0),
        ("partition_ids", ["x"]),
        ("partition_ids", ["1"] * 1001),
    ]:
        response = broker.post("/streams/v1/claim", {**good, field: value})
        assert response.status_code == 400
        assert field in response.json()["error"]


def test_partitions_with_state_are_listed_in_pages_and_by_age(broker):
    query = query_of(broker)
    broker.push([{"queue": "in", "partition": f"p{n}", "payload": 1} for n in range(1, 301)])
    for partition in ("2", "10", "257"):
        committed(broker, query, partition, state_ops=[upsert(f"k{n}", n) for n in range(700)])

    def listed(**more):
        body = call(broker, "state/partitions", query, **more)
        return [p["partition"] for p in body["partitions"]], body.get("next")

    assert listed(limit=2) == (["p2", "p10"], "10")
    assert listed(limit=1, after="10") == (["p257"], None)
    assert listed(untouched_for_ms=600_000) == ([], None)
    wait_until(lambda: listed(untouched_for_ms=2000)[0], lambda names: len(names) == 3)
    committed(broker, query, "10", state_ops=[upsert("k5", 0)])
    assert listed(untouched_for_ms=2000) == (["p2", "p257"], None)


@with_client()
async def test_a_session_outlives_its_runners_and_is_emitted_once(client, broker):
    """Python runners build the session. That client does not claim, so `close` makes the calls of the Rust runner."""
    stream = (
        Stream.from_(client.queue("in"))
        .window_session(gap=600)
        .aggregate({"count": lambda m: 1})
        .to(client.queue("out"))
    )
    for _ in range(2):
        broker.push([{"queue": "in", "partition": "p", "payload": {"v": 1}}])
        runner = await stream.run(query_id="sales", url=broker.url(""), subscription_mode="all", max_wait_millis=200)

        async def cycles():
            return runner.metrics()["cyclesTotal"]

        await async_wait_until(cycles, lambda count: count > 0)
        await runner.stop()
    query = runner._server_query_id
    together = threading.Barrier(2, timeout=20)

    def close(_):
        (found,) = call(broker, "state/partitions", query)["partitions"]
        partition = found["partition_id"]
        status, lease = claim(broker, query, partition)
        sessions = state(broker, query, partition)
        together.wait()
        flush = {
            "ack": ack_leg(lease),
            "state_ops": [{"type": "delete", "key": key} for key in sessions],
            "push_items": [{"queue": "out", "payload": session["acc"]} for session in sessions.values()],
        }
        if status == "claimed":
            committed(broker, query, partition, **flush)
        assert_rejected(broker, query, partition, "bad_lease", **flush)
        return status

    with concurrent.futures.ThreadPoolExecutor(2) as pool:
        assert sorted(pool.map(close, range(2))) == ["busy", "claimed"]
    assert [record["payload"]["count"] for record in broker.fetch_all("out", "Default")] == [2]
    assert call(broker, "state/partitions", query)["partitions"] == []
