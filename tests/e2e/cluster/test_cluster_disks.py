"""One node's disk is damaged, lost, full or hung, and the cluster loses nothing and goes on."""

import contextlib
import json
import os
import pathlib
import random
import shutil
import subprocess
import time

import pytest

import qlog_file
from campaign.host import Host, build_library
from campaign.runner import wait_for_lake
from cluster import Cluster, Node
from erasures import erase, files_of, populate, wait_erasure
from harness import QUEENCTL
from lake_check import check_lake
from ledger import SHORT_DEADLINES, Ledger, elect, try_push, wait_log, wait_problem
from mounts import mounted, require_root
from recovery import operator, recover, wait_plan
from replicas import SHORT_HOLD, check_replicas_equal, purged_index, write_entries, write_until_purged
from requirements import require
from sink_settings import FAST
from test_lake_verify import ctl
from waiting import wait_until

NO_CHECKPOINTS = {"QUEEN_RAFT_DURABLE_EVERY_MS": "3600000"}


def payload_of(name: str) -> bytes:
    return json.dumps({"id": name}).encode()


def file_of_message(node: Node, name: str) -> pathlib.Path:
    [path] = [path for path in node.directory.glob("qlog/*/*.qlog") if payload_of(name) in path.read_bytes()]
    return path


LOSSES = [
    pytest.param(pathlib.Path.unlink, id="file"),
    pytest.param(lambda path: shutil.rmtree(path.parent), id="directory"),
]


def flip_message(node: Node, name: str) -> pathlib.Path:
    """Flips one bit in the record of the ledger's message `name`, and returns its file."""
    needle, path = payload_of(name), file_of_message(node, name)
    with path.open("r+b") as file:
        file.seek(path.read_bytes().index(needle))
        file.write(bytes([needle[0] ^ 1]))
    return path


def with_sink(make_cluster, bucket, **settings) -> Cluster:
    return make_cluster(**{**bucket.settings("q", **FAST), **settings})


def check_cluster_and_lake(cluster: Cluster, ledger: Ledger, bucket) -> None:
    ledger.check(cluster)
    wait_for_lake(bucket, len(ledger.names), cluster.log_tails)
    check_lake(bucket, {("q", "p"): ledger.names})
    wait_until(lambda: ctl(bucket, "verify", "q"), lambda done: done.returncode == 0)


def wait_checkpoints(cluster: Cluster) -> None:
    index = cluster.wait_applied()
    for node in cluster:
        wait_until(lambda: node.get("/api/v1/raft/status").json()["durableIndex"] >= index)


def health(node: Node) -> dict:
    return node.try_get("/health") or {}


# ---- damage ----


@pytest.mark.full
def test_a_follower_that_lost_acknowledged_entries_waits_for_the_leader(make_cluster, bucket):
    cluster = with_sink(make_cluster, bucket, proxied=True, **NO_CHECKPOINTS, **SHORT_DEADLINES).start()
    leader, damaged, behind = cluster.roles()
    ledger = Ledger()
    ledger.push(leader, 2)
    cluster.wait_applied()
    behind.kill9()
    ledger.push(leader, 8)
    damaged.kill9()
    path = flip_message(damaged, "q-4")
    cluster.isolate(leader)
    for node in (damaged, behind):
        node.spawn()
    for restarted in (False, True):
        for node in (damaged, behind):
            wait_until(
                node.raft,
                lambda state: f"waiting for node {leader.id}" in state.get("problemText", ""),
                explain=cluster.log_tails,
            )
            raft = node.raft()
            assert raft["problem"] == "log_in_doubt"
            assert f"log of node {damaged.id}" in raft["problemText"]
        assert try_push(damaged, "other", "q").status_code == 503
        if not restarted:  # the log looks intact from now on
            damaged.kill9()
            damaged.spawn()
    assert any(str(path) in line and "synced=true" in line for line in damaged.log().splitlines() if "log_cut" in line)
    assert any(b'{"id": "q-9"}' in kept.read_bytes() for kept in damaged.directory.glob("cut/*/*"))

    cluster.heal(drop=True)
    cluster.start()
    ledger.push(damaged, 2)
    check_cluster_and_lake(cluster, ledger, bucket)
    assert damaged.snapshots_loaded == 0


@pytest.mark.full
@pytest.mark.parametrize("lose", LOSSES)
def test_a_follower_that_lost_its_newest_file_waits_for_the_leader(make_cluster, lose):
    # Segments of this size give each write a file of its own.
    cluster = make_cluster(QUEEN_RAFT_SEGMENT_BYTES="33", **NO_CHECKPOINTS, **SHORT_DEADLINES).start()
    leader, damaged, behind = cluster.roles()
    ledger = Ledger()
    ledger.push(leader, 2)
    cluster.wait_applied()
    behind.kill9()
    ledger.push(leader, 2)
    for node in (damaged, leader):
        node.kill9()
    lose(file_of_message(damaged, "q-3"))
    for node in (damaged, behind):
        node.spawn()
    wait_problem(damaged, "log_in_doubt")
    assert "log_file_missing" in damaged.log()

    cluster.start()
    ledger.push(damaged, 2)
    ledger.check(cluster)


@pytest.mark.full
def test_a_node_that_is_contradicted_on_a_committed_entry_stops(make_cluster):
    """An old copy of a directory is a valid shorter log, which no node can detect."""
    cluster = make_cluster(**SHORT_DEADLINES).start()
    leader, restored, behind = cluster.roles()
    cluster.wait_applied()
    for node in (behind, restored):
        assert node.terminate() == 0
    copy = shutil.copytree(restored.directory, cluster.directory / "copy", ignore=shutil.ignore_patterns("reserve.bin"))
    restored.start()
    Ledger().push(leader, 8)
    assert leader.terminate() == 0
    restored.wipe()
    copy.rename(restored.directory)
    for node in (restored, behind):
        node.spawn()
    wait_until(cluster.current_leader)
    leader.spawn()
    wait_problem(leader, "stopped")
    assert "contradicts an entry that was committed here" in leader.raft()["problemText"]


def cluster_with_damaged_tails(make_cluster, damaged: list[str]) -> tuple[Cluster, Ledger]:
    """Nine acknowledged pushes after the last checkpoint. All nodes are killed, and each loses its
    message of `damaged`."""
    cluster = make_cluster(**NO_CHECKPOINTS, **SHORT_DEADLINES).start()
    ledger = Ledger()
    ledger.push(cluster.leader(), 9)
    cluster.wait_applied()
    for node in cluster:
        node.kill9()
    for node, name in zip(cluster, damaged):
        flip_message(node, name)
    return cluster, ledger


# Nothing proves that the last entry had been synced, so a leader could be elected without it.
@pytest.mark.parametrize("damaged", [["q-2", "q-4", "q-5"], ["q-2", "q-4", "q-8"]], ids=["middle", "last"])
def test_damaged_tails_are_repaired_from_each_other(make_cluster, damaged):
    cluster, ledger = cluster_with_damaged_tails(make_cluster, damaged)
    cluster.start()
    ledger.check(cluster)
    ledger.push(cluster[1], 2)
    ledger.check(cluster)
    assert [node.snapshots_loaded for node in cluster] == [0, 0, 0]


def test_a_last_write_is_restored_from_behind_overwritten_ranges_although_two_nodes_lack_the_first_entry(make_cluster):
    cluster, ledger = cluster_with_damaged_tails(make_cluster, [])
    for node, name in zip(cluster, ["q-1", "q-3", "q-7"]):
        path = file_of_message(node, name)
        [record] = [record for record in qlog_file.records(path) if payload_of(name) in record.body]
        qlog_file.write_over(path, record.position, bytes(record.length))
    for node in (cluster[1], cluster[2]):
        qlog_file.flip(node.directory / "qlog/q0/r00000001.qlog", 100)
        flip_message(node, "q-8")
    cluster.start()
    ledger.check(cluster)
    assert [node.snapshots_loaded for node in cluster] == [0, 0, 0]


@pytest.mark.full
def test_an_erasure_leaves_the_cuts_until_the_doubt_has_ended(make_cluster, work):
    cluster = make_cluster(**NO_CHECKPOINTS).start()
    node = cluster[1]
    populate(cluster.leader(), "cust-7")
    cluster.wait_applied()
    node.kill9()
    [path] = [
        path
        for path in node.directory.glob("qlog/*/*.qlog")
        if any(record.kind == qlog_file.MESSAGE for record in qlog_file.records(path))
    ]
    qlog_file.flip(path, qlog_file.records(path)[0].position + 12)
    node.start()
    shutil.copytree(node.directory / "cut", work / "cut")
    for each in cluster:
        each.terminate()
        each.settings["QUEEN_RAFT_DURABLE_EVERY_MS"] = "100"
    cluster.start()
    erase(node, "cust-7")
    wait_erasure(node, "cust-7")
    assert files_of(node, "cust-7") == []

    def start_alone_before_the_last_steps(torn: bytes) -> None:
        for each in cluster:
            each.kill9()
        shutil.copytree(work / "cut", node.directory / "cut", dirs_exist_ok=True)
        (node.directory / "store/PURGED").unlink()
        with max(
            node.directory.glob("qlog/q0/*.qlog"),
            key=lambda path: (qlog_file.first_seq(path) != qlog_file.UNUSED, path),
        ).open("ab") as file:
            file.write(torn)
        assert files_of(node, "cust-7") != []
        node.spawn()

    start_alone_before_the_last_steps(b"")
    wait_until((node.directory / "store/PURGED").exists, explain=node.log_tail)
    start_alone_before_the_last_steps(b"a torn write")
    wait_problem(node, "log_in_doubt")
    time.sleep(3)
    assert files_of(node, "cust-7") != []
    assert not (node.directory / "store/PURGED").exists()
    cluster.start()
    wait_until((node.directory / "store/PURGED").exists, explain=node.log_tail)
    assert files_of(node, "cust-7") == []


@pytest.mark.full
def test_two_nodes_that_repair_each_others_tails_do_not_wait_for_the_third(make_cluster):
    cluster, ledger = cluster_with_damaged_tails(make_cluster, ["q-2", "q-4", "q-6"])
    wait_problem(cluster[1].spawn(), "log_in_doubt")
    cluster[2].start()
    ledger.push(cluster[1])
    ledger.check(cluster)
    cluster.start()
    ledger.check(cluster)


@pytest.mark.full
def test_the_records_behind_the_damage_are_kept_for_a_node_that_starts_late(make_cluster):
    cluster, ledger = cluster_with_damaged_tails(make_cluster, ["q-2", "q-2", "q-6"])
    for _ in range(2):
        for node in (cluster[1], cluster[2]):
            node.spawn()
        for node in (cluster[1], cluster[2]):
            wait_until(
                node.raft, lambda state: "waiting for node 3" in state.get("problemText", ""), explain=cluster.log_tails
            )
        for node in (cluster[1], cluster[2]):
            node.kill9()
    cluster[3].spawn()
    wait_problem(cluster[3], "log_in_doubt")
    cluster.start()
    ledger.check(cluster)


@pytest.mark.full
@pytest.mark.parametrize("command", ["cluster", "data"])
def test_a_record_without_an_intact_copy_is_reported_and_a_recovery_says_what_it_drops(make_cluster, command):
    cluster, ledger = cluster_with_damaged_tails(make_cluster, ["q-4"] * 3)
    flip_message(cluster[1], "q-1")
    for node in cluster:
        node.spawn()
    for node in cluster:
        wait_until(
            node.raft,
            lambda state: "no voter has an intact copy of entry" in state.get("problemText", ""),
            explain=cluster.log_tails,
        )
    lost = int(cluster[1].raft()["problemText"].split("copy of entry ")[1].split(";")[0])
    assert try_push(cluster[1]).status_code == 503

    if command == "cluster":  # all three voters run, but a majority that cannot elect is none
        wait_plan(cluster[1], {0: "no_majority"}, reached=cluster)
        survivor = cluster[recover(cluster[1])["groups"][0]["node"]].wait_ready()
    else:
        for node in cluster:
            node.kill9()
        operator(cluster[1])("data", "recover", cluster[1].directory, "--yes")
        survivor = cluster[1].start()
    assert f"including entries {lost} to " in survivor.log()
    assert [record["transactionId"] for record in survivor.fetch_all("q", "p")] == ledger.names[:4]


def test_every_tail_is_in_doubt_after_a_power_cut_that_also_destroys_a_disk(cluster):
    ledger = Ledger()
    ledger.push(cluster.leader(), 5)
    cluster.wait_applied()
    for lost in ([], [cluster[3]]):
        for node in cluster:
            node.kill9()
            with min(node.directory.glob("qlog/q0/*.qlog")).open("ab") as file:
                file.write(b"a torn write")
        for node in lost:
            node.wipe()
        cluster.start()
        ledger.push(cluster[1])
        ledger.check(cluster)
    assert cluster[1].log().count("log_cut") >= 2


@pytest.mark.full
@pytest.mark.parametrize("file", ["active", "sealed"])
def test_each_node_repairs_another_old_record_from_its_peers(make_cluster, bucket, file):
    """A boot reads the active file. Damage in a sealed one is found later, by the scrub."""
    cluster = with_sink(make_cluster, bucket)
    for node in cluster if file == "sealed" else []:
        node.settings["QUEEN_QLOG_SEAL_AGE_S"] = "1"
    cluster.start()
    ledger = Ledger()
    ledger.push(cluster.leader(), 12)
    if file == "sealed":
        wait_until(
            lambda: all(
                node.files_with("qlog", "q-11")
                and not any(b"q-11" in max(log.glob("*.qlog")).read_bytes() for log in node.directory.glob("qlog/q*"))
                for node in cluster
            )
        )
    wait_checkpoints(cluster)
    for node in cluster:
        node.kill9()
    for node in cluster:
        flip_message(node, f"q-{4 + node.id}")
        node.spawn()
    for node in cluster:
        wait_log(node, "log_repaired")
        node.wait_ready()
        wait_until(lambda: health(node)["storage"]["damaged"] == [])
    ledger.push(cluster[1], 2)
    check_cluster_and_lake(cluster, ledger, bucket)
    assert [node.snapshots_loaded for node in cluster] == [0, 0, 0]
    for node in cluster:
        assert node.terminate() == 0
        assert subprocess.run([QUEENCTL, "data", "verify", node.directory], capture_output=True).returncode == 0


def test_a_running_node_repairs_a_record_that_a_read_finds_damaged(cluster):
    ledger = Ledger()
    leader = cluster.leader()
    ledger.push(leader, 5)
    flip_message(leader, "q-2")
    leader.post("/api/v1/fetch", {"entries": [{"queue": "q", "partition": "p", "offset": 2}]})
    wait_log(leader, "log_repaired")
    ledger.check(cluster)


def test_a_node_refuses_to_boot_if_no_peer_has_an_intact_copy(cluster):
    Ledger().push(cluster.leader(), 5)
    wait_checkpoints(cluster)
    node = cluster.followers()[0]
    node.kill9()
    for each in cluster:
        flip_message(each, "q-2")
    assert node.spawn().wait_exit() == 1
    [fatal] = [line for line in node.log().splitlines() if "FATAL" in line]
    assert "refusing to truncate acknowledged data" in fatal
    assert "no other member has an intact copy" in fatal


@pytest.mark.parametrize("file", ["store/data.mdb", "qlog/LANES", "raft/state.json"])
@pytest.mark.sample(1)
def test_a_member_with_a_truncated_file_says_to_empty_its_directory(cluster, file):
    ledger, node = Ledger(), cluster.followers()[0]
    ledger.push(cluster.leader(), 5)
    assert node.terminate() == 0
    os.truncate(node.directory / file, (node.directory / file).stat().st_size // 4)
    assert node.spawn().wait_exit() == 1
    [fatal] = [line for line in node.log().splitlines() if "FATAL" in line]
    assert f"empty the directory {node.directory}" in fatal
    assert "backup" not in fatal
    assert "away" not in fatal
    node.wipe()
    node.start()
    ledger.check(cluster)


@pytest.mark.parametrize("alone", [False, True])
def test_a_record_without_an_intact_copy_gives_a_warning_and_advice(make_cluster, make_broker, alone):
    cluster = None if alone else make_cluster().start()
    node = make_broker().start() if alone else cluster.leader()
    Ledger().push(node, 5)
    if not alone:
        cluster.wait_applied()
    for each in cluster or [node]:
        flip_message(each, "q-2")
    node.post("/api/v1/fetch", {"entries": [{"queue": "q", "partition": "p", "offset": 2}]})
    if not alone:
        wait_log(node, "log_not_repaired")
    assert [warning["code"] for warning in node.get("/health").json()["warnings"]] == ["damaged"]
    advice = [one for one in node.get("/api/v1/raft/advice").json()["advice"] if one["rule"] == "node_damaged"]
    assert "queenctl partition skip" in advice[0]["remedy"]

    # The remedy works.
    assert len(node.ack_all(node.pop("q", batch=2))) == 2
    subprocess.run([QUEENCTL, "partition", "skip", "q", "p", "--yes", "--server", node.url("")], check=True)
    assert wait_until(lambda: node.pop("q"))["messages"][0]["transactionId"] == "q-3"


@pytest.mark.parametrize("replicator", ["local", "raft"])
def test_a_single_node_refuses_to_cut_synced_entries_until_the_operator_does(make_broker, replicator):
    broker = make_broker(QUEEN_RAFT_REPLICATOR=replicator, **NO_CHECKPOINTS).start()
    ledger = Ledger()
    ledger.push(broker, 8)
    broker.kill9()
    flip_message(broker, "q-2")
    assert broker.spawn().wait_exit() == 1
    assert "restore a backup" in broker.log()
    first = broker.log().split("queenctl data truncate --from ")[1].split("`")[0]

    def truncate(index):
        return subprocess.run(
            [QUEENCTL, "data", "truncate", broker.directory, "--from", index], capture_output=True
        ).returncode

    assert truncate("1") == 2
    assert truncate(first) == 0
    assert [record["transactionId"] for record in broker.start().fetch_all("q", "p")] == ledger.names[:2]
    assert broker.files_with("cut", "q-7")


@pytest.mark.parametrize("lose", LOSSES)
@pytest.mark.parametrize("replicator", ["local", "raft"])
def test_a_single_node_refuses_to_start_without_its_newest_file(make_broker, replicator, lose):
    broker = make_broker(QUEEN_RAFT_REPLICATOR=replicator, QUEEN_RAFT_SEGMENT_BYTES="33", **NO_CHECKPOINTS).start()
    Ledger().push(broker, 3)
    broker.kill9()
    lost = file_of_message(broker, "q-2")
    lose(lost)
    kept = ["q-0", "q-1"] if lost.parent.exists() else []
    assert broker.spawn().wait_exit() == 1
    assert "is missing or empty" in broker.log()
    verify = subprocess.run([QUEENCTL, "data", "verify", broker.directory], capture_output=True, text=True)
    assert verify.returncode == 1
    assert str(lost) in verify.stdout
    first = broker.log().split("queenctl data truncate --from ")[1].split("`")[0]
    subprocess.run([QUEENCTL, "data", "truncate", broker.directory, "--from", first], check=True)
    broker.start().push([{"queue": "q", "partition": "p", "transactionId": "later", "payload": 1}])
    broker.kill9()
    assert [record["transactionId"] for record in broker.start().fetch_all("q", "p")] == [*kept, "later"]


# ---- a lost directory ----


@pytest.mark.full
def test_a_wiped_member_rejoins_only_once_a_majority_without_it_agrees(make_cluster):
    cluster = make_cluster(**SHORT_DEADLINES).start()
    leader, intact, wiped = cluster.roles()
    ledger = Ledger()
    intact.kill9()
    ledger.push(leader, 5)
    wiped.wipe()
    leader.kill9()
    wiped.spawn()
    intact.spawn()
    wait_problem(wiped, "other_directory")
    # The empty node would complete a majority. Three deadlines leave time for several elections.
    assert [try_push(intact).status_code for _ in range(3)] == [503] * 3
    assert wiped.raft()["applied"] == 0
    assert wiped.snapshots_loaded == 0

    cluster.start()
    assert wiped.membership()["voters"] == [1, 2, 3]
    ledger.check(cluster)
    leader.kill9()
    ledger.push(wiped, 2)
    cluster.start()
    check_replicas_equal(cluster)


def test_a_member_rejoins_although_the_leader_has_damage_that_nothing_has_read(cluster):
    leader, _, wiped = cluster.roles()
    ledger = Ledger()
    ledger.push(leader, 5)
    flip_message(leader, "q-2")
    wiped.wipe()
    wiped.start()
    ledger.check(cluster)


@pytest.mark.full
@pytest.mark.parametrize(
    "damage",
    [pathlib.Path.unlink, lambda path: path.write_bytes(bytes(path.stat().st_size))],
    ids=["missing", "zeroed"],
)
def test_a_leader_that_has_lost_a_file_hands_over_so_that_a_member_can_rejoin(make_cluster, damage):
    cluster = make_cluster(QUEEN_RAFT_SEGMENT_BYTES="4096").start()
    damaged, _, wiped = cluster.roles()
    ledger = Ledger()
    ledger.push(damaged, 40)
    wait_checkpoints(cluster)
    damage(flip_message(damaged, "q-2"))
    wiped.wipe()
    wiped.start()
    assert cluster.leader() is not damaged
    assert [record["payload"]["id"] for record in wiped.fetch_all("q", "p")] == ledger.names


# ---- a full volume ----


def on_hosts(cluster: Cluster, work: pathlib.Path) -> dict[Node, Host]:
    library = build_library(work)
    hosts = {node: Host(library, node.directory) for node in cluster}
    for node, host in hosts.items():
        node.settings.update(host.environment)
    cluster.start()
    return hosts


@pytest.mark.full
def test_a_leader_with_a_full_volume_hands_over_and_a_full_majority_rejects_pushes(make_cluster, work):
    cluster = make_cluster()
    hosts = on_hosts(cluster, work)
    full = cluster.leader()
    hosts[full].control.reports_full = 1
    leader = wait_until(cluster.leader, lambda leader: leader is not full)
    ledger = Ledger()
    for node in cluster:
        ledger.push(node)

    [third] = cluster.others(full, leader)
    hosts[third].control.reports_full = 1
    refused = wait_until(lambda: try_push(leader), lambda response: response.status_code == 507)
    assert "majority" in refused.text
    assert leader.pop("q", autoAck="true")
    hosts[third].control.reports_full = 0
    wait_until(lambda: try_push(full).status_code == 201)


def put_on(node: Node, volume: pathlib.Path) -> None:
    """Call it before the node starts. Its log stays where it is."""
    node.directory = volume / "data"


def push_random(node: Node, megabytes: int) -> None:
    for _ in range(4 * megabytes):
        node.push([{"queue": "bulk", "payload": random.randbytes(128 << 10).hex()}])


@pytest.mark.full
@pytest.mark.parametrize("leader_id", [1, 2], ids=["leader", "follower"])
def test_a_voter_gives_up_the_log_of_a_stalled_learner_below_its_watermark(make_cluster, leader_id):
    cluster = make_cluster(
        QUEEN_RAFT_QLOG_ZSTD_LEVEL="0", QUEEN_RAFT_QLOG_PREALLOC_KB="0", QUEEN_TEST_DISK_CHECK_MS="50"
    )
    small, leader = cluster[1], cluster[leader_id]
    with mounted("-t", "tmpfs", "-o", "size=32m", "tmpfs") as volume, contextlib.closing(small):
        put_on(small, volume)
        small.settings["QUEEN_RAFT_DISK_HIGH_PCT"] = "85"
        elect(cluster.start(), leader)
        learner = cluster.add_learner(cluster.new_node())
        learner.kill9()
        index = cluster.wait_applied()
        for _ in range(20):
            push_random(leader, 1)
            cluster.wait_applied([small])
            time.sleep(0.2)  # the volume is measured at intervals
        wait_until(lambda: purged_index(small) > index, interval=0.1, explain=small.log_tail)
        assert "disk_watermark" not in small.log()
        cluster.wait_applied([learner.start()])


@pytest.mark.full
def test_a_node_without_space_for_a_snapshot_discards_its_data_if_that_helps(make_cluster):
    cluster = make_cluster(QUEEN_RAFT_QLOG_ZSTD_LEVEL="0", **SHORT_HOLD)
    small = cluster[3]
    with mounted("-t", "tmpfs", "-o", "size=32m", "tmpfs") as volume, contextlib.closing(small):
        put_on(small, volume)
        cluster.start()
        ledger = Ledger()

        def fall_behind(megabytes: int) -> None:
            small.kill9()
            push_random(cluster.leader(), megabytes)
            ledger.push(cluster.leader())
            write_until_purged(cluster, cluster.leader().raft()["commit"] + 1)
            small.spawn()

        push_random(cluster.leader(), 20)
        cluster.wait_applied()
        fall_behind(1)
        small.wait_ready()
        assert "data_discarded" in small.log()
        ledger.check(cluster)

        fall_behind(16)
        wait_problem(small, "disk_full")
        assert small.log().count("data_discarded") == 1


# ---- a hung disk ----


@contextlib.contextmanager
def freezable(node: Node, work: pathlib.Path):
    """Puts the node on a file system of its own, and yields a context manager in which all writes to it block."""
    require_root()
    require(shutil.which("mkfs.ext4") and shutil.which("fsfreeze"), "mkfs.ext4 or fsfreeze")
    image = work / "image"
    image.touch()
    os.truncate(image, 64 << 20)
    subprocess.run(["mkfs.ext4", "-q", image], check=True)

    @contextlib.contextmanager
    def frozen():
        subprocess.run(["fsfreeze", "--freeze", volume], check=True)
        try:
            yield
        finally:
            subprocess.run(["fsfreeze", "--unfreeze", volume], check=True)

    with mounted("-o", "loop", image) as volume, contextlib.closing(node):
        put_on(node, volume)
        yield frozen


@pytest.mark.full
def test_a_follower_whose_disk_hangs_does_not_hold_the_log_of_the_others(make_cluster, work):
    cluster = make_cluster(**SHORT_HOLD)
    hung = cluster[3]
    with freezable(hung, work) as frozen:
        elect(cluster.start(), cluster[1])
        index = cluster.wait_applied()
        with frozen():

            def write_some() -> int:
                write_entries(cluster.leader(cluster.others(hung)), 10)
                return min(map(purged_index, cluster.others(hung)))

            wait_until(write_some, lambda purged: purged > index + 20, interval=0.1, explain=cluster.log_tails)
            wait_problem(hung, "disk_stalled")
        cluster.wait_applied()
        hung.wait_ready()


@pytest.mark.full
def test_a_leader_whose_disk_hangs_hands_over_and_reports_it(make_cluster, work):
    cluster = make_cluster()
    hung = cluster[3]
    with freezable(hung, work) as frozen:
        elect(cluster.start(), hung)
        ledger = Ledger()
        with frozen():
            ledger.push(cluster[1])
            cluster.leader(cluster.others(hung))
            wait_until(hung.raft, lambda state: (state.get("problem"), state["role"]) == ("disk_stalled", "candidate"))
            assert hung.get("/health").status_code == 503
        hung.wait_ready()
        ledger.check(cluster)
