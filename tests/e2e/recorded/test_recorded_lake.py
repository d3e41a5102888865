"""The routes under /api/v1/lake and the Iceberg REST catalog."""

import re

from iceberg_readers import ICEBERG, wait_committed
from recording import MALFORMED, variants

NAMESPACE, QUEUE = "/iceberg/v1/namespaces/queen", "/api/v1/lake/queues/a"
COLUMN = {"name": "total", "pointer": "/total", "type": "decimal(9,2)"}


def without_metadata(text: str) -> str:
    return re.sub(r'-\w+(\.gz\.metadata\.json","metadata":)\{.*\}(,"config")', r"-#\1{...}\2", text)


def call_every_route(api) -> None:
    api.get("/api/v1/lake", mask="lagSeconds|state|rows|files|bytes|snapshots")
    api.get_each(QUEUE + "/windows", "", "limit=1", "before=2&extra=1", mask="bytes")
    api.get(QUEUE + "/columns")
    api.put(QUEUE + "/columns", {"columns": [COLUMN]}, mask="version")
    api.delete(QUEUE + "/loss")
    api.get(QUEUE + "/latest")
    api.put(QUEUE + "/latest", {"key": "partition"})
    api.delete(QUEUE + "/latest")
    api.get("/iceberg/v1/namespaces/latest/tables/a")
    api.get("/iceberg/v1/config?warehouse=w")
    api.get_each("/iceberg/v1/namespaces", "pageSize=x&pageToken=x", "parent=queen", "parent=other")
    api.get_each(NAMESPACE + "/tables", "", "pageSize=1", "pageToken=61")
    for path in ("", "2", "/tables/a?snapshots=all", "/tables/none", "2/tables/a"):
        for method in ("GET", "HEAD"):
            api.call(method, NAMESPACE + path, edit=without_metadata)


def test_without_a_sink(api):
    call_every_route(api)
    api.get_each(QUEUE + "/windows", "limit=0", "limit=201", "limit=x", "before=0", "before=x", "Limit=1")
    api.get_each(NAMESPACE + "/tables", "pageSize=0", "pageSize=x", "pageToken=x", "pagesize=1")
    api.post_each(NAMESPACE + "/tables/a/metrics", "{", {"report-type": "scan-report"})
    api.post_each("/iceberg/v1/oauth/tokens", "grant_type=client_credentials")
    api.post(NAMESPACE + "/tables", {"name": "t"})
    api.delete(NAMESPACE + "/tables/a?purgeRequested=true")


def test_with_tables(make_api, bucket, recording):
    recording.alias(bucket.name, "bucket")
    api = make_api(**bucket.settings("a,b") | ICEBERG)
    for records in (1, 2):
        api.broker.push([{"queue": queue, "payload": 1} for queue in "ab"])
        for queue in "ab":
            wait_committed(api.broker, queue, records)
    call_every_route(api)
    columns = variants(COLUMN, name=[..., "offset"], type=["x", "long"], pointer=["x"], extra=[1], Name=["x"])
    for body in (
        *MALFORMED,
        *variants(
            {"columns": [COLUMN]},
            columns=[..., 1, [], [COLUMN] * 65, *([one] for one in columns)],
            version=[-1, "1", 0, None],
            queue=["b", 1],
            extra=[1],
            Version=[1],
        ),
    ):
        api.put(
            QUEUE + "/columns",
            body,
            mask="version",
            edit=lambda text: re.sub(r"have version \d+", "have version #", text),
        )
    api.put("/api/v1/lake/queues/none/columns", {"columns": []})
    for leaf in ("columns", "windows"):
        api.get(f"/api/v1/lake/queues/%FF/{leaf}")
