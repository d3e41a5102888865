"""An S3 server that checks signatures, for the demo and the tests.

    s3_server.py BUCKET [PORT] [--kind minio|moto]

`minio` (the default) is MinIO on a temporary directory; `moto` is moto's server with IAM authentication switched on.
Creates an access key and the bucket, prints one JSON line {"endpoint", "accessKey", "secretKey", "bucket"} and serves
on 127.0.0.1 until its standard input closes or it is killed. A request signed with another secret gets 403.
"""

import argparse
import contextlib
import ctypes
import http.client
import json
import os
import pathlib
import secrets
import signal
import socket
import subprocess
import sys
import tempfile
import time

import boto3
from botocore.config import Config

SETUP_CALLS = 4  # create_user, create_access_key, put_user_policy, create_bucket: these need no authentication
TOOLS = pathlib.Path(sys.executable).parent
START_SECONDS = 120
PR_SET_PDEATHSIG = 1
REGION = "us-east-1"


def client(service: str, endpoint: str, access_key: str, secret_key: str):
    return boto3.client(
        service,
        endpoint_url=endpoint,
        region_name=REGION,
        aws_access_key_id=access_key,
        aws_secret_access_key=secret_key,
        config=Config(s3={"addressing_style": "path"}, retries={"max_attempts": 1}),
    )


def is_ready(port: int, path: str) -> bool:
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=5)) as connection:
        try:
            connection.request("GET", path)
            return connection.getresponse().status == 200
        except (OSError, http.client.HTTPException):
            return False


def free_port() -> int:
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return probe.getsockname()[1]


@contextlib.contextmanager
def running(command: list, port: int, environment: dict[str, str], ready_path: str):
    """Yields the server's endpoint once `ready_path` returns 200. The kernel kills the server if the
    calling thread ends first."""
    try:
        socket.create_server(("127.0.0.1", port)).close()
    except OSError as error:
        raise SystemExit(f"the S3 server cannot listen on port {port}: {os.strerror(error.errno)}") from None

    inherited = {name: value for name, value in os.environ.items() if not name.startswith(("MINIO_", "MOTO_"))}
    prctl = ctypes.CDLL(None).prctl
    with tempfile.TemporaryFile("a+", errors="replace") as log:
        # In its own process group, so that Ctrl-C lets the caller stop the server's clients first.
        process = subprocess.Popen(
            command,
            env={**inherited, **environment},
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
            process_group=0,
            preexec_fn=lambda: prctl(PR_SET_PDEATHSIG, signal.SIGKILL),  # noqa: PLW1509 (Popen has no option for it)
        )

        try:
            deadline = time.monotonic() + START_SECONDS
            while not is_ready(port, ready_path):
                if process.poll() is not None or time.monotonic() > deadline:
                    log.seek(0)
                    raise SystemExit(f"the S3 server did not start:\n{log.read()[-2000:]}")
                time.sleep(0.05)
            yield f"http://127.0.0.1:{port}"
        finally:
            process.kill()
            process.wait()


@contextlib.contextmanager
def minio(
    bucket: str, port: int, directory: os.PathLike | str | None = None, credentials: dict[str, str] | None = None
):
    """`directory` keeps the data between runs (default: temporary). `credentials` is {"accessKey",
    "secretKey"} (default: random)."""
    key = credentials or {"accessKey": "queen" + secrets.token_hex(6), "secretKey": secrets.token_hex(20)}
    with tempfile.TemporaryDirectory(prefix="queen-s3-") as home:
        data = pathlib.Path(directory or f"{home}/data").resolve()
        data.mkdir(parents=True, exist_ok=True)

        command = [
            TOOLS / "minio",
            "server",
            "--quiet",
            "--address",
            f"127.0.0.1:{port}",
            "--certs-dir",
            f"{home}/certs",
            data,
        ]
        # With MINIO_CI_CD, the server allocates fewer buffers at its start.
        environment = {
            "HOME": home,
            "MINIO_ROOT_USER": key["accessKey"],
            "MINIO_ROOT_PASSWORD": key["secretKey"],
            "MINIO_SITE_REGION": REGION,
            "MINIO_UPDATE": "off",
            "MINIO_BROWSER": "off",
            "MINIO_CALLHOME_ENABLE": "off",
            "MINIO_CI_CD": "on",
        }

        with running(command, port, environment, "/minio/health/cluster") as endpoint:
            s3 = client("s3", endpoint, key["accessKey"], key["secretKey"])
            with contextlib.suppress(s3.exceptions.BucketAlreadyOwnedByYou):
                s3.create_bucket(Bucket=bucket)
            yield {"endpoint": endpoint, "accessKey": key["accessKey"], "secretKey": key["secretKey"]}


@contextlib.contextmanager
def moto(bucket: str, port: int, policy: dict | None = None):
    """`policy` is the IAM policy of the access key (default: all of S3)."""
    command = [TOOLS / "moto_server", "-H", "127.0.0.1", "-p", str(port)]
    with running(command, port, {"INITIAL_NO_AUTH_ACTION_COUNT": str(SETUP_CALLS)}, "/moto-api/") as endpoint:
        iam = client("iam", endpoint, "setup", "setup")
        iam.create_user(UserName="queen")
        key = iam.create_access_key(UserName="queen")["AccessKey"]
        allow = {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": "s3:*", "Resource": "*"}]}
        iam.put_user_policy(UserName="queen", PolicyName="bucket", PolicyDocument=json.dumps(policy or allow))
        client("s3", endpoint, "setup", "setup").create_bucket(Bucket=bucket)
        yield {"endpoint": endpoint, "accessKey": key["AccessKeyId"], "secretKey": key["SecretAccessKey"]}


KINDS = {"minio": minio, "moto": moto}


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("bucket")
    parser.add_argument("port", type=int, nargs="?")
    parser.add_argument("--kind", choices=KINDS, default="minio")
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda number, _frame: sys.exit(128 + number))
    with KINDS[options.kind](options.bucket, options.port or free_port()) as server:
        print(json.dumps({**server, "bucket": options.bucket}), flush=True)
        sys.stdin.read()


if __name__ == "__main__":
    main()
