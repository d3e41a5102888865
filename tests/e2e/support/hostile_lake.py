"""A tenant that forges its own lake, and then reads it beyond retention.

with small_node(work / "data", **NODE_SETTINGS) as node:
    forge_lake(node.tenants[0], bucket, empty_deflate_blocks())
    assert fetch_history(node.tenants[0]).json()["code"] == "lake_unavailable"
"""

import hashlib
import json

import history
import tenant_sinks
from harness import Bucket
from proxy import TenantClient
from waiting import wait_until

# Maintenance must not replace the forged window with an inventory while a test runs.
NODE_SETTINGS = {
    **tenant_sinks.NODE_SETTINGS,
    "QUEEN_S3_MAINTENANCE_INTERVAL_MS": "3600000",
    "QUEEN_S3_DISCOVERY_INTERVAL_MS": "30",
    "RETENTION_INTERVAL": "50",
    "QUEEN_RAFT_TXN_WINDOW_MIN_S": "1",
}


def empty_deflate_blocks(size: int = 15 << 20) -> bytes:
    """A valid gzip member without content. Each of its blocks has Huffman codes of its own."""
    two_blocks = bytes.fromhex("04c0810800000000207feb43001c880000000000f2b73e")
    return (
        bytes.fromhex("1f8b08000000000000ff")
        + two_blocks * (size // len(two_blocks))
        + bytes.fromhex("010000ffff")
        + bytes(8)
    )


def move_to_lake(tenant: TenantClient, bucket: Bucket) -> None:
    """Gives the tenant a sink, and three messages in partition `ada` of queue `orders` that only its lake has."""
    body = tenant_sinks.sink_body(
        bucket, queues="orders", format="parquet", table="iceberg", maintenance=True, maxWindowMs=100
    )
    tenant.proxy.cp_ok("PUT", f"/clusters/{tenant.slug}/s3", body)
    options = {"readBeyondRetention": True, "dedupWindowSeconds": 0, "retentionEnabled": True, "retentionSeconds": 1}
    wait_until(
        lambda: tenant.post("/api/v1/configure", {"queue": "orders", "options": options}),
        lambda response: response.ok,
        interval=0.25,
    )
    history.push_history(tenant, ["ada"], range(3))
    wait_until(
        lambda: tenant.get("/api/v1/resources/queues/orders").json()["totals"]["total"] == 0,
        interval=0.25,
        explain=tenant.log_tail,
    )


def forge_lake(tenant: TenantClient, bucket: Bucket, content: bytes) -> None:
    """Calls `move_to_lake`, and makes the window's manifest name an object `.jsonl.gz` with `content`."""
    move_to_lake(tenant, bucket)
    manifests = {
        key: json.loads(bucket.get(key))
        for key in bucket.keys(f"queen/_queen/tenant={tenant.ids['broker_tenant_uuid']}/")
        if "/windows/" in key
    }
    [(manifest_key, manifest)] = [(key, manifest) for key, manifest in manifests.items() if manifest["objects"]]
    key = manifest["objects"][0]["key"].removesuffix(".parquet") + ".jsonl.gz"
    manifest.update(
        format="jsonl",
        compression="gzip",
        bytes=len(content),
        objects=[{"key": key, "bytes": len(content), "records": 3, "sha256": hashlib.sha256(content).hexdigest()}],
    )
    bucket.client.put_object(Bucket=bucket.name, Key=key, Body=content)
    bucket.client.put_object(Bucket=bucket.name, Key=manifest_key, Body=json.dumps(manifest).encode())


def fetch_history(tenant: TenantClient):
    return tenant.post("/api/v1/fetch", {"entries": [{"queue": "orders", "partition": "ada", "offset": 0}]})
