"""Keys from a JWKS URL: rotation, outages and floods of unknown key ids."""

import concurrent.futures
import socket
import time

import jwt
import pytest
import requests

from certificates import Authority
from kafka_support import bootstrap_of, kafka_env
from schemas import call as call_kafka
from test_kafka_frames import Connection
from tokens import KeyServer, bearer, call, jwk, private_key, token, verdict
from waiting import wait_until


def signed_by(kid: str, algorithm: str = "EdDSA") -> str:
    return token(algorithm, kid, role="admin")


def test_the_first_token_of_a_new_key_works_and_a_removed_key_does_not(make_broker):
    with KeyServer(jwk("RS256", "one")) as keys:
        broker = make_broker(**keys.settings).start()
        wait_until(lambda: "jwks_loaded" in broker.log())
        assert verdict(broker, signed_by("one", "RS256")) == "ok"
        assert "JWT_JWKS_URL" not in broker.get("/health").text
        keys.publish(jwk("EdDSA", "two"))
        assert verdict(broker, signed_by("two")) == "ok"
        assert keys.fetches == 2
        assert verdict(broker, signed_by("one", "RS256")) == "Unknown key ID"


SASL_AUTHENTICATION_FAILED = 58


def kafka_login(broker, credential: str) -> int | None:
    """Returns the error code, or None if the node closes the connection, after which clients try again."""
    with Connection(bootstrap_of(broker)) as connection:
        call_kafka(connection, "SaslHandshake", 1, mechanism=b"PLAIN")
        response = call_kafka(connection, "SaslAuthenticate", 1, auth_bytes=f"\0any\0{credential}".encode())
    return response and response["error_code"]


def test_a_node_that_starts_without_its_keys_lets_clients_try_again(make_broker):
    with KeyServer(jwk("EdDSA", "one")) as keys:
        keys.status = 503
        broker = make_broker(**kafka_env(**keys.settings), JWT_JWKS_REFRESH_INTERVAL="1").start()
        assert kafka_login(broker, signed_by("one")) is None
        refused = call(broker, signed_by("one"))
        assert (refused.status_code, refused.json()["code"]) == (503, "unavailable")

        keys.status = 200
        assert wait_until(lambda: kafka_login(broker, signed_by("one")), lambda code: code is not None) == 0


def test_a_kafka_login_fails_only_for_a_key_that_a_later_fetch_lacks(make_broker):
    with KeyServer(jwk("EdDSA", "one")) as keys:
        broker = make_broker(**kafka_env(**keys.settings)).start()
        assert kafka_login(broker, signed_by("two")) == SASL_AUTHENTICATION_FAILED
        keys.publish(jwk("EdDSA", "two"))
        assert kafka_login(broker, signed_by("two")) in (None, 0)  # the next fetch may not be due yet


def test_the_first_token_of_a_new_key_works_without_a_key_id(make_broker):
    with KeyServer(jwk("EdDSA", "one")) as keys:
        broker = make_broker(**keys.settings).start()
        wait_until(lambda: "jwks_loaded" in broker.log())
        keys.publish(jwk("EdDSA", "two"))
        assert verdict(broker, jwt.encode({"role": "admin"}, private_key("EdDSA", "two"), "EdDSA")) == "ok"


def test_use_and_alg_restrict_a_key(make_broker):
    with KeyServer(jwk("RS256", "one", alg="RS512"), jwk("EdDSA", "two", use="enc")) as keys:
        broker = make_broker(**keys.settings).start()
        assert verdict(broker, signed_by("one", "RS512")) == "ok"
        assert verdict(broker, signed_by("one", "RS256")) == "Invalid token signature"
        assert verdict(broker, signed_by("two")) == "Unknown key ID"


def test_an_outage_keeps_the_keys_and_the_periodic_refresh_resumes(make_broker):
    with KeyServer(jwk("EdDSA", "one")) as keys:
        broker = make_broker(**keys.settings, JWT_JWKS_REFRESH_INTERVAL="1").start()
        assert verdict(broker, signed_by("one")) == "ok"
        keys.status = 503
        keys.publish()
        wait_until(lambda: "status 503" in broker.log())
        assert verdict(broker, token("EdDSA", "one", role="read-only")) == "ok"
        keys.status = 200
        wait_until(lambda: verdict(broker, signed_by("one")) == "Unknown key ID")


def test_a_stalled_fetch_shows_in_health_and_does_not_delay_the_shutdown(make_broker):
    with socket.create_server(("127.0.0.1", 0)) as stalled:
        stalled.settimeout(60)
        broker = make_broker(
            JWT_ENABLED="true",
            JWT_ALGORITHM="RS256",
            JWT_JWKS_TIMEOUT_MS="60000",
            JWT_JWKS_URL=f"http://127.0.0.1:{stalled.getsockname()[1]}/keys",
        ).start()
        with stalled.accept()[0]:
            assert "JWT_JWKS_URL" in broker.get("/health").text
            assert broker.terminate(timeout=45) == 0


def test_a_flood_of_unknown_key_ids_causes_one_fetch_in_five_seconds(make_broker):
    with KeyServer(jwk("EdDSA", "one")) as keys:
        broker = make_broker(**keys.settings).start()
        wait_until(lambda: "jwks_loaded" in broker.log())

        def flood(worker: int) -> set[str]:
            with requests.Session() as session:
                forged = (
                    jwt.encode({}, private_key("EdDSA", "one"), "EdDSA", headers={"kid": f"{worker}-{n}"})
                    for n in range(40)
                )
                return {
                    session.get(broker.url("/status"), headers=bearer(one), timeout=60).json()["error"]
                    for one in forged
                }

        started = time.monotonic()
        with concurrent.futures.ThreadPoolExecutor(8) as pool:
            assert set.union(*pool.map(flood, range(8))) == {"Unknown key ID"}
        assert 2 <= keys.fetches <= 2 + (time.monotonic() - started) // 5
        assert verdict(broker, signed_by("one")) == "ok"


@pytest.mark.parametrize("fault", [None, "untrusted", "oversized", "redirect to http"])
def test_keys_are_taken_only_from_a_trusted_and_bounded_response(make_broker, work, fault):
    pair = Authority(work / "ca").issue()
    ca_file = Authority(work / "other").ca_file if fault == "untrusted" else pair.ca_file
    with KeyServer(jwk("EdDSA", "one"), pair=pair) as keys, KeyServer(jwk("EdDSA", "one")) as plain:
        if fault == "oversized":
            keys.body += b" " * (1 << 20)
        if fault == "redirect to http":
            keys.status, keys.location = 302, plain.url
        broker = make_broker(**keys.settings, SSL_CERT_FILE=str(ca_file)).start()
        assert call(broker, signed_by("one")).status_code == (503 if fault else 200)
        assert ("jwks_fetch_failed" in broker.log()) == bool(fault)
        assert plain.fetches == 0
        assert broker.terminate() == 0
