"""Each checker of the campaign accepts a valid history and names the rule that an invalid one breaks."""

import dataclasses

import pytest

from campaign.client import outcome_of
from campaign.history import Op, Outcome, Violation
from campaign.scenarios import SCENARIOS, SOAK, WORKLOADS
from campaign.soak import check_level
from campaign.workloads.base import PROGRESS_MIN, Message, Record, rows_that_differ_from_their_payloads
from campaign.workloads.kafka import value_of
from campaign.workloads.paced import check_limits
from replicas import differences

OK, FAILED, UNKNOWN = Outcome.OK, Outcome.FAILED, Outcome.UNKNOWN
PLACE, OUT = ("q", "p0"), ("q-out", "p0")


def op(kind: str, at: float, result=None, outcome: Outcome = OK, seconds: float = 0.01, **args) -> Op:
    return Op(kind, args, outcome, at, at + seconds, result)


def pushed(at: float, name: str, offset: int = 0, outcome: Outcome = OK, status: str = "queued") -> Op:
    return op("push", at, {"status": status, "offset": offset}, outcome, records=[(PLACE, name)])


def log(*names: str) -> list[Record]:
    return [Record(name, {"id": name}) for name in names]


def verdict(name: str, ops: list[Op], final: dict, second_node: dict | None = None, **options) -> str | None:
    """The rule that the checker of a workload finds broken."""
    workload = WORKLOADS[name]("q", **{"partition_count": 1, **options})
    workload.ops, workload.final = ops, {1: final, 2: second_node or final}
    try:
        workload.check()
    except Violation as violation:
        return str(violation).splitlines()[0]
    return None


def cases(*rows):
    """The last item of each row is the broken rule, or None for a valid history."""
    return pytest.mark.parametrize("case", rows, ids=[str(row[-1]) for row in rows])


A, B = pushed(0, "a", 0), pushed(1, "b", 1)


def fetched(offset: int, high: int, *records: tuple[int, str]) -> Op:
    return op("fetch", 5, {"high": high, "records": list(records)}, place=PLACE, offset=offset)


@cases(
    (
        [A, B, pushed(2, "c", outcome=UNKNOWN), pushed(2, "d", outcome=FAILED), fetched(1, 2, (1, "b"))],
        log("a", "b"),
        None,
    ),
    ([pushed(0, "late", outcome=UNKNOWN), pushed(1, "a", 0)], log("a", "late"), None),
    ([A, B], log("a"), "an acknowledged write is lost"),
    ([A], log("a", "a"), "a message is stored twice"),
    ([A], log("a", "x"), "a message was never sent"),
    ([A], [Record("a", {"id": "b"})], "a message has another's payload"),
    ([pushed(0, "a", outcome=FAILED)], log("a"), "a failed write is stored"),
    ([pushed(0, "a", 1)], log("a"), "a push reported another result"),
    ([pushed(0, "a", status="duplicate")], log("a"), "a push reported another result"),
    (
        [op("transaction", 0, outcome=UNKNOWN, records=[(PLACE, "a"), (PLACE, "b")])],
        log("a"),
        "a transaction is stored in part",
    ),
    ([pushed(0, "a", 1), pushed(1, "b", 0)], log("b", "a"), "a write is ordered before one that had completed"),
    ([A, B, fetched(0, 2, (1, "b"))], log("a", "b"), "a fetch is not contiguous"),
    ([A, B, fetched(0, 2)], log("a", "b"), "a fetch is empty below its high watermark"),
    ([A, fetched(0, 2, (0, "a"))], log("a"), "a fetch reported offsets that are lost"),
    ([A, fetched(0, 1, (0, "x"))], log("a"), "an offset had two values"),
    ([A, B, fetched(0, 1, (0, "a"))], log("a", "b"), "a node does not show a write that it acknowledged"),
)
def test_log_checker(case):
    ops, records, broken = case
    assert verdict("log", ops, {"logs": {PLACE: records}}) == broken


@cases(
    ([(2, 4), (4.5, 6)], "a node does not show a write that it acknowledged"),
    ([(2, 5.005), (6, 7)], None),
    ([(6, 7)], "no fetch of a node had a steady route"),
)
def test_with_placement_only_a_fetch_on_a_steady_route_must_show_own_writes(case):
    spans, broken = case
    current = op("fetch", 3, {"high": 2, "records": []}, place=PLACE, offset=2)
    ops = [dataclasses.replace(each, connection="log/node1/1") for each in (A, B, current, fetched(0, 1, (0, "a")))]
    assert verdict("log", ops, {"logs": {PLACE: log("a", "b")}}, steady_routes={1: spans}) == broken


def test_nodes_must_agree_on_the_final_state():
    assert verdict("log", [A], {"logs": {PLACE: log("a")}}, {"logs": {PLACE: []}}) == "nodes disagree on the logs of q"


@cases(
    ([pushed(0, "a", outcome=UNKNOWN), pushed(1, "a", status="duplicate")], log("a"), None),
    ([A, pushed(1, "a", 1)], log("a", "a"), "a message is stored twice"),
    ([A, pushed(1, "a")], log("a"), "an id was queued twice"),
    ([A, pushed(1, "a", 7, status="duplicate")], log("a"), "a push reported another offset"),
    ([pushed(1, "a", status="duplicate")], log("a"), "the first push of an id was called a duplicate"),
    ([A], [], "an acknowledged write is lost"),
    ([pushed(0, "a", outcome=FAILED)], log("a"), "a failed write is stored"),
)
def test_dedup_checker(case):
    ops, records, broken = case
    assert verdict("dedup", ops, {"logs": {PLACE: records}}) == broken


def delivered(
    at: float, *offsets: int, ack: Outcome | None = OK, ack_at: float | None = None, names: str = "abc"
) -> list[Op]:
    messages = [Message("p0", offset, names[offset], "1", f"lease at {at}") for offset in offsets]
    acks = [op("ack", ack_at or at + 0.1, [{"success": True}] * len(offsets), ack, messages=messages)] if ack else []
    return [op("pop", at, messages), *acks]


ABC = [A, B, pushed(2, "c", 2)]


@cases(
    (delivered(3, 0, ack=None) + delivered(6, 0, 1, ack=UNKNOWN) + delivered(7, 2), None),
    (delivered(3, 0, 1), "a message was never consumed"),
    (delivered(3, 0, 1) + delivered(4, 2, ack=FAILED), "a message was never consumed"),
    (delivered(3, 0, 2), "a pop has a gap"),
    (delivered(3, 0) + delivered(4, 2), "a pop skipped a message"),
    (delivered(3, 0, 1) + delivered(9, 1, 2), "a message was delivered after its ack"),
    (delivered(3, 0, 1, 2, ack_at=8) + delivered(7, 0, 1, 2), "a message was acked twice"),
    (delivered(3, 0, ack=None) + delivered(5, 0, 1, 2), "two leases overlap"),
    (delivered(3, 0, 1, 2, names="axc"), "an offset had two values"),
)
def test_lease_checker(case):
    ops, broken = case
    assert verdict("leases", ABC + ops, {"logs": {PLACE: log("a", "b", "c")}}) == broken


@cases(
    (delivered(3, 0, 1, 2), (3, 3), None),
    (delivered(3, 0, 1, 2), (0, 3), "retention removed nothing"),
    (delivered(3, 0, 1, 2), (4, 3), "a log starts above its high watermark"),
    (delivered(3, 0, 1), (3, 3), "a message was never consumed"),
    (delivered(3, 0, 1), (2, 2), "an acknowledged write is lost"),
    (delivered(3, 0, 1) + delivered(9, 1, 2), (3, 3), "a message was delivered after its ack"),
)
def test_retention_checker(case):
    ops, bounds, broken = case
    assert verdict("retention", ABC + ops, {"bounds": {"p0": bounds}}) == broken


def kv(
    at: float,
    reads: dict | None = None,
    writes: dict | None = None,
    expects: dict | None = None,
    outcome: Outcome = OK,
    **more,
) -> Op:
    applied = more.pop("applied", bool(writes))
    return op(
        "kv",
        at,
        {"reads": reads or {}, "applied": applied},
        outcome,
        group="g",
        writes=writes or {},
        expects=expects or {},
        **more,
    )


NOT_LINEARIZABLE = "the kv history is not linearizable"
PUT_1, PUT_2 = kv(0, writes={"x": "1"}), kv(1, writes={"x": "2"})


@pytest.mark.full
@pytest.mark.xdist_group("porcupine")
@cases(
    (
        [
            PUT_1,
            kv(1, writes={"x": "2"}, outcome=UNKNOWN),
            kv(2, {"x": "1"}),
            kv(3, {"x": "2"}),
            kv(4, writes={"x": "3"}, expects={"x": "2"}),
        ],
        None,
    ),
    ([PUT_1, PUT_2, kv(2, {"x": "1"})], NOT_LINEARIZABLE),  # a stale read
    ([PUT_1, kv(1, {"x": ""})], NOT_LINEARIZABLE),  # a lost write
    ([kv(0, writes={"x": "1"}, outcome=FAILED), kv(1, {"x": "1"})], NOT_LINEARIZABLE),
    ([PUT_1, kv(1, writes={"x": "2"}, outcome=UNKNOWN), kv(2, {"x": "2"}), kv(3, {"x": "1"})], NOT_LINEARIZABLE),
    (
        [kv(0, writes={"x": "1"}, expects={"x": ""}), kv(0, writes={"x": "2"}, expects={"x": ""})],
        NOT_LINEARIZABLE,
    ),  # two winners
    ([kv(0, writes={"x": "1", "y": "1"}, seconds=2), kv(1, {"x": "1", "y": ""})], NOT_LINEARIZABLE),  # half of a batch
    ([kv(0, {"x": ""}, {"y": "1"}), kv(0, {"y": ""}, {"x": "1"})], NOT_LINEARIZABLE),  # write skew
    (
        [PUT_1, kv(1, {"x": "1"}, {"x": "2"}, {"x": "1"}, applied=False)],
        "a write was refused although its condition held",
    ),
)
def test_register_claim_and_batch_checker(case):
    ops, broken = case
    assert [verdict(name, ops, {}) for name in ("register", "claim", "batches")] == [broken] * 3


def counted(kind: str, at: float, value: int = 0, outcome: Outcome = OK, seconds: float = 0.01) -> Op:
    return op(kind, at, value, outcome, seconds, key="p0")


ONE, MAYBE = counted("increment", 0, 1), counted("increment", 1, outcome=UNKNOWN)


@cases(
    ([ONE, MAYBE, counted("count", 2, 1), counted("count", 3, 2)], 2, None),
    ([ONE, counted("count", 2, 0)], 1, "a counter is out of bounds"),
    ([ONE, counted("count", 2, 2)], 1, "a counter is out of bounds"),
    ([ONE], 0, "a counter is out of bounds"),
    ([ONE, MAYBE], 3, "a counter is out of bounds"),
    ([ONE, MAYBE, counted("count", 2, 2), counted("count", 3, 1)], 2, "a counter went back"),
    ([ONE, counted("increment", 0, 1)], 2, "two increments returned the same value"),
)
def test_counter_checker(case):
    ops, final, broken = case
    assert verdict("counter", ops, {"counters": {"p0": final}}) == broken


def processed(*outputs: tuple[str, int], outcome: Outcome = OK) -> tuple[list[Op], dict]:
    """Each output is (its inputs as letters, its running total)."""
    ops = [op("transaction", 2 + n, {}, outcome, records=[(OUT, f"o{n}")], key="p0") for n in range(len(outputs))]
    records = [
        Record(f"o{n}", {"id": f"o{n}", "inputs": list(inputs), "total": total})
        for n, (inputs, total) in enumerate(outputs)
    ]
    return [A, B, *ops], {PLACE: log("a", "b"), OUT: records}


@cases(
    (processed(("a", 1), ("b", 2)), 2, 2, None),
    (processed(("a", 1)), 1, 1, "an input has no output"),
    (processed(("a", 1), ("a", 2), ("b", 3)), 3, 3, "an input has two outputs"),
    (processed(("b", 1), ("a", 2)), 2, 2, "the outputs are not in the order of the inputs"),
    (processed(("a", 1), ("b", 2), outcome=FAILED), 2, 2, "a failed write is stored"),
    (processed(("a", 1), ("b", 2)), 3, 2, "a counter differs from the outputs"),
    (processed(("a", 1), ("b", 2)), 2, 1, "a counter is out of bounds"),
)
def test_pipeline_checker(case):
    (ops, logs), final, read, broken = case
    assert verdict("pipeline", [*ops, counted("count", 9, read)], {"logs": logs, "counters": {"p0": final}}) == broken


@cases(
    (processed(("ab", 2)), 2, None),
    (processed(("a", 1), ("ab", 3)), 3, "an input has two outputs"),
    (processed(("a", 1), ("b", 1)), 1, "a cycle committed on stale state"),
    (processed(("ab", 2)), 0, "the state differs from the outputs"),
)
def test_streams_checker(case):
    (ops, logs), state, broken = case
    assert verdict("streams", ops, {"logs": logs, "state": {"p0": state}}) == broken


@cases(
    ("poison", ["failed", "failed", "failed!"], 1, None),
    ("flaky", ["failed", "completed"], 0, None),
    ("poison", ["failed", "failed", "failed"], 0, "a message is neither completed nor dead"),
    ("normal", [], 0, "a message is neither completed nor dead"),
    ("rejected", ["dlq!"], 0, "an acknowledged dead letter is lost"),
    ("rejected", ["dlq!"], 2, "a message was dead-lettered twice"),
    ("normal", ["completed"], 1, "a message within its retry limit is dead"),
    ("poison", ["failed", "failed!"], 1, "a message was dead-lettered after another number of failures"),
    ("normal", ["completed", "completed"], 0, "a message was acked twice"),
)
def test_dead_letter_checker(case):
    """An exclamation mark stands for an ack that reported a dead letter."""
    fate, statuses, letters, broken = case
    name = f"{fate}:1"
    acks = [
        op(
            "ack",
            1 + n,
            [{"success": True, "dlq": "!" in status}],
            messages=[Message("p0", 0, name, "1", str(n))],
            status=status.strip("!"),
        )
        for n, status in enumerate(statuses)
    ]
    assert (
        verdict(
            "dead",
            [pushed(0, name), *acks],
            {"logs": {PLACE: log(name)}, "dead letters": dict.fromkeys(range(letters), name)},
        )
        == broken
    )


def scheduled(at: float, version: str, status: str = "scheduled", outcome: Outcome = OK) -> Op:
    return op("schedule", at, status, outcome, key="k", version=version, delay=1)


def cancelled(status: str, outcome: Outcome = OK) -> Op:
    return op("cancel", 5, status, outcome, key="k")


V1 = scheduled(0, "v1")


@cases(
    ([V1, scheduled(0.5, "v2", "rescheduled"), *delivered(2, 0, names=["v2"]), cancelled("absent")], ["v2"], None),
    ([V1, cancelled("", UNKNOWN)], [], None),
    ([V1], [], "a timer is lost"),
    ([V1, cancelled("absent")], [], "a timer is lost"),
    ([V1, scheduled(1, "v2", outcome=UNKNOWN)], [], "a timer is lost"),
    ([V1], ["v1", "v1"], "a message is stored twice"),
    ([V1, cancelled("cancelled")], ["v1"], "a timer fired after it was cancelled or replaced"),
    (
        [V1, cancelled("cancelled"), scheduled(6, "v2", "rescheduled")],
        ["v2"],
        "a timer is pending that should not exist",
    ),
    ([scheduled(0, "v1", outcome=FAILED)], ["v1"], "a timer fired that was not scheduled"),
    ([V1, *delivered(0.5, 0, names=["v1"])], ["v1"], "a timer fired early"),
    ([V1, *delivered(2, 0, names=["v1"]), cancelled("cancelled")], [], "a delivered timer is lost"),
)
def test_timer_checker(case):
    ops, fired, broken = case
    assert verdict("timers", ops, {"logs": {("q", "Default"): log(*fired)}}) == broken


def acquired(at: float, owner: str, token: int, slot: int = 0, outcome: Outcome = OK) -> Op:
    return op(
        "acquire", at, {"acquired": True, "slot": slot, "owner": owner, "token": token}, outcome, lock="p0", owner=owner
    )


def used(kind: str, at: float, token: int, outcome: Outcome = OK, **result) -> Op:
    return op(
        kind,
        at,
        {"token": result.pop("new", 0), **result},
        outcome,
        lock="p0",
        token=token,
        slot=0,
        record=(PLACE, f"t{token}"),
    )


def seen(at: float, *holders: tuple[str, int]) -> Op:
    return op(
        "get", at, {"holders": [{"slot": 0, "owner": owner, "token": token} for owner, token in holders]}, lock="p0"
    )


BAD_LOCK = "the lock history is not linearizable"
HELD = acquired(0, "a", 5)


@pytest.mark.full
@pytest.mark.xdist_group("porcupine")
@cases(
    (
        [
            HELD,
            used("guarded", 0.1, 5, success=True),
            used("renew", 1, 5, renewed=True, new=6),
            used("release", 1.1, 6, released=True),
            acquired(1.2, "b", 7),
            acquired(4, "c", 8),
            used("guarded", 5, 7, success=False),
        ],
        [5],
        None,
    ),
    ([acquired(0, "a", 0, outcome=UNKNOWN), seen(1, ("a", 5))], [], None),
    ([HELD, used("renew", 0.1, 5, UNKNOWN), seen(1, ("a", 6))], [], None),
    ([HELD, used("release", 0.1, 5, UNKNOWN), seen(0.2, ("a", 5)), acquired(0.3, "b", 6)], [], None),
    ([HELD, acquired(1, "b", 6)], [], BAD_LOCK),  # before the lease can have ended
    ([HELD, acquired(4, "b", 4)], [], BAD_LOCK),  # the token went back
    ([HELD, acquired(4, "b", 5)], [], BAD_LOCK),  # one token, two owners
    ([HELD, acquired(4, "b", 6), used("guarded", 5, 5, success=True)], [5], BAD_LOCK),  # a replaced holder
    ([HELD, acquired(4, "b", 6), used("guarded", 5, 5, UNKNOWN)], [5], BAD_LOCK),
    ([HELD, used("release", 0.1, 5, released=True), used("renew", 0.2, 5, renewed=True, new=6)], [], BAD_LOCK),
    ([HELD, used("guarded", 0.1, 5, success=False)], [], BAD_LOCK),  # a lost lock
    ([HELD, seen(0.1)], [], BAD_LOCK),
    ([HELD, used("release", 0.1, 5, released=True), seen(0.2, ("a", 5))], [], BAD_LOCK),  # a stale read
    ([used("guarded", 0, 6, UNKNOWN), used("guarded", 0, 5, UNKNOWN)], [6, 5], "a replaced holder committed"),
    ([HELD, used("guarded", 0.1, 5, success=False)], [5], "a failed write is stored"),
    ([acquired(0, "a", 5, slot=1)], [], "a slot is beyond the limit"),
    (
        [op("acquire", 0, {"acquired": False, "reason": "held", "holders": []}, lock="p0")],
        [],
        "an acquire was refused although a slot was free",
    ),
)
def test_lock_checker(case):
    ops, tokens, broken = case
    records = [Record(f"t{token}", {"id": f"t{token}", "token": token, "slot": 0}) for token in tokens]
    assert verdict("locks", ops, {"logs": {PLACE: records}}) == broken


@pytest.mark.full
@pytest.mark.xdist_group("porcupine")
@cases(
    ([HELD, acquired(0, "b", 6, slot=1)], None),
    ([HELD, acquired(0, "b", 6, slot=1), acquired(1, "c", 7, slot=1)], BAD_LOCK),
    ([HELD, acquired(0, "a", 6, slot=1)], "one acquire took two slots"),
)
def test_semaphore_checker(case):
    ops, broken = case
    assert verdict("semaphore", ops, {"logs": {}}) == broken


@pytest.mark.parametrize("name", WORKLOADS)
def test_a_history_without_successes_lacks_progress(name):
    workload = WORKLOADS[name]("q")
    assert workload.progress_kinds
    workload.ops = [
        op(kind, 1, outcome=outcome) for kind in workload.progress_kinds for outcome in (FAILED, UNKNOWN)
    ] * PROGRESS_MIN
    with pytest.raises(Violation, match="too little progress"):
        workload.check_progress(0)
    assert any(name in scenario.workloads.split() for scenario in (*SCENARIOS.values(), SOAK))


@cases(
    ("c-1 c-2", {}, None),
    ("c-2 c-1", {}, "a producer's records are out of order"),
    ("c-1 c-2 c-3", {}, "a failed write is stored"),
    ("c-1 c-2", {"pad": "x"}, "a record has changed"),
)
def test_kafka(case):
    stored, change, rule = case
    ops = [
        op("commit", 0, records=[(PLACE, "c-1"), (PLACE, "c-2")]),
        op("abort", 1, outcome=FAILED, records=[(PLACE, "c-3")]),
    ]
    assert (
        verdict("kafka", ops, {"logs": {PLACE: [Record("", value_of(name) | change) for name in stored.split()]}})
        == rule
    )


@pytest.mark.parametrize("group", ["classic", "consumer", "share"])
@cases(
    ([(0, "c-1"), (0, "c-1"), (1, "c-2")], None),
    ([(1, "c-2"), (0, "c-1")], "a group skipped a record"),
    ([(0, "c-2")], "an offset had two values"),
    ([(0, "c-1")], "a record was never consumed"),
)
def test_kafka_groups(case, group):
    polled, rule = case
    places, names = [("q-number", "0"), ("q-key", "0")], ["c-1", "c-2"]
    polls = {kind: list(enumerate(names)) for kind in ("classic", "consumer", "share")} | {group: polled}
    ops = [
        op("produce", 0, records=[(place, name) for place in places for name in names]),
        *(op(kind, 1, [("0", *record) for record in records]) for kind, records in polls.items()),
    ]
    assert (
        verdict("groups", ops, {"logs": {place: [Record("", value_of(name)) for name in names] for place in places}})
        == rule
    )


def test_deliveries_may_reach_their_limits_but_not_exceed_them():
    def popped(at: float, partition: str, count: int = 1) -> Op:
        return op("pop", at, [Message(partition, offset, "a", "1", "lease") for offset in range(count)])

    check_limits([popped(0, "p0", 4), popped(1, "p1", 3), popped(3, "p2")])
    with pytest.raises(Violation, match="exceed the rate"):
        check_limits([popped(0, "p0", 4), popped(1, "p1", 4)])
    with pytest.raises(Violation, match="exceed the concurrency"):
        check_limits([popped(0, "p0"), popped(1, "p1"), popped(2, "p2")])


@pytest.mark.parametrize("kept", ["bc", "ab", "c", "abc"])
def test_a_compacted_topic_keeps_exactly_the_last_record_of_each_key(kept):
    ops = [op("produce", 0, key=key, id=name) for key, name in ("xa", "yb", "xc")]
    assert (
        verdict("compaction", ops, {"logs": {("q", "0"): [Record(name, value_of(name)) for name in kept]}}) is None
    ) == (kept == "bc")


def test_a_resource_may_warm_up_and_have_peaks_but_not_keep_growing():
    def check(values) -> None:
        check_level({"memory": [(minute / 60, value) for minute, value in enumerate(values)]})

    check(min(minute, 30) + 100 * (minute == 55) for minute in range(60))
    for values in (range(100, 160), [100] * 40):
        with pytest.raises(Violation, match="not level"):
            check(values)


@pytest.mark.parametrize(
    "columns, is_valid",
    [
        ({"total": [9.5]}, True),
        ({"total": [9]}, False),
        ({}, False),
        ({"total": [None], "total__double": [9.5]}, False),
    ],
)
def test_automatic_columns_must_equal_the_payload(columns, is_valid):
    import pyarrow

    table = pyarrow.table({"partition": ["p0"], "offset": [0], "payload": ['{"total": 9.5}'], **columns})
    assert (not rows_that_differ_from_their_payloads(table)) == is_valid


def test_only_successes_after_the_first_fault_are_progress():
    workload = WORKLOADS["counter"]("q")
    workload.ops = [ONE, counted("count", 0)] * PROGRESS_MIN
    workload.check_progress(-1)
    with pytest.raises(Violation, match="too little progress"):
        workload.check_progress(1)


def test_only_a_refusal_counts_as_a_failure():
    responses = [
        (201, []),
        (503, {"code": "no_leader"}),
        (503, {"reason": "kv_no_leader"}),
        (507, {}),
        (503, {"code": "timeout"}),
        (503, {"code": "outcome_unknown"}),
        (500, {}),
    ]
    assert [outcome_of(*response) for response in responses] == [OK, FAILED, FAILED, FAILED, UNKNOWN, UNKNOWN, None]


def test_replicas_differ_in_a_changed_or_missing_row():
    rows = {("kv", "a"): 1, ("kv", "b"): 2}
    assert differences({1: rows, 2: dict(rows)}) == []
    assert [found[0] for found in differences({1: rows, 2: rows, 3: {("kv", "a"): 7}})] == [("kv", "a"), ("kv", "b")]
