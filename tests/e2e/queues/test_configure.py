"""The configure route and queue options."""

import pytest
import requests

from api_errors import status_and_code
from queue_ops import item

INTEGERS = {
    "leaseTime": 300,
    "retryLimit": 3,
    "dedupWindowSeconds": 3600,
    "delayedProcessing": 0,
    "windowBuffer": 0,
    "windowBufferMaxSeconds": 0,
    "retentionSeconds": 0,
    "completedRetentionSeconds": 0,
    "maxWaitTimeSeconds": 0,
    "retentionSinkHoldMaxSeconds": 604800,
    "priority": 0,
    "retryDelay": 1000,
    "maxDeliveries": 0,
    "ttl": 3600,
    "maxSize": 0,
    "minPopWaitTime": 0,
    "maxConcurrency": 0,
    "deadLetterRetentionSeconds": 0,
    "maxDeadLetters": 0,
}
BOOLEANS = {"deadLetterQueue": True, "dlqAfterMaxRetries": True, "retentionEnabled": False, "encryptionEnabled": False}
OTHERS = {
    "maxQueueSize": 0,
    "retentionSinkHold": "",
    "retryMultiplier": 1,
    "retryDelayMax": 0,
    "retryJitter": 0,
    "readBeyondRetention": False,
    "retentionMessages": 0,
    "retentionBytes": 0,
    "rateLimit": None,
    "partitionRateLimit": None,
    "onExhausted": "advance",
}


def post_configuration(broker, queue="q", **body):
    response = broker.post("/api/v1/configure", {"queue": queue, **body})
    assert response.status_code == 200, response.text
    return response.json()


def row(broker, queue="q"):
    return broker.get(f"/api/v1/resources/queues/{queue}").json()


def test_defaults_by_configure_and_by_push(broker):
    """The default lease is 300 s for a configured queue and 60 s for one created by a push. Other
    defaults are equal."""
    assert post_configuration(broker)["options"] == {**INTEGERS, **BOOLEANS, **OTHERS}
    broker.push([item("ns.task.more")])
    made = row(broker, "ns.task.more")
    assert made["options"] == {**INTEGERS, **BOOLEANS, **OTHERS, "leaseTime": 60}
    assert made["namespace"] == "ns"
    assert made["task"] == "task"
    # A later configure call keeps the existing values.
    assert post_configuration(broker, "ns.task.more", options={"retryLimit": 1})["options"]["leaseTime"] == 60


@pytest.mark.sample(4)
@pytest.mark.parametrize("name", INTEGERS)
def test_every_integer_is_kept_restored_and_checked(broker, name):
    """Merge keeps, null restores the default, anything but a 32-bit JSON integer is refused and changes nothing."""
    value = 61 if name == "retentionSinkHoldMaxSeconds" else 7
    assert post_configuration(broker, options={name: value})["options"][name] == value
    assert post_configuration(broker, options={})["options"][name] == value
    for wrong in (1.5, "7", True, [7], {}, 2**31, -(2**31) - 1):
        beside = {"encryptionEnabled": True}
        response = broker.post("/api/v1/configure", {"queue": "q", "options": {**beside, name: wrong}})
        assert status_and_code(response) == (400, "bad_request"), wrong
        assert name in response.json()["error"], wrong
    stored = row(broker)
    assert stored["options"][name] == value
    assert stored["options"]["encryptionEnabled"] is False
    assert post_configuration(broker, options={name: None})["options"][name] == INTEGERS[name]


@pytest.mark.parametrize("name", BOOLEANS)
def test_every_boolean_is_kept_restored_and_checked(broker, name):
    other = not BOOLEANS[name]
    assert post_configuration(broker, options={name: other})["options"][name] is other
    for wrong in (0, 1, "true", []):
        response = broker.post("/api/v1/configure", {"queue": "q", "options": {name: wrong}})
        assert status_and_code(response) == (400, "bad_request")
        assert name in response.json()["error"]
    assert row(broker)["options"][name] is other
    reset = post_configuration(broker, options={name: None}, endEncryption=name == "encryptionEnabled")
    assert reset["options"][name] is BOOLEANS[name]


def test_string_options(broker):
    """Non-empty top-level labels apply unless `options` overrides them. Null restores the default. Sink
    names are validated."""
    first = post_configuration(
        broker, namespace="top", task="t", options={"namespace": "inside", "retentionSinkHold": "A-z_0.9"}
    )
    assert first["namespace"] == "inside"
    assert first["task"] == "t"
    assert first["options"]["retentionSinkHold"] == "A-z_0.9"
    assert post_configuration(broker, namespace="", task=None)["namespace"] == "inside"
    again = post_configuration(broker, options={"namespace": None, "retentionSinkHold": None})
    assert again["namespace"] == ""
    assert again["task"] == "t"
    assert again["options"]["retentionSinkHold"] == ""
    for wrong in (
        {"namespace": 7},
        {"options": {"task": 7}},
        {"options": {"retentionSinkHold": 7}},
        {"options": {"retentionSinkHold": "ä"}},
        {"options": 7},
        {"options": [1]},
    ):
        response = broker.post("/api/v1/configure", {"queue": "q", **wrong})
        assert status_and_code(response) == (400, "bad_request"), wrong


def test_unknown_names_are_ignored(broker):
    """This includes top-level names when `options` is absent."""
    assert post_configuration(broker, leaseTime=7, nonsense=[1], options=None)["options"]["leaseTime"] == 7
    assert post_configuration(broker, other=9, options={"nonsense": {}})["options"]["leaseTime"] == 7


@pytest.mark.shares_broker
@pytest.mark.parametrize(
    "body,status,code",
    [
        ("{", 400, "bad_body"),
        ("[1]", 400, "bad_body"),
        ("7", 400, "bad_body"),
        ("", 400, "bad_body"),
        ("{}", 400, "bad_request"),
        ('{"queue":7}', 400, "bad_request"),
        ('{"queue":""}', 400, "bad_request"),
        ('{"queue":null}', 400, "bad_request"),
        ('{"queue":"%s"}' % ("q" * 412), 413, "name_too_long"),
        ('{"queue":"q","mode":"merged"}', 400, "bad_request"),
        ('{"queue":"q","mode":1}', 400, "bad_request"),
    ],
)
def test_invalid_bodies_are_rejected(broker, body, status, code):
    response = broker.post("/api/v1/configure", body)
    assert response.status_code == status
    assert response.json()["code"] == code
    assert broker.get("/api/v1/resources/queues").json()["queues"] == []


def test_configure_is_idempotent(broker):
    """This also holds with `replace` and across a restart."""
    first = post_configuration(broker, options={"leaseTime": 9})
    created = row(broker)["createdAt"]
    for body in ({"options": {"leaseTime": 9}}, {"mode": "replace"}, {"options": {"ttl": 1}}):
        assert post_configuration(broker, **body)["queueId"] == first["queueId"]
    broker.kill9()
    broker.start()
    assert post_configuration(broker)["queueId"] == first["queueId"]
    stored = row(broker)
    assert stored["createdAt"] == created
    assert stored["partitions"] == []


def test_changes_apply_to_existing_messages_but_not_active_leases(broker, clock):
    post_configuration(broker, options={"leaseTime": 2})
    broker.push([item(payload=n) for n in range(2)])
    broker.pop("q", batch=1)
    post_configuration(broker, options={"leaseTime": 3600})
    clock.advance(2.1)
    assert broker.pop("q")["messages"][0]["deliveryAttempt"] == 2
    assert broker.pop("q") is None


def test_the_smallest_values_have_their_effect(broker, clock):
    post_configuration(broker, options={"leaseTime": 1, "retryLimit": 0, "dedupWindowSeconds": 0})
    assert [broker.push([item(transactionId="t")])[0]["status"] for _ in range(2)] == ["queued", "queued"]
    broker.pop("q", batch=1)
    assert broker.pop("q") is None
    clock.advance(1.1)
    popped = broker.pop("q", batch=1)
    assert popped["messages"][0]["deliveryAttempt"] == 2
    assert broker.ack_all(popped, status="failed")[0]["dlq"] is True


def test_dead_letters_are_off_only_when_both_switches_are(broker):
    for n, (one, two, kept) in enumerate(((True, False, 1), (False, True, 1), (False, False, 0))):
        queue = f"q{n}"
        post_configuration(broker, queue, options={"retryLimit": 0, "deadLetterQueue": one, "dlqAfterMaxRetries": two})
        broker.push([item(queue)])
        broker.ack_all(broker.pop(queue), status="failed")
        assert row(broker, queue)["totals"]["deadLetter"] == kept
        assert broker.pop(queue) is None


def test_a_deleted_queue_has_no_options_left(broker):
    """A recreated queue has the default options, a new id and fresh counts."""
    first = post_configuration(broker, options={"leaseTime": 9})
    broker.push([item(payload=n) for n in range(3)])
    old = row(broker)["partitions"][0]["id"]
    requests.delete(broker.url("/api/v1/resources/queues/q"), timeout=30)
    assert broker.get("/api/v1/resources/queues/q").status_code == 404
    again = post_configuration(broker)
    assert again["queueId"] != first["queueId"]
    assert again["options"]["leaseTime"] == 300
    broker.push([item()])
    new = row(broker)
    assert new["partitions"][0]["id"] != old
    assert new["totals"]["total"] == 1
    assert new["retainedBytes"] < 1000


def test_a_rate_limit_is_kept_replaced_as_a_whole_and_turned_off(broker):
    limit = {"messages": 100, "seconds": 0.5, "burst": 10}
    options = post_configuration(
        broker,
        options={"rateLimit": limit, "partitionRateLimit": {"messages": 1, "seconds": 60}, "onExhausted": "hold"},
    )["options"]
    assert options["rateLimit"] == limit
    assert options["partitionRateLimit"] == {"messages": 1, "seconds": 60, "burst": 1}
    broker.kill9()
    broker.start()
    assert row(broker)["options"] == options
    assert options["onExhausted"] == "hold"
    assert (
        post_configuration(broker, options={"rateLimit": {"messages": 5, "seconds": 1}})["options"]["rateLimit"][
            "burst"
        ]
        == 1
    )
    options = post_configuration(
        broker, options={"rateLimit": None, "partitionRateLimit": {"messages": 0}, "onExhausted": None}
    )["options"]
    assert options == {**INTEGERS, **BOOLEANS, **OTHERS}


def test_a_limit_out_of_range_is_refused_with_its_field_and_range(broker):
    for options, error in [
        ({"maxConcurrency": -1}, "maxConcurrency must be between 0 and 2147483647"),
        ({"maxSize": -1}, "maxSize must be between 0 and 2147483647"),
        ({"priority": 2**40}, "priority must be between -1000000000 and 1000000000"),
        ({"onExhausted": "wait"}, "onExhausted must be advance or hold"),
        ({"rateLimit": 5}, "rateLimit must be an object"),
        (
            {"rateLimit": {"messages": 2**32 + 1, "seconds": 1}},
            "the messages of a rate limit must be within 0..1000000",
        ),
        ({"rateLimit": {"messages": 1}}, "rateLimit.seconds must be within 0.001..604800"),
        ({"rateLimit": {"messages": 1, "seconds": 1e300}}, "the seconds of a rate limit must be within 0.001..604800"),
        (
            {"partitionRateLimit": {"messages": 1, "seconds": 1, "burst": 0}},
            "the burst of a rate limit must be within 1..1000000",
        ),
    ]:
        response = broker.post("/api/v1/configure", {"queue": "q", "options": options})
        assert response.status_code == 400
        assert response.json()["error"] == error
    assert broker.get("/api/v1/resources/queues").json()["queues"] == []


def test_the_limits_of_a_group_apply_from_its_first_pop_and_do_not_register_it(broker):
    route = "/api/v1/consumer-groups/g/queues/q/limits"
    assert broker.post(route, {"maxConcurrency": 1}).status_code == 404
    post_configuration(broker, options={"rateLimit": {"messages": 1, "seconds": 3600}})
    own = {"consumerGroup": "g", "maxConcurrency": 2, "rateLimit": {"messages": 0}, "partitionRateLimit": None}
    assert broker.post(route, {"maxConcurrency": 2}).ok
    assert broker.post(route, {"rateLimit": {"messages": 0}}).json() == own
    assert broker.get("/api/v1/resources/queues/q/limits").json() == {"groups": [own]}
    broker.push([item(partition=name) for name in "abc"])
    pops = [broker.pop("q", consumerGroup="g", subscriptionMode="all", batch=1) for _ in range(3)]
    assert [popped is not None for popped in pops] == [True, True, False]
    assert broker.post(route + "?replace=true", {}).ok
    assert broker.get("/api/v1/resources/queues/q/limits").json() == {"groups": []}
