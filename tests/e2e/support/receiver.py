"""An endpoint for HTTP delivery, which verifies each request with the `standardwebhooks` package."""

import base64
import collections
import contextlib
import http.server
import json
import socket
import ssl
import threading
import time
import typing

from standardwebhooks import Webhook, WebhookVerificationError

from ports import free_port
from waiting import wait_until


def secret_of(word: str) -> str:
    return "whsec_" + base64.b64encode(word.ljust(32, ".").encode()).decode()


SECRET = secret_of("first")


class Delivery(typing.NamedTuple):
    headers: dict[str, str]  # with names in lower case
    messages: list[dict]  # none in a probe
    at: float  # time.monotonic()


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def log_message(self, *_arguments) -> None:
        pass

    def do_POST(self) -> None:
        receiver = self.server.receiver
        body = self.rfile.read(int(self.headers["Content-Length"]))
        headers = {name.lower(): value for name, value in self.headers.items()}
        try:
            Webhook(receiver.secret).verify(body, headers)
        except WebhookVerificationError:
            receiver.unverified += 1
            return self.respond(401)

        parsed = json.loads(body)
        messages = [] if "queen-probe" in headers else parsed if isinstance(parsed, list) else [parsed]
        delivery = Delivery(headers, messages, time.monotonic())
        receiver.requests.append(delivery)
        outcome = receiver.respond(delivery)
        if callable(outcome):
            return outcome(self)
        status, more = outcome if isinstance(outcome, tuple) else (outcome, {})
        if status < 300:
            receiver.accepted += messages
        return self.respond(status, more)

    def respond(self, status: int, headers: dict | None = None) -> None:
        self.send_response_only(status)
        for name, value in {**(headers or {}), "Content-Length": 0}.items():
            self.send_header(name, value)
        self.end_headers()


class Server(http.server.ThreadingHTTPServer):
    request_queue_size = 512

    def process_request(self, request, client_address) -> None:
        self.receiver.connections.append(request)
        super().process_request(request, client_address)

    def handle_error(self, _request, _client_address) -> None:
        """The broker closes connections, and is killed."""


class Receiver:
    """`respond(delivery)` returns a status, a status and headers, or a function that writes to the handler."""

    def __init__(self, pair=None):
        self.port, self.pair = free_port(), pair
        self.url = f"{'https' if pair else 'http'}://127.0.0.1:{self.port}/hook"
        self.secret = SECRET
        self.respond = lambda _delivery: 200
        self.requests: list[Delivery] = []  # those that were verified
        self.accepted: list[dict] = []
        self.unverified = 0
        self.connections: list[socket.socket] = []
        self.server: Server | None = None

    def start(self) -> Receiver:
        self.server = Server(("127.0.0.1", self.port), Handler)
        self.server.receiver = self
        if self.pair:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(self.pair.cert, self.pair.key)
            self.server.socket = context.wrap_socket(self.server.socket, server_side=True)
        threading.Thread(target=self.server.serve_forever, args=(0.02,), daemon=True).start()
        return self

    def close(self) -> None:
        """Like a process that has ended: open connections break, and new ones are refused."""
        if self.server is None:
            return
        self.server.shutdown()
        self.server.socket.close()
        self.server = None
        for connection in self.connections:
            with contextlib.suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)

    def document(self, endpoint: dict | None = None, **sink) -> dict:
        return {
            "engine": "http",
            "endpoint": {"url": self.url, "secrets": [SECRET], **(endpoint or {})},
            "sink": {"queue": "q", **sink},
        }

    def by_partition(self) -> dict[str, list]:
        """The accepted payloads in the order of their first arrival. Repeats are dropped by their id."""
        found = collections.defaultdict(dict)
        for message in list(self.accepted):
            found[message["partition"]].setdefault(message["id"], message["data"])
        return {partition: list(payloads.values()) for partition, payloads in found.items()}

    def wait_for(self, expected: dict[str, list], **options) -> None:
        __tracebackhide__ = True
        wait_until(self.by_partition, lambda found: found == expected, **options)

    def attempts_of(self, payload) -> list[Delivery]:
        return [one for one in list(self.requests) if payload in (message["data"] for message in one.messages)]
