"""Kafka topics and groups in the dashboard."""

import pytest
from playwright.sync_api import expect

from kafka_support import Kafka, bootstrap_of, kafka_env, poll


@pytest.mark.full
@pytest.mark.xdist_group("dashboard")
def test_a_topic_leads_to_its_kafka_group_and_its_members(visit, make_broker):
    broker = make_broker(**kafka_env()).start()
    kafka = Kafka(bootstrap_of(broker), broker)
    kafka.produce(kafka.topic(3, name="clicks"), [{"value": "1"}] * 5)
    with kafka.consumer({"group.id": "reports", "client.id": "worker-1"}) as consumer:
        consumer.subscribe(["clicks"])
        consumer.commit(poll(consumer, 1)[0], asynchronous=False)
        tab = visit(broker.url("/")).open("queues", queue="clicks")
        expect(tab.main).to_contain_text("Kafka topic with 3 partitions")
        tab.row("Kafka consumer group").get_by_role("link", name="reports").click()
        expect(tab.card("Active consumers")).to_contain_text("worker-1")
        expect(tab.button("Pause")).to_have_count(0)
        assert tab.accessibility_findings() == tab.cut_off_on_a_phone() == []
