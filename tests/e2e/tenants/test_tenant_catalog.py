"""Tenants read their Iceberg tables through the proxy, and see nothing of another tenant's."""

import json

import pytest

from column_tables import typed_rows
from iceberg_readers import TABLES, DuckDb, PyIceberg, wait_committed
from lake import LakeLocation
from proxy import start_proxy
from tenant_sinks import NODE_SETTINGS, sink_body
from waiting import wait_until

pytestmark = pytest.mark.xdist_group("readers")


def test_a_tenant_reads_only_its_own_tables(make_broker, bucket):
    proxy = start_proxy(make_broker(**NODE_SETTINGS), QUEEN_PROXY_SHARED_HOSTS="127.0.0.1")
    acme, neighbour, stranger = (proxy.provision(slug) for slug in ("acme", "neighbour", "stranger"))
    for tenant in (acme, neighbour):  # with the same bucket, prefix and keys
        proxy.cp_ok(
            "PUT",
            f"/clusters/{tenant.slug}/s3",
            sink_body(bucket, queues="q,own", format="parquet", table="iceberg", maxWindowMs=200),
        )
        tenant.push([{"queue": "q", "transactionId": tenant.slug, "payload": {"n": 7}}])
    acme.push([{"queue": "own", "payload": 1}])
    for tenant, queue in [(acme, "q"), (acme, "own"), (neighbour, "q")]:
        wait_committed(tenant, queue, 1)

    for tenant, engine, tables in [(acme, PyIceberg, ["own", "q"]), (neighbour, DuckDb, ["q"])]:
        reader = engine(proxy.url(""), bucket.settings(""), tenant.with_new_key(["read"]).key)
        assert reader.tables() == tables
        assert reader.rows("q", ["transaction_id"]) == [(tenant.slug,)]

    for tenant in (neighbour, stranger):
        tenant.session.headers["x-queen-tenant"] = acme.ids["broker_tenant_uuid"]
        assert [tenant.request(method, f"{TABLES}/own").status_code for method in ("GET", "HEAD")] == [404, 404]
        assert acme.ids["broker_tenant_uuid"] not in tenant.get("/api/v1/lake").text
    assert neighbour.get("/api/v1/lake/queues/own/windows").json()["windows"] == []
    assert stranger.get("/iceberg/v1/config").json()["defaults"] == {}
    assert stranger.get("/iceberg/v1/namespaces").json()["namespaces"] == []
    assert stranger.get("/api/v1/lake").json() == {"configured": False, "queues": []}
    assert acme.with_new_key(["produce"]).request("HEAD", f"{TABLES}/q").status_code == 403

    columns = [{"name": "n", "pointer": "/n", "type": "long"}]
    assert acme.request("PUT", "/api/v1/lake/queues/q/columns", {"columns": columns}).ok
    assert [tenant.get("/api/v1/lake/queues/q/columns").json()["columns"] for tenant in (acme, neighbour)] == [
        columns,
        [],
    ]
    state = proxy.cp_ok("GET", "/clusters/acme/s3")["state"]
    assert [(queue["name"], queue["lastWindow"]["k"]) for queue in state["queues"]] == [("own", 1), ("q", 1)]


@pytest.mark.full
def test_a_tenant_gets_automatic_columns_only_if_its_sink_asks_for_them(make_broker, bucket):
    proxy = start_proxy(make_broker(**NODE_SETTINGS), QUEEN_PROXY_SHARED_HOSTS="127.0.0.1")
    sink = sink_body(bucket, format="parquet", table="iceberg", maxWindowMs=200)

    for slug, setting, expected in [("acme", {"columns": "auto"}, [{"total": 7}]), ("neighbour", {}, [{}])]:
        tenant = proxy.provision(slug)
        proxy.cp_ok("PUT", f"/clusters/{slug}/s3", sink | setting)
        tenant.push([{"queue": "q", "payload": {"total": 7}}])
        wait_committed(tenant, "q", 1)

        reader = PyIceberg(proxy.url(""), bucket.settings(""), tenant.key)
        assert typed_rows(reader.arrow("q")) == expected


def tenant_with_windows(node, bucket, windows: int):
    proxy = start_proxy(node)
    tenant = proxy.provision("acme")
    proxy.cp_ok("PUT", "/clusters/acme/s3", sink_body(bucket, format="parquet", table="iceberg", maxWindowMs=200))
    for k in range(1, windows + 1):
        tenant.push([{"queue": "q", "payload": k}])
        wait_committed(tenant, "q", k)
    return proxy, tenant


def test_manifests_that_a_tenant_has_overwritten_are_not_parsed_beyond_the_memory_limit(make_broker, bucket):
    node = make_broker(**NODE_SETTINGS, QUEEN_S3_MEMORY_MB="64")
    proxy, tenant = tenant_with_windows(node, bucket, 4)
    keys = [LakeLocation("q", tenant=tenant.ids["broker_tenant_uuid"]).manifest_key(k) for k in range(1, 5)]
    changes = [
        {"padding": [0] * 2_500_000},
        {"padding": [0] * 400_000},
        {"format": "x" * 100_000},
        {"lost": [{"partition": "p" * 5000, "from": 0, "to": 0}] * 100},
    ]
    for key, change in zip(keys, changes):
        bucket.client.put_object(
            Bucket=bucket.name, Key=key, Body=json.dumps({**json.loads(bucket.get(key)), **change})
        )

    node.kill9()  # empties the cache
    node.start()
    page = wait_until(
        lambda: tenant.through(proxy).get("/api/v1/lake/queues/q/windows"), lambda response: response.ok
    ).json()
    assert page["unreadable"] == [3, 2, 1]
    assert page["windows"][0]["lostRecords"] == 100
    assert len(page["windows"][0]["lost"]) == 1


def test_a_table_is_never_missing_while_a_node_starts(make_broker, bucket):
    node = make_broker(**NODE_SETTINGS)
    proxy, tenant = tenant_with_windows(node, bucket, 1)
    node.kill9()
    node.start()
    assert wait_until(lambda: tenant.through(proxy).get(f"{TABLES}/q").status_code, lambda status: status != 503) == 200
