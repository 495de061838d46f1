"""List the writes of the comparison, and send them to a server as dry runs."""

import json
import random
from collections.abc import Iterator, Sequence
from functools import cache
from itertools import groupby
from pathlib import Path
from typing import Any, Literal, NamedTuple, get_args

import yaml

from kube32_sim.apimachinery import paths, schema
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apis.builtin import build_builtin_table
from kube32_sim.apiserver.admission.plugins.pod_security import POD_TEMPLATE_PATHS
from tests.conformance.kube32.client import JSON_PATCH, MERGE_PATCH, STRATEGIC_PATCH, Response
from tests.conformance.kube32.server import Server

type FieldPath = tuple[str | int, ...]
Verb = Literal["create", "apply", "replace", "merge", "strategic", "json"]

SEED = 1
ABSENT = "absent"

_NAME = "web"
_TABLE = build_builtin_table()
_SHARE_WITH_SECOND_VERB = 0.3
_EMPTY_VALUES = {"string": "", "integer": 0, "number": 0, "boolean": False, "array": [], "object": {}}
_PATCH_TYPES = {
    "apply": "application/apply-patch+yaml",
    "json": JSON_PATCH,
    "merge": MERGE_PATCH,
    "strategic": STRATEGIC_PATCH,
}
_UNCHANGED_FIELDS = (("apiVersion",), ("kind",), ("status",))


class Case(NamedTuple):
    """One write. `value` is JSON, or `ABSENT`."""

    kind: str
    path: FieldPath
    value: str
    verb: Verb

    @property
    def label(self) -> str:
        return f"{self.verb} {self.kind} {'.'.join(map(str, self.path))}: {self.value}"

    @property
    def is_update(self) -> bool:
        return self.verb not in ("create", "apply")


@cache
def load_objects() -> dict[str, JsonObject]:
    objects = yaml.safe_load(Path(__file__).with_name("objects.yaml").read_bytes())["objects"]
    metadata = {"name": _NAME, "labels": {"app": "web"}, "annotations": {"note": "a"}}
    return {obj["kind"]: {"metadata": metadata, **obj} for obj in objects}


def _find_type(kind: str) -> ResourceType:
    group, _, version = load_objects()[kind]["apiVersion"].rpartition("/")
    resource_type = _TABLE.get_by_kind(group, version, kind)
    assert resource_type is not None
    return resource_type


def _iter_changes(value: Any, definition: JsonObject, path: FieldPath = ()) -> Iterator[tuple[FieldPath, str]]:
    """Yield the changes to each field, entry and item of a value, including the fields that it does not set."""
    definition = schema.resolve_ref(definition)
    if isinstance(value, list):
        present, children = dict(enumerate(value)), dict.fromkeys(range(len(value)), definition["items"])
    elif isinstance(value, dict):
        present = value
        children = definition.get("properties") or dict.fromkeys(value, definition.get("additionalProperties", {}))
    else:
        return
    for key, child in children.items():
        below = (*path, key)
        if below in _UNCHANGED_FIELDS:
            continue
        empty = _EMPTY_VALUES.get(schema.get_json_type(schema.resolve_ref(child)) or "string", "")
        yield from ((below, json.dumps(blank)) for blank in (None, empty))
        if key in present:
            yield below, ABSENT
            yield from _iter_changes(present[key], child, below)
        if isinstance(present.get(key), str) and present[key][0].isdigit():
            yield below, '"0"'  # the empty value of a quantity


def _list_verbs(kind: str, value: str) -> Sequence[Verb]:
    if kind == "Event":  # kube32 stores an Event under a name of its own.
        return ["create"]
    return [verb for verb in get_args(Verb) if value != ABSENT or verb not in ("merge", "strategic")]


def _iter_all_changes() -> Iterator[tuple[str, FieldPath, str]]:
    for kind, obj in load_objects().items():
        for path, value in _iter_changes(obj, schema.get_definition(_find_type(kind).schema)):
            yield kind, path, value


def list_all_cases() -> list[Case]:
    return [
        Case(kind, path, value, verb) for kind, path, value in _iter_all_changes() for verb in _list_verbs(kind, value)
    ]


def list_seeded_cases() -> list[Case]:
    """Return a creation with each change, and some with a second verb. A pod's spec is changed in only one kind."""
    kinds_by_change: dict[object, list[tuple[str, FieldPath, str]]] = {}
    for kind, path, value in _iter_all_changes():
        in_pod = _find_path_in_pod_spec(kind, path)
        kinds_by_change.setdefault((in_pod or (kind, path), value), []).append((kind, path, value))
    cases = []
    for key, changes in kinds_by_change.items():
        chance = random.Random(f"{SEED} {key}")  # A new field must not change the choices for the others.
        kind, path, value = chance.choice(changes)
        cases.append(Case(kind, path, value, "create"))
        if chance.random() < _SHARE_WITH_SECOND_VERB and (other_verbs := _list_verbs(kind, value)[1:]):
            cases.append(Case(kind, path, value, chance.choice(other_verbs)))
    return cases


def _find_path_in_pod_spec(kind: str, path: FieldPath) -> FieldPath:
    """Return the part of a path that is below a pod's spec, which is empty if it leads elsewhere."""
    start = ("spec",) if kind == "Pod" else (*POD_TEMPLATE_PATHS.get(_find_type(kind).group_resource, ("",)), "spec")
    return path[len(start) :] if path[: len(start)] == start else ()


def _change(obj: JsonObject, case: Case) -> JsonObject:
    changed = parent = json.loads(json.dumps(obj))  # Unlike a deep copy, this separates YAML's aliases.
    *steps, last = case.path
    for step in steps:
        parent = parent[step]
    if case.value == ABSENT:
        del parent[last]
    else:
        parent[last] = json.loads(case.value)
    return changed


def _build_json_patch(case: Case) -> list[JsonObject]:
    pointer = "".join(f"/{str(step).replace('/', '~1')}" for step in case.path)
    if case.value == ABSENT:
        return [{"op": "remove", "path": pointer}]
    return [
        {"op": "replace" if isinstance(case.path[-1], int) else "add", "path": pointer, "value": json.loads(case.value)}
    ]


def find_resource(case: Case) -> GroupResource:
    return _find_type(case.kind).group_resource


def build_collection_path(kind: str) -> str:
    resource_type = _find_type(kind)
    return paths.build_path(resource_type, "default" if resource_type.namespaced else "")


def build_body(case: Case) -> Any:
    """Return what a case sends. Every patch but a JSON Patch has the whole object."""
    return _build_json_patch(case) if case.verb == "json" else _change(load_objects()[case.kind], case)


def _send(server: Server, collection: str, case: Case) -> Response:
    body = build_body(case)
    item = f"{collection}/{_NAME}?dryRun=All&fieldManager=test"
    if case.verb == "create":
        return server.post(f"{collection}?dryRun=All", body)
    if case.verb == "replace":
        return server.put(item, body)
    return server.patch(item, body, _PATCH_TYPES[case.verb])


def play(server: Server, cases: Sequence[Case]) -> dict[Case, Response]:
    """Return the response to each case. Each unchanged object is stored while its updates are tried."""
    responses = {}
    ordered = sorted(cases, key=lambda case: (case.is_update, case.kind))
    for (is_update, kind), group in groupby(ordered, key=lambda case: (case.is_update, case.kind)):
        collection = build_collection_path(kind)
        if is_update:
            server.create(collection, load_objects()[kind])
        responses |= {case: _send(server, collection, case) for case in group}
        if is_update:
            server.delete(f"{collection}/{_NAME}?gracePeriodSeconds=0")
    return responses
