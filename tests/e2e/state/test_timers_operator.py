"""Operator switches and quotas for timers, and the timer API of the published client."""

import base64
import json
import time
import uuid
from datetime import timedelta

from published_client import with_client
from test_timers import FAR, assert_rejected, call, cancel, cancel_op, peek, schedule_op, wait_ids
from waiting import async_wait_until


def switch(broker, **switches) -> None:
    response = broker.post("/api/v1/system/kv-timers", switches)
    assert response.status_code == 200, response.text


def test_an_operator_pauses_schedules_and_nothing_else(broker):
    """Scheduling fails with `timers_disabled`, with a hint for mixed batches."""
    call(broker, schedule_op("a"), schedule_op("due", 1500))
    switch(broker, timersSchedule=False)
    response = broker.post("/api/v1/timers", [schedule_op("b")])
    assert_rejected(response, status=503, error="timers_disabled")
    assert response.headers["Retry-After"] == "1"
    assert "x-queen-timers-hint" not in response.headers
    response = broker.post("/api/v1/timers", [schedule_op("b"), cancel_op("a")])
    assert_rejected(response, status=503, error="timers_disabled")
    assert "DELETE /api/v1/timers/" in response.headers["x-queen-timers-hint"]
    response = broker.post("/api/v1/transaction", {"timers": [schedule_op("b")]})
    assert response.status_code == 403
    assert response.json()["success"] is False
    assert response.json()["reason"] == "timers_disabled"
    assert peek(broker, "a")["found"]
    assert call(broker, cancel_op("a"))[0]["status"] == "cancelled"
    assert wait_ids(broker, 1) == ["txn-due"]
    switch(broker, timersSchedule=True)
    call(broker, schedule_op("b"))


def test_an_operator_pauses_firing_and_the_backlog_drains_oldest_first(broker):
    switch(broker, timersFire=False)
    call(broker, schedule_op("b", 200), schedule_op("a", 100), schedule_op("now", 0))
    time.sleep(0.6)
    assert len(broker.get("/api/v1/timers/due").json()["rows"]) == 3
    switch(broker, timersFire=True)
    assert wait_ids(broker, 3) == ["txn-now", "txn-a", "txn-b"]


def test_a_tenant_has_a_timer_quota_and_a_horizon(broker):
    """The tenant's own limits cause `timers_quota_exceeded` and `timer_horizon_exceeded`."""
    response = broker.post("/api/v1/system/quota", {"kind": "kv", "maxTimers": 2, "maxTimerHorizonSeconds": 3600})
    assert response.status_code == 200, response.text
    assert_rejected(broker.post("/api/v1/timers", [schedule_op("a", 3_600_001)]), error="timer_horizon_exceeded")
    response = broker.post("/api/v1/transaction", {"timers": [schedule_op("a", 3_600_001)]})
    assert response.status_code == 200
    assert response.json()["success"] is False
    assert response.json()["reason"] == "bad_request"
    call(broker, schedule_op("a", 1_000_000), schedule_op("b", 1_000_000))
    assert_rejected(
        broker.post("/api/v1/timers", [schedule_op("c", 1_000_000), schedule_op("d", 1_000_000)]),
        status=403,
        error="timers_quota_exceeded",
    )
    assert cancel(broker, "a")["status"] == "cancelled"


# ---- the published client ----


@with_client()
async def test_client_schedules_peeks_lists_and_cancels(client):
    queue = f"q-{uuid.uuid4().hex[:6]}"
    made = await client.timers.schedule(queue, "a/1", {"n": 1}, delay_ms=FAR)
    assert made
    assert made["status"] == "scheduled"
    assert (await client.timers.reschedule(queue, "a/1", {"n": 2}, delay_ms=FAR))["status"] == "rescheduled"
    found = await client.timers.peek(queue, "a/1")
    assert json.loads(base64.b64decode(found["payload"])) == {"n": 2}
    results = await client.timers.batch([client.timers.op.schedule(queue, str(n), n, delay_ms=FAR) for n in range(5)])
    assert all(results)
    page = await client.timers.list(queue, limit=2)
    assert [row["timerKey"] for row in page["rows"]] == ["0", "1"]
    assert page["truncated"]
    rows = await client.timers.list_all(queue, limit=2)
    assert [row["timerKey"] for row in rows] == ["0", "1", "2", "3", "4", "a/1"]
    assert await client.timers.cancel(queue, "a/1")
    absent = await client.timers.cancel(queue, "a/1", txn="sent")
    assert not absent
    assert absent["txn"] == "sent"
    assert not await client.timers.peek(queue, "a/1")


@with_client()
async def test_client_gets_what_its_builder_scheduled(client):
    queue = f"q-{uuid.uuid4().hex[:6]}"
    made = await client.timer(queue).key("k").payload({"n": 1}).after_ms(200).partition("p").txn("t").schedule()
    assert made["txn"] == "t"
    builder = client.timers.timer(queue).key("l").payload("text").after(timedelta(minutes=30))
    assert (await builder.schedule())["status"] == "scheduled"
    assert (await builder.reschedule())["status"] == "rescheduled"
    assert (await builder.cancel())["status"] == "cancelled"
    messages = await async_wait_until(
        lambda: client.queue(queue).partition("p").autopilot(False).subscription_mode("all").wait(False).pop()
    )
    assert [(m["transactionId"], m["data"], m["id"]) for m in messages] == [("t", {"n": 1}, made["messageId"])]
