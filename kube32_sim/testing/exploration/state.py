"""Flatten objects into fields that can be compared between runs, and find the differences between final states."""

from __future__ import annotations

import json
import re
from collections.abc import Collection, Iterable, Iterator, Sequence
from typing import NamedTuple

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.token_volume import TOKEN_VOLUME_PREFIX
from kube32_sim.testing.exploration.outcome import FieldPath, Fields, FinalObject

MAX_VALUE_LENGTH = 60
# The server picks these values, and a mere retry changes them. Operators also copy them into their own fields.
_SERVER_FIELD = re.compile(r"(?i:.*resource[-_]?version)|(observedG|g)eneration|clusterIPs?|(healthCheckN|n)odePort")
# This matches timestamps by their format. Looking for values that differ between two runs without faults would miss
# some, because both runs can start within the same second.
_TIME = re.compile(
    r"(\d{4}-\d\d-\d\d[T ])?\d\d:\d\d:\d\d([.,]\d+)?(Z|[+-]\d\d:?\d\d)?"  # RFC 3339, or only the time of day
    r"|\b(1[7-9]|20)\d{8}(\d{3})?(\.\d+)?\b"  # Unix time in seconds or milliseconds
)
_UID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")
GENERATED_SUFFIX_LENGTH = 5


class Difference(NamedTuple):
    """A field whose value is not that of the run without faults. None stands for an absent field."""

    path: FieldPath
    expected: str | None
    actual: str | None

    def __str__(self) -> str:
        return f"{'.'.join(self.path)} is {shorten(self.actual)}; without the fault, it is {shorten(self.expected)}"


def shorten(value: str | None) -> str:
    if value is None:
        return "absent"
    return value if len(value) <= MAX_VALUE_LENGTH else f"{value[:MAX_VALUE_LENGTH]}..."


def flatten(obj: JsonObject, generated_names: Collection[str] = ()) -> Fields:
    """Return an object's fields, with placeholders for timestamps, UIDs and the suffixes of `generated_names`.

    The order of a list's items is dropped unless they are objects without a name or type, because a retry often
    changes the order in which conditions and finalizers are added.
    """

    def mask(text: str) -> str:
        for name in generated_names:
            text = text.replace(name, f"{name[:-GENERATED_SUFFIX_LENGTH]}<suffix>")
        return _TIME.sub("<time>", _UID.sub("<uid>", text))

    def walk(path: FieldPath, value: object) -> Iterator[tuple[FieldPath, str]]:
        if isinstance(value, list) and all(isinstance(item, dict) for item in value):
            value = _index_items(value)
        if isinstance(value, dict):
            for key, item in value.items():
                if not (_SERVER_FIELD.fullmatch(key) or key.startswith(TOKEN_VOLUME_PREFIX)):
                    yield from walk((*path, mask(key)), item)
        elif value is not None:
            yield path, mask(json.dumps(sorted(value, key=str) if isinstance(value, list) else value))

    return dict(walk((), obj))


def _index_items(items: Sequence[JsonObject]) -> JsonObject:
    for key in ("name", "type"):
        indexed = {str(item[key]): item for item in items if key in item}
        if len(indexed) == len(items):
            return indexed
    return {str(index): item for index, item in enumerate(items)}


def list_differences(expected: FinalObject, actual: FinalObject) -> list[Difference]:
    """Compare the fields that a client wrote in either run. The others, such as a pod's status, depend on timing."""
    paths = sorted(expected.written | actual.written)
    candidates = (Difference(path, expected.fields.get(path), actual.fields.get(path)) for path in paths)
    return [difference for difference in candidates if difference.expected != difference.actual]


def pair_objects(expected: Sequence[FinalObject], actual: Iterable[FinalObject]) -> list[FinalObject | None]:
    """Return the counterpart of each expected object: the one with its name, or else the most similar one, or None."""
    unpaired = {obj.key: obj for obj in actual}
    counterparts = [unpaired.pop(obj.key, None) for obj in expected]
    candidates = [
        (len(obj.fields.items() ^ other.fields.items()), index, key)
        for index, obj in enumerate(expected)
        if counterparts[index] is None
        for key, other in unpaired.items()
        if other.resource == obj.resource
    ]
    for _, index, key in sorted(candidates):
        if counterparts[index] is None:
            counterparts[index] = unpaired.pop(key, None)
    return counterparts
