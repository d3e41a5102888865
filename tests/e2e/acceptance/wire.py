"""Raw HTTP messaging calls shared by the acceptance tests."""


def configure(broker, queue: str, **options) -> None:
    response = broker.post("/api/v1/configure", {"queue": queue, "options": options})
    assert response.status_code == 200 and response.json()["configured"] is True, response.text


def push(broker, queue: str, *payloads, partition: str = "p", ids=None) -> list[dict]:
    """Sends one push. `ids` are the transaction ids; the broker generates them if omitted."""
    named = [{"transactionId": one} for one in ids] if ids else [{}] * len(payloads)
    return broker.push(
        [{"queue": queue, "partition": partition, "payload": payload, **name} for payload, name in zip(payloads, named)]
    )


def data_of(response: dict | None) -> list:
    return [message["data"] for message in response["messages"]] if response else []


def offsets_of(response: dict | None) -> list[int]:
    return [message["offset"] for message in response["messages"]] if response else []


def ack(broker, messages: list[dict], status="completed", group: str | None = None, **changes) -> list[dict]:
    """Acks all messages with one status. `changes` replaces fields of each item; None removes a field."""
    rows = []
    for message in messages:
        row = {
            "transactionId": message["transactionId"],
            "partitionId": message["partitionId"],
            "leaseId": message["leaseId"],
            "status": status,
            **changes,
        }
        rows.append({name: value for name, value in row.items() if value is not None})
    response = broker.post("/api/v1/ack/batch", {"acknowledgments": rows, "consumerGroup": group})
    assert response.status_code == 200, response.text
    results = response.json()
    assert [row["index"] for row in results] == list(range(len(rows)))
    return results


def acked(results: list[dict]) -> bool:
    return all(row["success"] is True and row["error"] is None for row in results)


def nothing_deliverable(broker, queue: str, **params) -> bool:
    return broker.pop(queue, batch=1000, partitions=64, **params) is None


def dead_letters(broker, queue: str, **params) -> list[dict]:
    response = broker.get("/api/v1/dlq", queue=queue, **params)
    assert response.status_code == 200, response.text
    body = response.json()
    assert body["total"] == len(body["messages"])
    return body["messages"]


def depth(broker, queue: str, group: str | None = None) -> dict:
    response = broker.get(f"/api/v1/resources/queues/{queue}/depth", **({"group": group} if group else {}))
    assert response.status_code == 200, response.text
    return response.json()


def next_offset(broker, queue: str, partition: str = "p", group: str = "__QUEUE_MODE__") -> int | None:
    """Returns the group's next offset, or None if it has completed nothing."""
    body = {"consumerGroup": group, "entries": [{"queue": queue, "partition": partition}]}
    response = broker.post("/api/v1/consumer-groups/positions", body)
    assert response.status_code == 200, response.text
    return response.json()["entries"][0]["offset"]


def bounds(broker, queue: str, partition: str = "p") -> tuple[int, int]:
    """First retained offset and next offset to be assigned."""
    response = broker.post("/api/v1/fetch", {"entries": [{"queue": queue, "partition": partition, "offset": 0}]})
    entry = response.json()["entries"][0]
    return entry["logStartOffset"], entry["highWatermark"]


def transaction(broker, *operations, **more) -> dict:
    response = broker.post("/api/v1/transaction", {"operations": list(operations), **more})
    assert response.status_code == 200, response.text
    return response.json()


def ack_operation(message: dict, status: str = "completed", group: str | None = None, **changes) -> dict:
    row = {
        "type": "ack",
        "transactionId": message["transactionId"],
        "partitionId": message["partitionId"],
        "leaseId": message["leaseId"],
        "status": status,
        "consumerGroup": group,
        **changes,
    }
    return {name: value for name, value in row.items() if value is not None}


def push_operation(queue: str, *payloads, partition: str = "p", ids=None) -> dict:
    named = [{"transactionId": one} for one in ids] if ids else [{}] * len(payloads)
    return {
        "type": "push",
        "items": [
            {"queue": queue, "partition": partition, "payload": payload, **name}
            for payload, name in zip(payloads, named)
        ],
    }


def seek(broker, group: str, queue: str, **body) -> dict:
    response = broker.post(f"/api/v1/consumer-groups/{group}/queues/{queue}/seek", body)
    assert response.status_code == 200, response.text
    return response.json()
