"""Follows docs/guides/latest.md."""

import pytest

from guides import Reader, steps
from ports import free_port

pytestmark = pytest.mark.xdist_group("readers")


def test_the_guide_works_in_duckdb_polars_and_pandas(work):
    port, names, compared = free_port(), {}, 0
    with Reader(port, work) as reader:
        for step in steps("guides/latest.md"):
            compared += reader.perform(step)
            if step.python:
                exec(step.python.replace("localhost:6632", f"127.0.0.1:{port}"), names)

    assert compared == 2
    assert names["in_polars"]["city"].to_list() == names["in_pandas"]["city"].to_list() == ["Lima"]
