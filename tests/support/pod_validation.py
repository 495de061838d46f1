"""Pods for tests of their rules, and what is refused of them."""

from __future__ import annotations

from typing import Any

from kube32_sim.apimachinery.types import JsonObject
from tests.support.objects import pod_manifest
from tests.support.strategies import changed, created, texts

AT = "spec.containers[0]"


def refused(container: JsonObject | None = None, **spec: Any) -> list[str]:
    return texts(created(pod_manifest(container, **spec))[1])


def annotated(annotations: dict[str, str], container: JsonObject | None = None, **spec: Any) -> JsonObject:
    body = pod_manifest(container, **spec)
    body["metadata"]["annotations"] = annotations
    return body


def after(old: JsonObject, status: JsonObject) -> list[str]:
    """What is refused of a report."""
    return texts(changed(old, {**pod_manifest(), "status": status}, "status")[1])
