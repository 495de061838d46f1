"""Helpers that build pods and return their validation errors."""

from __future__ import annotations

from typing import Any

from kube32_sim.apimachinery.types import JsonObject
from tests.support.objects import pod_manifest
from tests.support.strategies import error_texts, run_create, run_update

AT = "spec.containers[0]"


def pod_errors(container: JsonObject | None = None, **spec: Any) -> list[str]:
    return error_texts(run_create(pod_manifest(container, **spec))[1])


def annotated_pod(annotations: dict[str, str], container: JsonObject | None = None, **spec: Any) -> JsonObject:
    body = pod_manifest(container, **spec)
    body["metadata"]["annotations"] = annotations
    return body


def pod_status_errors(old: JsonObject, status: JsonObject) -> list[str]:
    """Return the errors of a status update."""
    return error_texts(run_update(old, {**pod_manifest(), "status": status}, "status")[1])
