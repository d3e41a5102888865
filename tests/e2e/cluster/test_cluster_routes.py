"""Status routes, reads through a follower that lags, and errors without a leader."""

import concurrent.futures

import requests

from cluster import MEMBERSHIP
from queue_ops import configure
from waiting import wait_until

KEY = "5ec4e7" * 10 + "5ec4"


def request(node, method: str, path: str, body=None) -> requests.Response:
    """Thread-safe, unlike the node's own session."""
    with requests.Session() as session:
        session.trust_env = False
        return session.request(method, node.url(path), json=body, timeout=60)


def in_parallel(node, calls: list[tuple], meanwhile=lambda: None) -> list[requests.Response]:
    with concurrent.futures.ThreadPoolExecutor(len(calls)) as pool:
        futures = [pool.submit(request, node, *call) for call in calls]
        meanwhile()
        return [future.result() for future in futures]


def fetch(queue: str, offset: int) -> tuple:
    return "POST", "/api/v1/fetch", {"entries": [{"queue": queue, "offset": offset}]}


def test_every_node_describes_the_same_cluster(cluster):
    leader = cluster.leader()
    cluster.wait_applied()
    cluster_ids = set()
    for node in cluster:
        status = node.get("/api/v1/raft/status").json()
        cluster_ids.add(status["clusterId"])
        assert status["nodeId"] == node.id
        assert status["leaderId"] == leader.id
        assert status["voters"] == [1, 2, 3]
        assert status["raftAddr"] == node.raft_address
        assert (status["replication"] is not None) == (node is leader)
        # On a loaded machine, a member can miss the route's deadline.
        members = wait_until(
            lambda: node.get("/api/v1/raft/members").json()["members"],
            lambda found: all(one["reachable"] for one in found),
        )
        assert [(one["nodeId"], one["local"], one["state"]) for one in members] == [
            (other.id, other is node, "leader" if other is leader else "follower") for other in cluster
        ]
        wait_until(
            lambda: [one["state"] for one in node.get("/api/v1/raft/liveness").json()["members"]],
            lambda states: sorted(states) == ["follower", "follower", "leader"],
        )
        for path in ("/health", "/status", "/metrics"):
            raft = node.get(path).json()["raft"]
            assert raft["nodeId"] == node.id, path
            assert raft["leaderId"] == leader.id, path
            assert raft["leader"] is True, path
        assert f"\nqueen_raft_is_leader {int(node is leader)}\n" in node.get("/metrics/prometheus").text
    assert len(cluster_ids) == 1
    assert None not in cluster_ids


def test_a_member_that_does_not_respond_is_unreachable(cluster):
    leader, follower, paused = cluster.roles()
    paused.pause()
    # On a loaded machine, the leader too can miss the route's deadline.
    wait_until(
        lambda: follower.get("/api/v1/raft/members").json()["members"],
        lambda members: (
            [(one["nodeId"], one["hostname"]) for one in members if not one["reachable"]] == [(paused.id, None)]
        ),
    )
    wait_until(lambda: f'queen_raft_member_live{{node="{paused.id}"}} 0' in leader.get("/metrics/prometheus").text)
    paused.resume()


def test_membership_errors_through_a_follower(cluster):
    follower = cluster.followers()[0]
    for method, path, body, status, code in [
        ("POST", "/learners", {"id": 4, "raft": "nowhere"}, 400, "bad_request"),
        ("POST", "/promote", {"ids": [9]}, 409, "not_a_member"),
    ]:
        response = follower.change_members(method, path, body)
        assert response.status_code == status, response.text
        assert response.json()["ok"] is False, response.text
        assert response.json()["code"] == code, response.text
    for call in [
        ("POST", "/learners", {"id": 2**63}),
        ("POST", "/promote", {"ids": [2**63]}),
        ("DELETE", f"/members/{2**63}"),
    ]:
        assert f"from 1 to {2**63 - 1}" in follower.change_members(*call).json()["error"]
    assert follower.change_members("PUT", "/voters", {"voters": [3, 2, 1]}).json()["membership"]["voters"] == [1, 2, 3]


def test_a_local_node_is_its_own_only_voter(make_broker):
    broker = make_broker(QUEEN_RAFT_NODE_ID="7", QUEEN_CELL_ID="cell").start()
    status = broker.get("/api/v1/raft/status").json()
    assert status["clusterId"] == "cell"
    assert status["leaderId"] == 7
    assert status["voters"] == [7]
    assert status["singleNode"] is True
    assert request(broker, "DELETE", f"{MEMBERSHIP}/members/7").json()["code"] == "not_a_cluster"


def test_a_lagging_follower_never_responds_with_stale_data(make_cluster):
    """The follower receives the requests while it is cut off, so each must wait until it has caught up."""
    cluster = make_cluster(proxied=True, QUEEN_ENCRYPTION_KEY=KEY).start()
    leader, follower, _ = cluster.roles()
    cluster.isolate(follower)
    leader.push([{"queue": "orders", "payload": n, "transactionId": f"t{n}"} for n in range(2)])
    popped = leader.pop("orders", batch=1)
    message = f"{popped['messages'][0]['partitionId']}/t0"
    leader.ack_all(popped, status="dlq")
    configure(leader, "secret", encryptionEnabled=True)
    assert leader.post("/api/v1/system/ephemeral", {"enabled": False}).ok
    assert request(leader, "PUT", "/api/v1/kv/space/key", {"value": "fresh", "forever": True}).ok
    expected = [
        (("GET", "/api/v1/resources/queues"), '"orders"'),
        (("GET", "/api/v1/resources/queues/orders"), '"orders"'),
        (("GET", "/api/v1/resources/queues/orders/depth"), '"orders"'),
        (("GET", "/api/v1/messages?queue=orders"), '"t1"'),
        (("GET", f"/api/v1/messages/{message}"), '"t0"'),
        (("GET", "/api/v1/dlq?queue=orders"), '"t0"'),
        (("GET", "/api/v1/system/ephemeral"), '"ephemeralEnabled":false'),
        (("GET", "/api/v1/kv/space/key"), '"fresh"'),
        (fetch("orders", 1), '"t1"'),
        (("POST", "/api/v1/fetch/offsets", {"entries": [{"queue": "orders", "timestamp": 0}]}), '"highWatermark":2'),
        (("POST", "/api/v1/push", {"items": [{"queue": "secret", "payload": "plain-text-marker"}]}), '"queued"'),
    ]

    def heal_once_received():
        assert follower.get("/api/v1/status/queues/orders").status_code == 404  # this route is local, and shows the lag
        wait_until(lambda: not follower.raft()["leader"])
        cluster.heal()

    for (call, wanted), response in zip(
        expected, in_parallel(follower, [call for call, _ in expected], heal_once_received)
    ):
        assert response.ok, (call, response.text)
        assert wanted in response.text, (call, response.text)
    for path in cluster.directory.rglob("*.qlog"):
        assert b"plain-text-marker" not in path.read_bytes(), path
    assert (
        follower.post("/api/v1/ephemeral/push", {"queue": "q", "messages": []}).json()["code"] == "ephemeral_disabled"
    )


def test_a_follower_that_has_not_seen_the_pop_stores_the_payload_of_a_dead_letter(make_cluster):
    cluster = make_cluster(proxied=True).start()
    leader, follower, _ = cluster.roles()
    cluster.isolate(follower)
    leader.push([{"queue": "orders", "payload": "the payload"}])
    (message,) = leader.pop("orders")["messages"]
    ack = {"status": "dlq", **{name: message[name] for name in ("transactionId", "partitionId", "leaseId")}}

    def heal_once_received():
        wait_until(lambda: not follower.raft()["leader"])
        cluster.heal()

    (response,) = in_parallel(follower, [("POST", "/api/v1/ack", ack)], heal_once_received)
    assert response.json()[0]["dlq"], response.text
    assert [letter["data"] for letter in leader.get("/api/v1/dlq").json()["messages"]] == ["the payload"]


def test_a_restarted_follower_purges_dead_letters_that_it_missed(cluster):
    leader, follower, _ = cluster.roles()
    follower.kill9()
    leader.push([{"queue": "orders", "payload": 1}])
    leader.ack_all(leader.pop("orders"), status="dlq")
    follower.spawn()
    wait_until(follower.raft, interval=0.005)
    assert request(follower, "DELETE", "/api/v1/dlq?queue=orders").json()["deleted"] == 1


def test_a_switch_takes_effect_on_the_other_nodes(cluster):
    one, other = cluster.followers()
    assert other.get("/api/v1/kv/space/key").status_code != 503
    assert one.post("/api/v1/system/kv-timers", {"kv": False}).ok
    wait_until(lambda: other.get("/api/v1/kv/space/key").json().get("error") == "kv_disabled")


def test_without_a_leader_local_reads_work_and_the_rest_gets_503(make_cluster):
    cluster = make_cluster(
        QUEEN_STMT_TIMEOUT_MS="1500", DEFAULT_TIMEOUT="1500", QUEEN_RAFT_READY_QUORUM_MS="1000"
    ).start()
    leader, survivor, other = cluster.roles()
    survivor.push([{"queue": "orders", "payload": 1, "transactionId": "t0"}])
    leader.kill9()
    other.kill9()
    wait_until(lambda: not survivor.raft()["leader"])
    health = survivor.get("/health")
    assert health.status_code == 503
    assert health.json()["status"] == "settling"
    assert health.json()["raft"]["storageReady"] is True

    local = [
        fetch("orders", 0),
        ("POST", "/api/v1/partitions/changed", {"entries": [{"queue": "orders"}]}),
        *(
            ("GET", path)
            for path in (
                "/status",
                "/metrics",
                "/metrics/prometheus",
                "/api/v1/status",
                "/api/v1/raft/status",
                "/api/v1/raft/members",
                "/api/v1/raft/liveness",
                MEMBERSHIP,
            )
        ),
    ]
    for call, response in zip(local, in_parallel(survivor, local)):
        assert response.status_code == 200, (call, response.text)

    item = {"queue": "orders", "payload": 2}
    timer = {"op": "schedule", "queue": "orders", "timerKey": "k", "delayMs": 1, "txn": "x", "payload": "MQ=="}
    commands = [
        ("POST", "/api/v1/push", {"items": [item]}),
        ("GET", "/api/v1/pop/queue/orders"),
        ("POST", "/api/v1/transaction", {"operations": [{"type": "push", "items": [item]}]}),
        ("POST", "/api/v1/configure", {"queue": "other"}),
        ("GET", "/api/v1/kv/space/key"),
        ("POST", "/api/v1/locks", {"operations": [{"op": "acquire", "name": "n", "ttlSeconds": 5}]}),
        ("POST", "/api/v1/timers", {"operations": [timer]}),
        ("POST", "/streams/v1/queries", {"name": "n", "source_queue": "orders", "config_hash": "h"}),
        ("POST", "/api/v1/ephemeral/configure", {"queue": "q"}),
    ]
    calls = [
        *commands,
        ("GET", "/api/v1/resources/queues"),
        fetch("orders", 2),
        ("GET", "/api/v1/timers/orders"),
        ("DELETE", f"{MEMBERSHIP}/members/{leader.id}?timeoutMs=1000"),
    ]
    for call, response in zip(calls, in_parallel(survivor, calls)):
        assert response.status_code == 503, (call, response.text)
        assert response.headers.get("Retry-After") == "1", (call, response.text)
        assert call not in commands or "no_leader" in response.text, (call, response.text)
    assert survivor.terminate() == 0


def test_the_token_is_never_logged(make_cluster):
    cluster = make_cluster(QUEEN_RAFT_TOKEN="do-not-show-this", LOG_LEVEL="trace").start()
    for node in cluster:
        log = node.log()
        assert "QUEEN_RAFT_TOKEN=<set:16 chars>" in log
        assert "do-not-show-this" not in log
