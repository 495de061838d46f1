"""Compute merge patches for the property tests."""

from kube32_sim.apimachinery.types import JsonObject


def difference(old: JsonObject, new: JsonObject) -> JsonObject:
    """Return the merge patch that turns `old` into `new`. Neither may contain nulls."""
    patch: JsonObject = dict.fromkeys(old.keys() - new.keys())
    for name, value in new.items():
        if isinstance(value, dict) and isinstance(old.get(name), dict):
            inner = difference(old[name], value)
            if inner:
                patch[name] = inner
        elif name not in old or old[name] != value:
            patch[name] = value
    return patch
