"""Build the resource types of a CustomResourceDefinition, with their printer columns and write strategy."""

import re
from collections.abc import Callable, Sequence
from functools import cached_property, partial
from typing import Any

import orjson

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.errors import FieldError
from kube32_sim.apimachinery.meta import get_name
from kube32_sim.apimachinery.resources import ResourceType, Subresource
from kube32_sim.apimachinery.strategy import Strategy, WriteContext
from kube32_sim.apimachinery.tables import Age, Cell, ColumnDefinition, Columns
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.floats import format_float
from kube32_sim.apimachinery.validation.meta import collect_finalizer_warnings
from kube32_sim.apis.apiextensions.jsonpath import JSONPath, JSONPathError, JSONPathLimitError
from kube32_sim.apis.apiextensions.naming import get_effective_names
from kube32_sim.apis.apiextensions.version import CrdState, CustomVersion, list_selectable_paths
from kube32_sim.apis.printers.helpers import NAME

_RFC3339 = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d([.,]\d+)?(Z|[+-]\d\d:\d\d)")
_EXPENSIVE_KEYWORDS = re.compile(rb'"(?:pattern|allOf|anyOf|oneOf)":')
_CREATED = ".metadata.creationTimestamp"
_AGE: JsonObject = {
    "name": "Age",
    "type": "date",
    "description": "CreationTimestamp is a timestamp representing the server time when this object was created.",
    "jsonPath": _CREATED,
}


def build_columns(version: JsonObject) -> Columns:
    """Build the printer columns for one entry of `spec.versions`."""
    definitions = [NAME]
    readers = []
    for column in version.get("additionalPrinterColumns") or [_AGE]:
        try:
            readers.append(_build_cell_reader(column))
        except JSONPathError:  # validation accepts some unparsable paths; upstream keeps the preceding columns
            break
        definitions.append(_build_column_definition(column))

    def cells(obj: JsonObject) -> Sequence[Cell]:
        return [get_name(obj), *(read(obj) for read in readers)]

    return Columns(tuple(definitions), cells)


def _build_column_definition(column: JsonObject) -> ColumnDefinition:
    path = column["jsonPath"]
    description = column.get("description") or f"Custom resource definition column (in JSONPath format): {path}"
    return ColumnDefinition(
        column["name"], description, column["type"], column.get("format", ""), column.get("priority", 0)
    )


def _build_cell_reader(column: JsonObject) -> Callable[[JsonObject], Cell]:
    """Return a function that reads a column's cell. Past a limit, only that cell shows an error."""
    try:
        path = JSONPath(column["jsonPath"])
    except JSONPathLimitError as error:
        message = f"<error: {error}>"
        return lambda obj: message
    convert = _CONVERTERS.get(column["type"], _format_value)

    def read(obj: JsonObject) -> Cell:
        try:
            matches = path.find(obj)
        except JSONPathLimitError as error:
            return f"<error: {error}>"
        return convert(matches[0]) if matches else None

    return read


def _format_value(value: Any) -> str:
    """Format a scalar as Go prints it, and a list or object as JSON."""
    if isinstance(value, str):
        return value
    if value is None:
        return "<no value>"
    if isinstance(value, float):
        return format_float(value)
    if isinstance(value, bool):
        return "true" if value else "false"
    text = orjson.dumps(value, option=orjson.OPT_SORT_KEYS).decode()
    return text.replace("<", "\\u003c").replace(">", "\\u003e").replace("&", "\\u0026")


def _to_integer_cell(value: Any) -> Cell:
    if isinstance(value, bool):
        return None
    return int(value) if isinstance(value, int | float) else None


def _to_number_cell(value: Any) -> Cell:
    is_number = isinstance(value, int | float) and not isinstance(value, bool)
    return float(value) if is_number else None


def _to_boolean_cell(value: Any) -> Cell:
    return value if isinstance(value, bool) else None


def _to_date_cell(value: Any) -> Cell:
    if not isinstance(value, str):
        return None
    if value in ("", "null"):
        return Age("")
    return Age(value) if _RFC3339.fullmatch(value) else "<invalid>"


_CONVERTERS: dict[str, Callable[[Any], Cell]] = {
    "integer": _to_integer_cell,
    "number": _to_number_cell,
    "boolean": _to_boolean_cell,
    "date": _to_date_cell,
}


TERMINATING_MSG = "create not allowed while custom resource definition is terminating"


class CustomResourceStrategy(Strategy):
    """Strategy for one version of a custom resource."""

    allow_unconditional_update = False

    def __init__(self, version: CustomVersion) -> None:
        self._version = version

    @cached_property
    def has_expensive_validation(self) -> bool:  # type: ignore[override]
        schema = orjson.dumps(self._version.openapi_schema)
        return self._version.rules is not None or _EXPENSIVE_KEYWORDS.search(schema) is not None

    def set_status_defaults(self, obj: JsonObject) -> None:
        self.set_defaults(obj)

    def set_defaults(self, obj: JsonObject) -> None:
        self._version.apply_defaults(obj)

    def reset_status(self, obj: JsonObject) -> None:
        obj.pop("status", None)

    def check_served(self, context: WriteContext) -> None:
        custom_type = self._version.type
        if custom_type.deleted:
            raise errors.path_not_found()
        if custom_type.terminating:
            raise errors.forbidden(
                context.resource_type.group, context.resource_type.plural, context.name, TERMINATING_MSG
            )

    def prepare_create(self, obj: JsonObject, context: WriteContext) -> None:
        self.check_served(context)
        super().prepare_create(obj, context)

    def _is_new_generation(self, obj: JsonObject, old: JsonObject) -> bool:
        # Compare the encodings, because 1, 1.0 and true are equal in Python but not in upstream's comparison.
        encode = partial(orjson.dumps, option=orjson.OPT_SORT_KEYS)
        return encode(self.get_generation_fields(obj)) != encode(self.get_generation_fields(old))

    def get_generation_fields(self, obj: JsonObject) -> JsonObject:
        """Return the object as seen in this version, without its metadata.

        The status is omitted too if this version has a status subresource.
        """
        excluded = ("metadata", "status") if self._version.has_status else ("metadata",)
        return {key: value for key, value in self._version.from_storage(obj).items() if key not in excluded}

    def canonicalize(self, obj: JsonObject) -> None:
        """Convert the validated object to the storage version in place.

        If the CRD has a conversion webhook, the object is left unchanged, and the registry converts it.
        """
        stored = self._version.to_storage(obj)
        if stored is not obj:
            obj.clear()
            obj.update(stored)

    def prepare_status_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> None:
        """Discard all changes except to the status, managedFields and resourceVersion."""
        super().prepare_status_update(obj, old, context)
        new_metadata = obj["metadata"]
        metadata = dict(old["metadata"])
        for name in ("managedFields", "resourceVersion"):
            if name in new_metadata:
                metadata[name] = new_metadata[name]
        obj["metadata"] = metadata

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        return self._version.validate(obj, None)

    def validate_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        return self._version.validate(obj, old, warn=context.warn)

    def validate_status_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        return self._version.validate(obj, old, only_status=True, warn=context.warn)

    def get_warnings(self, obj: JsonObject, old: JsonObject | None, context: WriteContext) -> list[str]:
        return collect_finalizer_warnings(obj["metadata"], old["metadata"] if old else {})


VERBS = ("delete", "deletecollection", "get", "list", "patch", "create", "update", "watch")


def build_resource_types(crd: JsonObject, custom_type: CrdState) -> list[ResourceType]:
    """Build a resource type for a CRD's storage version, followed by one for each other served version.

    This also sets `versions` and `first_stored_version` on `custom_type`.
    """
    spec = crd["spec"]
    entries = sorted(spec["versions"], key=lambda version: not version.get("storage"))
    stored = CustomVersion(custom_type, spec, entries[0], None)
    versions = [stored, *(CustomVersion(custom_type, spec, entry, stored) for entry in entries[1:])]
    custom_type.versions = {version.api_version: version for version in versions}
    stored_versions = (crd.get("status") or {}).get("storedVersions") or [entries[0]["name"]]
    custom_type.first_stored_version = f"{spec['group']}/{stored_versions[0]}"
    fields = list_selectable_paths(versions)
    return [
        _build_resource_type(crd, entry, version, fields if version is stored else version.fields)
        for entry, version in zip(entries, versions, strict=True)
        if version is stored or entry.get("served")
    ]


def _build_resource_type(
    crd: JsonObject, entry: JsonObject, version: CustomVersion, fields: tuple[str, ...]
) -> ResourceType:
    spec = crd["spec"]
    names = get_effective_names(crd)
    group = spec["group"]
    plural = names["plural"]
    kind = names["kind"]
    subresources = []
    if version.has_status:
        subresources.append(Subresource("status", kind=kind))
    if version.scale is not None:
        subresources.append(Subresource("scale", kind="Scale", group="autoscaling", version="v1"))
    return ResourceType(
        group=group,
        version=entry["name"],
        kind=kind,
        plural=plural,
        singular=names.get("singular") or kind.lower(),
        namespaced=spec["scope"] == "Namespaced",
        schema="",
        short_names=tuple(names.get("shortNames") or ()),
        categories=tuple(names.get("categories") or ()),
        verbs=VERBS if entry.get("served") else (),
        subresources=tuple(subresources),
        group_resource=(group, plural),
        fields=fields,
        tracks_generation=True,
        strategy=CustomResourceStrategy(version),
        columns=build_columns(entry),
        unstructured=True,
        list_kind=names.get("listKind") or f"{kind}List",
        custom=version,
    )
