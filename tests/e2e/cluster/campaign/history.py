"""The record of what clients asked and were told, and what checkers have in common."""

import bisect
import dataclasses
import enum
import itertools
import math
from collections.abc import Callable, Iterable
from typing import Any


class Outcome(enum.Enum):
    OK = "ok"
    FAILED = "failed"  # certainly had no effect
    UNKNOWN = "unknown"  # may take effect at any later time


@dataclasses.dataclass
class Op:
    """One request. Times are seconds on the monotonic clock of the test."""

    kind: str
    args: dict[str, Any]
    outcome: Outcome
    start: float
    end: float
    result: Any = None
    connection: str = ""  # names the node too; requests on one connection were served by one process

    @property
    def ok(self) -> bool:
        return self.outcome is Outcome.OK

    @property
    def possible(self) -> bool:
        return self.outcome is not Outcome.FAILED

    @property
    def done_by(self) -> float:
        return self.end if self.ok else math.inf


class Violation(AssertionError):
    """The cluster broke a guarantee."""


def require(condition: Any, rule: str, *evidence: Any) -> None:
    __tracebackhide__ = True
    if not condition:
        raise Violation("\n  ".join([rule, *(f"{item!r:.1500}" for item in evidence)]))


def of_kind(ops: Iterable[Op], *kinds: str) -> list[Op]:
    return [op for op in ops if op.kind in kinds]


def successful(ops: Iterable[Op], *kinds: str) -> list[Op]:
    return [op for op in ops if op.kind in kinds and op.ok]


def group_by(items: Iterable, key: Callable) -> dict[Any, list]:
    groups: dict[Any, list] = {}
    for item in items:
        groups.setdefault(key(item), []).append(item)
    return groups


def agreed(by_node: dict[int, dict], what: str) -> dict:
    """Returns the final state, which every node must report alike."""
    (first, expected), *others = by_node.items()
    for node, found in others:
        for key in expected.keys() | found.keys():
            require(
                expected.get(key) == found.get(key),
                f"nodes disagree on {what}",
                (first, node, key),
                expected.get(key),
                found.get(key),
            )
    return expected


class Maximum:
    """The greatest value among (time, value) events before a given time."""

    def __init__(self, events: Iterable[tuple[float, int]], initial: int):
        ordered = sorted(events)
        self.times = [time for time, _ in ordered]
        self.values = list(itertools.accumulate((value for _, value in ordered), max, initial=initial))

    def before(self, time: float) -> int:
        return self.values[bisect.bisect_left(self.times, time)]
