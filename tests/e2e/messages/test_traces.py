"""Traces over HTTP."""

import asyncio
import uuid

import pytest
import requests
from queen import Queen

from api_errors import status_and_code
from waiting import wait_until

NIL = "00000000-0000-0000-0000-000000000000"
OTHER = "018f2b3c-0000-7000-8000-0000000000aa"
SPELLINGS = {
    "traceId": "trace_id",
    "transactionId": "transaction_id",
    "partitionId": "partition_id",
    "messageId": "message_id",
    "consumerGroup": "consumer_group",
    "eventType": "event_type",
    "createdAt": "created_at",
    "worker": "worker_id",
    "names": "trace_names",
}


def partition_of(broker, queue: str = "meters", partition: str = "unit-7", ids=("read-7",)) -> tuple[str, str]:
    """A partition with messages: its number and its UUID."""
    broker.push([{"queue": queue, "partition": partition, "transactionId": i, "payload": 1} for i in ids])
    popped = broker.pop(queue, partition, subscriptionMode="all")
    changed = broker.post("/api/v1/partitions/changed", {"entries": [{"queue": queue}]}).json()
    by_name = {p["name"]: p["id"] for p in changed["entries"][0]["partitions"]}
    return popped["messages"][0]["partitionId"], by_name[partition]


def trace(broker, **fields) -> str:
    response = broker.post("/api/v1/traces", fields)
    assert response.status_code == 201, response.text
    body = response.json()
    assert body["success"] is True
    assert set(body) == {"success", "traceId"}
    return body["traceId"]


def listed(broker, path: str, **params) -> dict:
    response = broker.get(f"/api/v1/traces/{path}", **params)
    assert response.status_code == 200, response.text
    return response.json()


def test_an_event_has_every_field_in_both_spellings(broker):
    """`traces` and `events` are the same list."""
    pid, by_uuid = partition_of(broker)
    trace_id = str(uuid.uuid4())
    response = broker.post(
        "/api/v1/traces",
        '{"transactionId":"read-7","partitionId":"%s","traceNames":["import","nightly","import"],'
        '"eventType":"info","data":{"kwh":12.50},"consumerGroup":"billing","worker":"w-1","messageId":"m-1",'
        '"traceId":"%s","unknown":1}' % (pid, trace_id),
    )
    assert response.status_code == 201
    assert response.json() == {"success": True, "traceId": trace_id}
    response = broker.get(f"/api/v1/traces/{pid}/read-7")
    assert response.text.count('{"kwh":12.50}') == 2
    body = response.json()
    assert set(body) == {"traces", "events", "total", "pagination"}
    assert body["traces"] == body["events"]
    assert body["total"] == 1
    assert body["pagination"] == {"limit": 200, "offset": 0}
    event = dict(body["events"][0])
    for camel, snake in SPELLINGS.items():
        assert event.pop(snake) == event[camel], camel
    created_at = event.pop("createdAt")
    assert len(created_at) == 27
    assert created_at.endswith("Z")
    assert event == {
        "traceId": trace_id,
        "transactionId": "read-7",
        "partitionId": pid,
        "messageId": "m-1",
        "consumerGroup": "billing",
        "eventType": "info",
        "worker": "w-1",
        "names": ["import", "nightly"],
        "data": {"kwh": 12.5},
        "queue_name": "meters",
        "partition_name": "unit-7",
        "message_payload": None,
    }
    for path in (f"{by_uuid}/read-7", "by-name/import", "by-name/nightly"):
        assert listed(broker, path) == body, path


def test_omitted_fields_have_defaults_and_aliases_are_accepted(broker):
    """The aliases are transaction_id, partition_id, names and type. The defaults are `event` and a generated id."""
    pid, by_uuid = partition_of(broker)
    trace_id = trace(broker, transaction_id="read-7", partition_id=by_uuid, names=["n"], type="warn")
    assert uuid.UUID(trace_id).version == 7
    event = listed(broker, f"{pid}/read-7")["events"][0]
    assert event["names"] == ["n"]
    assert event["eventType"] == "warn"
    assert event["data"] is None
    assert event["traceId"] == trace_id
    trace(broker, transactionId="loose", traceNames=None, eventType=None, partitionId=None, data=[])
    trace(broker, transactionId="loose", traceNames=["loose"])
    event = listed(broker, "by-name/loose")["events"][0]
    assert event["partitionId"] is None
    assert event["queue_name"] is None
    assert event["partition_name"] is None
    assert event["eventType"] == "event"
    assert event["messageId"] is None
    assert event["consumerGroup"] is None
    assert event["worker"] is None
    # The documented name wins over its alias.
    trace(broker, transactionId="a", transaction_id="b", traceNames=["c"], names=["d"])
    assert listed(broker, "by-name/c")["events"][0]["transactionId"] == "a"
    assert listed(broker, "by-name/d")["total"] == 0


def test_lists_are_newest_first_and_paged(broker):
    pid, _ = partition_of(broker)
    for n in range(5):
        trace(broker, transactionId="read-7", partitionId=pid, traceNames=["n"], data=n)
    trace(broker, transactionId="other", partitionId=pid, traceNames=["n"], data=5)
    for path, values in ((f"{pid}/read-7", [4, 3, 2, 1, 0]), ("by-name/n", [5, 4, 3, 2, 1, 0])):
        assert [e["data"] for e in listed(broker, path)["events"]] == values
        page = listed(broker, path, limit=2, offset=1)
        assert [e["data"] for e in page["events"]] == values[1:3]
        assert page["total"] == len(values)
        assert page["pagination"] == {"limit": 2, "offset": 1}
        assert listed(broker, path, limit=2, offset=4)["events"][0]["data"] == values[4]
        assert listed(broker, path, offset=99)["events"] == []
        assert listed(broker, path, limit=0)["pagination"] == {"limit": 1, "offset": 0}
        assert listed(broker, path, limit=5000)["pagination"]["limit"] == 1000
        assert broker.get(f"/api/v1/traces/{path}", limit="x").status_code == 400


def test_names_are_listed_in_order_with_their_counts(broker):
    pid, _ = partition_of(broker, ids=("a", "b"))
    for name, transaction in (("b", "a"), ("b", "a"), ("b", "b"), ("a", "a"), ("ü/x", "a")):
        trace(broker, transactionId=transaction, partitionId=pid, traceNames=[name])
    trace(broker, transactionId="a", traceNames=["b"])  # without a partition, this is a different message
    body = listed(broker, "names")
    last = listed(broker, "by-name/b")["events"][0]["createdAt"]
    assert [(n["trace_name"], n["trace_count"], n["message_count"]) for n in body["trace_names"]] == [
        ("a", 1, 1),
        ("b", 4, 3),
        ("ü/x", 1, 1),
    ]
    assert body["trace_names"][1]["last_seen"] == last
    assert body["total"] == 3
    assert body["pagination"] == {"limit": 100, "offset": 0}
    page = listed(broker, "names", limit=1, offset=1)
    assert [n["trace_name"] for n in page["trace_names"]] == ["b"]
    assert page["total"] == 3
    assert listed(broker, "by-name/%C3%BC%2Fx")["total"] == 1
    assert listed(broker, "by-name/none") == {
        "traces": [],
        "events": [],
        "total": 0,
        "pagination": {"limit": 200, "offset": 0},
    }


def test_malformed_traces_are_rejected_and_store_nothing(broker):
    """Checks each field. A key longer than 511 bytes gives 400."""
    pid, _ = partition_of(broker)
    for body in ("", "{", "[]", "7", b'{"transactionId":"\xff"}'):
        assert broker.post("/api/v1/traces", body).status_code == 400, body
    for body in ({}, {"transactionId": None}, {"transactionId": ""}, {"transactionId": 7}):
        response = broker.post("/api/v1/traces", body)
        assert response.status_code == 400
        assert response.json()["error"] == "transactionId is required"
    for field, value in (
        ("partitionId", 7),
        ("traceNames", "n"),
        ("traceNames", [1]),
        ("traceNames", [""]),
        ("traceNames", {}),
        ("traceNames", [str(n) for n in range(257)]),
        ("names", "n"),
        ("eventType", 1),
        ("eventType", ""),
        ("type", []),
        ("consumerGroup", 1),
        ("worker", {}),
        ("messageId", 1),
        ("traceId", "x"),
        ("traceId", 1),
    ):
        response = broker.post("/api/v1/traces", {"transactionId": "t", field: value})
        assert response.status_code == 400, (field, value)
        assert response.json()["error"]
        assert response.json()["code"] in ("bad_body", "bad_request")
    for partition in ("999", NIL, "x", "", "-1", "18446744073709551616"):
        response = broker.post("/api/v1/traces", {"transactionId": "t", "partitionId": partition, "traceNames": ["n"]})
        assert response.status_code == 404, partition
        assert response.json() == {"success": False, "error": "Partition not found"}, partition
    assert listed(broker, "names")["total"] == 0
    # tenant 36 + 2, pid 1 + 8, id and its end 2, sequence 8; name: tenant 36 + 2, end 2, timestamp 8, id 16.
    longest = "t" * (511 - 38 - 9 - 2 - 8)
    trace(broker, transactionId=longest, partitionId=pid)
    name = "n" * (511 - 38 - 2 - 8 - 16)
    trace(broker, transactionId="t", traceNames=[name])
    for body in (
        {"transactionId": longest + "t", "partitionId": pid},
        {"transactionId": "t", "traceNames": ["x", name + "n"]},
        {"transactionId": "t", "traceNames": ["\0" * (len(name) // 2 + 1)]},
    ):
        response = broker.post("/api/v1/traces", body)
        assert status_and_code(response) == (400, "name_too_long")
    assert listed(broker, f"{pid}/{longest}")["total"] == 1
    assert listed(broker, "names")["total"] == 1


def test_another_tenants_traces_are_invisible(make_broker):
    broker = make_broker(QUEEN_TENANCY_HEADER="true", QUEEN_KV_TRUSTED_PROXY="true").start()
    pid, by_uuid = partition_of(broker)
    trace(broker, transactionId="read-7", partitionId=pid, traceNames=["n"])
    broker.session.headers["x-queen-tenant"] = OTHER
    for path in (f"{pid}/read-7", f"{by_uuid}/read-7", "by-name/n", "999/read-7", "x/read-7"):
        assert listed(broker, path)["total"] == 0, path
    assert listed(broker, "names")["trace_names"] == []
    for partition in (pid, by_uuid):
        assert broker.post("/api/v1/traces", {"transactionId": "t", "partitionId": partition}).status_code == 404
    trace(broker, transactionId="t", traceNames=["n"])
    assert listed(broker, "by-name/n")["total"] == 1
    del broker.session.headers["x-queen-tenant"]
    assert listed(broker, "by-name/n")["events"][0]["transactionId"] == "read-7"


def test_traces_age_out_in_steps(make_broker):
    """More traces expire than one step removes. Newer traces are kept."""
    broker = make_broker(QUEEN_RAFT_TRACE_RETENTION_S="5", QUEEN_RAFT_TRACE_TRIM_LIMIT="3").start()
    pid, _ = partition_of(broker)
    for n in range(10):
        trace(broker, transactionId="read-7", partitionId=pid, traceNames=["old"], data=n)
    assert listed(broker, "by-name/old")["total"] == 10
    wait_until(lambda: listed(broker, "names")["total"] == 0, interval=0.1)
    assert listed(broker, f"{pid}/read-7")["total"] == 0
    trace(broker, transactionId="read-7", partitionId=pid, traceNames=["young"])
    assert listed(broker, f"{pid}/read-7")["total"] == 1


def test_traces_survive_a_crash_and_outlive_their_queue(make_broker):
    broker = make_broker().start()
    pid, _ = partition_of(broker)
    trace(broker, transactionId="read-7", partitionId=pid, traceNames=["n"], data={"a": 1})
    before = listed(broker, "by-name/n")
    broker.kill9()
    broker.start()
    assert listed(broker, "by-name/n") == before
    assert broker.session.delete(broker.url("/api/v1/resources/queues/meters")).json()["deleted"] is True
    event = listed(broker, "by-name/n")["events"][0]
    assert event["data"] == {"a": 1}
    assert event["queue_name"] is None
    assert event["partition_name"] is None
    assert listed(broker, f"{pid}/read-7")["total"] == 0  # the partition is unknown now


@pytest.mark.on_disk  # the volume must be at least 1% full
def test_a_full_disk_rejects_traces(make_broker):
    broker = make_broker(QUEEN_RAFT_DISK_HIGH_PCT="1", QUEEN_RAFT_DISK_LOW_PCT="1").start()
    response = broker.post("/api/v1/traces", {"transactionId": "t"})
    assert status_and_code(response) == (507, "storage_full")
    assert listed(broker, "names")["total"] == 0


def test_the_published_client(broker):
    """message.trace() of a consumer, and the three reads of the admin."""
    broker.push([{"queue": "meters", "partition": "unit-7", "transactionId": "read-7", "payload": {"kwh": 1}}])

    async def use_client() -> None:
        async with Queen(broker.url("")) as queen:
            reported = []

            async def work(message) -> None:
                reported.append(
                    await message["trace"]({"traceName": ["import", "nightly"], "eventType": "step", "data": {"n": 1}})
                )
                reported.append(message["partitionId"])

            await queen.queue("meters").group("g").subscription_mode("all").limit(1).each().consume(work)
            assert reported[0]["success"] is True
            pid = reported[1]
            found = await queen.admin.get_traces_for_message(pid, "read-7")
            assert [(e["event_type"], e["data"], e["trace_names"], e["consumer_group"]) for e in found["traces"]] == [
                ("step", {"n": 1}, ["import", "nightly"], "g")
            ]
            assert (await queen.admin.get_traces_by_name("import", limit=5))["total"] == 1
            names = await queen.admin.get_trace_names(limit=5)
            assert [n["trace_name"] for n in names["trace_names"]] == ["import", "nightly"]

    asyncio.run(asyncio.wait_for(use_client(), 60))


@pytest.mark.parametrize("method", ["post", "delete", "put"])
def test_no_other_method_is_served(broker, method):
    response = getattr(requests, method)(broker.url("/api/v1/traces/names"), timeout=30)
    assert status_and_code(response) == (404, "no_such_route")
