"""Requests through a node that has no replica of their group. One cluster, with tokens and
proxies, serves most tests."""

import concurrent.futures
import contextlib
import copy
import http.client
import itertools
import re
import secrets
import socket
import struct

import pytest

from api_errors import status_and_code
from login import PASSWORD, SESSION_SECRET, log_in
from placed import PLACEMENT, PlacedCluster
from proxy import Proxy, start_proxies
from queue_ops import configure
from tokens import HMAC_SETTINGS, bearer, call, token
from waiting import wait_until

pytestmark = pytest.mark.full

ROOT = token(role="admin", sub="root")
MIB = 1 << 20
slugs = (f"tenant{number}" for number in itertools.count())


@pytest.fixture(scope="module")
def shared(tmp_path_factory):
    settings = {
        **HMAC_SETTINGS,
        "JWT_SKIP_PATHS": f"/health,/metrics/prometheus,{PLACEMENT},{PLACEMENT}/",
        "QUEEN_RESPONSE_BUDGET_MB": "32",
        "QUEEN_HTTP_BODY_BUDGET_MB": "16",
        "QUEEN_RAFT_ELECTION_MS": "3000",
    }
    with contextlib.closing(PlacedCluster(tmp_path_factory.mktemp("relay"), 4, **settings)) as cluster:
        start_proxies(
            cluster,
            QUEEN_PROXY_ENFORCE="true",
            QUEEN_PROXY_METER_FLUSH_MS="200",
            QUEEN_PROXY_STORAGE_REFRESH_MS="500",
            QUEEN_PROXY_JWT_SECRET=SESSION_SECRET,
        )
        yield cluster


@pytest.fixture
def placed(shared):
    yield shared.start()
    assert not shared.crashes(), shared.log_tails()


@pytest.fixture
def entry(placed):
    return placed.outsider(placed.group_of())


def as_root(node):
    client = copy.copy(node)
    client.reset_session()
    client.session.headers.update(bearer(ROOT))
    return client


def remote_tenant(placed, **limits):
    """A new tenant of the proxy in group 1, which calls a node without that group."""
    proxy = Proxy(placed.outsider(1)).wait_ready()
    tenants = (proxy.provision(slug, password=PASSWORD) for slug in slugs)
    tenant = next(one for one in tenants if placed.group_of(one.ids["broker_tenant_uuid"]) == 1)
    proxy.cp_ok("PUT", f"/clusters/{tenant.slug}/overrides", limits)
    for node in placed:
        Proxy(node).wait_ready()  # which makes its directory current
    return tenant


def send(client, path: str, method: str = "GET", **headers: str) -> http.client.HTTPConnection:
    """Sends the head of a request from 127.0.0.9, and reads nothing."""
    connection = http.client.HTTPConnection("127.0.0.1", client.port, timeout=60, source_address=("127.0.0.9", 0))
    connection.connect()
    # Without a fixed size, the kernel may grow the buffer to hold a whole response.
    connection.sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 128 << 10)
    connection.request(method, path, headers={**client.session.headers, **headers})
    return connection


def wait_for_response(connection: http.client.HTTPConnection) -> int:
    return int(connection.sock.recv(12, socket.MSG_PEEK | socket.MSG_WAITALL)[-3:])


def park(placed, entry, queue: str):
    """Returns the connection of a long poll, and the node on which it waits."""
    configure(as_root(entry), queue)
    poll = send(as_root(entry), f"/api/v1/pop/queue/{queue}?wait=true&timeout=60000&leaseSeconds=600")
    return poll, wait_until(lambda: next((node for node in placed if node.parked_pops().get(queue)), None))


def relayed(node) -> int:
    return int(
        re.search(r'queen_relay_calls_total\{result="answered"\} (\d+)', node.get("/metrics/prometheus").text)[1]
    )


def test_small_and_large_messages_pass_with_their_sender(entry):
    client, before = as_root(entry), relayed(entry)
    for payload in ("small", secrets.token_hex(3 * MIB)):
        client.push([{"queue": "plain", "payload": payload}])
        popped = client.pop("plain")
        assert [(one["data"], one["producerSub"]) for one in popped["messages"]] == [(payload, "root")]
        assert client.ack_all(popped)[0]["success"]
    assert client.pop("plain") is None
    assert relayed(entry) == before + 7


@pytest.mark.parametrize(
    "path", ["/api/v1/pop/queue/q?batch=x", "/api/v1/resources/queues/none?unknown=1", "/iceberg/v1/namespaces/none"]
)
def test_a_relayed_response_equals_a_direct_one(placed, entry, path):
    responses = [call(node, ROOT, path=path) for node in (entry, placed.others(entry)[0])]
    first, second = [(one.status_code, one.content, {**one.headers, "Date": ""}) for one in responses]
    assert first == second


def test_a_call_is_authenticated_before_its_body_and_audited_once(placed, entry):
    with contextlib.closing(send(entry, "/api/v1/push", "POST", **{"Content-Length": str(MIB)})) as stranger:
        assert stranger.getresponse().status == 401
    with contextlib.closing(send(as_root(entry), "/api/v1/resources/queues/audited", "DELETE")) as admin:
        assert admin.getresponse().status == 200
    [line] = wait_until(
        lambda: [line for node in placed for line in node.log().splitlines() if "queues/audited" in line]
    )
    assert "address=127.0.0.9" in line
    assert "token:root" in line


def test_a_client_that_leaves_keeps_no_poll_and_no_lease(placed, entry):
    poll, server = park(placed, entry, "left")
    poll.close()
    server.wait_parked("left", 0)
    client = as_root(entry)
    client.push([{"queue": "left", "payload": "x" * (12 * MIB)}])
    with contextlib.closing(send(client, "/api/v1/pop/queue/left?leaseSeconds=600")) as unread:
        assert wait_for_response(unread) == 200
        assert client.pop("left") is None
        unread.sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    wait_until(lambda: client.pop("left"))


def test_routes_reach_named_groups_nodes_and_tenants(placed):
    node, tenant = as_root(placed.outsider(1)), placed.tenant_in(1)
    for holder in placed.holders(1):
        assert node.get("/api/v1/raft/status", group=1, node=holder.id).json()["nodeId"] == holder.id
    assert node.get("/api/v1/raft/status", group=1).json()["nodeId"] != node.id
    assert status_and_code(node.get("/api/v1/raft/status", group=1, node=node.id)) == (503, "no_leader")
    assert node.get("/api/v1/system/settings").json()["settings"]["PORT"] == str(node.port)

    assert node.post("/api/v1/system/encryption-keys", {"keyId": "3fa85f64", "state": "lost"}).ok
    for group in range(3):
        assert node.get("/api/v1/system/encryption-keys", group=group).json()["keys"] == [
            {"keyId": "3fa85f64", "state": "lost"}
        ]

    assert node.post("/api/v1/system/quota", {"kind": "kv", "tenant": tenant, "maxRows": 1}).ok
    purges = [(placed.holders(1)[0], "&dryRun=true"), (node, ""), (placed.holders(1)[0], "")]
    found = [
        call(at, ROOT, "DELETE", f"/api/v1/resources/tenant?tenant={tenant}{more}").json()["found"]
        for at, more in purges
    ]
    assert found == [True, True, False]


def test_the_proxy_limits_meters_and_purges_a_remote_tenant(placed):
    tenant = remote_tenant(placed, max_retained_bytes=1000)
    tenant.push([{"queue": "q", "payload": secrets.token_hex(2000)}])
    admin = log_in(tenant)
    wait_until(
        lambda: admin.get("/api/console/overview").json(), lambda view: view["storage"]["over_quota"], interval=0.25
    )
    assert status_and_code(tenant.post("/api/v1/push", {"items": [{"queue": "q", "payload": 1}]})) == (
        403,
        "storage_quota_exceeded",
    )
    assert tenant.proxy.cp_ok("POST", "/activity", {"slugs": [tenant.slug]})["clusters"][0]["retained_bytes"] > 1000
    assert [queue["name"] for queue in tenant.proxy.cp_ok("GET", f"/clusters/{tenant.slug}/queues")["queues"]] == ["q"]
    rows = wait_until(
        lambda: tenant.proxy.cp_ok("GET", f"/clusters/{tenant.ids['cluster_id']}/usage")["minutes"],
        lambda found: any(row["msgs"] for row in found),
    )
    assert [(row["reqs"], row["msgs"]) for row in rows if row["op"] == "push"] == [(1, 1)]

    assert tenant.request("PUT", f"/api/v1/access/rules/user:admin@{tenant.slug}.example", {"grants": []}).ok
    assert status_and_code(admin.get("/api/console/keys")) == (403, "scope_denied")
    tenant.proxy.purge(tenant.slug)
    left = call(
        placed.holders(1)[0],
        ROOT,
        "DELETE",
        f"/api/v1/resources/tenant?dryRun=true&tenant={tenant.ids['broker_tenant_uuid']}",
    )
    assert not left.json()["found"]


def test_a_tenant_that_floods_and_does_not_read_is_stopped_alone(placed):
    greedy, neighbour = remote_tenant(placed, max_payload_bytes=16 * MIB), remote_tenant(placed)

    def wait_for_stable_server() -> None:
        """Each node counts unread responses for itself, and a leader hands over to the preferred one at any time."""
        wait_until(
            lambda: placed.placement(greedy.proxy.broker)["groups"][0],
            lambda group: (
                group["leader"] == group["preferredLeader"] and all(one["ready"] for one in group["replicas"])
            ),
            seconds=120,
            interval=0.1,
        )

    def push_large(number: int) -> None:
        client, body = greedy.through(greedy.proxy), {"items": [{"queue": f"q{number}", "payload": "x" * (9 * MIB)}]}
        assert wait_until(lambda: client.post("/api/v1/push", body).status_code, lambda status: status != 429) == 201, (
            placed.log_tails()
        )

    wait_for_stable_server()
    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        pushes = pool.map(push_large, range(4))
        neighbour.push([{"queue": "q", "payload": "x" * 100_000}])
        list(pushes)
    wait_for_stable_server()
    with contextlib.ExitStack() as unread:
        pops = (
            unread.enter_context(contextlib.closing(send(greedy, f"/api/v1/pop/queue/q{number}")))
            for number in range(4)
        )
        assert [wait_for_response(pop) for pop in pops] == [200, 200, 429, 429], placed.log_tails()
        assert neighbour.pop("q")
    wait_until(lambda: greedy.get("/api/v1/pop/queue/q0").status_code == 200, interval=0.1)


def test_the_poll_of_a_killed_relaying_node_ends(placed, entry):
    poll, server = park(placed, entry, "orphan")
    with contextlib.closing(poll):
        entry.kill9()
    server.wait_parked("orphan", 0)
    as_root(server).push([{"queue": "orphan", "payload": 1}])
    assert as_root(server).pop("orphan")


@pytest.mark.parametrize("stopped", ["entry", "server"])
def test_a_node_that_stops_ends_relayed_polls(placed, entry, stopped):
    poll, server = park(placed, entry, "stopping")
    with contextlib.closing(poll):
        assert (entry if stopped == "entry" else server).terminate(30) == 0
        assert poll.getresponse().status == 204


def test_a_killed_serving_node_leaves_the_outcome_unknown(placed, entry):
    poll, server = park(placed, entry, "unknown")
    with contextlib.closing(poll):
        server.kill9()
        assert b"outcome_unknown" in poll.getresponse().read()
    wait_until(lambda: as_root(entry).post("/api/v1/push", {"items": [{"queue": "unknown", "payload": 1}]}).ok)


def test_remote_rules_guard_the_routes_of_a_node_and_never_fail_open(placed, entry):
    limited, path = token(role="admin", sub="limited"), "/api/v1/system/settings"
    assert call(entry, limited, path=path).ok
    assert call(entry, ROOT, "PUT", "/api/v1/access/rules/limited", json={"grants": []}).ok
    assert status_and_code(call(entry, limited, path=path)) == (403, "scope_denied")
    for node in placed.others(entry):
        node.kill9()
    assert status_and_code(call(entry, token(role="admin", sub="other"), path=path)) == (503, "unavailable")
    assert status_and_code(call(entry, ROOT)) == (503, "no_leader")


def test_only_an_operator_drains_while_the_default_tenant_has_no_replica(make_cluster):
    cluster = make_cluster(7, placed=True, QUEEN_RAFT_GROUPS="1").start()  # group 0 survives the loss of three nodes
    holders, node = cluster.holders(1), cluster.outsider(1)
    for holder in holders:
        holder.kill9()
    node.restart(**HMAC_SETTINGS, JWT_OPERATOR_SUBJECTS="root")
    drain = f"{PLACEMENT}/nodes/{node.id}/drain"
    refused = call(node, token(role="admin", sub="other"), "PUT", drain)
    assert refused.status_code == 503
    assert "JWT_OPERATOR_SUBJECTS" in refused.text
    wait_until(lambda: call(node, ROOT, "PUT", drain).status_code, lambda status: status == 200, interval=0.25)
    assert [one["id"] for one in call(node, ROOT, path=PLACEMENT).json()["nodes"] if one["draining"]] == [node.id]


def test_a_replica_that_leaves_hands_over_ephemeral_queues_and_ends_polls(placed, entry):
    poll, server = park(placed, entry, "moving")
    client = as_root(server)
    for number in range(30):
        body = {"queue": "memory", "partition": str(number), "messages": [{"payload": number}]}
        assert wait_until(lambda: client.post("/api/v1/ephemeral/push", body).ok)
    with contextlib.closing(poll):
        placed.drain(server)
        assert poll.getresponse().status == 204
    for number in range(30):
        popped = client.get("/api/v1/ephemeral/pop", queue="memory", partition=str(number)).json()
        assert [message["payload"] for message in popped["messages"]] == [number]
    assert placed.try_drain(server, "DELETE").ok
