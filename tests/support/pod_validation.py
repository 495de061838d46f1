"""Helpers that build pods and return their validation errors."""

from typing import Any

from kube32_sim.apimachinery.types import JsonObject
from tests.support.objects import pod_manifest, with_metadata
from tests.support.strategies import create_errors, update_errors

AT = "spec.containers[0]"


def pod_errors(container: JsonObject | None = None, **spec: Any) -> list[str]:
    return create_errors(pod_manifest(container, **spec))


def annotated_pod(annotations: dict[str, str], container: JsonObject | None = None, **spec: Any) -> JsonObject:
    return with_metadata(pod_manifest(container, **spec), annotations=annotations)


def pod_status_errors(old: JsonObject, status: JsonObject) -> list[str]:
    """Return the errors of a status update."""
    return update_errors(old, {**pod_manifest(), "status": status}, "status")
