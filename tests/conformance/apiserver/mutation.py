"""Generate random edits of objects from their OpenAPI definitions."""

import re
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cache
from itertools import accumulate
from pathlib import Path
from random import Random
from typing import Any

import orjson
import yaml

from kube32_sim.apimachinery.types import JsonObject

FieldPath = tuple[str, ...]
"""Property names, without list indexes and map keys."""

_VALUES = yaml.load(Path(__file__).with_name("values.yaml").read_text(), yaml.CSafeLoader)
_VALUES["unusual"]["string"] += ["x" * 64, "x" * 254, "x" * 1100]
_CLIENT_METADATA = ("labels", "annotations", "finalizers", "ownerReferences", "generation", "generateName", "name")


@dataclass(frozen=True)
class Edit:
    """A new value for one place in an object. None unsets a field.

    With `append`, `value` holds items to add to a list, and None repeats the existing items.
    """

    keys: tuple[str | int, ...]
    value: Any
    append: bool = False

    def apply(self, obj: JsonObject) -> JsonObject:
        """Return an edited copy of the object."""
        parent = edited = orjson.loads(orjson.dumps(obj))
        for key in self.keys[:-1]:
            parent = parent[key]
        key = self.keys[-1]
        parent[key] = parent[key] + (parent[key] if self.value is None else self.value) if self.append else self.value
        return edited


@cache
def _hints(table: str, field: str) -> list[Any]:
    return next((values for pattern, values in _VALUES[table].items() if re.search(f"({pattern})$", field)), [])


class Mutator:
    """A source of edits for the objects of one kind. Each method draws from `random`."""

    def __init__(self, definitions: JsonObject, key: str) -> None:
        self.random = Random(0)
        self._definitions = definitions
        self._root = {"$ref": key}
        self._weights = dict(self._list_fields(self._root, (), (), 1.0))
        self._choices: dict[tuple[bool, FieldPath], tuple[list[FieldPath], list[float]]] = {}

    def _resolve(self, schema: JsonObject) -> tuple[str, JsonObject]:
        """Return the short name of a schema's definition, or else its type, and the schema without `$ref`."""
        if "$ref" not in schema:
            return "byte" if schema.get("format") == "byte" else schema["type"], schema
        key = schema["$ref"].rpartition("/")[2]
        name, definition = key.rpartition(".")[2], self._definitions[key]
        if name == "ObjectMeta":
            return name, {"properties": {field: definition["properties"][field] for field in _CLIENT_METADATA}}
        return name, definition

    def _list_fields(
        self, schema: JsonObject, path: FieldPath, parents: tuple[str, ...], weight: float
    ) -> Iterator[tuple[FieldPath, float]]:
        """Yield each field below a schema, and its weight. Structures that many kinds share weigh less."""
        name, schema = self._resolve(schema.get("items") or schema.get("additionalProperties") or schema)
        if name in parents:
            return
        for field, child in schema.get("properties", {}).items():
            if path or field not in ("apiVersion", "kind"):
                share = weight * _VALUES["weights"].get(name, 1)
                below = dict(self._list_fields(child, (*path, field), (*parents, name), share))
                if path or field != "metadata":
                    yield (*path, field), share
                # Otherwise large structures, such as volumes, would get nearly all edits.
                scale = 1 if not path else max(len(below), 1) ** -0.25
                yield from ((inner, value * scale) for inner, value in below.items())

    def choose_field(self, *, status: bool, near: FieldPath = ()) -> FieldPath:
        """Choose a field, usually in the status if `status` is set and outside it otherwise, and below `near`."""
        if (status, near) not in self._choices:
            paths = [path for path in self._weights if path[: len(near)] == near]
            weights = (self._weights[path] * (1 if (path[0] == "status") == status else 0.02) for path in paths)
            self._choices[status, near] = paths, list(accumulate(weights))
        paths, cumulative = self._choices[status, near]
        return self.random.choices(paths, cum_weights=cumulative)[0]

    def field_of_error(self, text: str) -> FieldPath:
        """Return the longest prefix of a field error's path that is a field of the kind."""
        path = tuple(re.sub(r"\[.*?\]", "", text).split("."))
        while path and path not in self._weights:
            path = path[:-1]
        return path

    def edit(self, obj: JsonObject, path: FieldPath, unusual: float, *, wrong_types: bool) -> Edit:
        """Return an edit that sets a field and creates its parents.

        Args:
            obj: The object to edit. It is not modified.
            path: The field.
            unusual: The share of edge-case values.
            wrong_types: Sometimes use a boolean regardless of the field's type. The result cannot be edited further.
        """
        edit = self._edit(obj, self._root, "", path, unusual)
        return Edit(edit.keys, True) if wrong_types and self.random.random() < unusual / 12 else edit

    def _edit(self, value: Any, schema: JsonObject, field: str, path: FieldPath, unusual: float) -> Edit:
        if not path:
            if "items" in schema and value and self.random.random() < 0.4:
                return Edit((), self.random.choice([None, self._generate(schema, field, unusual)]), append=True)
            unset = value is not None and self.random.random() < 0.25
            return Edit((), None if unset else self._generate(schema, field, unusual))
        if not value:
            value = self._generate(schema, field, 0)
            return Edit((), self._edit_child(value, schema, field, path, unusual).apply(value))
        return self._edit_child(value, schema, field, path, unusual)

    def _edit_child(self, value: Any, schema: JsonObject, field: str, path: FieldPath, unusual: float) -> Edit:
        name, schema = self._resolve(schema)
        if "properties" in schema:
            key = path[0]
            edit = self._edit(value.get(key), schema["properties"][key], f"{name}.{key}", path[1:], unusual)
        else:
            key = self.random.choice(range(len(value)) if "items" in schema else sorted(value))
            edit = self._edit(value[key], schema.get("items") or schema["additionalProperties"], field, path, unusual)
        return Edit((key, *edit.keys), edit.value, edit.append)

    def _generate(self, schema: JsonObject, field: str, unusual: float) -> Any:
        """Return a value for a field, which is named like `PodSpec.hostname`."""
        random = self.random
        name, schema = self._resolve(schema)
        if name in _VALUES["plausible"]:
            return self._generate_scalar(name, schema, field, unusual)
        if random.random() < unusual / 4:
            return [] if name == "array" else {}
        if name == "array":
            return [self._generate(schema["items"], field, unusual) for _ in range(random.choice((1, 1, 1, 2)))]
        if values := schema.get("additionalProperties"):
            keys = _VALUES["unusual"]["string"] if random.random() < unusual / 2 else _hints("keys", field)
            return {random.choice(keys): self._generate(values, field, unusual / 2)}
        if name in _VALUES["structures"] and random.random() >= unusual:
            return random.choice(_VALUES["structures"][name])
        properties = schema.get("properties", {})
        return {
            key: self._generate(child, f"{name}.{key}", unusual / 2)
            for key, child in properties.items()
            if key in schema.get("required", ()) or random.random() < 0.7 / len(properties)
        }

    def _generate_scalar(self, name: str, schema: JsonObject, field: str, unusual: float) -> Any:
        if self.random.random() >= unusual:
            hints = schema.get("enum") or (name == "string" and _hints("strings", field))
            return self.random.choice(hints or _VALUES["plausible"][name])
        if name == "string" and self.random.random() < 0.5:
            return self.random.choice(["", *_hints("unusual strings", field)])
        return self.random.choice(_VALUES["unusual"].get(name) or _VALUES["plausible"][name])
