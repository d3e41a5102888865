"""Repeats each array element and inflates each string of every operation in /openapi.json, as a
tenant of a node of 256 MiB.

The requests are made from the schemas, so a new route is covered once it is declared. Names that refer to stored data
come from `prepare`."""

import base64
import concurrent.futures
import contextlib
import dataclasses
import http.client
import itertools
import json
import os
import pathlib
import random
import socket
import urllib.parse
import uuid
from collections.abc import Callable, Iterator

import pytest

from api_errors import status_and_code
from node_load import LIMIT_MIB, REQUEST_MIB_MAX, lift_rate_limits, small_node
from openapi_values import Schemas, operations_of
from queue_ops import configure

MIB = 1 << 20
BODY_BYTES_MAX, HEAD_BYTES_MAX = 16 * MIB, 60_000
STEP_MS_MAX, CPU_MS_MAX = 200, 6000  # of the connections' thread, and of all threads for one request
# Just below the usual limits. A request beyond a limit is rejected early, so each is tried until one is accepted.
# The limit of memory admits 8 MiB of a push, and 5 MiB of any other body.
TOTAL_BYTES = [BODY_BYTES_MAX - 2000, 8 * MIB - 20_000, 5 * MIB - 20_000, 3 * MIB]
STRING_BYTES = [*TOTAL_BYTES, MIB - 2000, HEAD_BYTES_MAX, 4000, 400]
ELEMENT_COUNTS = [10_000, 5000, 1000, 256, 64]
SHARDS = 8


def prepare(tenant) -> dict:
    """Stores large data of each kind. Returns the values that name it, by field."""

    def ok(path: str, body):
        response = tenant.post(path, body)
        assert response.ok, response.text
        return response.json()

    large = "x" * (MIB - 100)
    # A read of the small message decompresses the large ones too.
    ok(
        "/api/v1/push",
        {
            "items": [
                {"queue": "q", "partition": "p", "transactionId": f"t{n}", "payload": large if n else 1}
                for n in range(8)
            ]
        },
    )
    ok(
        "/api/v1/push",
        {"items": [{"queue": "q", "partition": "p", "transactionId": f"t{n}", "payload": large} for n in range(8, 15)]},
    )
    ok("/api/v1/push", {"items": [{"queue": "q", "partition": f"{n:0400}", "payload": 1} for n in range(30)]})
    dead = tenant.pop("q", "p", consumerGroup="dead", subscriptionMode="all", batch=3)
    tenant.ack_all(dead, "dead", "dlq")
    leased = tenant.pop("q", "p", consumerGroup="g", subscriptionMode="all", leaseSeconds=600)["messages"][0]
    partition = leased["partitionId"]
    ok(
        "/api/v1/kv",
        {
            "operations": [
                {"op": "put", "ns": "n", "key": "k" * n, "value": "x" * 65_000, "forever": True} for n in range(1, 60)
            ]
        },
    )
    ok(
        "/api/v1/timers",
        {
            "operations": [
                {
                    "op": "schedule",
                    "queue": "q",
                    "timerKey": "k",
                    "delayMs": 10**8,
                    "txn": "t",
                    "payload": "MTEx" * 250_000,
                }
            ]
        },
    )
    ok(
        "/api/v1/transaction",
        {
            "positions": [
                {"queue": "q", "partition": f"{0:0400}", "consumerGroup": "g", "offset": 0, "metadata": "x" * 4096}
            ]
        },
    )
    ok(
        "/api/v1/traces",
        {"transactionId": "t0", "partitionId": partition, "traceNames": ["k"], "data": large[:500_000]},
    )
    ok("/api/v1/ephemeral/push", {"queue": "q", "messages": [{"payload": large[:500_000]}] * 2})
    query = ok("/streams/v1/queries", {"name": "s", "source_queue": "q", "config_hash": "h"})["query_id"]
    ok(
        "/streams/v1/cycle",
        {
            "query_id": query,
            "partition_id": partition,
            "state_ops": [{"type": "upsert", "key": "k", "value": large[:500_000]}],
        },
    )
    return {
        "queue": "q",
        "source_queue": "q",
        "partition": "p",
        "group": "g",
        "consumerGroup": "g",
        "ns": "n",
        "namespace": "n",
        "key": "k",
        "transactionId": "t0",
        "leaseId": leased["leaseId"],
        "partitionId": partition,
        "partition_id": partition,
        "partition_ids": [partition],
        "query_id": query,
        "txn": "t",
        "payload": "MTEx",
        "ttlSeconds": 600,
        "delayMs": 10**8,
        "offset": 0,
        "subscriptionTimestamp": "2020-01-01T00:00:00Z",
    }


@dataclasses.dataclass
class Place:
    """A string, number, array or map in a request. `build(text)` returns the JSON of the request
    with `text` in that place.

    `build(text, count)` also repeats the element of the innermost array around it."""

    name: str
    schema: dict
    build: Callable[..., str]
    repeatable: bool = False


class Generator(Schemas):
    def places(self, schema: dict, name: str, build: Callable[..., str], repeatable: bool = False) -> Iterator[Place]:
        for one in self.alternatives(schema):
            if "const" in one or "enum" in one or one["type"] == "boolean":
                continue
            if "properties" not in one:
                yield Place(name, one, build, repeatable)
            if one["type"] == "array":
                yield from self.places(
                    one.get("items", {}), f"{name}[]", lambda text, count=1: build(distinct_array_of(text, count)), True
                )
            for field, value in one.get("properties", {}).items():
                others = json.dumps(
                    {**{key: given for key, given in self.plain(one).items() if key != field}, field: None}
                )
                yield from self.places(
                    value,
                    f"{name}.{field}",
                    lambda text, count=1, head=others[:-5]: build(f"{head}{text}}}", count),
                    repeatable,
                )

    def ladders(self, place: Place) -> Iterator[Iterator[str]]:
        """Each ladder has bodies of falling size."""
        kind = place.schema["type"]
        if kind in ("integer", "number"):
            yield (place.build(str(number)) for number in (10**9, place.schema.get("maximum", 1000), 1))
        if kind in ("string", "any"):
            yield (place.build(f'"{"A" * size}"') for size in STRING_BYTES)
            if place.repeatable:
                yield (
                    place.build(f'"{"A" * size}"', min(count, room // (size + 500)))
                    for size, count in ((MIB - 2000, 64), (HEAD_BYTES_MAX, 256), (4000, 1000), (400, 1000), (200, 64))
                    for room in TOTAL_BYTES
                    if room == TOTAL_BYTES[0] or room < count * (size + 500)
                )
        if kind in ("array", "any"):
            elements = [
                json.dumps(self.plain(one)) for one in self.alternatives(place.schema.get("items", {"type": "integer"}))
            ]
            yield (place.build(array_of(elements[0], room // (len(elements[0]) + 1))) for room in TOTAL_BYTES[:3])
            for element, make in itertools.product(elements if kind == "array" else [], (array_of, distinct_array_of)):
                yield (place.build(make(element, count)) for count in ELEMENT_COUNTS)
        if kind == "object":
            yield (
                place.build("{" + ",".join(f'"{n}":"1"' for n in range(count)) + "}") for count in (10**6, 10_000, 256)
            )

    def requests(self, path: str, operation: dict) -> Iterator[tuple[str, Iterator[tuple[str, str]]]]:
        """Yields the name of what is inflated, and a ladder of targets and bodies."""
        parameters = {parameter["name"]: parameter for parameter in operation["parameters"]}
        media = operation.get("requestBody", {}).get("content", {}).get("application/json")
        bodies = (
            [json.dumps(one) for one in (self.plain(media["schema"]), media.get("example")) if one is not None]
            if media
            else [""]
        )

        def target(**changed) -> str:
            values = {
                name: self.plain(one["schema"], name)
                for name, one in parameters.items()
                if one["required"] or name in self.known
            } | changed
            return (
                path.format(**values)
                + "?"
                + urllib.parse.urlencode({name: values[name] for name in values if parameters[name]["in"] == "query"})
            )

        for name, parameter in parameters.items():
            numeric = self.alternatives(parameter["schema"])[0]["type"] == "integer"
            values = (10**9, 1000) if numeric else ("A" * size for size in STRING_BYTES if size <= HEAD_BYTES_MAX)
            yield name, ((target(**{name: value}), bodies[0]) for value in values)
        seen = set()  # the alternatives of a schema share many fields
        for place in self.places(media["schema"], "body", lambda text, count=1: text) if media else []:
            if (identity := (place.name, json.dumps(place.schema))) not in seen:
                seen.add(identity)
                for ladder in self.ladders(place):
                    yield place.name, ((target(), body) for body in ladder)
        yield "nothing", ((target(), body) for body in bodies)


def array_of(element: str, count: int) -> str:
    return f"[{f'{element},' * (count - 1)}{element}]"


def distinct_array_of(element: str, count: int) -> str:
    """Numbers the keys and transaction ids, because a repeated one may be rejected or skipped."""
    return (
        "["
        + ",".join([element, *(element.replace('"k"', f'"k{n}"').replace('"t0"', f'"t{n}"') for n in range(1, count))])
        + "]"
    )


def call(tenant, method: str, target: str, body: str) -> tuple[int, bytes]:
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", tenant.port, timeout=300)) as connection:
        connection.request(
            method, target, body.encode(), {**tenant.session.headers, "Content-Type": "application/json"}
        )
        response = connection.getresponse()
        return response.status, response.read()


def total_cpu_ms(broker) -> int:
    ticks = sum(map(int, pathlib.Path(f"/proc/{broker.process.pid}/stat").read_text().split()[13:15]))
    return 1000 * ticks // os.sysconf("SC_CLK_TCK")


def inflate(
    node, tenant, generator: Generator, method: str, path: str, operation: dict, only: str | None
) -> tuple[list[str], bool]:
    """Returns what exceeded a limit, and whether any request was accepted."""
    findings, accepted = [], False
    for name, ladder in generator.requests(path, operation):
        for target, body in ladder if only in (None, name) else []:
            cpu_ms = -total_cpu_ms(node.broker)
            with node.watch("http", "push") as load:
                status, response = call(tenant, method, target, body)
            growth_mib, cpu_ms = load.peak_mib - load.start_mib, cpu_ms + total_cpu_ms(node.broker)
            if (
                growth_mib > REQUEST_MIB_MAX
                or load.longest_step_ms["http"] > STEP_MS_MAX
                or cpu_ms > CPU_MS_MAX
                or load.failures
                or status == 500
            ):
                findings.append(
                    f"{method} {path}, {name}, {len(target) + len(body)} bytes: {status} with {len(response)} bytes, "
                    f"{growth_mib:.0f} MiB, {cpu_ms} ms, steps of {load.longest_step_ms} ms, "
                    f"failures {load.failures[:1]}"
                )
            if b"route_blocked" in response[:200]:
                return findings, True
            if status not in (400, 413):
                accepted = True
                break
    return findings, accepted


def sweep(work, select: Callable[[list], list], only: str | None = None) -> None:
    """`only` names the one place to inflate. After an operation that may change data, the next gets a new
    node with all of it."""
    findings, never_accepted, operations = [], [], None
    while operations != []:
        with small_node(work / uuid.uuid4().hex, tenants=0, QUEEN_CONNECTORS_HOSTS="db.example") as node:
            # The plan `pro` has every feature, and higher limits.
            tenant = lift_rate_limits(node.proxy.provision("sweep", plan="pro"))
            document = node.broker.get("/openapi.json").json()
            generator = Generator(document, prepare(tenant))
            operations = operations or select(operations_of(document))
            while operations:
                method, path, operation = operations.pop(0)
                found, accepted = inflate(node, tenant, generator, method, path, operation, only)
                findings += found
                never_accepted += [] if accepted else [f"{method} {path}"]
                if operation["x-queen-access"] != "read-only":
                    break
    assert not findings, "\n".join(findings)
    assert not never_accepted, "the generator makes no valid request for these; give their routes an example"


@pytest.mark.full
@pytest.mark.parametrize("shard", range(SHARDS))
def test_no_operation_takes_much_memory_or_holds_the_thread(work, shard):
    sweep(work, lambda operations: operations[shard::SHARDS])


def test_a_fetch_takes_little_memory_and_does_not_hold_the_thread(work):
    sweep(work, lambda operations: [one for one in operations if one[2]["operationId"] == "fetch"], "body.entries")


@pytest.mark.parametrize("variant", ["plain", "encrypted", "duplicate", "base64", "partitions", "transaction"])
@pytest.mark.sample(2)
def test_the_largest_push_that_is_accepted_stays_within_the_limit(work, variant):
    """Its payloads compress just enough to be stored that way, which takes the most copies."""
    count = 5000 if variant == "partitions" else 40
    text = base64.b64encode(random.Random(1).randbytes(9 * MIB)).decode()

    def body(total: int) -> dict:
        size = total // count // 4 * 4
        items = [
            {
                "queue": "q",
                "partition": str(n if variant == "partitions" else 0),
                "transactionId": str(n),
                "payloadBase64" if variant == "base64" else "payload": text[n * size : (n + 1) * size],
            }
            for n in range(count)
        ]
        return {"operations": [{"type": "push", "items": items}]} if variant == "transaction" else {"items": items}

    with small_node(
        work / "data", tenants=0, **({"QUEEN_ENCRYPTION_KEY": "7" * 64} if variant == "encrypted" else {})
    ) as node:
        tenant = node.proxy.provision("large", plan="pro")
        node.proxy.cp_ok(
            "PUT",
            "/clusters/large/overrides",
            dict.fromkeys(["max_req_per_sec", "max_msgs_per_sec", "max_partitions_per_queue"]),
        )
        configure(tenant, "q", encryptionEnabled=variant == "encrypted")
        tenant.push(
            [
                {
                    "queue": "q",
                    "partition": "0",
                    "transactionId": "0" if variant == "duplicate" else "first",
                    "payload": 1,
                }
            ]
        )
        for total in range(9 * MIB, 0, -MIB // 2):
            with node.watch("push") as load:
                response = tenant.post(
                    "/api/v1/transaction" if variant == "transaction" else "/api/v1/push", body(total)
                )
            print(f"{total / MIB} MiB: {response.status_code}, +{load.peak_mib - load.start_mib:.0f} MiB")
            assert load.peak_mib - load.start_mib <= REQUEST_MIB_MAX
            assert not load.failures
            if response.ok:
                break
            assert status_and_code(response) == (413, "body_too_large")
            assert f"the limit is {REQUEST_MIB_MAX * MIB}; split the request" in response.text
            assert tenant.get("/api/v1/resources/queues/q").json()["totals"]["total"] == 1
        assert 3 * MIB <= total < 9 * MIB


def test_a_node_of_2_gib_accepts_a_push_of_the_largest_body(make_broker):
    broker = make_broker(QUEEN_MEMORY_LIMIT_MB="2048").start()
    assert (
        broker.post(
            "/api/v1/push", repeated("", "items", {"queue": "q", "payload": "x" * 6670}, 10_000)[1].ljust(64 * MIB)
        ).status_code
        == 201
    )


def test_the_originals_of_many_duplicates_are_read_once(broker):
    def items(numbers) -> list[dict]:
        return [{"queue": "q", "transactionId": str(number), "payload": "x" * 4000} for number in numbers]

    ids = [
        result["message_id"] for numbers in (range(2000), range(2000, 2002)) for result in broker.push(items(numbers))
    ]
    before = total_cpu_ms(broker)
    assert [result["message_id"] for result in broker.push(items(reversed(range(2002))))] == ids[::-1]
    assert total_cpu_ms(broker) - before < 1000


def repeated(path: str, field: str, element: dict, count: int) -> tuple[str, bytes]:
    return path, f'{{"{field}":{array_of(json.dumps(element), count)}}}'.encode()


def test_the_results_of_a_kv_batch_stay_within_the_limit(work):
    """With this size, a response that doubled its buffer would do so just before its end."""
    with small_node(work / "data") as node:
        assert (
            node.tenants[0]
            .post(
                "/api/v1/kv",
                {"operations": [{"op": "put", "ns": "n", "key": "k", "value": "x" * 60_000, "forever": True}]},
            )
            .ok
        )
        with node.watch("push") as load:
            assert (
                node.tenants[0]
                .post(*repeated("/api/v1/kv", "operations", {"op": "get", "ns": "n", "key": "k"}, 256))
                .ok
            )
        assert load.peak_mib - load.start_mib <= REQUEST_MIB_MAX


@pytest.mark.full
@pytest.mark.parametrize("kind", ["bodies", "results"])
def test_tenants_that_read_no_responses_fail_no_push_of_another(work, kind):
    if kind == "bodies":  # each response repeats its request
        requests = [
            repeated("/api/v1/ack/batch", "acknowledgments", {"transactionId": "x" * 16_000, "partitionId": "1"}, 300)
        ] * 4
    else:
        requests = [
            repeated("/api/v1/kv", "operations", {"op": "get", "ns": "n", "key": "k"}, count)
            for count in [256] * 8 + [15] * 12
        ]
    with small_node(work / "data", tenants=4) as node, contextlib.ExitStack() as stack:
        for tenant in node.tenants:
            assert tenant.post(
                "/api/v1/kv",
                {"operations": [{"op": "put", "ns": "n", "key": "k", "value": "x" * 65_000, "forever": True}]},
            ).ok

        def send(tenant, path: str, body: bytes) -> None:
            client = stack.enter_context(socket.create_connection(("127.0.0.1", tenant.port), timeout=120))
            with contextlib.suppress(ConnectionError):  # the node closes those that it refuses
                client.sendall(
                    f"POST {path} HTTP/1.1\r\nHost: {tenant.slug}.queen.test\r\nAuthorization: Bearer {tenant.key}\r\n"
                    f"Content-Type: application/json\r\nContent-Length: {len(body)}\r\n\r\n".encode()
                )
                client.sendall(body)
                client.recv(1)

        with node.watch("push") as load, concurrent.futures.ThreadPoolExecutor(80) as pool:
            sent = [pool.submit(send, tenant, *request) for request in requests for tenant in node.tenants]
            while concurrent.futures.wait(sent, 0.1).not_done:
                node.bystander.push([{"queue": "probe", "payload": "x" * 200_000}])
            for one in sent:
                one.result()
        assert load.peak_mib < LIMIT_MIB / 2
        assert not load.failures
