"""The scenarios of `scripts/bench wide` for queues, their consumers and their statistics."""

import itertools
from collections.abc import Iterator

from wide_support import BATCH, PAGE, READ, WRITE, Figure, Floor, Node, Scenario, ack_of, expect, order


def many_groups(node: Node, groups: int) -> Iterator[Figure]:
    node.push((partition, order(0)) for partition in range(BATCH))
    for group in range(groups):
        node.pop(f"g{group}", options="&autoAck=true")

    messages = [(partition, order(partition)) for partition in range(BATCH)]
    yield Figure("Push, for each message", {Floor.MESSAGE: 1}, node.repeated(lambda: node.push(messages), BATCH))
    yield Figure("Read one group", READ, node.read_cost("/api/v1/consumer-groups/g0"))


def large_push(node: Node, messages: int) -> Iterator[Figure]:
    node.push((("p", order(number)) for number in range(messages)), batch=messages)

    def pop() -> None:
        expect(node.pop(options="&autoAck=true"), "a pop has found nothing")

    yield Figure("Pop one message", WRITE, node.repeated(pop, steps_max=messages - 1))
    cost = node.repeated(lambda: node.ack(node.pop("h"), group="h"), steps_max=messages - 1)
    yield Figure("Pop and ack one message", {Floor.WRITE: 2}, cost)


def dead_letters(node: Node, count: int) -> Iterator[Figure]:
    node.push((number % 1000, order(number)) for number in range(count))
    while messages := node.pop(batch=1000, options="&partitions=64"):
        node.ack(messages, "dlq")

    path = f"/api/v1/dlq?queue=q&limit={BATCH}"
    expect(node.get(path)["total"] == count, "dead letters are missing")
    yield Figure("The first page of dead letters", PAGE, node.read_cost(path))
    yield Figure("The last page of dead letters", PAGE, node.read_cost(f"{path}&offset={count - BATCH}"))


def many_partitions(node: Node, partitions: int) -> Iterator[Figure]:
    node.push((partition, order(partition)) for partition in range(partitions))
    node.pop(options="&autoAck=true")

    yield Figure("Read a queue", READ, node.read_cost("/api/v1/resources/queues/q"))
    yield Figure("Read its depth", READ, node.read_cost("/api/v1/resources/queues/q/depth?group=g"))
    yield Figure("List lagging partitions", PAGE, node.read_cost("/api/v1/consumer-groups/lagging?minLagSeconds=0"))
    yield Figure("List messages", PAGE, node.read_cost(f"/api/v1/messages?queue=q&limit={BATCH}"))

    fetch = {"entries": [{"queue": "q", "partition": "7", "offset": 0}]}
    yield Figure("Fetch a message", READ, node.repeated(lambda: node.post("/api/v1/fetch", fetch)))

    def forward() -> None:
        [message] = node.pop()
        ack = {"type": "ack", **ack_of(message), "status": "completed", "consumerGroup": "g"}
        push = {"type": "push", "items": [{"queue": "next", "payload": message["data"]}]}
        expect(node.post("/api/v1/transaction", {"operations": [ack, push]})["success"], "a transaction has failed")

    steps_max = partitions // 3
    yield Figure("Pop and ack", {Floor.WRITE: 2}, node.repeated(lambda: node.ack(node.pop()), steps_max=steps_max))
    yield Figure("Pop, then ack and push at once", {Floor.WRITE: 2}, node.repeated(forward, steps_max=steps_max))


def many_queues(node: Node, queues: int) -> Iterator[Figure]:
    for number in range(queues):
        node.push([("p", order(number))], queue=f"q{number}")

    yield Figure("Push to one queue", WRITE, node.repeated(lambda: node.push([("p", order(0))], queue="q0")))
    yield Figure("List queues, for each", {Floor.MESSAGE: 1}, node.read_cost("/api/v1/resources/queues", queues))
    yield Figure("Read metrics, for each queue", {Floor.MESSAGE: 1}, node.read_cost("/metrics/prometheus", queues))


def ephemeral(node: Node, partitions: int) -> Iterator[Figure]:
    def push_and_pop(partition: int) -> None:
        body = {"queue": "q", "partition": str(partition), "messages": [{"payload": order(partition)}]}
        node.post("/api/v1/ephemeral/push", body)
        expect(node.get("/api/v1/ephemeral/pop?queue=q&autoAck=true")["messages"], "a pop has found nothing")

    for partition in range(partitions):
        push_and_pop(partition)

    scattered = (number * 7919 % partitions for number in itertools.count())
    cost = node.repeated(lambda: push_and_pop(next(scattered)))
    yield Figure("Ephemeral push and pop", {Floor.REQUEST: 2}, cost)


SCENARIOS = {
    "groups": Scenario(many_groups, 20, "groups"),
    "large-push": Scenario(large_push, 1000, "messages in one push"),
    "dead-letters": Scenario(dead_letters, 10_000, "dead letters"),
    "partitions": Scenario(many_partitions, 10_000, "partitions"),
    "queues": Scenario(many_queues, 100, "queues"),
    "ephemeral": Scenario(ephemeral, 1000, "empty partitions"),
}
