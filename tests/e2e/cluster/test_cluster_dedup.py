"""Deduplication against evicted ids, through a follower and under a new leader."""

from eviction import TINY_BUDGET, check_duplicates, push_until_evicted


def test_evicted_ids_are_duplicates_through_a_follower_and_after_a_leader_change(make_cluster):
    cluster = make_cluster(**TINY_BUDGET).start()
    leader, follower, _ = cluster.roles()
    originals = push_until_evicted(leader)
    check_duplicates(follower, originals)
    leader.kill9()
    check_duplicates(cluster.leader(), originals)
