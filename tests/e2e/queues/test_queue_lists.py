"""The parameters of the lists of queues."""

import pytest


@pytest.mark.parametrize("route", ["/api/v1/resources/queues", "/api/v1/status/queues"])
def test_a_list_is_searched_and_paged_and_can_omit_partitions(broker, route):
    for name in ("Orders-eu", "mail", "orders-us", "old-orders"):
        broker.push([{"queue": name, "payload": 1}])

    def names(**query):
        response = broker.get(route, **query)
        assert "Queen-Ignored" not in response.headers
        return [queue["name"] for queue in response.json()["queues"]], response.json()["total"]

    assert names(limit=2) == (["old-orders", "orders-us"], 4)
    assert names(offset=3) == (["Orders-eu"], 4) and names(offset=2**63 - 1) == ([], 4)
    assert names(search="ORDERS", offset=1, limit=5) == (["orders-us", "Orders-eu"], 3)
    for bad in ({"limit": 0}, {"offset": -1}, {"limit": "x"}, {"includePartitions": "no"}):
        assert broker.get(route, **bad).status_code == 400
    assert [queue.get("partitions") for queue in broker.get(route).json()["queues"]] == [1] * 4
    assert [queue.get("partitions") for queue in broker.get(route, includePartitions="false").json()["queues"]] == [
        None
    ] * 4
    whole, brief = (broker.get(route + "/mail", includePartitions=value).json() for value in ("true", "false"))
    assert (len(whole["partitions"]), brief["partitions"], brief["totals"]) == (1, [], whole["totals"])
