"""Admission contexts and stored objects for the admission plugin tests."""

from __future__ import annotations

import copy
from collections.abc import Sequence
from typing import Any

import pytest

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.strategy import WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apiserver.admission import plugins
from kube32_sim.apiserver.admission.plugins import AdmissionConfig
from tests.support import objects
from tests.support.strategies import NOW, TABLE

Objects = dict[tuple[str, str], list[JsonObject]]


class Stored:
    """A cluster that holds what a test says, and an active namespace `ns`."""

    def __init__(self, objects: Objects) -> None:
        self.objects = {("", "namespaces"): [{"metadata": {"name": "ns"}, "status": {"phase": "Active"}}], **objects}

    def get(self, storage: tuple[str, str], namespace: str, name: str) -> JsonObject | None:
        return next((each for each in self.objects.get(storage, ()) if each["metadata"]["name"] == name), None)

    def list(self, storage: tuple[str, str], namespace: str = "") -> Sequence[JsonObject]:
        return self.objects.get(storage, [])


def context(plural: str, objects: Objects | None = None, group: str = "", **rest: Any) -> WriteContext:
    row = TABLE.by_path(group, "v1", plural)
    assert row is not None
    full = {
        "namespace": "ns" if row.namespaced else "",
        "name": "p",
        "now": NOW,
        "cluster": Stored(objects or {}),
        **rest,
    }
    return WriteContext(row, **full)


def pod(**spec: Any) -> JsonObject:
    full = {"containers": [{"name": "app", "image": "i", "resources": {}}], **spec}
    return objects.pod("p", spec=copy.deepcopy(full))


def mutated(obj: JsonObject, where: WriteContext, config: AdmissionConfig | None = None) -> list[str]:
    return list(plugins.mutate("create", obj, None, where, config or AdmissionConfig()))


def refusal(obj: JsonObject, where: WriteContext, config: AdmissionConfig | None = None) -> ApiError:
    """Why a create is refused, by mutation or after it."""
    try:
        mutated(obj, where, config)
        plugins.validate("create", obj, None, where, config or AdmissionConfig())
    except ApiError as error:
        return error
    pytest.fail("the create was accepted")
