"""Several Raft groups in one process: QUEEN_RAFT_GROUPS and QUEEN_TENANT_GROUPS."""

import json
import re
import shutil
import subprocess

import pytest

from campaign.runner import wait_for_lake
from harness import QUEENCTL, TENANT
from lake_check import check_lake
from ledger import Ledger, wait_log
from sink_settings import FAST
from waiting import wait_until

# Tenant n is in group n. The default tenant is not in group 0, which some routes treat specially.
TENANTS = ["00000000-0000-0000-0000-0000000000a0", TENANT, "00000000-0000-0000-0000-0000000000a2"]
PINS = ",".join(f"{tenant}={group}" for group, tenant in enumerate(TENANTS))
GROUPS = {
    "QUEEN_RAFT_GROUPS": "3",
    "QUEEN_TENANT_GROUPS": PINS,
    "QUEEN_TENANCY_HEADER": "true",
    "QUEEN_KV_TRUSTED_PROXY": "true",
}
NEW_TENANT = "00000000-0000-0000-0000-0000000000b0"


def post(node, tenant: str, path: str, body):
    return node.session.post(node.url(path), json=body, headers={"x-queen-tenant": tenant}, timeout=60)


def push_as_tenant(node, tenant: str, name: str) -> None:
    body = {"items": [{"queue": "q", "partition": "p", "transactionId": name, "payload": {"tenant": tenant}}]}
    wait_until(lambda: post(node, tenant, "/api/v1/push", body).status_code == 201, explain=node.log_tail)


def push_everywhere(node, name: str) -> None:
    for tenant in TENANTS:
        push_as_tenant(node, tenant, name)


def stored(node, tenant: str) -> list[str]:
    [entry] = post(node, tenant, "/api/v1/fetch", {"entries": [{"queue": "q", "partition": "p", "offset": 0}]}).json()[
        "entries"
    ]
    assert all(record["payload"]["tenant"] == tenant for record in entry["records"])
    return [record["transactionId"] for record in entry["records"]]


def wait_stored(nodes, names: list[str]) -> None:
    for node in nodes:
        wait_until(lambda node=node: [stored(node, tenant) for tenant in TENANTS], lambda found: found == [names] * 3)


def leaders(node) -> list[int | None]:
    return [group.get("leaderId") for group in node.raft().get("groups", [])]


def queenctl(*arguments) -> subprocess.CompletedProcess:
    return subprocess.run([QUEENCTL, "data", *arguments], capture_output=True, text=True)


def assert_refused(broker, text: str, **settings: str) -> None:
    logged = len(broker.log())
    assert broker.spawn(**settings).wait_exit() == 1
    assert text in broker.log()[logged:]


@pytest.fixture
def groups(make_cluster):
    return make_cluster(**GROUPS).start()


def test_each_tenant_is_replicated_in_its_own_group_only(groups):
    for node in groups:
        push_everywhere(node, f"via-{node.id}")
    wait_stored(groups, ["via-1", "via-2", "via-3"])
    node = groups[1]
    assert len({node.get("/api/v1/raft/status", group=group).json()["clusterId"] for group in range(3)}) == 3
    assert node.get("/api/v1/raft/status", group=3).status_code == 400
    page = node.get("/metrics/prometheus").text
    assert re.findall(r'^queen_raft_has_leader\{group="(\d)"\}', page, re.M) == ["0", "1", "2"]
    assert "\nqueen_process_push_messages_total 3\n" in page
    families = re.findall(r"^# TYPE (\w+)", page, re.M)
    assert len(families) == len(set(families))

    assert node.terminate() == 0
    for tenant, directory in zip(TENANTS, (node.directory, node.directory / "groups/g1", node.directory / "groups/g2")):
        rows = queenctl("dump", "--keyspace", "queues", directory).stdout
        assert [each for each in TENANTS if each in rows] == [tenant]


@pytest.mark.full
def test_leaders_spread_over_the_nodes_and_a_stopping_node_hands_over_its_groups(groups):
    wait_until(lambda: leaders(groups[1]), lambda found: found == [1, 2, 3], explain=groups.log_tails)
    wait_until(
        lambda: [node.raft()["role"] for node in groups],
        lambda roles: roles == ["leader", "follower+leader", "follower+leader"],
    )
    push_everywhere(groups[1], "before")

    groups[3].kill9()
    push_everywhere(groups[1], "without-3")
    groups[3].start()
    wait_until(lambda: leaders(groups[1]), lambda found: found == [1, 2, 3], explain=groups.log_tails)

    logged = len(groups[2].log())
    assert groups[2].terminate() == 0
    assert re.search(r"leadership handed off raft_group=1", groups[2].log()[logged:])
    push_everywhere(groups[3], "without-2")
    groups[2].start()
    wait_stored(groups, ["before", "without-3", "without-2"])


def test_switches_apply_to_every_group_and_a_quota_to_that_of_its_tenant(groups):
    def put(tenant: str) -> int:
        return post(
            groups[1], tenant, "/api/v1/kv", [{"op": "put", "ns": "n", "key": "k", "value": 1, "forever": True}]
        ).status_code

    assert [put(TENANTS[0]), put(TENANTS[2])] == [403, 403]
    for tenant in TENANTS:
        assert groups[1].post("/api/v1/system/quota", {"kind": "kv", "tenant": tenant}).status_code == 200
    assert [put(tenant) for tenant in TENANTS] == [200] * 3
    assert groups[1].post("/api/v1/system/kv-timers", {"kv": False}).json()["kvEnabled"] is False
    assert [put(tenant) for tenant in TENANTS] == [503] * 3


@pytest.mark.full
def test_a_node_joins_and_leaves_every_group(groups):
    def members(field: str) -> list:
        memberships = [
            groups[1].get("/api/v1/system/raft/membership", group=group).json()["membership"] for group in range(3)
        ]
        return [membership["members"][-1][field] for membership in memberships]

    push_everywhere(groups[1], "before")
    node = groups.add_node()
    wait_until(lambda: members("voter") == [True] * 3)
    assert members("raft") == [node.raft_address] * 3
    push_everywhere(node, "after")
    wait_stored([node], ["before", "after"])
    groups.remove(node)
    wait_until(lambda: members("nodeId") == [3] * 3)


@pytest.mark.parametrize(
    "other",
    [
        {"QUEEN_RAFT_GROUPS": "1", "QUEEN_TENANT_GROUPS": ""},
        {"QUEEN_RAFT_GROUPS": "4"},
        {"QUEEN_TENANT_GROUPS": PINS.replace("=2", "=0")},
    ],
    ids=["one group", "four groups", "pins"],
)
def test_nodes_that_place_tenants_differently_do_not_form_a_cluster(make_cluster, other):
    cluster = make_cluster(2, **GROUPS)
    cluster[1].spawn()
    cluster[2].spawn(**other)
    for node in cluster:
        wait_log(node, "QUEEN_RAFT_GROUPS or QUEEN_TENANT_GROUPS differs")
        wait_until(lambda node=node: node.raft().get("problem") == "founding")


@pytest.mark.parametrize(
    "groups, wrong",
    [
        ("1", {"QUEEN_RAFT_GROUPS": "3"}),
        pytest.param("2", {"QUEEN_RAFT_GROUPS": "1"}, marks=pytest.mark.full),
        pytest.param("2", {"QUEEN_RAFT_GROUPS": "3"}, marks=pytest.mark.full),
        pytest.param("2", {"QUEEN_RAFT_REPLICAS": "3"}, marks=pytest.mark.full),
        pytest.param("1", {"QUEEN_QLOG_SHARDS": "4"}, marks=pytest.mark.full),
    ],
    ids=["three for one", "one for two", "three for two", "placement", "shards"],
)
def test_a_new_node_that_had_a_wrong_fixed_setting_joins_once_that_is_corrected(make_cluster, groups, wrong):
    cluster, ledger = make_cluster(1, QUEEN_RAFT_GROUPS=groups).start(), Ledger()
    ledger.push(cluster[1])
    node = cluster.new_node().spawn(QUEEN_RAFT_JOIN="true", **wrong)
    wait_until(lambda: node.raft().get("problem"), explain=node.log_tail)
    node.kill9()

    node.spawn(QUEEN_RAFT_JOIN="true")
    wait_log(node, "unused_directory_cleared")
    cluster.add_learner(node)
    ledger.check(cluster)


def test_the_number_of_groups_cannot_change(make_broker):
    single = make_broker("single").start()
    single.terminate()
    assert not (single.directory / "groups.json").exists()
    assert_refused(single, "created with QUEEN_RAFT_GROUPS=1 and cannot be used with 2", QUEEN_RAFT_GROUPS="2")

    broker = make_broker(**GROUPS).start()
    push_everywhere(broker, "kept")
    broker.kill9()
    for count in ("1", "2", "4"):
        assert_refused(broker, "created with QUEEN_RAFT_GROUPS=3", QUEEN_RAFT_GROUPS=count, QUEEN_TENANT_GROUPS="")
    wait_stored([broker.start()], ["kept"])
    broker.kill9()
    shutil.rmtree(broker.directory / "groups/g2")
    assert_refused(broker, "groups/g2 is missing")
    (broker.directory / "groups.json").unlink()
    assert_refused(broker, "groups.json is missing", QUEEN_RAFT_GROUPS="1", QUEEN_TENANT_GROUPS="")


# After a kill the data is only in the log, which a cluster node has not applied when it checks.
@pytest.mark.full
@pytest.mark.parametrize("stop", ["terminate", "kill9"])
def test_only_a_tenant_without_data_can_move(make_cluster, stop):
    node = make_cluster(1, **GROUPS, QUEEN_RAFT_DURABLE_EVERY_MS="600000").start()[1]
    push_everywhere(node, "kept")
    for group in (0, 1, 2):
        getattr(node, stop)()
        node.start(QUEEN_TENANT_GROUPS=f"{PINS},{NEW_TENANT}={group}")
    push_as_tenant(node, NEW_TENANT, "new")
    getattr(node, stop)()
    assert_refused(node, f"moves tenant {NEW_TENANT}", QUEEN_TENANT_GROUPS=f"{PINS},{NEW_TENANT}=1")
    node.start(QUEEN_TENANT_GROUPS=f"{PINS},{NEW_TENANT}=2")
    assert stored(node, NEW_TENANT) == ["new"]
    wait_stored([node], ["kept"])


def test_the_sink_reads_the_group_of_its_tenant(make_cluster, bucket):
    node = make_cluster(1, **GROUPS, **bucket.settings("q", **FAST)).start()[1]
    ledger = Ledger()
    ledger.push(node, 3)
    wait_for_lake(bucket, 3, node.log_tail)
    check_lake(bucket, {("q", "p"): ledger.names})


def test_verify_covers_every_group(make_cluster):
    node = make_cluster(1, **GROUPS).start()[1]
    push_everywhere(node, "kept")
    node.terminate()
    report = json.loads(queenctl("verify", "--json", node.directory).stdout)
    assert report["healthy"]
    assert [each["logs"]["messageRecords"] for each in (report, *report["groups"])] == [1, 1, 1]
    state = node.directory / "groups/g2/raft/state.json"
    state.write_text(state.read_text().replace('"term":', '"term":1'))
    done = queenctl("verify", node.directory)
    assert done.returncode == 1
    assert f"{state} is damaged" in done.stdout
    assert done.stdout.endswith("refuses to boot\n")
