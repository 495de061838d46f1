"""Server-side apply: merge a configuration into an object, detect conflicts and prune released fields.

A field that the manager no longer applies is removed unless another manager also owns it. Changing a field that another
manager owns is a conflict unless the request is forced.
"""

from collections.abc import Sequence
from itertools import islice
from typing import Any

from kube32_sim.apimachinery.equality import is_json_equal
from kube32_sim.apimachinery.errors import MAX_FIELD_ERRORS, ApiError
from kube32_sim.apimachinery.managedfields.compare import (
    build_path_element,
    get_child_shape,
    get_effective_kind,
    include_struct_members,
    index_items,
    to_field_set,
)
from kube32_sim.apimachinery.managedfields.entries import APPLY, ManagedFields, Manager, VersionedSet
from kube32_sim.apimachinery.managedfields.fieldset import (
    MEMBER,
    FieldSet,
    build_field_element,
    build_set_from_path,
    compute_difference,
    compute_intersection,
    compute_union,
    format_path,
    iter_paths,
)
from kube32_sim.apimachinery.managedfields.shapes import FREE_SHAPE, KEYED, LEAF, MAP, SET, Shape
from kube32_sim.apimachinery.managedfields.update import (
    Conflicts,
    ManagedWrite,
    VersionConverter,
    diff_versions,
    revoke_ownership,
)
from kube32_sim.apimachinery.types import JsonObject


def merge_values(shape: Shape, live: Any, config: Any) -> Any:
    """Return `live` with `config` merged in. Granular maps and lists are merged recursively, atomic values replaced.

    Null leaves a non-empty granular map or list unchanged, and replaces any other value.
    """
    if config is None:
        return live if live and get_effective_kind(shape, live) != LEAF else None
    kinds = {get_effective_kind(shape, value) for value in (live, config) if value is not None}
    if len(kinds) != 1 or LEAF in kinds or not (live or config):
        return config
    if MAP in kinds:
        return _merge_maps(shape, live or {}, config)
    return _merge_lists(shape, live or [], config)


def _merge_maps(shape: Shape, live: JsonObject, config: JsonObject) -> JsonObject:
    merged = dict(live)
    for name, value in config.items():
        merged[name] = merge_values(get_child_shape(shape, name), live[name], value) if name in live else value
    return merged


def _merge_lists(shape: Shape, live: Sequence[Any], config: Sequence[Any]) -> list[Any]:
    """Merge two associative lists in `config` order, keeping live-only items after their predecessors.

    If the live list has duplicates of an applied item, the applied item replaces all of them.
    """
    live_items = index_items(shape, live)
    config_keys, live_keys = ([build_path_element(shape, item) for item in values] for values in (config, live))
    applied = set(config_keys)
    done = set[str | None]()
    shared = [live_key for live_key in reversed(config_keys) if live_key in live_items]
    merged: list[Any] = []
    live_index = config_index = 0
    while live_index < len(live_keys) or config_index < len(config_keys):
        live_key = live_keys[live_index] if live_index < len(live_keys) else None
        config_key = config_keys[config_index] if config_index < len(config_keys) else None
        if live_index < len(live_keys) and live_key not in applied:
            merged.append(live[live_index])
            live_index += 1
            continue
        if live_key != config_key and None not in (live_key, config_key) and shared and shared[-1] != live_key:
            live_index += 1  # a shared item that comes later in `config`
            continue
        if live_key is not None and (live_key == config_key or live_key in done):
            live_index += 1
        if config_key is not None:
            matches = live_items.get(config_key, ())
            value = config[config_index]
            merged.append(merge_values(shape.item or FREE_SHAPE, matches[0], value) if len(matches) == 1 else value)
            done.add(config_key)
            config_index += 1
            if shared and shared[-1] == config_key:
                shared.pop()
    return merged


def remove_fields(shape: Shape, value: Any, fields: FieldSet) -> Any:
    """Return a copy of a map or list without `fields`, or None if nothing remains.

    Scalars and empty values are returned unchanged. A non-empty atomic map or list is removed as a whole.
    """
    kind = get_effective_kind(shape, value)
    if not value:
        return value
    if kind == MAP:
        return _remove_from_map(shape, value, fields) or None
    if kind in (KEYED, SET):
        return _remove_from_list(shape, value, fields) or None
    return None if isinstance(value, list | dict) else value


def _is_member(node: FieldSet) -> bool:
    return not node or MEMBER in node


def _remove_from_map(shape: Shape, value: JsonObject, fields: FieldSet) -> JsonObject:
    result = {}
    for name, item in value.items():
        node = fields.get(build_field_element(name))
        if node is None:
            result[name] = item
        elif not _is_member(node):
            result[name] = remove_fields(get_child_shape(shape, name), item, node)
    return result


def _remove_from_list(shape: Shape, value: Sequence[Any], fields: FieldSet) -> list[Any]:
    result = []
    for item in value:
        node = fields.get(build_path_element(shape, item) or "")
        if node is None:
            result.append(item)
        elif not _is_member(node):
            result.append(remove_fields(shape.item or FREE_SHAPE, item, node))
    return result


_NAME = build_set_from_path((build_field_element("metadata"), build_field_element("name")))
"""`metadata.name` counts as owned during pruning, so that `metadata` survives the release of all its other fields."""


class ApplyConflictError(Exception):
    """An apply would change fields that other managers own."""

    def __init__(self, conflicts: Conflicts) -> None:
        super().__init__("conflict")
        self.conflicts = conflicts


def apply_config(
    write: ManagedWrite, owners: ManagedFields, live: JsonObject, config: JsonObject, *, force: bool
) -> tuple[JsonObject | None, ManagedFields]:
    """Apply a validated configuration to a live object.

    Both objects must be in the request's API version and have no managedFields.

    Returns:
        The merged object (None if unchanged) and the updated field ownership.

    Raises:
        ApplyConflictError: Another manager owns a changed field and `force` is false.
    """
    manager = Manager(write.manager, APPLY, "", write.subresource)
    last = owners.get(manager)
    fields = write.field_filter.apply(to_field_set(write.shape, config))
    owned = VersionedSet(fields, write.version, last.time if last is not None else "")
    merged = merge_values(write.shape, live, config)
    if last is not None and (last.version != write.version or compute_difference(last.fields, fields)):
        with_name = owned._replace(fields=compute_union(fields, _NAME))
        merged = _prune(write, merged, {**owners, manager: with_name}, last)
    new_owners = {**owners, manager: owned}
    diffs = diff_versions(write, new_owners, live, merged)
    remaining, conflicts = revoke_ownership(new_owners, diffs, manager)
    if conflicts and not force:
        raise ApplyConflictError(conflicts)
    if is_json_equal(merged, live):
        return None, remaining
    if manager in remaining:
        remaining[manager] = remaining[manager]._replace(time=write.now)
    return merged, remaining


def _prune(write: ManagedWrite, merged: JsonObject, owners: ManagedFields, last: VersionedSet) -> JsonObject:
    """Remove the fields that the manager has stopped applying and that no other manager owns."""
    shape = write.versions.get_shape(last.version)
    if shape is None:
        return merged
    merged = write.versions.convert(merged, write.version, last.version)
    before = include_struct_members(shape, last.fields)
    pruned = remove_fields(shape, merged, before) or {}
    pruned = _add_back_owned(write.versions, last.version, merged, pruned, owners)
    all_fields, remaining = (include_struct_members(shape, to_field_set(shape, obj)) for obj in (merged, pruned))
    pruned = remove_fields(shape, merged, compute_intersection(compute_difference(all_fields, remaining), before)) or {}
    return write.versions.convert(pruned, last.version, write.version)


def _add_back_owned(
    versions: VersionConverter, version: str, merged: JsonObject, pruned: JsonObject, owners: ManagedFields
) -> JsonObject:
    """Restore pruned fields that still have an owner, including the manager that is applying."""
    by_version: dict[str, FieldSet] = {}
    for entry in owners.values():
        by_version[entry.version] = compute_union(by_version.get(entry.version, {}), entry.fields)
    for other in sorted(by_version, key=lambda candidate: candidate != version):
        shape = versions.get_shape(other)
        if shape is not None:
            converted, remaining = (versions.convert(obj, version, other) for obj in (merged, pruned))
            pruned = versions.convert(_add_back_fields(shape, converted, remaining, by_version[other]), other, version)
    return pruned


def _add_back_fields(shape: Shape, merged: JsonObject, pruned: JsonObject, fields: FieldSet) -> JsonObject:
    all_fields, remaining = (include_struct_members(shape, to_field_set(shape, obj)) for obj in (merged, pruned))
    retained = compute_union(remaining, include_struct_members(shape, fields))
    return remove_fields(shape, merged, compute_difference(all_fields, retained)) or {}


def build_conflict_error(conflicts: Conflicts) -> ApiError:
    """Return a 409 with one cause per conflicting field, up to `MAX_FIELD_ERRORS`."""
    managers = sorted(conflicts, key=Manager.build_identifier)
    fields = ((manager, path) for manager in managers for path in iter_paths(conflicts[manager]))
    entries = [(manager.describe(), format_path(path)) for manager, path in islice(fields, MAX_FIELD_ERRORS)]
    causes = [
        {"reason": "FieldManagerConflict", "message": f"conflict with {owner}", "field": path}
        for owner, path in entries
    ]
    return ApiError(409, "Conflict", _format_conflicts(entries), {"causes": causes})


def _format_conflicts(entries: list[tuple[str, str]]) -> str:
    if len(entries) == 1:
        owner, path = entries[0]
        return f"Apply failed with 1 conflict: conflict with {owner}: {path}"
    lines: list[str] = []
    count = f"at least {len(entries)}" if len(entries) == MAX_FIELD_ERRORS else str(len(entries))
    for owner in dict.fromkeys(owner for owner, _ in entries):
        lines.append(f"conflicts with {owner}:")
        lines += [f"- {path}" for other, path in entries if other == owner]
    return f"Apply failed with {count} conflicts: " + "\n".join(lines)


def exclude_allowed_conflicts(conflicts: Conflicts, allowed: FieldSet) -> Conflicts:
    """Return the conflicts on fields that are not in `allowed`."""
    remaining = {manager: compute_difference(fields, allowed) for manager, fields in conflicts.items()}
    return {manager: fields for manager, fields in remaining.items() if fields}
