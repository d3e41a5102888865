"""A record is in the table, or is shown as lost or skipped, whatever the queue's name and data
directory were before."""

import json
import re

import pytest

from backups import back_up, queenctl, restore
from compacted import PROMPT, Updates
from erasures import erase, erasure_path, wait_erasure
from kafka_support import Kafka, bootstrap_of, kafka_env
from queue_ops import push_ids
from test_erasure import continue_lake, rows, wait_rows
from test_lake_maintenance import MAINTAINED, PLAIN, findings, wait_table
from test_lake_verify import ctl
from waiting import wait_until

pytestmark = pytest.mark.xdist_group("readers")

KEYED = {"queen.partitioning": "key"}


def lake_status(broker) -> dict:
    [queue] = wait_until(lambda: broker.get("/api/v1/lake").json()["queues"])
    return queue


def verify(bucket, broker) -> dict:
    return json.loads(ctl(bucket, "verify", "orders", "--json", "--url", broker.url("")).stdout)


@pytest.mark.full
def test_the_original_returns_with_a_record_that_its_backup_never_had(make_broker, bucket, work):
    settings = bucket.settings("orders", **PLAIN)
    original, backup = make_broker(**settings).start(), make_broker("backup", **settings)
    push_ids(original, "orders", "shared")
    wait_rows(original, 1)
    restore(back_up(original, work / "archive"), backup)
    push_ids(original, "orders", "mirrored")
    wait_rows(original, 2)
    original.terminate()
    push_ids(original.start(QUEEN_S3_EMBEDDED="false"), "orders", "unmirrored", partition="new")
    original.terminate()

    push_ids(backup.start(), "orders", "stand-in")
    continue_lake(backup)
    wait_rows(backup, 3)
    backup.terminate()

    last_window = lake_status(original.start())["lastWindow"]
    continue_lake(original)
    wait_until(lambda: "lacks 1 of the log's records" in original.get("/api/v1/lake").text, explain=original.log_tail)
    assert lake_status(original)["lastWindow"] == last_window  # which a retention hold waits for

    queenctl("lake", "continue", "orders", "--accept-loss", "--yes", "--server", original.url(""))
    push_ids(original, "orders", "returned")
    status = wait_rows(original, 4)
    assert status["recordsLost"] == 1
    assert status["lossUnknown"] is False
    assert sorted(rows(original, "transaction_id")) == [("mirrored",), ("returned",), ("shared",), ("stand-in",)]

    report = verify(bucket, original)
    assert [(finding["reason"], finding["partition"]) for finding in report["findings"]] == [("missing", "new")]
    assert report["recordsLost"] == 1
    assert report["broker"]["recordsLost"] == 1
    assert findings(bucket) == []


def test_what_was_compacted_before_the_sink_began_is_shown_as_skipped(make_broker, bucket):
    broker = make_broker(**kafka_env()).start()
    kafka = Kafka(bootstrap_of(broker), broker)
    updates = Updates(kafka, kafka.topic(name="orders", config=PROMPT), 5)
    updates.send(20)
    updates.wait_compacted()
    skipped = len(updates.survivors()) - 1  # the last record stays in the log
    broker.terminate()

    broker.settings |= bucket.settings("orders", **PLAIN)
    assert wait_rows(broker.start(), 1)["recordsSkipped"] == skipped
    assert "lake_skipped" in broker.get("/api/v1/advice").text
    assert verify(bucket, broker)["broker"]["recordsSkipped"] == skipped
    gauge = rf'^queen_s3_unacknowledged_skipped_records{{queue="orders"}} {skipped}$'
    wait_until(lambda: re.search(gauge, broker.get("/metrics/prometheus").text, re.M))


class RecreatedTopic:
    """A broker with a maintained lake, on which `orders` is deleted and created again."""

    def __init__(self, make_broker, bucket):
        self.broker = make_broker(**bucket.settings("orders", **MAINTAINED), **kafka_env()).start()
        self.kafka = Kafka(bootstrap_of(self.broker), self.broker)
        self.rows = 0

    def fill(self, kind: str, *keys: str) -> None:
        if self.rows:
            assert self.broker.session.delete(self.broker.url("/api/v1/resources/queues/orders")).ok
        if kind == "native":
            self.broker.push([{"queue": "orders", "partition": "eu", "key": key, "payload": 1} for key in keys])
        else:
            topic = self.kafka.topic(config=KEYED if kind == "keyed" else {}, name="orders")
            self.kafka.produce(topic, [{"key": key, "value": "1"} for key in keys])
        self.rows += len(keys)
        wait_rows(self.broker, self.rows)

    def erased(self, name: str, query: str = "") -> str:
        response = self.broker.post(erasure_path(name) + query, {})
        assert response.ok, response.text
        return wait_erasure(self.broker, name, lambda erasure: erasure["lake"]["state"] in ("erased", "incomplete"))[
            "lake"
        ]["state"]


@pytest.mark.parametrize("earlier", ["numbered", pytest.param("native", marks=pytest.mark.full)])
def test_a_receipt_is_incomplete_while_an_earlier_queue_of_the_name_has_the_key(make_broker, bucket, earlier):
    topic = RecreatedTopic(make_broker, bucket)
    topic.fill(earlier, "cust-7")
    topic.fill("keyed", "cust-7", "cust-8")
    erase(topic.broker, "cust-8")
    assert topic.erased("cust-7") == "incomplete"
    assert wait_erasure(topic.broker, "cust-8")["lake"]["state"] == "erased"


@pytest.mark.full
def test_a_key_that_is_a_number_does_not_erase_a_partition_of_an_earlier_topic_unasked(make_broker, bucket):
    topic = RecreatedTopic(make_broker, bucket)
    topic.fill("numbered", "cust-7", "cust-8")
    topic.fill("keyed", "cust-7")
    refused = topic.broker.post(erasure_path("0"), {})
    assert refused.status_code == 409
    assert "wholePartition" in refused.text

    assert topic.erased("0", "?wholePartition=true") == "erased"
    assert topic.erased("cust-7") == "erased"
    wait_table(topic.broker, lambda queue: queue["contents"]["rows"] == 0)


@pytest.mark.full
def test_nor_does_it_if_the_sink_has_yet_to_commit_the_earlier_topic(make_broker, bucket):
    broker = make_broker(**bucket.settings("orders", **MAINTAINED), **kafka_env()).start()
    listing = {"op": "getPrefix", "ns": "queen-s3", "prefix": "mirror:"}
    wait_until(lambda: broker.post("/api/v1/system/kv", [listing]).json()["results"][0]["rows"])
    broker.terminate()

    kafka = Kafka(bootstrap_of(broker.start(QUEEN_S3_EMBEDDED="false")), broker)
    kafka.produce(kafka.topic(name="orders"), [{"key": "cust-7", "value": "1"}])
    assert broker.session.delete(broker.url("/api/v1/resources/queues/orders")).ok
    kafka.topic(config=KEYED, name="orders")
    refused = broker.post(erasure_path("0"), {})
    assert refused.status_code == 409
    assert "wholePartition" in refused.text


@pytest.mark.full
def test_erasing_a_key_of_an_earlier_keyed_topic_is_incomplete_if_the_numbered_one_has_it(make_broker, bucket):
    topic = RecreatedTopic(make_broker, bucket)
    topic.fill("keyed", "cust-7", "cust-8")
    topic.fill("numbered", "cust-7")
    assert topic.erased("cust-7", "?wholePartition=true") == "incomplete"
    assert topic.erased("cust-8", "?wholePartition=true") == "erased"
    assert rows(topic.broker, "partition") == [("0",)]
