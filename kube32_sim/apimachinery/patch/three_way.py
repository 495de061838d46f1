"""Build the patch that a client-side `kubectl apply` sends."""

from typing import Any

from kube32_sim.apimachinery.patch.strategic import DIRECTIVE, ORDER_PREFIX, PatchMeta, lookup_patch_meta
from kube32_sim.apimachinery.types import JsonObject


def build_patch(original: Any, modified: JsonObject, current: Any, schema_key: str) -> JsonObject:
    """Return the three-way patch of a client-side apply: set what `modified` has, and remove what only `original` has.

    It is a strategic merge patch for the OpenAPI definition `schema_key`, or a JSON merge patch if that is "".
    """
    original = original if isinstance(original, dict) else {}
    current = current if isinstance(current, dict) else {}
    fields = lookup_patch_meta(schema_key) if schema_key else {}
    patch: JsonObject = {name: None for name in original if name not in modified}
    for name, value in modified.items():
        meta = fields.get(name, PatchMeta())
        before = original.get(name)
        if name == "strategy" and value != before and isinstance(value, dict) and value and meta.key:
            # Only one member of a strategy may be set. When it changes, kubectl also removes those that the server
            # defaulted, such as `rollingUpdate` after a switch to Recreate.
            before = {**dict.fromkeys(current.get(name) or ()), **(before if isinstance(before, dict) else {})}
        if isinstance(value, dict) and not meta.replace:
            patch[name] = build_patch(before, value, current.get(name), meta.key)
        elif isinstance(value, list) and meta.merge_key and all(_has_key(item, meta.merge_key) for item in value):
            patch[name] = _build_list_patch(before, value, current.get(name), meta)
            patch[f"{ORDER_PREFIX}/{name}"] = [{meta.merge_key: item[meta.merge_key]} for item in value]
        else:
            patch[name] = value
    return patch


def _has_key(item: Any, merge_key: str) -> bool:
    return isinstance(item, dict) and isinstance(item.get(merge_key), str | int)


def _build_list_patch(original: Any, modified: list[JsonObject], current: Any, meta: PatchMeta) -> list[JsonObject]:
    def index(items: Any) -> dict[Any, JsonObject]:
        listed = items if isinstance(items, list) else ()
        return {item[meta.merge_key]: item for item in listed if _has_key(item, meta.merge_key)}

    before = index(original)
    live = index(current)
    patch = []
    for item in modified:
        key = item[meta.merge_key]
        previous = before.get(key, {})
        # Items can share a key, as the TCP and UDP ports of a DNS server do, and the server would merge them all into
        # the first. kubectl avoids that by not sending unchanged items. An omitted protocol gets its default again.
        if key in live and len(live) < len(current):
            peers = [other for other in current if other.get(meta.merge_key) == key]
            removes_fields = bool(previous.keys() - item.keys() - {"protocol"})
            if len(peers) > 1 and not removes_fields and any(item.items() <= other.items() for other in peers):
                continue
        # A volume may have only one source, so kubectl removes the old one even if no earlier apply set it.
        if meta.key.endswith(".Volume"):
            previous = {**dict.fromkeys(live.get(key, ())), **previous}
        patch.append(build_patch(previous, item, live.get(key), meta.key))
    return patch + [{meta.merge_key: key, DIRECTIVE: "delete"} for key in before if key not in index(modified)]
