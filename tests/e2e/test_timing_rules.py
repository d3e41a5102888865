"""Finds assertions that fail on a slow machine, in tests that run beside others (docs/internals/building.md)."""

import ast
import pathlib
import re

import pytest

READS_CLOCK = re.compile(r"time\.(monotonic|perf_counter)\(\)|\.elapsed\b|seconds_of\(")


def upper_bounds(function: ast.AST) -> list[int]:
    """The lines that assert that a measured time, or a variable assigned from one, is less than something."""
    nodes = list(ast.walk(function))
    measured = {
        ast.unparse(node.targets[0])
        for node in nodes
        if isinstance(node, ast.Assign) and READS_CLOCK.search(ast.unparse(node.value))
    }
    comparisons = [
        part
        for node in nodes
        if isinstance(node, ast.Assert)
        for part in ast.walk(node.test)
        if isinstance(part, ast.Compare)
    ]
    lines = []
    for comparison in comparisons:
        for left, operator, right in zip(
            [comparison.left, *comparison.comparators], comparison.ops, comparison.comparators
        ):
            smaller = ast.unparse(left if isinstance(operator, (ast.Lt, ast.LtE)) else right)
            if isinstance(operator, (ast.Lt, ast.LtE, ast.Gt, ast.GtE)) and (
                READS_CLOCK.search(smaller) or smaller in measured
            ):
                lines.append(comparison.lineno)
    return lines


def violations(source: str) -> list[int]:
    if not READS_CLOCK.search(source):
        return []
    tests = [node for node in ast.parse(source).body if getattr(node, "name", "").startswith("test_")]
    return [
        line
        for test in tests
        if "pytest.mark.serial" not in map(ast.unparse, test.decorator_list)
        for line in upper_bounds(test)
    ]


def test_only_serial_tests_bound_a_time_from_above():
    paths = pathlib.Path(__file__).parent.rglob("test_*.py")
    assert [f"{path}:{line}" for path in paths for line in violations(path.read_text())] == []


@pytest.mark.parametrize(
    "body, lines",
    [
        ("assert 1 < time.monotonic() - began < 2", [1]),
        ("took = seconds_of(push); assert 2 > took", [1]),
        ("assert time.monotonic() - began > 1", []),
    ],
)
def test_upper_bounds_are_found_and_lower_bounds_are_allowed(body, lines):
    assert violations(f"def test_it(): {body}") == lines
    assert violations(f"@pytest.mark.serial\ndef test_it(): {body}") == []
