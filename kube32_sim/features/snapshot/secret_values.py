"""Hide the values of Secrets and keep their keys, for snapshots of real clusters and for a preview's copy."""

from collections.abc import Mapping
from contextlib import suppress
from typing import Any

import orjson

from kube32_sim.apimachinery.leniency import LAST_APPLIED
from kube32_sim.apimachinery.meta import get_labels
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.service_account_tokens import NAME_ANNOTATION, UID_ANNOTATION
from kube32_sim.apis.sim.unknown_data import UNKNOWN_VALUE

_DATA_FIELDS = ("data", "stringData")  # Kubernetes merges the second into the first, but kube32 stores what it is sent.
_HARMLESS_FIELDS = ("apiVersion", "kind", "metadata", "type", "immutable")
_OWNER_ANNOTATIONS = (NAME_ANNOTATION, UID_ANNOTATION, "meta.helm.sh/release-name", "meta.helm.sh/release-namespace")
"""Annotations that name a Secret's owner. Without them, the token controller deletes it, or Helm refuses to own it."""


def hide_values(secret: JsonObject) -> JsonObject:
    """Return a Secret with the keys of its data and annotations, but not their values."""
    hidden = {name: value for name, value in secret.items() if name in _HARMLESS_FIELDS}
    if keys := _list_keys(secret):
        hidden["data"] = dict.fromkeys(keys, UNKNOWN_VALUE)
    return _hide_annotations(hidden)


def hide_secrets_in(obj: JsonObject) -> JsonObject:
    """Return an object of any kind without the values of the Secrets that it is or contains.

    The result equals `obj` if there are none.
    """
    if (obj["apiVersion"], obj["kind"]) == ("v1", "Secret"):
        return hide_values(obj)
    if obj["kind"] == "ConfigMap" and _is_helm_release(obj):
        return _hide_annotations({**obj, "data": dict.fromkeys(obj["data"], UNKNOWN_VALUE)})
    hidden: JsonObject = _hide_nested_secrets(obj)
    return obj if hidden == obj else _hide_annotations(hidden)


def _is_helm_release(config_map: JsonObject) -> bool:
    """Return whether Helm's ConfigMap driver keeps a release here. A release includes the chart's Secrets."""
    labels = get_labels(config_map)
    is_from_helm = labels.get("owner") == "helm" or labels.get("OWNER") == "TILLER"
    return is_from_helm and "release" in (config_map.get("data") or ())


def _hide_nested_secrets(value: Any) -> Any:
    """Hide each Secret at any depth. Custom resources such as Crossplane's Object hold whole manifests."""
    if isinstance(value, list):
        return [_hide_nested_secrets(item) for item in value]
    if not isinstance(value, dict):
        return value
    if (value.get("apiVersion"), value.get("kind")) == ("v1", "Secret"):
        # The other fields stay, because the resource's schema may require them, as for a reference to a Secret.
        data = {name: value[name] for name in _DATA_FIELDS if isinstance(value.get(name), dict)}
        return _hide_annotations(value | {name: dict.fromkeys(keys, UNKNOWN_VALUE) for name, keys in data.items()})
    return {name: _hide_nested_secrets(item) for name, item in value.items()}


def _list_keys(secret: JsonObject) -> list[str]:
    return [key for name in _DATA_FIELDS if isinstance(secret.get(name), dict) for key in secret[name]]


def _hide_annotations(obj: JsonObject) -> JsonObject:
    # Any annotation may repeat the data. Those of kubectl, kapp, Rancher and OpenShift do, and some compress it.
    match obj:
        case {"metadata": {"annotations": dict(annotations)} as metadata}:
            return {**obj, "metadata": {**metadata, "annotations": _keep_annotation_names(annotations)}}
    return obj


def _keep_annotation_names(annotations: Mapping[str, str]) -> dict[str, str]:
    hidden = {name: value if name in _OWNER_ANNOTATIONS else UNKNOWN_VALUE for name, value in annotations.items()}
    # An apply removes the fields that only the previous manifest had, so it needs their names.
    with suppress(KeyError, orjson.JSONDecodeError, orjson.JSONEncodeError, RecursionError):
        hidden[LAST_APPLIED] = orjson.dumps(_keep_field_names(orjson.loads(annotations[LAST_APPLIED]))).decode()
    return hidden


def _keep_field_names(value: Any) -> JsonObject | None:
    return {name: _keep_field_names(item) for name, item in value.items()} if isinstance(value, dict) else None
