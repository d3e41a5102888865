"""Selects the S3 server for a sink test.

moto enforces policies and supports encryption by key. MinIO verifies `Content-MD5` and stores objects as files."""

import pytest

KINDS = ("moto", "minio")

on_both = pytest.mark.parametrize("bucket", KINDS, indirect=True)
on_moto = pytest.mark.parametrize("bucket", ["moto"], indirect=True)


def alternate_servers(names: str, cases: list):
    """Like `pytest.mark.parametrize(names, cases)`, but the cases alternate between the servers. Used for slow tests."""
    rows = [(*(case if isinstance(case, tuple) else (case,)), KINDS[at % len(KINDS)]) for at, case in enumerate(cases)]
    return pytest.mark.parametrize(f"{names},bucket", rows, indirect=["bucket"])
