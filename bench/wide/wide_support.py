"""What the scenarios of `scripts/bench wide` work with: a broker, and a meter for its CPU time."""

import ctypes
import dataclasses
import enum
import http.client
import itertools
import json
import pathlib
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any

import servers

SETTLE_SECONDS, MEASURE_SECONDS = 1.0, 0.5
PATIENCE_SECONDS = 300
BATCH = 100  # items in a request, unless a scenario says otherwise

Json = dict[str, Any]


class Floor(enum.StrEnum):
    """The cheapest work of its kind, which the same run measures."""

    REQUEST = "request"
    WRITE = "write"
    MESSAGE = "message"
    LAKE_ROW = "lake row"
    DATABASE_ROW = "database row"
    PROCESS = "process"


READ, WRITE = {Floor.REQUEST: 1}, {Floor.WRITE: 1}
PAGE = {Floor.REQUEST: 1, Floor.MESSAGE: BATCH}


@dataclasses.dataclass(frozen=True)
class Cost:
    cpu_us: float
    wall_us: float


@dataclasses.dataclass(frozen=True)
class Figure:
    """What one item of a feature costs, and of how many floors its least work consists."""

    name: str
    floor: Mapping[Floor, int]
    cost: Cost
    interface: str = "HTTP"


class Node:
    """A broker of its own for each scenario and size, and one connection to it."""

    def __init__(self, server: servers.Server, directory: pathlib.Path, kafka_port: int) -> None:
        self.server, self.directory, self.kafka_address = server, directory, f"127.0.0.1:{kafka_port}"
        self.connection = http.client.HTTPConnection("127.0.0.1", server.port, timeout=PATIENCE_SECONDS)
        self.headers: dict[str, str] = {}
        self.has_settled = False

        # Unlike /proc, this clock has nanoseconds and includes the threads that have ended.
        clock = ctypes.c_int()
        if ctypes.CDLL(None).clock_getcpuclockid(server.process.pid, ctypes.byref(clock)) != 0:
            raise SystemExit("the broker has no CPU clock")
        self.clock = clock.value

    def cpu_seconds(self) -> float:
        return time.clock_gettime(self.clock)

    def send(self, method: str, path: str, body: object = None) -> bytes:
        self.connection.request(method, path, None if body is None else json.dumps(body).encode(), self.headers)
        response = self.connection.getresponse()
        text = response.read()
        if response.status >= 300:
            raise SystemExit(f"{method} {path} got {response.status}: {text[:300]!r}")
        return text

    def get(self, path: str) -> Any:
        return json.loads(self.send("GET", path) or "null")

    def post(self, path: str, body: object) -> Any:
        return json.loads(self.send("POST", path, body))

    def push(self, messages: Iterable[tuple[object, object]], batch: int = 1000, queue: str = "q") -> None:
        """Each message is a partition and a payload."""
        for some in itertools.batched(messages, batch, strict=False):
            items = [{"queue": queue, "partition": str(partition), "payload": payload} for partition, payload in some]
            self.send("POST", "/api/v1/push", {"items": items})

    def pop(self, group: str = "g", batch: int = 1, options: str = "") -> list[Json]:
        popped = self.get(f"/api/v1/pop/queue/q?consumerGroup={group}&subscriptionMode=all&batch={batch}{options}")
        return popped["messages"] if popped else []

    def ack(self, messages: list[Json], status: str = "completed", group: str = "g") -> None:
        items = [{**ack_of(message), "status": status} for message in messages]
        results = self.post("/api/v1/ack/batch", {"consumerGroup": group, "acknowledgments": items})
        expect(all(result["success"] for result in results), "an ack has failed")

    def repeated(self, step: Callable[[], object], items: int = 1, steps_max: int = 100_000) -> Cost:
        """Repeats `step`, which does `items` items, for half a second. The first call lets the broker settle."""
        time.sleep(0 if self.has_settled else SETTLE_SECONDS)
        self.has_settled = True
        step()

        meter, steps = Meter(self.cpu_seconds), 0
        while steps < steps_max and meter.seconds() < MEASURE_SECONDS:
            step()
            steps += 1
        return meter.cost_of(steps * items)

    def read_cost(self, path: str, items: int = 1) -> Cost:
        return self.repeated(lambda: self.send("GET", path), items)

    def post_cost(self, path: str, body: object) -> Cost:
        return self.repeated(lambda: self.send("POST", path, body))


class Meter:
    """Counts from its creation."""

    def __init__(self, cpu_seconds: Callable[[], float]) -> None:
        self.cpu_seconds = cpu_seconds
        self.first_cpu, self.started = cpu_seconds(), time.monotonic()

    def seconds(self) -> float:
        return time.monotonic() - self.started

    def cost_of(self, items: int) -> Cost:
        return Cost(1e6 * (self.cpu_seconds() - self.first_cpu) / items, 1e6 * self.seconds() / items)


@dataclasses.dataclass(frozen=True)
class Scenario:
    """Builds a state of the given size, and measures the features that might depend on it."""

    run: Callable[[Node, int], Iterator[Figure]]
    usual_size: int
    unit: str
    settings: Mapping[str, str] = dataclasses.field(default_factory=dict)
    has_lake: bool = False


def ack_of(message: Json) -> Json:
    return {name: message[name] for name in ("transactionId", "partitionId", "leaseId")}


def order(number: int) -> Json:
    """A payload of about 250 bytes."""
    return {"id": number, "total": number % 9973, "status": "paid", "note": f"{number * 2_654_435_761:032x}" * 6}


def expect(condition: object, problem: str) -> None:
    if not condition:
        raise SystemExit(problem)
