"""Requests that a web page could make through its visitor's browser. src/net/auth/tests has the full table of cases."""

import json

import pytest

from api_errors import status_and_code
from harness import Broker

CHROME = {
    "User-Agent": (
        "Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/130.0.0.0 Safari/537.36"
    )
}
NODE = {"User-Agent": "node", "Sec-Fetch-Mode": "cors", "Accept-Language": "*"}
APP = "https://app.example"


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    broker = Broker(tmp_path_factory.mktemp("browser") / "data", QUEEN_ALLOWED_ORIGINS=APP)
    try:
        yield broker.start()
    finally:
        broker.close()


def call(broker, method: str, path: str, headers: dict[str, str], body=None):
    return broker.session.request(method, broker.url(path), headers=headers, data=body and json.dumps(body), timeout=60)


@pytest.mark.parametrize("origin", ["https://other.example", "null"])
def test_another_site_cannot_configure_a_queue(server, origin):
    server.push([{"queue": "orders", "payload": 1}])
    body = {"queue": "orders", "options": {"retentionEnabled": True, "retentionSeconds": 1}}
    response = call(server, "POST", "/api/v1/configure", {"Origin": origin, "Content-Type": "text/plain"}, body)
    assert status_and_code(response) == (403, "cross_site_request")
    assert "QUEEN_ALLOWED_ORIGINS" in response.json()["error"]
    assert "Access-Control-Allow-Origin" not in response.headers
    assert (
        server.post("/api/v1/configure", {"queue": "orders", "options": {}}).json()["options"]["retentionSeconds"] == 0
    )


def test_an_image_cannot_pop(server):
    server.push([{"queue": "images", "payload": 1}])
    for source in ({"Sec-Fetch-Site": "cross-site"}, {"Referer": "http://other.example/"}, {}):
        response = call(server, "GET", "/api/v1/pop/queue/images?autoAck=true", {**CHROME, **source})
        assert status_and_code(response) == (403, "cross_site_request")
    assert len(server.pop("images")["messages"]) == 1


def test_a_link_from_another_site_opens_a_page(server):
    link = {**CHROME, "Sec-Fetch-Site": "cross-site", "Sec-Fetch-Mode": "navigate", "Sec-Fetch-Dest": "document"}
    assert call(server, "GET", "/health", link).status_code == 200


def test_an_allowed_origin_can_call_the_api(server):
    asks = {"Origin": APP, "Access-Control-Request-Method": "POST", "Access-Control-Request-Headers": "content-type"}
    preflight = call(server, "OPTIONS", "/api/v1/push", asks)
    assert preflight.status_code == 204
    assert preflight.headers["Access-Control-Allow-Origin"] == APP
    assert preflight.headers["Access-Control-Allow-Headers"] == "content-type"
    body = {"items": [{"queue": "app", "payload": 1}]}
    push = call(server, "POST", "/api/v1/push", {"Origin": APP, "Sec-Fetch-Site": "cross-site"}, body)
    assert push.status_code == 201
    assert push.headers["Access-Control-Allow-Origin"] == APP


@pytest.mark.parametrize("client", [CHROME, NODE, {}], ids=["browser", "node", "other"])
def test_on_loopback_a_rebound_name_is_refused_whatever_the_user_agent(server, client):
    response = call(server, "GET", "/api/v1/resources/queues", {**client, "Host": f"rebound.example:{server.port}"})
    assert status_and_code(response) == (403, "host_not_allowed")


def test_beyond_loopback_a_rebound_name_is_refused_for_browsers_only(make_broker):
    server = make_broker(QUEEN_BIND_ADDR="0.0.0.0").start()
    host = {"Host": f"rebound.example:{server.port}"}
    assert status_and_code(call(server, "GET", "/api/v1/resources/queues", {**CHROME, **host})) == (
        403,
        "host_not_allowed",
    )
    for client in ({}, NODE):
        response = call(server, "GET", "/api/v1/resources/queues", {**client, **host})
        assert response.status_code == 200
        assert response.headers["Cache-Control"] == "no-store"
        assert response.headers["X-Content-Type-Options"] == "nosniff"


def test_allowed_hosts_apply_to_every_client(make_broker):
    broker = make_broker(QUEEN_ALLOWED_HOSTS="queen.example").start()
    assert call(broker, "GET", "/api/v1/resources/queues", {**CHROME, "Host": "queen.example"}).status_code == 200
    assert status_and_code(call(broker, "GET", "/api/v1/resources/queues", {"Host": "rebound.example"})) == (
        403,
        "host_not_allowed",
    )
