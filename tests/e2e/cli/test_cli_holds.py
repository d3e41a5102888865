"""After a message's last attempt: holds, counted drops, and the bounds on dead letters."""

from concurrent.futures import ThreadPoolExecutor

from ctl_runner import Ctl
from queue_ops import pop_as
from waiting import wait_until


def fill(node, queue, partitions="p", count=2, **options):
    assert node.post("/api/v1/configure", {"queue": queue, "options": {"retryLimit": 0, **options}}).ok
    node.push(
        [
            {"queue": queue, "partition": name, "transactionId": f"m{n}", "payload": n}
            for name in partitions
            for n in range(count)
        ]
    )


def fail(node, queue, partition="p"):
    [message] = pop_as(node, queue, partition=partition)["messages"]
    ack = {name: message[name] for name in ("transactionId", "partitionId", "leaseId")}
    assert node.post(
        "/api/v1/ack", {**ack, "consumerGroup": "g", "status": "failed", "error": f"no account {partition}"}
    ).ok


def summary(node, queue):
    return node.get("/api/v1/resources/summary", queue=queue).json()["queues"][0]


def wait_for_metric(node, line):
    wait_until(lambda: line in node.get("/metrics/prometheus").text.splitlines(), interval=0.1)


def test_holds_survive_a_crash_and_each_action_ends_one(broker):
    fill(broker, "q", "abc", onExhausted="hold")
    for name in "abc":
        fail(broker, "q", name)
    broker.kill9()
    ctl = Ctl(broker.start().url(""))
    assert pop_as(broker, "q", partition=None) is None
    listed = ctl.json("queue", "holds", "q", "--limit", 2)
    assert listed["total"] == 3
    assert [
        (one["partition"], one["consumerGroup"], one["offset"], one["messages"], one["retained"], one["error"])
        for one in listed["holds"]
    ] == [(name, "g", 0, 2, True, f"no account {name}") for name in "ab"]
    assert ctl.json("queue", "holds", "q", "--cg", "other") == {"holds": [], "total": 0}
    assert broker.get("/api/v1/resources/queues/missing/holds").status_code == 404

    with ThreadPoolExecutor() as pool:
        waiting = pool.submit(pop_as, broker, "q", wait="true", timeout=60000)
        broker.wait_parked("q")
        ctl("partition", "release", "q", "a", "--cg", "g")
        assert [(one["partition"], one["data"]) for one in waiting.result(timeout=20)["messages"]] == [("a", 0)]
    ctl("partition", "skip", "q", "b", "--cg", "g", "--offset", 0, "--yes")
    ctl("partition", "dead-letter", "q", "c", "--cg", "g")
    assert [pop_as(broker, "q", partition=name)["messages"][0]["data"] for name in "bc"] == [1, 1]
    [dead] = broker.get("/api/v1/dlq", queue="q").json()["messages"]
    assert dead["data"] == 0
    assert dead["errorMessage"] == "dead-lettered by an operator: no account c"
    assert ctl.json("queue", "holds", "q")["total"] == 0


def test_max_deliveries_holds_a_message_that_crashes_its_worker(ctl, node, queue):
    fill(node, queue, onExhausted="hold", maxDeliveries=1)
    assert pop_as(node, queue, partition="p", leaseSeconds=1)

    def holds():
        assert pop_as(node, queue, partition="p") is None
        return node.get(f"/api/v1/resources/queues/{queue}/holds").json()["holds"]

    [hold] = wait_until(holds, interval=0.1)
    assert hold["offset"] == 0
    assert hold["error"].startswith("maxDeliveries reached")
    assert summary(node, queue)["deadLetters"] == 0
    ctl("partition", "release", queue, "p", "--cg", "g")
    assert pop_as(node, queue, partition="p")["messages"][0]["data"] == 0


def test_drops_are_counted_and_advised_against_and_dead_letters_are_bounded(make_broker):
    broker = make_broker(RETENTION_INTERVAL="50", METRICS_FLUSH_MS="1000").start()

    def advised():
        body = wait_until(lambda: broker.get("/api/v1/advice", queue="lossy").json(), lambda body: body["complete"])
        return [one["title"] for one in body["advice"] if one["rule"] == "dropped_messages"]

    fill(broker, "lossy", deadLetterQueue=False, dlqAfterMaxRetries=False)
    assert advised() == []
    fail(broker, "lossy")
    assert pop_as(broker, "lossy", partition="p")["messages"][0]["data"] == 1
    assert advised() == ["lossy has dropped 1 message that failed"]
    Ctl(broker.url(""))("queue", "configure", "--on-exhausted", "hold", "lossy")
    assert advised() == []

    for queue, options in (("few", {"maxDeadLetters": 10}), ("recent", {"deadLetterRetentionSeconds": 1}), ("all", {})):
        fill(broker, queue, count=600, **options)
        broker.ack_all(pop_as(broker, queue, partition="p", batch=600), "g", "dlq")

    def counts():
        return [
            (one["deadLetters"], one["removedDeadLetters"])
            for one in (summary(broker, queue) for queue in ("few", "recent", "all"))
        ]

    expected = [(10, 590), (0, 600), (600, 0)]
    wait_until(counts, lambda found: found == expected, interval=0.05)
    wait_for_metric(broker, 'queen_dlq_removed_total{queue="few"} 590')
    wait_for_metric(broker, 'queen_queue_dropped_messages_total{queue="lossy"} 1')
    broker.kill9()
    broker.start()
    assert counts() == expected
    assert summary(broker, "lossy")["droppedMessages"] == 1
