"""Configures tenants' sinks through the control plane and reads their status."""

from harness import Broker, Bucket
from sink_settings import FAST
from waiting import wait_until

ENCRYPTION_KEY, OTHER_KEY = "a1" * 32, "b2" * 32
# The other settings of FAST are fields of a tenant's sink.
NODE_SETTINGS = {
    "QUEEN_S3_EMBEDDED": "true",
    "QUEEN_ENCRYPTION_KEY": ENCRYPTION_KEY,
    **{name: value for name, value in FAST.items() if name not in ("QUEEN_S3_ALIGN", "QUEEN_S3_MAX_WINDOW_MS")},
}


def sink_body(bucket: Bucket, **more) -> dict:
    return {
        **bucket.server_info,
        "region": "us-east-1",
        "bucket": bucket.name,
        "pathStyle": True,
        "queues": "q",
        "start": "earliest",
        "align": "none",
        "maxWindowMs": 1000,
        **more,
    }


def sink_of(node: Broker, slug: str) -> dict | None:
    return next((sink for sink in node.get("/status").json()["s3"]["sinks"] if sink["cluster"] == slug), None)


def wait_sink(node: Broker, slug: str, accept) -> dict:
    return wait_until(
        lambda: sink_of(node, slug), lambda sink: sink and accept(sink), interval=0.1, explain=node.log_tail
    )


def wait_no_sink(node: Broker, slug: str) -> None:
    wait_until(lambda: sink_of(node, slug), lambda sink: sink is None, interval=0.1, explain=node.log_tail)
