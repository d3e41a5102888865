"""A table's entry in Glue while its owner changes."""

import pytest

from test_glue import ALLOWED, first_ids, glue, moto, wait_listed  # noqa: F401 (fixtures)
from test_lake_maintenance import MAINTAINED, ROUTES, commit, wait_idle, wait_table
from waiting import wait_until

pytestmark = [pytest.mark.full, pytest.mark.xdist_group("readers")]


def test_pyiceberg_reads_every_row_after_a_failover_a_sweep_and_an_outage(make_cluster, bucket, glue):  # noqa: F811
    def owner():
        return cluster[wait_table(front, lambda queue: queue["ownerNode"])["ownerNode"]]

    cluster = make_cluster(
        **bucket.settings("orders", **MAINTAINED | {"QUEEN_S3_LEASE_TTL_MS": "3000"}, **glue.settings)
    )
    cluster.start()
    front = cluster[1]
    commit(front, range(3))
    wait_listed(owner())
    glue.allowed = ["GetTable"]
    commit(front, range(3, 4))
    victim = owner()
    front = cluster.others(victim)[0]
    victim.kill9()
    wait_until(lambda: owner() is not victim)
    assert front.post(f"{ROUTES}/compact", {}).ok
    wait_table(front, lambda queue: queue["maintenance"]["filesWritten"])
    fails = len(glue.requests)
    wait_until(lambda: len(glue.requests) >= fails + 4)  # a backoff, which is several grace periods
    assert glue.ids() == first_ids(3)

    glue.allowed = ALLOWED
    wait_idle(front, bucket)
    wait_listed(owner())
    assert glue.ids() == first_ids(4)
