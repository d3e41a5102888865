"""W5 and W9: each input is processed exactly once, by a transaction or by a streams cycle."""

import collections
import dataclasses

from campaign.client import Client
from campaign.history import group_by, of_kind, require, successful
from campaign.workloads.base import GROUP, Workload, check_writes, drain_queue, if_committed, item, pop, push
from campaign.workloads.kv import check_counter, increment, read_counter, read_counters


class Processor(Workload):
    """Reads the queue `name` and writes to the same partitions of the queue `output`."""

    @property
    def output(self) -> str:
        return f"{self.name}-out"

    @property
    def queues(self) -> list[str]:
        return [self.name, self.output]

    def process(self, client: Client) -> bool:
        """Returns whether there was an input."""
        raise NotImplementedError

    def step(self, client: Client) -> None:
        if client.random.random() < 0.5:
            push(client, (self.name, client.random.choice(self.partitions)), client.new_id())
        else:
            self.process(client)

    def drain(self, client: Client) -> None:
        drain_queue(client, self.name, self.process)

    def checked_outputs(self) -> dict[str, list[dict]]:
        """Checks that the outputs of each partition name its inputs once and in order, and returns their payloads."""
        logs = self.agreed("logs")
        check_writes(self.ops, logs)
        outputs = {
            partition: [record.payload for record in logs[self.output, partition]] for partition in self.partitions
        }
        for partition, payloads in outputs.items():
            inputs = [record.id for record in logs[self.name, partition]]
            processed = [each for payload in payloads for each in payload["inputs"]]
            repeated = [each for each, count in collections.Counter(processed).items() if count > 1]
            require(not repeated, "an input has two outputs", partition, repeated)
            require(set(inputs) <= set(processed), "an input has no output", partition, set(inputs) - set(processed))
            require(processed == inputs, "the outputs are not in the order of the inputs", partition)
        return outputs


class Pipeline(Processor):
    """The output has a new id in each attempt, so only the ack keeps an input from being processed twice."""

    progress_kinds = ("push", "transaction", "count")

    def step(self, client: Client) -> None:
        if client.random.random() < 0.15:
            read_counter(client, self.name, client.random.choice(self.partitions))
        else:
            super().step(client)

    def process(self, client: Client) -> bool:
        popped = pop(client, self.name)
        if popped.ok:
            [message] = popped.result
            record = ((self.output, message.partition), client.new_id())
            operations = [
                {
                    "type": "ack",
                    "consumerGroup": GROUP,
                    "transactionId": message.id,
                    "partitionId": message.partition_id,
                    "leaseId": message.lease,
                },
                {"type": "push", "items": [item(*record, inputs=[message.id])]},
            ]
            client.call(
                "transaction",
                "/api/v1/transaction",
                {"operations": operations, "kv": [increment(self.name, message.partition)]},
                if_committed,
                records=[record],
                key=message.partition,
            )
        return popped.ok

    def read_final(self, client: Client) -> dict:
        return {**super().read_final(client), "counters": read_counters(client, self.name, self.partitions)}

    def check(self) -> None:
        outputs, counters = self.checked_outputs(), self.agreed("counters")
        require(
            counters == {partition: len(each) for partition, each in outputs.items()},
            "a counter differs from the outputs",
            counters,
        )
        for ops in group_by(of_kind(self.ops, "transaction", "count"), lambda op: op.args["key"]).values():
            check_counter(of_kind(ops, "transaction"), successful(ops, "count"))


@dataclasses.dataclass
class Streams(Processor):
    """The state of a partition is the number of its inputs so far. Each output repeats it, which exposes a
    stale read of the state."""

    query_id: str = ""
    partition_ids: dict[str, str] = dataclasses.field(default_factory=dict, repr=False)

    progress_kinds = ("push", "cycle")

    def set_up(self, client: Client, options: dict) -> None:
        super().set_up(client, options)
        query = {"name": self.name, "source_queue": self.name, "sink_queue": self.output, "config_hash": "1"}
        self.query_id = client.query("/streams/v1/queries", query)["query_id"]

    def process(self, client: Client) -> bool:
        popped = pop(client, self.name, batch=5, more="&partitions=1")
        if not popped.ok:
            return False
        first = popped.result[0]
        self.partition_ids[first.partition] = first.partition_id
        target = {"query_id": self.query_id, "partition_id": first.partition_id}
        state = client.call("state", "/streams/v1/state/get", target, total_of)
        if state.ok:
            total = state.result + len(popped.result)
            record = ((self.output, first.partition), client.new_id())
            cycle = {
                **target,
                "consumer_group": GROUP,
                "state_ops": [{"type": "upsert", "key": "total", "value": total}],
                "push_items": [item(*record, inputs=[message.id for message in popped.result], total=total)],
                "ack": {"leaseId": first.lease, "status": "completed", "count": len(popped.result)},
            }
            client.call("cycle", "/streams/v1/cycle", cycle, if_committed, records=[record])
        return True

    def read_final(self, client: Client) -> dict:
        totals = {
            partition: total_of(
                client.query("/streams/v1/state/get", {"query_id": self.query_id, "partition_id": partition_id})
            )
            for partition, partition_id in self.partition_ids.items()
        }
        return {**super().read_final(client), "state": totals}

    def check(self) -> None:
        state = self.agreed("state")
        for partition, payloads in self.checked_outputs().items():
            total = 0
            for payload in payloads:
                total += len(payload["inputs"])
                require(payload["total"] == total, "a cycle committed on stale state", partition, payload)
            require(state.get(partition, 0) == total, "the state differs from the outputs", partition, state)


def total_of(response: dict) -> int:
    return sum(row["value"] for row in response["rows"])
