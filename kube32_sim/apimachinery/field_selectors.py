"""Parse field selectors and match them against field values.

The grammar and error messages follow apimachinery's `pkg/fields`. `ResourceType.fields` lists the selectable fields.
"""

import re
from collections.abc import Callable, Iterable, Mapping
from typing import NamedTuple

from kube32_sim.apimachinery.errors import ApiError, bad_request, format_go_value
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.selectors import combine_predicates
from kube32_sim.apimachinery.util.caches import memoize_short_strings

_ESCAPED = frozenset("\\,=")
_ESCAPES = {ord(character): f"\\{character}" for character in _ESCAPED}


class FieldRequirement(NamedTuple):
    """One term of a field selector."""

    path: str
    op: str  # `=` or `!=`
    value: str


class FieldSelector:
    """A compiled field selector. `matches` takes a mapping of paths to values; a missing path counts as ""."""

    __slots__ = ("matches", "matches_all", "requirements", "text")

    matches: Callable[[Mapping[str, str]], bool]

    def __init__(self, requirements: Iterable[FieldRequirement]) -> None:
        self.requirements = tuple(requirements)
        self.matches_all = not self.requirements
        self.text = ",".join(f"{path}{op}{value.translate(_ESCAPES)}" for path, op, value in self.requirements)
        values: dict[tuple[str, str], set[str]] = {}
        for path, op, value in self.requirements:
            values.setdefault((path, op), set()).add(value)
        self.matches = combine_predicates([_build_predicate(path, op, values[path, op]) for path, op in values])

    def get_required_value(self, path: str) -> str | None:
        """Return the value that the selector requires `path` to equal, if any."""
        return next((r.value for r in self.requirements if r.path == path and r.op == "="), None)

    def without_requirement(self, path: str) -> FieldSelector:
        """Return a copy without the requirement that `path` equals `get_required_value(path)`.

        Use this after an index lookup has already satisfied that requirement.
        """
        satisfied = (path, "=", self.get_required_value(path))
        remaining = [requirement for requirement in self.requirements if requirement != satisfied]
        return FieldSelector(remaining) if remaining else ALL_FIELDS

    def __repr__(self) -> str:
        return f"FieldSelector({self.text!r})"


def _build_predicate(path: str, op: str, values: set[str]) -> Callable[[Mapping[str, str]], bool]:
    """Return one predicate for all requirements that have the same path and operator."""
    if op == "!=":
        return lambda fields: fields.get(path, "") not in values
    allowed = values if len(values) == 1 else ()  # A field cannot equal two different values.
    return lambda fields: fields.get(path, "") in allowed


ALL_FIELDS = FieldSelector(())


_find_terms = re.compile(r"(?:[^,\\]|\\.?)++", re.DOTALL).findall  # Unescaped commas separate the terms.
_TERM = re.compile(r"(.*?)(!=|==|=)(.*)", re.DOTALL).fullmatch


def _unescape_value(value: str) -> str:
    """Resolve backslash escapes, raising a 400 `ApiError` if the value is malformed."""
    if not any(special in value for special in "\\,="):
        return value
    unescaped = []
    characters = iter(value)
    for character in characters:
        if character in ",=":
            raise bad_request(f"invalid field selector: unescaped character in value: {ord(character)}")
        unescaped.append(_check_escape(next(characters, "")) if character == "\\" else character)
    return "".join(unescaped)


def _check_escape(character: str) -> str:
    if character not in _ESCAPED:
        raise bad_request(f"invalid field selector: invalid escape sequence: \\{character}")
    return character


@memoize_short_strings
def parse_field_selector(text: str) -> FieldSelector:
    """Parse a `fieldSelector` query parameter, raising a 400 `ApiError` if it is malformed."""
    requirements = []
    for term in sorted(_find_terms(text)):
        if term in ("=", "==", "!="):
            continue
        match = _TERM(term)
        if match is None:
            raise bad_request(f"invalid selector: '{text}'; can't understand '{term}'")
        path, op, value = match.groups()
        requirements.append(FieldRequirement(path, "!=" if op == "!=" else "=", _unescape_value(value)))
    return FieldSelector(requirements) if requirements else ALL_FIELDS


_ALIASES = {
    ("", "v1", "Pod"): {"spec.host": "spec.nodeName"},
    ("events.k8s.io", "v1", "Event"): {
        "reportingController": "reportingComponent",
        **{
            f"regarding.{part}": f"involvedObject.{part}"
            for part in ("kind", "namespace", "name", "uid", "apiVersion", "resourceVersion", "fieldPath")
        },
    },
}
"""Version-specific field labels, mapped to the paths under which their values are stored."""


def compile_field_selector(text: str, resource_type: ResourceType) -> FieldSelector:
    """Parse a field selector for a resource type and resolve aliases such as `spec.host`.

    Raise a 400 `ApiError` if the selector is malformed or uses a field that the type does not support.
    """
    selector = parse_field_selector(text)
    aliases = _ALIASES.get((resource_type.group, resource_type.version, resource_type.kind), {})
    for requirement in selector.requirements:
        path = requirement.path
        # The storage version of a custom resource also indexes the selectable fields of the other versions.
        selectable = (resource_type.custom or resource_type).fields
        is_known = path == "metadata.name" or path in selectable or path in aliases
        if not is_known and not _is_namespace_field(path, resource_type):
            raise _build_unknown_field_error(path, resource_type)
    if not any(requirement.path in aliases for requirement in selector.requirements):
        return selector
    return FieldSelector(r._replace(path=aliases.get(r.path, r.path)) for r in selector.requirements)


def _is_namespace_field(path: str, resource_type: ResourceType) -> bool:
    """Return whether `path` is metadata.namespace and the resource type allows selecting by it.

    Cluster-scoped types do not allow it if they are custom resources or define their own selectable fields.
    """
    return path == "metadata.namespace" and (
        resource_type.namespaced or not (resource_type.fields or resource_type.unstructured)
    )


def _build_unknown_field_error(path: str, resource_type: ResourceType) -> ApiError:
    if resource_type.kind == "Job" and resource_type.group == "batch":
        return bad_request(f"field label {format_go_value(path)} not supported for Job")
    if resource_type.kind == "ResourceSlice" and resource_type.group == "resource.k8s.io":
        return bad_request(
            f"field label not supported for {resource_type.api_version}, Kind={resource_type.kind}: {path}"
        )
    if resource_type.fields or resource_type.unstructured:
        return bad_request(f"field label not supported: {path}")
    supported = '"metadata.name", "metadata.namespace"'
    return bad_request(f"{format_go_value(path)} is not a known field selector: only {supported}")
