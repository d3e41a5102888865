"""A request that waits ends when its token expires, and takes no later message."""

import contextlib
import http.client
import json
import struct

import pytest

from kafka_support import bootstrap_of, kafka_env
from login import PASSWORD, SESSION_SECRET, log_in
from proxy import start_proxy
from test_kafka_frames import Connection, frame, sized
from test_kafka_login import logged_in
from tokens import HMAC_SETTINGS, bearer, token

WAIT_MS = 30_000
POP = f"/api/v1/pop/queue/q?wait=true&autoAck=true&timeout={WAIT_MS}"
FETCH = {"entries": [{"queue": "q", "partition": "Default", "offset": 0}], "minBytes": 1, "maxWaitMs": WAIT_MS}


@pytest.fixture
def broker(make_broker, clock):
    broker = make_broker(**kafka_env(**HMAC_SETTINGS))
    broker.credential = token(role="admin")
    broker.reset_session()
    broker.start().post("/api/v1/configure", {"queue": "q", "options": {}})
    return broker


def token_for_a_minute(clock) -> str:
    return token(role="read-write", exp=clock.now() + 60)


@contextlib.contextmanager
def waiting(server, headers: dict[str, str], path: str, body=None):
    """Sends a request, and yields its connection after a round trip on another."""
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", server.port, timeout=60)) as connection:
        connection.request("POST" if body else "GET", path, body and json.dumps(body), headers)
        assert server.get("/api/v1/resources/queues").ok
        yield connection


@pytest.mark.parametrize(
    "path, body",
    [(POP, None), ("/api/v1/fetch", FETCH), (f"/api/v1/ephemeral/pop?queue=q&wait=true&timeout={WAIT_MS}", None)],
    ids=["pop", "fetch", "ephemeral"],
)
def test_a_long_poll_ends_with_401(broker, clock, path, body):
    with waiting(broker, bearer(token_for_a_minute(clock)), path, body) as poll:
        clock.advance(91)  # the lifetime, and JWT_CLOCK_SKEW
        assert poll.getresponse().status == 401


def test_a_long_poll_is_served_within_the_clock_skew(broker, clock):
    with waiting(broker, bearer(token_for_a_minute(clock)), POP) as poll:
        clock.advance(89)
        broker.push([{"queue": "q", "payload": 1}])
        assert poll.getresponse().status == 200


def test_a_long_poll_ends_with_its_session_on_the_proxy(make_broker, clock):
    proxy = start_proxy(make_broker(), QUEEN_PROXY_JWT_SECRET=SESSION_SECRET, QUEEN_PROXY_JWT_TTL_S="60")
    tenant = proxy.provision("acme", password=PASSWORD)
    session = log_in(tenant).session.headers
    with waiting(tenant, {"Host": session["Host"], "Cookie": session["Cookie"]}, POP) as poll:
        proxy.broker.wait_parked("q")
        clock.advance(61)
        assert poll.getresponse().status == 401


def test_a_kafka_fetch_ends_with_its_connection(broker, clock):
    admin = logged_in(broker, broker.credential)
    topic = admin.topic()
    partition = struct.pack(">iiqi", 1, 0, 0, 1 << 20)
    fetch = frame(1, 4, struct.pack(">iiiibi", -1, WAIT_MS, 1, 1 << 20, 0, 1) + sized(topic.encode(), 2) + partition)

    with Connection(bootstrap_of(broker)) as connection:
        assert connection.call(frame(17, 1, sized(b"PLAIN", 2)))
        assert connection.call(frame(36, 0, sized(f"\0\0{token_for_a_minute(clock)}".encode())))
        connection.socket.sendall(fetch)
        admin.topic()  # a round trip on the same port
        clock.advance(91)
        assert connection.call() is None
