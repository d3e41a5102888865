"""HTTP calls whose responses are compared between two brokers."""

import contextlib
import http.client
import json
import re
import typing

from tokens import bearer

# Fields whose values differ between two brokers with the same history. `segments` counts log files, which
# background work seals at times of its own, as after an erasure in any queue.
VOLATILE = re.compile(
    r"(?i)version|token|expect|partition_?id|next|now_ms|txnHash|.*(age|idle)Seconds|statsAge|waitingFor|lake"
    r"|metadata(-location)?|segments"
)
IDS_AND_TIMES = re.compile(r"\w{8}(-\w{4}){3}-\w{12}|\d{4}-\d\d-\d\dT[\d:.]+|\be:\w+:|(?<=[iI]d \\\")\d+")


def is_volatile(name: str, fields: dict) -> bool:
    """A table's files have random ids and times in microseconds, so their compressed sizes may differ by a byte."""
    is_size_of_files = name == "bytesWritten" or (name == "bytes" and ("snapshots" in fields or "objects" in fields))
    return is_size_of_files or bool(VOLATILE.fullmatch(name))


class Reply(typing.NamedTuple):
    status: int
    text: str

    @property
    def succeeded(self) -> bool:
        return self.status < 300 and '"success":false' not in self.text

    def comparable(self) -> tuple:
        text = IDS_AND_TIMES.sub("#", self.text)
        with contextlib.suppress(ValueError):
            text = json.loads(
                text,
                object_hook=lambda fields: {
                    name: value is None if is_volatile(name, fields) else value for name, value in fields.items()
                },
            )
        return self.status, text


class Caller:
    """For these thousands of calls, `requests` would take most of the test's time."""

    def __init__(self, port: int, credential: str):
        self.connection = http.client.HTTPConnection("127.0.0.1", port, timeout=60)
        self.headers = {**bearer(credential), "Content-Type": "application/json"}

    def send(self, method: str, target: str, body: bytes | None = None) -> Reply:
        self.connection.request(method, target, body, self.headers)
        response = self.connection.getresponse()
        return Reply(response.status, response.read().decode())

    def call(self, path: str, body=None, method: str | None = None) -> Reply:
        """A relative `path` is under /api/v1."""
        return self.send(
            method or ("GET" if body is None else "POST"),
            path if path[0] == "/" else f"/api/v1/{path}",
            None if body is None else json.dumps(body).encode(),
        )

    def ok(self, path: str, body=None, method: str | None = None):
        reply = self.call(path, body, method)
        assert reply.succeeded, (path, reply)
        assert reply.text, (path, reply)
        return json.loads(reply.text)
