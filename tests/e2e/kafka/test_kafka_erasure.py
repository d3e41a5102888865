"""Erasure in Kafka topics."""

import json

import pytest

from backups import queenctl
from erasures import erase, erasure_path, files_of, marker_of, wait_erasure
from test_kafka_transactions import begin


def test_a_numbered_topic_refuses_a_key_and_erases_a_whole_partition_only_on_request(queen_kafka):
    broker = queen_kafka.queen
    queen_kafka.produce(
        queen_kafka.topic(4, name="orders"), [{"key": key, "value": "1", "partition": 3} for key in ("cust-7", "3")]
    )
    for key in ("cust-7", "3"):
        refused = broker.post(erasure_path(key), {})
        assert refused.status_code == 409
        assert "keyed topic" in refused.text
        assert broker.get(erasure_path(key)).status_code == 404
    command = ("partition", "erase", "orders", "3", "--yes", "--server", broker.url(""))
    assert "--whole-partition" in queenctl(*command, status=1)[1]
    assert len(broker.fetch_all("orders", "3")) == 2

    receipt = json.loads(queenctl(*command, "--whole-partition")[0])
    assert receipt["removed"]["messages"] == 2
    assert receipt["notes"] == []


def test_a_receipt_that_removed_nothing_says_so_first(queen_kafka):
    broker = queen_kafka.queen
    queen_kafka.produce(
        queen_kafka.topic(name="orders", config={"queen.partitioning": "key"}), [{"key": "cust-7", "value": "1"}]
    )
    assert "Nothing was removed" in str(next(iter(erase(broker, "cust7").values())))
    assert queenctl("partition", "erasure", "orders", "cust7", "-o", "table", "--server", broker.url(""))[0].startswith(
        b"Nothing was removed"
    )
    assert erase(broker, "cust-7")["notes"] == []


@pytest.mark.parametrize("end", ["commit_transaction", "abort_transaction"])
def test_an_erasure_takes_the_records_of_its_key_out_of_an_open_transaction(queen_kafka, end):
    broker, topic = queen_kafka.queen, queen_kafka.topic(name="orders", config={"queen.partitioning": "key"})
    producer = begin(queen_kafka, topic)
    for key in ("cust-7", "cust-8", "cust-7"):
        producer.produce(topic, json.dumps(marker_of(key)), key)
    producer.flush()
    assert files_of(broker, "cust-7")
    erase(broker, "cust-7")
    receipt = wait_erasure(broker, "cust-7")
    assert files_of(broker, "cust-7") == []
    assert receipt["notes"] == ["Records removed from open Kafka transactions, which may commit the rest: 2."]

    getattr(producer, end)(60)
    popped = broker.pop("orders", batch=10, partitions=10) or {"messages": []}
    assert [message["data"] for message in popped["messages"]] == [marker_of("cust-8")] * (end == "commit_transaction")
    assert files_of(broker, "cust-7") == []
