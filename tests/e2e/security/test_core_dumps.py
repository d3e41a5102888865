"""The secrets that SECURITY.md promises to keep out of core dumps."""

import secrets
import signal

import pytest
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from login import PASSWORD, log_in
from proxy import start_proxy
from test_sink_requests import cores  # noqa: F401 (a fixture)


def core_of(broker, cores, number=signal.SIGABRT) -> bytes:  # noqa: F811
    broker.process.send_signal(number)
    assert broker.wait_exit() == -number
    return cores()


def test_the_session_key_is_in_no_form_in_a_core_dump(make_broker, cores):  # noqa: F811
    key = Ed25519PrivateKey.generate()
    pem = key.private_bytes(serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    proxy = start_proxy(make_broker(), QUEEN_PROXY_JWT_ED25519_PEM=pem.decode())
    assert log_in(proxy.provision("acme", password=PASSWORD)).request("GET", "/auth/me").status_code == 200
    core, seed = core_of(proxy.broker, cores), key.private_bytes_raw()
    assert key.public_key().public_bytes_raw() in core
    assert [form for form in (seed[:16], seed[16:], pem.splitlines()[1][32:]) if form in core] == []


@pytest.mark.sample(1)
@pytest.mark.parametrize("number", [signal.SIGABRT, signal.SIGXCPU, signal.SIGXFSZ])
def test_long_and_unused_secret_settings_are_in_no_core_dump(make_broker, cores, number):  # noqa: F811
    settings = {
        "JWT_SECRET": secrets.token_hex(300),
        "QUEEN_S3_SECRET_KEY": secrets.token_hex(20),
        "QUEEN_S3_SESSION_TOKEN": secrets.token_hex(500),
    }
    core = core_of(make_broker(**settings, JWT_ENABLED="false").start(), cores, number)
    assert b"JWT_SECRET=" in core
    for name, value in settings.items():
        # A register of 64 bytes, which may have been spilled, would contain one of these.
        parts = [value[:20], value[-20:], *(value[start : start + 32] for start in range(0, len(value) - 32, 32))]
        assert not any(part.encode() in core for part in parts), name
