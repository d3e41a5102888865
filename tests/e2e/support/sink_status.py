"""Reads what a broker with one S3 sink reports about that sink."""


def sink_status(node) -> dict:
    """The sink's entry in /status."""
    return node.get("/status").json()["s3"]["sinks"][0]


def lake_queue_status(node) -> dict:
    """The entry in /api/v1/lake of the only queue that is mirrored."""
    return node.get("/api/v1/lake").json()["queues"][0]


def sink_state(node, key: str):
    """The value that the sink keeps under this key of its KV namespace, or None."""
    response = node.post("/api/v1/kv", {"operations": [{"op": "get", "ns": "queen-s3", "key": key}]})
    return response.json()["results"][0].get("value")
