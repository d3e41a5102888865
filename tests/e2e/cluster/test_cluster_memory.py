"""The memory limit of the nodes of a cluster."""

import json

import pytest

from memory import large_kv_reads, peak_resident_mib, stalled_clients
from waiting import wait_until


@pytest.mark.full
def test_unread_kv_results_at_a_follower_cause_no_memory_pressure(make_cluster):
    cluster = make_cluster(QUEEN_MEMORY_LIMIT_MB="256", QUEEN_KV_MAX_VALUE_BYTES="200000").start()
    follower = cluster.followers()[0]
    # A call that writes has its result recorded in the log, so that the follower can respond.
    body = {
        "operations": [
            *large_kv_reads(cluster.leader()),
            {"op": "incr", "ns": "n", "key": "count", "delta": 1, "forever": True},
        ]
    }
    with stalled_clients(follower, ["POST /api/v1/kv"] * 250, json.dumps(body)) as statuses:
        assert statuses == {200, 503}
        peaks = [peak_resident_mib(node) for node in cluster]
        assert max(peaks) < 0.85 * 256, peaks  # above this, writes are rejected
    wait_until(lambda: follower.post("/api/v1/kv", body).status_code == 200)
