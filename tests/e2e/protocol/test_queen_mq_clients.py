"""What the clients of Queen MQ send, and the features of 2.9 that are refused: docs/reference/queen-mq.md."""

import re
import uuid

import pytest

TRACE_ID = "4bf92f3577b34da6a3ce929d0e0e4736"
WHERE = "data.kind = 'paid'"


def test_the_php_client_renews_a_lease_and_retries_a_dead_letter(broker):
    broker.push([{"queue": "q", "transactionId": "t", "payload": [], "headers": []}])
    popped = broker.pop("q")
    assert broker.post(f"/api/v1/lease/{popped['leaseId']}/extend", []).json().get("renewed") == 1
    broker.ack_all(popped, status="dlq")
    assert broker.post(f"/api/v1/messages/{popped['partitionId']}/t/retry", []).ok
    assert [message["data"] for message in broker.pop("q")["messages"]] == [[]]


def test_an_empty_array_is_an_empty_object_in_options_but_not_in_values(broker):
    assert broker.post("/api/v1/configure", {"queue": "q", "options": []}).ok
    assert broker.post("/api/v1/ephemeral/configure", {"queue": "e", "options": []}).ok
    key = broker.url("/api/v1/kv/n/k")
    assert broker.session.put(key, json={"value": [], "forever": True}).ok
    assert broker.session.get(key).json()["value"] == []
    assert broker.session.delete(key, json=[]).ok
    assert broker.session.get(key).json()["found"] is False


def test_every_route_has_the_same_outcome_for_an_empty_array_and_an_empty_object(broker):
    def outcome(method: str, path: str, body: str) -> tuple:
        response = broker.session.request(method, broker.url(re.sub(r"{\w+}", "1", path)), data=body, timeout=60)
        return path, response.status_code, None if response.ok else response.json().get("code")

    compared = 0
    for path, operations in broker.get("/openapi.json").json()["paths"].items():
        for method, operation in operations.items():
            schema = operation.get("requestBody", {}).get("content", {}).get("application/json", {}).get("schema")
            if schema and all(form.get("type") != "array" for form in schema.get("anyOf", [schema])):
                assert outcome(method, path, "[]") == outcome(method, path, "{}")
                compared += 1
    assert compared > 20


def test_a_w3c_trace_id_comes_back_as_the_uuid_of_its_bytes(broker):
    item = {"queue": "q", "payload": 1, "traceId": TRACE_ID}
    broker.push([item])
    assert broker.post("/api/v1/transaction", {"operations": [{"type": "push", **item}]}).json()["success"]
    traced = broker.post("/api/v1/traces", {"transactionId": "t", "traceId": TRACE_ID.upper()}).json()
    assert [one["traceId"] for one in (*broker.pop("q")["messages"], traced)] == 3 * [str(uuid.UUID(TRACE_ID))]
    assert broker.post("/api/v1/push", {"items": [{**item, "traceId": TRACE_ID[1:]}]}).status_code == 400


def assert_refused(response, feature: str) -> None:
    assert response.status_code == 400, response.text
    assert f"does not support {feature}" in response.json()["error"], response.text


def test_a_filter_on_an_ephemeral_queue_is_refused(broker):
    assert_refused(broker.get("/api/v1/ephemeral/pop", queue="q", where=WHERE), "filters on ephemeral queues")


@pytest.mark.parametrize(
    "name,value", [("from", [{"queue": "orders"}]), ("where", WHERE), ("partitionBy", "data.country")]
)
def test_a_reading_queue_is_refused(broker, name, value):
    for body in ({"options": {name: value}}, {name: value}, {name: value, "options": {}}):
        assert_refused(broker.post("/api/v1/configure", {"queue": "q", **body}), "routing")
    assert broker.get("/api/v1/resources/queues").json()["queues"] == []
    assert broker.post("/api/v1/configure", {"queue": "q", "options": {name: None}}).ok


def test_a_link_is_refused_unless_it_has_the_payload_to_copy(broker):
    broker.push([{"queue": "q", "transactionId": "t", "payload": 1}])
    partition = broker.pop("q")["partitionId"]
    link = {"offset": 0, "transactionId": "t"}
    operation = {"type": "link", "queue": "out", "from": {"partitionId": partition, **link}}
    assert_refused(broker.post("/api/v1/transaction", {"operations": [operation]}), "links")
    query = broker.post("/streams/v1/queries", {"name": "s", "source_queue": "q", "config_hash": "1"}).json()[
        "query_id"
    ]

    def cycle(**item):
        return broker.post(
            "/streams/v1/cycle",
            {"query_id": query, "partition_id": partition, "push_items": [{"queue": "out", "link": link, **item}]},
        )

    assert_refused(cycle(), "links")
    assert cycle(payload=1).ok
    assert [message["data"] for message in broker.pop("out")["messages"]] == [1]
