"""Builders and HTTP helpers for queues: configure, push, pop, ack, and the reads that show their effects.

`node` is anything with the calls of harness.Broker: a broker, a node of a cluster, or a tenant's client of the proxy.
"""

import base64


def configure(node, queue: str, **options) -> dict:
    """Creates the queue or changes these of its options, and returns the response."""
    response = node.post("/api/v1/configure", {"queue": queue, "options": options})
    assert response.status_code == 200, response.text
    body = response.json()
    assert body["configured"] is True, response.text
    return body


def b64(data: bytes | str) -> str:
    """The text of a field that holds bytes, such as `payloadBase64`."""
    return base64.b64encode(data.encode() if isinstance(data, str) else data).decode()


def item(queue: str = "q", partition: str = "p", payload=1, **more) -> dict:
    """An item of a push."""
    return {"queue": queue, "partition": partition, "payload": payload, **more}


def items_of(queue: str, payloads, partition: str | None, ids) -> list[dict]:
    """An item for each payload. The items name no partition if it is None, and no transaction id if `ids` is None."""
    place = {"queue": queue} if partition is None else {"queue": queue, "partition": partition}
    if ids is None:
        return [{**place, "payload": payload} for payload in payloads]
    return [{**place, "payload": payload, "transactionId": one} for payload, one in zip(payloads, ids, strict=True)]


def push(node, queue: str, *payloads, partition: str | None = "p", ids=None) -> list[dict]:
    """Sends the payloads in one push, and returns the result of each.

    `ids` are the transaction ids; the broker generates them if omitted. With `partition=None` the broker uses its
    default partition."""
    return node.push(items_of(queue, payloads, partition, ids))


def push_ids(node, queue: str, *ids: str, partition: str | None = "p") -> list[dict]:
    """Pushes a message for each transaction id, with that id as its payload."""
    return push(node, queue, *ids, partition=partition, ids=ids)


def push_id_objects(node, queue: str, *ids: str, partition: str | None = "p") -> list[dict]:
    """Pushes a message for each transaction id, with `{"id": ID}` as its payload."""
    return push(node, queue, *({"id": one} for one in ids), partition=partition, ids=ids)


def push_numbered(node, queue: str, count: int, *, partition: str = "p", first: int = 0) -> list[dict]:
    """Pushes `count` numbers from `first` on. The transaction id of the number 7 is "m7"."""
    numbers = range(first, first + count)
    return push(node, queue, *numbers, partition=partition, ids=[f"m{number}" for number in numbers])


def pop_as(node, queue: str, group: str = "g", *, partition: str | None = None, **params) -> dict | None:
    """Pops one message, or `batch` of them, for a consumer group. A new group starts at the oldest message."""
    return node.pop(queue, partition, **{"consumerGroup": group, "subscriptionMode": "all", "batch": 1, **params})


def ids_of(popped: dict | None) -> list[str]:
    """The transaction ids in the result of a pop, which is None if the pop found no message."""
    return [message["transactionId"] for message in popped["messages"]] if popped else []


def data_of(popped: dict | None) -> list:
    """The payloads in the result of a pop."""
    return [message["data"] for message in popped["messages"]] if popped else []


def offsets_of(popped: dict | None) -> list[int]:
    """The offsets in the result of a pop."""
    return [message["offset"] for message in popped["messages"]] if popped else []


def payloads_of(records: list[dict]) -> list:
    """The payloads of fetched records, or of the messages of an ephemeral queue."""
    return [record["payload"] for record in records]


def stored_payloads(node, queue: str, partition: str = "p") -> list:
    """The payloads of a whole partition. They are read by offset, so no consumer group moves."""
    return payloads_of(node.fetch_all(queue, partition))


def stored_ids(node, queue: str, partition: str = "p") -> list[str]:
    """The transaction ids of a whole partition. They are read by offset, so no consumer group moves."""
    return [record["transactionId"] for record in node.fetch_all(queue, partition)]


def queue_names(node) -> list[str]:
    """The queues that the caller can see, in the order of the list."""
    return [queue["name"] for queue in node.get("/api/v1/resources/queues").json()["queues"]]


def message_counts(node, queue: str = "q") -> dict:
    """The counts of the queue's messages by state, as the list of queues shows them."""
    queues = node.get("/api/v1/resources/queues").json()["queues"]
    return next(row["messages"] for row in queues if row["name"] == queue)


def ack(node, messages: list[dict], status="completed", group: str | None = None, **changes) -> list[dict]:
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
    response = node.post("/api/v1/ack/batch", {"acknowledgments": rows, "consumerGroup": group})
    assert response.status_code == 200, response.text
    results = response.json()
    assert [row["index"] for row in results] == list(range(len(rows)))
    return results


def acked(results: list[dict]) -> bool:
    """Whether every item of an ack succeeded."""
    return all(row["success"] is True and row["error"] is None for row in results)


def nothing_deliverable(node, queue: str, **params) -> bool:
    """Whether a pop finds no message. Messages that it does find are leased."""
    return node.pop(queue, batch=1000, partitions=64, **params) is None


def dead_letters(node, queue: str | None = None, **params) -> list[dict]:
    """All dead letters of the queue, or of every queue, newest first. They must fit in one page."""
    response = node.get("/api/v1/dlq", queue=queue, **params)
    assert response.status_code == 200, response.text
    body = response.json()
    assert body["total"] == len(body["messages"])
    return body["messages"]


def depth(node, queue: str, group: str | None = None) -> dict:
    """The counts of the queue's messages that the group has yet to complete."""
    response = node.get(f"/api/v1/resources/queues/{queue}/depth", **({"group": group} if group else {}))
    assert response.status_code == 200, response.text
    return response.json()


def next_offset(node, queue: str, partition: str = "p", group: str = "__QUEUE_MODE__") -> int | None:
    """Returns the group's next offset, or None if it has completed nothing."""
    body = {"consumerGroup": group, "entries": [{"queue": queue, "partition": partition}]}
    response = node.post("/api/v1/consumer-groups/positions", body)
    assert response.status_code == 200, response.text
    return response.json()["entries"][0]["offset"]


def bounds(node, queue: str, partition: str = "p") -> tuple[int, int]:
    """First retained offset and next offset to be assigned."""
    response = node.post("/api/v1/fetch", {"entries": [{"queue": queue, "partition": partition, "offset": 0}]})
    entry = response.json()["entries"][0]
    return entry["logStartOffset"], entry["highWatermark"]


def transaction(node, *operations, **more) -> dict:
    """Sends a transaction and returns the response, whose `success` says whether it was committed."""
    response = node.post("/api/v1/transaction", {"operations": list(operations), **more})
    assert response.status_code == 200, response.text
    return response.json()


def ack_operation(message: dict, status: str = "completed", group: str | None = None, **changes) -> dict:
    """An ack within a transaction. `changes` replaces fields; None removes a field."""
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
    """A push within a transaction, with the arguments of `push`."""
    return {"type": "push", "items": items_of(queue, payloads, partition, ids)}


def seek(node, group: str, queue: str, **body) -> dict:
    """Moves the group's cursors in every partition of the queue, and returns the response."""
    response = node.post(f"/api/v1/consumer-groups/{group}/queues/{queue}/seek", body)
    assert response.status_code == 200, response.text
    return response.json()
