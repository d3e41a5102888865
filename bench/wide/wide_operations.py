"""The scenarios of `scripts/bench wide` for what operators, and the dashboard, do with queues and their messages."""

import itertools
from collections.abc import Iterator

from wide_support import BATCH, PAGE, READ, WRITE, Figure, Floor, Json, Node, Scenario, expect, order

EACH, TEN = {Floor.MESSAGE: 1}, {Floor.REQUEST: 1, Floor.MESSAGE: 10}
QUEUE, GROUP = "/api/v1/resources/queues/q", "/api/v1/consumer-groups/g/queues/q"
PARTITIONS_PER_QUEUE = 10


def one_partition_of_many(node: Node, partitions: int) -> Iterator[Figure]:
    node.push((partition, order(partition)) for partition in range(partitions))
    while node.pop(batch=1000, options="&partitions=64&autoAck=true"):
        pass
    node.push((partition, order(partition)) for partition in range(BATCH))
    [leased] = node.pop()

    seven = [{"queue": "q", "partition": "7"}]
    yield Figure("Read a partition", READ, node.read_cost(f"{QUEUE}/partitions/7"))
    yield Figure("List the busiest partitions", PAGE, node.read_cost("/api/v1/resources/partitions?queue=q&limit=100"))
    yield Figure("List held partitions", READ, node.read_cost(f"{QUEUE}/holds"))
    yield Figure("List consumers", READ, node.read_cost("/api/v1/consumer-groups/g/consumers"))
    yield Figure("List groups", READ, node.read_cost("/api/v1/consumer-groups"))
    yield Figure("Read the summary", READ, node.read_cost("/api/v1/resources/summary"))
    yield Figure("Read advice", READ, node.read_cost("/api/v1/advice"))
    yield Figure("Read what retention keeps", READ, node.read_cost(f"{QUEUE}/retention"))
    positions = {"consumerGroup": "g", "entries": seven}
    yield Figure("Read a position", READ, node.post_cost("/api/v1/consumer-groups/positions", positions))
    changed = {"entries": [{"queue": "q", "since": leased["createdAt"], "limit": BATCH}]}
    yield Figure("List changed partitions", PAGE, node.post_cost("/api/v1/partitions/changed", changed))

    extend = f"/api/v1/lease/{leased['leaseId']}/extend"
    yield Figure("Extend a lease", WRITE, node.post_cost(extend, {"seconds": 600}))
    ends = itertools.cycle(({"position": "earliest"}, {"toEnd": True}))
    yield Figure(
        "Seek in a partition", WRITE, node.repeated(lambda: node.post(f"{GROUP}/partitions/777/seek", next(ends)))
    )
    switch = itertools.cycle(("pause", "resume"))
    yield Figure("Pause or resume a group", WRITE, node.repeated(lambda: node.post(f"{GROUP}/{next(switch)}", {})))
    limits = ({"queue": "q", "options": {"retryLimit": 3 + number % 2}} for number in itertools.count())
    yield Figure("Change an option", WRITE, node.repeated(lambda: node.post("/api/v1/configure", next(limits))))

    victims, steps_max = iter(range(1000, partitions)), partitions // 20
    cost = node.repeated(lambda: node.send("DELETE", f"{QUEUE}/partitions/{next(victims)}"), steps_max=steps_max)
    yield Figure("Delete a partition", WRITE, cost)
    cost = node.repeated(lambda: node.post(f"{QUEUE}/partitions/{next(victims)}/erasure", {}), steps_max=steps_max)
    yield Figure("Erase a partition", {Floor.WRITE: 3}, cost)


def one_queue_of_many(node: Node, queues: int) -> Iterator[Figure]:
    for number in range(queues):
        name = f"q{number or ''}"
        node.post("/api/v1/configure", {"queue": name, "namespace": f"n{number // 4}", "options": {}})
        node.push(((partition, order(number)) for partition in range(PARTITIONS_PER_QUEUE)), queue=name)
        node.get(f"/api/v1/pop/queue/{name}?consumerGroup=g{number or ''}&subscriptionMode=all&autoAck=true")

    yield Figure("Read the group of one queue", READ, node.read_cost("/api/v1/consumer-groups/g"))
    yield Figure("A page of ten queues", TEN, node.read_cost("/api/v1/resources/queues?limit=10"))
    yield Figure("Read one queue's summary", READ, node.read_cost("/api/v1/resources/summary?queue=q"))
    yield Figure("Read health", READ, node.read_cost("/health"))
    yield Figure("List groups, for each", EACH, node.read_cost("/api/v1/consumer-groups", queues))
    yield Figure("Read the overview, for each queue", EACH, node.read_cost("/api/v1/resources/overview", queues))
    yield Figure("Read the summary, for each queue", EACH, node.read_cost("/api/v1/resources/summary", queues))
    yield Figure("Read advice, for each queue", EACH, node.read_cost("/api/v1/advice", queues))

    def pop_by_namespace() -> None:
        node.push([("p", order(0))])
        expect(node.get("/api/v1/pop?namespace=n0&consumerGroup=g&batch=1&autoAck=true"), "a pop has found nothing")

    def create_and_delete() -> None:
        node.post("/api/v1/configure", {"queue": "new", "options": {}})
        node.send("DELETE", "/api/v1/resources/queues/new")

    yield Figure("Push, and pop by namespace", {Floor.WRITE: 2}, node.repeated(pop_by_namespace))
    yield Figure("Create and delete a queue", {Floor.WRITE: 2}, node.repeated(create_and_delete))


def long_partition(node: Node, messages: int) -> Iterator[Figure]:
    def item(number: int) -> Json:
        return {"queue": "q", "partition": "p", "transactionId": f"t{number}", "payload": order(number)}

    for some in itertools.batched(range(messages), BATCH, strict=False):
        node.send("POST", "/api/v1/push", {"items": [item(number) for number in some]})
    [first] = node.pop(options="&autoAck=true")
    middle = messages // 2

    yield Figure("Get a message by its id", READ, node.read_cost(f"/api/v1/messages/{first['partitionId']}/t{middle}"))
    yield Figure("List a partition's messages", PAGE, node.read_cost("/api/v1/messages?queue=q&partition=p&limit=100"))
    by_time = {"entries": [{"queue": "q", "partition": "p", "timestamp": first["createdAt"]}]}
    yield Figure("Find an offset by time", READ, node.post_cost("/api/v1/fetch/offsets", by_time))
    yield Figure("Push a duplicate", WRITE, node.post_cost("/api/v1/push", {"items": [item(middle)]}))
    search = f"{QUEUE}/search?pointer=/status&value=lost"
    yield Figure("Search, for each message", EACH, node.read_cost(search, node.get(search)["scanned"]))


def handling_dead_letters(node: Node, count: int) -> Iterator[Figure]:
    node.push((number % 1000, order(number)) for number in range(count))
    while messages := node.pop(batch=1000, options="&partitions=64"):
        node.ack(messages, "dlq")
    letters = iter(node.get("/api/v1/dlq?queue=q&limit=500")["messages"])

    def delete() -> None:
        letter = next(letters)
        node.send("DELETE", f"/api/v1/messages/{letter['partitionId']}/{letter['transactionId']}")

    def redrive() -> None:
        started = node.post("/api/v1/redrives", {"queue": "q", "ids": [next(letters)["id"]]})
        expect(started["total"] == 1, "a redrive has found nothing")

    yield Figure("Ten dead letters of a partition", TEN, node.read_cost("/api/v1/dlq?queue=q&partition=7&limit=10"))
    yield Figure("Group dead letters by error", PAGE, node.read_cost("/api/v1/analytics/dlq-signatures?queue=q"))
    yield Figure("Delete a dead letter", WRITE, node.repeated(delete, steps_max=200))
    yield Figure("Redrive a dead letter", {Floor.WRITE: 2}, node.repeated(redrive, steps_max=15))


def traces(node: Node, events: int) -> Iterator[Figure]:
    numbers = itertools.count()

    def record() -> None:
        number = next(numbers)
        node.post("/api/v1/traces", {"transactionId": f"t{number}", "traceNames": [f"n{number % 10}"], "data": {}})

    for _ in range(events):
        record()

    yield Figure("A page of a trace", PAGE, node.read_cost(f"/api/v1/traces/by-name/n7?limit={BATCH}"))
    yield Figure("List ten trace names", TEN, node.read_cost("/api/v1/traces/names"))
    yield Figure("Record a trace event", WRITE, node.repeated(record))


SCENARIOS = {
    "one-partition": Scenario(one_partition_of_many, 10_000, "partitions"),
    "one-queue": Scenario(one_queue_of_many, 100, "queues"),
    "long-partition": Scenario(long_partition, 20_000, "messages in a partition"),
    "redrive": Scenario(handling_dead_letters, 10_000, "dead letters"),
    "traces": Scenario(traces, 1000, "trace events"),
}
