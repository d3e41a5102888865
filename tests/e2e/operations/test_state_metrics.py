"""The Prometheus series of consumer groups, timers, streams and ephemeral queues."""

import pytest

import test_streams as streams
import test_timers as timers
from queue_ops import configure, push_numbered
from test_metrics import OTHER, items, samples
from test_timers_operator import switch
from waiting import wait_until

LAG, AGE = "queen_consumer_group_lag_messages", "queen_consumer_group_lag_seconds"
SAMPLE_EVERY_SECOND = {"METRICS_FLUSH_MS": "1000"}


@pytest.fixture
def broker(make_broker):
    return make_broker(
        **SAMPLE_EVERY_SECOND,
        QUEEN_TENANCY_HEADER="true",
        QUEEN_KV_TRUSTED_PROXY="true",
        QUEEN_KV_REQUIRE_GRANT="false",
        QUEEN_EPHEMERAL_REQUIRE_GRANT="false",
    ).start()


def family(broker, name: str) -> dict[str, float]:
    """The values of one metric by the text between its braces."""
    return {
        series[len(name) + 1 : -1]: value for series, value in samples(broker).items() if series.split("{")[0] == name
    }


def wait_family(broker, name: str, expected: dict[str, float]) -> None:
    wait_until(lambda: family(broker, name), lambda values: values == expected, interval=0.1)


def subscribe(broker, queue: str, group: str) -> dict:
    """Leases the first message."""
    return broker.pop(queue, consumerGroup=group, subscriptionMode="all", batch=1)


def test_lag_counts_what_each_group_has_not_acknowledged(broker):
    broker.push(items("orders", 4, "a") + items("orders", 2, "b"))
    broker.ack_all(broker.pop("orders", "a", consumerGroup="pinned", subscriptionMode="all", batch=3), "pinned")
    subscribe(broker, "orders", "leasing")
    assert broker.pop("orders", consumerGroup="late", subscriptionMode="new") is None
    broker.push(items("orders", 1, "b", start=2))
    while popped := broker.pop("orders", batch=10):
        broker.ack_all(popped)
    expected = {"pinned": 1, "leasing": 7, "late": 1, "__QUEUE_MODE__": 0}
    wait_family(broker, LAG, {f'queue="orders",group="{group}"': lag for group, lag in expected.items()})
    wait_family(broker, "queen_queue_retained_messages", {'queue="orders"': 7})
    sampled = samples(broker)
    assert sampled["queen_queues"] == 1
    assert sampled["queen_partitions"] == 2

    ages = family(broker, AGE)
    late = 'queue="orders",group="late"'
    assert ages['queue="orders",group="leasing"'] > ages[late] > ages['queue="orders",group="__QUEUE_MODE__"'] == 0
    wait_until(lambda: family(broker, AGE)[late] > ages[late], interval=0.1)  # although nobody polls


def test_series_of_deleted_groups_and_queues_disappear(broker):
    broker.push(items("orders", 2) + items("bills", 3))
    for queue, group in (("orders", "g"), ("orders", "h"), ("bills", "g")):
        subscribe(broker, queue, group)
    wait_until(lambda: len(family(broker, LAG)) == 3, interval=0.1)
    for path in ("/api/v1/consumer-groups/h", "/api/v1/resources/queues/bills"):
        assert broker.session.delete(broker.url(path), timeout=60).ok
    wait_family(broker, LAG, {'queue="orders",group="g"': 2})
    wait_until(lambda: not any('"bills"' in series for series in samples(broker)), interval=0.1)


def test_labels_are_escaped_and_name_the_tenant(broker):
    broker.session.headers["x-queen-tenant"] = OTHER
    broker.push(items('a"b', 2))
    subscribe(broker, 'a"b', "c\\d\n")
    wait_family(broker, LAG, {rf'tenant="{OTHER}",queue="a\"b",group="c\\d\n"': 2})


def test_series_beyond_the_limit_are_combined(make_broker):
    broker = make_broker(**SAMPLE_EVERY_SECOND, QUEEN_METRICS_SERIES_MAX="2").start()
    for count in range(1, 6):
        broker.push(items(f"q{count}", count))
        subscribe(broker, f"q{count}", "g")
        assert broker.post("/api/v1/ephemeral/push", {"queue": f"q{count}", "messages": [{"payload": 1}] * count}).ok
    wait_family(broker, LAG, {'queue="q5",group="g"': 5, 'queue="q4",group="g"': 4, 'overflow="true"': 6})
    assert family(broker, "queen_ephemeral_queue_messages") == {'queue="q5"': 5, 'queue="q4"': 4, 'overflow="true"': 6}
    assert samples(broker)["queen_ephemeral_queues"] == 5


def test_timers_are_pending_then_late_then_fired(broker):
    switch(broker, timersFire=False)
    timers.call(
        broker, timers.schedule_op("far"), timers.schedule_op("now", 0), timers.schedule_op("now", 0, queue="other")
    )
    wait_family(broker, "queen_timers_pending", {'queue="due"': 2, 'queue="other"': 1})
    wait_until(
        lambda: samples(broker),
        lambda now: now["queen_timers_due"] == 2 and now["queen_timers_oldest_late_seconds"] > 0,
    )
    switch(broker, timersFire=True)
    wait_family(broker, "queen_timers_fired_total", {"": 2})
    wait_family(broker, "queen_timers_pending", {'queue="due"': 1})
    wait_until(
        lambda: samples(broker), lambda now: now["queen_timers_due"] == now["queen_timers_oldest_late_seconds"] == 0
    )


def test_streams_report_their_state_and_cycles(broker):
    query = streams.query_of(broker)
    push_numbered(broker, "in", 2)
    partition, lease, _ = streams.take(broker)
    streams.committed(
        broker,
        query,
        partition,
        state_ops=[streams.upsert("a", "x" * 1000), streams.upsert("b", 1)],
        ack=streams.ack_leg(lease, 2),
    )
    streams.assert_rejected(broker, query, partition, "bad_lease", ack=streams.ack_leg(lease, 2))
    assert family(broker, "queen_stream_cycles_total") == {'result="committed"': 1, 'result="rejected"': 1}
    wait_family(broker, "queen_stream_state_rows", {'query="sales"': 2})
    assert 1000 < family(broker, "queen_stream_state_bytes")['query="sales"'] < 1200


def test_ephemeral_queues_report_their_size_and_drops(broker):
    assert broker.post(
        "/api/v1/ephemeral/configure", {"queue": "e", "options": {"maxLength": 2, "policy": "dropOldest"}}
    ).ok
    for _ in range(3):
        assert broker.post("/api/v1/ephemeral/push", {"queue": "e", "messages": [{"payload": 12345}]}).ok
    assert family(broker, "queen_ephemeral_queue_bytes") == {'queue="e"': 10}
    assert family(broker, "queen_ephemeral_dropped_total") == {
        'cause="bounds"': 1,
        'cause="ttl"': 0,
        'cause="retry"': 0,
    }
    assert broker.post("/api/v1/ephemeral/reset", {"queue": "e"}).ok
    assert family(broker, "queen_ephemeral_queue_bytes") == {}


def test_sync_time_includes_a_slow_disk(make_broker):
    broker = make_broker(QUEEN_TEST_FSYNC_DELAY_MS="20").start()
    before = samples(broker)
    broker.push(items("orders", 1))
    after = samples(broker)
    assert after["queen_log_syncs_total"] > before["queen_log_syncs_total"]
    assert after["queen_log_sync_seconds_total"] - before["queen_log_sync_seconds_total"] >= 0.0199


def test_each_stage_of_the_write_path_reports_cpu_time(broker):
    def after_a_push():
        broker.push([{"queue": "orders", "payload": 1}])
        return {stage for stage, seconds in family(broker, "queen_stage_cpu_seconds_total").items() if seconds > 0}

    wait_until(after_a_push, lambda stages: stages == {'stage="apply"', 'stage="writer"', 'stage="syncer"'}, interval=0)


def test_a_large_idle_queue_is_counted_again_after_a_write(broker):
    broker.push([{"queue": "orders", "partition": f"p{number}", "payload": 1} for number in range(300)])
    wait_family(broker, "queen_queue_retained_messages", {'queue="orders"': 300})
    subscribe(broker, "orders", "billing")
    wait_family(broker, LAG, {'queue="orders",group="billing"': 300})


def test_limits_holds_and_a_full_queue_have_series(broker):
    options = {"maxConcurrency": 1, "onExhausted": "hold", "retryLimit": 0, "maxSize": 6}
    configure(broker, "q", **options)
    broker.push(items("q", 1, "a"))
    broker.ack_all(subscribe(broker, "q", "g"), "g", "failed")
    broker.push(items("q", 2, "b", start=1))
    assert subscribe(broker, "q", "g")
    broker.push(items("q", 3, "c", start=3))
    assert broker.post("/api/v1/push", {"items": items("q", 1, "d", start=6)}).status_code == 429
    timers.call(broker, timers.schedule_op("now", 0, "q"))
    group = 'queue="q",group="g"'
    wait_family(broker, "queen_timers_waiting", {'queue="q"': 1})
    wait_family(
        broker, "queen_consumer_group_limited_messages", {f'{group},limit="hold"': 1, f'{group},limit="concurrency"': 3}
    )
    now = samples(broker)
    assert now[f"queen_consumer_group_held_partitions{{{group}}}"] == now["queen_queue_full_total"] == 1
    assert now['queen_queue_backlog_messages{queue="q"}'] == now['queen_queue_backlog_limit_messages{queue="q"}'] == 6
    assert now["queen_timers_due"] == now["queen_timers_oldest_late_seconds"] == 0


def test_a_replay_into_a_full_queue_is_refused_and_counted(broker):
    configure(broker, "q", maxSize=1)
    broker.push(items("q", 1, "a"))
    broker.ack_all(subscribe(broker, "q", "g"), "g", "dlq")
    broker.push(items("q", 1, "a", start=1))
    [dead_letter] = broker.get("/api/v1/dlq?queue=q").json()["messages"]
    assert broker.post(f"/api/v1/dlq/{dead_letter['id']}/replay", "").status_code == 429
    assert samples(broker)["queen_queue_full_total"] == 1
