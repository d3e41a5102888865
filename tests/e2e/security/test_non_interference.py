"""A caller cannot affect what its grants do not cover.

test_grants_isolate.py checks the names in a request. This checks the effects. Two brokers run the same generated
history of ordinary users (residents.py), in lockstep and on one stopped clock. On one of them, an intruder tries every
operation of both ports in between (intruder.py). The residents must see the same on both, apart from generated ids,
times, and the messages in a partition to which the intruder may write. No quota is near its limit.

A resident takes a step after each operation that has written anything. All take one when the broker accepts a write
with something of theirs, before the intruder can undo its effect. At the end, an auditor calls every operation that
reads, with their names."""

import contextlib
import dataclasses
import itertools
import os
import random
import re

import pytest

import residents
from intruder import Intruder, value_in
from kafka_support import kafka_env
from named_requests import NamedRequests, encode, replace_names
from openapi_values import operations_of
from residents import Home, Residents
from tokens import HMAC_SETTINGS, token
from twin_calls import Caller

ON_QUEUES, ON_KEYS = ["produce", "consume", "read", "manage"], ["read", "write"]
OWN_NAMES = {
    "group": "eve",
    "key": "eve",
    "lock": "lock.eve",
    "query": "eve",
    "trace": "eve",
    "kafkaGroup": "eve-members",
    "transactionalId": "eve",
}
OWN_STATE = [
    {"kv": "queen-locks", "key": "lock.{sub}", "ops": ON_KEYS},
    {"kafkaGroup": "eve-*", "ops": ["all"]},
    {"transactionalId": "{sub}", "ops": ["all"]},
]
READS_ALL = [
    {"queue": "*", "ops": ["read"]},
    {"kv": "*", "ops": ["read"]},
    {"timers": "*", "ops": ["read"]},
    {"kafkaGroup": "*", "ops": ["describe"]},
    {"transactionalId": "*", "ops": ["describe"]},
]
# The auditor leaves these out: they are sampled in the background, by a clock that does not stop.
SAMPLED = re.compile(r"/api/v1/(analytics|status|advice|resources/(overview|summary)|consumer-groups/.*/lag)")


@dataclasses.dataclass
class Neighbourhood:
    home: Home
    activities: list
    grants: list[dict]  # of the intruder
    own: dict  # its names
    audited: dict  # the part of the residents' queue that those grants do not cover
    shared_views: str = ""  # matches the reads that include data which those grants do cover


COMMON = [
    residents.consumer,
    residents.stream,
    residents.idempotent_producer,
    residents.transactional_producer,
    residents.keeper_of_state,
]
NEIGHBOURHOODS = {
    # The intruder has a partition of the residents' keyed topic, and of their ephemeral queue.
    "devices": Neighbourhood(
        Home("fleet", "ada", keyed=True, intruders_partition="eve"),
        [*COMMON, residents.ephemeral_device, residents.share_consumer],
        [
            {"queue": "fleet", "partition": "{sub}", "ops": ON_QUEUES},
            {"timers": "fleet", "key": "{sub}", "ops": ON_KEYS},
            {"kv": "billing", "key": "{sub}", "ops": ON_KEYS},
        ],
        own={"queue": "fleet", "partition": "eve", "ns": "billing"},
        audited={"partition": "ada*"},
    ),
    # It reads the residents' queue in groups of its own, and as the consumer without a group.
    "groups": Neighbourhood(
        Home("orders", "0"),
        [*COMMON, residents.group_member, residents.worker_by_label],
        [
            {"queue": "orders", "group": group, "ops": ["consume", "read", "manage"]}
            for group in ("eve*", "streams.{sub}", "__QUEUE_MODE__")
        ],
        own={"queue": "orders", "partition": "0", "ns": "eve"},
        audited={"group": "ada*"},
        shared_views=(
            r"(get|list)(Queues?|Messages?)|queue(Depth|Sizes)|list(Partitions|Namespaces|Tasks|GroupLimits|Pauses)|"
            r"previewRetention|describePartition|searchMessages|partitionsChanged|trace.*|ephemeral.*"
        ),
    ),
    # It has a queue and a label of its own.
    "queues": Neighbourhood(
        Home("invoices", "0"),
        [*COMMON, residents.group_member, residents.worker_by_label, residents.ephemeral_device],
        [{"queue": "eve", "ops": ["all"]}, {"timers": "eve", "ops": ON_KEYS}, {"kv": "eve", "ops": ON_KEYS}],
        own={"queue": "eve", "partition": "0", "ns": "eve"},
        audited={},
    ),
}


class World:
    """A broker with its residents, who have each taken two steps."""

    def __init__(self, broker, neighbourhood: Neighbourhood, seed: int):
        self.broker, self.neighbourhood = broker, neighbourhood
        self.users = Residents(broker, neighbourhood.home, seed)
        self.activities = [activity(self.users) for activity in neighbourhood.activities]
        for activity in self.activities * 2:
            next(activity)

    def close(self) -> None:
        self.users.close()

    def step(self, number: int) -> None:
        next(self.activities[number])

    def audit(self, document: dict) -> None:
        names, requests = self.users.names, NamedRequests(document, thorough=False)
        grants = [
            {"queue": names["queue"], **self.neighbourhood.audited, "ops": ["read"]},
            {"kv": names["ns"], "key": names["key"], "ops": ["read"]},
            {"timers": names["queue"], "key": names["key"], "ops": ["read"]},
        ]
        auditor = Caller(self.broker.port, token(role="admin", sub="auditor", grants=grants))
        for method, path, operation in operations_of(document):
            if operation["x-queen-access"] != "read-only" or SAMPLED.match(path):
                continue
            if re.fullmatch(self.neighbourhood.shared_views, operation["operationId"]):
                continue
            for request in requests.of(path, operation):
                filled = replace_names(request, lambda name: value_in(names, name.kind))
                self.users.seen.append(
                    (operation["operationId"], auditor.send(method, *encode(path, filled)).comparable())
                )


def difference(alone, beside) -> str:
    """Shows where two values begin to differ."""
    texts = repr(alone), repr(beside)
    start = max(len(os.path.commonprefix(texts)) - 100, 0)
    return "\n".join(f"  {label:>6}: {text[start : start + 300]}" for label, text in zip(("alone", "beside"), texts))


def compare(quiet: World, invaded: World, intruder: Intruder, act) -> None:
    """Calls `act` with each world. A call that fails only beside the intruder is a difference too."""
    act(quiet)
    failure = None
    try:
        act(invaded)
    except Exception as error:
        failure = error

    differences = [
        f"{what}\n{difference(alone, beside)}"
        for (what, alone), (_, beside) in zip(quiet.users.seen, invaded.users.seen)
        if alone != beside
    ]
    if differences or failure:
        pytest.fail(
            "\n".join([*differences, repr(failure or ""), "The intruder's last writes:", *intruder.accepted[-6:]]),
            pytrace=False,
        )
    for world in (quiet, invaded):
        world.users.seen.clear()


@dataclasses.dataclass
class Effort:
    requests_max: int | None = None  # of each operation
    attention: float = 1  # the share of the operations after which the residents take steps
    thorough: bool = False  # the intruder also tries rare kinds of names, and the oldest version of each Kafka API


CASES = [
    pytest.param("devices", 0, Effort(requests_max=2, attention=0.15), id="quick"),
    *(
        pytest.param(name, seed, Effort(thorough=seed > 1), id=f"{name}-{seed}", marks=pytest.mark.full)
        for name in NEIGHBOURHOODS
        for seed in range(4)
    ),
]


@pytest.mark.parametrize("name, seed, effort", CASES)
def test_the_others_see_the_same_with_and_without_an_intruder(make_broker, clock, name, seed, effort):
    """With an odd seed, the intruder may also read everything."""
    neighbourhood, schedule = NEIGHBOURHOODS[name], random.Random(seed)
    brokers = [make_broker(directory, **kafka_env(**HMAC_SETTINGS)).start() for directory in ("quiet", "invaded")]
    with contextlib.ExitStack() as stack:
        quiet, invaded = (
            stack.enter_context(contextlib.closing(World(broker, neighbourhood, seed))) for broker in brokers
        )
        document = quiet.users.caller.ok("/openapi.json")
        grants = neighbourhood.grants + OWN_STATE + (READS_ALL if seed % 2 else [])
        intruder = stack.enter_context(
            contextlib.closing(
                Intruder(
                    invaded.broker, grants, OWN_NAMES | neighbourhood.own, invaded.users.names, seed, effort.thorough
                )
            )
        )
        everybody = range(len(neighbourhood.activities))

        def take_steps(numbers) -> None:
            clock.advance(0.1)
            for number in numbers:
                compare(quiet, invaded, intruder, lambda world: world.step(number))

        intruder.settle_in()
        for operation in intruder.operations(document):
            writes_before, is_watched = len(intruder.accepted), schedule.random() < effort.attention
            intrusions = (
                intruder.escalate(operation, request) for request in operation.requests[: effort.requests_max]
            )
            # The rest of an operation's requests could undo what its first has done.
            for stretch in (itertools.islice(intrusions, 1), intrusions):
                if any([*stretch]) and is_watched:
                    intruder.push()
                    take_steps(everybody)
            if len(intruder.accepted) > writes_before and is_watched:
                take_steps([schedule.choice(everybody)])
                intruder.settle_in()

        take_steps([*everybody] * 2)
        compare(quiet, invaded, intruder, lambda world: world.audit(document))
        assert len(intruder.accepted) > 10, "the intruder's requests are not valid"
