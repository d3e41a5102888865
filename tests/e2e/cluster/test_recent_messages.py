"""Pops get the same messages from memory as from the log."""

import contextlib
import socket

import pytest

import qlog_file
from eviction import metric
from waiting import wait_until


def claims(node) -> list[float]:
    return [metric(node, f'queen_consume_claims_total{{source="{source}"}}') for source in ("memory", "log")]


@contextlib.contextmanager
def waiting_pop(node):
    """A node keeps messages only while it serves pops."""
    with socket.create_connection(("127.0.0.1", node.port)) as client:
        client.sendall(b"GET /api/v1/pop/queue/idle?wait=true&timeout=60000 HTTP/1.1\r\nHost: localhost\r\n\r\n")
        wait_until(lambda: node.get("/api/v1/resources/queues/idle").status_code == 200)
        yield


def test_one_pop_reads_from_memory_and_from_the_log(make_broker):
    broker = make_broker().start()
    payloads = {"old": "a", "new": "b", "compressed": "c" * 2000}
    items = [{"queue": "q", "partition": name, "payload": payload} for name, payload in payloads.items()]
    broker.push(items[:1])
    with waiting_pop(broker):
        broker.push(items[1:])
        got = broker.pop("q", partitions=3)
    assert {message["partition"]: message["data"] for message in got["messages"]} == payloads
    assert claims(broker) == [2, 1]
    wait_until(lambda: metric(broker, "queen_recent_messages_bytes") == 0)


@pytest.mark.parametrize("budget, status", [("32", 200), ("0", 500)])
def test_a_message_in_memory_is_delivered_although_its_record_is_damaged(make_broker, budget, status):
    broker = make_broker(QUEEN_RECENT_MESSAGES_MB=budget).start()
    with waiting_pop(broker):
        broker.push([{"queue": "q", "payload": "intact"}])
        [place] = [
            (path, at) for path in broker.directory.rglob("*.qlog") if (at := path.read_bytes().find(b"intact")) >= 0
        ]
        qlog_file.flip(*place)
        response = broker.get("/api/v1/pop/queue/q")
    assert response.status_code == status
    assert ("intact" in response.text) == (status == 200)


def test_a_follower_serves_pops_from_memory(cluster):
    leader, follower, _ = cluster.roles()
    with waiting_pop(follower):
        leader.push([{"queue": "q", "payload": 1}])
        assert [message["data"] for message in follower.pop("q")["messages"]] == [1]
    assert claims(follower) == [1, 0]
