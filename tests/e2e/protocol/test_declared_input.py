"""Misspells every name and exceeds every range that /openapi.json declares, so a new route is covered at once."""

import dataclasses
import gzip
import os
import pathlib
import re
import uuid
from collections.abc import Callable, Iterator

import pytest
import requests

from openapi_values import Schemas, operations_of

OPTIONS_PAGE = pathlib.Path(__file__).parents[3] / "docs/reference/queue-options.md"

# Values that the handlers need before they reach the part under test.
VALID = {
    "columns": [],
    "delayMs": 1,
    "txn": "t",
    "ns": "n",
    "payload": "MTEx",
    "partitionId": "1",
    "partition_id": "1",
    "query_id": str(uuid.UUID(int=1)),
}

# Any value of these has a meaning, or a setting or the stored data limits it.
WITHOUT_RANGE = {"delta", "min", "max", "delayMs", "ripe_at_or_before", "before", "partition"}
# The routes take back what they return, and do not read these fields.
RETURNED_ONLY = {"depth", "misfits", "unplacedRows"}
UNITS_BY_ENDING = {"seconds": "seconds", "ms": "milliseconds", "timeout": "milliseconds", "bytes": "bytes"}


def words_of(name: str) -> list[str]:
    return re.sub(r"(?=[A-Z])", "_", name).lower().split("_")


def with_typo(name: str) -> str:
    return name[:2] + name[3:] if len(name.replace("_", "")) >= 5 else name


SPELLINGS = {
    "upper": str.upper,
    "snake": lambda name: "_".join(words_of(name)),
    "camel": lambda name: re.sub(r"_(.)", lambda match: match[1].upper(), name),
    "kebab": lambda name: "-".join(words_of(name)),
    "typo": with_typo,
}


@dataclasses.dataclass
class Input:
    """A parameter or field. `send(name, value)` sends a request that has this in its place."""

    label: str
    name: str
    schema: dict
    send: Callable[[str, object], requests.Response]


class Declarations(Schemas):
    def __init__(self, broker):
        self.broker, self.document = broker, broker.get("/openapi.json").json()
        super().__init__(self.document, VALID)

    def inputs(self) -> Iterator[Input]:
        for method, path, operation in operations_of(self.document):
            yield from self.inputs_of(method, self.broker.url(re.sub(r"{\w+}", "1", path)), operation)

    def inputs_of(self, method: str, url: str, operation: dict) -> Iterator[Input]:
        label = operation["operationId"]
        parameters = [one for one in operation["parameters"] if one["in"] == "query"]
        query = {one["name"]: self.plain(one["schema"]) for one in parameters if one["required"]}
        schema = operation.get("requestBody", {}).get("content", {}).get("application/json", {}).get("schema")

        def send(params: dict, body) -> requests.Response:
            return self.broker.session.request(method, url, params=params, json=body, timeout=60)

        def send_parameter(name: str, value) -> requests.Response:
            return send({**query, name: value}, schema and self.plain(schema))

        for one in parameters:
            yield Input(f"{label}?{one['name']}", one["name"], one["schema"], send_parameter)
        # The catalog discards scan reports and refuses writes, without reading either.
        if schema and "/iceberg/" not in url:
            yield from self.fields_of(schema, label, lambda body: send(query, body))

    def fields_of(self, schema: dict, label: str, send: Callable[[object], requests.Response]) -> Iterator[Input]:
        for form in self.alternatives(schema):
            if form["type"] == "array":
                yield from self.fields_of(form.get("items", {}), label, lambda value: send([value]))
            if form["type"] != "object":
                continue

            def send_field(name: str, value, form=form) -> requests.Response:
                return send({**self.plain(form), name: value})

            for name, field in form.get("properties", {}).items():
                yield Input(f"{label}.{name}", name, field, send_field)
                yield from self.fields_of(field, f"{label}.{name}", lambda value, name=name: send_field(name, value))

    def numbers(self) -> Iterator[tuple[Input, dict]]:
        for one in self.inputs():
            for form in self.alternatives(one.schema):
                if form["type"] in ("integer", "number") and one.name not in RETURNED_ONLY:
                    yield one, form


def unless_refused(response: requests.Response, text: str) -> str | None:
    has_failed = response.status_code == 400 or '"success":false,"reason":"bad_request"' in response.text
    is_refused = has_failed and (text in response.text or response.request.method == "HEAD")
    return None if is_refused else f"{response.status_code} {response.text[:150]}"


def assert_no_faults(faults: dict) -> None:
    assert len(faults) > 10
    lines = [f"{label}: {fault}" for label, fault in faults.items() if fault]
    assert not lines, "\n".join(lines)


@pytest.mark.parametrize("spelling", SPELLINGS)
def test_another_spelling_is_refused_with_the_right_one(broker, spelling):
    declared = Declarations(broker)
    faults = {}
    for one in declared.inputs():
        sent = SPELLINGS[spelling](one.name)
        if sent != one.name and f"Also accepted as `{sent}`" not in one.schema.get("description", ""):
            response = one.send(sent, declared.plain(one.schema, one.name))
            # The error about a header lists all three of its fields.
            is_of_header = re.search(r"\.header\w+\.", one.label)
            faults[one.label] = unless_refused(response, one.name if is_of_header else f"use {one.name}")

    assert_no_faults(faults)


def test_a_number_beyond_its_range_is_refused_by_name(broker):
    faults = {}
    for one, form in Declarations(broker).numbers():
        for limit, step in (("minimum", -1), ("maximum", 1)):
            if limit in form:
                response = one.send(one.name, form[limit] + step)
                faults[one.label, limit] = unless_refused(response, one.name)

    assert_no_faults(faults)


def test_a_compressed_body_is_refused_with_its_cause(broker):
    faults = {}
    for method, path, operation in operations_of(broker.get("/openapi.json").json()):
        if "requestBody" in operation and not path.startswith("/iceberg/"):
            url = broker.url(re.sub(r"{\w+}", "1", path))
            response = broker.session.request(method, url, data=gzip.compress(b"{}"), timeout=60)
            faults[operation["operationId"]] = unless_refused(response, "gzip")

    assert_no_faults(faults)


def test_every_number_has_a_range(broker):
    unbounded = [
        one.label
        for one, form in Declarations(broker).numbers()
        if not {"minimum", "x-clamp"} & form.keys() and one.name not in WITHOUT_RANGE
    ]
    assert not unbounded, unbounded


def test_every_time_and_size_has_the_unit_of_its_name(broker):
    wrong = [
        one.label
        for one, _ in Declarations(broker).numbers()
        if (unit := UNITS_BY_ENDING.get(words_of(one.name)[-1])) and one.schema.get("x-unit") != unit
    ]
    assert not wrong, wrong


def test_the_reference_has_the_declared_ranges_of_the_queue_options(broker):
    """QUEEN_RECORD=1 writes the table."""
    options_by_range: dict[str, list[str]] = {}
    for one, form in Declarations(broker).numbers():
        if re.fullmatch(r"configure\.options\.\w+", one.label):
            limits = f"{form['minimum']:,} to {form['maximum']:,}" if "maximum" in form else f"from {form['minimum']:,}"
            options_by_range.setdefault(f"{limits} {one.schema.get('x-unit', '')}".strip(), []).append(f"`{one.name}`")
    heading = "| Range | Options |\n|---|---|\n"
    table = heading + "".join(f"| {limits} | {', '.join(names)} |\n" for limits, names in options_by_range.items())

    if os.environ.get("QUEEN_RECORD"):
        OPTIONS_PAGE.write_text(OPTIONS_PAGE.read_text().partition(heading)[0] + table)
    assert OPTIONS_PAGE.read_text().endswith(table)
