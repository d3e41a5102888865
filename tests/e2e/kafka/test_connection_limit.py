"""A node with 1,024 descriptors shares the connections of each port, and no request makes a long line in its log."""

import contextlib
import http.client
import re
import select
import socket

import pytest
from confluent_kafka import TopicPartition

from certificates import Authority
from hostile import delete_groups_with_long_names, kafka_connections, kafka_port, silent_connections, try_kafka_login
from kafka_support import bootstrap_of, kafka_env
from proxy import start_proxy
from test_kafka_frames import Connection, frame
from test_kafka_login import ONE, logged_in, new_tenant
from tokens import HMAC_SETTINGS, token
from waiting import wait_until

API_VERSIONS = frame(18, 0)


@pytest.fixture
def broker(make_broker):
    broker = make_broker(**kafka_env())
    broker.descriptors = 1024
    return broker


@pytest.fixture
def proxy(broker):
    return start_proxy(broker, QUEEN_PROXY_ENFORCE="true")


def shed(broker, listener: str, reason: str) -> float:
    pattern = rf'queen_connections_shed_total{{listener="{listener}",reason="{reason}"}} (\S+)'
    return float(re.search(pattern, broker.get("/metrics/prometheus").text)[1])


def send(stack: contextlib.ExitStack, port: int, path: str, headers=()) -> http.client.HTTPConnection:
    """Sends a GET on a new connection."""
    connection = stack.enter_context(contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=60)))
    connection.request("GET", path, headers=dict(headers))
    return connection


def test_silent_connections_make_room_and_displace_no_handshake(proxy):
    (tenant, kafka), broker = new_tenant(proxy, "acme"), proxy.broker
    with kafka_connections(tenant, 1) as [before], Connection(bootstrap_of(broker)) as slow:
        assert slow.call(API_VERSIONS)
        with silent_connections(kafka_port(tenant)) as sockets:
            assert kafka.produce("orders", ONE) == [0]
            assert sockets[0].recv(1) == b""
            assert try_kafka_login(slow, tenant)
            assert before.call(API_VERSIONS)
    for listener, client in [("proxy", tenant), ("http", broker)]:
        with silent_connections(client.port, 300):
            client.session.close()
            assert client.get("/health").status_code == 200
        assert shed(broker, listener, "dropped") > 0
    assert broker.log().count("connection_dropped") < 20 < shed(broker, "kafka", "dropped")


@pytest.mark.full
def test_a_client_logs_in_over_tls_among_connections_that_sent_one_byte(broker, work):
    broker.settings.update(HMAC_SETTINGS)
    broker.with_tls(Authority(work / "ca").issue()).start()
    with silent_connections(int(broker.settings["QUEEN_KAFKA_PORT"])) as sockets:
        for one in sockets:
            with contextlib.suppress(ConnectionError):
                one.send(b"\x16")
        assert logged_in(broker, token(role="admin")).produce("orders", ONE) == [0]


@pytest.mark.parametrize("greedy", [1, 3])
def test_tenants_that_fill_the_kafka_port_leave_a_share_to_another(proxy, greedy):
    with contextlib.ExitStack() as stack:
        for number in range(greedy):
            stack.enter_context(kafka_connections(new_tenant(proxy, f"greedy{number}")[0]))
        other, kafka = new_tenant(proxy, "other")
        assert kafka.produce("orders", ONE) == [0]
        connections = stack.enter_context(kafka_connections(other, 60))
        assert len(connections) == 60
        assert all(connection.call(API_VERSIONS) for connection in connections)
    assert shed(proxy.broker, "kafka", "refused") > 0
    assert shed(proxy.broker, "kafka", "evicted") > 0
    assert re.search(r"connection_refused tenant=\S+ .*has its share", proxy.broker.log())


def test_long_polls_that_fill_the_proxys_port_end_for_another_tenant(proxy):
    (greedy, _), (other, _) = new_tenant(proxy, "greedy", max_parked_pops=None), new_tenant(proxy, "other")
    for session in (proxy.session, greedy.session):
        session.close()
    with contextlib.ExitStack() as stack:
        polls = [
            send(stack, proxy.port, "/api/v1/pop/queue/q?wait=true&timeout=60000", greedy.session.headers)
            for _ in range(210)
        ]
        proxy.broker.wait_parked("q", 210)  # seven eighths of 240
        refused = send(stack, proxy.port, "/api/v1/resources/queues", greedy.session.headers).getresponse()
        assert refused.status == 429
        assert refused.headers["Retry-After"] == "2"
        assert b"use fewer connections" in refused.read()

        for _ in range(50):  # more than are kept free
            assert (
                send(stack, proxy.port, "/api/v1/resources/queues", other.session.headers).getresponse().status == 200
            )
        assert send(stack, proxy.port, "/healthz").getresponse().status == 200
        proxy.broker.wait_parked("q", 160)
        ended = wait_until(
            lambda: [poll for poll in polls if select.select([poll.sock], [], [], 0)[0]], lambda found: len(found) == 50
        )
        assert {(response.status, response.will_close) for response in (poll.getresponse() for poll in ended)} == {
            (204, True)
        }


def test_without_authentication_every_client_keeps_its_connection(broker):
    broker.start().session.close()
    with contextlib.ExitStack() as stack:
        connections = [send(stack, broker.port, "/health") for _ in range(320)]
        assert all(connection.getresponse().read() for connection in connections)
        waiting = send(stack, broker.port, "/health")
        assert not select.select([waiting.sock], [], [], 2.5)[0]  # longer than a handshake may take
        for connection in connections:
            connection.request("GET", "/health")
            assert connection.getresponse().read()
        connections[0].sock.shutdown(socket.SHUT_RDWR)
        assert waiting.getresponse().status == 200


def test_long_names_neither_fill_the_log_nor_hide_a_deletion(proxy):
    tenant, kafka = new_tenant(proxy, "acme")
    topic = kafka.topic()
    with kafka.consumer({"group.id": "250-billing"}) as consumer:
        consumer.commit(offsets=[TopicPartition(topic, 0, 0)], asynchronous=False)
    assert delete_groups_with_long_names(tenant, hidden="250-billing")
    lines = [line for line in proxy.broker.log().splitlines() if "api=DeleteGroups" in line]
    assert max(map(len, lines)) < 200_000
    assert [line.split()[-1] for line in lines if "kafka_change" in line] == ["resource=250-billing"]
