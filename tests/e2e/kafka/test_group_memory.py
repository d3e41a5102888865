"""What a node keeps for a tenant between requests counts in the account that has the tenant's rows."""

import pytest

from eviction import metric
from hostile import fill_with_members, join_group, join_groups_with_large_metadata, kafka_connections
from kafka_support import poll
from node_load import WATERMARK_MIB, lift_rate_limits, small_node
from test_kafka_frames import frame, sized
from test_kafka_login import ONE, logged_in
from waiting import wait_until

COORDINATOR_NOT_AVAILABLE, GROUP_MAX_SIZE_REACHED = 15, 81
MIB = 1 << 20


def consumes_in_a_group(tenant) -> bool:
    """The tenant's topic `orders` has a record."""
    with logged_in(tenant.proxy.broker, tenant.key).consumer() as consumer:
        consumer.subscribe(["orders"])
        return poll(consumer, 1)[0].value() == b"1"


def account_of(tenant) -> float:
    return metric(tenant.proxy.broker, f'queen_tenant_memory_bytes{{tenant="{tenant.ids["broker_tenant_uuid"]}"}}')


def try_put_large_value(tenant, key: str, size: int = 60_000):
    return tenant.post(
        "/api/v1/kv", {"operations": [{"op": "put", "ns": "n", "key": key, "value": "x" * size, "forever": True}]}
    )


def try_push_large_ephemeral(tenant):
    return tenant.post("/api/v1/ephemeral/push", {"queue": "e", "messages": [{"payload": "x" * 100_000}]})


@pytest.fixture
def tenant(work):
    """Its limit is 2 MiB, and it has a topic."""
    with small_node(work / "data", QUEEN_TENANT_MEMORY_MB="2") as node:
        only = lift_rate_limits(node.proxy.provision("acme"))
        assert logged_in(node.broker, only.key).produce("orders", ONE) == [0]
        yield only


def test_members_of_many_tenants_cannot_fill_the_node(work):
    with small_node(work / "data", tenants=12) as node:
        tenants = [lift_rate_limits(tenant) for tenant in node.tenants]
        with node.watch("push") as load:
            codes = {code for tenant in tenants[:4] for code in join_groups_with_large_metadata(tenant)}
            accepted = [fill_with_members(tenant) for tenant in tenants]
        assert not load.failures
        assert load.peak_mib < WATERMARK_MIB / 2
        assert codes == {GROUP_MAX_SIZE_REACHED}
        assert all(accepted)
        assert 20 * MIB < sum(accepted) < metric(node.broker, "queen_consumer_memory_bytes") < 32 * MIB
        log = node.broker.log()
        assert "exceed its share" in log
        assert "QUEEN_CONSUMER_MEMORY_MB" in log
        assert logged_in(node.broker, node.bystander.key).produce("orders", ONE) == [0]
        assert consumes_in_a_group(node.bystander)


def test_a_member_takes_the_room_of_new_data_until_it_leaves_or_is_purged(tenant):
    rows = account_of(tenant)
    with kafka_connections(tenant, 1) as [connection]:
        code, member = join_group(connection, "g", 2 * MIB)
        assert code == 0
        assert account_of(tenant) > rows + 2 * MIB
        assert try_put_large_value(tenant, "k").json()["code"] == "memory_quota_exceeded"
        assert try_push_large_ephemeral(tenant).json()["code"] == "ephemeral_quota_exceeded"
        assert connection.call(frame(13, 0, sized(b"g", 2) + sized(member, 2)))[4:] == bytes(2)
        assert try_put_large_value(tenant, "k").ok
        assert try_push_large_ephemeral(tenant).ok
        assert rows + 160_000 < account_of(tenant) < rows + 200_000
        assert join_group(connection, "g", 2 * MIB)[0] == 0
    tenant.pop("orders")
    tenant.proxy.purge(tenant.slug)
    wait_until(
        lambda: (
            tenant.ids["broker_tenant_uuid"]
            not in "".join(
                line
                for line in tenant.proxy.broker.get("/metrics/prometheus").text.splitlines()
                if line.startswith("queen_tenant_memory_bytes")
            )
        ),
        seconds=30,
    )


def test_a_tenant_that_is_full_of_rows_can_still_consume(tenant):
    assert [try_put_large_value(tenant, str(number)).status_code for number in range(40)][-1] == 403
    with kafka_connections(tenant, 1) as [connection]:
        assert join_group(connection, "g", 2 * MIB)[0] == COORDINATOR_NOT_AVAILABLE
    assert any(
        "member_rejected" in line and "QUEEN_TENANT_MEMORY_MB" in line
        for line in tenant.proxy.broker.log().splitlines()
    )
    assert consumes_in_a_group(tenant)
