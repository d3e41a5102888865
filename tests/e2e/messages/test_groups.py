"""Consumer groups and lease renewal over HTTP."""

import threading
import time
import uuid
from urllib.parse import quote

import pytest
import requests

from api_errors import status_and_code
from queue_ops import ids_of, push_ids

EPOCH = "1970-01-01T00:00:00Z"


def pop_all(broker, queue, group=None, partition=None, **params):
    """Pops all available messages without waiting."""
    params = {"batch": 100, "partitions": 64, "subscriptionMode": "all", **params}
    if group:
        params["consumerGroup"] = group
    got = broker.pop(queue, partition, **params)
    return got if got else {"messages": []}


def group_path(group, queue=None, partition=None, verb="seek"):
    path = f"/api/v1/consumer-groups/{quote(group, safe='')}"
    if queue is not None:
        path += f"/queues/{quote(queue, safe='')}"
    if partition is not None:
        path += f"/partitions/{quote(partition, safe='')}"
    return f"{path}/{verb}" if verb else path


def try_seek(broker, group, queue, body="", partition=None):
    return broker.post(group_path(group, queue, partition), body)


def delete(broker, group, queue=None, **params):
    return requests.delete(broker.url(group_path(group, queue, verb=None)), params=params, timeout=60)


def positions(broker, group, entries=None):
    response = broker.post("/api/v1/consumer-groups/positions", {"consumerGroup": group, "entries": entries})
    assert response.status_code == 200, response.text
    return response.json()["entries"]


def consume(broker, queue, group):
    got = pop_all(broker, queue, group)
    assert all(item["success"] for item in broker.ack_all(got, group))
    return ids_of(got)


def group_row(broker, group, queue):
    rows = broker.get("/api/v1/consumer-groups").json()
    return next((r for r in rows if (r["name"], r["queueName"]) == (group, queue)), None)


# ---- lease renewal ----


def test_one_renewal_prolongs_every_partition_of_a_pop(broker, clock):
    """One call renews the three partitions leased by one pop."""
    for partition in ("a", "b", "c"):
        push_ids(broker, "q", "1", "2", partition=partition)
    got = pop_all(broker, "q", leaseSeconds=3)
    assert len({m["partitionId"] for m in got["messages"]}) == 3
    renewed = broker.post(f"/api/v1/lease/{got['leaseId']}/extend", {"seconds": 45})
    body = renewed.json()
    assert renewed.status_code == 200
    assert body["leaseId"] == got["leaseId"]
    assert body["success"] is True
    assert body["renewed"] == 3
    assert body["newExpiresAt"] == body["expiresAt"] == body["lease_expires_at"]
    clock.advance(3.3)
    assert pop_all(broker, "q")["messages"] == []
    assert all(item["success"] and item["error"] is None for item in broker.ack_all(got))


def test_a_renewal_never_shortens_and_defaults_to_a_minute(broker):
    """The request body is optional."""
    push_ids(broker, "q", "1")
    got = pop_all(broker, "q", leaseSeconds=10)
    path = f"/api/v1/lease/{got['leaseId']}/extend"
    first = broker.post(path, "").json()
    again = broker.post(path, {"seconds": 1}).json()
    assert first["success"]
    assert again["renewed"] == 1
    assert again["newExpiresAt"] == first["newExpiresAt"]
    assert broker.post(path, "{not json").status_code == 400
    assert broker.post(path, {}).json()["newExpiresAt"] > first["newExpiresAt"]
    assert got["messages"][0]["deliveryAttempt"] == 1


def test_only_a_live_lease_is_renewed(broker, clock):
    """Covers unknown, released and expired leases."""

    def nothing(lease):
        response = broker.post(f"/api/v1/lease/{lease}/extend", {})
        body = response.json()
        return response.status_code == 200 and body == {
            "leaseId": lease,
            "success": False,
            "renewed": 0,
            "newExpiresAt": None,
            "expiresAt": None,
            "lease_expires_at": None,
        }

    push_ids(broker, "q", "1")
    assert nothing(str(uuid.uuid4()))
    assert nothing("nonsense")
    expired = pop_all(broker, "q", leaseSeconds=1)
    clock.advance(1.3)
    assert nothing(expired["leaseId"])
    got = pop_all(broker, "q")
    assert ids_of(got) == ["1"]
    broker.ack_all(got)
    assert nothing(got["leaseId"])


def test_a_renewed_lease_survives_a_crash(broker, clock):
    push_ids(broker, "q", "1")
    got = pop_all(broker, "q", leaseSeconds=3)
    assert broker.post(f"/api/v1/lease/{got['leaseId']}/extend", {"seconds": 60}).json()["success"]
    broker.kill9()
    broker.start()
    clock.advance(3.2)
    assert pop_all(broker, "q")["messages"] == []
    assert broker.ack_all(got)[0]["success"]


# ---- seek ----


def test_a_seek_before_the_pushes_redelivers_everything(broker):
    """No new push is needed."""
    for n in range(10):
        push_ids(broker, "q", f"m{n}", partition=f"p{n}")
    assert len(consume(broker, "q", "g")) == 10
    assert pop_all(broker, "q", "g")["messages"] == []
    response = try_seek(broker, "g", "q", {"timestamp": "2020-01-01T00:00:00Z"})
    assert response.json() == {
        "success": True,
        "consumerGroup": "g",
        "queueName": "q",
        "partitionName": None,
        "seekToEnd": False,
        "targetTimestamp": "2020-01-01T00:00:00.000000Z",
        "partitionsUpdated": 10,
        "updated": True,
    }
    assert sorted(ids_of(pop_all(broker, "q", "g"))) == [f"m{n}" for n in range(10)]


def test_a_seek_goes_to_the_first_message_that_is_late_enough(broker, clock):
    """Times have millisecond precision."""
    for name in ("a", "b", "c"):
        push_ids(broker, "q", name)
        clock.advance(0.05)
    records = broker.fetch_all("q", "p")
    timestamps = [r["ts"] for r in records]
    # The time is truncated to milliseconds, so the message with that timestamp is included.
    for n, timestamp in enumerate(timestamps):
        assert try_seek(broker, "g", "q", {"timestamp": timestamp}).status_code == 200
        assert positions(broker, "g", [{"queue": "q", "partition": "p"}])[0]["offset"] == (n or None)
    assert try_seek(broker, "g", "q", {"timestamp": "2200-01-01T00:00:00Z"}).status_code == 200
    assert positions(broker, "g", [{"queue": "q", "partition": "p"}])[0]["offset"] == 3


def test_a_seek_to_the_end_skips_the_backlog_and_nothing_later(broker):
    """This includes partitions that the group never read. An empty body seeks to the end."""
    push_ids(broker, "q", "a", "b", partition="p1")
    push_ids(broker, "q", "c", partition="p2")
    response = try_seek(broker, "g", "q")
    assert response.json()["seekToEnd"] is True
    assert response.json()["targetTimestamp"] is None
    assert response.json()["partitionsUpdated"] == 2
    assert pop_all(broker, "q", "g")["messages"] == []
    push_ids(broker, "q", "d", partition="p1")
    push_ids(broker, "q", "e", partition="p3")
    assert sorted(ids_of(pop_all(broker, "q", "g"))) == ["d", "e"]


def test_a_seek_of_one_partition_leaves_the_others(broker):
    """Names in the path are percent-decoded."""
    push_ids(broker, "q", "1", "2", partition="a/b")
    push_ids(broker, "q", "3", partition="other")
    assert len(consume(broker, "q", "g")) == 3
    response = try_seek(broker, "g", "q", {"timestamp": EPOCH}, partition="a/b").json()
    assert response["partitionName"] == "a/b"
    assert response["partitionsUpdated"] == 1
    assert ids_of(pop_all(broker, "q", "g")) == ["1", "2"]


def test_a_seek_ends_leases_and_their_acks_fail(broker):
    push_ids(broker, "q", "1", "2")
    got = pop_all(broker, "q", "g")
    assert try_seek(broker, "g", "q", {"timestamp": EPOCH}).status_code == 200
    late = broker.ack_all(got, "g")
    assert [(i["success"], i["error"]) for i in late] == [(False, "invalid or expired lease")] * 2
    again = pop_all(broker, "q", "g")
    assert ids_of(again) == ["1", "2"]
    # The leases of other groups are unaffected.
    other = pop_all(broker, "q", "other")
    assert try_seek(broker, "g", "q", {"toEnd": True}).status_code == 200
    assert all(i["success"] for i in broker.ack_all(other, "other"))


def test_a_seek_wakes_a_parked_pop(broker):
    for n in range(5):
        push_ids(broker, "q", f"m{n}", partition=f"p{n}")
    consume(broker, "q", "g")
    got = {}

    def park():
        session = requests.Session()
        response = session.get(
            broker.url("/api/v1/pop/queue/q"),
            timeout=60,
            params={"consumerGroup": "g", "wait": "true", "timeout": 20000, "batch": 100, "partitions": 64},
        )
        got.update(response.json() if response.status_code == 200 else {})

    waiting = threading.Thread(target=park)
    waiting.start()
    broker.wait_parked("q")
    assert try_seek(broker, "g", "q", {"timestamp": EPOCH}).status_code == 200
    waiting.join()
    assert len(got["messages"]) == 5


def test_a_seek_is_idempotent_and_survives_a_crash(broker):
    push_ids(broker, "q", "1", "2", "3")
    consume(broker, "q", "g")
    first = try_seek(broker, "g", "q", {"timestamp": EPOCH}).text
    assert try_seek(broker, "g", "q", {"timestamp": EPOCH}).text == first
    broker.kill9()
    broker.start()
    assert ids_of(pop_all(broker, "q", "g")) == ["1", "2", "3"]


def test_a_seek_moves_thousands_of_partitions(broker):
    for n in range(0, 2500, 500):
        broker.push([{"queue": "q", "partition": f"p{i}", "payload": i} for i in range(n, n + 500)])
    response = try_seek(broker, "g", "q", {"toEnd": True})
    assert response.json()["partitionsUpdated"] == 2500
    assert pop_all(broker, "q", "g")["messages"] == []
    assert group_row(broker, "g", "q")["members"] == 2500
    assert try_seek(broker, "g", "q", {"timestamp": EPOCH}).json()["partitionsUpdated"] == 2500
    assert group_row(broker, "g", "q")["totalLag"] == 2500
    assert len(pop_all(broker, "q", "g", batch=1000)["messages"]) == 64


def test_seek_errors(broker):
    push_ids(broker, "q", "1")
    for body in ({}, {"toEnd": False}, {"timestamp": "soon"}, {"timestamp": 7}):
        response = try_seek(broker, "g", "q", body)
        assert response.status_code == 400
        assert response.json() == {"success": False, "error": "Must specify toEnd=true or a timestamp"}
    assert status_and_code(try_seek(broker, "g", "q", "{nope")) == (400, "bad_body")
    broker.post("/api/v1/configure", {"queue": "empty"})
    for queue, partition in (("none", None), ("empty", None), ("q", "none"), ("none", "p")):
        response = try_seek(broker, "g", queue, {"toEnd": True}, partition=partition)
        body = response.json()
        assert response.status_code == 404
        assert body["success"] is False
        assert body["consumerGroup"] == "g"
        assert body["queueName"] == queue
        assert body["partitionsUpdated"] == 0
    assert status_and_code(try_seek(broker, "g", "q" * 412)) == (413, "name_too_long")
    assert broker.get("/api/v1/consumer-groups").json() == []


def test_a_seek_finds_messages_with_evicted_rows(make_broker):
    """Seeks and the ages in group lists read the timestamps of evicted rows from the log."""
    broker = make_broker(QUEEN_RAFT_TXN_WINDOW_MIN_S="1", RETENTION_INTERVAL="200").start()
    broker.post("/api/v1/configure", {"queue": "q", "options": {"dedupWindowSeconds": 1}})
    for n in range(6):
        push_ids(broker, "q", f"m{n}")
        time.sleep(0.1)
    timestamps = [r["ts"] for r in broker.fetch_all("q", "p")]
    time.sleep(3)
    for n in (4, 2):
        assert try_seek(broker, "g", "q", {"timestamp": timestamps[n]}).json()["partitionsUpdated"] == 1
        assert positions(broker, "g", [{"queue": "q", "partition": "p"}])[0]["offset"] == n
    lagging = broker.get("/api/v1/consumer-groups/lagging", minLagSeconds=1).json()
    assert [(r["offset_lag"], r["oldest_unconsumed_at"]) for r in lagging] == [(4, timestamps[2][:-4] + "Z")]
    assert ids_of(pop_all(broker, "q", "g")) == ["m2", "m3", "m4", "m5"]


# ---- deletion ----


def test_a_deleted_group_reads_everything_again(broker):
    for n in range(10):
        push_ids(broker, "q", f"m{n}", partition=f"p{n}")
    for queue in (None, "q"):
        assert len(consume(broker, "q", "g")) == 10
        assert pop_all(broker, "q", "g")["messages"] == []
        response = delete(broker, "g", queue, deleteMetadata="true")
        assert response.status_code == 200
        assert response.json() == {
            "success": True,
            "consumerGroup": "g",
            "queueName": queue,
            "deletedPartitions": 10,
            "metadataDeleted": True,
            "queues": ["q"],
        }
        assert group_row(broker, "g", "q") is None
    assert len(pop_all(broker, "q", "g")["messages"]) == 10


def test_deleting_a_group_ends_its_leases_and_keeps_the_rest(broker):
    """Applies to every queue. Messages, dead letters and other groups are kept."""
    for queue in ("q1", "q2", "q3"):
        push_ids(broker, queue, "1", "2")
    got = pop_all(broker, "q1", "g")
    dead = {
        "transactionId": "1",
        "partitionId": got["messages"][0]["partitionId"],
        "leaseId": got["leaseId"],
        "status": "dlq",
    }
    assert broker.post("/api/v1/ack", {**dead, "consumerGroup": "g"}).json()[0]["dlq"] is True
    held = pop_all(broker, "q2", "g")
    consume(broker, "q1", "other")
    response = delete(broker, "g").json()
    assert response["deletedPartitions"] == 2
    assert response["queueName"] is None
    assert response["queues"] == ["q1", "q2"]
    assert broker.ack_all(held, "g")[0]["error"] == "invalid or expired lease"
    rows = broker.get("/api/v1/consumer-groups").json()
    assert [(r["name"], r["queueName"]) for r in rows] == [("other", "q1")]
    queue = next(r for r in broker.get("/api/v1/resources/queues").json()["queues"] if r["name"] == "q1")
    assert queue["messages"]["deadLetter"] == 1
    assert ids_of(pop_all(broker, "q1", "g")) == ["1", "2"]


def test_a_kept_registration_starts_by_its_policy(broker):
    """deleteMetadata=false keeps the registration."""
    push_ids(broker, "q", "old")
    assert pop_all(broker, "q", "g", subscriptionMode="new")["messages"] == []
    push_ids(broker, "q", "new")
    assert consume(broker, "q", "g") == ["new"]
    response = delete(broker, "g", "q", deleteMetadata="false").json()
    assert response["deletedPartitions"] == 1
    assert response["metadataDeleted"] is False
    assert ids_of(pop_all(broker, "q", "g", subscriptionMode="all")) == ["new"]
    assert delete(broker, "g", "q", deleteMetadata="False").json()["metadataDeleted"] is False
    assert delete(broker, "g", "q", deleteMetadata="true").json()["metadataDeleted"] is True
    assert ids_of(pop_all(broker, "q", "g", subscriptionMode="all")) == ["old", "new"]


def test_deleting_an_unknown_group_succeeds(broker):
    push_ids(broker, "q", "1")
    for queue in (None, "q", "nowhere"):
        response = delete(broker, "nobody", queue)
        assert response.status_code == 200
        assert response.json()["deletedPartitions"] == 0
        assert response.json()["queues"] == []
    response = requests.delete(broker.url(f"/api/v1/consumer-groups/{'g' * 412}"), timeout=60)
    assert status_and_code(response) == (413, "name_too_long")


def test_queue_mode_is_addressable_as_a_group(broker):
    """`__QUEUE_MODE__` is addressable."""
    push_ids(broker, "q", "1")
    broker.ack_all(pop_all(broker, "q"))
    assert positions(broker, "__QUEUE_MODE__") == [{"queue": "q", "partition": "p", "offset": 1, "metadata": ""}]
    assert try_seek(broker, "__QUEUE_MODE__", "q", {"timestamp": EPOCH}).status_code == 200
    assert ids_of(pop_all(broker, "q")) == ["1"]
    assert delete(broker, "__QUEUE_MODE__").json()["deletedPartitions"] == 1
    assert ids_of(pop_all(broker, "q")) == ["1"]


# ---- subscription ----


def subscribe(broker, group, timestamp):
    return broker.post(group_path(group, verb="subscription"), {"subscriptionTimestamp": timestamp})


def test_a_subscription_decides_where_unread_partitions_start(broker):
    """Cursors stay where they are."""
    push_ids(broker, "q", "1", partition="read")
    push_ids(broker, "q", "2", partition="unread")
    assert ids_of(pop_all(broker, "q", "g", partition="read")) == ["1"]
    assert pop_all(broker, "q", "g", subscriptionMode="new")["messages"] == []
    response = subscribe(broker, "g", EPOCH)
    assert response.status_code == 200
    assert response.json() == {"success": True, "consumerGroup": "g", "newTimestamp": EPOCH, "rowsUpdated": 1}
    assert ids_of(pop_all(broker, "q", "g")) == ["2"]
    row = group_row(broker, "g", "q")
    assert row["subscriptionMode"] == "timestamp"
    assert row["subscriptionTimestamp"] == "1970-01-01T00:00:00.000000Z"


def test_a_subscription_wakes_a_parked_pop(broker):
    push_ids(broker, "q", "1")
    assert pop_all(broker, "q", "g", subscriptionMode="new")["messages"] == []
    got = []
    waiting = threading.Thread(
        target=lambda: got.append(
            requests.get(
                broker.url("/api/v1/pop/queue/q"),
                params={"consumerGroup": "g", "wait": "true", "timeout": 20000},
                timeout=60,
            )
        )
    )
    waiting.start()
    broker.wait_parked("q")
    assert subscribe(broker, "g", EPOCH).json()["rowsUpdated"] == 1
    waiting.join()
    assert ids_of(got[0].json()) == ["1"]


def test_a_subscription_counts_registrations_and_requires_a_timestamp(broker):
    for queue in ("a", "b"):
        pop_all(broker, queue, "g")
    assert subscribe(broker, "g", "2031-04-05T06:07:08+02:00").json()["rowsUpdated"] == 2
    assert subscribe(broker, "nobody", EPOCH).json()["rowsUpdated"] == 0
    for body in ("", {}, {"subscriptionTimestamp": None}, {"subscriptionTimestamp": "soon"}):
        assert status_and_code(broker.post(group_path("g", verb="subscription"), body)) == (400, "bad_request")


# ---- positions and lists ----


def test_positions_are_returned_in_request_order(broker):
    """Returns null if there is no position, partition or queue."""
    push_ids(broker, "q", "1", "2", partition="Default")
    push_ids(broker, "q", "3", partition="other")
    consume(broker, "q", "g")
    assert positions(
        broker,
        "g",
        [{"queue": "q", "partition": "other"}, {"queue": "none"}, {"queue": "q"}, {"queue": "q", "partition": "none"}],
    ) == [
        {"queue": "q", "partition": "other", "offset": 1, "metadata": ""},
        {"queue": "none", "partition": "Default", "offset": None},
        {"queue": "q", "partition": "Default", "offset": 2, "metadata": ""},
        {"queue": "q", "partition": "none", "offset": None},
    ]
    assert positions(broker, "g") == [
        {"queue": "q", "partition": "Default", "offset": 2, "metadata": ""},
        {"queue": "q", "partition": "other", "offset": 1, "metadata": ""},
    ]
    assert positions(broker, "g", []) == []
    assert positions(broker, "nobody", [{"queue": "q"}])[0]["offset"] is None
    for body in (
        {},
        {"consumerGroup": ""},
        {"consumerGroup": "g", "entries": 7},
        {"consumerGroup": "g", "entries": [{}]},
    ):
        assert status_and_code(broker.post("/api/v1/consumer-groups/positions", body)) == (400, "bad_request")
    assert status_and_code(broker.post("/api/v1/consumer-groups/positions", "[")) == (400, "bad_body")


@pytest.mark.full
def test_positions_see_every_acknowledged_write(broker):
    """Reads the position after each ack, during concurrent writes."""
    stop = threading.Event()

    def load(number):
        session = requests.Session()
        while not stop.is_set():
            session.post(
                broker.url("/api/v1/push"),
                json={"items": [{"queue": f"noise{number}", "payload": "x" * 2000}] * 50},
                timeout=60,
            )

    threads = [threading.Thread(target=load, args=(n,)) for n in range(3)]
    for thread in threads:
        thread.start()
    try:
        for n in range(60):
            push_ids(broker, "q", f"m{n}")
            assert consume(broker, "q", "g") == [f"m{n}"]
            assert positions(broker, "g", [{"queue": "q", "partition": "p"}])[0]["offset"] == n + 1
    finally:
        stop.set()
        for thread in threads:
            thread.join()


def test_the_list_counts_cursors_and_lag(broker):
    push_ids(broker, "q1", "1", "2", "3", partition="a")
    push_ids(broker, "q1", "4", partition="b")
    push_ids(broker, "q2", "5", partition="a")
    got = pop_all(broker, "q1", "g")
    part_a = [m for m in got["messages"] if m["partition"] == "a"]
    assert broker.ack_all({"messages": part_a[:1]}, "g")[0]["success"]
    consume(broker, "q2", "g")
    consume(broker, "q2", "another")
    rows = broker.get("/api/v1/consumer-groups").json()
    assert [
        (r["name"], r["queueName"], r["members"], r["partitionsWithLag"], r["totalLag"], r["state"]) for r in rows
    ] == [("another", "q2", 1, 0, 0, "Stable"), ("g", "q1", 2, 2, 3, "Stable"), ("g", "q2", 1, 0, 0, "Stable")]
    first = rows[1]
    assert first["topics"] == ["q1"]
    assert first["partitionCursors"] == 2
    assert first["kind"] == "queen"
    assert first["storage"] == "segments"
    assert first["subscriptionMode"] == "all"
    assert first["subscriptionTimestamp"] == "1970-01-01T00:00:00.000000Z"
    assert first["subscriptionCreatedAt"] > "2020"
    assert first["conflation"] is False
    broker.ack_all({"messages": part_a[1:] + [m for m in got["messages"] if m["partition"] == "b"]}, "g")
    row = group_row(broker, "g", "q1")
    assert row["totalLag"] == 0
    assert row["maxTimeLag"] == 0
    assert row["partitionsWithLag"] == 0


def test_lag_is_zero_however_the_end_is_reached(broker, clock):
    """Covers expiry, nack, seek and restart."""
    push_ids(broker, "q", "1", "2")
    pop_all(broker, "q", "g", leaseSeconds=1)
    clock.advance(1.2)
    nacked = pop_all(broker, "q", "g")
    broker.ack_all(nacked, "g", "retry")
    consume(broker, "q", "g")
    try_seek(broker, "g", "q", {"timestamp": EPOCH})
    assert group_row(broker, "g", "q")["totalLag"] == 2
    try_seek(broker, "g", "q", {"toEnd": True})
    for _ in range(2):
        assert group_row(broker, "g", "q")["totalLag"] == 0
        queue = broker.get("/api/v1/resources/queues").json()["queues"][0]["messages"]
        assert queue["pending"] == 0
        assert queue["processing"] == 0
        broker.kill9()
        broker.start()


def test_a_group_shows_its_partitions_and_leases(broker):
    assert broker.get("/api/v1/consumer-groups/g").json() == {"error": "Consumer group not found"}
    assert broker.get("/api/v1/consumer-groups/g").status_code == 404
    push_ids(broker, "q", "1", "2", partition="a")
    push_ids(broker, "q", "3", partition="b")
    assert ids_of(pop_all(broker, "q", "g", partition="a")) == ["1", "2"]
    broker.ack_all(pop_all(broker, "q", "g", partition="b"), "g")
    details = broker.get("/api/v1/consumer-groups/g").json()
    assert details["q"]["conflation"] is False
    assert details["q"]["kind"] == "queen"
    by_name = {p["partition"]: p for p in details["q"]["partitions"]}
    assert by_name["a"]["leaseActive"] is True
    assert uuid.UUID(by_name["a"]["workerId"])
    assert by_name["a"]["offsetLag"] == 2
    assert by_name["a"]["totalConsumed"] == 0
    assert by_name["b"] == {
        "partition": "b",
        "workerId": None,
        "lastConsumedAt": None,
        "totalConsumed": 1,
        "offsetLag": 0,
        "timeLagSeconds": 0,
        "leaseActive": False,
    }


def test_lagging_cursors_are_listed_from_the_oldest(broker, clock):
    """Lists only cursors whose lag exceeds the minimum, including queue mode."""
    for queue, group in (("q1", "g"), ("q2", None)):
        push_ids(broker, queue, "1", "2")
        pop_all(broker, queue, group)
        clock.advance(1.1)
    rows = broker.get("/api/v1/consumer-groups/lagging", minLagSeconds=1).json()
    assert [(r["consumer_group"], r["queue_name"], r["offset_lag"]) for r in rows] == [
        ("g", "q1", 2),
        ("__QUEUE_MODE__", "q2", 2),
    ]
    first = rows[0]
    assert uuid.UUID(first["partition_id"])
    assert uuid.UUID(first["worker_id"])
    assert first["partition_name"] == "p"
    assert first["kind"] == "queen"
    assert first["last_consumed_at"] is None
    assert first["lag_hours"] == 0.0
    assert first["time_lag_seconds"] >= 2
    timestamp = broker.fetch_all("q1", "p")[0]["ts"]
    assert first["oldest_unconsumed_at"] == timestamp[:-4] + "Z"
    assert broker.get("/api/v1/consumer-groups/lagging").json() == []
    rejected = broker.get("/api/v1/consumer-groups/lagging", minLagSeconds="soon")
    assert rejected.status_code == 400


def test_groups_of_another_tenant_do_not_exist(make_broker):
    broker = make_broker(QUEEN_TENANCY_HEADER="true", QUEEN_KV_TRUSTED_PROXY="1").start()
    push_ids(broker, "q", "1")
    got = pop_all(broker, "q", "g")
    broker.session.headers["x-queen-tenant"] = str(uuid.uuid4())
    assert broker.post(f"/api/v1/lease/{got['leaseId']}/extend", {}).json()["renewed"] == 0
    assert broker.get("/api/v1/consumer-groups").json() == []
    assert broker.get("/api/v1/consumer-groups/g").status_code == 404
    assert broker.get("/api/v1/consumer-groups/lagging", minLagSeconds=-1).json() == []
    assert try_seek(broker, "g", "q", {"toEnd": True}).status_code == 404
    assert positions(broker, "g", [{"queue": "q", "partition": "p"}])[0]["offset"] is None
    del broker.session.headers["x-queen-tenant"]
    assert broker.ack_all(got, "g")[0]["success"]


def test_a_position_of_a_transaction_shows_its_metadata_until_it_is_moved(broker):
    """A seek clears the metadata, whereas an ack keeps it."""

    def commit(**position):
        response = broker.post(
            "/api/v1/transaction", {"positions": [{"queue": "q", "consumerGroup": "g", "partition": "p", **position}]}
        )
        assert response.status_code == 200, response.text
        assert response.json()["success"] is True, response.text
        return positions(broker, "g", [{"queue": "q", "partition": "p"}])[0]

    push_ids(broker, "q", "1", "2", "3")
    entry = {"queue": "q", "partition": "p"}
    assert commit(offset=2, metadata="at noon") == {**entry, "offset": 2, "metadata": "at noon"}
    assert positions(broker, "g") == [{**entry, "offset": 2, "metadata": "at noon"}]
    assert consume(broker, "q", "g") == ["3"]
    assert positions(broker, "g", [entry])[0]["offset"] == 3
    assert commit(offset=2, metadata="again")["metadata"] == "again"
    assert try_seek(broker, "g", "q", {"toEnd": True}).status_code == 200
    assert positions(broker, "g", [entry]) == [{**entry, "offset": 3, "metadata": ""}]
    # A cursor beyond the end has no lag.
    assert commit(offset=7)["offset"] == 7
    assert group_row(broker, "g", "q")["totalLag"] == 0
    assert commit(offset=0) == {**entry, "offset": 0, "metadata": ""}
    assert group_row(broker, "g", "q")["totalLag"] == 3
    assert commit(offset=None) == {**entry, "offset": None}
    assert group_row(broker, "g", "q") is None
