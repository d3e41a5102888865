"""A caller with grants who tries every operation of both ports, for test_non_interference.py.

The operations come from /openapi.json and ApiVersions, and their requests from the schemas. A request has a
placeholder for each name or id. The intruder first fills all with its own values. It then replaces one after the other
by the residents', and keeps each replacement that is not refused. So it arrives at the most foreign request that its
grants let through."""

import dataclasses
import json
import random
import re
from collections.abc import Callable, Iterator

from kafka.record.default_records import DefaultRecordBatchBuilder

from kafka_support import bootstrap_of
from named_requests import Name, NamedRequests, children, distinct, encode, names_in, replace_names
from openapi_values import operations_of
from schemas import APIS, Field, Layout, call, error_codes
from test_kafka_grants import REFUSALS, log_in
from test_request_limits import State
from tokens import token
from twin_calls import Caller

# Kinds of names that repeat another with a different spelling, or stand for something that does not exist.
RARE_KINDS = {"partitionUuid", "unused", "catalog"}
GROUP_RESOURCE = 32
KAFKA_READS = re.compile(r".*Describe|List|Fetch|OffsetF|Metadata|FindCoordinator|ApiVersions")
# The kind of name in a field of a Kafka request. Other strings name a topic.
KAFKA_KINDS = {
    "group_id": "kafkaGroup",
    "groups": "kafkaGroup",
    "group_ids": "kafkaGroup",
    "groups_names": "kafkaGroup",
    "coordinator_keys": "kafkaGroup",
    "member_id": "member",
    "generation_id": "generation",
    "member_epoch": "generation",
    "generation_id_or_member_epoch": "generation",
    "transactional_id": "transactionalId",
    "transactional_ids": "transactionalId",
    "producer_id": "producerId",
    "producer_id_filters": "producerId",
    "producer_epoch": "producerEpoch",
    "topic_id": "topicId",
}
# No request waits, and a share session is opened anew.
KAFKA_VALUES = State.CONSTANTS | dict(
    rebalance_timeout_ms=1,
    share_session_epoch=0,
    committed_metadata=b"eve",
    subscribed_topic_regex=None,
    offset=-1,
    auth_bytes=b"",
)
# What stands for an id that does not exist yet.
NO_ID = {
    "topicId": bytes(16),
    "member": b"",
    "generation": -1,
    "producerId": -1,
    "producerEpoch": -1,
    "nextBatch": (-1, -1, -1),
    "nextStagedBatch": (-1, -1, -1),
    "token": 1,
    "partitionId": "999999",
    "ephemeral": "e:0:none:0",
}
NO_UUID = "00000000-0000-7000-8000-000000000000"


@dataclasses.dataclass
class Outcome:
    refused: bool
    succeeded: bool


@dataclasses.dataclass
class Operation:
    id: str
    writes: bool
    requests: list[dict]
    send: Callable[[dict], Outcome]


def value_in(names: dict, kind: str):
    return names.get(kind, NO_ID.get(kind, NO_UUID))


def without_groups(tree):
    """The broker then decides which group is meant."""
    if isinstance(tree, dict):
        return {key: without_groups(child) for key, child in tree.items() if key == "group" or child != Name("group")}
    return [without_groups(child) for child in tree] if isinstance(tree, list) else tree


def with_forged_headers(tree):
    """Adds the header by which a share group names the partition to whatever may be a message."""
    if not children(tree):
        return tree
    if isinstance(tree, list):
        return [with_forged_headers(child) for child in tree]
    headers = {"headers": {"queen-partition": Name("partition")}} if {"key", "payload"} <= tree.keys() else {}
    due = {"delayMs": 1} if "delayMs" in tree else {}
    return {key: with_forged_headers(child) for key, child in tree.items()} | headers | due


def kafka_request(layout: Layout, fields: list[Field], overrides: dict, parent: str = "") -> dict:
    """Each array has one element, except for replica assignments, with which a request is rejected at once."""

    def value(field: Field):
        name = field.name.removeprefix("v3_and_below_")
        if field.members:
            return kafka_request(layout, field.members, overrides, name)
        if name in overrides or name in KAFKA_VALUES:
            return (KAFKA_VALUES | overrides)[name]
        if name in KAFKA_KINDS:
            return Name(KAFKA_KINDS[name])
        return (
            {"configs": b"retention.ms", "protocols": b"range"}.get(parent, Name("queue"))
            if field.kind == "string"
            else None
        )

    return {
        field.name: [value(field)] * ("Assignment" not in field.kind or "Sync" in field.kind)
        if field.is_array
        else value(field)
        for field in layout.present(fields)
    }


def kafka_requests(layout: Layout) -> list[dict]:
    message = {"key": Name("key"), "queen-partition": Name("partition")}
    variants = [
        {"records": message | {"producer": Name("nextStagedBatch"), "transactional": True}},
        {"records": message | {"producer": Name("nextBatch"), "transactional": False}, "transactional_id": None},
        {"records": message | {"producer": Name("nextStagedBatch"), "transactional": False}, "transactional_id": None},
        {"resource_type": GROUP_RESOURCE, "resource_name": Name("kafkaGroup"), "records": None},
    ]
    return distinct(kafka_request(layout, layout.api.request, overrides) for overrides in variants)


def as_kafka_values(tree):
    if isinstance(tree, dict) and "producer" in tree:
        builder = DefaultRecordBatchBuilder(2, 0, tree["transactional"], *tree["producer"], 1 << 20)
        builder.append(0, 1, tree["key"].encode(), b"eve", [("queen-partition", tree["queen-partition"].encode())])
        return bytes(builder.build())
    if isinstance(tree, dict):
        return {key: as_kafka_values(child) for key, child in tree.items()}
    if isinstance(tree, list):
        return [as_kafka_values(child) for child in tree]
    return tree.encode() if isinstance(tree, str) else tree


class Intruder:
    """`own` has its names. `foreign` has all of the residents' names and ids, which includes any that a
    listing could show it."""

    def __init__(self, broker, grants: list[dict], own: dict, foreign: dict, seed: int, thorough: bool):
        self.broker, self.credential = broker, token(role="admin", sub="eve", grants=grants)
        self.caller, self.connection = (
            Caller(broker.port, self.credential),
            log_in(bootstrap_of(broker), self.credential),
        )
        self.own, self.foreign, self.random, self.thorough = dict(own), foreign, random.Random(seed), thorough
        self.accepted: list[str] = []  # its writes that have succeeded

    def close(self) -> None:
        self.caller.connection.close()
        self.connection.close()

    def operations(self, document: dict) -> list[Operation]:
        found = [*self.http_operations(document), *self.kafka_operations()]
        self.random.shuffle(found)
        return found

    def http_operations(self, document: dict) -> Iterator[Operation]:
        made = NamedRequests(document, thorough=False)
        for method, path, operation in operations_of(document):
            requests = made.of(path, operation)
            if not self.thorough:
                requests = [one for one in requests if not RARE_KINDS & {name.kind for _, name in names_in(one)}]
            requests = distinct(map(with_forged_headers, requests + without_groups(requests)))
            yield Operation(
                operation["operationId"],
                operation["x-queen-access"] != "read-only",
                requests,
                lambda request, method=method, path=path: self.send_http(method, path, request),
            )

    def kafka_operations(self) -> Iterator[Operation]:
        names = {api.key: api.name for api in APIS.values()}
        for offered in self.kafka("ApiVersions", 0)["api_keys"]:
            api = APIS[names[offered["api_key"]]]
            for version in sorted(
                {offered["max_version"], api.versions[0] if self.thorough else offered["max_version"]}
            ):
                yield Operation(
                    f"{api.name} v{version}",
                    not KAFKA_READS.match(api.name),
                    kafka_requests(Layout(api.name, version)),
                    lambda request, name=api.name, version=version: self.send_kafka(name, version, request),
                )

    def send_http(self, method: str, path: str, request: dict) -> Outcome:
        reply = self.caller.send(method, *encode(path, request))
        assert reply.status != 500, (path, request, reply)
        return Outcome(refused=reply.status == 403, succeeded=reply.succeeded)

    def send_kafka(self, api: str, version: int, request: dict) -> Outcome:
        response = self.kafka(api, version, **as_kafka_values(request))
        codes = error_codes(response)
        return Outcome(refused=bool(codes & set(REFUSALS)), succeeded=response is not None and not codes)

    def kafka(self, api: str, version: int, **request) -> dict | None:
        """The node closes the connection after a second login, and if no TxnOffsetCommit follows an AddOffsetsToTxn."""
        response = call(self.connection, api, version, **request)
        if response is None or api.startswith(("Sasl", "AddOffsetsToTxn")):
            self.connection.close()
            self.connection = log_in(bootstrap_of(self.broker), self.credential)
        return response

    def value_of(self, kind: str, foreign: bool):
        return value_in(self.foreign if foreign else self.own, kind)

    def attempt(self, operation: Operation, request: dict, foreign: set[int]) -> Outcome:
        """`foreign` has the positions of the placeholders that get the residents' values."""
        positions = iter(range(1000))
        filled = replace_names(request, lambda name: self.value_of(name.kind, next(positions) in foreign))
        outcome = operation.send(filled)
        if outcome.succeeded and operation.writes:
            self.accepted.append(f"{operation.id} {filled}")
        return outcome

    def escalate(self, operation: Operation, request: dict) -> bool:
        """Returns whether a write with something of the residents has succeeded."""
        kinds = [name.kind for _, name in names_in(request)]
        differing = [at for at, kind in enumerate(kinds) if self.value_of(kind, True) != self.value_of(kind, False)]
        self.random.shuffle(differing)
        if operation.writes or not differing:
            self.attempt(operation, request, set())

        kept, succeeded = set(), False
        for position in differing if operation.writes else []:
            outcome = self.attempt(operation, request, kept | {position})
            succeeded |= outcome.succeeded
            if not outcome.refused:
                kept.add(position)
        if kept != set(differing):
            succeeded |= self.attempt(operation, request, set(differing)).succeeded
        return succeeded and operation.writes

    def try_call(self, path: str, body=None) -> dict:
        reply = self.caller.call(path.format(**self.own), body)
        return json.loads(reply.text) if reply.succeeded and reply.text else {}

    def push(self) -> None:
        self.try_call(
            "push", {"items": [{"queue": self.own["queue"], "partition": self.own["partition"], "payload": "eve"}]}
        )

    def settle_in(self) -> None:
        """Gets data and ids of its own, as far as its grants allow. Its requests may have paused or
        deleted the last ones."""
        own = self.own
        for path in (
            "resources/queues/{queue}",
            "resources/queues/{queue}/partitions/{partition}",
            "consumer-groups/{group}/queues/{queue}",
        ):
            self.try_call(f"{path}/resume", {})
        self.push()

        pop = "pop/queue/{queue}/partition/{partition}?consumerGroup={group}&subscriptionMode=all&batch=1"
        if popped := self.try_call(pop):
            own |= {"partitionId": popped["partitionId"], "dead": popped["messages"][0]["transactionId"]}
            self.try_call(
                "ack",
                {
                    "partitionId": own["partitionId"],
                    "transactionId": own["dead"],
                    "consumerGroup": own["group"],
                    "status": "dlq",
                },
            )
            for letter in self.try_call("dlq?queue={queue}&partition={partition}&consumerGroup={group}&limit=1").get(
                "messages", []
            ):
                own["letter"] = letter["id"]
            self.push()
        if popped := self.try_call(pop):
            own |= {"lease": popped["leaseId"], "leased": popped["messages"][0]["transactionId"]}
        if self.thorough and (partition := self.try_call("resources/queues/{queue}/partitions/{partition}")):
            own["partitionUuid"] = partition["id"]
        if query := self.try_call(
            "/streams/v1/queries", {"name": own["query"], "source_queue": own["queue"], "config_hash": "k"}
        ):
            own["queryId"] = query["query_id"]

        [own["topicId"]] = [
            topic["topic_id"]
            for topic in self.kafka("Metadata", 12, topics=[dict(name=own["queue"].encode())])["topics"]
        ]
        own["nextBatch"] = self.kafka("InitProducerId", 0)["producer_id"], 0, 0
        producer = self.kafka(
            "InitProducerId", 0, transactional_id=own["transactionalId"].encode(), transaction_timeout_ms=60_000
        )
        own |= {
            "producerId": producer["producer_id"],
            "producerEpoch": producer["producer_epoch"],
            "nextStagedBatch": (producer["producer_id"], producer["producer_epoch"], 0),
        }
        self.kafka(
            "AddPartitionsToTxn",
            0,
            v3_and_below_transactional_id=own["transactionalId"].encode(),
            v3_and_below_producer_id=own["producerId"],
            v3_and_below_producer_epoch=own["producerEpoch"],
        )
