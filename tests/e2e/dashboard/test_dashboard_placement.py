"""The cluster page of a cluster with placement."""

import contextlib

import pytest
from playwright.sync_api import expect

from placed import PlacedCluster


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
