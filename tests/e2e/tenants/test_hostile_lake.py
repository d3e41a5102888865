"""What a tenant puts into its own bucket costs the node little, and only once."""

import gzip
from concurrent.futures import ThreadPoolExecutor

from eviction import metric
from hostile_lake import NODE_SETTINGS, empty_deflate_blocks, fetch_history, forge_lake, move_to_lake
from node_load import cpu_ms, small_node


def cost_of_fetches(node, tenant, count: int) -> tuple[float, float]:
    """Returns the processor time of the reader's thread in ms, and the number of its GETs."""

    def totals() -> tuple[float, float]:
        gets = sum(metric(node.broker, f'queen_s3_read_requests_total{{kind="{kind}"}}') for kind in ("index", "data"))
        return sum(cpu_ms(node.broker, list(node.threads("queen-lake")))), gets

    before = totals()
    for _ in range(count):
        assert fetch_history(tenant).json()["code"] == "lake_unavailable"
    return tuple(now - then for now, then in zip(totals(), before))


def test_an_object_of_empty_deflate_blocks_fails_early_and_once(tmp_path, bucket):
    with small_node(tmp_path / "data", **NODE_SETTINGS) as node:
        [tenant] = node.tenants
        forge_lake(tenant, bucket, empty_deflate_blocks())
        first_ms, first_gets = cost_of_fetches(node, tenant, 1)
        later_ms, later_gets = cost_of_fetches(node, tenant, 3)
        print(f"first: {first_ms:.1f} ms, {first_gets} GETs; three more: {later_ms:.1f} ms, {later_gets} GETs")
        assert first_ms < 400  # which includes the SHA-256 of 15 MiB
        assert first_gets >= 2
        assert later_ms < 15
        assert later_gets == 0
        assert metric(node.broker, 'queen_s3_read_bytes_total{kind="data"}') == len(empty_deflate_blocks())


def test_forged_lakes_do_not_evict_what_another_tenant_has_read(tmp_path, bucket):
    """The three objects exceed the cache of 32 MiB. Each is valid as far as its SHA-256 shows, so it is cached."""
    with small_node(tmp_path / "data", tenants=3, **NODE_SETTINGS) as node, ThreadPoolExecutor(4) as pool:
        honest = pool.submit(move_to_lake, node.bystander, bucket)
        list(pool.map(forge_lake, node.tenants, [bucket] * 3, [empty_deflate_blocks()] * 3))
        honest.result()

        def gets_of_the_bystander() -> float:
            name = 'queen_s3_read_requests_total{kind="data"}'
            before = metric(node.broker, name)
            assert len(fetch_history(node.bystander).json()["entries"][0]["records"]) == 3
            return metric(node.broker, name) - before

        assert gets_of_the_bystander() == 1
        for tenant in node.tenants:
            assert not fetch_history(tenant).ok
        assert gets_of_the_bystander() == 0


def test_records_that_exceed_the_cache_are_decoded_once(tmp_path, bucket):
    line = b'{"partition":"ada","offset":0,"transactionId":"t","ts":"2026-11-07T09:04:50.991204Z","payload":1}\n'
    with small_node(tmp_path / "data", **NODE_SETTINGS) as node:
        [tenant] = node.tenants
        forge_lake(tenant, bucket, gzip.compress(line * 300_000, 1))
        first_ms, _ = cost_of_fetches(node, tenant, 1)
        later_ms, later_gets = cost_of_fetches(node, tenant, 3)
        print(f"first: {first_ms:.1f} ms; three more: {later_ms:.1f} ms")
        assert later_ms < first_ms / 2
        assert later_gets == 0
