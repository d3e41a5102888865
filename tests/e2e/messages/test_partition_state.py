"""Why a partition's messages wait, who consumes them, and the agreement of statuses and counts."""

import collections

import pytest

from queue_ops import pop_as, push_numbered
from tokens import HMAC_SETTINGS, bearer, token
from waiting import wait_until

QUEUE = "/api/v1/resources/queues/q"


def group(broker, name="g"):
    [found] = broker.get(f"{QUEUE}/partitions/p", group=name).json()["groups"]
    return found


def check_counts(broker, pending, processing, completed):
    expected = {"pending": pending, "processing": processing, "completed": completed}
    listed = broker.get("/api/v1/messages", queue="q").json()["messages"]
    assert collections.Counter(m["status"] for m in listed) == collections.Counter(expected)
    for status in expected:
        assert broker.get("/api/v1/messages", status=status).json()["messages"] == [
            m for m in listed if m["status"] == status
        ]
    for source in (
        broker.get(f"{QUEUE}/partitions/p").json(),
        broker.get("/api/v1/resources/overview").json(),
        broker.get("/api/v1/resources/queues").json()["queues"][0],
    ):
        assert source["messages"].items() >= expected.items()
    counts = broker.get("/api/v1/resources/summary").json()["queues"][0]["counts"]
    assert counts["pending"] == pending
    assert counts["processing"] == processing
    for source in (broker.get(QUEUE).json()["totals"], broker.get(f"{QUEUE}/depth").json()):
        assert source["pending"] == pending + processing
        assert source["processing"] == processing


def test_only_the_leased_messages_are_processing_and_each_counts_once(broker):
    push_numbered(broker, "q", 30)
    first = pop_as(broker, "q", leaseSeconds=3600)
    check_counts(broker, 29, 1, 0)
    pop_as(broker, "q", "other", batch=2)
    check_counts(broker, 28, 2, 0)
    broker.ack_all(first, "g")
    broker.ack_all(pop_as(broker, "q", batch=9), "g")
    pop_as(broker, "q", batch=3)
    check_counts(broker, 25, 5, 0)


def test_a_message_is_not_completed_while_a_group_has_yet_to_reach_its_partition(broker):
    assert pop_as(broker, "q", "late", subscriptionMode="new") is None
    push_numbered(broker, "q", 3)
    broker.ack_all(pop_as(broker, "q", batch=3), "g")
    check_counts(broker, 3, 0, 0)
    [lagging] = broker.get("/api/v1/consumer-groups/lagging", minLagSeconds=-1).json()
    assert lagging["consumer_group"] == "late"
    assert lagging["offset_lag"] == 3
    assert group(broker, "late")["pending"] == 3
    broker.ack_all(pop_as(broker, "q", "late", batch=3), "late")
    assert pop_as(broker, "q", "later", subscriptionMode="new") is None
    check_counts(broker, 0, 0, 3)
    assert group(broker, "later")["state"] == "caught_up"


def test_redriven_messages_are_pending_again(broker):
    push_numbered(broker, "q", 4)
    broker.ack_all(pop_as(broker, "q", batch=2), "g", "dlq")
    broker.ack_all(pop_as(broker, "q"), "g")
    assert broker.post("/api/v1/redrives", {"queue": "q"}).status_code == 200
    waiting = wait_until(lambda: group(broker), lambda g: g["pending"] == 3)
    assert waiting["head"].items() >= {"transactionId": "m0", "redriven": True}.items()
    check_counts(broker, 3, 0, 1)
    leased = pop_as(broker, "q")
    check_counts(broker, 2, 1, 1)
    assert group(broker).items() >= {"state": "leased", "attempts": 1, "processing": 1}.items()
    broker.ack_all(leased, "g")
    check_counts(broker, 2, 0, 2)
    assert broker.get("/api/v1/consumer-groups").json()[0]["totalLag"] == 2


def test_the_state_follows_a_message_through_delay_crashes_failure_and_pause(broker, clock):
    def state():
        found = group(broker)
        message = broker.get("/api/v1/messages/1/m0").json()
        assert message["errorMessage"] == found["lastError"]
        return found["state"], found["attempts"], found["expiredLeases"], found["failures"], message["retryCount"]

    broker.post("/api/v1/configure", {"queue": "q", "options": {"delayedProcessing": 5, "leaseTime": 10}})
    push_numbered(broker, "q", 1)
    assert pop_as(broker, "q") is None
    assert state() == ("delayed", 0, 0, 0, 0)
    clock.advance(6)
    for attempt in (1, 2):
        pop_as(broker, "q", consumer=f"w{attempt}")
        assert state() == ("leased", attempt, attempt - 1, 0, attempt - 1)
        clock.advance(11)
        assert state() == ("ready", attempt, attempt, 0, attempt)
        crashed = group(broker)
        assert crashed["lease"]["expired"]
        assert crashed["lease"]["holder"]["name"] == f"w{attempt}"
        assert "lease expired" in crashed["lastError"]
    broker.post(
        "/api/v1/ack",
        {
            "transactionId": "m0",
            "partitionId": "1",
            "leaseId": pop_as(broker, "q")["leaseId"],
            "consumerGroup": "g",
            "status": "failed",
            "error": "no route",
        },
    )
    assert state() == ("retry_delay", 3, 2, 1, 3)
    assert group(broker)["lastError"] == "no route"
    for path in (QUEUE, f"{QUEUE}/partitions/p"):
        assert broker.post(f"{path}/pause", {}).status_code == 200
    assert group(broker).items() >= {"state": "paused", "pausedBy": ["queue", "partition"]}.items()
    [summary] = broker.get("/api/v1/resources/summary").json()["queues"]
    assert summary["paused"] is True
    assert summary["pausedPartitions"] == 1
    assert summary["counts"]["groups"][0]["paused"] is False


def test_a_damaged_head_is_reported_and_can_be_skipped(broker):
    broker.push([{"queue": "q", "partition": "p", "transactionId": "damaged-head", "payload": 1}])
    push_numbered(broker, "q", 1)
    [log] = [path for path in broker.directory.rglob("*.qlog") if b"damaged-head" in path.read_bytes()]
    with log.open("r+b") as file:
        file.seek(file.read().index(b"damaged-head"))
        file.write(b"X")
    assert broker.get("/api/v1/pop/queue/q", consumerGroup="g", subscriptionMode="all").status_code == 500
    damaged = group(broker)
    assert [one["rule"] for one in broker.get("/api/v1/advice", lagSeconds=0).json()["advice"]] == [
        "unreadable_message"
    ]
    assert broker.post("/api/v1/consumer-groups/g/queues/q/partitions/p/skip", {}).status_code == 200
    assert group(broker)["state"] == "ready"
    assert pop_as(broker, "q")["messages"][0]["transactionId"] == "m0"
    assert damaged["state"] == "unreadable"
    assert damaged["head"]["id"] is None


def test_the_holder_has_the_address_subject_and_name_of_the_pop(make_broker):
    broker = make_broker(**HMAC_SETTINGS).start()
    broker.session.headers.update({**bearer(token(sub="billing", role="admin")), "Queen-Consumer": "pod-7"})
    push_numbered(broker, "q", 2)
    lease_id = pop_as(broker, "q")["leaseId"]
    holder = {"name": "pod-7", "address": "127.0.0.1", "subject": "billing"}
    assert group(broker)["lease"].items() >= {"id": lease_id, "lastOffset": 0, "holder": holder}.items()
    [consumer] = broker.get("/api/v1/consumer-groups/g/consumers").json()["consumers"]
    assert consumer.items() >= {**holder, "leasedPartitions": 1, "delivered": 1}.items()


def test_a_pop_by_label_is_recorded_on_each_queue_that_delivers(broker):
    for queue in "qrs":
        broker.post("/api/v1/configure", {"queue": queue, "options": {"namespace": "n"}})
    broker.push([{"queue": queue, "partition": partition, "payload": 1} for queue, partition in ("qa", "qb", "ra")])
    broker.get("/api/v1/pop", namespace="n", consumerGroup="g", subscriptionMode="all", partitions=8)
    consumers = broker.get("/api/v1/consumer-groups/g/consumers").json()["consumers"]
    assert [(c["queue"], c["leasedPartitions"], c["delivered"]) for c in consumers] == [("q", 2, 2), ("r", 1, 1)]


def test_lag_history_survives_a_restart_but_not_the_queue(make_broker):
    def lags():
        return [point["lag"] for point in broker.get("/api/v1/consumer-groups/g/queues/q/lag").json()["series"]]

    broker = make_broker(METRICS_FLUSH_MS="1000").start()
    push_numbered(broker, "q", 5)
    leased = pop_as(broker, "q", batch=3)
    wait_until(lambda: lags().count(5) >= 2)
    broker.ack_all(leased, "g")
    broker.terminate()
    broker.start()
    assert wait_until(lags, lambda seen: seen[-1:] == [2])[0] == 5
    assert group(broker)["state"] == "no_consumer"
    assert broker.session.delete(broker.url(QUEUE)).status_code == 200
    push_numbered(broker, "q", 1)
    assert 5 not in lags()


@pytest.mark.shares_broker
@pytest.mark.parametrize(
    "path, status, text",
    [
        ("/api/v1/resources/queues/none/partitions/p", 404, "no such queue"),
        (f"{QUEUE}/partitions/none", 404, "no such partition"),
        (f"{QUEUE}/partitions/p?group=none", 404, "no such group"),
        ("/api/v1/pop/queue/q?consumer=" + "x" * 129, 400, "at most 128 bytes"),
        ("/api/v1/pop/queue/q?consumer=%FF", 400, "consumer"),
        ("/api/v1/consumer-groups/g/queues/q/lag?to=2001-01-01T00:00:00Z", 400, "from must not be after to"),
    ],
)
def test_bad_input_is_named_and_changes_nothing(broker, path, status, text):
    push_numbered(broker, "q", 1)
    response = broker.get(path)
    assert response.status_code == status
    assert text in response.text
    assert broker.get(f"{QUEUE}/partitions/p").json()["groups"] == []
