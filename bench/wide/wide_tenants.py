"""The scenario of `scripts/bench wide` for the proxy and its control plane."""

from collections.abc import Iterator

from authentication import CP_TOKEN, LIMITS, PROXY
from wide_support import READ, WRITE, Figure, Floor, Json, Node, Scenario, expect, order

OPERATOR = {"x-queen-cp-token": CP_TOKEN}


def add_tenant(node: Node, slug: str) -> Json:
    """It has a cluster, a user, a key and a queue."""
    node.headers = OPERATOR
    tenant: Json = node.post("/api/cp/bootstrap", {"tenant_slug": slug, "admin_email": f"admin@{slug}.example"})
    node.send("PUT", f"/api/cp/clusters/{tenant['cluster_id']}/overrides", LIMITS)

    node.headers = {"Authorization": f"Bearer {tenant['api_key']}"}
    node.push([("p", order(0))])
    return tenant


def one_tenant_of_many(node: Node, tenants: int) -> Iterator[Figure]:
    *_, last = [add_tenant(node, f"tenant-{number}") for number in range(tenants)]

    def deliver() -> None:
        node.push([("p", order(0))])
        expect(messages := node.pop(), "the pop is empty")
        node.ack(messages)

    yield Figure("Push, pop and ack with an API key", {Floor.WRITE: 3}, node.repeated(deliver), "proxy")
    yield Figure("List a tenant's one queue", READ, node.read_cost("/api/v1/resources/queues"), "proxy")

    node.headers = OPERATOR
    overrides = f"/api/cp/clusters/{last['cluster_id']}/overrides"
    yield Figure(
        "Change a cluster's limits", WRITE, node.repeated(lambda: node.send("PUT", overrides, LIMITS)), "proxy"
    )
    cost = node.read_cost("/api/cp/clusters", tenants)
    yield Figure("List clusters, for each", {Floor.MESSAGE: 1}, cost, "proxy")


SCENARIOS = {"tenants": Scenario(one_tenant_of_many, 100, "tenants", PROXY)}
