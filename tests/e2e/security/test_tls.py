"""HTTPS on the broker's port."""

import http.client
import os
import ssl

import pytest
import requests
from cryptography import x509

from certificates import Authority
from waiting import wait_until


@pytest.fixture
def authority(work):
    return Authority(work / "ca")


def connect(broker, context: ssl.SSLContext) -> http.client.HTTPSConnection:
    """A connection that fails instead of reconnecting."""
    connection = http.client.HTTPSConnection("127.0.0.1", broker.port, context=context, timeout=60)
    connection.connect()
    connection.auto_open = 0
    return connection


def health(connection: http.client.HTTPSConnection) -> int:
    connection.request("GET", "/health")
    response = connection.getresponse()
    response.read()
    return response.status


def served_serial(broker, authority: Authority) -> int:
    with connect(broker, authority.client_context()).sock as client:
        return x509.load_der_x509_certificate(client.getpeercert(binary_form=True)).serial_number


def test_messages_and_long_polls_work_over_tls(make_broker, authority):
    broker = make_broker().with_tls(authority.issue()).start()
    payload = {"text": os.urandom(1 << 20).hex()}
    broker.push([{"queue": "orders", "payload": payload}])
    assert broker.pop("orders")["messages"][0]["data"] == payload

    poll = connect(broker, authority.client_context())
    poll.request("GET", "/api/v1/pop/queue/orders?wait=true&timeout=60000")
    broker.wait_parked("orders")
    poll.close()
    broker.wait_parked("orders", 0)
    assert broker.terminate() == 0


@pytest.mark.filterwarnings("ignore:ssl.TLSVersion.TLSv1_1 is deprecated")
def test_only_tls_1_2_and_later_is_served(make_broker, authority):
    broker = make_broker().with_tls(authority.issue()).start()
    context = authority.client_context()
    for version in (ssl.TLSVersion.TLSv1_3, ssl.TLSVersion.TLSv1_2):
        context.maximum_version = version
        assert health(connect(broker, context)) == 200

    context.set_ciphers("ALL:@SECLEVEL=0")
    context.minimum_version = context.maximum_version = ssl.TLSVersion.TLSv1_1
    with pytest.raises(ssl.SSLError, match="ALERT_PROTOCOL_VERSION"):
        connect(broker, context)

    plain = requests.get(f"http://127.0.0.1:{broker.port}/health", timeout=60)
    assert plain.status_code == 400
    assert plain.text == "plain HTTP was sent to an HTTPS port; use https://\n"


def test_certificates_rotate_under_a_live_connection(make_broker, authority, work):
    """The files are replaced as in a Kubernetes secret, by renaming a symlink to their directory."""

    def mount(pair) -> None:
        (work / "next").symlink_to(pair.cert.parent)
        (work / "next").replace(work / "secret")

    first, torn, second = authority.issue("first"), authority.issue("torn"), authority.issue("second")
    torn.cert.write_bytes(torn.cert.read_bytes()[:300])
    mount(first)
    broker = make_broker().with_tls(first)
    broker.start(QUEEN_TLS_CERT=str(work / "secret/tls.crt"), QUEEN_TLS_KEY=str(work / "secret/tls.key"))
    live = connect(broker, authority.client_context())

    mount(torn)
    wait_until(
        broker.log, lambda log: "tls_certificate_not_reloaded" in log and f"cannot use {work}/secret/tls.crt" in log
    )
    assert served_serial(broker, authority) == first.serial

    mount(second)
    wait_until(lambda: served_serial(broker, authority) == second.serial, interval=0.1)
    assert health(live) == 200


def test_a_key_of_another_certificate_stops_the_startup(make_broker, authority):
    key = authority.issue("other").key
    broker = make_broker().with_tls(authority.issue()).spawn(QUEEN_TLS_KEY=str(key))
    assert broker.wait_exit() != 0
    assert f"cannot use {key}" in broker.log()


def test_bad_credentials_are_rejected_before_the_body_is_sent(make_broker, authority):
    broker = (
        make_broker(JWT_ENABLED="true", JWT_ALGORITHM="HS256", JWT_SECRET="s" * 32).with_tls(authority.issue()).start()
    )
    head = (
        "POST /api/v1/push HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer forged\r\nContent-Length: 50000000\r\n"
    )
    for expect in ("", "Expect: 100-continue\r\n"):
        with connect(broker, authority.client_context()).sock as client:
            client.sendall(f"{head}{expect}\r\n".encode())
            assert client.recv(4096).startswith(b"HTTP/1.1 401 ")

    # This client reads nothing until it has sent everything.
    assert broker.post("/api/v1/push", b" " * (32 << 20)).status_code == 401
