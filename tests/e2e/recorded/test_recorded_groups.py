"""Consumer groups: lists, positions, seeks, subscriptions and deletions."""

import pytest

from recording import MALFORMED, variants

GROUPS = "/api/v1/consumer-groups"
BAD_NAMES = ("", "%FF", "n" * 450)


@pytest.fixture
def api(api):
    api.mask = "maxTimeLag|timeLagSeconds|time_lag_seconds"
    for queue in ("q", 'é"'):
        api.broker.push([{"queue": queue, "partition": "p", "payload": n} for n in range(3)])
        api.broker.ack_all(api.broker.pop(queue, consumerGroup="g", subscriptionMode="all", batch=1), "g")
    api.broker.pop("q", consumerGroup="g", batch=1)
    api.broker.pop("q", autoAck="true")
    api.broker.pop("q", consumerGroup="new", conflation="true")
    api.broker.pop("q", consumerGroup="timed", subscriptionFrom="2001-02-03T04:05:06.789Z", autoAck="true")
    return api


def test_reads(api):
    api.get(GROUPS + "?extra=1")
    for group in ("g", "new", "__QUEUE_MODE__", "none", *BAD_NAMES):
        api.get(f"{GROUPS}/{group}")
    api.get_each(
        GROUPS + "/lagging",
        "",
        "minLagSeconds=-1",
        f"minLagSeconds={2**63 - 1}",
        "minLagSeconds=x",
        "minLagSeconds=",
        "minlagseconds=1",
    )
    entry = {"queue": "q", "partition": "p"}
    entries = variants(
        entry, queue=[..., "", 1, "none"], partition=[..., None, "", 1, "none"], extra=[1], Partition=["p"]
    )
    api.post_each(
        GROUPS + "/positions",
        *MALFORMED,
        *variants(
            {"consumerGroup": "g"},
            consumerGroup=[..., None, "", 1, "none"],
            extra=[1],
            consumer_group=["g"],
            entries=[None, [], {}, [1], [entry] * 2, [entry] * 1026, [entry] * 65_537, *([one] for one in entries)],
        ),
    )


def test_changes(api):
    times = [None, 0, "x", " 2001-02-03T04:05:06.7891+01:00 ", "2099-01-01"]
    api.post_each(
        GROUPS + "/g/queues/q/seek",
        *MALFORMED,
        {},
        {"position": "latest", "toEnd": False},
        {"toEnd": True, "timestamp": "x"},
        *variants({}, toEnd=[True, False, 1], timestamp=times, position=["earliest", "latest", "x", 1], to_end=[True]),
        {"toEnd": True, "extra": 1},
    )
    for path in (
        "g/queues/q/partitions/p",
        "g/queues/q/partitions/none",
        "g/queues/none",
        "other/queues/q",
        *(f"{name}/queues/q" for name in BAD_NAMES),
        *(f"g/queues/q/partitions/{name}" for name in BAD_NAMES),
    ):
        api.post(f"{GROUPS}/{path}/seek", {"position": "earliest"})
    api.post_each(
        GROUPS + "/g/subscription",
        *MALFORMED,
        *variants({}, subscriptionTimestamp=[..., *times], subscription_timestamp=["x"]),
    )
    for group in ("none", *BAD_NAMES):
        api.post(f"{GROUPS}/{group}/subscription", {"subscriptionTimestamp": "2001-01-01T00:00:00Z"})
    for path in (
        "g?deleteMetadata=x",
        "g?deletemetadata=false",
        "g/queues/q?deleteMetadata=false",
        "g/queues/none",
        "g/queues/",
        "g",
        "g",
        *BAD_NAMES,
    ):
        api.delete(f"{GROUPS}/{path}")
