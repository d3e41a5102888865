"""Makes requests from /openapi.json in which each name or id of stored data is a placeholder.

A request is a tree of dicts and lists: {"parameters": ..., "body": ...}, or with "binary" instead of "body"."""

import dataclasses
import json
import urllib.parse
from collections.abc import Iterator

from queen.http.push_binary import PushBatch

from openapi_values import Schemas
from test_binary_formats import FORMS

# What a field may name, by its name in lower case without `_` and a plural's `s`. Each kind is tried.
KINDS = {
    "queue": "queue",
    "sourcequeue": "queue",
    "sinkqueue": "queue",
    "table": "queue",
    "search": "queue",
    "partition": "partition",
    "partitionid": "partitionId partitionUuid",
    "group": "group",
    "consumergroup": "group unused",
    "leaseid": "lease",
    "requiredlease": "lease",
    "transactionid": "leased dead unused",
    "id": "letter redrive leased ephemeral",
    "cursor": "cursor",
    "queryid": "queryId",
    "n": "ns",
    "kv": "ns",
    "timer": "queue",
    "namespace": "ns catalog",
    "task": "ns",
    "key": "key",
    "timerkey": "key",
    "prefix": "key",
    "name": "lock query trace",
    "tracename": "trace",
    "token": "token",
}
# Valid values, which are sent even where the schema has them as optional.
NEEDED = {
    "payload": "MTEx",
    "ttlSeconds": 3600,
    "delayMs": 10**8,
    "txn": "t",
    "toEnd": True,
    "pointer": "",
    "subscriptionMode": "all",
    "subscriptionTimestamp": "2020-01-01T00:00:00Z",
    "columns": [{"name": name, "pointer": f"/{name}", "type": "long"} for name in "mn"],
    "retentionSeconds": 86_400,
    "maxConcurrency": 9,
    "force": True,
    "minLagSeconds": 0,
}
LEFT_OUT = {"wait", "frames", "headers", "headerList"}  # they select no data


@dataclasses.dataclass(frozen=True)
class Name:
    kind: str
    foreign: bool = False


def children(tree) -> list[tuple]:
    return list(tree.items() if isinstance(tree, dict) else enumerate(tree) if isinstance(tree, list) else [])


def names_in(tree, place: str = "") -> Iterator[tuple[str, Name]]:
    """The place of a name includes the kind of the batch element that it is in."""
    if isinstance(tree, Name):
        yield place, tree
    tag = "".join(f"({child})" for key, child in children(tree) if key in ("op", "type", "form"))
    for key, child in children(tree):
        yield from names_in(child, f"{place}{tag}.{key}")


def replace_names(tree, replace):
    if isinstance(tree, dict):
        return {key: replace_names(child, replace) for key, child in tree.items()}
    if isinstance(tree, list):
        return [replace_names(child, replace) for child in tree]
    return replace(tree) if isinstance(tree, Name) else tree


def all_foreign(tree, shared: set[str]):
    return replace_names(tree, lambda name: Name(name.kind, name.kind not in shared))


def single_changes(tree, shared: set[str]) -> Iterator:
    """Yields the tree with each single name foreign, with a foreign element after the own one of each list, and with
    each of them empty."""
    if isinstance(tree, (Name, list)):
        yield [] if isinstance(tree, list) else ""
    if isinstance(tree, Name) and tree.kind not in shared:
        yield Name(tree.kind, foreign=True)
    if isinstance(tree, list) and (foreign := all_foreign(tree, shared)) != tree:
        yield tree + foreign
    for key, child in children(tree):
        for changed in single_changes(child, shared):
            copy = tree.copy()
            copy[key] = changed
            yield copy


def hostile_to(requests: list[dict], shared: set[str], thorough: bool) -> list[dict]:
    """Unless `thorough`, it keeps the first of those that have the same fields and differ only in the
    kinds of own names."""
    found = {}
    for own in requests:
        for changed in (all_foreign(own, shared), *single_changes(own, shared)):
            if changed != own:
                found.setdefault(
                    repr(changed if thorough else replace_names(changed, lambda name: name.foreign and name.kind)),
                    changed,
                )
    return list(found.values())


def distinct(trees) -> list:
    return list({json.dumps(tree, default=repr, sort_keys=True): tree for tree in trees}.values())


def encode(path: str, request: dict) -> tuple[str, bytes | None]:
    """Returns the target and the body of a request whose names have been replaced."""
    values = {
        name: value if isinstance(value, str) else json.dumps(value) for name, value in request["parameters"].items()
    }
    query = urllib.parse.urlencode({name: value for name, value in values.items() if f"{{{name}}}" not in path})
    target = path.format(**values) + (query and f"?{query}")
    if binary := request.get("binary"):
        return target, FORMS[binary["form"]][1](
            [PushBatch(one["queue"], one.get("partition", ""), [b"1"]) for one in binary["batches"]]
        )
    return target, json.dumps(request["body"]).encode() if "body" in request else None


class NamedRequests(Schemas):
    """With `thorough`, it also sets each flag and enumeration, and combines the optional names in more ways."""

    def __init__(self, document: dict, thorough: bool):
        super().__init__(document, NEEDED)
        self.thorough = thorough

    def of(self, path: str, operation: dict) -> list[dict]:
        parameters = self.objects(
            {
                "properties": {one["name"]: one["schema"] for one in operation["parameters"]},
                "required": [one["name"] for one in operation["parameters"] if one["required"]],
            },
            switches=self.thorough,
        )
        if operation["operationId"] == "listTimers":  # only a count has a prefix
            counts = [one | {"mode": "count"} for one in parameters if "prefix" in one]
            parameters = distinct({name: one[name] for name in one if name != "prefix"} for one in parameters) + counts

        bodies = []
        for media_type, media in operation.get("requestBody", {}).get("content", {}).items():
            if media_type == "application/json":
                bodies += [{"body": body} for body in self.forms(media["schema"], switches=self.thorough)]
                continue
            forms = [form for form in FORMS if FORMS[form][0] == path]
            assert forms, f"no encoder of {media_type} for {path}"
            bodies += [
                {"binary": {"form": form, "batches": [{"queue": Name("queue"), **more}]}}
                for form in forms
                for more in ({}, {"partition": Name("partition")})
            ]
        if operation["operationId"] == "setLakeLatest":  # this key names no stored data
            bodies = [{"body": {"key": "partition"}}]
        return [{"parameters": one, **body} for one in parameters for body in bodies or [{}]]

    def forms(self, schema: dict, field: str = "", switches: bool = False) -> list:
        if field in NEEDED:
            return [NEEDED[field]]
        found, kinds = [], KINDS.get(field.lower().replace("_", "").removesuffix("s"))
        for one in self.alternatives(schema):
            if "properties" in one:
                found += self.objects(one, switches)
            elif one["type"] == "array":
                found += [[element] for element in self.forms(one.get("items", {}), field)]
            elif kinds and (one["type"] == "string" or field == "token"):
                found += map(Name, kinds.split())
            else:
                found.append(self.plain(one))
        return distinct(found)

    def objects(self, schema: dict, switches: bool) -> list[dict]:
        """Starts from the object without optional names and from the one with all, and varies one field at a time."""
        forms = {
            field: self.forms(value, field) for field, value in schema["properties"].items() if field not in LEFT_OUT
        }
        least = {field: forms[field][0] for field in forms if field in schema.get("required", []) or field in NEEDED}
        most = least | {
            field: forms[field][0] for field in forms if {place for place, _ in names_in(forms[field][0])} & {"", ".0"}
        }
        changes = [{field: form} for field in forms for form in forms[field] if any(names_in(form))]
        if not self.thorough:
            return distinct([most, least, *(most | change for change in changes)])
        for field in sorted(forms.keys() - least.keys()) if switches else []:
            one = self.alternatives(schema["properties"][field])[0]
            changes += [
                {field: value}
                for value in one.get("enum", [not one.get("default")] if one["type"] == "boolean" else [])
            ]
        return distinct(
            [
                most,
                least,
                *(start | change for start in (most, least) for change in changes),
                *({field: most[field] for field in most if field != absent} for absent in most if absent not in least),
            ]
        )
