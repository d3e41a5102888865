"""Waits on conditions. The deadline only ends a test that has failed, so it is long enough for a loaded machine."""

import asyncio
import inspect
import time

DEADLINE_SECONDS = 60
DEADLINE_SECONDS_MIN = 20  # for a test that runs beside others

runs_alone = True  # conftest.py sets it before each test


def deadline_after(seconds: float) -> float:
    assert runs_alone or seconds >= DEADLINE_SECONDS_MIN, (
        f"only a test marked `serial` may have a deadline of {seconds:g} s"
    )
    return time.monotonic() + seconds


def pauses():
    """They grow, because a probe can cost more CPU time than what it waits for. Serial tests measure times,
    so theirs stay short."""
    pause = 0.02
    while True:
        yield pause
        if not runs_alone:
            pause = min(pause * 1.15, 0.1)


def wait_until(probe, accept=bool, *, seconds: float = DEADLINE_SECONDS, interval: float | None = None, explain=None):
    """Calls `probe` until `accept` is true of its result, and returns that result.

    Pass a shorter `seconds` only where the time limit is what the test checks. `explain()` adds to
    the failure message."""
    __tracebackhide__ = True
    deadline, pause = deadline_after(seconds), pauses()
    while not accept(value := probe()):
        if time.monotonic() > deadline:
            raise timed_out(probe, accept, seconds, value, explain)
        time.sleep(next(pause) if interval is None else interval)
    return value


async def async_wait_until(
    probe, accept=bool, *, seconds: float = DEADLINE_SECONDS / 2, interval: float = 0.02, explain=None
):
    """`wait_until` that lets other tasks run; `probe` may be async. Its deadline comes before that of `with_client`."""
    __tracebackhide__ = True
    deadline = deadline_after(seconds)
    while True:
        value = probe()
        if inspect.isawaitable(value):
            value = await value
        if accept(value):
            return value
        if time.monotonic() > deadline:
            raise timed_out(probe, accept, seconds, value, explain)
        await asyncio.sleep(interval)


def timed_out(probe, accept, seconds: float, value, explain) -> AssertionError:
    condition = probe if accept is bool else accept
    text = inspect.getsource(condition).strip() if hasattr(condition, "__code__") else repr(condition)
    return AssertionError(
        f"not true after {seconds:g} s: {text}\nlast value: {value!r:.2000}" + (f"\n{explain()}" if explain else "")
    )
