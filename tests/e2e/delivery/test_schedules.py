"""Timers with a time, an interval or a cron expression: docs/guides/timers.md."""

import datetime
import random
import zoneinfo

import pytest
from cronsim import CronSim, CronSimError

from ctl_runner import Ctl
from erasures import erase
from queue_ops import ack, b64, configure, dead_letters, pop_as, transaction
from waiting import wait_until

TIMER = "/api/v1/timers/q/job"


def schedule(**fields) -> dict:
    return {"op": "schedule", "queue": "q", "timerKey": "job", "partition": "p", "payload": b64('"run"'), **fields}


def set_timers(node, *operations: dict) -> list[dict]:
    response = node.post("/api/v1/timers", list(operations))
    assert response.status_code == 200, response.text
    return response.json()["results"]


def seconds(text: str) -> float:
    return datetime.datetime.fromisoformat(text).timestamp()


def header(message: dict, name: str) -> str | None:
    return message.get("headers", {}).get(name)


def wait_fired(node, count: int) -> list[dict]:
    def fired() -> list[dict]:
        response = node.post("/api/v1/fetch", {"entries": [{"queue": "q", "partition": "p", "offset": 0}]})
        return response.json()["entries"][0].get("records", [])

    records = wait_until(fired, lambda found: len(found) >= count)
    assert len(records) == count
    return records


def test_a_timer_at_a_time_fires_once(broker, clock):
    due = datetime.datetime.fromtimestamp(int(clock.now()) + 3_600, datetime.UTC).isoformat()
    [result] = set_timers(broker, schedule(at=due, txn="once"))
    assert seconds(result["deliverAt"]) == seconds(due)
    assert "next" not in result

    clock.advance(3_601)

    assert wait_fired(broker, 1)[0]["transactionId"] == "once"
    assert broker.get(TIMER).json()["found"] is False


def test_an_interval_does_not_drift_and_counts_what_an_outage_has_missed(broker, clock):
    [result] = set_timers(broker, schedule(everyMs=60_000))
    first, second, third = map(seconds, result["next"])
    assert (second - first, third - second) == pytest.approx((60, 60), abs=1e-5)

    clock.advance(75)
    wait_fired(broker, 1)
    broker.kill9()
    clock.advance(600)
    wait_fired(broker.start(), 2)
    clock.advance(60)
    records = wait_fired(broker, 3)

    due = [header(record, "queen-due-at") for record in records]
    assert [seconds(one) - first for one in due] == pytest.approx([0, 600, 660], abs=1e-3)
    assert [header(record, "queen-missed") for record in records] == ["0", "9", "0"]
    assert [record["transactionId"] for record in records] == [f"job@{one}" for one in due]


def test_a_dead_letter_does_not_end_a_schedule_and_a_cancel_does(broker, clock):
    configure(broker, "q", retryLimit=0)
    set_timers(broker, schedule(cron="@hourly"))
    clock.advance(3_600)
    ack(broker, wait_until(lambda: pop_as(broker, "q"))["messages"], "failed", "g")
    assert len(dead_letters(broker, "q")) == 1

    clock.advance(3_600)
    wait_fired(broker, 2)

    set_timers(broker, {"op": "cancel", "queue": "q", "timerKey": "job"})
    assert broker.get(TIMER).json()["found"] is False


def test_setting_the_same_schedule_again_keeps_its_next_time(broker, clock):
    [first] = set_timers(broker, schedule(everyMs=7_200_000, delayMs=3_600_000))
    clock.advance(1_800)
    [again] = set_timers(broker, schedule(everyMs=7_200_000, delayMs=3_600_000, payload=b64('"changed"')))
    assert again["next"] == first["next"]

    clock.advance(1_801)
    assert wait_fired(broker, 1)[0]["payload"] == "changed"


def test_a_transaction_sets_a_schedule(broker):
    assert transaction(broker, timers=[schedule(cron="0 2 * * *", timeZone="Europe/Oslo")])["success"]
    shown = broker.get(TIMER).json()
    assert (shown["cron"], shown["timeZone"]) == ("0 2 * * *", "Europe/Oslo")


@pytest.mark.parametrize(
    "start,cron,expected",
    [
        ("2031-03-29T12:00:00Z", "30 2 * * *", ["03-30T01:00", "03-31T00:30", "04-01T00:30"]),
        ("2031-10-25T12:00:00Z", "30 2 * * *", ["10-26T00:30", "10-27T01:30", "10-28T01:30"]),
        ("2031-03-30T00:20:00Z", "*/30 * * * *", ["03-30T00:30", "03-30T01:00", "03-30T01:30"]),
        ("2031-10-26T00:10:00Z", "*/30 * * * *", ["10-26T00:30", "10-26T02:00", "10-26T02:30"]),
    ],
    ids=["skipped", "repeated", "several skipped", "several repeated"],
)
def test_a_local_time_that_is_skipped_or_repeated_fires_once(make_broker, start, cron, expected):
    broker = make_broker(QUEEN_TIMERS_MAX_HORIZON_S=str(10**9)).start()
    [result] = set_timers(broker, schedule(at=start, cron=cron, timeZone="Europe/Oslo"))
    assert [one[5:16] for one in result["next"]] == expected


def random_field(rng: random.Random, low: int, high: int) -> str:
    first, last = sorted(rng.sample(range(low, high + 1), 2))
    step = rng.randint(2, 7)
    return rng.choice(["*", "*", f"{first}", f"{first},{last}", f"{first}-{last}", f"{first}-{last}/{step}"])


def random_expression(rng: random.Random) -> str:
    days = rng.choice([random_field(rng, 1, 31), "*", "L"])
    weekdays = rng.choice([random_field(rng, 0, 6), "*", "*", "MON-FRI", "5L", "2#3"])
    return f"{random_field(rng, 0, 59)} {random_field(rng, 0, 23)} {days} {random_field(rng, 1, 12)} {weekdays}"


def expected_times(expression: str, start: datetime.datetime, zone: zoneinfo.ZoneInfo) -> list[float]:
    """cronsim fires a wildcard twice in a repeated hour and not at all in a skipped one. So it gives the local times,
    and zoneinfo their instants."""

    def instant(local: datetime.datetime) -> float:
        while local.replace(tzinfo=zone).astimezone(datetime.UTC).astimezone(zone).replace(tzinfo=None) != local:
            local += datetime.timedelta(minutes=1)
        return local.replace(tzinfo=zone).timestamp()

    times: list[float] = []
    for local in CronSim(expression, start.astimezone(zone).replace(tzinfo=None) - datetime.timedelta(hours=3)):
        if instant(local) > max([start.timestamp(), *times]):
            times.append(instant(local))
        if len(times) == 3:
            break
    return times


def random_start(rng: random.Random, zone: zoneinfo.ZoneInfo) -> datetime.datetime:
    """Half of them are within a day before the zone's offset changes."""
    start = datetime.datetime(2031, 1, 1, 0, 0, 30, tzinfo=datetime.UTC) + datetime.timedelta(
        minutes=rng.randrange(5_000_000)
    )
    days = [start + datetime.timedelta(days=n) for n in range(366 * rng.randint(0, 1))]
    offset = start.astimezone(zone).utcoffset()
    changed = next((day for day in days if day.astimezone(zone).utcoffset() != offset), None)
    return changed - datetime.timedelta(days=1) if changed else start


@pytest.mark.parametrize("count", [500, pytest.param(50_000, marks=pytest.mark.full)])
def test_next_times_agree_with_cronsim(make_broker, count):
    broker, rng = make_broker(QUEEN_TIMERS_MAX_HORIZON_S=str(10**9)).start(), random.Random(count)
    zones = ["UTC", "Europe/Oslo", "America/New_York", "America/Santiago", "Australia/Lord_Howe", "Asia/Kathmandu"]
    cases = []
    while len(cases) < count:
        expression, zone = random_expression(rng), zoneinfo.ZoneInfo(rng.choice(zones))
        start = random_start(rng, zone)
        try:
            cases.append((expression, start, zone, expected_times(expression, start, zone)))
        except CronSimError:
            continue  # a day that none of its months has

    for first in range(0, count, 100):
        some = cases[first : first + 100]
        operations = [
            schedule(timerKey=str(key), cron=expression, at=start.isoformat(), timeZone=zone.key)
            for key, (expression, start, zone, _) in enumerate(some)
        ]
        for case, result in zip(some, set_timers(broker, *operations), strict=True):
            assert [seconds(one) for one in result["next"]] == case[3], case


@pytest.mark.shares_broker
@pytest.mark.parametrize(
    "fields,text",
    [
        ({"cron": "0 0 30 2 *"}, "never fires"),
        ({"cron": "61 * * * *"}, "cron"),
        ({"cron": "every night"}, "cron"),
        ({"cron": "0 2 * * *", "timeZone": "Oslo"}, "Oslo"),
        ({"cron": "0 2 * * *", "everyMs": 1_000}, "not both"),
        ({"cron": "0 2 * * *", "txn": "t"}, "takes no txn"),
        ({"everyMs": 999}, "1000"),
        ({"everyMs": 1_000, "timeZone": "UTC"}, "timeZone"),
        ({"at": "2027-01-01T00:00:00Z", "delayMs": 1, "txn": "t"}, "not both"),
        ({"at": "tomorrow", "txn": "t"}, "at"),
    ],
)
def test_a_schedule_that_cannot_work_is_refused(broker, fields, text):
    response = broker.post("/api/v1/timers", [schedule(**fields)])
    assert response.status_code == 400, response.text
    assert text in response.text, response.text
    assert broker.get(TIMER).json()["found"] is False


def test_each_occurrence_is_encrypted(make_broker, clock):
    broker = make_broker(QUEEN_ENCRYPTION_KEY="7" * 64).start()
    configure(broker, "q", encryptionEnabled=True)
    set_timers(broker, schedule(everyMs=60_000, payload=b64('"confidential"'), headers=[{"name": "h", "value": "v"}]))
    for count in (1, 2):
        clock.advance(61)
        record = wait_fired(broker, count)[-1]
        assert (record["payload"], header(record, "h"), header(record, "queen-missed")) == ("confidential", "v", "0")
    assert broker.files_with(".", "confidential") == []


def test_an_erasure_deletes_the_schedules_of_its_partition(broker):
    set_timers(broker, schedule(queue="orders", cron="@daily", partition="ada"))
    erase(broker, "ada")
    wait_until(lambda: broker.get("/api/v1/timers/orders/job").json()["found"] is False)


def test_queenctl_sets_lists_and_cancels(broker):
    ctl = Ctl(broker.url(""))
    ctl("timer", "set", "q", "night", "--cron", "0 2 * * *", "--zone", "Europe/Oslo", "--data", '{"a":1}')
    ctl("timer", "set", "q", "often", "--every", "90s")
    ctl("timer", "set", "q", "soon", "--in", "1h")
    assert "never fires" in ctl.error("timer", "set", "q", "bad", "--cron", "0 0 31 4 *")

    ctl("timer", "cancel", "q", "soon", "--yes")

    rows = ctl.json("timer", "list", "q")["rows"]
    assert [(row["timerKey"], row.get("cron"), row.get("everyMs")) for row in rows] == [
        ("night", "0 2 * * *", None),
        ("often", None, 90_000),
    ]


def test_apply_changes_a_schedule_only_if_the_file_differs(broker):
    def apply(fields: str, status: int) -> None:
        Ctl(broker.url(""))("apply", "-f", "-", stdin=f"kind: Schedule\nname: job\nqueue: q\n{fields}\n", status=status)

    for fields in ("every: 1h", "cron: 0 2 * * *", "cron: 0 2 * * *\ntimeZone: Europe/Oslo\ndata: {a: 1}"):
        apply(fields, 0)
        apply(fields, 4)
    assert broker.get(TIMER).json()["payload"] == b64('{"a":1}')
    apply("cron: 0 2 * * *\nevery: 1h", 1)
    apply("every: 1h\n---\nkind: Schedule\nname: job\nqueue: q\nevery: 2h", 1)
    apply("cron: 0 2 * * *\ntimezone: Europe/Oslo", 1)
