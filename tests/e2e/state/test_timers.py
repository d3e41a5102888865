"""Timers over HTTP: validation, firing and restarts."""

import base64
import json
import threading
import time
from datetime import UTC, datetime
from urllib.parse import quote

import pytest
import zstandard

from api_errors import status_and_code
from queue_ops import b64, configure, dead_letters
from waiting import wait_until

FAR = 1_800_000
FIRE_SECONDS = 20  # allows for a busy machine; test_timers_are_on_time checks punctuality


def schedule_op(key, delay=FAR, queue="due", txn=None, payload='{"n":1}', **more) -> dict:
    return {
        "op": "schedule",
        "queue": queue,
        "timerKey": key,
        "delayMs": delay,
        "txn": txn or f"txn-{key}",
        "payload": b64(payload),
        **more,
    }


def cancel_op(key, queue="due", **more) -> dict:
    return {"op": "cancel", "queue": queue, "timerKey": key, **more}


def call(broker, *ops) -> list[dict]:
    response = broker.post("/api/v1/timers", {"operations": list(ops)})
    assert response.status_code == 200, response.text
    return response.json()["results"]


def assert_rejected(response, reason=None, status=400, error="timers_bad_request") -> dict:
    body = response.json()
    assert response.status_code == status, response.text
    assert body["error"] == error, response.text
    if reason:
        assert body["reason"] == reason, response.text
    return body


def path_of(key, queue="due") -> str:
    return f"/api/v1/timers/{quote(queue, safe='')}/{quote(key, safe='/')}"


def peek(broker, key, queue="due") -> dict:
    response = broker.get(path_of(key, queue))
    assert response.status_code == 200, response.text
    return response.json()


def cancel(broker, key, queue="due", **params) -> dict:
    response = broker.session.delete(broker.url(path_of(key, queue)), params=params, timeout=30)
    assert response.status_code == 200, response.text
    return response.json()


def records(broker, queue="due", partition="Default") -> list[dict]:
    """Returns all records of a partition, or none if it does not exist."""
    found: list[dict] = []
    while True:
        entry = {"queue": queue, "partition": partition, "offset": len(found), "maxBytes": 8 << 20}
        more = broker.post("/api/v1/fetch", {"entries": [entry]}).json()["entries"][0].get("records", [])
        if not more:
            return found
        found += more


def fired_ids(broker, queue="due", partition="Default") -> list[str]:
    return [record["transactionId"] for record in records(broker, queue, partition)]


def wait_ids(broker, count, queue="due", partition="Default") -> list[str]:
    found = wait_until(
        lambda: fired_ids(broker, queue, partition), lambda found: len(found) >= count, seconds=FIRE_SECONDS
    )
    assert len(found) == count, found
    return found


def micros(text: str) -> int:
    assert len(text) == 27, text
    assert text.endswith("Z"), text
    at = datetime.strptime(text, "%Y-%m-%dT%H:%M:%S.%fZ").replace(tzinfo=UTC)
    return int(at.timestamp()) * 1_000_000 + at.microsecond


# ---- scheduling and cancelling ----


def test_a_timer_becomes_one_message_with_the_returned_ids(broker):
    """Checks the id, transactionId, payload and partition. The message has no traceId and does not appear early."""
    began = time.time()
    made = call(broker, schedule_op("a", 500, txn="t-1", payload='{"inv" : 7.50}', partition="acct-5"))[0]
    assert list(made) == ["ok", "status", "queue", "timerKey", "txn", "messageId", "deliverAt"]
    assert made["ok"] is True
    assert made["status"] == "scheduled"
    assert made["queue"] == "due"
    assert made["timerKey"] == "a"
    assert made["txn"] == "t-1"
    assert began - 0.01 < micros(made["deliverAt"]) / 1e6 - 0.5 < time.time() + 0.01
    popped = broker.pop("due", "acct-5", wait="true", timeout=FIRE_SECONDS * 1000, subscriptionMode="all")
    assert len(popped["messages"]) == 1
    message = popped["messages"][0]
    assert message["transactionId"] == "t-1"
    assert message["id"] == made["messageId"]
    assert message["traceId"] is None
    assert (
        '"inv" : 7.50'
        in broker.post("/api/v1/fetch", {"entries": [{"queue": "due", "partition": "acct-5", "offset": 0}]}).text
    )
    assert (
        micros(message["createdAt"].replace("Z", "000Z") if len(message["createdAt"]) == 24 else message["createdAt"])
        >= micros(made["deliverAt"]) - 1000
    )
    assert peek(broker, "a") == {"found": False, "queue": "due", "timerKey": "a"}
    time.sleep(0.3)
    assert fired_ids(broker, partition="acct-5") == ["t-1"]


def test_a_pending_timer_is_found_and_cancelled(broker):
    made = call(broker, schedule_op("inv/77 é", payload="[1]", partition="p"))[0]
    found = peek(broker, "inv/77 é")
    assert list(found) == [
        "found",
        "queue",
        "timerKey",
        "partition",
        "deliverAt",
        "txn",
        "messageId",
        "payload",
        "payloadZstd",
        "encrypted",
        "producerSub",
        "attempts",
        "lastError",
        "claimed",
        "createdAt",
        "updatedAt",
    ]
    assert found["createdAt"] == found["updatedAt"]
    assert micros(found["deliverAt"]) - micros(found["createdAt"]) == FAR * 1000
    for field, value in {
        "found": True,
        "timerKey": "inv/77 é",
        "partition": "p",
        "deliverAt": made["deliverAt"],
        "txn": made["txn"],
        "messageId": made["messageId"],
        "payload": b64("[1]"),
        "payloadZstd": False,
        "encrypted": False,
        "producerSub": None,
        "attempts": 0,
        "lastError": None,
        "claimed": False,
    }.items():
        assert found[field] == value, field
    done = cancel(broker, "inv/77 é", txn="other")
    assert done == {"ok": True, "status": "cancelled", "queue": "due", "timerKey": "inv/77 é", "txn": made["txn"]}
    assert peek(broker, "inv/77 é")["found"] is False
    assert "due" not in [q["name"] for q in broker.get("/api/v1/resources/queues").json()["queues"]]


def test_cancelling_an_unknown_timer_reports_absent(broker):
    """Both routes echo `txn`."""
    expected = {"ok": False, "status": "absent", "queue": "due", "timerKey": "k", "txn": "X"}
    assert cancel(broker, "k", txn="X") == expected
    assert call(broker, cancel_op("k", txn="X"), cancel_op("l")) == [
        expected,
        {**expected, "timerKey": "l", "txn": None},
    ]


def test_a_second_schedule_replaces_the_first(broker):
    """Only createdAt is kept. `reschedule` is the same upsert and does not require a pending timer."""
    first = call(broker, schedule_op("k", txn="one"))[0]
    created = peek(broker, "k")["createdAt"]
    second = call(broker, schedule_op("k", 2 * FAR, txn="two", payload="2", partition="other"))[0]
    assert second["status"] == "rescheduled"
    assert second["txn"] == "two"
    assert second["messageId"] != first["messageId"]
    found = peek(broker, "k")
    assert found["txn"] == "two"
    assert found["payload"] == b64("2")
    assert found["partition"] == "other"
    assert found["createdAt"] == created
    assert found["deliverAt"] == second["deliverAt"]
    assert found["updatedAt"] > created
    assert call(broker, {**schedule_op("new"), "op": "reschedule"})[0]["status"] == "scheduled"


def test_lists_are_pages_in_key_order(broker):
    call(broker, *[schedule_op(key) for key in ("b", "a/2", "a/1")], schedule_op("x", queue="other"))
    page = broker.get("/api/v1/timers/due", limit=2).json()
    assert list(page) == ["rows", "truncated", "nextAfter"]
    assert [row["timerKey"] for row in page["rows"]] == ["a/1", "a/2"]
    assert "payload" not in page["rows"][0]
    assert page["truncated"] is True
    assert page["nextAfter"] == "a/2"
    assert broker.get("/api/v1/timers/due", limit="lots").status_code == 400
    page = broker.get("/api/v1/timers/due", after=page["nextAfter"]).json()
    assert [row["timerKey"] for row in page["rows"]] == ["b"]
    assert page["truncated"] is False
    assert page["nextAfter"] is None
    assert broker.get("/api/v1/timers/due", mode="count", prefix="a/").json() == {
        "queue": "due",
        "prefix": "a/",
        "count": 2,
    }
    for params, reason in [
        ({"mode": "count"}, "timers_count_prefix_required"),
        ({"mode": "count", "prefix": "a", "limit": 1}, "timers_count_page_parameters"),
        ({"mode": "count", "prefix": "a", "after": "a"}, "timers_count_page_parameters"),
        ({"mode": "count", "prefix": "a\0"}, "timers_count_prefix_invalid"),
        ({"mode": "count", "prefix": "a" * 129}, "timers_count_prefix_too_long"),
        ({"mode": "x"}, "timers_read_mode_unknown"),
    ]:
        assert_rejected(broker.get("/api/v1/timers/due", **params), reason)


def test_an_overdue_timer_fires_immediately(broker):
    call(broker, schedule_op("past", -5000), schedule_op("now", 0))
    assert wait_ids(broker, 2) == ["txn-past", "txn-now"]


def test_a_timer_that_is_due_does_not_wait_for_the_tick(make_broker):
    """The tick interval is an hour."""
    broker = make_broker(QUEEN_RAFT_TIMER_TICK_MS="3600000").start()
    call(broker, schedule_op("k", 0))
    assert wait_ids(broker, 1) == ["txn-k"]


@pytest.mark.parametrize("ends", ["terminate", "kill9"])
def test_pending_timers_survive_a_restart_and_fire_once(make_broker, ends, clock):
    """Future timers and timers that became due during the downtime fire in due order."""
    broker = make_broker().start()
    call(broker, *[schedule_op(str(n), 2000 - n) for n in range(100)], schedule_op("far"), schedule_op("gone", 2000))
    cancel(broker, "gone")
    getattr(broker, ends)()
    clock.advance(2.1)
    broker.start()
    assert wait_ids(broker, 100) == [f"txn-{n}" for n in reversed(range(100))]
    assert peek(broker, "far")["found"]
    assert not peek(broker, "gone")["found"]
    getattr(broker, ends)()
    broker.start()
    time.sleep(0.3)
    assert len(fired_ids(broker)) == 100


# ---- validation and payloads ----

SHAPES = [
    ("", "timers_bad_body"),
    ("7", "timers_bad_body"),
    ("{}", "timers_bad_body"),
    ('{"operations":null}', "timers_bad_body"),
    ([7], "timers_bad_op"),
    ([{"op": "create"}], "timers_bad_op"),
    ([{**schedule_op("k"), "op": None}], "timers_bad_op"),
    ([{**schedule_op("k"), "queue": ""}], "timers_queue_required"),
    ([{**schedule_op("k"), "delayMs": None}], "timers_delay_required"),
    ([{**schedule_op("k"), "payload": None}], "timers_payload_required"),
    ([{**schedule_op("k"), "payload": "a"}], "timers_payload_not_base64"),
    ([{**schedule_op("k"), "payload": "YQ"}], "timers_payload_not_base64"),
    ([{**schedule_op("k"), "payload": "-_8="}], "timers_payload_not_base64"),
    ([schedule_op("k", partition="")], None),
    ([{**schedule_op("k"), "txn": None}], None),
    ([{**schedule_op("k"), "timerKey": ""}], None),
    ([schedule_op("k"), schedule_op("k")], None),
    ([schedule_op("k"), cancel_op("k")], None),
    ([schedule_op("k", payloadZstd=True)], None),
    ([schedule_op("k", "soon")], None),
    ([cancel_op(str(n)) for n in range(257)], "timers_too_many_ops"),
    *(
        ([{**cancel_op("k"), field: None}], "timers_server_owned_field")
        for field in ("_a", "producerSub", "messageId", "tenant", "deliverAt", "attempts", "claimedUntil")
    ),
]


@pytest.mark.shares_broker
@pytest.mark.parametrize("body,reason", SHAPES, ids=lambda value: str(value)[:50])
def test_one_bad_operation_rejects_the_whole_call(broker, body, reason):
    if isinstance(body, list):
        body = [schedule_op("good"), *body]
    assert_rejected(broker.post("/api/v1/timers", body), reason)
    assert broker.get("/api/v1/timers/due").json()["rows"] == []


def test_limits_are_enforced(make_broker):
    """Covers the horizon, payload size, operation count and name length."""
    broker = make_broker(
        QUEEN_TIMERS_MAX_HORIZON_S="60", QUEEN_TIMERS_MAX_PAYLOAD_BYTES="10", QUEEN_TIMERS_MAX_OPS_PER_CALL="2"
    ).start()

    def post(*ops):
        return broker.post("/api/v1/timers", list(ops))

    assert post(schedule_op("k", 60_000, payload="1234567890")).status_code == 200
    assert_rejected(post(schedule_op("k", 60_000.001)), "timers_horizon", error="timer_horizon_exceeded")
    assert_rejected(
        post(schedule_op("k", payload="12345678901", delay=1)), "timers_payload_too_large", 413, "payload_too_large"
    )
    assert_rejected(post(cancel_op("a"), cancel_op("b"), cancel_op("c")), "timers_too_many_ops")
    for op in (cancel_op("k" * 500), schedule_op("k", 1, payload="1", partition="p" * 500), cancel_op("k", "q" * 500)):
        response = post(op)
        assert status_and_code(response) == (413, "name_too_long")


def test_an_empty_call_and_a_bare_array(broker):
    assert broker.post("/api/v1/timers", []).json() == {"results": []}
    assert broker.post("/api/v1/timers", [schedule_op("k")]).json()["results"][0]["ok"] is True


def test_a_call_is_one_entry(make_broker):
    """Two timers scheduled by one call share a timestamp."""
    broker = make_broker().start()
    made = call(broker, schedule_op("a", 1000.25), schedule_op("b", 1000.5))
    assert micros(made[1]["deliverAt"]) - micros(made[0]["deliverAt"]) == 250


def test_non_json_payloads_are_delivered_as_base64(broker, clock):
    """A peek returns the bytes, and the delivered message is still valid JSON."""
    call(broker, schedule_op("raw", 2000, payload=b"\xff\x00"), schedule_op("null", 2001, payload="null"))
    assert peek(broker, "raw")["payload"] == b64(b"\xff\x00")
    clock.advance(2.1)
    wait_ids(broker, 2)
    popped = broker.pop("due", batch=2, subscriptionMode="all")
    assert [message["data"] for message in popped["messages"]] == [{"_raw_b64": b64(b"\xff\x00")}, None]


def test_compressed_payloads_are_stored_plain(broker):
    raw = json.dumps({"text": "x" * 5000}).encode()
    compressed = [zstandard.compress(raw), zstandard.ZstdCompressor(write_content_size=False).compress(raw)]
    call(broker, *[schedule_op(str(n), payload=one, payloadZstd=True) for n, one in enumerate(compressed)])
    for n in range(2):
        found = peek(broker, str(n))
        assert base64.b64decode(found["payload"]) == raw
        assert found["payloadZstd"] is False
    assert_rejected(broker.post("/api/v1/timers", [schedule_op("bad", payload=compressed[0][:-1], payloadZstd=True)]))


# ---- firing ----


def test_a_fired_timer_is_deduplicated_by_the_partition_window(broker):
    broker.push([{"queue": "due", "partition": "Default", "transactionId": "known", "payload": 0}])
    call(broker, schedule_op("a", 0, txn="known"), schedule_op("b", 0, txn="new"))
    assert wait_ids(broker, 2) == ["known", "new"]
    assert broker.get("/api/v1/timers/due").json()["rows"] == []
    call(broker, schedule_op("b", 0, txn="new"), schedule_op("c", 0, txn="newer"))
    assert wait_ids(broker, 3) == ["known", "new", "newer"]


def test_fires_are_in_due_order_however_many_steps_they_take(make_broker):
    """Fires three timers per step, across two partitions."""
    broker = make_broker(QUEEN_RAFT_TIMER_FIRE_BATCH="3").start()
    call(broker, *[schedule_op(str(n), 1500 - n, partition=f"p{n % 2}") for n in range(40)])
    for half in range(2):
        assert wait_ids(broker, 20, partition=f"p{half}") == [f"txn-{n}" for n in reversed(range(half, 40, 2))]


def dead_letter_a_timer(broker, clock) -> dict:
    """Returns the dead letter of a failing timer, after cancelling another one during its backoff."""
    made = call(
        broker,
        schedule_op("big", 3000, payload="[" + "1," * 5000 + "1]", partition="p"),
        schedule_op("rest", 3000, payload="[" + "1," * 5000 + "1]"),
    )
    broker.terminate()
    broker.start(QUEEN_RAFT_ENTRY_MAX_BYTES="4096")
    clock.advance(3.1)
    found = wait_until(lambda: peek(broker, "rest"), lambda timer: timer["attempts"] > 0)
    assert found["lastError"]
    assert found["found"]
    assert cancel(broker, "rest")["status"] == "cancelled"
    for attempts in (1, 2):
        wait_until(lambda: peek(broker, "big")["attempts"] == attempts)
        clock.advance(0.7 * attempts)
    wait_until(lambda: dead_letters(broker, "due"))
    assert peek(broker, "big")["found"] is False
    [dead_letter] = dead_letters(broker, "due")
    expected = {
        "partition": "p",
        "consumerGroup": "__timer__",
        "offset": -1,
        "messageId": made[0]["messageId"],
        "transactionId": "txn-big",
        "data": [1] * 5001,
        "retryCount": 3,
    }
    assert {field: dead_letter[field] for field in expected} == expected
    return dead_letter


FAILING = {"QUEEN_SWEEPER_BACKOFF_MIN_MS": "600", "QUEEN_SWEEPER_MAX_ATTEMPTS": "3", "RETENTION_INTERVAL": "50"}


def test_an_undeliverable_timer_is_eventually_dead_lettered(make_broker, clock):
    """A timer that keeps failing stays pending with a growing backoff, and is finally dead-lettered."""
    dead_letter_a_timer(make_broker(**FAILING).start(), clock)


def test_a_dead_timer_is_listed_and_purged_but_never_replayed(make_broker, clock):
    """It appears in lists and counts and can be purged. Retention and a rejected replay leave it in place."""
    broker = make_broker(**FAILING).start()
    dead_letter = dead_letter_a_timer(broker, clock)
    response = broker.post(f"/api/v1/dlq/{dead_letter['id']}/replay", "")
    assert response.status_code == 409, response.text
    assert response.json()["reason"] == "timer_dead_letter", response.text
    assert response.json()["dlqRowRemoved"] is False, response.text
    assert len(dead_letters(broker, "due")) == 1
    [row] = [q for q in broker.get("/api/v1/resources/queues").json()["queues"] if q["name"] == "due"]
    assert row["messages"]["deadLetter"] == 1
    response = broker.session.delete(broker.url("/api/v1/dlq"), params={"queue": "due"}, timeout=30)
    assert response.status_code == 200
    assert dead_letters(broker, "due") == []


def test_without_a_key_an_encrypted_queue_rejects_new_timers_and_holds_pending_ones(broker, clock):
    call(broker, schedule_op("before", 1500))
    configure(broker, "due", encryptionEnabled=True)
    assert_rejected(broker.post("/api/v1/timers", [schedule_op("k", encrypted=True)]), "timers_encrypted_conflict")
    response = broker.post("/api/v1/timers", [schedule_op("k")])
    assert status_and_code(response) == (400, "encryption_required")
    clock.advance(1.6)
    assert peek(broker, "k")["found"] is False
    assert peek(broker, "before")["found"] is True

    assert broker.post("/api/v1/configure", {"queue": "due", "endEncryption": True}).ok
    clock.advance(2)
    assert wait_ids(broker, 1) == ["txn-before"]


@pytest.mark.on_disk  # the volume must be at least 1% full
def test_a_full_disk_rejects_schedules_and_allows_cancels(make_broker):
    """Scheduling returns 507, with a hint for mixed batches. Due timers wait and are not lost."""
    broker = make_broker().start(QUEEN_RAFT_TIMER_TICK_MS="0")  # nothing fires before the disk is full
    call(broker, schedule_op("a"), schedule_op("due", 1500))
    broker.terminate()
    broker.start(QUEEN_RAFT_DISK_HIGH_PCT="1", QUEEN_RAFT_DISK_LOW_PCT="1")
    response = wait_until(
        lambda: broker.post("/api/v1/timers", [schedule_op("b"), cancel_op("a")]),
        lambda response: response.status_code == 507,
    )
    assert "DELETE /api/v1/timers/" in response.headers["x-queen-timers-hint"]
    assert "x-queen-timers-hint" not in broker.post("/api/v1/timers", [schedule_op("b")]).headers
    assert cancel(broker, "a")["status"] == "cancelled"
    time.sleep(1.5)
    assert peek(broker, "due")["attempts"] == 0
    broker.terminate()
    broker.start()
    assert wait_ids(broker, 1) == ["txn-due"]


def test_nothing_fires_when_the_tick_is_disabled(make_broker):
    broker = make_broker(QUEEN_RAFT_TIMER_TICK_MS="0").start()
    call(broker, schedule_op("k", 0))
    time.sleep(0.5)
    assert peek(broker, "k")["found"] is True


def test_timers_are_scoped_to_the_tenant(make_broker):
    """Keys, lists, cancellations and firing batches are scoped to one tenant."""
    broker = make_broker(
        QUEEN_TENANCY_HEADER="true", QUEEN_KV_TRUSTED_PROXY="true", QUEEN_KV_REQUIRE_GRANT="false"
    ).start()
    made = {}
    for tenant in ("018f2b3c-0000-7000-8000-0000000000aa", "018f2b3c-0000-7000-8000-0000000000bb"):
        broker.session.headers["x-queen-tenant"] = tenant
        made[tenant] = call(broker, schedule_op("far"), schedule_op("k", 1000, txn=tenant))
        assert [one["status"] for one in made[tenant]] == ["scheduled", "scheduled"]
    for tenant in made:
        broker.session.headers["x-queen-tenant"] = tenant
        assert wait_ids(broker, 1) == [tenant]
        assert cancel(broker, "far")["status"] == "cancelled"


@pytest.mark.serial
def test_timers_are_on_time(broker):
    """Timers fire soon after they are due, and never before."""
    made = {}
    for batch in range(4):
        for one in call(broker, *[schedule_op(f"{batch}-{n}", 1000 + 5 * n) for n in range(200)]):
            made[one["txn"]] = micros(one["deliverAt"])
    wait_ids(broker, 800)
    late = sorted(micros(record["ts"]) - made[record["transactionId"]] for record in records(broker))
    assert late[0] >= 0
    assert late[int(len(late) * 0.9)] < 2_000_000, late[-20:]


@pytest.mark.full
@pytest.mark.on_disk
@pytest.mark.parametrize("ends", ["kill9", "terminate"])
def test_timers_fire_at_most_once_and_never_after_a_cancel_across_kills(make_broker, ends):
    """Every acknowledged timer either fires once or was cancelled."""
    broker = make_broker(QUEEN_RAFT_DURABLE_EVERY_MS="100").start()
    scheduled, cancelled, unknown = {}, set(), set()
    lock, stop = threading.Lock(), threading.Event()

    def work(worker):
        import requests

        session, number = requests.Session(), 0
        while not stop.is_set():
            number += 1
            key = f"{worker}-{number}"
            try:
                response = session.post(
                    broker.url("/api/v1/timers"), json=[schedule_op(key, 150 if number % 2 else 400)], timeout=20
                )
                if response.status_code != 200:
                    continue
                with lock:
                    scheduled[f"txn-{key}"] = micros(response.json()["results"][0]["deliverAt"])
                if number % 4 == 0:
                    with lock:
                        unknown.add(f"txn-{key}")
                    response = session.delete(broker.url(path_of(key)), timeout=20)
                    if response.status_code == 200:
                        with lock:
                            unknown.discard(f"txn-{key}")
                            if response.json()["status"] == "cancelled":
                                cancelled.add(f"txn-{key}")
            except requests.RequestException:
                session = requests.Session()
                time.sleep(0.02)

    threads = [threading.Thread(target=work, args=(n,)) for n in range(3)]
    for thread in threads:
        thread.start()
    try:
        for _ in range(4):
            wanted = len(scheduled) + 20, len(cancelled) + 1
            time.sleep(0.7)
            wait_until(lambda: len(scheduled) >= wanted[0] and len(cancelled) >= wanted[1])
            getattr(broker, ends)()
            broker.start()
    finally:
        stop.set()
        for thread in threads:
            thread.join()
    wait_until(lambda: not broker.get("/api/v1/timers/due").json()["rows"])
    fired = records(broker)
    names = [record["transactionId"] for record in fired]
    assert len(names) == len(set(names))
    assert len(cancelled) > 0
    assert len(names) > 20
    assert not cancelled & set(names)
    assert set(scheduled) - cancelled - unknown <= set(names)
    for record in fired:
        if record["transactionId"] in scheduled:
            assert micros(record["ts"]) >= scheduled[record["transactionId"]]


KEY = "00112233445566778899aabbccddeeff" * 2


def test_an_encrypted_queue_stores_timers_encrypted_and_delivers_plaintext(make_broker, clock):
    """Payloads are encrypted when scheduled, including in transactions. A peek decrypts them."""
    broker = make_broker(QUEEN_ENCRYPTION_KEY=KEY).start()
    broker.post("/api/v1/configure", {"queue": "due", "options": {"encryptionEnabled": True}})
    assert broker.post("/api/v1/system/kv-timers", {"timersFire": False}).ok
    call(broker, schedule_op("a", 3000, payload='{"secret":1}'), schedule_op("raw", 3001, payload=b"\xff"))
    response = broker.post("/api/v1/transaction", {"timers": [schedule_op("b", 3002, payload='{"secret":2}')]})
    assert response.json()["success"] is True, response.text
    for key, payload in {"a": {"secret": 1}, "raw": {"_raw_b64": b64(b"\xff")}, "b": {"secret": 2}}.items():
        found = peek(broker, key)
        assert found["encrypted"] is False
        assert json.loads(base64.b64decode(found["payload"])) == payload
    assert [row["encrypted"] for row in broker.get("/api/v1/timers/due").json()["rows"]] == [True] * 3
    assert broker.post("/api/v1/system/kv-timers", {"timersFire": True}).ok
    assert_rejected(broker.post("/api/v1/timers", [schedule_op("c", encrypted=False)]), "timers_encrypted_conflict")
    clock.advance(3.1)
    wait_ids(broker, 3)
    popped = broker.pop("due", batch=3, subscriptionMode="all")
    assert [message["data"] for message in popped["messages"]] == [
        {"secret": 1},
        {"_raw_b64": b64(b"\xff")},
        {"secret": 2},
    ]
