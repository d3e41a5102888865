"""A queue whose producers are faster than its limits allow its consumers to be."""

import itertools
from typing import ClassVar

from campaign.history import Op, require, successful
from campaign.workloads.leases import LEASE_MARGIN_SECONDS, Retention, deliveries_of

RATE, BURST, CONCURRENCY = 3, 4, 2
SPAN_POPS = 200  # the rate is checked over up to so many consecutive pops


class Paced(Retention):
    queue_options: ClassVar[dict] = {
        **Retention.queue_options,
        "rateLimit": {"messages": RATE, "seconds": 1, "burst": BURST},
        "maxConcurrency": CONCURRENCY,
        "maxSize": 40,
    }

    def check(self) -> None:
        super().check()
        check_limits(self.ops)


def check_limits(ops: list[Op]) -> None:
    pops = sorted(successful(ops, "pop"), key=lambda op: op.start)
    for index, first in enumerate(pops):
        count = end = 0
        for op in pops[index : index + SPAN_POPS]:
            count, end = count + len(op.result), max(end, op.end)
            require(
                count <= BURST + RATE * (end - first.start + LEASE_MARGIN_SECONDS),
                "deliveries exceed the rate",
                count,
                first,
                op,
            )
    held = []
    for each in sorted(itertools.chain(*deliveries_of(ops).values()), key=lambda each: each.pop.end):
        held = [one for one in (*held, each) if one.held_until > each.pop.end]
        require(len(held) <= CONCURRENCY, "leases exceed the concurrency", *held)
