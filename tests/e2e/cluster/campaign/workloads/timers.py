"""W10: timers that are scheduled, replaced, cancelled and consumed."""

import base64
import json

from campaign.client import Client
from campaign.history import Op, group_by, of_kind, require, successful
from campaign.workloads.base import Workload, ack, offsets_of, pop
from waiting import wait_until

EARLY_MARGIN_SECONDS = 0.3
REMOVED_PENDING = ("rescheduled", "cancelled")  # the statuses which say that a timer was pending


class Timers(Workload):
    """A key belongs to one client, which leaves it after an unknown outcome. Each version of a timer has
    its own message id."""

    progress_kinds = ("schedule", "cancel", "pop")

    @property
    def partitions(self) -> list[str]:
        return ["Default"]

    def is_progress(self, op: Op) -> bool:
        return op.ok and op.result != "absent"

    def step(self, client: Client) -> None:
        choice = client.random.random()
        if choice < 0.3:
            popped = pop(client, self.name, batch=50)
            if popped.ok:
                ack(client, popped.result)
            return
        if "key" not in client.memory or choice < 0.55:
            client.memory["key"] = client.new_id()
        op = (self.schedule if choice < 0.8 else self.cancel)(client, client.memory["key"])
        if op.possible and not op.ok:
            del client.memory["key"]

    def call(self, client: Client, operation: dict, **args) -> Op:
        return client.call(
            operation["op"],
            "/api/v1/timers",
            [{"queue": self.name, **operation}],
            lambda response: response["results"][0]["status"],
            key=operation["timerKey"],
            **args,
        )

    def schedule(self, client: Client, key: str) -> Op:
        version, delay_ms = client.new_id(), client.random.choice((0, 100, 1000, 2500))
        payload = base64.b64encode(json.dumps({"id": version}).encode()).decode()
        return self.call(
            client,
            {"op": "schedule", "timerKey": key, "delayMs": delay_ms, "txn": version, "payload": payload},
            version=version,
            delay=delay_ms / 1000,
        )

    def cancel(self, client: Client, key: str) -> Op:
        return self.call(client, {"op": "cancel", "timerKey": key})

    def drain(self, client: Client) -> None:
        wait_until(lambda: client.query(f"/api/v1/timers/{self.name}")["rows"], lambda rows: not rows, interval=0.2)

    def check(self) -> None:
        fired = {version for _, version in offsets_of(self.agreed("logs"))}
        changes = [op for op in of_kind(self.ops, "schedule", "cancel") if op.possible]
        versions = {op.args["version"]: op for op in of_kind(changes, "schedule")}
        require(fired <= versions.keys(), "a timer fired that was not scheduled", fired - versions.keys())
        for ops in group_by(changes, lambda op: op.args["key"]).values():
            check_key(sorted(ops, key=lambda op: op.start), fired)
        for op in successful(self.ops, "pop"):
            for message in op.result:
                require(message.id in fired, "a delivered timer is lost", message)
                due = versions[message.id].start + versions[message.id].args["delay"]
                require(
                    not self.steady_clocks or op.end >= due - EARLY_MARGIN_SECONDS,
                    "a timer fired early",
                    versions[message.id],
                    op,
                )


def check_key(ops: list[Op], fired: set[str]) -> None:
    """Each version fired unless the next operation removed it. Only the last operation can have an unknown outcome."""
    for before, after in zip([None, *ops], [*ops, None]):
        if before is None or before.kind == "cancel":
            require(
                not (after and after.ok and after.result in REMOVED_PENDING),
                "a timer is pending that should not exist",
                before,
                after,
            )
        elif after is None:
            require(before.args["version"] in fired or not before.ok, "a timer is lost", before)
        elif after.ok and after.result in REMOVED_PENDING:
            require(
                before.args["version"] not in fired, "a timer fired after it was cancelled or replaced", before, after
            )
        else:
            maybe_removed = not after.ok and (after.kind == "cancel" or after.args["version"] in fired)
            require(before.args["version"] in fired or maybe_removed, "a timer is lost", before, after)
