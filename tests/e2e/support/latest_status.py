"""The state of a queue's latest table."""

import datetime

from waiting import DEADLINE_SECONDS, wait_until


def latest_path(queue: str) -> str:
    return f"/api/v1/lake/queues/{queue}/latest"


def turn_on_latest(node, queue: str, key: str | list[str]) -> None:
    response = node.session.put(node.url(latest_path(queue)), json={"key": key}, timeout=60)
    assert response.ok, response.text


def latest_of(node, queue: str) -> dict:
    """It is empty if the queue has no latest table."""
    queues = node.get("/api/v1/lake").json()["queues"]
    return next((one.get("latest") or {} for one in queues if one["name"] == queue), {})


def wait_latest(node, queue: str, **wanted) -> dict:
    __tracebackhide__ = True
    return wait_until(
        lambda: latest_of(node, queue), lambda latest: wanted.items() <= latest.items(), explain=node.log_tail
    )


def wait_latest_complete(node, queue: str, seconds: float = DEADLINE_SECONDS) -> dict:
    """Waits until the published table has all messages that were pushed before this call."""
    __tracebackhide__ = True
    now = datetime.datetime.now(datetime.UTC)

    def is_complete(latest: dict) -> bool:
        through = latest.get("completeThrough")
        return through is not None and datetime.datetime.fromisoformat(through) > now

    return wait_until(lambda: latest_of(node, queue), is_complete, seconds=seconds, explain=node.log_tail)
