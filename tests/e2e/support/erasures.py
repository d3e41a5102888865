"""Puts a marker into every kind of data of an entity, and looks for it in files and objects."""

import base64
import json

from waiting import wait_until

ONE_OF_EACH = {"messages": 3, "deadLetters": 1, "timers": 1, "traces": 1, "streamState": 1}


def marker_of(partition: str) -> str:
    return f"SECRET-{partition[::-1]}"


def erasure_path(partition: str) -> str:
    return f"/api/v1/resources/queues/orders/partitions/{partition}/erasure"


def populate(broker, partition: str) -> None:
    """The values are too short to be compressed."""

    def call(path: str, body: dict):
        response = broker.post(path, body)
        assert response.ok, response.text
        assert '"success":false' not in response.text, response.text
        return response.json()

    marker = marker_of(partition)
    broker.push(
        [
            {"queue": "orders", "partition": partition, "transactionId": f"{marker}-{n}", "payload": {"name": marker}}
            for n in range(3)
        ]
    )

    for status in ("dlq", "failed"):
        [message] = broker.pop("orders", partition, batch=1)["messages"]
        ids = {name: message[name] for name in ("transactionId", "partitionId")}
        call("/api/v1/ack", {**ids, "leaseId": message["leaseId"], "status": status, "error": f"cannot parse {marker}"})

    call("/api/v1/traces", {**ids, "traceNames": [marker], "data": {"text": marker}})
    call(
        "/api/v1/timers",
        {
            "operations": [
                {
                    "op": "schedule",
                    "queue": "orders",
                    "partition": partition,
                    "timerKey": partition,
                    "txn": marker,
                    "delayMs": 3_600_000,
                    "payload": base64.b64encode(json.dumps(marker).encode()).decode(),
                }
            ]
        },
    )

    query = call("/streams/v1/queries", {"name": "s", "source_queue": "orders", "config_hash": "h"})["query_id"]
    call(
        "/streams/v1/cycle",
        {
            "query_id": query,
            "partition_id": ids["partitionId"],
            "state_ops": [{"type": "upsert", "key": "k", "value": marker}],
        },
    )


def erase(broker, partition: str) -> dict:
    response = broker.post(erasure_path(partition), {})
    assert response.ok, response.text
    return response.json()


def wait_erasure(broker, partition: str, reached=lambda erasure: erasure["state"] == "completed") -> dict:
    return wait_until(
        lambda: broker.get(erasure_path(partition)).json(),
        lambda found: "state" in found and reached(found),
        interval=0.1,
        explain=broker.log_tail,
    )


def files_of(broker, partition: str) -> list[str]:
    return broker.files_with(".", marker_of(partition))
