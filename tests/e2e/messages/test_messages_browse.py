"""Message browsing and message details, over HTTP and with the published client."""

import asyncio
import re
import time
from urllib.parse import quote

import pytest
import requests
from queen import Queen

from api_errors import status_and_code
from qlog_file import MESSAGE, Logs, flip, records
from queue_ops import item
from waiting import wait_until

MILLIS = re.compile(r"^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z$")
OTHER = "00000000-0000-0000-0000-0000000000aa"


def browse(broker, **params):
    response = broker.get("/api/v1/messages", **params)
    assert response.status_code == 200, response.text
    return response.json()


def browsed_ids(broker, **params):
    return [row["transactionId"] for row in browse(broker, **params)["messages"]]


def detail(broker, partition, transaction):
    return broker.get(f"/api/v1/messages/{partition}/{quote(transaction, safe='')}")


# ---- browsing ----


def test_shape_of_a_row(broker):
    """Checks the field order, millisecond timestamps and the partition's UUID."""
    trace = "01b7c0de-0001-7aaa-8bbb-000000000001"
    broker.post(
        "/api/v1/configure", {"queue": "meters", "namespace": "acme", "task": "read", "options": {"priority": 7}}
    )
    sent = broker.push(
        [
            item("meters", "unit-7", 0),
            item("meters", "unit-7", {"kwh": 12.5}, transactionId="read-7-0412", traceId=trace),
        ]
    )
    body = browse(broker, queue="meters")
    assert list(body) == ["messages", "total", "pagination", "mode"]
    assert body["total"] == 2
    assert body["pagination"] == {"limit": 200, "offset": 0}
    assert body["mode"] == {"hasQueueMode": False, "busGroupsCount": 0, "type": "none"}
    row = body["messages"][0]
    assert list(row) == [
        "id",
        "transactionId",
        "txnHash",
        "data",
        "payload",
        "traceId",
        "producerSub",
        "createdAt",
        "offset",
        "queue",
        "partition",
        "partitionId",
        "status",
        "queueStatus",
        "busStatus",
        "queuePath",
        "namespace",
        "task",
        "queuePriority",
        "payloadAvailable",
        "leaseExpiresAt",
        "segment",
        "isEncrypted",
    ]
    assert row["id"] == sent[1]["message_id"]
    assert row["transactionId"] == "read-7-0412"
    assert row["traceId"] == trace
    assert row["offset"] == 1
    assert re.fullmatch("[0-9a-f]{32}", row["txnHash"])
    assert MILLIS.match(row["createdAt"])
    assert row["partitionId"] == broker.get("/api/v1/resources/queues/meters").json()["partitions"][0]["id"]
    assert row["queuePath"] == "meters/unit-7"
    assert row["namespace"] == "acme"
    assert row["task"] == "read"
    assert row["queuePriority"] == 7
    assert row["segment"] == {"seq": 0, "frameIdx": 1}
    assert row["payloadAvailable"] is True
    assert row["isEncrypted"] is False
    assert row["status"] == "pending"
    assert row["queueStatus"] is None
    assert row["busStatus"] == {"consumedBy": 0, "totalGroups": 0}
    assert row["leaseExpiresAt"] is None


def test_payloads_are_byte_exact(broker):
    payloads = ['{"kwh":42.00, "big":12345678901234567890123}', "null", "{}", '"é\\u00e9"', "1e2", "[ 1 ,2]"]
    for n, payload in enumerate(payloads):
        response = broker.post(
            "/api/v1/push",
            '{"items":[{"queue":"q","partition":"p","transactionId":"t%d","payload":%s}]}' % (n, payload),
        )
        assert response.status_code == 201
    text = broker.get("/api/v1/messages").text
    partition = browse(broker)["messages"][0]["partitionId"]
    for n, payload in enumerate(payloads):
        both = f'"data":{payload},"payload":{payload},'
        assert both in text
        assert both in detail(broker, partition, f"t{n}").text


def test_newest_first_filters_and_pages(broker):
    """Rows are ordered by (timestamp, offset). Filters match exactly and apply before paging."""
    for n in range(6):
        broker.push([item("a.x" if n % 2 else "b.y", f"p{n % 3}", transactionId=f"{n}-{k}") for k in range(2)])
    everything = [f"{n}-{k}" for n in range(5, -1, -1) for k in (1, 0)]
    assert browsed_ids(broker) == everything
    assert (
        browsed_ids(broker, limit=5) + browsed_ids(broker, limit=5, offset=5) + browsed_ids(broker, limit=5, offset=10)
        == everything
    )
    assert browsed_ids(broker, offset=99) == []
    assert len(browsed_ids(broker, limit=0)) == 1
    assert browsed_ids(broker, queue="a.x", limit=3, offset=1) == ["5-0", "3-1", "3-0"]
    assert browsed_ids(broker, queue="a.x", partition="p1") == ["1-1", "1-0"]
    assert browsed_ids(broker, partition="p0", namespace="b") == ["0-1", "0-0"]
    assert browsed_ids(broker, task="y") == [t for t in everything if int(t[0]) % 2 == 0]
    assert (
        browsed_ids(broker, queue="a") == browsed_ids(broker, queue="none") == browsed_ids(broker, namespace="A") == []
    )


def iso(seconds):
    return time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(seconds))


def test_time_range_filter(broker):
    """`from` is inclusive and defaults to an hour ago. `to` includes the whole of its minute."""
    broker.push([item(transactionId="t")])
    created = browse(broker)["messages"][0]["createdAt"]
    at = time.time()
    assert browsed_ids(broker, **{"from": created, "to": created}) == ["t"]
    assert browsed_ids(broker, **{"from": iso(at + 2) + ".000Z"}) == []
    minute = created[:17]
    assert browsed_ids(broker, to=minute + "00Z") == ["t"]
    assert browsed_ids(broker, to=minute + "59.999Z") == ["t"]
    assert browsed_ids(broker, to=iso(at - 65) + "Z") == []
    assert browsed_ids(broker, **{"from": "1970-01-01T00:00:00Z", "to": "2999-01-01T00:00:00Z"}) == ["t"]
    assert browsed_ids(broker, **{"from": "2999-01-01T00:00:00Z", "to": "1970-01-01T00:00:00Z"}) == []


def test_delay_and_window_buffer_hide_nothing(broker):
    broker.post("/api/v1/configure", {"queue": "q", "options": {"delayedProcessing": 600, "windowBuffer": 600}})
    broker.push([item(transactionId="t")])
    assert broker.pop("q") is None
    assert browsed_ids(broker, status="pending") == ["t"]


def test_statuses(broker, clock):
    broker.push([item(transactionId=str(n), payload=n) for n in range(6)])

    def by(status):
        return browsed_ids(broker, status=status)

    broker.ack_all(broker.pop("q", batch=2))
    assert by("completed") == ["1", "0"]
    assert by("pending") == ["5", "4", "3", "2"]
    assert browse(broker)["mode"] == {"hasQueueMode": True, "busGroupsCount": 0, "type": "queue"}
    # Once a named group reads the partition, queue mode no longer determines the status.
    broker.ack_all(broker.pop("q", batch=1, consumerGroup="g", subscriptionMode="all"), group="g")
    assert by("completed") == ["0"]
    first = browse(broker)["messages"][-1]
    assert first["status"] == "completed"
    assert first["queueStatus"] == "completed"
    assert first["busStatus"] == {"consumedBy": 1, "totalGroups": 1}
    assert browse(broker)["mode"] == {"hasQueueMode": True, "busGroupsCount": 1, "type": "hybrid"}
    broker.ack_all(broker.pop("q", batch=1, consumerGroup="g"), group="g", status="dlq")
    assert by("dead_letter") == ["1"]
    assert by("completed") == ["0"]
    broker.pop("q", batch=3, consumerGroup="g", leaseSeconds=1)
    rows = browse(broker, status="processing")["messages"]
    assert [row["transactionId"] for row in rows] == ["4", "3", "2"]
    assert MILLIS.match(rows[0]["leaseExpiresAt"])
    assert by("pending") == ["5"]
    assert browsed_ids(broker, status="processing", limit=2, offset=1) == ["3", "2"]
    clock.advance(1.2)
    assert by("processing") == []
    assert by("pending") == ["5", "4", "3", "2"]
    # A second group has consumed nothing.
    broker.pop("q", batch=1, consumerGroup="h", subscriptionMode="all")
    assert by("completed") == []
    assert by("dead_letter") == ["1"]
    assert browse(broker)["mode"]["busGroupsCount"] == 2


@pytest.mark.parametrize(
    "query", ["limit=x", "offset=1.5", "from=soon", "to=1700000000", "status=done", "limit=99999999999999999999"]
)
def test_parameters_that_do_not_parse(broker, query):
    """Returns 400 as plain text."""
    response = broker.get(f"/api/v1/messages?{query}")
    assert response.status_code == 400
    assert response.headers["Content-Type"].split(";")[0] == "text/plain"


def test_the_offset_has_a_bound(broker):
    """The limit bounds the memory used by a page. The error names the parameter and the limit."""
    response = broker.get("/api/v1/messages", offset=1_000_001)
    assert status_and_code(response) == (400, "bad_request")
    assert "1000000" in response.json()["error"]
    assert browsed_ids(broker, offset=1_000_000) == []


def test_large_payloads_are_left_out_of_a_page_that_is_full(broker):
    """A page holds at most 32 MiB of payloads. The detail route returns the omitted ones."""
    for n in range(5):
        broker.push([item(transactionId=str(n), payload="x" * 8_000_000)])
    rows = browse(broker)["messages"]
    assert [row["transactionId"] for row in rows] == ["4", "3", "2", "1", "0"]
    assert sorted(row["payloadAvailable"] for row in rows) == [False, True, True, True, True]
    left_out = next(row for row in rows if not row["payloadAvailable"])
    assert left_out["data"] is None
    assert left_out["payload"] is None
    assert len(detail(broker, left_out["partitionId"], left_out["transactionId"]).json()["data"]) == 8_000_000


# ---- message details ----


def test_shape_of_the_detail(broker):
    """The partition is addressed by number and by UUID."""
    broker.post("/api/v1/configure", {"queue": "q", "namespace": "acme", "options": {"leaseTime": 30}})
    broker.push([item(transactionId="t/1", payload={"a": 1}), item(transactionId="t2")])
    popped = broker.pop("q", batch=1, consumerGroup="g", subscriptionMode="all")["messages"][0]
    body = detail(broker, popped["partitionId"], "t/1").json()
    assert list(body) == [
        "id",
        "transactionId",
        "data",
        "payload",
        "traceId",
        "producerSub",
        "createdAt",
        "partitionId",
        "partition",
        "queue",
        "queuePath",
        "namespace",
        "task",
        "status",
        "errorMessage",
        "retryCount",
        "isEncrypted",
        "queueConfig",
        "mode",
        "consumerGroups",
    ]
    assert body["id"] == popped["id"]
    assert body["transactionId"] == "t/1"
    assert body["data"] == {"a": 1}
    assert body["payload"] == {"a": 1}
    assert body["queue"] == "q"
    assert body["partition"] == "p"
    assert body["queuePath"] == "q/p"
    assert body["namespace"] == "acme"
    assert body["status"] == "processing"
    assert body["errorMessage"] is None
    assert body["retryCount"] == 0
    assert body["queueConfig"]["leaseTime"] == 30
    group = body["consumerGroups"][0]
    assert group["name"] == "g"
    assert group["committed"] == -1
    assert group["consumed"] is False
    assert group["leaseExpiresAt"]
    assert len(body["queueConfig"]) == 34
    assert body["mode"] == {"hasQueueMode": False, "busGroupsCount": 1, "type": "bus"}
    assert re.fullmatch("[0-9a-f-]{36}", body["partitionId"])
    assert detail(broker, body["partitionId"], "t/1").json() == body


def test_failures_show_in_the_detail(broker):
    broker.push([item(transactionId="t")])
    message = broker.pop("q")["messages"][0]
    ack = {
        "transactionId": "t",
        "partitionId": message["partitionId"],
        "leaseId": message["leaseId"],
        "status": "failed",
        "error": "no meter",
    }
    broker.post("/api/v1/ack", ack)
    assert detail(broker, message["partitionId"], "t").json()["retryCount"] == 1
    message = broker.pop("q", wait="true", timeout=20000)["messages"][0]
    broker.post("/api/v1/ack", {**ack, "leaseId": message["leaseId"], "status": "dlq"})
    body = detail(broker, message["partitionId"], "t").json()
    assert body["status"] == "dead_letter"
    assert body["errorMessage"] == "no meter"


def test_an_unknown_message_is_404(broker):
    broker.push([item(transactionId="t")])
    for partition, transaction in (
        ("1", "none"),
        ("2", "t"),
        ("x", "t"),
        ("-1", "t"),
        ("01b7c0de-0001-7aaa-8bbb-000000000001", "t"),
        ("1", "%ff"),
        ("1", "t" * 70_000),
    ):
        if len(transaction) > 60_000:
            continue  # longer than a request line
        response = detail(broker, partition, transaction)
        assert response.status_code == 404
        assert response.json() == {"error": "Message not found"}


def test_the_first_retained_message_of_an_id(make_broker, clock):
    """For an id pushed twice without deduplication, returns the oldest message that is still retained."""
    broker = make_broker(RETENTION_INTERVAL="100").start()
    broker.post("/api/v1/configure", {"queue": "q", "options": {"dedupWindowSeconds": 0}})
    broker.push([item(transactionId="t", payload="first")])
    broker.push([item(transactionId="t", payload="second")])
    assert detail(broker, "1", "t").json()["data"] == "first"
    clock.advance(1.5)
    broker.push([item(transactionId="t", payload="third")])
    broker.post("/api/v1/configure", {"queue": "q", "options": {"retentionEnabled": True, "retentionSeconds": 1}})
    response = wait_until(
        lambda: detail(broker, "1", "t"),
        lambda response: response.status_code != 200 or response.json()["data"] == "third",
    )
    assert response.status_code == 200


def test_tenants_are_isolated(make_broker):
    """Partition numbers are checked against their owner."""
    broker = make_broker(QUEEN_TENANCY_HEADER="true", QUEEN_KV_TRUSTED_PROXY="true").start()
    broker.push([item(transactionId="t")])
    row = browse(broker)["messages"][0]
    for path in ("1/t", row["partitionId"] + "/t"):
        assert broker.get(f"/api/v1/messages/{path}").status_code == 200
        foreign = requests.get(broker.url(f"/api/v1/messages/{path}"), headers={"x-queen-tenant": OTHER}, timeout=30)
        assert foreign.status_code == 404
        assert foreign.json() == {"error": "Message not found"}
    assert (
        requests.get(broker.url("/api/v1/messages"), headers={"x-queen-tenant": OTHER}, timeout=30).json()["messages"]
        == []
    )


def test_pages_are_the_same_after_a_crash(broker):
    for n in range(50):
        broker.push([item(partition=f"p{n % 7}", transactionId=str(n))])
    broker.ack_all(broker.pop("q", "p3", batch=4))
    before = browse(broker, limit=1000)
    broker.kill9()
    broker.start()
    assert browse(broker, limit=1000) == before
    assert len(before["messages"]) == 50


def test_a_damaged_record_hides_its_own_messages_only(make_broker):
    """The row is listed without the record's contents, and the detail request fails."""
    broker = make_broker(QUEEN_QLOG_SCRUB_MB_PER_S="0").start()
    broker.push([item(transactionId="before")])
    broker.push([item(transactionId=t) for t in ("hurt", "also hurt")])
    broker.push([item(transactionId="behind")])
    log = max(
        Logs(broker.directory).directories(),
        key=lambda path: sum(r.kind == MESSAGE for f in Logs(broker.directory).files(path) for r in records(f)),
    )
    for path in Logs(broker.directory).files(log):
        for record in records(path):
            if record.kind == MESSAGE and record.base_offset == 1:
                flip(path, record.position + record.length - 3)
    rows = browse(broker)["messages"]
    assert [(r["offset"], r["transactionId"], r["payloadAvailable"], r["status"]) for r in rows] == [
        (3, "behind", True, "pending"),
        (2, None, False, "pending"),
        (1, None, False, "pending"),
        (0, "before", True, "pending"),
    ]
    assert rows[1]["id"] is None
    assert rows[1]["txnHash"] is None
    assert rows[1]["data"] is None
    assert rows[1]["segment"] == {"seq": 1, "frameIdx": 1}
    assert detail(broker, "1", "hurt").status_code == 500
    assert detail(broker, "1", "behind").status_code == 200


def test_the_client_browses(broker):
    broker.push([item(transactionId="t", payload={"n": 1})])

    async def body():
        async with Queen(broker.url("")) as client:
            page = await client.admin.list_messages(queue="q", status="pending", limit=10)
            row = page["messages"][0]
            assert row["data"] == {"n": 1}
            found = await client.admin.get_message(row["partitionId"], row["transactionId"])
            assert found["status"] == "pending"
            assert found["id"] == row["id"]

    asyncio.run(asyncio.wait_for(body(), 60))
