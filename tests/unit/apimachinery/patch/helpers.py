"""Compute merge patches for the property tests."""

from __future__ import annotations

from kube32_sim.apimachinery.types import JsonObject


def difference(old: JsonObject, new: JsonObject) -> JsonObject:
    """The merge patch from one document without nulls to another."""
    made: JsonObject = dict.fromkeys(old.keys() - new.keys())
    for name, value in new.items():
        if isinstance(value, dict) and isinstance(old.get(name), dict):
            inner = difference(old[name], value)
            if inner:
                made[name] = inner
        elif name not in old or old[name] != value:
            made[name] = value
    return made
