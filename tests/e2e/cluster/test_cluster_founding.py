"""How a cluster forms, and which directories and peer lists it refuses."""

import pytest

from api_errors import status_and_code
from cluster import peer_list
from ledger import SHORT_DEADLINES, Ledger, try_push, wait_log, wait_problem
from replicas import check_replicas_equal
from waiting import wait_until


def files_of(directory) -> dict:
    return {
        path: path.read_bytes() for path in directory.rglob("*") if path.is_file() and "lock" not in path.name.lower()
    }


def assert_refuses_to_start(broker, *texts: str, **settings: str) -> None:
    before, logged = files_of(broker.directory), len(broker.log())
    assert broker.spawn(**settings).wait_exit() == 1
    [fatal] = [line for line in broker.log()[logged:].splitlines() if "FATAL" in line]
    assert all(text in fatal for text in texts), fatal
    assert files_of(broker.directory) == before


def test_three_nodes_found_one_cluster_and_hold_the_same_state(cluster):
    ledger = Ledger()
    for node in cluster:
        ledger.push(node, 5)
        assert len(node.fetch_all("q", "p")) == len(ledger.names), "a node responds only after it has applied the write"
    ledger.check(cluster)
    assert len({node.get("/api/v1/raft/status").json()["clusterId"] for node in cluster}) == 1
    assert all(node.membership()["voters"] == [1, 2, 3] for node in cluster)
    check_replicas_equal(cluster)


def test_founding_waits_for_every_node_of_the_peer_list(make_cluster):
    cluster = make_cluster(**SHORT_DEADLINES)
    first, second, _ = cluster
    for node in (first.spawn(), second.spawn()):
        wait_problem(node, "founding")
    response = try_push(first)
    assert status_and_code(response) == (503, "no_leader")
    cluster.start()
    Ledger().push(first)


def test_nodes_with_different_peer_lists_never_form_a_cluster(make_cluster):
    cluster = make_cluster(**SHORT_DEADLINES)
    first, second, _ = cluster
    first.spawn(QUEEN_RAFT_PEERS=peer_list([first, second]))
    second.spawn()
    for node in (first, second):
        wait_log(node, "other_cluster")
        wait_until(node.raft)
        assert try_push(node).status_code == 503
        raft = node.raft()
        assert raft["applied"] == 0
        assert raft["leader"] is False


def test_a_single_voter_needs_no_peers_and_survives_a_kill(make_broker):
    broker = make_broker(QUEEN_RAFT_REPLICATOR="raft").start()
    ledger = Ledger()
    ledger.push(broker, 5)
    term = broker.get("/health").json()["raft"]["term"]
    broker.kill9()
    ledger.push(broker.start(), 5)
    assert [record["transactionId"] for record in broker.fetch_all("q", "p")] == ledger.names
    assert broker.get("/health").json()["raft"]["term"] > term
    assert broker.terminate() == 0


def test_a_single_voter_grows_into_a_cluster(make_cluster):
    cluster = make_cluster(1).start()
    ledger = Ledger()
    ledger.push(cluster[1], 5)
    added = [cluster.add_node(), cluster.add_node()]
    cluster[1].kill9()
    ledger.push(added[0], 5)
    ledger.check(cluster)


def test_the_local_replicator_refuses_a_cluster_directory(make_broker):
    broker = make_broker().start(QUEEN_RAFT_REPLICATOR="raft")
    Ledger().push(broker)
    assert broker.terminate() == 0
    assert_refuses_to_start(broker, str(broker.directory), "QUEEN_RAFT_REPLICATOR=raft")


@pytest.mark.parametrize("stop", ["terminate", "kill9"])
def test_a_cluster_node_refuses_a_local_directory(make_broker, stop):
    """After a kill, the entries are only in the logs."""
    broker = make_broker(QUEEN_RAFT_DURABLE_EVERY_MS="3600000").start()
    Ledger().push(broker)
    getattr(broker, stop)()
    assert_refuses_to_start(broker, "raft/state.json", QUEEN_RAFT_REPLICATOR="raft")


def test_a_single_nodes_directory_in_a_cluster_is_not_to_be_emptied(make_broker, make_cluster):
    """The other members would have a leader, but none of the data."""
    single = make_broker().start()
    Ledger().push(single)
    assert single.terminate() == 0
    node = make_cluster(3)[1]
    assert node.spawn(QUEEN_RAFT_DIR=str(single.directory)).wait_exit() == 1
    [fatal] = [line for line in node.log().splitlines() if "FATAL" in line]
    assert "a backup and a restore" in fatal, fatal
    assert "empty the directory" not in fatal, fatal


@pytest.mark.parametrize(
    "damage",
    [lambda text: text[: len(text) // 2], lambda text: text.replace('"term":', '"term":7')],
    ids=["cut", "changed"],
)
def test_a_damaged_state_file_prevents_startup(make_broker, damage):
    broker = make_broker(QUEEN_RAFT_REPLICATOR="raft").start()
    assert broker.terminate() == 0
    path = broker.directory / "raft/state.json"
    path.write_text(damage(path.read_text()))
    assert_refuses_to_start(broker, str(path))


def test_a_directory_belongs_to_one_node_id(make_broker):
    broker = make_broker(QUEEN_RAFT_REPLICATOR="raft").start()
    assert broker.terminate() == 0
    assert_refuses_to_start(broker, "QUEEN_RAFT_NODE_ID", QUEEN_RAFT_NODE_ID="2")
