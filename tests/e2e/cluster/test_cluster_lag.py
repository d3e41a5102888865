"""What the membership route and the advice say about a member that is behind, empty or likely to found."""

import pytest

from backups import incompressible
from eviction import metric
from ledger import Ledger
from placed import DEFAULT_TENANT
from waiting import wait_until


@pytest.mark.full
@pytest.mark.parametrize("placed", [False, True])
def test_the_lag_of_a_learner_is_that_of_its_worst_group_or_no_copy(make_cluster, placed):
    groups = {"QUEEN_RAFT_GROUPS": "1" if placed else "2", "QUEEN_TENANT_GROUPS": f"{DEFAULT_TENANT}=1"}
    cluster = make_cluster(placed=placed, **groups).start()
    for _ in range(16):
        cluster[1].push([{"queue": "large", "partition": "p", "payload": incompressible(2 << 20)}])

    def seen_from(node) -> dict:
        return node.membership()["members"][-1]

    # The snapshot of group 1 takes a while, and that of group 0, which is nearly empty, does not.
    standby = {"QUEEN_RAFT_STANDBY": "true"} if placed else {}
    learner = cluster.new_node(QUEEN_RAFT_JOIN="true", QUEEN_RAFT_SNAPSHOT_MB_PER_S="2", **standby).spawn()
    addresses = {"id": learner.id, "raft": learner.raft_address, "http": learner.http_address}
    cluster.change_members("POST", "/learners", addresses)
    empty = wait_until(lambda: seen_from(cluster[1]), lambda member: member.get("noCopyOf") == [1], interval=0.1)
    assert (empty["lagSeconds"], empty["state"]) == (None, "no_copy")
    has_copy = 'queen_raft_member_has_copy{group="1",node="4"} 0'
    wait_until(lambda: any(has_copy in cluster[n].get("/metrics/prometheus").text for n in (1, 2, 3)), interval=0.1)

    wait_until(lambda: seen_from(cluster[1]), lambda member: member["lagSeconds"] == 0, seconds=120, interval=0.2)
    assert metric(cluster.leader(group=1), has_copy.removesuffix(" 0")) == 1
    learner.pause()
    Ledger().push(cluster[1], 3)
    for node in cluster.others(learner):
        behind = wait_until(lambda: seen_from(node), lambda member: (member["lagSeconds"] or 0) > 3, interval=0.2)
        assert behind["lagGroup"] == 1
        assert "state" not in behind
    assert cluster[1].get("/api/v1/raft/members").json()["members"][-1]["lagSeconds"] > 3


@pytest.mark.full
def test_a_learner_that_is_cut_off_does_not_claim_to_be_up_to_date(make_cluster):
    cluster = make_cluster(proxied=True).start()
    learner = cluster.add_learner(cluster.new_node())
    wait_until(lambda: learner.membership()["members"][-1]["lagSeconds"] == 0)

    cluster.isolate(learner)
    Ledger().push(cluster[1], 3)
    wait_until(lambda: learner.membership()["members"][-1]["lagSeconds"] > 5, interval=0.2)


def test_a_lone_founder_is_advised_to_join_once_its_cluster_has_grown(make_cluster):
    cluster = make_cluster(1).start()

    def advised() -> list[int]:
        advice = cluster[1].get("/api/v1/raft/advice").json()["advice"]
        return [each["node"] for each in advice if "--join" in each["remedy"]]

    assert advised() == []
    cluster.add_learner(cluster.new_node())
    assert advised() == [1]
