"""A proxy in front and the broker must not read different occurrences of a header that decides access."""

import http.client
import uuid

import pytest


@pytest.mark.shares_broker
@pytest.mark.parametrize(
    "name",
    [
        "x-queen-tenant",
        "X-Queen-Act-Cluster",
        "X-Queen-CP-Token",
        "Origin",
        "Referer",
        "Sec-Fetch-Site",
        "Sec-Fetch-Mode",
        "Sec-Fetch-Dest",
    ],
)
def test_a_repeated_header_gets_400(broker, name):
    connection = http.client.HTTPConnection("127.0.0.1", broker.port, timeout=60)
    connection.putrequest("GET", "/api/v1/resources/queues")
    for spelling in (name.upper(), name):
        connection.putheader(spelling, str(uuid.uuid4()))
    connection.endheaders()
    response = connection.getresponse()
    assert response.status == 400
    assert response.read().decode() == f"more than one {name} header\n"
    connection.close()
