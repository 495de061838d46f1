"""Admission contexts and stored objects for the admission plugin tests."""

import copy
from collections.abc import Sequence
from typing import Any

import pytest

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.strategy import ObjectReader, WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apiserver.admission.plugins import AdmissionConfig
from tests.support import admission, objects
from tests.support.strategies import NOW, TABLE

Objects = dict[tuple[str, str], list[JsonObject]]


class FakeLookup(ObjectReader):
    """An object lookup with the given objects and an active namespace `ns`."""

    def __init__(self, objects: Objects) -> None:
        self.objects = {("", "namespaces"): [{"metadata": {"name": "ns"}, "status": {"phase": "Active"}}], **objects}

    def get(self, group_resource: tuple[str, str], namespace: str, name: str) -> JsonObject | None:
        return next((obj for obj in self.objects.get(group_resource, ()) if obj["metadata"]["name"] == name), None)

    def list(self, group_resource: tuple[str, str], namespace: str = "") -> Sequence[JsonObject]:
        return self.objects.get(group_resource, [])


def context(plural: str, objects: Objects | None = None, group: str = "", **rest: Any) -> WriteContext:
    resource_type = TABLE.get_by_group_resource((group, plural))
    full = {
        "namespace": "ns" if resource_type.namespaced else "",
        "name": "p",
        "now": NOW,
        "cluster": FakeLookup(objects or {}),
        **rest,
    }
    return WriteContext(resource_type, **full)


def pod_to_admit(**spec: Any) -> JsonObject:
    """Build a pod as admission receives it, with `resources` defaulted. `spec` is copied, since plugins change it."""
    full = {"containers": [{"name": "app", "image": "i", "resources": {}}], **spec}
    return objects.pod("p", spec=copy.deepcopy(full))


def mutated(obj: JsonObject, write_context: WriteContext, config: AdmissionConfig | None = None) -> list[str]:
    config = config or AdmissionConfig()
    admission.mutate("create", obj, None, write_context, config)
    return admission.collect_warnings("create", obj, None, write_context, config)


def validate(verb: str, obj: JsonObject, old: JsonObject | None, write_context: WriteContext) -> None:
    """Run the validating plugins with the default settings."""
    admission.validate(verb, obj, old, write_context, AdmissionConfig())


def admission_error(obj: JsonObject, write_context: WriteContext, config: AdmissionConfig | None = None) -> ApiError:
    """Run mutating and validating admission for a create, and return the expected error."""
    try:
        mutated(obj, write_context, config)
        admission.validate("create", obj, None, write_context, config or AdmissionConfig())
    except ApiError as error:
        return error
    pytest.fail("the create was accepted")
