"""DELETE /api/v1/resources/queues/:queue."""

import time

import requests

from api_errors import status_and_code
from queue_ops import push_ids, queue_names


def delete(broker, queue):
    return requests.delete(broker.url(f"/api/v1/resources/queues/{queue}"), timeout=60)


def try_pop(broker, queue):
    return broker.get(f"/api/v1/pop/queue/{queue}", batch=10)


def test_an_unknown_queue_is_not_an_error(broker):
    """SDKs delete before they create."""
    response = delete(broker, "nope")
    assert response.status_code == 200
    assert (
        response.text
        == '{"deleted":false,"existed":false,"queue":"nope","message":"Queue not found, nothing was deleted"}'
    )


def test_delete_removes_everything_and_frees_the_name(broker):
    before = broker.post("/api/v1/configure", {"queue": "q"}).json()["queueId"]
    push_ids(broker, "q", "a", "b", "c")
    got = try_pop(broker, "q").json()["messages"]
    dead = {"transactionId": "a", "partitionId": got[0]["partitionId"], "status": "dlq", "leaseId": got[0]["leaseId"]}
    assert broker.post("/api/v1/ack", dead).status_code == 200
    response = delete(broker, "q")
    assert response.status_code == 200
    assert response.text == '{"deleted":true,"existed":true,"queue":"q"}'
    assert "q" not in queue_names(broker)
    old = {
        "transactionId": "b",
        "partitionId": got[1]["partitionId"],
        "status": "completed",
        "leaseId": got[1]["leaseId"],
    }
    rejected = broker.post("/api/v1/ack", old).json()
    assert (rejected if isinstance(rejected, dict) else rejected[0])["success"] is False
    again = push_ids(broker, "q", "a", "b")
    assert [(i["status"], i["offset"]) for i in again] == [("queued", 0), ("queued", 1)]
    after = broker.post("/api/v1/configure", {"queue": "q"}).json()["queueId"]
    assert after != before
    fresh = try_pop(broker, "q").json()["messages"]
    assert [m["transactionId"] for m in fresh] == ["a", "b"]
    assert fresh[0]["partitionId"] != got[0]["partitionId"]
    row = next(r for r in broker.get("/api/v1/resources/queues").json()["queues"] if r["name"] == "q")
    assert row["messages"]["total"] == 2
    assert row["messages"]["deadLetter"] == 0


def test_the_name_is_percent_decoded_and_bounded(broker):
    push_ids(broker, "a/b c", "x")
    assert delete(broker, "a%2Fb%20c").json() == {"deleted": True, "existed": True, "queue": "a/b c"}
    assert "a/b c" not in queue_names(broker)
    long = delete(broker, "q" * 412)
    assert status_and_code(long) == (413, "name_too_long")
    assert delete(broker, "q" * 411).status_code == 200


def test_a_deleted_queue_stays_deleted_across_a_crash(broker):
    """The crash may occur while the queue's rows are still being removed."""
    for n in range(5):
        push_ids(broker, "q", *[f"{n}-{i}" for i in range(300)], partition=f"p{n}")
    push_ids(broker, "kept", "x")
    assert delete(broker, "q").json()["deleted"] is True
    broker.kill9()
    broker.start()
    assert queue_names(broker) == ["kept"]
    assert try_pop(broker, "kept").json()["messages"][0]["transactionId"] == "x"
    assert push_ids(broker, "q", "0-0")[0]["offset"] == 0
    time.sleep(1.5)  # lets the deletion remove one or two more chunks
    broker.kill9()
    broker.start()
    assert sorted(queue_names(broker)) == ["kept", "q"]
