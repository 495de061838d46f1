"""Decode and encode `metadata.managedFields`.

As in upstream, the API version is part of a manager's identity for Update operations but not for Apply.
"""

import json
from collections.abc import Mapping
from typing import Any, NamedTuple

from kube32_sim.apimachinery.managedfields.fieldset import (
    EMPTY_SET,
    FieldSet,
    compute_union,
    parse_fields_v1,
    sort_field_set,
)
from kube32_sim.apimachinery.managedfields.gotext import quote
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.caches import memoize_short_strings

APPLY = "Apply"
UPDATE = "Update"
MAX_MANAGER_LENGTH = 128
MAX_UPDATE_MANAGERS = 10  # beyond this, the oldest are merged into `ancient-changes`
ANCIENT_CHANGES = "ancient-changes"
BEFORE_FIRST_APPLY = "before-first-apply"


class Manager(NamedTuple):
    """The identity of a managedFields entry. `version` is the apiVersion, or "" for Apply."""

    name: str
    operation: str
    version: str = ""
    subresource: str = ""

    def build_identifier(self) -> str:
        """Return upstream's JSON identifier for the manager, which is also its sort key."""
        parts = zip(("manager", "operation", "apiVersion", "subresource"), self, strict=True)
        return json.dumps({name: value for name, value in parts if value}, ensure_ascii=False, separators=(",", ":"))

    def describe(self) -> str:
        """Format the manager for a conflict message."""
        text = quote(self.name)
        if self.subresource:
            text += f" with subresource {quote(self.subresource)}"
        return f"{text} using {self.version}" if self.operation == UPDATE else text


class VersionedSet(NamedTuple):
    """The fields that a manager owns in one API version, and the RFC 3339 time of its last change, if any."""

    fields: FieldSet
    version: str
    time: str = ""


ManagedFields = dict[Manager, VersionedSet]


def resolve_manager_name(field_manager: str, user_agent: str) -> str:
    """Return `field_manager` if it is set, or else the program name from the User-Agent header."""
    return field_manager or _parse_program_name(user_agent)


@memoize_short_strings
def _parse_program_name(user_agent: str) -> str:
    name = "".join(filter(str.isprintable, user_agent.partition("/")[0]))
    return name.encode("utf-8", "ignore")[:MAX_MANAGER_LENGTH].decode("utf-8", "ignore")


def is_reset_request(entries: Any) -> bool:
    """Return whether the client is resetting managedFields by sending `[]` or `[{}]`."""
    return isinstance(entries, list) and (not entries or (len(entries) == 1 and not any((entries[0] or {}).values())))


def decode_managed_fields(entries: Any, *, trusted: bool = False) -> ManagedFields:
    """Decode managedFields entries into a mapping from each manager to the fields that it owns.

    The mapping is empty if any entry is invalid. Set `trusted` if this server wrote the entries, so that their field
    sets are used without validation or normalization.
    """
    owners: ManagedFields = {}
    for entry in entries or ():
        raw = entry.get("fieldsV1") or EMPTY_SET
        fields = raw if trusted else parse_fields_v1(raw)
        operation = entry.get("operation", "")
        version = entry.get("apiVersion", "")
        valid = version and operation in (APPLY, UPDATE) and entry.get("fieldsType") == "FieldsV1"
        if fields is None or not valid:
            return {}
        manager_version = "" if operation == APPLY else version
        manager = Manager(entry.get("manager", ""), operation, manager_version, entry.get("subresource", ""))
        owners[manager] = VersionedSet(fields, version, entry.get("time", ""))
    return owners


def encode_managed_fields(owners: ManagedFields) -> list[JsonObject]:
    """Encode ownership as managedFields entries, sorted by operation (Apply first) and then by time."""
    if len(owners) == 1:
        return [_encode_entry(manager, owned) for manager, owned in owners.items()]
    return [
        _encode_entry(manager, owners[manager])
        for manager in sorted(owners, key=lambda owner: _build_sort_key(owner, owners[owner]))
    ]


def _build_sort_key(manager: Manager, owned: VersionedSet) -> tuple[str, str, str, str, str]:
    return (manager.operation, owned.time, manager.name, owned.version, manager.subresource)


def _encode_entry(manager: Manager, owned: VersionedSet) -> JsonObject:
    entry: JsonObject = {"manager": manager.name, "operation": manager.operation, "apiVersion": owned.version}
    if owned.time:
        entry["time"] = owned.time
    entry["fieldsType"] = "FieldsV1"
    entry["fieldsV1"] = owned.fields
    if manager.subresource:
        entry["subresource"] = manager.subresource
    return entry


def sort_fields(owners: ManagedFields) -> ManagedFields:
    return {manager: owned._replace(fields=sort_field_set(owned.fields)) for manager, owned in owners.items()}


def cap_update_managers(owners: ManagedFields) -> ManagedFields:
    """Return the ownership with the oldest Update entries merged, if there are more than `MAX_UPDATE_MANAGERS`.

    Entries are merged into one `ancient-changes` entry per API version, so the result can still exceed the limit.
    """
    if len(owners) <= MAX_UPDATE_MANAGERS:
        return owners
    updaters = [manager for manager in owners if manager.operation == UPDATE]
    updaters.sort(key=lambda manager: (owners[manager].time, manager.build_identifier()))
    capped = dict(owners)
    first: dict[str, Manager] = {}
    count = len(updaters)
    for manager in updaters:
        if count <= MAX_UPDATE_MANAGERS:
            break
        owned = capped[manager]
        bucket = Manager(ANCIENT_CHANGES, UPDATE, owned.version)
        if owned.version not in first:
            first[owned.version] = manager
            continue
        if bucket not in capped:
            capped[bucket] = capped.pop(first[owned.version])
        if manager != bucket:
            del capped[manager]
            capped[bucket] = VersionedSet(
                sort_field_set(compute_union(owned.fields, capped[bucket].fields)), owned.version, owned.time
            )
        count -= 1
    return capped


def drop_empty_managers(owners: Mapping[Manager, VersionedSet]) -> ManagedFields:
    return {manager: owned for manager, owned in owners.items() if owned.fields}
