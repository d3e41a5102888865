"""The parameters of the lists of queues."""

import pytest

pytestmark = pytest.mark.parametrize("route", ["/api/v1/resources/queues", "/api/v1/status/queues"])


@pytest.fixture(autouse=True)
def four_queues(broker):
    """Each has one partition. A list shows the newest queue first."""
    for name in ("Orders-eu", "mail", "orders-us", "old-orders"):
        broker.push([{"queue": name, "payload": 1}])


def test_a_list_is_searched_and_paged(broker, route):
    def names_and_total(**query):
        response = broker.get(route, **query)
        assert "Queen-Ignored" not in response.headers
        page = response.json()
        return [queue["name"] for queue in page["queues"]], page["total"]

    assert names_and_total(limit=2) == (["old-orders", "orders-us"], 4)
    assert names_and_total(offset=3) == (["Orders-eu"], 4)
    assert names_and_total(offset=2**63 - 1) == ([], 4)
    assert names_and_total(search="ORDERS", offset=1, limit=5) == (["orders-us", "Orders-eu"], 3)


def test_a_list_rejects_invalid_parameters(broker, route):
    for bad in ({"limit": 0}, {"offset": -1}, {"limit": "x"}, {"includePartitions": "no"}):
        assert broker.get(route, **bad).status_code == 400, bad


def test_a_list_can_omit_the_counts_of_partitions(broker, route):
    def partition_counts(**query):
        return [queue.get("partitions") for queue in broker.get(route, **query).json()["queues"]]

    assert partition_counts() == [1] * 4
    assert partition_counts(includePartitions="false") == [None] * 4


def test_a_queue_without_its_partitions_has_the_same_totals(broker, route):
    whole = broker.get(f"{route}/mail", includePartitions="true").json()
    brief = broker.get(f"{route}/mail", includePartitions="false").json()

    assert len(whole["partitions"]) == 1
    assert brief["partitions"] == []
    assert brief["totals"] == whole["totals"]
