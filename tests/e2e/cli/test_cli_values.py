"""A value is understood or refused, and a limit that deletes says how much before it asks."""

import json
import re
import time

import pytest

from ctl_runner import Ctl
from queue_ops import ack, bounds, configure, dead_letters, next_offset, pop_as, push, push_numbered
from waiting import wait_until

# POSIX rules, which need no time zone database.
OSLO, LONDON = "CET-1CEST,M3.5.0,M10.5.0/3", "GMT0BST,M3.5.0/1,M10.5.0"
AGE_FLAGS = ["--retention", "--completed-retention", "--max-wait-time", "--dead-letter-retention", "--sink-hold-max"]
AGES = [
    *(("queue", "configure", "q", flag) for flag in AGE_FLAGS),
    ("lake", "retention", "q"),
    ("lake", "gc", "q", "--grace"),
    ("kv", "put", "n", "k", "1", "--ttl"),
]


def options_of(node, queue: str) -> dict:
    return node.get(f"/api/v1/resources/queues/{queue}").json()["options"]


@pytest.mark.parametrize("command", AGES, ids=" ".join)
def test_an_age_that_could_mean_days_or_months_is_refused(ctl, command):
    for age, remedy in (("90", "write 90d for days or 90s for seconds"), ("6m", "write 6min")):
        refused = ctl(*command, age, status=None)
        assert refused.returncode in (1, 2)
        assert remedy in refused.stderr


@pytest.mark.parametrize("age,seconds", [("6min", 360), ("1h30m", 5400), ("180d", 15_552_000), ("0", 0)])
def test_an_age_with_a_clear_unit_is_stored(ctl, queue, age, seconds):
    assert ctl.json("queue", "configure", queue, "--retention", age)["options"]["retentionSeconds"] == seconds


@pytest.mark.parametrize("size,stored", [("4096", 4096), ("500MB", 500_000_000), ("2GiB", 2 << 30)])
def test_a_size_is_stored_in_bytes(ctl, queue, size, stored):
    assert ctl.json("queue", "configure", queue, "--retention-bytes", size)["options"]["retentionBytes"] == stored


@pytest.mark.parametrize("size", ["10G", "10gb", "1.5GB", "9999999999TiB"])
def test_a_size_without_a_clear_unit_is_refused(ctl, queue, size):
    assert "is not a size" in ctl.error("queue", "configure", queue, "--retention-bytes", size)


@pytest.mark.full
def test_every_range_in_the_reference_is_enforced(ctl):
    """Each option is given a value just outside its range, in the first example of its command."""
    tried = 0
    for section in re.split(r"^###? (?=queenctl )", ctl("docs").stdout, flags=re.M)[1:]:
        command = section.split("\n")[0].split()[1:]
        arguments = ["1"] * len(re.findall(r"^\| `[A-Z_]+` \|", section, re.M))
        required = re.findall(r"^\| `(?:-\w,)?(--[\w-]+) \S+` \|.*\. Required \|$", section, re.M)
        ranges = r"^\| `(?:-\w,)?(--[\w-]+) \S+` \|.*\((?:from \S+ to (\d+)(\w*)|at least [1-9]\w*)\)"
        for flag, most, unit in re.findall(ranges, section, re.M):
            value = f"{int(most) + 1}{unit}" if most else "0"
            others = [word for name in required for word in (name, "1")]
            assert "is out of range" in ctl(*command, *arguments, *others, flag, value, status=None).stderr, flag
            tried += 1
    assert tried > 30


@pytest.mark.parametrize("zone", [OSLO, LONDON])
@pytest.mark.parametrize("when", ["2027-01-05 15:14:00", "2027-01-05T15:14:00", "2027-01-05"])
def test_a_time_without_an_offset_is_refused_outside_utc(node, queue, zone, when):
    push_numbered(node, queue, 2)
    ack(node, pop_as(node, queue, subscriptionMode="all", batch=1)["messages"], group="g")
    ctl = Ctl(node.url(""), TZ=zone)

    assert "has no offset" in ctl.error("replay", queue, "--cg", "g", "--to", when, "--yes")
    assert next_offset(node, queue, group="g") == 1
    assert "has no offset" in ctl.error("messages", "list", "--from", when)
    assert "has no offset" in ctl.error("lake", "cat", queue, "--from", when, status=2)


@pytest.mark.parametrize(
    "zone,when",
    [
        ("UTC", "2020-01-05 14:14:00"),
        (OSLO, "2020-01-05 15:14:00+01:00"),
        (OSLO, "2020-01-05T09:14:00-05:00"),
        (OSLO, "2020-01-05T14:14:00Z"),
        (OSLO, "1578233640"),
    ],
)
def test_a_seek_shows_how_it_has_read_the_time(node, queue, zone, when):
    push_numbered(node, queue, 1)
    seek = ("replay", queue, "--cg", "g", "--create", "--to", when)
    assert "(2020-01-05T14:14:00.000000Z)" in Ctl(node.url(""), TZ=zone).on_terminal(*seek, typed="y\n")


@pytest.mark.parametrize("when", ["202701050900", "2099010509", "20270105", "1799142000000"])
def test_a_date_without_separators_is_not_unix_seconds(ctl, queue, when):
    assert "is not a time" in ctl.error("replay", queue, "--cg", "g", "--create", "--to", when, "--yes")


def test_a_retention_takes_effect_without_another_flag(make_broker):
    broker = make_broker(RETENTION_INTERVAL="100").start()
    push_numbered(broker, "q", 3)
    assert "of 3 messages" in Ctl(broker.url(""))("queue", "configure", "q", "--retention", "1s").stderr
    wait_until(lambda: bounds(broker, "q") == (3, 3))


@pytest.mark.parametrize(
    "flags,enabled",
    [
        (["--completed-retention", "1d"], True),
        (["--retention", "1d", "--retention-enabled=false"], False),
        (["--retention", "0"], False),
        (["--max-wait-time", "1d"], False),
    ],
)
def test_which_flags_turn_retention_on(ctl, queue, flags, enabled):
    assert ctl.json("queue", "configure", queue, *flags)["options"]["retentionEnabled"] is enabled


def test_one_age_does_not_turn_on_another_that_was_stored(ctl, node, queue):
    configure(node, queue, retentionSeconds=60)
    command = ("queue", "configure", queue, "--completed-retention", "1d")

    assert "would also apply --retention 1min" in ctl.error(*command)
    assert options_of(node, queue)["retentionEnabled"] is False
    assert ctl.json(*command, "--retention", 0)["options"]["retentionEnabled"] is True


def test_a_lower_limit_says_what_it_removes_and_asks(ctl, node, queue):
    configure(node, queue, retryLimit=0)
    push(node, queue, *range(3), partition="failed")
    ack(node, pop_as(node, queue, subscriptionMode="all", batch=3)["messages"], "dlq", group="g")
    push(node, queue, *range(5))
    ack(node, pop_as(node, queue, partition="p", batch=2)["messages"], group="g")
    assert len(dead_letters(node, queue)) == 3
    time.sleep(1.1)
    before = options_of(node, queue)

    for flag, value, amount in [
        ("--retention", "1s", "8 of 8 messages"),
        ("--retention", "1d", "0 of 8 messages"),
        ("--max-wait-time", "1s", "8 of 8 messages"),
        ("--completed-retention", "1s", "5 of 8 messages"),
        ("--retention-messages", "4", "1 of 8 messages"),
        ("--retention-bytes", "1B", "about 6 of 8 messages"),
        ("--dead-letter-retention", "1s", "3 of 3 dead letters"),
        ("--dead-letter-retention", "1d", "0 of 3 dead letters"),
        ("--max-dead-letters", "1", "2 of 3 dead letters"),
    ]:
        shown = ctl.on_terminal("queue", "configure", queue, flag, value, typed="n\n", status=1)
        assert f" of {value} removes {amount} now. Change its options? [y/N]" in shown
    assert options_of(node, queue) == before


def test_no_question_is_asked_with_yes_or_if_nothing_can_go(ctl, node, queue):
    def asks(*flags: str) -> bool:
        return "[y/N]" in ctl.on_terminal("queue", "configure", queue, *flags, typed="y\n")

    assert not asks("--retention", "9d")
    push_numbered(node, queue, 1)
    assert asks("--retention", "8d")
    assert not asks("--retention", "8d")
    assert not asks("--retention", "10d")
    assert not asks("--retention", "7d", "--yes")
    assert not asks("--retention", "1d", "--retention-enabled=false")
    assert asks("--retention-enabled")


def test_a_manifest_with_a_lower_limit_says_what_it_removes_and_asks(ctl, node, queue, tmp_path):
    push_numbered(node, queue, 5)
    manifest = tmp_path / "queue.yaml"
    manifest.write_text(f"kind: Queue\nname: {queue}\noptions: {{retentionMessages: 2}}\n")
    apply, amount = ("apply", "--file", str(manifest)), "retentionMessages of 2 removes 3 of 5 messages now"

    assert amount in ctl.on_terminal(*apply, "--dry-run")
    assert f"{amount}. Change its options? [y/N]" in ctl.on_terminal(*apply, typed="n\n", status=1)
    assert not options_of(node, queue)["retentionMessages"]
    assert amount in ctl(*apply).stderr
    assert options_of(node, queue)["retentionMessages"] == 2


@pytest.fixture
def table(make_broker, work):
    """A broker whose table `t` has three rows of three commits."""
    broker = make_broker(
        QUEEN_LAKE_DIR=str(work / "lake"),
        QUEEN_S3_MAX_WINDOW_MS="100",
        QUEEN_S3_DISCOVERY_INTERVAL_MS="30",
        QUEEN_S3_MAINTENANCE_INTERVAL_MS="100",
    ).start()
    for rows in (1, 2, 3):
        push(broker, "t", rows)
        wait_until(lambda: (table_status(broker).get("contents") or {}).get("rows") == rows)
    return broker


def table_status(broker) -> dict:
    return next(iter(broker.get("/api/v1/lake").json()["queues"]), {})


def test_a_tables_retention_says_what_it_removes_and_asks(table):
    ctl = Ctl(table.url(""))
    time.sleep(1.1)

    assert "removes 3 of 3 rows" in ctl.on_terminal("lake", "retention", "t", "1s", typed="n\n", status=1)
    assert table_status(table)["retentionSeconds"] == 0

    assert "removes 0 of 3 rows" in ctl("lake", "retention", "t", "365d").stderr
    assert "[y/N]" not in ctl.on_terminal("lake", "retention", "t", "400d")
    assert "[y/N]" not in ctl.on_terminal("lake", "retention", "t", "30d", "--yes")
    assert "Keep the rows of table t for 7d?" in ctl.on_terminal("lake", "retention", "t", "7d", typed="y\n")
    assert table_status(table)["retentionSeconds"] == 7 * 86_400


def test_gc_says_what_it_deletes_and_asks(table, work):
    table.terminate()
    ctl, gc = Ctl(), ("lake", "gc", "t", "--lake", str(work / "lake"), "--grace", "0")
    files = json.loads(ctl(*gc, "--json").stdout)["files"]
    assert files > 0

    assert f"Delete {files} unreferenced files" in ctl.on_terminal(*gc, "--delete", typed="n\n", status=2)
    assert f"Deleted {files} unreferenced files" in ctl.on_terminal(*gc, "--delete", typed="y\n")
    assert json.loads(ctl(*gc, "--json").stdout)["files"] == 0
