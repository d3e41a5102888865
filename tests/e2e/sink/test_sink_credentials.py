"""Session tokens and the AWS credential chain. MinIO issues and checks the keys; every other service is
a fake on loopback."""

import os
import socket
import subprocess
import sys

import pytest

import s3_server
from aws_credentials import CredentialServer
from harness import QUEENCTL
from lake import PushRecorder
from sink_settings import FAST
from sink_status import sink_status
from test_sink_faults import assert_all_shipped
from waiting import wait_until

CHAIN = {"QUEEN_S3_CREDENTIALS": "chain", "QUEEN_S3_ACCESS_KEY": "", "QUEEN_S3_SECRET_KEY": ""}


@pytest.fixture
def services(work, monkeypatch):
    for name in [name for name in os.environ if name.startswith("AWS_")]:
        monkeypatch.delenv(name)
    server = CredentialServer(work / "aws")
    yield server
    server.shutdown()
    server.server_close()


def assume_role(bucket) -> dict[str, str]:
    info = bucket.server_info
    sts = s3_server.client("sts", info["endpoint"], info["accessKey"], info["secretKey"])
    keys = sts.assume_role(RoleArn="arn:aws:iam::123456789012:role/lake", RoleSessionName="queen")["Credentials"]
    return {name: keys[name] for name in ("AccessKeyId", "SecretAccessKey", "SessionToken")}


def ship(broker, bucket, pushed: PushRecorder) -> None:
    pushed.push_generated(broker, 3)
    assert_all_shipped(broker, bucket, pushed)


def last_signer(proxy) -> str:
    headers = {name.lower(): value for name, value in proxy.requests[-1].headers.items()}
    return headers["authorization"].split("Credential=")[1].split("/")[0]


def assert_lake_verifies(settings: dict[str, str], queue: str) -> None:
    plain = {name: value for name, value in os.environ.items() if not name.startswith("QUEEN_")}
    done = subprocess.run(
        [QUEENCTL, "lake", "verify", queue], env={**plain, **settings}, capture_output=True, text=True, timeout=120
    )
    assert done.returncode == 0, done.stdout + done.stderr


def assert_stops_without_logging(broker, keys: dict[str, str]) -> None:
    output = broker.get("/status").text
    assert broker.terminate() == 0
    output += broker.log()
    assert keys["SecretAccessKey"] not in output
    assert keys["SessionToken"] not in output


def test_temporary_keys_work_with_their_session_token(make_broker, bucket, services):
    keys = assume_role(bucket)
    settings = {
        **bucket.settings("token"),
        **FAST,
        "QUEEN_S3_ACCESS_KEY": keys["AccessKeyId"],
        "QUEEN_S3_SECRET_KEY": keys["SecretAccessKey"],
    }
    without = make_broker("without", **settings).start()
    wait_until(lambda: sink_status(without)["bucket"]["error"] or "", lambda error: "QUEEN_S3_SESSION_TOKEN" in error)
    without.kill9()
    settings["QUEEN_S3_SESSION_TOKEN_FILE"] = services.file("token", keys["SessionToken"] + "\n")
    broker = make_broker(**settings, LOG_LEVEL="debug").start()
    ship(broker, bucket, PushRecorder("token"))
    assert_lake_verifies(settings, "token")
    assert_stops_without_logging(broker, keys)


@pytest.mark.sample(1)
# The SDK reads an instance role again every five minutes.
@pytest.mark.parametrize(
    "provider, refreshes",
    [
        ("environment", False),
        ("profile", False),
        ("web_identity", True),
        ("container", True),
        ("instance", False),
        pytest.param("instance", True, marks=pytest.mark.full),
    ],
)
def test_the_chain_uses_and_refreshes_each_provider(make_broker, bucket, proxy, services, provider, refreshes):
    services.keys = assume_role(bucket)
    settings = {
        **bucket.settings("chain"),
        **FAST,
        **CHAIN,
        **services.environment(provider),
        "QUEEN_S3_ENDPOINT": proxy.endpoint,
    }
    broker, pushed = make_broker(**settings, LOG_LEVEL="debug").start(), PushRecorder("chain")
    ship(broker, bucket, pushed)
    assert last_signer(proxy) == services.keys["AccessKeyId"]
    if refreshes:
        services.keys = assume_role(bucket)  # the old keys stay valid, so no error prompts the refresh
        wait_until(
            lambda: ship(broker, bucket, pushed) or last_signer(proxy),
            lambda key: key == services.keys["AccessKeyId"],
            seconds=420,
            interval=5,
        )
    assert_lake_verifies(settings, "chain")
    assert_stops_without_logging(broker, services.keys)


def test_an_empty_chain_is_reported_and_nothing_is_sent_until_a_role_appears(make_broker, bucket, proxy, services):
    settings = {
        **bucket.settings("late"),
        **FAST,
        **CHAIN,
        **services.environment("instance"),
        "QUEEN_S3_ENDPOINT": proxy.endpoint,
    }
    broker = make_broker(**settings).start()
    error = wait_until(lambda: sink_status(broker)["bucket"]["error"])
    assert "no credentials; QUEEN_S3_CREDENTIALS=chain found none" in error
    assert not proxy.requests
    services.keys = assume_role(bucket)
    ship(broker, bucket, PushRecorder("late"))


@pytest.mark.parametrize("configured", [False, True], ids=["bare", "configured"])
def test_static_keys_ignore_the_aws_environment_and_metadata_service(make_broker, bucket, proxy, services, configured):
    """Without AWS_* variables or a profile, the SDK would ask the metadata service for the region."""
    services.keys = assume_role(bucket)
    environment = services.environment("instance")
    with socket.socket(type=socket.SOCK_DGRAM | socket.SOCK_NONBLOCK) as monitor:
        monitor.bind(("127.0.0.1", 0))
        if configured:
            for provider in ("environment", "profile", "container"):
                environment = {**services.environment(provider), **environment}
            environment |= {
                "AWS_CONFIG_FILE": services.file(
                    "config", f"[profile lake]\nregion=mars-1\nendpoint_url={services.url}\n"
                ),
                "AWS_ENDPOINT_URL_S3": services.url,
                "AWS_USE_FIPS_ENDPOINT": "true",
                "AWS_DEFAULTS_MODE": "auto",
                "AWS_REQUEST_CHECKSUM_CALCULATION": "when_supported",
                "AWS_AUTH_SCHEME_PREFERENCE": "sigv4a",
                "AWS_CSM_ENABLED": "true",
                "AWS_CSM_PORT": str(monitor.getsockname()[1]),
            }
        broker = make_broker(
            **{**bucket.settings("static"), **FAST, **environment, "QUEEN_S3_ENDPOINT": proxy.endpoint}
        ).start()
        ship(broker, bucket, PushRecorder("static"))
        with pytest.raises(BlockingIOError):
            monitor.recv(1)
    assert services.requests == []
    assert last_signer(proxy) == bucket.server_info["accessKey"]
    assert not [name for request in proxy.requests for name in request.headers if "checksum" in name.lower()]
    assert not [name for name in broker.threads().values() if name.startswith("Aws")]


@pytest.mark.sample(1)
@pytest.mark.parametrize("provider", ["instance", "container", "process"])
def test_a_source_that_never_responds_is_reported_and_does_not_delay_the_exit(make_broker, bucket, services, provider):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        port = silent.getsockname()[1]
        waits = services.file("wait.py", f"import socket; socket.create_connection(('127.0.0.1', {port})).recv(1)")
        source = {
            "instance": {"AWS_EC2_METADATA_SERVICE_ENDPOINT": f"http://127.0.0.1:{port}"},
            "container": {"AWS_CONTAINER_CREDENTIALS_FULL_URI": f"http://127.0.0.1:{port}/"},
            "process": {
                "AWS_CONFIG_FILE": services.file(
                    "config", f"[default]\ncredential_process = {sys.executable} {waits}\n"
                )
            },
        }
        broker = make_broker(
            **{**bucket.settings("q"), **FAST, **CHAIN, **services.environment("instance"), **source[provider]}
        ).start()
        status = wait_until(lambda: broker.get("/api/v1/lake").json(), lambda now: not now["ok"])
        assert "no credentials" in status["bucket"]["error"]
        assert broker.terminate() == 0
        assert "not stopped inside the grace" not in broker.log()
