"""JSON Merge Patch (RFC 7396): objects merge, null deletes, everything else replaces."""

from typing import Any

from kube32_sim.apimachinery.errors import bad_request
from kube32_sim.apimachinery.serializer.decode.diagnose import get_json_type_name


def apply_merge_patch(obj: dict[str, Any], patch: Any) -> dict[str, Any]:
    """Return a copy of `obj` with the merge patch applied. Raise a 400 `ApiError` if the patch is malformed."""
    if patch is None:
        raise bad_request("Invalid JSON Patch")
    if not isinstance(patch, dict):
        reason = f"json: cannot unmarshal {get_json_type_name(patch)} into Go value of type map[string]interface {{}}"
        raise bad_request(f"error decoding patch: {reason}")
    try:
        return _merge(obj, patch)
    except RecursionError:
        raise bad_request("error decoding patch: exceeded max depth") from None


def _merge(target: Any, patch: dict[str, Any]) -> dict[str, Any]:
    merged = target.copy() if target.__class__ is dict else {}
    for name, value in patch.items():
        if value is None:
            merged.pop(name, None)
        elif value.__class__ is dict:
            merged[name] = _merge(merged.get(name), value)
        else:
            merged[name] = value
    return merged
