"""Checks with Schemathesis that the responses to generated valid and invalid requests match /openapi.json.

QUEEN_SCHEMATHESIS_EXAMPLES sets the number of requests per operation."""

import os
import pathlib
import shutil
import tempfile

import pytest
import requests

from harness import Broker

# The tests share a broker and run in order. Schemathesis is imported inside functions, so that only
# their worker loads it.
pytestmark = pytest.mark.xdist_group("openapi")

EXAMPLES = int(os.environ.get("QUEEN_SCHEMATHESIS_EXAMPLES", "25"))


@pytest.fixture(scope="module")
def server():
    directory = pathlib.Path(tempfile.mkdtemp(prefix="queen-openapi-"))
    broker = Broker(directory / "data").start()
    yield broker
    broker.close()
    shutil.rmtree(directory, ignore_errors=True)


@pytest.fixture(scope="module")
def api_schema(server):
    import schemathesis

    return schemathesis.openapi.from_url(server.url("/openapi.json"))


def shorten_long_polls(case):
    """Shortens long polls, which could otherwise wait for a minute."""
    if case.path.startswith(("/api/v1/pop", "/api/v1/ephemeral/pop")) and case.query:
        case.query["timeout"] = "1000" if case.query.get("wait") in (None, False, "false") else "40"
    if case.path == "/api/v1/fetch" and isinstance(case.body, dict) and isinstance(case.body.get("maxWaitMs"), int):
        case.body["maxWaitMs"] = min(case.body["maxWaitMs"], 20)


def avoid_pauses_and_quotas(case):
    """Avoids pausing a feature or exhausting a quota, which would mask the responses of other routes."""
    if case.path.startswith("/api/v1/system/") and isinstance(case.body, dict):
        for name in ("kv", "timersSchedule", "timersFire", "enabled"):
            if case.body.get(name) is False:
                case.body[name] = True
    if case.path.endswith(("/quota", "/quotas")) and isinstance(case.body, dict):
        for name in case.body:
            if name.lower().startswith("max") and isinstance(case.body[name], int) and case.body[name] > 0:
                case.body[name] = 1 << 40


def check(operation):
    """Sends generated requests for one operation and raises on the first nonconforming response."""
    import hypothesis
    from schemathesis.checks import not_a_server_error
    from schemathesis.specs.openapi.checks import (
        content_type_conformance,
        response_schema_conformance,
        status_code_conformance,
    )

    @hypothesis.settings(
        max_examples=EXAMPLES,
        deadline=None,
        derandomize=True,
        database=None,
        suppress_health_check=list(hypothesis.HealthCheck),
    )
    @hypothesis.given(case=operation.as_strategy())
    def run(case):
        shorten_long_polls(case)
        avoid_pauses_and_quotas(case)
        case.call_and_validate(
            checks=[not_a_server_error, status_code_conformance, content_type_conformance, response_schema_conformance]
        )

    run()


@pytest.mark.full
def test_every_response_matches_the_document(api_schema):
    wrong, operations = {}, 0
    for result in api_schema.get_all_operations():
        operation = result.ok()
        operations += 1
        try:
            check(operation)
        except BaseExceptionGroup as found:  # continue with the other operations
            wrong[operation.label] = "\n".join(str(failure) for failure in found.exceptions)
        except Exception as error:
            wrong[operation.label] = f"{type(error).__name__}: {error}"
    assert not wrong, "\n\n".join(f"{label}\n{text}" for label, text in wrong.items())
    assert operations == sum(len(methods) for methods in api_schema.raw_schema["paths"].values())


def test_the_document_is_served_and_is_openapi(server):
    response = requests.get(server.url("/openapi.json"), timeout=60)
    assert response.status_code == 200
    assert response.headers["Content-Type"] == "application/json"
    document = response.json()
    assert document["openapi"] == "3.1.0"
    assert document["info"]["title"] == "Queen"
    assert document["paths"]["/api/v1/push"]["post"]["x-queen-access"] == "write-only"


def test_the_main_operations_have_examples_and_every_example_matches_its_schema(server):
    import jsonschema

    document = requests.get(server.url("/openapi.json"), timeout=10).json()
    with_example = set()
    for operation in (operation for methods in document["paths"].values() for operation in methods.values()):
        assert operation["description"], operation["operationId"]
        assert operation["description"] != operation["summary"], operation["operationId"]
        for part in (operation.get("requestBody", {}), *operation["responses"].values()):
            media = part.get("content", {}).get("application/json", {})
            if "example" in media:
                jsonschema.validate(media["example"], {**media["schema"], "components": document["components"]})
                with_example.add(operation["operationId"])
    assert with_example >= {"push", "popQueue", "ack", "transaction", "configure", "fetch"}


def test_the_broker_still_serves_after_the_generated_requests(server):
    """Runs last in this file."""
    response = requests.post(server.url("/api/v1/push"), json={"items": [{"queue": "after", "payload": 1}]}, timeout=60)
    assert response.status_code == 201
    assert response.json()[0]["status"] == "queued"
    assert requests.get(server.url("/health"), timeout=60).status_code == 200
