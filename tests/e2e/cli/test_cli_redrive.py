"""Redrive, through queenctl and its routes."""

import re
import uuid

from queue_ops import dead_letters, push
from waiting import wait_until


def push_values_as_ids(node, queue: str, values, partition: str = "p") -> None:
    """The transaction id of each message is its payload as text."""
    values = list(values)
    push(node, queue, *values, partition=partition, ids=map(str, values))


def consume(node, queue: str, group: str, status: str = "completed", **more) -> list[dict]:
    popped = node.pop(queue, consumerGroup=group, subscriptionMode="all", batch=1000, **more)
    assert not popped or all(item["success"] for item in node.ack_all(popped, group, status))
    return popped["messages"] if popped else []


def test_only_the_group_that_failed_gets_the_message_again(node, ctl, queue):
    push_values_as_ids(node, queue, ["order-1"])
    consume(node, queue, "ship")
    [failed] = consume(node, queue, "bill", "dlq")
    assert "Redrove 1 of 1" in ctl("dlq", "redrive", queue, "-o", "table").stdout
    assert consume(node, queue, "ship") == []
    assert dead_letters(node, queue)[::-1] == []
    [again] = consume(node, queue, "bill")
    assert {**again, "leaseId": None} == {**failed, "leaseId": None}
    assert consume(node, queue, "bill") == []
    assert len(node.fetch_all(queue, "p")) == 1
    ctl("dlq", "redrive", queue, status=4)
    wait_until(lambda: re.search(r"^queen_dlq_redriven_total [1-9]", node.get("/metrics/prometheus").text, re.M))


def test_sixty_dead_letters_arrive_in_order_and_only_once_if_they_fail_again(node, ctl, queue):
    push_values_as_ids(node, queue, range(60))
    consume(node, queue, "g", "dlq")
    ctl("dlq", "redrive", queue, "--rate", 300, "--detach")
    seen = []
    while len(seen) < 60:
        batch = consume(node, queue, "g", "dlq", partition="p", wait="true")
        assert batch
        seen += [message["data"] for message in batch]
    [job] = ctl.json("dlq", "redrives", "--queue", queue)["redrives"]
    assert seen == list(range(60))
    assert job["state"] == "completed"
    assert job["redriven"] == 60
    assert job["total"] == 60
    assert len(dead_letters(node, queue)[::-1]) == 60


def test_filters_and_cancellation(node, ctl, queue):
    for partition, count in (("a", 1), ("b", 40)):
        push_values_as_ids(node, queue, range(count), partition)
        for group in ("g", "h"):
            consume(node, queue, group, "dlq")
    letters = dead_letters(node, queue)[::-1]
    for total, words in [
        (82, []),
        (41, ["--cg", "g"]),
        (2, ["-p", "a"]),
        (82, ["--error", "exhaust"]),
        (0, ["--error", "timeout"]),
        (0, ["--to", "1h ago"]),
        (0, ["--from", "2100-01-01T00:00:00Z"]),
        (2, ["--id", letters[9]["id"], "--id", letters[0]["id"]]),
    ]:
        assert ctl.json("dlq", "redrive", queue, "--dry-run", *words, status=0 if total else 4) == {
            "total": total,
            "skipped": 0,
        }
    assert node.session.delete(node.url(f"/api/v1/consumer-groups/h/queues/{queue}")).ok
    job = ctl.json("dlq", "redrive", queue, "-p", "b", "--rate", 1, "--detach")
    wait_until(lambda: node.get(f"/api/v1/redrives/{job['id']}").json()["redriven"])
    job = ctl.json("dlq", "cancel", job["id"])
    assert job["state"] == "cancelled"
    assert job["total"] == 40
    assert job["skipped"] == 40
    assert [(one["partition"], one["data"]) for one in consume(node, queue, "g")] == [
        ("b", n) for n in range(job["redriven"])
    ]


def test_bad_input_names_the_field_and_starts_nothing(node, queue):
    push_values_as_ids(node, queue, [1])
    for status, field, value in [
        (404, "queue", "missing"),
        (404, "partition", "missing"),
        (404, "consumerGroup", "missing"),
        (400, "rate", 0),
        (400, "rate", 10_001),
        (400, "ids", []),
        (400, "ids", ["x"]),
        (400, "group", "g"),
        (400, "ids", [str(uuid.uuid4())] * 1001),
        (400, "error", "x" * 1025),
        (400, "from", "soon"),
    ]:
        response = node.post("/api/v1/redrives", {"queue": queue, field: value})
        assert response.status_code == status, response.text
        assert field in response.json()["error"], response.text
    assert node.get("/api/v1/redrives", queue=queue).json() == {"redrives": []}
    assert node.post("/api/v1/redrives/x/cancel", "").status_code == 404
