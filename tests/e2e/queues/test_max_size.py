"""The queue option maxSize, over HTTP."""

import asyncio
import base64
import http.client
import json
import signal

from api_errors import status_and_code
from published_client import with_client
from queue_ops import configure, ids_of, push_id_objects
from test_retention import QUICK, fetch_entry
from waiting import wait_until


def try_push(broker, *ids):
    return broker.post(
        "/api/v1/push", {"items": [{"queue": "q", "partition": "p", "transactionId": one, "payload": 1} for one in ids]}
    )


def assert_full(response) -> None:
    assert response.status_code == 429
    assert response.json()["code"] == "queue_full"
    assert response.headers["Retry-After"] == "1"


def test_a_full_queue_takes_only_duplicates_until_its_slowest_group_acknowledges(make_broker):
    broker = make_broker().start()
    configure(broker, "q", maxSize=3)
    too_many = try_push(broker, *"abcd")
    assert status_and_code(too_many) == (400, "too_large")
    assert "maxSize is 3" in too_many.text
    push_id_objects(broker, "q", *"abc")
    leased = broker.pop("q", consumerGroup="slow", subscriptionMode="all", batch=2)
    broker.ack_all(broker.pop("q", consumerGroup="fast", subscriptionMode="all", batch=3), "fast")
    for restart in (broker.kill9, broker.terminate):
        restart()
        broker.start()
        assert_full(try_push(broker, "d"))
    assert push_id_objects(broker, "q", "c")[0]["status"] == "duplicate"
    broker.ack_all(leased, "slow")
    assert_full(try_push(broker, *"def"))
    assert [one["offset"] for one in push_id_objects(broker, "q", *"de")] == [3, 4]


def test_without_a_group_retention_makes_room(make_broker):
    broker = make_broker(**QUICK).start()
    configure(broker, "q", maxSize=3)
    push_id_objects(broker, "q", *"abc")
    assert_full(try_push(broker, "d"))
    configure(broker, "q", retentionMessages=1)
    wait_until(lambda: fetch_entry(broker)["logStartOffset"] == 2)
    push_id_objects(broker, "q", *"de")


def test_a_transaction_may_push_as_many_as_it_acknowledges(make_broker):
    broker = make_broker().start()
    configure(broker, "q", maxSize=2)
    push_id_objects(broker, "q", *"ab")
    message = broker.pop("q", batch=1)["messages"][0]

    def commit(*pushed):
        ack = {
            "type": "ack",
            "status": "completed",
            **{name: message[name] for name in ("transactionId", "partitionId", "leaseId")},
        }
        items = [{"queue": "q", "partition": "p", "transactionId": one, "payload": 1} for one in pushed]
        return broker.post("/api/v1/transaction", {"operations": [ack, {"type": "push", "items": items}]})

    assert_full(commit("c", "d"))
    assert commit("c").json()["success"]
    assert ids_of(broker.pop("q", batch=10)) == ["b", "c"]


def test_due_timers_wait_in_order_and_do_not_delay_those_of_other_queues(make_broker):
    broker = make_broker().start()

    def schedule(queue: str, keys: list[str]) -> None:
        operations = [
            {
                "op": "schedule",
                "queue": queue,
                "timerKey": key,
                "txn": key,
                "delayMs": 0,
                "payload": base64.b64encode(b"1").decode(),
            }
            for key in keys
        ]
        broker.post("/api/v1/timers", {"operations": operations}).raise_for_status()

    configure(broker, "q", maxSize=100)
    keys = [f"{number:03}" for number in range(500)]  # more than one step takes
    for first in range(0, len(keys), 50):
        schedule("q", keys[first : first + 50])
    schedule("other", ["late"])
    assert ids_of(wait_until(lambda: broker.pop("other"))) == ["late"]
    received = []
    while len(received) < len(keys):
        popped = wait_until(lambda: broker.pop("q", batch=500))
        assert len(popped["messages"]) <= 100
        received += ids_of(popped)
        broker.ack_all(popped)
    assert received == keys


@with_client()
async def test_the_published_client_repeats_a_push_until_there_is_room(client, broker):
    queue = "bounded-for-the-client"
    configure(broker, queue, maxSize=1)
    push_id_objects(broker, queue, "a")
    leased = broker.pop(queue)

    async def send():
        return await client.queue(queue).push([{"data": 1}])

    pushing = asyncio.create_task(send())
    assert not (await asyncio.wait([pushing], timeout=0.3))[0]
    broker.ack_all(leased)
    assert [result["status"] for result in await pushing] == ["queued"]


def test_a_large_queue_is_counted_and_searched_to_its_last_partition(make_broker):
    """One step of indexing covers 8,192 partitions."""
    broker = make_broker().start()
    broker.push([{"queue": "q", "partition": str(number), "payload": 1} for number in range(9_000)])
    assert broker.post("/api/v1/resources/queues/q/purge", {}).ok
    push_id_objects(broker, "q", "a")
    configure(broker, "q", maxSize=1)
    assert_full(try_push(broker, "b"))
    assert ids_of(broker.pop("q", consumerGroup="late", subscriptionMode="all", wait="false")) == ["a"]
    assert_full(try_push(broker, "b"))
    configure(broker, "q", maxSize=2)
    wait_until(lambda: try_push(broker, "b").ok)
    assert_full(try_push(broker, "c"))


def test_a_push_to_a_full_queue_fails_alone_among_pushes_that_arrive_together(broker):
    configure(broker, "full", maxSize=1)
    push_id_objects(broker, "full", "a")
    push_id_objects(broker, "q", "old")
    items = [{"queue": "q", "partition": f"p{n % 9}", "transactionId": f"id{n}", "payload": n} for n in range(24)]
    items[5] = {"queue": "full", "partition": "p", "payload": 5}
    items[11] = {"queue": "q", "partition": "p", "transactionId": "old", "payload": 11}
    items[20] = items[19]
    connections = [http.client.HTTPConnection("127.0.0.1", broker.port, timeout=60) for _ in items]
    for connection in connections:
        connection.request("GET", "/health")
        connection.getresponse().read()

    broker.process.send_signal(signal.SIGSTOP)  # so that one turn reads all the requests
    for connection, item in zip(connections, items):
        connection.request("POST", "/api/v1/push", json.dumps({"items": [item]}))
    broker.process.send_signal(signal.SIGCONT)
    bodies = [json.load(connection.getresponse()) for connection in connections]
    for connection in connections:
        connection.close()

    assert bodies.pop(5)["code"] == "queue_full"
    del items[5]
    assert [result["status"] for [result] in bodies].count("duplicate") == 2
    for item, [result] in zip(items, bodies):
        stored = broker.fetch_all("q", item["partition"])[result["offset"]]
        assert stored["transactionId"] == item["transactionId"]
    assert sum(len(broker.fetch_all("q", f"p{n}")) for n in range(9)) == 21
