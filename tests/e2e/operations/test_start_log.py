"""What a node logs when it starts."""

import re

from harness import new_session
from kafka_support import Kafka, kafka_env
from waiting import wait_until


def logged(broker, pattern: str) -> str:
    """The addresses are logged just after the node has become healthy."""
    return wait_until(lambda: re.search(pattern, broker.log()), explain=broker.log_tail)[1]


def changed_settings(broker) -> dict[str, str]:
    return dict(re.findall(r"(\w+)=(<[^>]*>|\S*)", logged(broker, r" boot: settings changed=(.*)")))


def test_a_start_with_kafka_and_a_lake_logs_about_ten_lines(make_broker, work):
    broker = make_broker(**kafka_env(), QUEEN_LAKE_DIR=str(work / "lake")).start()
    logged(broker, "(duckdb -cmd)")
    logged(broker, "(erasures_repeated)")

    assert len(broker.log().splitlines()) <= 11, broker.log()
    assert len(broker.log()) < 2500
    for event in ("boot: queen version=", "rsm: recovered applied=", "queen-s3: queen-s3 "):
        assert event in broker.log()


def test_only_the_settings_that_differ_from_their_defaults_are_logged(make_broker):
    broker = make_broker(QUEEN_KV_READ_RATE="7", QUEEN_KV_WRITE_RATE="100").start()

    changed = changed_settings(broker)
    assert changed["QUEEN_KV_READ_RATE"] == "7"
    assert "QUEEN_KV_WRITE_RATE" not in changed
    assert changed.keys() <= broker.environment({}).keys()


def test_a_secret_is_logged_by_its_length_and_an_emptied_text_as_a_change(make_broker):
    secret = "0123456789abcdef" * 2
    broker = make_broker(JWT_ENABLED="true", JWT_SECRET=secret, JWT_SKIP_PATHS="").spawn()

    changed = changed_settings(broker)
    assert changed["JWT_SECRET"] == "<set:32 chars>"
    assert changed["JWT_SKIP_PATHS"] == ""
    assert secret not in broker.log()


def test_an_access_key_is_logged_by_its_length(make_broker):
    bucket = {"QUEEN_LAKE_DIR": "s3://lake", "QUEEN_S3_ENDPOINT": "http://127.0.0.1:1"}
    broker = make_broker(**bucket, QUEEN_S3_ACCESS_KEY="K" * 20, QUEEN_S3_SECRET_KEY="secret").spawn()

    assert changed_settings(broker)["QUEEN_S3_ACCESS_KEY"] == "<set:20 chars>"


def test_the_logged_addresses_have_the_ports_that_the_system_chose(make_broker):
    broker = make_broker(QUEEN_KAFKA_EMBEDDED="true", QUEEN_KAFKA_PORT="0").spawn(PORT="0")

    with new_session() as session:
        page = session.get(logged(broker, r" boot: dashboard url=(\S+)"), headers={"Accept": "text/html"})
    assert page.status_code == 200
    assert page.headers["Content-Type"].startswith("text/html")
    assert Kafka(logged(broker, r" boot: kafka bootstrap=(\S+)")).produce("clicks", [{"value": b"1"}]) == [0]
