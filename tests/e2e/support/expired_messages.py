"""Makes dead letters whose messages retention has removed."""

from backups import COMPACTING, incompressible
from queue_ops import configure
from waiting import wait_until

SETTINGS = {
    **COMPACTING,
    "QUEEN_QLOG_SEAL_AGE_S": "1",
    "QUEEN_RAFT_QLOG_ZSTD_LEVEL": "0",
    "QUEEN_ENCRYPTION_KEY": "ab" * 32,
}
FAILED = (3, 4, 30)


def dead_letter_rows(node) -> list[tuple]:
    response = node.get("/api/v1/dlq", queue="q")
    assert response.status_code == 200, response.text
    return [
        (letter["transactionId"], letter["messageId"], letter["data"])
        for letter in reversed(response.json()["messages"])
    ]


def dead_letter_and_expire(node, **options) -> list[tuple]:
    """Returns the dead letters, once compaction has removed the other messages."""
    configure(node, "q", **{"dedupWindowSeconds": 1, **options})

    failed = []
    for number in range(40):
        node.push(
            [{"queue": "q", "transactionId": f"id-{number}.", "payload": [f"payload-{number}.", incompressible(3000)]}]
        )
        popped = node.pop("q")
        node.ack_all(popped, status="dlq" if number in FAILED else "completed")
        failed += [
            (message["transactionId"], message["id"], message["data"])
            for message in popped["messages"]
            if number in FAILED
        ]

    configure(node, "q", retentionEnabled=True, retentionSeconds=1)
    wait_until(
        lambda: [number for number in range(36) if node.files_with("qlog", f"id-{number}.")],
        lambda kept: kept == list(FAILED),
        interval=0.5,
    )
    return failed
