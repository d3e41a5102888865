"""The records that dead letters keep, on the nodes of a cluster."""

import pytest
from expired_messages import SETTINGS, dead_letter_and_expire, dead_letters


@pytest.mark.full
def test_a_snapshot_has_the_messages_of_dead_letters(make_cluster):
    cluster = make_cluster(1, **SETTINGS, QUEEN_RAFT_LOG_KEEP="1").start()
    failed = dead_letter_and_expire(cluster[1], encryptionEnabled=True)
    node = cluster.add_node()
    assert node.exits == [75] and dead_letters(node) == failed
