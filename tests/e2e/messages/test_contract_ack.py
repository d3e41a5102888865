"""The HTTP contract of acks and leases, including restarts."""

import random
import socket
import threading
import time

import pytest

from queue_ops import ids_of, item, message_counts
from waiting import wait_until

IDS = "abc"
NO_LEASE = object()


def options(broker, **values):
    assert broker.post("/api/v1/configure", {"queue": "q", "options": values}).status_code == 200


def leased(broker, ids=IDS, **params):
    """Pushes one message per id to one partition and leases them all."""
    broker.push([item(transactionId=i, payload=i) for i in ids])
    got = broker.pop("q", "p", **params)
    assert [m["transactionId"] for m in got["messages"]] == list(ids)
    return got


def ack_by_id(broker, popped, items, group=None, lease=None):
    """Acks `items`, which are (transaction id, status) pairs. Returns the results in the same order."""
    lease = popped["leaseId"] if lease is None else lease
    body = {
        "acknowledgments": [
            {
                "transactionId": t,
                "partitionId": popped["partitionId"],
                "status": s,
                **({} if lease is NO_LEASE else {"leaseId": lease}),
            }
            for t, s in items
        ]
    }
    if group:
        body["consumerGroup"] = group
    response = broker.post("/api/v1/ack/batch", body)
    assert response.status_code == 200, response.text
    rows = response.json()
    assert [r["index"] for r in rows] == list(range(len(items)))
    assert [r["transactionId"] for r in rows] == [t for t, _ in items]
    assert all(list(r) == ["index", "transactionId", "success", "error", "leaseReleased", "dlq", "noop"] for r in rows)
    return rows


# retryLimit, dead letters on, items, cursor, lease released, dead letters
TABLE = [
    (3, True, [("c", "completed")], 2, True, 0),
    (3, True, [("b", "completed")], 1, False, 0),
    (3, True, [("a", "failed"), ("c", "completed")], -1, True, 0),
    (3, True, [("a", "failed"), ("a", "dlq")], 0, True, 1),
    (3, True, [("a", "dlq")], 0, True, 1),
    (3, True, [("a", "retry")], -1, True, 0),
    (3, True, [("a", "dlq"), ("b", "failed"), ("c", "dlq")], 0, True, 1),
    (0, True, [("a", "failed"), ("b", "failed"), ("c", "failed")], 2, True, 3),
    (0, True, [("a", "failed"), ("b", "completed"), ("c", "completed")], 2, True, 1),
    (0, True, [("a", "completed"), ("b", "failed"), ("c", "failed")], 2, True, 2),
    (0, True, [("a", "failed"), ("b", "retry"), ("c", "failed")], 0, True, 1),
    (0, True, [("a", "failed"), ("c", "failed")], 0, True, 1),
    (0, False, [("a", "failed"), ("b", "failed"), ("c", "failed")], 2, True, 0),
    (3, True, [("never", "completed")], -1, False, 0),
]


@pytest.mark.parametrize("limit,dead,items,cursor,released,dead_lettered", TABLE)
def test_ack_status_combinations(broker, limit, dead, items, cursor, released, dead_lettered):
    options(broker, retryDelay=0, retryLimit=limit, deadLetterQueue=dead, dlqAfterMaxRetries=dead)
    got = leased(broker, leaseSeconds=60)
    rows = ack_by_id(broker, got, items)
    assert {r["leaseReleased"] for r in rows} == {released}
    assert (
        sum(r["dlq"] for r in {r["transactionId"]: r for r in rows}.values())
        == dead_lettered
        == message_counts(broker)["deadLetter"]
    )
    if released:
        assert ids_of(broker.pop("q", "p")) == list(IDS[cursor + 1 :])
    else:
        assert broker.pop("q", "p") is None
        rest = ack_by_id(broker, got, [("c", "completed")])[0]
        assert rest["success"]
        assert rest["leaseReleased"]


def test_acking_an_earlier_message_after_a_later_one_is_a_noop(broker):
    got = leased(broker)
    ack_by_id(broker, got, [("b", "completed")])
    row = ack_by_id(broker, got, [("a", "completed")])[0]
    assert row["success"] is True
    assert row["noop"] is True
    assert row["error"] is None


@pytest.mark.parametrize("status", ["failed", "retry", "dlq"])
def test_a_nack_behind_the_cursor_is_told_that_the_message_is_completed(broker, status):
    got = leased(broker)
    ack_by_id(broker, got, [("b", "completed")])
    row = ack_by_id(broker, got, [("a", status)])[0]
    assert row["success"] is False
    assert "it was completed" in row["error"]
    assert row["leaseReleased"] is False
    assert ack_by_id(broker, got, [("c", "completed")])[0]["leaseReleased"] is True


@pytest.mark.parametrize("status", ["failed", "retry", "dlq"])
def test_a_nack_after_the_last_ack_of_a_lease_is_told_that_the_message_is_completed(broker, status):
    got = leased(broker)
    assert ack_by_id(broker, got, [("c", "completed")])[0]["leaseReleased"] is True
    row = ack_by_id(broker, got, [("a", status)])[0]
    assert row["success"] is False
    assert "it was completed" in row["error"]


def test_only_the_nack_that_made_a_dead_letter_can_be_repeated(broker):
    got = leased(broker)
    first = ack_by_id(broker, got, [("a", "dlq"), ("c", "completed")])
    assert ack_by_id(broker, got, [("a", "dlq"), ("c", "completed")]) == first
    assert ack_by_id(broker, got, [("b", "dlq")])[0]["success"] is False


def test_an_ack_without_a_lease_id_keeps_the_lease(broker):
    got = leased(broker, leaseSeconds=60)
    row = ack_by_id(broker, got, [("b", "completed")], lease=NO_LEASE)[0]
    assert row["success"] is True
    assert row["leaseReleased"] is False
    assert broker.pop("q", "p") is None
    assert ack_by_id(broker, got, [("c", "completed")], lease="")[0]["leaseReleased"] is True


def test_body_forms_and_status_values(broker):
    """Both paths accept both bodies; an unknown status is 400 and an absent one is `completed`."""
    got = leased(broker)
    one = {"partitionId": got["partitionId"], "leaseId": got["leaseId"], "acknowledgments": []}
    assert broker.post("/api/v1/ack/batch", {**one, "transactionId": "a", "status": "whatever"}).status_code == 400
    row = broker.post("/api/v1/ack/batch", {**one, "transactionId": "a"}).json()[0]
    assert row["success"]
    assert not row["noop"]
    assert not row["leaseReleased"]
    row = broker.post(
        "/api/v1/ack", {**one, "transactionId": "b", "status": "DLQ", "error": None, "consumerGroup": None}
    ).json()[0]
    assert row["dlq"] is True
    assert row["leaseReleased"] is True


@pytest.mark.shares_broker
@pytest.mark.parametrize(
    "body,code",
    [
        ('{"transactionId":"t"}', "bad_body"),
        ('{"partitionId":"1"}', "bad_body"),
        ('{"transactionId":"t","partitionId":1}', "bad_body"),
        ('{"transactionId":"t","partitionId":"1","leaseId":7}', "bad_body"),
        ('{"acknowledgments":{}}', "bad_body"),
        ('{"acknowledgments":[{"transactionId":"t"}]}', "bad_body"),
        ("[]", "bad_body"),
        ("", "bad_body"),
    ],
)
def test_malformed_acks_are_rejected(broker, body, code):
    response = broker.post("/api/v1/ack", body)
    assert response.status_code == 400
    assert response.json()["code"] == code


def test_item_error_messages(broker):
    """Another tenant's partition gives the same error as an unknown partition."""
    got = leased(broker)
    body = {
        "acknowledgments": [
            {"transactionId": "a", "partitionId": p, "leaseId": lease}
            for p, lease in [
                ("x1", ""),
                ("-1", ""),
                ("999999", ""),
                ("99999999999999999999999", ""),
                (got["partitionId"], "nobody"),
            ]
        ]
    }
    rows = broker.post("/api/v1/ack", body).json()
    assert [r["error"] for r in rows] == ["partitionId is not a partition id"] * 2 + [
        "no partition 999999",
        "no partition 99999999999999999999999",
        "invalid or expired lease",
    ]
    assert not any(r["success"] for r in rows)


def test_a_foreign_partition_is_an_unknown_one(make_broker):
    broker = make_broker(QUEEN_TENANCY_HEADER="true", QUEEN_KV_TRUSTED_PROXY="true").start()
    got = leased(broker)
    response = broker.session.post(
        broker.url("/api/v1/ack"),
        json={"transactionId": "a", "partitionId": got["partitionId"]},
        headers={"x-queen-tenant": "11111111-2222-3333-4444-555555555555"},
    ).json()
    assert response[0]["error"] == f"no partition {got['partitionId']}"


# ---- fencing, repeats ----


def test_an_item_outside_the_batch_fails_alone(broker):
    broker.push([item(transactionId=t) for t in "abcd"])
    got = broker.pop("q", "p", batch=2)
    rows = ack_by_id(broker, got, [("a", "completed"), ("d", "completed"), ("b", "completed")])
    assert [r["success"] for r in rows] == [True, False, True]
    assert "unresolvable" in rows[1]["error"]
    assert ids_of(broker.pop("q", "p")) == ["c", "d"]


def test_an_expired_lease_is_fenced_and_a_bare_ack_is_not(broker, clock):
    got = leased(broker, leaseSeconds=1)
    clock.advance(1.1)
    assert ack_by_id(broker, got, [("c", "completed")])[0]["error"] == "invalid or expired lease"
    row = ack_by_id(broker, got, [("b", "completed")], lease=NO_LEASE)[0]
    assert row["success"] is True
    assert ids_of(broker.pop("q", "p")) == ["c"]


@pytest.mark.parametrize("status", ["failed", "dlq"])
def test_a_failure_without_a_live_lease_is_told_that_it_does_not_count(broker, clock, status):
    got = leased(broker, leaseSeconds=1)
    clock.advance(1.1)
    row = ack_by_id(broker, got, [("a", status)], lease=NO_LEASE)[0]
    assert row["success"] is False
    assert "no live lease" in row["error"]
    assert row["dlq"] is False
    assert ids_of(broker.pop("q", "p")) == list(IDS)
    assert message_counts(broker)["deadLetter"] == 0


def test_a_repeated_ack_returns_the_same_result(broker):
    got = leased(broker)
    for _ in range(3):
        rows = ack_by_id(broker, got, [(t, "completed") for t in IDS])
        assert [(r["success"], r["leaseReleased"]) for r in rows] == [(True, True)] * 3
    stale = ack_by_id(broker, got, [("never", "completed")])[0]
    assert stale["success"] is False


def test_a_repeated_ack_that_created_dead_letters(broker):
    options(broker, retryLimit=0)
    got = leased(broker)
    body = [("a", "failed"), ("b", "completed"), ("c", "dlq")]
    ack_by_id(broker, got, body)
    assert [r["success"] for r in ack_by_id(broker, got, body)] == [True] * 3
    assert message_counts(broker)["deadLetter"] == 2


def test_a_release_for_redelivery_is_not_remembered(broker):
    got = leased(broker)
    ack_by_id(broker, got, [("a", "retry")])
    assert ack_by_id(broker, got, [("a", "retry")])[0]["error"] == "invalid or expired lease"


@pytest.mark.parametrize("how", ["terminate", "kill9"])
def test_a_repeated_ack_is_recognised_after_a_restart(broker, how):
    got = leased(broker)
    body = [(t, "completed") for t in IDS]
    ack_by_id(broker, got, body)
    getattr(broker, how)()
    broker.start()
    assert all(r["success"] and r["leaseReleased"] for r in ack_by_id(broker, got, body))
    assert broker.pop("q", "p") is None


def test_a_finished_message_is_recognised(broker):
    got = leased(broker)
    ack_by_id(broker, got, [("c", "completed")])
    row = ack_by_id(broker, got, [("a", "completed")], lease=NO_LEASE)[0]
    assert row["success"] is True
    assert row["noop"] is True
    row = ack_by_id(broker, got, [("a", "failed")], lease=NO_LEASE)[0]
    assert row["success"] is False
    assert "it was completed" in row["error"]


def test_targets_are_independent(broker):
    broker.push([item(partition=p, transactionId=p + str(i)) for p in ("x", "y") for i in range(3)])
    got = broker.pop("q", partitions=2)
    assert len({m["leaseId"] for m in got["messages"]}) == 1
    body = {
        "acknowledgments": [
            {
                "transactionId": m["transactionId"],
                "partitionId": m["partitionId"],
                "leaseId": m["leaseId"] if m["partition"] == "x" else "wrong",
            }
            for m in got["messages"]
        ]
    }
    rows = broker.post("/api/v1/ack/batch", body).json()
    assert [r["success"] for r in rows] == [m["partition"] == "x" for m in got["messages"]]
    nack = next(m for m in got["messages"] if m["partition"] == "y")
    assert ack_by_id(broker, nack, [("y0", "failed")])[0]["success"] is True


def max_push_latency_during(broker, call):
    """Returns the highest latency of a push to another queue while `call` runs."""
    slow = threading.Thread(target=call)
    slow.start()
    worst, other = 0.0, broker.session.__class__()
    while slow.is_alive():
        started = time.monotonic()
        other.post(broker.url("/api/v1/push"), json={"items": [item("calm")]})
        worst = max(worst, time.monotonic() - started)
    slow.join()
    return worst


@pytest.mark.full
@pytest.mark.serial
def test_an_ack_of_many_unknown_ids_does_not_delay_pushes(broker):
    for part in range(20):
        broker.push([item(transactionId=f"m{part}-{i}") for i in range(10_000)])
    broker.pop("q", "p", batch=199_000, commitOnDelivery="true")
    got = broker.pop("q", "p", batch=1000)
    worst = max_push_latency_during(
        broker, lambda: ack_by_id(broker, got, [(f"never{i}", "completed") for i in range(5000)])
    )
    assert worst < 0.5, f"a push waited {worst:.2f} s behind one ack"
    assert ack_by_id(broker, got, [(got["messages"][-1]["transactionId"], "completed")])[0]["success"] is True


@pytest.mark.full
@pytest.mark.serial
@pytest.mark.parametrize("status", ["failed", "dlq"])
def test_a_large_batch_is_nacked_promptly(broker, status):
    """The cost of a nack is linear in the number of items."""
    got = leased(broker, [f"m{i}" for i in range(10_000)], batch=10_000)
    started = time.monotonic()
    rows = ack_by_id(broker, got, [(m["transactionId"], status) for m in got["messages"]])
    assert all(r["success"] for r in rows)
    assert time.monotonic() - started < 3


def model(items, count, limit, counter, files):
    """Models acks on a lease of offsets 0 to count - 1. Returns (cursor, released, dead letters)."""
    rank = {"completed": 0, "retry": 1, "failed": 2, "dlq": 3}
    named = {}
    for offset, status in items:
        if offset not in named or rank[status] > rank[named[offset]]:
            named[offset] = status
    head = min([o for o, s in named.items() if s != "completed"], default=None)
    below = [o for o, s in named.items() if s == "completed" and (head is None or o < head)]
    cursor = max(below, default=-1)
    if head is None:
        return cursor, cursor == count - 1, 0
    spent = counter >= limit
    if named[head] == "retry" or (named[head] == "failed" and not spent):
        return cursor, True, 0
    dead_lettered, top = 0, max([o for o, s in named.items() if s == "completed"], default=-1)
    for offset in range(head, count):
        status = named.get(offset, "completed" if offset < top else "retry")
        if status == "retry" or (status == "failed" and not spent):
            break
        dead_lettered += status == "dlq" or (status == "failed" and files)
        cursor = offset
    return cursor, True, dead_lettered


@pytest.mark.sample(1)
@pytest.mark.parametrize("limit,files", [(0, True), (0, False), (1, True), (3, True)])
def test_random_acks_follow_the_rules(broker, limit, files):
    """Compares random acks with the model. The seed is printed."""
    seed = 20260 + limit
    print("seed", seed)
    rng, ids, dead = random.Random(seed), "abcd", 0
    options(broker, retryDelay=0, retryLimit=limit, deadLetterQueue=files, dlqAfterMaxRetries=files)
    for case in range(60):
        part, counter = f"case{case}", 0
        broker.push([item(partition=part, transactionId=t) for t in ids])
        got = broker.pop("q", part, leaseSeconds=60)
        if limit == 1 and case % 2:
            ack_by_id(broker, got, [("a", "failed")])
            got, counter = broker.pop("q", part, leaseSeconds=60), 1
        items = [
            (rng.randrange(4), rng.choice(["completed", "completed", "failed", "retry", "dlq"]))
            for _ in range(rng.randint(1, 6))
        ]
        rows = ack_by_id(broker, got, [(ids[o], s) for o, s in items])
        cursor, released, dead_lettered = model(items, 4, limit, counter, files)
        dead += dead_lettered
        assert all(r["success"] and r["leaseReleased"] == released for r in rows), (case, items, rows)
        assert message_counts(broker)["deadLetter"] == dead, (case, items, rows)
        if not released:
            ack_by_id(broker, got, [(t, "retry") for t in ids[cursor + 1 : cursor + 2]])
        assert ids_of(broker.pop("q", part)) == list(ids[cursor + 1 :]), (case, items)


# ---- leases ----


def test_a_lease_excludes_its_group_only(broker):
    leased(broker, consumerGroup="g", subscriptionMode="all")
    assert broker.pop("q", "p", consumerGroup="g", subscriptionMode="all") is None
    assert broker.pop("q", consumerGroup="g", subscriptionMode="all") is None
    assert ids_of(broker.pop("q", consumerGroup="h", subscriptionMode="all")) == list(IDS)


@pytest.mark.serial
def test_lease_seconds_of_the_pop_win(broker):
    options(broker, leaseTime=60)
    leased(broker, leaseSeconds=1)
    started = time.monotonic()
    wait_until(lambda: broker.pop("q", "p"), seconds=3)
    assert 0.9 < time.monotonic() - started < 1.3
    options(broker, leaseTime=1)
    broker.push([item("q", "z")])
    assert broker.pop("q", "z")
    assert broker.pop("q", "z") is None
    wait_until(lambda: broker.pop("q", "z"), seconds=3)


def test_changed_options_leave_running_leases(broker, clock):
    options(broker, leaseTime=1)
    leased(broker)
    options(broker, leaseTime=60)
    clock.advance(1.1)
    assert broker.pop("q", "p")


def test_delivery_attempt(broker, clock):
    attempts = [leased(broker, leaseSeconds=1)["messages"][0]["deliveryAttempt"]]
    for _ in range(2):
        clock.advance(1.1)
        got = broker.pop("q", "p", leaseSeconds=1)
        attempts.append(got["messages"][0]["deliveryAttempt"])
    ack_by_id(broker, got, [("a", "retry")])
    got = broker.pop("q", "p", leaseSeconds=1)
    attempts.append(got["messages"][0]["deliveryAttempt"])
    assert attempts == [1, 2, 3, 4]
    ack_by_id(broker, got, [("a", "completed")])
    clock.advance(1.1)
    assert broker.pop("q", "p")["messages"][0]["deliveryAttempt"] == 5


def test_expiry_spends_no_budget(broker, clock):
    options(broker, retryDelay=0, retryLimit=2)
    leased(broker, "a", leaseSeconds=1)
    for _ in range(3):
        clock.advance(1.1)
        got = broker.pop("q", "p", leaseSeconds=1)
    dead_lettered = []
    for _ in range(3):
        dead_lettered.append(ack_by_id(broker, got, [("a", "failed")])[0]["dlq"])
        got = broker.pop("q", "p") or got
    assert dead_lettered == [False, False, True]
    assert message_counts(broker)["deadLetter"] == 1


def test_retry_spends_no_budget(broker):
    """After six `retry` acks, it still takes four `failed` acks to dead-letter the message."""
    got = leased(broker, "a")
    dead_lettered = []
    for status in ["retry"] * 6 + ["failed"] * 4:
        row = ack_by_id(broker, got, [("a", status)])[0]
        dead_lettered.append(row["dlq"])
        delayed = status == "failed" and not row["dlq"]
        got = broker.pop("q", "p", wait="true" if delayed else "false") or got
    assert dead_lettered == [False] * 9 + [True]
    assert message_counts(broker)["deadLetter"] == 1


def test_a_conflated_lease_settles_by_its_message(broker):
    """Only an ack of the delivered message settles the conflated range."""
    broker.push([item(transactionId=str(i)) for i in range(5)])
    got = broker.pop("q", consumerGroup="g", conflation="true", subscriptionMode="all")
    assert ack_by_id(broker, got, [("3", "completed")], "g")[0]["success"] is False
    row = ack_by_id(broker, got, [("4", "completed")], "g")[0]
    assert row["success"]
    assert row["leaseReleased"]
    assert message_counts(broker)["pending"] == 0


@pytest.mark.parametrize("how", ["terminate", "kill9"])
def test_leases_survive_a_restart(broker, how, clock):
    got = leased(broker, leaseSeconds=3)
    getattr(broker, how)()
    broker.start()
    clock.advance(2.9)
    assert broker.pop("q", "p") is None
    clock.advance(0.2)
    again = broker.pop("q", "p")
    assert again["messages"][0]["deliveryAttempt"] == 2
    assert ack_by_id(broker, got, [("a", "completed")])[0]["error"] == "invalid or expired lease"


def test_a_live_lease_can_be_acked_after_kill9(broker):
    got = leased(broker)
    ack_by_id(broker, got, [("a", "completed")])
    broker.kill9()
    broker.start()
    assert ack_by_id(broker, got, [("c", "completed")])[0]["leaseReleased"] is True
    assert broker.pop("q", "p") is None


@pytest.mark.serial
def test_every_message_comes_within_lease_and_two_seconds(broker):
    """The broker is killed with active leases and waiting polls. Clients only retry their calls."""
    options(broker, leaseTime=2)
    broker.push([item(partition=f"p{i}", transactionId=f"t{i}") for i in range(20)])
    for _ in range(20):
        broker.pop("q")
    seen, stop = set(), threading.Event()

    def client():
        line = broker.session.__class__()
        while not stop.is_set():
            try:
                got = line.get(broker.url("/api/v1/pop/queue/q?wait=true&timeout=20000&partitions=2"), timeout=30)
                if got.status_code == 200:
                    seen.update(m["transactionId"] for m in got.json()["messages"])
            except OSError:
                time.sleep(0.05)

    clients = [threading.Thread(target=client, daemon=True) for _ in range(4)]
    for one in clients:
        one.start()
    broker.kill9()
    started = time.monotonic()
    broker.start()
    wait_until(lambda: len(seen) == 20, seconds=6)
    stop.set()
    assert time.monotonic() - started < 4


# ---- clients that do not read ----


def test_an_unread_pop_response_releases_its_lease(make_broker):
    """The write timeout releases the lease, and the delivery attempt is not counted."""
    broker = make_broker(QUEEN_TEST_HTTP_WRITE_TIMEOUT_MS="500").start()
    options(broker, leaseTime=300)
    for i in range(8):
        broker.push([item(payload=str(i) + "x" * 4_000_000)])
    line = socket.socket()
    line.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
    line.connect(("127.0.0.1", broker.port))
    line.sendall(b"GET /api/v1/pop/queue/q HTTP/1.1\r\nHost: localhost\r\n\r\n")
    wait_until(lambda: "/api/v1/pop/queue/q" in broker.log())
    got = wait_until(lambda: broker.pop("q"))
    line.close()
    assert got["messages"][0]["deliveryAttempt"] == 1
