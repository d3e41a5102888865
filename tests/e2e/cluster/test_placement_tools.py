"""Backups, queenctl, advice and erasure receipts of a cluster with placement."""

import contextlib
import io
import tarfile

import pytest

from backups import BACKUPS, back_up, incompressible, queenctl, restore
from ctl_runner import Ctl, scripted_server
from placed import PlacedCluster
from waiting import wait_until

SETTINGS = {"QUEEN_TENANCY_HEADER": "true", "QUEEN_KV_TRUSTED_PROXY": "true"}


@pytest.fixture
def placed(make_cluster):
    cluster = make_cluster(placed=True, **SETTINGS).start()
    cluster.grow()
    cluster.wait_settled()
    return cluster


@contextlib.contextmanager
def acting_as(node, tenant: str):
    node.session.headers["x-queen-tenant"] = tenant
    yield node
    del node.session.headers["x-queen-tenant"]


def fill(cluster) -> dict[str, list[str]]:
    """Gives each group more than one chunk, and returns the payloads by tenant."""
    pushed = {cluster.tenant_in(group): [incompressible(600_000) for _ in range(3)] for group in (1, 2)}
    for tenant, payloads in pushed.items():
        with acting_as(cluster[1], tenant) as node:
            node.push([{"queue": "orders", "partition": "p", "payload": payload} for payload in payloads])
    return pushed


def assert_has(node, pushed: dict[str, list[str]]) -> None:
    for tenant, payloads in pushed.items():
        with acting_as(node, tenant):
            assert [record["payload"] for record in node.fetch_all("orders", "p")] == payloads


def interrupting(node, action):
    """A server that passes requests to `node`, and once calls `action` with the node id that is about to send a
    second chunk of group 1."""
    pending = [action]

    def respond(request, body):
        if "/chunks/1?group=1&" in request.path and pending:
            pending.pop()(int(request.path.rpartition("=")[2]))
        response = node.session.request(request.command, node.url(request.path), data=body, timeout=60)
        return response.status_code, {}, response.content

    return scripted_server(respond)


def test_without_placement_the_commands_say_so(broker):
    ctl = Ctl(broker.url(""))
    assert "QUEEN_RAFT_REPLICAS is not set" in ctl.error("cluster", "placement")
    assert "QUEEN_RAFT_REPLICAS is not set" in ctl.error("cluster", "drain", 1, "--wait")
    assert "not both" in ctl.error("cluster", "drain", 1, "--wait", "--cancel")


@pytest.mark.full
def test_a_backup_is_refused_until_the_groups_are_founded(make_cluster):
    node = make_cluster(1, placed=True)[1].start()  # a group needs three founders
    response = node.post(BACKUPS, {})
    assert response.status_code == 503
    assert "before Raft group 1 is founded" in response.text


@pytest.mark.full
def test_a_backup_through_one_node_restores_every_group_and_grows_to_three(placed, work):
    pushed, entry = fill(placed), placed.outsider(1)
    archive = back_up(entry, work / "queen.tar")
    assert not list(placed.directory.glob("*/groups/*/snapshots/send-*"))
    assert "in use by a running node" in Ctl().error("data", "verify", entry.directory, status=2)
    placed.close()
    assert [group["directory"] for group in Ctl().json("data", "verify", entry.directory, "--json")["groups"]] == [
        f"{entry.directory}/groups/g2"
    ]
    assert "name one" in Ctl().error("data", "dump", entry.directory, status=2)

    whole = archive.read_bytes()
    with tarfile.open(fileobj=io.BytesIO(whole)) as tar:
        last_part, checksums = (tar.getmember(name).offset for name in ("group2/backup.json", "SHA256SUMS"))
    assert "SHA256SUMS has" in queenctl("verify-backup", "-", stdin=whole[:last_part] + whole[checksums:], status=1)[1]
    assert (
        "another group"
        in queenctl("verify-backup", "-", stdin=whole.replace(b'"group":2}', b'"group":1}'), status=1)[1]
    )

    with contextlib.closing(PlacedCluster(work / "restored", 1, **SETTINGS)) as restored:
        first = restored[1]
        assert "--node-id" in queenctl("restore", archive, first.directory, status=1)[1]
        summary = restore(
            archive, first, "--node-id", 1, "--raft-address", first.raft_address, "--http-address", first.http_address
        )
        assert summary["settings"].endswith("QUEEN_RAFT_GROUPS=2 QUEEN_RAFT_REPLICAS=3")
        assert_has(restored.start()[1], pushed)
        restored.grow()
        restored.grow()
        assert [len(group["replicas"]) for group in restored.wait_settled()["groups"]] == [3, 3]
        wait_until(lambda: all(node.membership()["voters"] == [1, 2, 3] for node in restored))
        first.kill9()
        restored.wait_settled()
        assert_has(restored[3], pushed)


@pytest.mark.full
def test_a_group_whose_replica_goes_away_is_repeated_unless_it_went_to_stdout(placed, work):
    fill(placed)
    with interrupting(placed.outsider(1), lambda holder: placed.drain(placed[holder])) as url:
        assert "repeating the group" in queenctl("backup", work / "queen.tar", "--server", url)[1]
    queenctl(
        "restore",
        work / "queen.tar",
        work / "restored",
        "--node-id",
        1,
        "--raft-address",
        "a:1",
        "--http-address",
        "a:9",
    )
    drained = placed.outsider(1)
    assert "the replica is being closed" in drained.log()
    assert [drained.post(BACKUPS, {}).status_code for _ in range(2)] == [201, 201], "the ended backup still counts"

    placed.wait_settled()
    with interrupting(placed.holders(1)[0], lambda holder: placed[holder].restart()) as url:
        assert "already on stdout" in queenctl("backup", "-", "--server", url, status=2)[1]


@pytest.mark.full
def test_a_dead_node_is_reported_drained_and_removed(placed, work):
    group = placed.group_of()
    entry, dead = placed.holders(group)[:2]
    ctl = Ctl(entry.url(""))

    def rules() -> set[str]:
        return {each["rule"] for each in entry.get("/api/v1/raft/advice").json()["advice"]}

    wait_until(rules, lambda found: not found)
    ctl("doctor")
    table = ctl.table("cluster", "placement", "--of-tenant", placed.tenant_in(2))
    assert [row[0] for row in table if row] == ["NODE", "1", "2", "3", "4", "GROUP", "1", "2", "The"]
    assert table[-1][-1] == "2"
    assert len(Ctl(placed.outsider(1).url("")).json("cluster", "members", "--group", 1)["members"]) == 3
    assert "drain it first" in entry.change_members("DELETE", f"/members/{dead.id}").text
    assert "not in the cluster" in ctl.error("cluster", "drain", 9)
    entry.push([{"queue": "orders", "partition": "p", "payload": 1}])

    dead.kill9()
    wait_until(rules, lambda found: found == {"node_unreachable", "replicas_unreachable"})
    assert f"queenctl cluster drain {dead.id}" in ctl("doctor", status=1).stdout
    assert ctl.json("cluster", "drain", dead.id, "--wait")["nodes"][dead.id - 1]["replicas"] == 0
    assert "no other place" in ctl.error("cluster", "drain", entry.id)
    assert not ctl.json("cluster", "drain", dead.id, "--cancel")["nodes"][dead.id - 1]["draining"]
    assert "move_stalled" in rules()

    erasure = "/api/v1/resources/queues/orders/partitions/p/erasure"
    assert (
        f"Node {dead.id} has to delete its replica of Raft group {group}."
        in entry.post(erasure, {}).json()["waitingFor"]
    )
    placed.remove(dead)
    wait_until(lambda: entry.get(erasure).json(), lambda receipt: receipt.get("state") == "completed", interval=0.25)
    wait_until(rules, lambda found: not found)
