"""Pushes of nested payloads whose shape changes, so that a table with automatic columns changes during the faults."""

from campaign.client import Client
from campaign.workloads.base import Workload, check_writes, push

PUSHES_PER_FIELD = 400
FIELDS = 16  # after that many the table stops growing, so that a node's memory can become level


def order(number: int) -> dict:
    """Each new field is an integer at first and then a fraction, for which its column needs a successor and a fill."""
    field, position = divmod(number, PUSHES_PER_FIELD)
    return {
        "address": {"city": f"city {number % 7}"},
        "lines": [{"sku": f"sku {line}", "quantity": line + 1} for line in range(number % 3)],
        f"amount{field % FIELDS}": number if position < PUSHES_PER_FIELD // 2 else number + 0.5,
    }


class Orders(Workload):
    progress_kinds = ("push",)

    def step(self, client: Client) -> None:
        push(client, (self.name, client.random.choice(self.partitions)), client.new_id(), **order(len(self.ops)))

    def check(self) -> None:
        check_writes(self.ops, self.agreed("logs"))
