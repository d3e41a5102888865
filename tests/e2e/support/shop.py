"""The queues and state of a small shop, for the dashboard's tests and screenshots."""

import base64
import itertools

from harness import Broker

ERRORS = [
    "card declined for order {n}",
    "card declined for order {n}",
    "gateway timed out after {n} ms",
    "card declined for order {n}",
    "unknown currency XTS",
]
numbers = itertools.count(1000)


def push_orders(broker: Broker, queue: str, count: int, partitions: int = 8) -> None:
    broker.push(
        [
            {
                "queue": queue,
                "partition": f"customer-{n % partitions}",
                "payload": {
                    "order": n,
                    "total": n % 190 + 9.5,
                    "currency": "EUR",
                    "items": [{"sku": f"A-{n % 97}", "quantity": 1}],
                },
            }
            for n in itertools.islice(numbers, count)
        ]
    )


def consume(broker: Broker, queue: str, group: str, count: int) -> None:
    if popped := broker.pop(queue, consumerGroup=group, subscriptionMode="all", batch=count, partitions=64):
        broker.ack_all(popped, group)


def fail(broker: Broker, queue: str, group: str, error: str, status: str = "failed") -> None:
    [message] = broker.pop(queue, consumerGroup=group, subscriptionMode="all", batch=1)["messages"]
    ack = {name: message[name] for name in ("transactionId", "partitionId", "leaseId")}
    assert broker.post("/api/v1/ack", {**ack, "consumerGroup": group, "status": status, "error": error}).ok


def dead_letter(broker: Broker, queue: str, group: str, error: str) -> None:
    fail(broker, queue, group, error, "dlq")


def write_key(broker: Broker, namespace: str, key: str, value_json: str) -> None:
    body = f'{{"value":{value_json},"ttlSeconds":86400}}'
    assert broker.session.put(broker.url(f"/api/v1/kv/{namespace}/{key}"), data=body.encode(), timeout=60).ok


def schedule(broker: Broker, queue: str, key: str) -> None:
    timer = {
        "op": "schedule",
        "queue": queue,
        "timerKey": key,
        "txn": key,
        "delayMs": 3_600_000,
        "payload": base64.b64encode(b"{}").decode(),
    }
    assert broker.post("/api/v1/timers", [timer]).ok


def lock(broker: Broker, name: str, owner: str) -> None:
    assert broker.post("/api/v1/locks", [{"op": "acquire", "name": name, "owner": owner, "ttlSeconds": 3600}]).ok


def populate(broker: Broker) -> None:
    push_orders(broker, "orders", 40)
    consume(broker, "orders", "fulfilment", 40)
    push_orders(broker, "payments", 12)
    for error in ERRORS:
        dead_letter(broker, "payments", "billing", error.format(n=next(numbers)))
    for n in range(3):
        write_key(broker, "carts", f"customer-{n}", f'{{"items":{n + 1},"total":{19 * n + 23}.00}}')
        schedule(broker, "orders", f"remind-customer-{n}")
    lock(broker, "nightly-export", "worker-3")
