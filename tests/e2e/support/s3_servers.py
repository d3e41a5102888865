"""Selects the S3 server for a sink test.

moto enforces policies and supports encryption by key. MinIO verifies `Content-MD5` and stores objects as files."""

import contextlib
import copy

import pytest

from s3_proxy import IgnoreCondition, Proxy, RejectCondition

KINDS = ("moto", "minio")
# Stores without conditional writes: MinIO behind a proxy that ignores or rejects `If-None-Match`.
UNCONDITIONAL_KINDS = ("ignores-condition", "rejects-condition")
UNCONDITIONAL_CASES = [pytest.param(kind, marks=pytest.mark.full) for kind in UNCONDITIONAL_KINDS]

on_both = pytest.mark.parametrize("bucket", KINDS, indirect=True)
on_moto = pytest.mark.parametrize("bucket", ["moto"], indirect=True)


def on_directory_and(*kinds):
    """Also runs the test on the directory of `queen --lake`, in the full suite."""
    return pytest.mark.parametrize("bucket", [*kinds, pytest.param("directory", marks=pytest.mark.full)], indirect=True)


def alternate_servers(names: str, cases: list, also: tuple[str, ...] = ()):
    """Like `pytest.mark.parametrize(names, cases)`, but the cases alternate between the servers.
    Used for slow tests. In the full suite, every case also runs on each kind of store in `also`."""
    rows = [(*(case if isinstance(case, tuple) else (case,)), KINDS[at % len(KINDS)]) for at, case in enumerate(cases)]
    rows += [pytest.param(*row[:-1], kind, marks=pytest.mark.full) for kind in also for row in rows]
    return pytest.mark.parametrize(f"{names},bucket", rows, indirect=["bucket"])


@contextlib.contextmanager
def without_conditional_writes(bucket, kind: str):
    """Yields the `harness.Bucket` with the endpoint of a proxy that makes it one of UNCONDITIONAL_KINDS."""
    server = bucket.server_info
    ignores = kind == "ignores-condition"
    fault = IgnoreCondition(server["accessKey"], server["secretKey"]) if ignores else RejectCondition()
    proxy = Proxy(server["endpoint"]).start()
    proxy.inject(fault)

    proxied = copy.copy(bucket)
    proxied.server_info = {**server, "endpoint": proxy.endpoint}
    try:
        yield proxied
    finally:
        proxy.stop()
    assert fault.hits > 0, "no request had If-None-Match, so the test says nothing about such a store"
