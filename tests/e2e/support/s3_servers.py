"""Selects the S3 server for a sink test.

moto enforces policies and supports encryption by key. MinIO verifies `Content-MD5` and stores objects as files."""

import pytest

KINDS = ("moto", "minio")

on_both = pytest.mark.parametrize("bucket", KINDS, indirect=True)
on_moto = pytest.mark.parametrize("bucket", ["moto"], indirect=True)


def on_directory_and(*kinds: str):
    """Also runs the test on the directory of `queen --lake`, in the full suite."""
    return pytest.mark.parametrize("bucket", [*kinds, pytest.param("directory", marks=pytest.mark.full)], indirect=True)


def alternate_servers(names: str, cases: list, also_directory: bool = False):
    """Like `pytest.mark.parametrize(names, cases)`, but the cases alternate between the servers.
    Used for slow tests."""
    rows = [(*(case if isinstance(case, tuple) else (case,)), KINDS[at % len(KINDS)]) for at, case in enumerate(cases)]
    if also_directory:
        rows += [pytest.param(*row[:-1], "directory", marks=pytest.mark.full) for row in rows]
    return pytest.mark.parametrize(f"{names},bucket", rows, indirect=["bucket"])
