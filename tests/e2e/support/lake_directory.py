"""The lake of `queen --lake DIR`."""

import os
import pathlib
import re
import shlex
import types

import lake_query
from harness import Bucket
from iceberg_readers import PyIceberg, wait_committed
from lake import PushRecorder


class LakeDirectory:
    """Takes the place of a `harness.Bucket`."""

    client = types.SimpleNamespace(exceptions=types.SimpleNamespace(NoSuchKey=FileNotFoundError))
    objects = Bucket.objects

    def __init__(self, path: pathlib.Path):
        self.path = path

    def settings(self, queues: str, **more: str) -> dict[str, str]:
        """Restores the defaults of a bucket, which the shared tests expect."""
        return {
            "QUEEN_LAKE_DIR": str(self.path),
            "QUEEN_S3_QUEUES": queues,
            "QUEEN_S3_FORMAT": "jsonl",
            "QUEEN_S3_TABLE": "none",
            "QUEEN_S3_MAINTENANCE": "false",
            "QUEEN_S3_COLUMNS": "manual",
            **more,
        }

    def location(self, key: str) -> str:
        return str(self.path / key)

    def keys(self, prefix: str = "") -> list[str]:
        keys = (
            os.path.relpath(f"{folder}/{name}", self.path) for folder, _, names in os.walk(self.path) for name in names
        )
        return sorted(key for key in keys if key.startswith(prefix) and not key.startswith(".queen/"))

    def get(self, key: str) -> bytes:
        return (self.path / key).read_bytes()


def assert_each_record_is_read_once_after_a_kill(broker, queues: list[str]) -> None:
    """Starts the broker. DuckDB is given only the command that the broker prints."""
    recorders = [PushRecorder(queue) for queue in queues]

    def push() -> None:
        for pushed in recorders:
            pushed.push_generated(broker, 10)

    def wait() -> None:
        for pushed in recorders:
            wait_committed(broker, pushed.queue, len(pushed.records))

    for step in (broker.start, push, wait, push, broker.kill9, broker.start, push, wait):
        step()

    [attach] = shlex.split(re.search(r" duckdb -cmd (.*)", broker.log())[1])
    duckdb = lake_query.with_extensions().execute(attach)
    for pushed in recorders:
        wanted = sorted((*place, *record) for place, record in pushed.records.items())
        query = f'SELECT partition, "offset", transaction_id, payload FROM lake.queen."{pushed.queue}"'
        assert sorted(duckdb.sql(query).fetchall()) == wanted
        pyiceberg = PyIceberg(broker.url(""), broker.settings)
        assert pyiceberg.rows(pushed.queue, ["partition", "offset", "transaction_id", "payload"]) == wanted
