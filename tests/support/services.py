"""Write Services and allocate their addresses and ports, without a server."""

from typing import Any

import pytest

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apiserver.registry.service_allocation import ServiceAllocators, allocate
from tests.support.objects import service_manifest
from tests.support.strategies import create_valid, run_create, run_update, update_valid


def create_service(allocators: ServiceAllocators | None = None, **spec: Any) -> JsonObject:
    """Store a valid Service. Without `allocators`, it is the only one in its cluster."""
    allocators = allocators or ServiceAllocators()
    obj = create_valid(service_manifest(**spec))
    allocate(obj, None, allocators)
    allocators.observe(obj, None)
    return obj


def update_service(old: JsonObject, allocators: ServiceAllocators, **spec: Any) -> JsonObject:
    """Return the result of replacing a Service's spec."""
    obj = update_valid(old, service_manifest(**spec))
    allocate(obj, old, allocators)
    return obj


def patch_service(old: JsonObject, allocators: ServiceAllocators, **spec: Any) -> JsonObject:
    """Return the result of merging fields into a Service's spec."""
    return update_service(old, allocators, **old["spec"] | spec)


def allocation_error(allocators: ServiceAllocators, old: JsonObject | None = None, **spec: Any) -> str:
    """Return why a new Service, or an update of `old`, cannot get its addresses or ports."""
    body = service_manifest(**spec)
    obj, *_ = run_create(body) if old is None else run_update(old, body)
    with pytest.raises(ApiError) as caught:
        allocate(obj, old, allocators)
    assert caught.value.code == 422
    return caught.value.message.removeprefix('Service "s" is invalid: ')
