"""The ordinary users of a broker, for test_non_interference.py.

Each activity takes steps that a seed decides. A step finishes what the last one began and begins something new,
so between steps there is always a lease, a transaction or a lock to disturb. All that the users get is appended
to `Residents.seen`."""

import dataclasses
import itertools
import json
import random
import re

from kafka.record import MemoryRecords

from kafka_support import bootstrap_of
from schemas import call, error_codes
from test_kafka_frames import batch, record
from test_kafka_grants import leaves, log_in
from tokens import token
from twin_calls import Caller

HOUR_MS = 3_600_000
TRANSACTIONAL = 0x10  # in the attributes of a batch
GENERATED_KAFKA_FIELDS = re.compile(
    r"(producer|member|topic)_id|leader|.*(time|timestamp)(_ms)?|port|records|.*_offset"
)
# They have grants too, as the intruder's neighbours would.
ALL_GRANTS = [{kind: "*", "ops": ["all"]} for kind in ("queue", "kafkaGroup", "transactionalId")] + [
    {kind: "*", "ops": ["read", "write"]} for kind in ("kv", "timers")
]


@dataclasses.dataclass
class Home:
    """Where the residents work."""

    queue: str
    partition: str
    keyed: bool = False
    # The partition of that queue to which the intruder may write. Its messages are left out of what is seen.
    intruders_partition: str | None = None


class Residents:
    """`names` has their current names and ids, by the kinds of named_requests.py and intruder.py."""

    def __init__(self, broker, home: Home, seed: int):
        credential = token(role="admin", sub="ada", grants=ALL_GRANTS)
        self.caller, self.connection = Caller(broker.port, credential), log_in(bootstrap_of(broker), credential)
        self.home, self.random, self.numbers, self.seen = home, random.Random(seed), itertools.count(), []
        self.place = {"queue": home.queue, "partition": home.partition}
        self.names = self.place | {
            "key": "ada" if home.keyed else "ada/k",
            "group": "ada",
            "ns": "billing",
            "lock": "lock.ada",
            "query": "ada",
            "trace": "ada",
            "kafkaGroup": "ada-members",
            "transactionalId": "ada",
        }

        config = dict(name=b"queen.partitioning", value=b"key" if home.keyed else b"number")
        created = self.kafka(
            "CreateTopics",
            7,
            topics=[dict(name=home.queue.encode(), num_partitions=1, replication_factor=-1, configs=[config])],
        )
        self.names["topicId"] = created["topics"][0]["topic_id"]
        self.http(
            "configure",
            {
                "queue": home.queue,
                "namespace": "billing",
                "task": "billing",
                "options": {"leaseTime": 3600, "retryDelay": 0},
            },
        )

    def close(self) -> None:
        self.caller.connection.close()
        self.connection.close()

    def http(self, path: str, body=None, method: str | None = None, *, shown=None):
        """`shown` selects the part of the response that is seen."""
        reply = self.caller.call(path, body, method)
        found = json.loads(reply.text) if reply.text else None
        if shown and reply.succeeded:
            reply = reply._replace(text=json.dumps(shown(found)))
        self.seen.append((re.sub(r"[-\w]{36}", "#", path), reply.comparable()))
        assert reply.succeeded, (path, reply)
        return found

    def kafka(self, api: str, version: int, **request) -> dict:
        response = call(self.connection, api, version, **request)
        self.seen.append(
            (api, [(name, value) for name, value in leaves(response) if not GENERATED_KAFKA_FIELDS.fullmatch(name)])
        )
        assert response is not None, (api, response)
        assert not error_codes(response), (api, response)
        return response

    def unique(self) -> str:
        return f"m{next(self.numbers)}"

    def push(self) -> None:
        items = [
            {**self.place, "transactionId": self.unique(), "key": self.names["key"], "payload": self.unique()}
            for _ in range(self.random.randint(1, 2))
        ]
        self.http("push", {"items": items})

    def pop(self, group: str) -> dict:
        """Pushes first, so that there is a message."""
        self.push()
        popped = self.http(
            "pop/queue/{queue}/partition/{partition}?subscriptionMode=all&batch=100&consumerGroup=".format(**self.place)
            + group,
            shown=lambda found: (
                found and [(one["data"], one.get("key"), one.get("deliveryAttempt")) for one in found["messages"]]
            ),
        )
        assert popped, f"the group {group} gets no message"
        self.names["partitionId"] = popped["partitionId"]
        return popped

    def produce(self, producer: tuple[int, int, int], **more) -> None:
        records = batch(
            record(self.names["key"].encode(), self.unique().encode()), 1, TRANSACTIONAL if more else 0, producer
        )
        self.kafka(
            "Produce",
            8,
            acks=-1,
            topic_data=[dict(name=self.home.queue.encode(), partition_data=[dict(records=records)])],
            **more,
        )


# ---- Activities. Each is a generator that yields after a step. ----


def consumer(users: Residents):
    names = users.names
    for status in itertools.chain(
        ["dlq"], iter(lambda: users.random.choice(["completed", "completed", "retry", "dlq"]), None)
    ):
        popped = users.pop("ada")
        names |= {"lease": popped["leaseId"], "leased": popped["messages"][-1]["transactionId"]}
        yield

        users.http(f"lease/{popped['leaseId']}/extend", {"seconds": 3600})
        ack = {
            "transactionId": names["leased"],
            "partitionId": popped["partitionId"],
            "leaseId": popped["leaseId"],
            "status": status,
        }
        users.http("ack", ack | {"consumerGroup": "ada"})
        if status == "dlq":
            letters = users.http(
                "dlq?queue={queue}&partition={partition}&consumerGroup=ada".format(**names),
                shown=lambda found: len(found["messages"]),
            )
            names |= {"letter": letters["messages"][0]["id"], "dead": ack["transactionId"]}
        if "redrive" not in names:
            names["partitionUuid"] = users.caller.ok("resources/queues/{queue}/partitions/{partition}".format(**names))[
                "id"
            ]
            names["redrive"] = users.http(
                "redrives", {**users.place, "consumerGroup": "ada", "error": "none"}, shown=lambda found: found["total"]
            )["id"]


def stream(users: Residents):
    query = users.http("/streams/v1/queries", {"name": "ada", "source_queue": users.home.queue, "config_hash": "k"})[
        "query_id"
    ]
    users.names["queryId"] = query
    while True:
        popped = users.pop("streams.ada")
        yield

        target = {"query_id": query, "partition_id": popped["partitionId"]}
        users.http("/streams/v1/state/get", target)
        users.http(
            "/streams/v1/cycle",
            target
            | {
                "state_ops": [{"key": users.names["key"], "value": users.unique()}],
                "ack": {"leaseId": popped["leaseId"]},
            },
        )


def worker_by_label(users: Residents):
    while True:
        users.push()
        label, taken = users.random.choice(["namespace", "task"]), []
        while text := users.caller.call(
            f"pop?{label}=billing&consumerGroup=worker&subscriptionMode=all&batch=1000&autoAck=true"
        ).text:
            taken += [
                one["data"]
                for one in json.loads(text)["messages"]
                if one["partition"] != users.home.intruders_partition
            ]
        users.seen.append((f"pop by {label}", taken))
        yield


def ephemeral_device(users: Residents):
    """Half of its partitions are new."""
    queue = users.home.queue
    users.http("ephemeral/configure", {"queue": queue, "options": {"leaseSeconds": 3600}})
    for partition in (name for number in itertools.count() for name in (users.home.partition, f"ada-{number}")):
        users.http(
            "ephemeral/push", {"queue": queue, "partition": partition, "messages": [{"payload": users.unique()}]}
        )
        [message] = users.http(f"ephemeral/pop?queue={queue}&partition={partition}&group=ada&batch=9")["messages"]
        users.names["ephemeral"] = message["id"]
        yield

        users.http("ephemeral/ack", {"queue": queue, "group": "ada", "acks": [{"id": message["id"]}]})
        users.http(
            f"ephemeral/queues/{queue}/depth",
            shown=lambda found: [one for one in found["partitions"] if one["partition"] == partition],
        )


def keeper_of_state(users: Residents):
    names = users.names
    value, timer = "kv/{ns}/{key}".format(**names), "timers/{queue}/{key}".format(**names)
    while True:
        users.http(value, {"value": users.unique(), "forever": True}, "PUT")
        users.http(
            "timers",
            [
                {
                    "op": "schedule",
                    **users.place,
                    "timerKey": names["key"],
                    "delayMs": 10**9,
                    "txn": users.unique(),
                    "payload": "MTEx",
                }
            ],
        )
        names["token"] = users.http(
            "locks", [{"op": "acquire", "name": names["lock"], "ttlSeconds": 3600, "owner": "ada"}]
        )["results"][0]["token"]
        yield

        users.http(value)
        users.http(timer)
        users.http("locks", [{"op": "release", "name": names["lock"], "token": names["token"]}])


def idempotent_producer(users: Residents):
    producer_id = users.kafka("InitProducerId", 0)["producer_id"]
    for sequence in itertools.count():
        users.produce((producer_id, 0, sequence))
        users.names["nextBatch"] = producer_id, 0, sequence + 1
        yield


def transactional_producer(users: Residents):
    producer = users.kafka("InitProducerId", 0, transactional_id=b"ada", transaction_timeout_ms=HOUR_MS)
    fields = dict(
        transactional_id=b"ada", producer_id=producer["producer_id"], producer_epoch=producer["producer_epoch"]
    )
    users.names |= {"producerId": producer["producer_id"], "producerEpoch": producer["producer_epoch"]}
    for sequence in itertools.count():
        users.kafka(
            "AddPartitionsToTxn",
            0,
            **{f"v3_and_below_{name}": value for name, value in fields.items()},
            v3_and_below_topics=[dict(name=users.home.queue.encode(), partitions=[0])],
        )
        users.produce((producer["producer_id"], producer["producer_epoch"], sequence), transactional_id=b"ada")
        users.names["nextStagedBatch"] = producer["producer_id"], producer["producer_epoch"], sequence + 1
        yield

        users.kafka("EndTxn", 0, **fields, committed=users.random.random() < 0.7)


def group_member(users: Residents):
    group, topic = users.names["kafkaGroup"].encode(), users.home.queue.encode()
    joined = users.kafka(
        "JoinGroup",
        0,
        group_id=group,
        session_timeout_ms=HOUR_MS // 2,
        protocol_type=b"any",
        protocols=[dict(name=b"range")],
    )
    member = dict(group_id=group, member_id=joined["member_id"], generation_id=1, generation_id_or_member_epoch=1)
    users.kafka("SyncGroup", 0, **member)
    users.names |= {"member": joined["member_id"], "generation": 1}
    while True:
        users.kafka(
            "OffsetCommit",
            2,
            **member,
            topics=[dict(name=topic, partitions=[dict(committed_metadata=users.unique().encode())])],
        )
        yield

        users.kafka("Heartbeat", 0, **member)
        users.kafka("OffsetFetch", 5, group_id=group, topics=[dict(name=topic, partition_indexes=[0])])


def share_consumer(users: Residents):
    """It sees the records that say in any way, by their key or by a header, that they are not the intruder's."""
    epochs, acknowledged = itertools.count(), []
    while True:
        taken = []
        while True:
            partition = dict(acknowledgement_batches=acknowledged)
            response = call(
                users.connection,
                "ShareFetch",
                1,
                group_id=b"backend",
                member_id=b"m",
                share_session_epoch=next(epochs),
                max_records=100,
                topics=[dict(topic_id=users.names["topicId"], partitions=[partition])],
            )
            assert not error_codes(response), response
            parts = [part for topic in response["responses"] for part in topic["partitions"]]
            acknowledged = [one | {"acknowledge_types": [1]} for part in parts for one in part["acquired_records"]]
            if not acknowledged:
                break
            taken += [
                (one.key, one.value, one.headers)
                for part in parts
                for records in MemoryRecords(part["records"])
                for one in records
            ]

        intruder = {None, (users.home.intruders_partition or "").encode()}
        users.seen.append(
            (
                "ShareFetch",
                [
                    (key, value, headers)
                    for key, value, headers in taken
                    if {key, *(value for name, value in headers if name == "queen-partition")} - intruder
                ],
            )
        )
        yield
