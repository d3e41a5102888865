"""The sink's S3 requests, its TLS and proxy settings, and the protection of its secret key."""

import contextlib
import pathlib
import re
import resource
import signal
import socket
import socketserver
import ssl
import subprocess
import threading
import time
import uuid

import pytest

from lake import LakeLocation, PushRecorder, assert_lake_valid
from requirements import require
from s3_proxy import ErrorResponse, FakeResponse
from sink_settings import FAST, settings_through
from test_sink_crash import RetryingPusher, push_until_the_abort, wait_pointer
from test_sink_faults import wait_bucket
from waiting import wait_until

DATA = r"/dt="


def assert_allowed_requests(requests) -> None:
    """Allows LIST only for the probe, checkpoints, erasures, bucket-ahead check and a redo, and DELETE only to abort
    a multipart upload."""
    for request in requests:
        path, _, query = request.path.partition("?")
        if request.method == "GET" and "list-type=2" in query:
            probe = "max-keys=1&" in query and query.endswith("prefix=queen/")
            search = re.search(r"prefix=queen/_queen/tenant=[^/]+/(queue=[^/]+/checkpoint|erasures)/(&|$)", query)
            ahead = re.search(r"prefix=queen/tenant=[^/]+/queue=[^/]+/&start-after=.*/w-\d{10}$", query)
            redo = re.search(r"prefix=queen/tenant=[^&]+/w-\d{10}-\d+-\d+$", query)
            assert probe or search or ahead or redo, request.path
        elif request.method == "DELETE":
            assert re.fullmatch(r"uploadId=[^&]+", query), request.path
            assert DATA in path, request.path
        else:
            assert request.method in ("PUT", "GET", "HEAD", "POST"), request.method


@pytest.mark.full
def test_lists_only_at_a_start_and_deletes_nothing(make_broker, bucket, proxy):
    settings = {
        **settings_through(bucket, proxy, "checked"),
        "QUEEN_S3_MULTIPART_THRESHOLD_MB": "5",
        "QUEEN_S3_COMPRESSION": "none",
    }
    broker = make_broker(**settings).start()
    place, pushed = LakeLocation("checked", align="none"), PushRecorder("checked")
    for _ in range(3):
        before = broker.sink_row("checked")
        pushed.push_generated(broker, 6)
        broker.wait_sink("checked", lambda row: row["k"] > (before["k"] if before else 0))
    retried = RetryingPusher(pushed)
    for point in ("after_intent", "mid_upload", "after_upload", "before_commit", "after_commit"):
        assert broker.terminate() == 0 if point == "after_intent" else broker.kill9() is None
        broker.start(QUEEN_S3_CRASH_AT=point)
        push_until_the_abort(broker, lambda: retried.push(broker))
        broker.start()
        if retried.pending is not None:
            retried.push(broker)
        wait_pointer(broker, pushed, place, bucket)
    rejected = ErrorResponse("PUT", r"partNumber=1", 1, 403, "AccessDenied")
    throttled = ErrorResponse("PUT", DATA, 2, 503, "SlowDown", retry_after=1)
    proxy.inject(rejected)
    pushed.push_generated(broker, 6, 1, 1024 * 1024)  # one push has one timestamp, so it falls in one window
    broker.wait_sink("checked", lambda row: row["state"] == "failed")
    assert rejected.hits == 1
    broker.kill9()
    proxy.inject(throttled)
    broker.start()
    wait_pointer(broker, pushed, place, bucket)
    assert_lake_valid(bucket.objects(), place, pushed.records)
    assert_allowed_requests(proxy.requests)
    methods = {request.method for request in proxy.requests}
    assert methods == {"PUT", "GET", "HEAD", "POST", "DELETE"}, "every kind must occur"
    assert sum(request.method == "DELETE" for request in proxy.requests) == 1


def test_throttling_is_reported_and_is_not_fatal(make_broker, bucket, proxy):
    throttled = ErrorResponse("PUT", DATA, 3, 503, "SlowDown")
    broker = make_broker(**settings_through(bucket, proxy, "slow")).start()
    pushed = PushRecorder("slow")
    pushed.push_generated(broker, 3)
    broker.wait_sink("slow", lambda row: row["k"] == 1)
    proxy.inject(throttled)
    pushed.push_generated(broker, 3)
    broker.wait_sink("slow", lambda row: row["state"] == "upload")
    broker.wait_sink("slow", lambda row: row["k"] == 2)
    assert throttled.left == 0
    assert broker.log().count("queue_restored") == 1, broker.log()
    assert_lake_valid(bucket.objects(), LakeLocation("slow", align="none"), pushed.records)


def p99_of_push_and_pop(broker, pushed: PushRecorder, rounds: int) -> float:
    seconds = []
    for _ in range(rounds):
        before = time.monotonic()
        pushed.push_generated(broker, 3)
        assert broker.pop(pushed.queue, "p 0", consumerGroup=uuid.uuid4().hex, subscriptionMode="all") is not None
        seconds.append(time.monotonic() - before)
    return sorted(seconds)[int(len(seconds) * 0.99)]


@pytest.mark.full
@pytest.mark.serial
def test_invalid_bucket_responses_neither_delay_clients_nor_crash_the_broker(make_broker, bucket, proxy):
    broker = make_broker(**settings_through(bucket, proxy, "lies")).start()
    place, pushed = LakeLocation("lies", align="none"), PushRecorder("lies")
    honest = p99_of_push_and_pop(broker, pushed, 150)
    etag = [("ETag", '"%s"' % ("0" * 32))]
    for lies in (
        [FakeResponse("PUT", DATA, 9, 200, etag)],
        [FakeResponse("PUT", r"/windows/", 9, 200, etag)],
        [
            FakeResponse("GET", r"/windows/", 3, 200, [], b"\xff{not a manifest"),
            FakeResponse("GET", r"list-type=2.*checkpoint/", 9, 200, [], b"<html>"),
            FakeResponse("PUT", DATA, 2, 500, [], b"<Error><Code>InternalError</Code>"),
        ],
        [
            FakeResponse(
                "GET",
                r"list-type=2.*checkpoint/",
                9,
                200,
                [],
                b"<ListBucketResult><IsTruncated>true</IsTruncated></ListBucketResult>",
            )
        ],
    ):
        proxy.inject(*lies)
        lying = p99_of_push_and_pop(broker, pushed, 150)
        assert lying < max(3 * honest, 0.25), (honest, lying)
        assert broker.process.poll() is None
        proxy.clear_faults()
        assert broker.terminate() == 0
        broker.start()
    wait_pointer(broker, pushed, place, bucket)
    assert_lake_valid(bucket.objects(), place, pushed.records)


@pytest.mark.full
def test_a_lost_fence_reaches_the_sink_and_nothing_is_written(make_broker, bucket):
    """Another owner's row makes the next batch roll back completely."""
    settings = {**bucket.settings("fence"), **FAST, "QUEEN_S3_LEASE_TTL_MS": "60000"}
    broker = make_broker(**settings).start()
    pushed = PushRecorder("fence")
    pushed.push_generated(broker, 3)
    broker.wait_sink("fence", lambda row: row["k"] == 1 and row["state"] == "filling")
    before = bucket.objects()
    other = {"instance": "node-9@elsewhere", "incarnation": "00000000000000aa", "sinceMs": 1}
    put = {"op": "put", "ns": "queen-s3", "key": "s3:default:fence:lease", "value": other, "ttlSeconds": 60}
    assert broker.post("/api/v1/system/kv", {"operations": [put]}).json()["results"][0]["applied"] is True
    pushed.push_generated(broker, 3)
    row = broker.wait_sink("fence", lambda row: row["state"] == "fenced")
    assert "precondition" in row["lastError"]["message"] or "lease" in row["lastError"]["message"]
    assert bucket.objects() == before

    def rows() -> dict:
        body = {"operations": [{"op": "getPrefix", "ns": "queen-s3", "prefix": "s3:default:fence:", "limit": 10}]}
        return {row["key"]: row["value"] for row in broker.post("/api/v1/kv", body).json()["results"][0]["rows"]}

    found = rows()
    assert found["s3:default:fence:lease"] == other, "another owner's row is left alone"
    assert found["s3:default:fence:intent"]["k"] == 1
    assert found["s3:default:fence:committed"]["k"] == 1
    assert broker.post("/api/v1/push", {"items": [{"queue": "fence", "payload": 1}]}).status_code == 201


# ---- the secret ----


@pytest.fixture
def cores(work, monkeypatch):
    """Enables core dumps in a temporary directory. Provides a function that collects the newest one."""
    pattern = pathlib.Path("/proc/sys/kernel/core_pattern").read_text().strip()
    require(
        not pattern.startswith("|") and "/" not in pattern,
        f"core files in the working directory; its pattern is {pattern}",
    )
    soft, hard = resource.getrlimit(resource.RLIMIT_CORE)
    resource.setrlimit(resource.RLIMIT_CORE, (hard, hard))
    monkeypatch.chdir(work)

    def take() -> bytes:
        found = list(work.glob(f"{pattern.split('%')[0]}*"))
        assert len(found) == 1, f"core files: {found}"
        body = found[0].read_bytes()
        found[0].unlink()
        return body

    yield take
    resource.setrlimit(resource.RLIMIT_CORE, (soft, hard))


def all_output(broker) -> bytes:
    paths = ("/status", "/health", "/metrics", "/metrics/prometheus", "/api/v1/resources/queues")
    return b"\n".join(broker.session.get(broker.url(path)).content for path in paths)


@pytest.mark.full
def test_the_secret_is_in_no_log_status_metric_object_or_core_file(make_broker, bucket, proxy, cores):
    secret, access_key = bucket.server_info["secretKey"].encode(), bucket.server_info["accessKey"].encode()
    wrong = f"wrong/{uuid.uuid4().hex}/{uuid.uuid4().hex[:8]}"
    settings = {**settings_through(bucket, proxy, "hush"), "LOG_LEVEL": "debug"}
    broker = make_broker(**settings)
    outputs = []

    # Startup fails because another setting is missing or invalid.
    for change in ({"QUEEN_S3_BUCKET": ""}, {"QUEEN_S3_MAX_WINDOW_MS": "50"}, {"QUEEN_S3_QUEUES": ""}):
        broker.spawn(**change)
        assert broker.wait_exit(30) != 0
    # The bucket rejects the key, and the broker gets SIGABRT while it retries.
    broker.start(QUEEN_S3_SECRET_KEY=wrong)
    wait_until(lambda: "SignatureDoesNotMatch" in broker.get("/status").text)
    outputs.append(all_output(broker))
    broker.process.send_signal(signal.SIGABRT)
    assert broker.wait_exit() == -signal.SIGABRT
    rejected = cores()
    # Uploads meet several kinds of errors, and then the broker aborts itself.
    pushed, place = PushRecorder("hush"), LakeLocation("hush", align="none")
    proxy.inject(ErrorResponse("PUT", DATA, 1, 503, "SlowDown"), ErrorResponse("PUT", DATA, 1, 400, "RequestTimeout"))
    broker.start()
    pushed.push_generated(broker, 6)
    broker.wait_sink("hush", lambda row: row["k"] == 1)
    proxy.inject(ErrorResponse("PUT", DATA, 1, 403, "AccessDenied"))
    pushed.push_generated(broker, 6)
    broker.wait_sink("hush", lambda row: row["state"] == "failed")
    outputs.append(all_output(broker))
    broker.kill9()
    broker.spawn(QUEEN_S3_CRASH_AT="after_upload")  # the redo can abort before /health is polled
    assert broker.wait_exit() == -signal.SIGABRT
    aborted = cores()
    broker.start()
    wait_pointer(broker, pushed, place, bucket)
    broker.process.send_signal(signal.SIGSEGV)
    assert broker.wait_exit() == -signal.SIGSEGV
    fault = cores()

    for name, core in (("refused", rejected), ("aborted", aborted), ("fault", fault)):
        assert access_key in core, f"{name}: the search finds what is there"
        assert b"QUEEN_S3_SECRET_KEY=" in core
        for hidden in (secret, wrong.encode()):
            assert core.count(hidden) == 0, name
            half = len(hidden) // 2
            assert core.count(hidden[:half]) == 0, f"{name}: half of it"
            assert core.count(hidden[half:]) == 0, f"{name}: half of it"
    outputs += [broker.log().encode(), *bucket.objects().values()]
    for text in outputs:
        for hidden in (secret, wrong.encode()):
            assert hidden not in text
    assert_lake_valid(bucket.objects(), place, pushed.records)


# ---- TLS and proxies ----


def make_certificate(work: pathlib.Path) -> tuple[pathlib.Path, pathlib.Path]:
    key, certificate = work / "key.pem", work / "certificate.pem"
    subprocess.run(
        [
            "openssl",
            "req",
            "-x509",
            "-newkey",
            "rsa:2048",
            "-nodes",
            "-days",
            "2",
            "-subj",
            "/CN=lake.test",
            "-addext",
            "subjectAltName=DNS:localhost,IP:127.0.0.1",
            "-keyout",
            str(key),
            "-out",
            str(certificate),
        ],
        check=True,
        capture_output=True,
    )
    return key, certificate


class Tunnel(socketserver.ThreadingTCPServer):
    """A TLS terminator for a plain server or, with `connect`, a CONNECT-only proxy. Counts its connections."""

    allow_reuse_address, daemon_threads = True, True

    def __init__(self, target: int, context: ssl.SSLContext | None = None, connect: bool = False):
        self.target, self.context, self.connect, self.requested = target, context, connect, []
        super().__init__(("127.0.0.1", 0), TunnelHandler)
        threading.Thread(target=self.serve_forever, kwargs={"poll_interval": 0.05}, daemon=True).start()

    @property
    def port(self) -> int:
        return self.server_address[1]

    def stop(self) -> None:
        self.shutdown()
        self.server_close()


class TunnelHandler(socketserver.BaseRequestHandler):
    def handle(self) -> None:
        near = self.request
        target = self.server.target
        try:
            if self.server.context is not None:
                near = self.server.context.wrap_socket(near, server_side=True)
            if self.server.connect:
                head = b""
                while b"\r\n\r\n" not in head:
                    head += near.recv(4096)
                requested = head.split(b" ")[1].decode()
                self.server.requested.append(requested)
                target = int(requested.rsplit(":", 1)[1])
                near.sendall(b"HTTP/1.1 200 Connection established\r\n\r\n")
            far = socket.create_connection(("127.0.0.1", target))
            thread = threading.Thread(target=self.copy, args=(far, near), daemon=True)
            thread.start()
            self.copy(near, far)
            thread.join(10)
        except OSError:
            pass  # a client that does not trust the certificate, or went away

    @staticmethod
    def copy(source: socket.socket, to: socket.socket) -> None:
        try:
            while data := source.recv(65536):
                to.sendall(data)
        except OSError:
            pass
        finally:
            with contextlib.suppress(OSError):
                to.shutdown(socket.SHUT_WR)


@pytest.fixture
def tls(work, bucket):
    key, certificate = make_certificate(work)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate, key)
    tunnel = Tunnel(int(bucket.server_info["endpoint"].rsplit(":", 1)[1]), context)
    yield tunnel, certificate
    tunnel.stop()


@pytest.mark.long
def test_tls_trusts_only_the_configured_authorities(make_broker, bucket, tls):
    tunnel, certificate = tls
    settings = {
        **bucket.settings("tls"),
        **FAST,
        "QUEEN_S3_ENDPOINT": f"https://localhost:{tunnel.port}",
        "NO_PROXY": "*",
    }
    broker = make_broker(**settings).start()
    pushed = PushRecorder("tls")
    pushed.push_generated(broker, 3)
    found = wait_bucket(broker, False)["bucket"]
    assert "TLS failure" in found["error"], found["error"]
    assert "SSL_CERT_FILE" in found["error"], found["error"]
    assert bucket.keys() == []
    assert broker.terminate() == 0
    broker.start(SSL_CERT_FILE=str(certificate))
    broker.wait_sink("tls", lambda row: row["records"] == 3)
    assert_lake_valid(bucket.objects(), LakeLocation("tls", align="none"), pushed.records)


def test_proxy_environment_variables_are_respected(make_broker, bucket, tls):
    tunnel, certificate = tls
    relay = Tunnel(0, connect=True)
    try:
        endpoint = f"https://localhost:{tunnel.port}"
        settings = {
            **bucket.settings("via"),
            **FAST,
            "QUEEN_S3_ENDPOINT": endpoint,
            "SSL_CERT_FILE": str(certificate),
            "HTTPS_PROXY": f"http://127.0.0.1:{relay.port}",
            "NO_PROXY": "",
            "no_proxy": "",
            "https_proxy": "",
        }
        broker = make_broker(**settings).start()
        pushed = PushRecorder("via")
        pushed.push_generated(broker, 3)
        broker.wait_sink("via", lambda row: row["records"] == 3)
        assert relay.requested
        assert set(relay.requested) == {f"localhost:{tunnel.port}"}
        assert broker.terminate() == 0
        hits = len(relay.requested)
        broker.start(NO_PROXY="localhost")
        pushed.push_generated(broker, 3)
        broker.wait_sink("via", lambda row: row["records"] == 3)
        assert len(relay.requested) == hits
        assert_lake_valid(bucket.objects(), LakeLocation("via", align="none"), pushed.records)
    finally:
        relay.stop()
