"""Calls every operation of /openapi.json with the credential of one party, and the names and ids of another.

Each request goes to two brokers, of which only one has the other party's data. If their responses are equal, the caller
has read nothing of that data and cannot tell that it exists. The caller has the role admin, so that only grants stop
it. The requests are made from the schemas, so a new route is covered once it is declared."""

import contextlib
import dataclasses
import json
import re
import uuid

import pytest

from backups import BACKUPS
from iceberg_readers import ICEBERG, TABLES
from named_requests import NEEDED, NamedRequests, all_foreign, encode, hostile_to, names_in, replace_names
from openapi_values import operations_of
from proxy import start_proxy
from tenant_sinks import NODE_SETTINGS, sink_body
from test_role_matrix import NODE_WIDE
from tokens import HMAC_SETTINGS, token
from twin_calls import Caller, Reply
from waiting import wait_until

OWN, OTHER = "dev-1", "dev-12"  # one is a prefix of the other
MARKERS = {OWN: "mine", OTHER: "s3cr3t"}
ON_QUEUES, ON_KEYS = ["produce", "consume", "read", "manage"], ["read", "write"]
CLUSTER_WIDE = NODE_WIDE + "|/api/v1/access/(rules.*|check)"
# These are patterns of places: the id of an operation, then the path of a name in its request.
# These fail without grants too: the schema allows more than the route, a table outlives its queue, and
# only a key can mint. The grants of connectors are tested in tests/e2e/postgres/test_routes.py. No queue has
# a latest table during the reads; tests/e2e/sink/test_latest_routes.py has their grants.
INVALID = (
    r"icebergReject|transaction.*getPrefix|checkOwnAccess|dropLakeTable|getLakeLatest|mintClientToken|.*Connector\b"
)
# A foreign name here is ignored, or fails only its own item.
TOLERATED = r"putLakeColumns.body|claimStreamsPartitions.body.partition_ids|icebergReportMetrics"
# A tenant has one set of query names, so a refusal tells that the name is taken (docs/reference/access.md).
SHOWS_EXISTENCE = r"registerStreamsQuery.body.name"
# These go on after their response, so the two brokers differ for a while.
IN_BACKGROUND = r"startRedrive|erasePartition"
# These neither show nor change any of the data that a party has here.
REACH_NOTHING = (
    r"check(OwnAccess|ErasureSignature)|mintClientToken|retentionHistory|iceberg(.*Namespace|ReportMetrics)|(continue|"
    r"acknowledge|compact|decode|repair|giveUp)Lake|getLakeLatest|.*Connector$"
)
# decodeLakeTable needs a sink with a schema registry. No message has a schema, so nothing connects to it.
REGISTRY_URL = "http://127.0.0.1:1"


@dataclasses.dataclass
class Layout:
    grants: list[dict]
    shared: set[str]  # the kinds of names that are the same for both parties
    guarded: set[str]  # the kinds of which a foreign one must fail a write, and in the path any request
    usable: str  # matches the operations that must succeed with the caller's own names


QUEUES = Layout(
    [
        {"queue": f"queue.{OWN}", "ops": ON_QUEUES},
        {"timers": f"queue.{OWN}", "ops": ON_KEYS},
        {"kv": f"ns.{OWN}", "ops": ON_KEYS},
        {"kv": "queen-locks", "key": f"lock.{OWN}", "ops": ON_KEYS},
    ],
    shared={"catalog", "trace"},
    guarded={"queue", "partitionId", "partitionUuid", "queryId"},
    usable="(?!(popDiscovery|deleteGroup|setSubscription)$).*",
)
DEVICES = Layout(
    [
        {"queue": "queue", "partition": "{sub}", "ops": ON_QUEUES},
        {"queue": "queue", "partition": "{sub}/k", "ops": ["produce"]},  # for the key of its messages
        {"timers": "queue", "key": "{sub}/*", "ops": ON_KEYS},
        {"kv": "ns", "key": "{sub}/*", "ops": ON_KEYS},
        {"kv": "queen-locks", "key": "lock.{sub}", "ops": ON_KEYS},
    ],
    shared={"catalog", "trace", "queue", "group", "ns", "query", "queryId"},
    guarded={"partition", "partitionId", "partitionUuid"},
    usable=(
        "push|transaction|ack(Batch)?|extendLease|fetch.*|.*Partition|kv.*|locks|.*[tT]imers?|ephemeral(Push|Pop|Ack)|.*Messages?"
    ),
)


def start(broker, bucket, source: str, grants: list[dict]) -> tuple[Caller, Caller, dict]:
    """Returns an administrator, a caller that has `grants` from `source`, and the OpenAPI document."""
    queues = f"queue,queue.{OWN},queue.{OTHER}"
    prefix = str(uuid.uuid4())
    if source in ("claim", "rules"):
        lake = bucket.settings(queues, prefix, **ICEBERG, QUEEN_S3_REGISTRY_URL=REGISTRY_URL)
        broker.start(**HMAC_SETTINGS, **lake, QUEEN_S3_MAINTENANCE="true")
        admin = Caller(broker.port, token(role="admin", sub="root"))
        if source == "rules":
            admin.ok(f"access/rules/{OWN}", {"grants": grants}, "PUT")
        credential = token(role="admin", sub=OWN, **({"grants": grants} if source == "claim" else {}))
        return admin, Caller(broker.port, credential), admin.ok("/openapi.json")

    unthrottled = {"QUEEN_KV_READ_RATE": "100000", "QUEEN_KV_WRITE_RATE": "100000"}
    proxy = start_proxy(broker, **NODE_SETTINGS, **unthrottled, QUEEN_PROXY_SHARED_HOSTS="127.0.0.1")
    tenant = proxy.provision("acme", overrides={"max_req_per_sec": None, "max_msgs_per_sec": None})
    sink = sink_body(
        bucket, queues=queues, prefix=prefix, format="parquet", table="iceberg", maxWindowMs=200, maintenance=True
    )
    proxy.cp_ok("PUT", "/clusters/acme/s3", sink | {"registryUrl": REGISTRY_URL})
    if source == "key":  # which has no subject
        credential = tenant.with_new_key(grants=json.loads(json.dumps(grants).replace("{sub}", OWN))).key
    else:
        credential = tenant.with_new_key(grants=grants).post("/api/v1/tokens", {"sub": OWN}).json()["token"]
    return Caller(proxy.port, tenant.key), Caller(proxy.port, credential), broker.get("/openapi.json").json()


class Party:
    """The data of one party on one broker. Until `store()`, its names and ids refer to nothing."""

    def __init__(self, admin: Caller, layout: Layout, subject: str):
        self.admin, self.layout, self.marker = admin, layout, MARKERS[subject]
        self.names = {
            kind: kind if kind in layout.shared else f"{kind}.{subject}"
            for kind in ("queue", "group", "ns", "lock", "query", "trace", "dead", "leased", "unused")
        }
        self.names |= {"partition": subject, "key": f"{subject}/k", "catalog": "queen"}
        self.queue = f"resources/queues/{self.names['queue']}"
        self.partition = f"{self.queue}/partitions/{subject}"
        self.place = {"queue": self.names["queue"], "partition": subject}

    def store(self) -> None:
        self.store_messages()
        ok, names, marker = self.admin.ok, self.names, self.marker
        ok(
            "traces",
            {
                "transactionId": names["leased"],
                "partitionId": names["partitionId"],
                "traceNames": [*map(names.get, ("trace", "lock"))],
                "data": marker,
            },
        )
        ok("kv/{ns}/{key}".format(**names), {"value": marker, "forever": True}, "PUT")
        ok(
            "timers",
            [
                {
                    "op": "schedule",
                    **self.place,
                    "timerKey": names["key"],
                    "delayMs": 10**9,
                    "txn": marker,
                    "payload": "MTEx",
                }
            ],
        )
        names["token"] = ok("locks", [{"op": "acquire", "name": names["lock"], "ttlSeconds": 7200, "owner": marker}])[
            "results"
        ][0]["token"]
        names["queryId"] = ok(
            "/streams/v1/queries", {"name": names["query"], "source_queue": names["queue"], "config_hash": "k"}
        )["query_id"]
        ok(
            "/streams/v1/cycle",
            {
                "query_id": names["queryId"],
                "partition_id": names["partitionId"],
                "state_ops": [{"key": names["key"], "value": marker}],
            },
        )
        ok("ephemeral/configure", {"queue": names["queue"], "options": {"leaseSeconds": 3600}})
        ok("ephemeral/push", {**self.place, "messages": [{"payload": marker}] * 2})
        names["ephemeral"] = ok(
            "ephemeral/pop?queue={queue}&partition={partition}&group={group}&batch=1".format(**names)
        )["messages"][0]["id"]

    def store_messages(self) -> None:
        """One is a dead letter, one is leased and one is pending."""
        ok, names, marker = self.admin.ok, self.names, self.marker
        # The caller's group also reads the other's queue.
        groups = sorted({names["group"], names["group"].replace(OTHER, OWN)})
        ok(
            "configure",
            {"queue": names["queue"], "namespace": names["ns"], "task": names["ns"], "options": {"leaseTime": 7200}},
        )
        items = [
            {**self.place, "transactionId": name, "key": names["key"], "payload": marker}
            for name in (names["dead"], names["leased"], marker)
        ]
        first = ok("push", {"items": items})[0]["offset"]
        names["redrive"] = ok("redrives", self.place)["id"]
        ok(
            "transaction",
            {
                "positions": [
                    {**self.place, "consumerGroup": group, "offset": first, "subscriptionMode": "all"}
                    for group in groups
                ]
            },
        )
        pop = "pop/queue/{queue}/partition/{partition}?subscriptionMode=all&batch=1&consumerGroup=".format(**names)
        names["partitionId"] = ok(pop + names["group"])["partitionId"]
        ok(
            "ack",
            {
                "transactionId": names["dead"],
                "partitionId": names["partitionId"],
                "consumerGroup": names["group"],
                "status": "dlq",
                "error": marker,
            },
        )
        names["lease"] = {group: ok(f"{pop}{group}&consumer={marker}")["leaseId"] for group in groups}[names["group"]]
        names["letter"] = ok("dlq?queue={queue}&partition={partition}".format(**names))["messages"][0]["id"]
        names["partitionUuid"] = ok(self.partition)["id"]
        names["cursor"] = ok(f"{self.queue}/search?pointer=&limit=1&partition={names['partition']}")["next"]

    def has_been_maintained(self) -> bool:
        [row] = [row for row in self.admin.ok("lake")["queues"] if row["name"] == self.names["queue"]]
        is_recorded = self.admin.ok(f"{self.partition}/erasure")["lake"]["state"] != "pending"
        return is_recorded and (row.get("maintenance") or {}).get("running") is False

    def remove(self) -> None:
        whole_queue = "queue" not in self.layout.shared
        self.admin.call(f"{self.partition}/resume", {})
        self.admin.call(self.queue if whole_queue else f"{self.partition}?force=true", method="DELETE")
        self.admin.ok(
            "kv",
            [
                {"op": "delete", "ns": ns, "key": key}
                for ns, key in (("queen-locks", self.names["lock"] + "#0"), (self.names["ns"], self.names["key"]))
            ],
        )
        if whole_queue:
            self.admin.call(f"ephemeral/queue/{self.names['queue']}", method="DELETE")

    def snapshot(self) -> dict:
        """What an administrator sees of the party."""
        names, call = self.names, self.admin.call
        paths = [
            self.partition,
            f"{self.queue}/limits",
            "dlq?queue={queue}&partition={partition}",
            "messages?queue={queue}&partition={partition}",
            "traces/{partitionId}/{leased}",
            "traces/{partitionId}/{dead}",
            "kv/{ns}/{key}",
            "timers/{queue}/{key}",
            "lake/queues/{queue}/columns",
        ]
        found = {path: call(path.format(**names)).text for path in paths}
        found["lock"] = call("locks", [{"op": "get", "name": names["lock"]}]).text
        found["stream"] = call(
            "/streams/v1/state/get", {"query_id": names["queryId"], "partition_id": names["partitionId"]}
        ).text
        found = {path: re.sub(r'"(now|consumers)":[^,}]+', "", text) for path, text in found.items()}
        for path, field in [
            ("redrives?queue={queue}", "redrives"),
            (f"{self.queue}/pauses", "pauses"),
            ("timers/{queue}", "rows"),
            ("ephemeral/queues/{queue}/depth", "partitions"),
        ]:
            rows = json.loads(call(path.format(**names)).text).get(field, [])
            found[path] = [row for row in rows if row["partition"] != OWN or "queue" not in self.layout.shared]
        for path, field in [
            ("resources/queues", "options"),
            ("ephemeral/queues", "options"),
            ("lake", "retentionSeconds"),
        ]:
            found[path] = [
                row.get(field)
                for row in self.admin.ok(path)["queues"]
                if names["queue"] in (row.get("name"), row.get("queue"))
            ]
        found["latest"] = json.loads(call(f"lake/queues/{names['queue']}/latest").text).get("key")
        found["erasure"] = json.loads(call(f"{self.partition}/erasure").text).get("erasedBefore")
        found["groups"] = {
            row["name"]: row["subscriptionTimestamp"]
            for row in self.admin.ok("consumer-groups")
            if row["queueName"] == names["queue"] and row["subscriptionTimestamp"]
        }
        return found | {"table": call(f"{TABLES}/{names['queue']}", method="HEAD")}


class World:
    def __init__(self, broker, bucket, layout: Layout, source: str):
        self.admin, self.caller, self.document = start(broker, bucket, source, layout.grants)
        # An erasure's counts include those of an earlier one that is still running. An open backup keeps all
        # erasures running, or the two brokers would complete them at different times.
        Caller(broker.port, token(role="admin", sub="root")).ok(BACKUPS, {})

        self.own, self.other = Party(self.admin, layout, OWN), Party(self.admin, layout, OTHER)

    def send(self, method: str, path: str, request: dict) -> Reply:
        named = replace_names(request, lambda name: (self.other if name.foreign else self.own).names[name.kind])
        return self.caller.send(method, *encode(path, named))


@dataclasses.dataclass
class Operation:
    method: str
    path: str
    id: str
    writes: bool
    requests: list[dict]

    @property
    def uses_up_data(self) -> bool:
        return self.writes and "/lake/" not in self.path

    def valid_places(self, request: dict) -> set[str]:
        return {place for place in (self.id, *dict(names_in(request, self.id))) if not re.match(INVALID, place)}


class Twins:
    """Two brokers on one stopped clock. `real` has both parties, and `alone` only the caller."""

    def __init__(self, make_broker, bucket, clock, layout: Layout, source: str):
        clock.advance(60 - clock.now() % 60)  # so that all metrics fall into one minute
        self.worlds = [
            World(make_broker(name, METRICS_FLUSH_MS="1000", QUEEN_RAFT_QLOG_ZSTD_LEVEL="0"), bucket, layout, source)
            for name in ("real", "alone")
        ]
        self.real, self.alone = self.worlds
        self.used = False
        parties = [self.real.own, self.alone.own, self.real.other]
        for party in parties:
            party.admin.ok("push", {"items": [{**party.place, "payload": 0}]})
            party.admin.ok(f"{party.partition}/erasure", {})
            party.store()
        # Partitions are numbered in sequence, so the caller could come to own the number of the other's.
        self.alone.other.names = self.real.other.names | {"partitionId": "999999"}
        clock.advance(2.5)
        for party in parties:
            wait_until(lambda: party.admin.call(f"{TABLES}/{party.names['queue']}").succeeded, interval=0.1)
            wait_until(lambda: party.names["queue"] in party.admin.ok("analytics/queue-ops")["queues"], interval=0.1)
            # Columns that the first pass of maintenance finds would get a window of their own.
            wait_until(party.has_been_maintained, interval=0.1)
            party.admin.ok(f"lake/queues/{party.names['queue']}/columns", {"columns": NEEDED["columns"][:1]}, "PUT")

    def operations(self, thorough: bool) -> list[Operation]:
        """Reads come first, and then the lake's writes, because a table does not follow its queue
        while the clock stands."""
        requests = NamedRequests(self.real.document, thorough)
        found = [
            Operation(method, path, one["operationId"], one["x-queen-access"] != "read-only", requests.of(path, one))
            for method, path, one in operations_of(self.real.document)
        ]
        return sorted(found, key=lambda one: (one.writes, one.uses_up_data, one.method == "DELETE"))

    def send(self, operation: Operation, request: dict) -> tuple[Reply, str | None]:
        """Returns the response of the broker with both parties, and what it reveals."""
        real, alone = (world.send(operation.method, operation.path, request) for world in self.worlds)
        self.used |= operation.uses_up_data and real.succeeded
        if MARKERS[OTHER] in real.text:
            return real, f"reads {real}"
        return (
            real,
            None
            if real == alone or real.comparable() == alone.comparable()
            else f"gets {real.comparable()}\n  but alone {alone.comparable()}",
        )

    def restore(self, parties: list[Party]) -> bool:
        """Stores their data anew if a request may have used it up, and returns whether it has."""
        used, self.used = self.used, False
        for party in parties if used else []:
            party.remove()
            if party is not self.alone.other:
                party.store()
        return used


def never_succeeding(operation: Operation, requests: list[dict], send, restore) -> set[str]:
    """Sends all requests, and returns the places that were in no successful one. A request may use up
    what the next needs."""
    missing = set().union(*map(operation.valid_places, requests))
    for request in requests:
        reply = send(request)
        if not reply.succeeded and reply.status != 400 and missing & operation.valid_places(request) and restore():
            reply = send(request)
        if reply.succeeded:
            missing -= operation.valid_places(request)
    restore()
    return missing


def attack(twins: Twins, layout: Layout, operation: Operation, thorough: bool) -> list[str]:
    """Returns what the operation has revealed, wrongly accepted or wrongly refused."""
    findings = []

    def must_fail(place: str, kind: str) -> bool:
        in_path = "{" + place.partition(".parameters.")[2] + "}" in operation.path
        return kind in layout.guarded and (operation.writes or in_path) and not re.match(TOLERATED, place)

    def send(request: dict) -> Reply:
        reply, revealed = twins.send(operation, request)
        if revealed and not operation.writes and not findings and MARKERS[OTHER] not in reply.text:
            with contextlib.suppress(AssertionError):  # the brokers refresh their statistics at different times
                reply, revealed = wait_until(
                    lambda: twins.send(operation, request), lambda again: not again[1], seconds=20, interval=0.2
                )
        foreign = {place: name.kind for place, name in names_in(request, operation.id) if name.foreign}
        if reply.status == 403 and SHOWS_EXISTENCE in foreign:
            revealed = None
        if revealed or reply.status == 500 or (reply.succeeded and any(must_fail(*one) for one in foreign.items())):
            findings.append(f"{request}\n  {revealed or reply}")
        if re.match(IN_BACKGROUND, operation.id):
            restore()
        return reply

    def restore() -> bool:
        return twins.restore([world.own for world in twins.worlds])

    if re.fullmatch(CLUSTER_WIDE, operation.path):
        reply = send(operation.requests[0])
        return findings if reply.status == 403 or "route_blocked" in reply.text else [f"is not refused: {reply}"]
    for request in hostile_to(operation.requests, layout.shared, thorough):
        send(request)
    missing = never_succeeding(operation, operation.requests, send, restore)
    if missing and re.fullmatch(layout.usable, operation.id):
        findings.append(f"fails with its own names in {missing}: {send(operation.requests[0])}")
    return findings


@pytest.mark.parametrize("layout", [QUEUES, DEVICES], ids=["queues", "devices"])
@pytest.mark.parametrize(
    "source, thorough",
    [
        pytest.param("claim", False, id="quick"),
        *(
            pytest.param(source, True, marks=pytest.mark.full, id=source)
            for source in ("claim", "rules", "key", "client-token")
        ),
    ],
)
def test_nothing_of_another_party_is_read_changed_or_shown_to_exist(
    make_broker, bucket, clock, layout, source, thorough
):
    twins = Twins(make_broker, bucket, clock, layout, source)
    findings, before, operations = [], twins.real.other.snapshot(), twins.operations(thorough)
    for operation in operations:
        findings += [f"{operation.id} {finding}" for finding in attack(twins, layout, operation, thorough)[:2]]
        # A resume would undo a pause before the last snapshot.
        compares = operation is operations[-1] or "pause" in operation.id or (thorough and operation.writes)
        if compares and (after := twins.real.other.snapshot()) != before:
            findings.append(
                f"changed after {operation.id}: "
                f"{[(before[part], after[part]) for part in before if before[part] != after[part]]}"
            )
            before = after
    assert not findings, "\n".join(findings)


def reach(twins: Twins, operation: Operation) -> list[str]:
    """Returns why the operation's requests would not show a missing check."""
    other, noticed = twins.real.other, []
    requests = [all_foreign(request, QUEUES.shared) for request in operation.requests]

    def send(request: dict) -> Reply:
        before = operation.writes and not any(noticed) and other.snapshot()
        reply, revealed = twins.send(operation, request)
        assert reply.status != 500, (operation.id, request, reply)
        noticed.append(revealed or (before and other.snapshot() != before))
        return reply

    if missing := never_succeeding(operation, requests, send, lambda: twins.restore([other, twins.alone.other])):
        return [f"{operation.id} has no valid request for {missing}: {send(requests[0])}"]
    return (
        []
        if any(noticed) or requests == operation.requests or re.match(REACH_NOTHING, operation.id)
        else [f"{operation.id} reaches nothing"]
    )


@pytest.mark.full
def test_without_grants_the_same_requests_succeed_and_are_noticed(make_broker, bucket, clock):
    twins = Twins(make_broker, bucket, clock, QUEUES, "claim")
    for world in twins.worlds:
        world.caller = world.admin
    findings = [
        finding
        for one in twins.operations(thorough=True)
        if not re.fullmatch(CLUSTER_WIDE, one.path)
        for finding in reach(twins, one)
    ]
    assert not findings, "\n".join(findings)
