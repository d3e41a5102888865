import pytest

from kafka_support import AGAINST_APACHE, Kafka, apache_kafka, bootstrap_of, kafka_env
from requirements import require


@pytest.fixture(scope="session")
def apache_bootstrap(tmp_path_factory):
    with apache_kafka(tmp_path_factory.mktemp("kafka")) as address:
        yield address


@pytest.fixture
def queen_kafka(make_broker):
    """For what only Queen does."""
    require(not AGAINST_APACHE, "Queen, because QUEEN_TEST_KAFKA is apache")
    broker = make_broker(**kafka_env()).start()
    yield Kafka(bootstrap_of(broker), broker)
    if broker.process.returncode is None:
        assert broker.terminate() == 0, broker.log_tail()


@pytest.fixture
def kafka(request):
    """Queen, or Apache Kafka; see kafka_support."""
    return (
        Kafka(request.getfixturevalue("apache_bootstrap")) if AGAINST_APACHE else request.getfixturevalue("queen_kafka")
    )
