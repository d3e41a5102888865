"""The cluster page of a cluster with placement."""

import contextlib

import pytest
from playwright.sync_api import expect

from placed import PLACEMENT, PlacedCluster


@pytest.mark.full
def test_a_node_is_drained_from_the_cluster_page(visit, work):
    with contextlib.closing(PlacedCluster(work / "cluster", 4)) as cluster:
        tab = visit(cluster.start()[1].url("/")).open("cluster")
        expect(tab.card("Raft groups").get_by_text("leader", exact=True)).to_have_count(2)
        row = tab.card("Placement").get_by_role("row").filter(has_text="Node 4")
        tab.button("Drain", row).click()
        tab.confirm("Drain", "Node 4 is draining")
        expect(row.get_by_text("drained", exact=True)).to_be_visible()
        expect(tab.card("Raft groups").locator("td:last-child")).to_have_text(["", ""])
        assert tab.cut_off_on_a_phone() == []
        assert tab.accessibility_findings() == []
        tab.act("Stop draining", "takes replicas again")
        assert not cluster.placement()["nodes"][3]["draining"]
        tab.page.close()  # before the nodes stop


@pytest.mark.full
def test_the_cluster_page_shows_a_stalled_move_and_a_group_without_a_majority(visit, work):
    with contextlib.closing(PlacedCluster(work / "cluster", 5, QUEEN_RAFT_GROUPS="1")) as cluster:
        _, source, other = cluster.start().holders(1)
        target, observer = cluster.others(*cluster.holders(1))
        tab = visit(observer.url("/")).open("cluster")
        groups = tab.card("Raft groups")
        row = tab.card("Nodes").get_by_role("row").filter(has_text=f"Node {target.id}")
        expect(row.get_by_text("0 s", exact=True)).to_be_visible()

        target.pause()  # it counts as live for a few seconds more
        response = observer.post(f"{PLACEMENT}/groups/1/move", {"from": source.id, "to": target.id})
        assert response.ok, response.text
        for text in ("pinned", "stalled"):
            expect(groups.get_by_text(text, exact=True)).to_be_visible(timeout=30_000)
        expect(row.get_by_text("no copy", exact=True)).to_be_visible()

        source.kill9()
        other.kill9()
        expect(groups.get_by_text("no leader", exact=True)).to_be_visible(timeout=30_000)
        expect(tab.page.get_by_text("Raft group 1 has no leader")).to_be_visible(timeout=30_000)
        tab.page.close()  # before the nodes stop
