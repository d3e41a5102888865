"""Where a node listens, and what it shows to strangers. src/programs/app/tests/exposure_test.cc has the
full table of settings."""

import subprocess

import pytest

from ctl_runner import Ctl
from harness import BINARY
from kafka_support import kafka_env
from ports import free_port, is_listening
from tokens import HMAC_SETTINGS, SECRET, KeyServer, bearer, token
from waiting import wait_until

CLUSTER = {
    "QUEEN_RAFT_REPLICATOR": "raft",
    "QUEEN_RAFT_PEERS": "1=10.0.0.1:7400/10.0.0.1:6632",
    "QUEEN_BIND_ADDR": "10.0.0.1",
}
PROXY_BESIDE_THE_BROKER = {"QUEEN_PROXY_EMBEDDED": "true", "QUEEN_PROXY_PORT": "6711", "QUEEN_BIND_ADDR": "0.0.0.0"}


def check_config(**settings: str) -> subprocess.CompletedProcess:
    return subprocess.run([BINARY, "--check-config"], env=settings, capture_output=True, text=True, timeout=60)


def test_every_port_binds_only_its_own_address_by_default(make_broker):
    peer_port = free_port()
    broker = make_broker(**kafka_env(), QUEEN_RAFT_REPLICATOR="raft")
    environment = broker.environment({"QUEEN_RAFT_PEERS": f"1=127.0.0.1:{peer_port}/127.0.0.1:{broker.port}"})
    del environment["QUEEN_BIND_ADDR"]
    broker.environment = lambda extra: environment
    broker.start()

    for port in (broker.port, int(broker.settings["QUEEN_KAFKA_PORT"]), peer_port):
        assert is_listening(port, "127.0.0.1")
        assert not is_listening(port, "127.0.0.2")  # a listener on 0.0.0.0 would
    assert "no_authentication" not in broker.log()


def test_a_peer_address_of_another_machine_stops_the_start_with_the_remedy(make_broker):
    broker = make_broker(QUEEN_RAFT_REPLICATOR="raft", QUEEN_RAFT_PEERS="1=203.0.113.7:7400/203.0.113.7:6632")
    assert broker.spawn().wait_exit(20) == 1
    assert "set it to 0.0.0.0:7400" in broker.log()


def test_the_log_the_advice_and_doctor_warn_of_an_open_port(make_broker):
    broker = make_broker(QUEEN_BIND_ADDR="0.0.0.0").start()
    assert "no_authentication" in broker.log()

    [advice] = broker.get("/api/v1/raft/advice").json()["advice"]
    assert "the HTTP port listens on 0.0.0.0 without authentication" in advice["title"]
    assert "JWT_ENABLED" in advice["remedy"]

    results = {finding["check"]: finding["result"] for finding in Ctl(broker.url("")).json("doctor")}
    assert results["authentication"] == "warning"


@pytest.mark.parametrize(
    "settings, remedy",
    [
        ({**HMAC_SETTINGS, **CLUSTER}, "set it, or QUEEN_RAFT_TLS_CERT"),
        ({"JWT_SECRET": SECRET}, "set JWT_ENABLED=true"),
        ({"QUEEN_ACCESS_DEFAULT": "nothing"}, "set JWT_ENABLED=true"),
        ({"JWT_ENABLED": "true", "JWT_SECRET": "x"}, "use at least 32"),
        (PROXY_BESIDE_THE_BROKER, "anyone bypasses the proxy"),
        ({"JWT_ENABLED": "true", "JWT_ALGORITHM": "auto", "JWT_JWKS_URL": "http://keys.example/"}, "use https"),
    ],
    ids=["peer port", "secret", "access default", "short secret", "proxy", "keys over plain HTTP"],
)
def test_a_way_around_protection_stops_the_start_unless_it_is_allowed(settings, remedy):
    refused = check_config(**settings)
    assert refused.returncode == 1
    assert remedy in refused.stderr

    allowed = check_config(**settings, QUEEN_ALLOW_UNSAFE_SETTINGS="true")
    assert allowed.returncode == 0
    assert remedy in allowed.stderr


def test_an_explicitly_open_node_only_warns():
    done = check_config(JWT_ENABLED="false", JWT_SECRET=SECRET, QUEEN_ACCESS_DEFAULT="nothing")
    assert done.returncode == 0
    assert done.stderr.count("JWT_ENABLED is off") == 2


def node_with_a_named_series(make_broker, **settings: str):
    broker = make_broker(**HMAC_SETTINGS, METRICS_FLUSH_MS="1000", **settings).start()
    broker.session.headers.update(bearer(token(role="admin")))
    broker.push([{"queue": "salaries", "payload": 1}])
    wait_until(lambda: 'queue="salaries"' in broker.get("/metrics/prometheus").text, interval=0.1)
    broker.reset_session()
    return broker


def test_strangers_see_no_name_of_a_queue(make_broker):
    broker = node_with_a_named_series(make_broker)
    assert broker.get("/metrics/prometheus").status_code == 401
    for path in ("/health", "/metrics"):
        response = broker.get(path)
        assert response.status_code == 200
        assert "salaries" not in response.text


def test_a_setting_makes_the_metrics_public(make_broker):
    broker = node_with_a_named_series(make_broker, JWT_SKIP_PATHS="/metrics/prometheus")
    assert 'queue="salaries"' in broker.get("/metrics/prometheus").text


SIGNED_JWKS = {
    "JWT_ENABLED": "true",
    "JWT_ALGORITHM": "RS256",
    "JWT_JWKS_URL": "https://keys.invalid/keys?signature=private",
}


def test_the_query_of_a_url_is_not_logged(make_broker):
    with KeyServer() as keys:
        broker = make_broker(**SIGNED_JWKS | {"JWT_JWKS_URL": keys.url + "?signature=private"}).start()
    assert keys.url + "?<masked>" in broker.log()
    assert "private" not in broker.log()


@pytest.mark.parametrize(
    "settings", [SIGNED_JWKS, {"QUEEN_ALLOWED_ORIGINS": "https://me:private@app.example"}], ids=["valid", "invalid"]
)
def test_check_config_prints_no_credential_of_a_url(settings):
    done = check_config(**settings)
    assert "<masked>" in done.stdout + done.stderr
    assert "private" not in done.stdout + done.stderr
