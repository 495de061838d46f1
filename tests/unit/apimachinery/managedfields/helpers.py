"""Helpers that create, update and apply objects through the field manager, without a server."""

from typing import Any

from kube32_sim.apimachinery.managedfields.entries import decode_managed_fields
from kube32_sim.apimachinery.managedfields.fieldset import format_path, iter_paths
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.serializer.decode import decode_value
from kube32_sim.apiserver.registry.field_manager import FieldManager, ManagerInfo
from tests.support.strategies import TABLE

FIELDS = FieldManager(TABLE)
T0, T1, T2 = (f"2026-01-01T00:00:0{second}Z" for second in range(3))


def resource_type_of(kind: str, version: str = "") -> ResourceType:
    return next(
        resource_type
        for resource_type in TABLE
        if resource_type.kind == kind and version in ("", resource_type.api_version)
    )


def new(kind: str, obj: dict[str, Any], manager: str = "maker", now: str = T0, version: str = "") -> dict[str, Any]:
    resource_type = resource_type_of(kind, version)
    result, _ = decode_value(obj, resource_type.schema)
    FIELDS.create(ManagerInfo(resource_type, manager, "", now), result)
    return result


def changed(
    kind: str, old: dict[str, Any], obj: dict[str, Any], manager: str, now: str = T1, subresource: str = ""
) -> dict[str, Any]:
    resource_type = resource_type_of(kind)
    result, _ = decode_value(obj, resource_type.schema)
    FIELDS.update(ManagerInfo(resource_type, manager, subresource, now), result, old)
    return result


def applied(
    kind: str,
    old: dict[str, Any] | None,
    config: dict[str, Any],
    manager: str,
    now: str = T1,
    *,
    force: bool = False,
    subresource: str = "",
    version: str = "",
) -> dict[str, Any]:
    resource_type = resource_type_of(kind, version)
    result = FIELDS.apply(ManagerInfo(resource_type, manager, subresource, now), config, old, force=force)
    return decode_value(result, resource_type.schema)[0]


def owners(obj: dict[str, Any]) -> dict[str, list[str]]:
    """Return the owned paths by manager name, suffixed with `+` for Apply and with any `/subresource`."""
    paths = {}
    for manager, entry in decode_managed_fields(obj["metadata"].get("managedFields")).items():
        name = manager.name + ("+" if manager.operation == "Apply" else "")
        name += f"/{manager.subresource}" if manager.subresource else ""
        paths[name] = [format_path(path) for path in iter_paths(entry.fields)]
    return paths


def times(obj: dict[str, Any]) -> dict[str, str | None]:
    return {entry["manager"]: entry.get("time") for entry in obj["metadata"]["managedFields"]}


def without_managed_fields(obj: dict[str, Any]) -> dict[str, Any]:
    metadata = {name: value for name, value in obj["metadata"].items() if name != "managedFields"}
    return {**obj, "metadata": metadata}
