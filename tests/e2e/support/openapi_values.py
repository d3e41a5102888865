"""Reads /openapi.json for the tests that generate their requests from it."""

import uuid

EXCLUSIVE_FIELDS = {"key", "offset", "namespace"}  # where they are optional, they rule out other fields


def operations_of(document: dict) -> list[tuple[str, str, dict]]:
    return [
        (method.upper(), path, operation)
        for path, methods in document["paths"].items()
        for method, operation in methods.items()
    ]


class Schemas:
    """`known` has values by the name of their field."""

    def __init__(self, document: dict, known: dict):
        self.schemas, self.known = document["components"]["schemas"], known

    def alternatives(self, schema: dict) -> list[dict]:
        if "$ref" in schema:
            return self.alternatives(self.schemas[schema["$ref"].rpartition("/")[2]])
        if choices := schema.get("anyOf") or schema.get("oneOf"):
            return [one for choice in choices for one in self.alternatives(choice)]
        types = schema.get("type", "any")
        return [{**schema, "type": one} for one in ([types] if isinstance(types, str) else types) if one != "null"]

    def plain(self, schema: dict, name: str = ""):
        """A small valid value. An object has its required fields, and those that name stored data, or
        else its first array."""
        schema = self.alternatives(schema)[0]
        if "const" in schema or "enum" in schema:
            return schema.get("const") or schema["enum"][0]
        if name in self.known:
            return self.known[name]

        if schema["type"] == "object":
            fields = schema.get("properties", {})
            chosen = [
                field
                for field in fields
                if field in schema.get("required", []) or field in self.known.keys() - EXCLUSIVE_FIELDS
            ]
            chosen = chosen or [field for field in fields if fields[field].get("type") == "array"][:1]
            return {field: self.plain(fields[field], field) for field in chosen}
        if schema["type"] == "array":
            return [self.plain(schema.get("items", {}))]

        text = {"uuid": str(uuid.UUID(int=1)), "date-time": "2020-01-01T00:00:00Z"}.get(schema.get("format"), "k")
        return {"integer": max(schema.get("minimum", 1), 1), "number": 1, "boolean": True}.get(schema["type"], text)
