import pytest

from s3_proxy import Proxy


@pytest.fixture
def proxy(bucket):
    """A running proxy in front of the test's bucket, which records requests and injects faults."""
    made = Proxy(bucket.server_info["endpoint"]).start()
    yield made
    made.stop()
