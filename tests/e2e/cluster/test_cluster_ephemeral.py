"""Ephemeral queues across the nodes of a cluster."""

import concurrent.futures
import itertools
import socket
import threading

import pytest
import requests

from api_errors import status_and_code
from queue_ops import payloads_of
from waiting import wait_until

E = "/api/v1/ephemeral"
PARTITIONS = [f"p{n}" for n in range(24)]


def call(node, method: str, path: str, body=None, **params) -> requests.Response:
    """Thread-safe, unlike the node's own session."""
    with requests.Session() as session:
        session.trust_env = False
        return session.request(method, node.url(E + path), json=body, params=params, timeout=60)


def push_through(node, partition: str, *payloads, status: int = 201) -> None:
    response = call(
        node,
        "POST",
        "/push",
        {"queue": "q", "partition": partition, "messages": [{"payload": one} for one in payloads]},
    )
    assert response.status_code == status, response.text


def pop_through(node, partition: str | None, **params) -> list[dict]:
    response = call(node, "GET", "/pop", queue="q", partition=partition, **{"batch": 1000, **params})
    assert response.status_code == 200, response.text
    return response.json()["messages"]


def ack_through(node, messages: list[dict]) -> list[str]:
    response = call(node, "POST", "/ack", {"queue": "q", "acks": [{"id": one["id"]} for one in messages]})
    assert response.status_code == 200, response.text
    return [one["outcome"] for one in response.json()["results"]]


def held_by(node) -> list[str]:
    return [one["partition"] for one in call(node, "GET", "/queues/q/depth").json().get("partitions", [])]


def groups_on(node) -> list[str]:
    return [one["group"] for one in call(node, "GET", "/queues/q/depth").json().get("groups", [])]


def fill(cluster, *messages) -> dict:
    """Pushes to every partition, and returns the partitions of each node once all nodes own some."""
    for partition, node in zip(PARTITIONS, itertools.cycle(cluster)):
        push_through(node, partition, *messages)
    return wait_until(
        lambda: {node: held_by(node) for node in cluster},
        lambda held: all(held.values()) and sorted(itertools.chain(*held.values())) == sorted(PARTITIONS),
    )


def test_any_node_serves_any_partition(cluster):
    fill(cluster, 1, 2)
    messages = []
    for partition in PARTITIONS[:12]:
        messages += pop_through(cluster[2], partition)
    while more := pop_through(cluster[1], None):
        messages += more
    assert sorted((one["partition"], one["payload"]) for one in messages) == sorted(
        itertools.product(PARTITIONS, (1, 2))
    )
    assert set(ack_through(cluster[3], messages)) == {"acked"}


@pytest.mark.full
@pytest.mark.serial  # all responses must be sent before the long polls end
@pytest.mark.parametrize("groups, count, size", [(40, 8, 1_000_000), (150, 1, 900_000)])
def test_simultaneous_pops_without_leases_lose_nothing_on_the_way_from_the_owner(cluster, groups, count, size):
    """Together the responses exceed the send queue between the two nodes several times."""
    partition = fill(cluster, 0)[cluster[3]][0]
    ack_through(cluster[3], pop_through(cluster[3], partition))

    def received(group: int) -> int:
        return len(pop_through(cluster[1], partition, group=f"g{group}", autoAck="true", wait="true", timeout=50_000))

    with concurrent.futures.ThreadPoolExecutor(groups) as pool:
        counts = pool.map(received, range(groups))
        wait_until(lambda: sum(name.startswith("g") for name in groups_on(cluster[3])) == groups)
        push_through(cluster[3], partition, *["x" * size] * count)
        assert list(counts) == [count] * groups


def test_long_polls_on_two_nodes_are_woken_through_the_third(cluster):
    partition = fill(cluster, 0)[cluster[3]][0]
    ack_through(cluster[3], pop_through(cluster[3], partition))
    with concurrent.futures.ThreadPoolExecutor(2) as pool:
        waiting = [
            pool.submit(pop_through, cluster[n], partition, group=f"g{n}", wait="true", timeout=30_000) for n in (1, 2)
        ]
        wait_until(lambda: {"g1", "g2"} <= set(groups_on(cluster[3])))
        push_through(cluster[3], partition, "hello")
        assert [payloads_of(one.result()) for one in waiting] == [["hello"], ["hello"]]


@pytest.mark.full
def test_waiting_consumers_get_each_message_once_and_the_rest_end_at_sigterm(cluster):
    partition = fill(cluster, 0)[cluster[3]][0]
    ack_through(cluster[3], pop_through(cluster[3], partition))
    with concurrent.futures.ThreadPoolExecutor(100) as pool:
        waiting = [
            pool.submit(
                pop_through, cluster[1], None, group="g", batch=1, wait="true", timeout=300_000, commitOnDelivery="true"
            )
            for _ in range(100)
        ]
        earlier = len(PARTITIONS) - 1
        wait_until(lambda: sum(one.done() for one in waiting) == earlier)
        for number in range(1, 61):
            push_through(cluster[2], partition, number)
        wait_until(lambda: sum(one.done() for one in waiting) == earlier + 60)
        assert cluster[1].terminate(timeout=20) == 0
        assert sorted(payload for one in waiting for payload in payloads_of(one.result())) == [0] * earlier + list(
            range(1, 61)
        )


def test_a_message_survives_a_consumer_that_disconnects(cluster):
    partition = fill(cluster, 0)[cluster[3]][0]
    ack_through(cluster[3], pop_through(cluster[3], partition))
    with socket.create_connection(("127.0.0.1", cluster[1].port)) as client:
        client.sendall(
            f"GET {E}/pop?queue=q&partition={partition}&group=g&wait=true HTTP/1.1\r\nHost: localhost\r\n\r\n".encode()
        )
        wait_until(lambda: "g" in groups_on(cluster[3]))
        # Until the node has seen the disconnect, it may send the message, which then waits for its lease to expire.
        client.shutdown(socket.SHUT_WR)
        client.settimeout(30)
        while client.recv(4096):
            pass
    push_through(cluster[2], partition, "hello")
    assert payloads_of(pop_through(cluster[2], partition, group="g", wait="true", timeout=10_000)) == ["hello"]


def test_configure_reset_and_delete_reach_every_node(cluster):
    held = fill(cluster, 0)
    assert call(cluster[1], "POST", "/configure", {"queue": "q", "options": {"maxLength": 1}}).status_code == 201
    for node in cluster:
        push_through(cluster[2], held[node][0], 1, status=429)
    assert call(cluster[2], "POST", "/reset", {"queue": "q"}).json()["dropped"] == len(PARTITIONS)
    assert call(cluster[3], "DELETE", "/queue/q").json() == {"queue": "q", "deleted": True, "declared": True}
    assert [call(node, "GET", "/queues").json()["count"] for node in cluster] == [0, 0, 0]


def test_sigterm_of_the_owner_hands_over_messages_and_positions(cluster):
    partition = fill(cluster, "a", "b", "c")[cluster[3]][0]
    acked, leased = pop_through(cluster[1], partition, batch=2)
    ack_through(cluster[1], [acked])
    assert cluster[3].terminate() == 0
    assert ack_through(cluster[1], [leased]) == ["stale"]
    assert [(one["payload"], one["attempts"]) for one in pop_through(cluster[2], partition)] == [("b", 2), ("c", 1)]


@pytest.mark.full
def test_restarts_under_load_lose_and_reorder_nothing(cluster):
    fill(cluster, 0)
    stop = threading.Event()

    def produce() -> int:  # noqa: RET503 (the loop is endless)
        for number in itertools.count(1):
            for partition in PARTITIONS:
                push_through(cluster[1], partition, number)
            if stop.wait(0.05):
                return number

    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        producer = pool.submit(produce)
        try:
            for node in (cluster[2], cluster[3]):
                assert node.terminate() == 0
                node.start()
                wait_until(lambda: held_by(node))
        finally:
            stop.set()
        last = producer.result()
    for partition in PARTITIONS:
        assert payloads_of(pop_through(cluster[2], partition, batch=10_000)) == list(range(last + 1)), partition


def test_a_crash_loses_only_that_nodes_messages_and_no_leader_is_needed(cluster):
    held = fill(cluster, "before")
    cluster[2].kill9()
    cluster[3].kill9()
    lost = held[cluster[3]][0]
    assert (
        wait_until(
            lambda: call(cluster[1], "GET", "/pop", queue="q", partition=lost), lambda response: response.ok
        ).json()["messages"]
        == []
    )
    push_through(cluster[1], lost, "after")
    assert payloads_of(pop_through(cluster[1], lost)) == ["after"]
    assert payloads_of(pop_through(cluster[1], held[cluster[1]][0])) == ["before"]


def test_a_pop_without_leases_fails_if_its_owner_does_not_respond(cluster):
    partition = fill(cluster, "before")[cluster[3]][0]
    cluster[3].pause()
    response = call(
        cluster[1], "GET", "/pop", queue="q", partition=partition, autoAck="true", wait="true", timeout=20_000
    )
    cluster[3].resume()
    assert status_and_code(response) == (503, "ephemeral_forward_failed")


@pytest.mark.full
def test_the_sides_of_a_network_partition_are_merged(make_cluster):
    cluster = make_cluster(proxied=True, QUEEN_EPHEMERAL_MEMBER_TTL_MS="1500").start()
    partition = fill(cluster, "before")[cluster[3]][0]
    cluster.isolate(cluster[3])
    wait_until(lambda: call(cluster[1], "GET", "/pop", queue="q", partition=partition, group="probe").ok)
    push_through(cluster[1], partition, "during")
    cluster.heal(drop=True)
    wait_until(lambda: partition not in held_by(cluster[1]) + held_by(cluster[2]))
    seen = []
    wait_until(
        lambda: (
            seen.extend(payloads_of(pop_through(cluster[3], partition))) or sorted(set(seen)) == ["before", "during"]
        )
    )
