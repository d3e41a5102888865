"""Input that could be read in a way that its sender did not mean is understood or refused."""

import codecs
import concurrent.futures
import gzip
import json
import uuid

import pytest

from api_errors import assert_error
from harness import new_session
from proxy import start_proxy
from queue_ops import queue_names

ITEM = {"queue": "q", "payload": 1}
PUSH = json.dumps({"items": [ITEM]}).encode()
GROUP_SYNONYMS = ["group", "groupId", "group_id", "cg", "consumerGroupId", "consumerGroupName"]


def post_bytes(broker, path: str, body: bytes | str, **more):
    return broker.session.post(broker.url("/api/v1/" + path), data=body, timeout=60, **more)


@pytest.mark.parametrize("name", ["consumer_group", "consumerGrop", *GROUP_SYNONYMS])
def test_a_pop_with_a_misnamed_group_leaves_the_messages_of_the_workers(broker, name):
    broker.push([ITEM])
    assert_error(broker.get("/api/v1/pop/queue/q", autoAck="true", **{name: "audit"}), 400, "use consumerGroup")
    assert broker.pop("q")["messages"][0]["deliveryAttempt"] == 1


def test_an_ack_with_a_misnamed_group_does_not_complete_the_message_of_the_workers(broker):
    broker.push([ITEM])
    message = broker.pop("q")["messages"][0]
    ack = {name: message[name] for name in ("transactionId", "partitionId")}
    for name in GROUP_SYNONYMS:
        group = {name: "audit"}
        assert_error(broker.post("/api/v1/ack", ack | group), 400, "use consumerGroup")
        assert_error(broker.post("/api/v1/ack/batch", {"acknowledgments": [ack | group]}), 400, "as consumerGroup")
        operation = {"type": "ack"} | ack | group
        assert_error(broker.post("/api/v1/transaction", {"operations": [operation]}), 400, "use consumerGroup")

    [result] = broker.post("/api/v1/ack/batch", {"acknowledgments": [message]}).json()
    assert (result["success"], result["noop"]) == (True, False)


def test_an_ephemeral_ack_with_a_misnamed_group_is_refused(broker):
    body = {"queue": "e", "consumerGroup": "audit", "acks": [{"id": "x"}]}
    assert_error(broker.post("/api/v1/ephemeral/ack", body), 400, "use group")


@pytest.mark.shares_broker
@pytest.mark.parametrize(
    "target, named",
    [
        ("pop/queue/q?partition=3", "/partition/NAME"),
        ("pop?namespace=ns&partition=p20", "/partition/NAME"),
        ("pop/queue/q?consumerGroup=a&consumerGroup=b", "'consumerGroup' occurs twice"),
        ("pop/queue/q?leaseSeconds=-30", "leaseSeconds must be between 0 and 2147483647 seconds"),
        ("ephemeral/pop?queue=q&consumerGroup=audit", "use group"),
        ("timers/q?prefix=a", "prefix needs mode=count"),
    ],
)
def test_a_read_is_refused_instead_of_widened(broker, target, named):
    response = broker.get("/api/v1/" + target)
    assert response.status_code == 400
    assert named in response.text


@pytest.mark.shares_broker
@pytest.mark.parametrize(
    "fields, named",
    [
        ({"options": {"encryption_enabled": True}}, "use encryptionEnabled"),
        ({"encryption_enabled": True}, "use encryptionEnabled"),
        ({"encryptionEnabled": True, "options": {"leaseTime": 5}}, "move it into options"),
        ({"encryptionEnabled": True, "options": {"encryptionEnabled": False}}, "send it once"),
        ({"rateLimit": {"messages": 1, "seconds": 1, "Burst": 5}}, "use burst"),
        ({"options": {"retentionSeconds": -5}}, "retentionSeconds must be between 0 and 2147483647 seconds"),
        ({"options": {"leaseTime": -30}}, "leaseTime must be between 1 and 2147483647 seconds"),
        ({"retryLimit": -1}, "retryLimit must be between 0 and 2147483647"),
    ],
)
def test_configure_stores_nothing_of_a_request_that_it_would_misread(broker, fields, named):
    assert_error(broker.post("/api/v1/configure", {"queue": "q", **fields}), 400, named)
    assert queue_names(broker) == []


def test_configure_takes_an_option_beside_options_if_both_have_the_same_value(broker):
    limit = {"messages": 5, "seconds": 1}
    body = {"queue": "q", "rateLimit": limit, "options": {"rateLimit": dict(reversed(limit.items()))}}
    configured = broker.post("/api/v1/configure", body).json()
    assert configured["options"]["rateLimit"]["messages"] == 5
    assert "warnings" not in configured


@pytest.mark.parametrize("option", ["retentionSeconds", "completedRetentionSeconds"])
def test_configure_warns_of_an_age_while_retention_is_off(broker, option):
    def configured(**options) -> dict:
        return broker.post("/api/v1/configure", {"queue": "q", "options": options}).json()

    off = configured(**{option: 1})
    assert off["warnings"] == [f"'{option}' has no effect while retention is off; also set retentionEnabled to true"]
    assert off["options"]["retentionEnabled"] is False
    assert "warnings" not in configured(leaseTime=5)
    assert "warnings" not in configured(**{option: 1}, retentionEnabled=True)


def test_an_ephemeral_queue_cannot_be_longer_than_the_node_allows(broker):
    response = broker.post("/api/v1/ephemeral/configure", {"queue": "e", "options": {"maxLength": 10_001}})
    assert_error(response, 400, "QUEEN_EPHEMERAL_QUEUE_MAX_LENGTH")


@pytest.mark.shares_broker
@pytest.mark.parametrize(
    "path, body, name",
    [
        ("push", '{"items":[{"queue":"q","payload":1}],"items":[{"queue":"q","payload":2}]}', "items"),
        ("push", '{"items":[{"queue":"q","payload":1,"payload":2}]}', "payload"),
        ("push", '{"items":[{"queue":"q","payload":1,"key":"a","key":"b"}]}', "key"),
        ("ack", '{"transactionId":"t","partitionId":"1","status":"failed","status":"completed"}', "status"),
        ("configure", '{"queue":"q","options":{"encryptionEnabled":true},"options":{}}', "options"),
        ("transaction", '{"operations":[{"type":"push","queue":"p","queue":"q","payload":1}]}', "queue"),
    ],
)
def test_a_repeated_field_is_refused(broker, path, body, name):
    assert_error(post_bytes(broker, path, body), 400, f"'{name}' occurs twice")
    assert queue_names(broker) == []


def test_a_repeated_field_is_refused_by_routes_that_read_their_own_bodies(make_broker):
    node = make_broker("plain").start()
    body = '{"queue":"e","options":{"maxLength":1,"maxLength":2}}'
    assert_error(post_bytes(node, "ephemeral/configure", body), 400, '"maxLength" occurs twice')

    proxy = start_proxy(make_broker())
    assert_error(proxy.cp("POST", "/tenants", b'{"slug":"acme","slug":"other"}'), 400, '"slug" occurs twice')


def test_a_payload_may_repeat_a_field(broker):
    assert post_bytes(broker, "push", '{"items":[{"queue":"q","payload":{"a":1,"a":2}}]}').status_code == 201


@pytest.mark.parametrize(
    "header, named", [("x-queen-tenant", "QUEEN_TENANCY_HEADER"), ("X-Queen-Tennant", "use x-queen-tenant")]
)
def test_a_tenant_that_the_node_cannot_tell_apart_stores_nothing(broker, header, named):
    response = post_bytes(broker, "push", PUSH, headers={header: str(uuid.uuid4())})
    assert_error(response, 400, named)
    assert queue_names(broker) == []


@pytest.mark.parametrize("header", ["If-Match", "If-None-Match"])
def test_a_conditional_write_is_not_made_unconditional(broker, header):
    url = broker.url("/api/v1/kv/n/k")
    assert_error(broker.session.put(url, json={"value": 1, "forever": True}, headers={header: "*"}), 400, "expect")
    assert broker.session.get(url, headers={header: "*"}).json()["found"] is False


def test_a_body_may_start_with_a_byte_order_mark(broker):
    assert post_bytes(broker, "push", codecs.BOM_UTF8 + PUSH).status_code == 201
    assert post_bytes(broker, "configure", codecs.BOM_UTF8 + b'{"queue":"q"}').status_code == 200
    assert_error(post_bytes(broker, "configure", codecs.BOM_UTF8 + b'{"queue":"q","Mode":"replace"}'), 400, "use mode")


@pytest.mark.shares_broker
@pytest.mark.parametrize("path", ["push", "ack", "configure", "transaction"])
@pytest.mark.parametrize(
    "body, cause",
    [
        pytest.param(gzip.compress(PUSH, mtime=0), "compressed with gzip", id="gzip"),
        pytest.param(b"PAR1\x15\x04\x15\xa0PAR1", "a Parquet file", id="parquet"),
        pytest.param(PUSH.decode().encode("utf-16"), "UTF-16", id="utf-16"),
        pytest.param(PUSH + b"\n" + PUSH, "several JSON values", id="lines"),
        pytest.param(b'{"items":' + b"[" * 2000, "nested deeper than 1024", id="deep"),
    ],
)
def test_a_body_in_another_format_is_refused_with_its_cause(broker, path, body, cause):
    response = post_bytes(broker, path, body)
    assert response.status_code == 400
    assert cause in response.text


def test_the_control_plane_reads_input_like_the_broker(make_broker):
    proxy = start_proxy(make_broker())
    assert proxy.cp("POST", "/tenants", codecs.BOM_UTF8 + b'{"slug":"acme"}').ok
    assert_error(proxy.cp("POST", "/tenants", gzip.compress(b'{"slug":"acme"}')), 400, "gzip")
    assert_error(proxy.cp("POST", "/tenants", {"slug": "acme", "Name": "Acme"}), 400, "use name")
    assert_error(proxy.cp("GET", "/clusters", Plan="free"), 400, "use plan")
    assert_error(proxy.cp("DELETE", "/tenants/acme", froce="true"), 400, "use force")


@pytest.mark.parametrize("wait", ["true", "false"])
def test_a_pop_with_a_timeout_of_zero_is_empty_while_the_broker_is_busy(broker, wait):
    """The planner takes more than a millisecond for each of these pushes."""
    batch = json.dumps({"items": [{"queue": "busy", "partition": str(n), "payload": n} for n in range(2000)]})
    url = broker.url(f"/api/v1/pop/queue/q?wait={wait}&timeout=0")

    def push_batches() -> None:
        session = new_session()
        for _ in range(10):
            assert session.post(broker.url("/api/v1/push"), data=batch, timeout=60).status_code == 201

    with concurrent.futures.ThreadPoolExecutor() as pool:
        pushing = pool.submit(push_batches)
        statuses = {broker.session.get(url, timeout=60).status_code}
        while not pushing.done():
            statuses.add(broker.session.get(url, timeout=60).status_code)
        pushing.result()
    assert statuses == {204}
