"""What clients see when the leader dies, stops, stalls or loses its majority."""

import base64
import concurrent.futures
import random
import statistics
import time

import pytest

import kv_ops
from harness import new_session
from ledger import SHORT_DEADLINES, Ledger, seconds_of, try_push
from waiting import wait_until

MIB = 1 << 20
# With these, a stalled test machine does not cause an election.
PATIENT = {"QUEEN_RAFT_ELECTION_MS": "3000"}


def kill_leaders(cluster, rounds: int) -> list[float]:
    """Returns the seconds from each kill until a push through another node succeeded."""
    ledger, outages = Ledger(), []
    for _ in range(rounds):
        leader, follower, _ = cluster.roles()
        ledger.push(leader, 5)
        leader.kill9()
        outages.append(seconds_of(lambda: ledger.push(follower)))
        leader.start()
    ledger.check(cluster)
    return outages


def test_no_push_is_lost_when_the_leader_is_killed(cluster):
    kill_leaders(cluster, 3)


@pytest.mark.full
@pytest.mark.serial
def test_a_push_succeeds_within_4_seconds_of_each_of_20_leader_kills(cluster):
    outages = kill_leaders(cluster, 20)
    print(f"seconds to the next write: median {statistics.median(outages):.2f}, worst {max(outages):.2f}")
    assert max(outages) < 4


def stop_leader_under_load(cluster) -> float:
    """Returns the seconds from the signal until another node led."""
    leader, *followers = cluster.roles()
    ledgers = [Ledger("first"), Ledger("second")]
    with (
        ledgers[0].pushing(followers[0]),
        ledgers[1].pushing(followers[1]),
        concurrent.futures.ThreadPoolExecutor(1) as pool,
    ):
        status = pool.submit(leader.terminate)
        seconds = seconds_of(lambda: cluster.leader(followers))
        assert status.result() == 0
    assert "leadership_transfer " in leader.log()
    for ledger in ledgers:
        assert ledger.failures == []
        ledger.check(cluster)
    return seconds


def test_sigterm_hands_leadership_over_and_no_request_fails(cluster):
    stop_leader_under_load(cluster)


@pytest.mark.full
@pytest.mark.serial
def test_sigterm_hands_leadership_over_within_a_second(cluster):
    seconds = stop_leader_under_load(cluster)
    print(f"seconds to a new leader: {seconds:.2f}")
    assert seconds < 1


def lose_majority(cluster, survivor) -> float:
    """Returns the seconds until the survivor reported that it is not ready."""
    ledger = Ledger()
    ledger.push(survivor, 3)
    for node in cluster.others(survivor):
        node.kill9()
    seconds = seconds_of(lambda: wait_until(lambda: survivor.get("/health").status_code == 503, interval=0.05))
    response = try_push(survivor)
    assert response.status_code == 503
    assert response.headers["Retry-After"] == "1"
    assert response.json()["code"] in ("timeout", "no_leader")
    assert len(survivor.fetch_all("q", "p")) == 3, "reads by offset are local"
    cluster.start()
    ledger.push(survivor)
    ledger.check(cluster)
    return seconds


@pytest.mark.sample(1)
@pytest.mark.parametrize("role", [0, 1], ids=["leader", "follower"])
def test_without_a_majority_a_node_is_not_ready_and_refuses_writes(make_cluster, role):
    cluster = make_cluster(**SHORT_DEADLINES).start()
    lose_majority(cluster, cluster.roles()[role])


@pytest.mark.full
@pytest.mark.serial
@pytest.mark.parametrize("role", [0, 1], ids=["leader", "follower"])
def test_without_a_majority_a_node_is_not_ready_within_6_seconds(make_cluster, role):
    cluster = make_cluster(**SHORT_DEADLINES).start()
    assert lose_majority(cluster, cluster.roles()[role]) < 6


def write_key(node, value: str) -> None:
    wait_until(lambda: node.post("/api/v1/kv", [kv_ops.put("k", value)]).status_code == 200)


@pytest.mark.full
@pytest.mark.parametrize("role", [0, 1], ids=["leader", "follower"])
def test_a_node_that_is_cut_off_serves_no_linearizable_read(make_cluster, role):
    cluster = make_cluster(proxied=True, **SHORT_DEADLINES).start()
    node = cluster.roles()[role]
    write_key(node, "old")
    cluster.isolate(node)
    assert node.get(kv_ops.path()).status_code == 503, "even before it can have noticed"
    write_key(cluster.leader(cluster.others(node)), "new")
    assert node.get(kv_ops.path()).status_code == 503
    assert node.post("/api/v1/locks", [{"op": "get", "name": "n"}]).status_code == 503
    cluster.heal()
    assert (
        wait_until(lambda: node.get(kv_ops.path()), lambda response: response.status_code == 200).json()["value"]
        == "new"
    )


@pytest.mark.sample(1)
@pytest.mark.parametrize("cut_off", [True, False], ids=["still-cut-off", "connected"])
def test_a_leader_that_wakes_from_a_pause_serves_nothing_from_its_old_term(make_cluster, cut_off):
    """The requests wait in its sockets, so it reads them before or together with the news of the next term."""
    cluster = make_cluster(proxied=True, **SHORT_DEADLINES).start()
    old, *others = cluster.roles()
    write_key(old, "old")
    Ledger().push(old)
    old.pause()
    cluster.isolate(old)
    new = cluster.leader(others)
    write_key(new, "new")
    wait_until(lambda: new.get("/api/v1/pop/queue/q", leaseSeconds=600).status_code in (200, 204))
    with concurrent.futures.ThreadPoolExecutor(2) as pool:
        read, pop = (
            pool.submit(new_session().get, old.url(path), timeout=60) for path in (kv_ops.path(), "/api/v1/pop/queue/q")
        )
        time.sleep(0.5)
        old.resume()
        if not cut_off:
            cluster.heal()
    if cut_off:
        assert read.result().status_code == 503
        assert pop.result().status_code == 503
    assert read.result().status_code == 503 or read.result().json()["value"] == "new"
    assert pop.result().status_code in (204, 503), "the message is leased"


def test_a_leader_that_cannot_hear_is_replaced(make_cluster):
    cluster = make_cluster(proxied=True).start()
    deaf, *others = cluster.roles()
    ledger = Ledger()
    cluster.cut(others, [deaf])
    ledger.push(others[0], 3)
    assert cluster.leader(others) is not deaf
    assert deaf.raft()["role"] != "leader"
    cluster.heal()
    ledger.check(cluster)


def test_an_entry_that_only_the_old_leader_has_is_replaced(make_cluster):
    cluster = make_cluster(proxied=True, **SHORT_DEADLINES, **PATIENT).start()
    old, *others = cluster.roles()
    ledger = Ledger()
    ledger.push(old)
    cluster.isolate(old)
    assert try_push(old, "never committed", "q").json()["code"] in ("timeout", "outcome_unknown")
    old.kill9()
    old.spawn()
    wait_until(old.raft)
    status = old.get("/api/v1/raft/status").json()
    assert status["lastLogIndex"] > status["appliedIndex"], "the entry is kept over a restart, but not applied"
    ledger.push(cluster.leader(others), 3)
    cluster.heal(drop=True)
    ledger.check(cluster)
    assert old.snapshots_loaded == 0


def test_a_lease_and_its_ack_survive_a_leader_change(cluster):
    leader, first, second = cluster.roles()
    Ledger().push(leader, 2)
    popped = leader.pop("q", consumerGroup="g", subscriptionMode="all", leaseSeconds=600, batch=1)
    leader.kill9()
    assert first.pop("q", consumerGroup="g") is None
    assert second.ack_all(popped, "g")[0]["success"]
    assert first.ack_all(popped, "g")[0]["success"], "an ack can be repeated"
    assert [message["offset"] for message in first.pop("q", consumerGroup="g")["messages"]] == [1]


def test_a_transaction_in_flight_at_a_leader_change_commits_once(make_cluster):
    """The follower's request reaches the leader, which replicates it to the other follower only and then dies."""
    cluster = make_cluster(proxied=True, **PATIENT).start()
    leader, asking, other = cluster.roles()
    kv_ops.one(asking, kv_ops.incr())
    cluster.wait_applied()
    cluster.cut([leader], [asking])
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        response = pool.submit(asking.post, "/api/v1/transaction", {"kv": [kv_ops.incr()]})
        wait_until(lambda: kv_ops.one(other, kv_ops.get())["value"] == 2)
        leader.kill9()
        cluster.heal(drop=True)
    assert response.result().json()["results"][0]["value"] == 2
    assert kv_ops.one(asking, kv_ops.get())["value"] == 2


def test_an_ack_in_flight_at_a_leader_change_takes_effect_once(make_cluster):
    """The leader appends the ack, cannot replicate it, and dies. The follower then sends it to the next leader."""
    cluster = make_cluster(proxied=True, **PATIENT).start()
    leader, asking, other = cluster.roles()
    Ledger().push(asking)
    popped = asking.pop("q", consumerGroup="g", subscriptionMode="all", leaseSeconds=600)
    cluster.cut([leader], [asking, other])
    last = leader.get("/api/v1/raft/status").json()["lastLogIndex"]
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        results = pool.submit(asking.ack_all, popped, "g", "dlq")
        wait_until(lambda: leader.get("/api/v1/raft/status").json()["lastLogIndex"] > last)
        leader.kill9()
        cluster.heal(drop=True)
    assert [(result["success"], result["dlq"]) for result in results.result()] == [(True, True)]
    assert len(other.get("/api/v1/dlq", queue="q").json()["messages"]) == 1


def test_timers_fire_once_across_a_failover(cluster):
    leader, first, second = cluster.roles()
    names = [f"t{n}" for n in range(40)]
    timers = [
        {
            "op": "schedule",
            "queue": "due",
            "timerKey": name,
            "txn": name,
            "delayMs": 100 * n,
            "payload": base64.b64encode(b"1").decode(),
        }
        for n, name in enumerate(names)
    ]
    first.post("/api/v1/configure", {"queue": "due", "options": {"dedupWindowSeconds": 0}}).raise_for_status()
    first.post("/api/v1/timers", timers).raise_for_status()
    wait_until(lambda: len(first.get("/api/v1/timers/due").json()["rows"]) < len(names))
    leader.kill9()
    wait_until(lambda: second.get("/api/v1/timers/due").json().get("rows") == [], interval=0.2)
    leader.start()
    cluster.wait_applied()
    for node in cluster:
        assert [record["transactionId"] for record in node.fetch_all("due", "Default")] == names


def long_poll(pool, node, queue: str) -> concurrent.futures.Future:
    """The poll would outlast the test's wait for it, so only a wake-up ends it in time."""
    future = pool.submit(new_session().get, node.url(f"/api/v1/pop/queue/{queue}?wait=true&timeout=55000"), timeout=90)
    wait_until(lambda: node.parked_pops().get(queue), interval=0.1)
    return future


def test_a_long_poll_on_any_node_is_woken_by_a_push_through_any_node(cluster):
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        for polled in cluster:
            for pushed in cluster:
                queue = f"q{polled.id}{pushed.id}"
                poll = long_poll(pool, polled, queue)
                Ledger(queue).push(pushed)
                assert poll.result(20).json()["messages"][0]["transactionId"] == f"{queue}-0"


def test_a_long_poll_on_a_follower_outlives_the_leader(cluster):
    leader, polled, pushed = cluster.roles()
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        poll = long_poll(pool, polled, "q")
        leader.kill9()
        Ledger().push(pushed)
        assert poll.result(20).json()["messages"][0]["transactionId"] == "q-0"


def test_a_pinned_long_poll_on_a_follower_outlives_the_leader(cluster):
    leader, polled, pushed = cluster.roles()
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        poll = pool.submit(
            new_session().get, polled.url("/api/v1/pop/queue/q/partition/p?wait=true&timeout=55000"), timeout=90
        )
        polled.wait_parked("q")
        leader.kill9()

        item = {"queue": "q", "partition": "p", "transactionId": "t", "payload": 1}
        wait_until(lambda: pushed.post("/api/v1/push", {"items": [item]}).status_code == 201)

        assert poll.result(20).json()["messages"][0]["transactionId"] == "t"


def push_60_mib(cluster) -> None:
    leader, follower, other = cluster.roles()
    term = leader.raft()["term"]
    payload = base64.b64encode(random.Random(1).randbytes(3 * MIB // 4)).decode()
    items = [
        {"queue": "large", "partition": "p", "transactionId": str(n), "payload": f"{n}{payload}"} for n in range(60)
    ]
    response = follower.session.post(follower.url("/api/v1/push"), json={"items": items}, timeout=300)
    assert response.status_code == 201, response.text
    assert [result["offset"] for result in response.json()] == list(range(60))
    cluster.wait_applied()
    last = other.post("/api/v1/fetch", {"entries": [{"queue": "large", "partition": "p", "offset": 59}]}).json()[
        "entries"
    ][0]
    assert last["records"][0]["payload"] == items[59]["payload"]
    assert [node.raft()["term"] for node in cluster] == [term] * 3


@pytest.mark.full
def test_a_push_of_60_mib_through_a_follower_causes_no_election(make_cluster):
    push_60_mib(make_cluster(**PATIENT, DEFAULT_TIMEOUT="240000").start())


@pytest.mark.full
@pytest.mark.serial
def test_a_push_of_60_mib_causes_no_election_with_the_default_timeouts(cluster):
    push_60_mib(cluster)


def test_a_commit_waits_for_the_sync_of_a_follower(cluster):
    leader, slow, down = cluster.roles()
    slow.kill9()
    slow.start(QUEEN_TEST_FSYNC_DELAY_MS="300")
    down.kill9()
    ledger = Ledger()
    assert min(seconds_of(lambda: ledger.push(leader)) for _ in range(3)) >= 0.3


@pytest.mark.full
@pytest.mark.serial
def test_commits_do_not_wait_for_a_follower_with_a_slow_disk(make_cluster):
    """If they did, each push would take at least the delay."""
    cluster = make_cluster(**PATIENT).start()
    _, follower, slow = cluster.roles()
    slow.kill9()
    slow.start(QUEEN_TEST_FSYNC_DELAY_MS="300")
    ledger = Ledger()
    assert min(seconds_of(lambda: ledger.push(follower)) for _ in range(30)) < 0.3
    ledger.check(cluster)


@pytest.mark.full
@pytest.mark.serial
def test_a_follower_with_a_slow_disk_does_not_raise_the_median_latency(cluster):
    _, follower, slow = cluster.roles()
    ledger = Ledger()

    def median_seconds() -> float:
        return statistics.median(seconds_of(lambda: ledger.push(follower)) for _ in range(500))

    before = median_seconds()
    slow.kill9()
    slow.start(QUEEN_TEST_FSYNC_DELAY_MS="300")
    after = median_seconds()
    print(f"median push in ms: {before * 1000:.2f}, then {after * 1000:.2f}")
    assert after < 2 * before + 0.002
