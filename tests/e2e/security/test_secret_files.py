"""The `_FILE` form of secrets, queenctl's credentials, and the other security settings of a listener."""

import os
import re
import subprocess

import pytest

from certificates import Authority
from harness import BINARY, QUEENCTL
from sink_settings import FAST
from tokens import SECRET, bearer, token, verdict


def boot_error(broker) -> str:
    assert broker.spawn().wait_exit() == 1, broker.log()
    assert SECRET not in broker.log(), broker.log()
    return broker.log()


def test_every_secret_has_a_file_form(make_broker):
    shown = subprocess.run([BINARY, "--help-all"], capture_output=True, text=True, check=True).stdout
    names = re.findall(
        r"^    (\w*(?:SECRET|SECRET_KEY|TOKEN|PASSWORD|API_KEY|PUBLIC_KEY|ENCRYPTION\w*_KEYS?))=", shown, re.M
    )
    assert {"JWT_SECRET", "JWT_PUBLIC_KEY", "QUEEN_RAFT_TOKEN", "QUEEN_ENCRYPTION_KEY", "QUEEN_S3_SECRET_KEY"} <= set(
        names
    )
    for name in names:
        assert f"{name}_FILE" in shown
        assert f"{name}_FILE names cannot be read" in boot_error(make_broker(name, **{f"{name}_FILE": SECRET}))


def test_the_sink_tokens_and_queenctl_work_with_secrets_in_files(make_broker, bucket, work):
    def in_file(name: str, secret: str) -> dict[str, str]:
        (work / name).write_text(secret + "\n")
        return {f"{name}_FILE": str(work / name)}

    sink = {**bucket.settings("q"), **FAST}
    sink |= in_file("QUEEN_S3_SECRET_KEY", sink.pop("QUEEN_S3_SECRET_KEY"))
    pair = Authority(work / "ca").issue()
    broker = make_broker(**sink, JWT_ENABLED="true", **in_file("JWT_SECRET", SECRET)).with_tls(pair).start()
    assert verdict(broker, None) == "Authentication required"
    log = broker.log()
    assert "no such setting" not in log
    assert SECRET not in log
    broker.session.headers.update(bearer(token(role="admin")))
    broker.push([{"queue": "q", "payload": 1}])
    broker.wait_sink("q", lambda row: row["k"] == 1 and row["state"] == "filling")

    def verify(**more: str) -> subprocess.CompletedProcess:
        return subprocess.run(
            [QUEENCTL, "lake", "verify", "q", "--url", broker.url("")],
            capture_output=True,
            text=True,
            timeout=120,
            env={**os.environ, **sink, "SSL_CERT_FILE": str(pair.ca_file), **more},
        )

    assert "status 401" in verify().stderr
    assert "needs the role admin" in verify(**in_file("QUEEN_TOKEN", token(role="read-only"))).stderr
    verified = verify(**in_file("QUEEN_TOKEN", token(role="admin")))
    assert verified.returncode == 0, verified.stdout + verified.stderr


@pytest.mark.parametrize(
    "name,value",
    [
        ("QUEEN_TLS_CERT", "tls.crt"),
        ("QUEEN_TLS_KEY", "tls.key"),
        ("QUEEN_ALLOWED_ORIGINS", "*"),
        ("QUEEN_ALLOWED_ORIGINS", "app.example"),
        ("QUEEN_ALLOWED_ORIGINS", "https://app.example/path"),
        ("QUEEN_ALLOWED_HOSTS", "queen.example:6632"),
    ],
)
def test_a_listener_setting_that_cannot_work_stops_the_boot(make_broker, name, value):
    assert name in boot_error(make_broker(**{name: value}))


@pytest.mark.parametrize("name", ["QUEEN_TLS_KEY", "QUEEN_RAFT_TLS_KEY"])
def test_a_tls_setting_is_a_path_and_has_no_file_form(make_broker, name):
    assert f"{name} must not contain PEM text" in boot_error(
        make_broker("pem", **{name: f"-----BEGIN PRIVATE KEY-----\n{SECRET}"})
    )
    assert f"set {name} instead" in boot_error(make_broker("file", **{f"{name}_FILE": SECRET}))


@pytest.mark.parametrize(
    "content",
    [SECRET.encode("utf-8-sig"), f"{SECRET}\r\n".encode("utf-16"), f"{SECRET}\n\n".encode()],
    ids=["byte order mark", "utf-16", "blank line"],
)
def test_a_secret_is_the_text_of_its_file(make_broker, work, content):
    (work / "secret").write_bytes(content)
    broker = make_broker(JWT_ENABLED="true", JWT_SECRET_FILE=str(work / "secret")).start()
    assert broker.session.get(broker.url("/api/v1/status"), headers=bearer(token(role="admin"))).status_code == 200


@pytest.mark.parametrize(
    "content,cause",
    [(f"{SECRET} \r\n".encode(), "ends with a space"), (SECRET.encode("utf-16-le"), "is not UTF-8 text")],
    ids=["space", "utf-16 without a mark"],
)
def test_a_secret_that_is_ambiguous_stops_the_boot(make_broker, work, content, cause):
    (work / "secret").write_bytes(content)
    assert cause in boot_error(make_broker(JWT_ENABLED="true", JWT_SECRET_FILE=str(work / "secret")))
