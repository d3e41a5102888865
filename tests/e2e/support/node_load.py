"""Measures what the requests of some tenants cost a small node, and what another tenant notices of them.

    with small_node(work / "data", tenants=2) as node:
        with node.watch() as load:
            node.tenants[0].post(path, body)
        assert load.peak_mib < 200 and load.longest_step_ms["http"] < 100 and not load.failures

No result depends on how busy the machine is: a step is measured in the processor time of the thread that takes it.
"""

import collections
import concurrent.futures
import contextlib
import dataclasses
import http.client
import pathlib
import re
import select
import socket
import struct
import threading

from harness import Broker
from ports import free_port
from proxy import Proxy, TenantClient, start_proxy

LIMIT_MIB = 256
WATERMARK_MIB = 0.85 * LIMIT_MIB  # above it the node rejects the pushes of all tenants
REQUEST_MIB_MAX = 40  # of a tenant; docs/operations/sizing.md


def memory_mib(broker: Broker) -> dict[str, float]:
    status = pathlib.Path(f"/proc/{broker.process.pid}/status").read_text()
    return {name: int(kib) / 1024 for name, kib in re.findall(r"(\w+):\s+(\d+) kB", status)}


def reset_peak(broker: Broker) -> None:
    pathlib.Path(f"/proc/{broker.process.pid}/clear_refs").write_text("5")


def peak_anonymous_mib(broker: Broker) -> float:
    """Since `reset_peak`. The kernel keeps the peak of all resident pages, so those of files are subtracted."""
    memory = memory_mib(broker)
    return memory["VmHWM"] - memory["RssFile"] - memory["RssShmem"]


def cpu_ms(broker: Broker, threads: list[int]) -> list[float]:
    return [
        int(pathlib.Path(f"/proc/{broker.process.pid}/task/{thread}/schedstat").read_text().split()[0]) / 1e6
        for thread in threads
    ]


def lift_rate_limits(tenant: TenantClient) -> TenantClient:
    tenant.proxy.cp_ok("PUT", f"/clusters/{tenant.slug}/overrides", {"max_req_per_sec": None, "max_msgs_per_sec": None})
    return tenant


class HttpProbe:
    """A connection that repeats one request. `receive` returns None, or what was wrong with the response."""

    def __init__(self, tenant: TenantClient, line: str, body: str = ""):
        self.socket = socket.create_connection(("127.0.0.1", tenant.port), timeout=120)
        self.request = (
            f"{line} HTTP/1.1\r\nHost: {tenant.slug}.queen.test\r\nAuthorization: Bearer {tenant.key}\r\n"
            f"Content-Type: application/json\r\nContent-Length: {len(body)}\r\n\r\n{body}"
        ).encode()

    def receive(self) -> str | None:
        with http.client.HTTPResponse(self.socket) as response:
            response.begin()
            body = response.read()
        return None if response.status < 300 else f"{response.status} {body[:200]}"


class KafkaProbe:
    """The same for version 0 of a Kafka API, after a login. Any response will do."""

    def __init__(self, tenant: TenantClient, api_key: int, body: bytes = b""):
        self.socket = socket.create_connection(
            ("127.0.0.1", int(tenant.proxy.broker.settings["QUEEN_KAFKA_PORT"])), timeout=120
        )
        handshake, token, self.request = (
            struct.pack(">i", len(data)) + data
            for data in (
                struct.pack(">hhihh", 17, 0, 0, -1, 5) + b"PLAIN",
                f"\0\0{tenant.key}".encode(),
                struct.pack(">hhih", api_key, 0, 0, -1) + body,
            )
        )
        for frame in (handshake, token):
            self.socket.sendall(frame)
            self.receive()

    def receive(self) -> None:
        with self.socket.makefile("rb") as stream:
            stream.read(struct.unpack(">i", stream.read(4))[0])


@dataclasses.dataclass
class Load:
    """`longest_step_ms` is by probe: the most processor time that one of its threads used while the
    probe had no response."""

    start_mib: float
    peak_mib: float = 0
    longest_step_ms: dict[str, float] = dataclasses.field(default_factory=dict)
    failures: list[str] = dataclasses.field(default_factory=list)  # of the other tenant's requests
    rounds: collections.Counter = dataclasses.field(default_factory=collections.Counter)  # by probe


class SmallNode:
    """`tenants` are on the free plan. `bystander` is a further one without rate limits, which sends the probes."""

    def __init__(self, proxy: Proxy, tenants: int, stack: contextlib.ExitStack):
        self.broker, self.proxy = proxy.broker, proxy
        self.tenants = [proxy.provision(f"tenant{number}", plan="free") for number in range(tenants)]
        self.bystander = other = lift_rate_limits(proxy.provision("bystander", plan="free"))
        other.push([{"queue": "probe", "payload": 1}])

        api_versions, heartbeat = 18, 12
        self.probes = {}
        for name, pattern, connect in [
            ("http", r"http-\d+", lambda: HttpProbe(other, "GET /healthz")),
            ("kafka", r"kafka-\d+", lambda: KafkaProbe(other, api_versions)),
            (
                "coordinator",
                "queen-kafka",
                lambda: KafkaProbe(other, heartbeat, struct.pack(">h1sih1s", 1, b"g", 1, 1, b"m")),
            ),
            (
                "push",
                r"queen-pipe-\d+",
                lambda: HttpProbe(other, "POST /api/v1/push", '{"items":[{"queue":"probe","payload":1}]}'),
            ),
        ]:
            # A server deals its connections to its threads in turn, so this reaches each of them.
            count = len(set(self.threads(pattern).values())) if name in ("http", "kafka") else 1
            self.probes[name] = pattern, [connect() for _ in range(count)]
            for connection in self.probes[name][1]:
                stack.enter_context(connection.socket)

    def threads(self, pattern: str) -> dict[int, str]:
        return {thread: name for thread, name in self.broker.threads().items() if re.fullmatch(pattern, name)}

    @contextlib.contextmanager
    def watch(self, *names: str):
        """Yields a Load, which is complete after the block. Runs the named probes, by default all.

        A push passes through several threads and may wait while any of them works, so its step is
        only an upper bound."""
        load, done, names = Load(memory_mib(self.broker)["RssAnon"]), threading.Event(), names or list(self.probes)
        reset_peak(self.broker)
        with concurrent.futures.ThreadPoolExecutor(len(names)) as pool:
            running = {name: pool.submit(self.probe, name, load, done) for name in names}
            try:
                yield load
            finally:
                done.set()
        assert self.broker.process.poll() is None, f"the node has exited:\n{self.broker.log_tail()}"
        load.longest_step_ms = {name: probe.result() for name, probe in running.items()}
        load.peak_mib = peak_anonymous_mib(self.broker)

    def probe(self, name: str, load: Load, done: threading.Event) -> float:
        pattern, connections = self.probes[name]
        threads, longest = list(self.threads(pattern)), 0.0
        while True:
            for connection in connections:
                connection.socket.sendall(connection.request)
            first = cpu_ms(self.broker, threads)

            for connection in connections:
                # A reading counts only if the response is still missing after it, so a pause of this
                # process adds nothing.
                used = first
                while not select.select([connection.socket], [], [], 0.005)[0]:
                    longest = max([longest, *(now - before for now, before in zip(used, first))])
                    used = cpu_ms(self.broker, threads)
                if failure := connection.receive():
                    load.failures.append(f"{name}: {failure}")

            load.rounds[name] += 1
            if done.wait(0.01):
                return longest


@contextlib.contextmanager
def small_node(directory: pathlib.Path, tenants: int = 1, descriptors: int | None = None, **settings: str):
    """Starts a node of 256 MiB with the Kafka port and a proxy that enforces its plans. Yields a SmallNode."""
    with contextlib.ExitStack() as stack:
        broker = stack.enter_context(
            contextlib.closing(
                Broker(
                    directory,
                    QUEEN_MEMORY_LIMIT_MB=str(LIMIT_MIB),
                    QUEEN_PROXY_ENFORCE="true",
                    QUEEN_KAFKA_EMBEDDED="true",
                    QUEEN_KAFKA_PORT=str(free_port()),
                    QUEEN_KAFKA_GROUP_INITIAL_DELAY_MS="0",
                )
            )
        )
        broker.descriptors = descriptors
        yield SmallNode(start_proxy(broker, **settings), tenants, stack)
