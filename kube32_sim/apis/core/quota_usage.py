"""Compute the ResourceQuota usage of objects, for both quota admission and the quota controller."""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import lru_cache, partial
from math import inf
from typing import Any, NamedTuple

from kube32_sim.apimachinery.clock.timestamps import parse_time
from kube32_sim.apimachinery.errors import qualify_resource
from kube32_sim.apimachinery.group_resources import CLAIMS, PODS, RESOURCE_CLAIMS, SERVICES
from kube32_sim.apimachinery.quantity import NANO, Quantity, add, from_nanos, parse, parse_resource_list
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apis.core.pod.requests import get_resized_resources
from kube32_sim.apis.core.pod.resources import ResourceList, compute_pod_requests_and_limits
from kube32_sim.apis.core.pod.state import iter_pod_affinity_terms
from kube32_sim.apis.core.quota_validation import COMPUTE_RESOURCES
from kube32_sim.apis.default_classes import get_storage_class
from kube32_sim.apis.kube32.peripherals import find_counted_resource, list_spellings
from kube32_sim.apis.resource.pod_claims import MAX_DEVICES_PER_CLAIM, list_alternatives

ONE = parse("1")
ZERO = parse("0")
_OBJECT_COUNT_RESOURCES = frozenset(
    ("pods", "services", "secrets", "configmaps", "persistentvolumeclaims", "replicationcontrollers", "resourcequotas")
)
_STORAGE_CLASS_SUFFIX = ".storageclass.storage.k8s.io/"
_DEVICE_CLASS_SUFFIX = ".deviceclass.resource.k8s.io/devices"


Scopes = frozenset[tuple[str, str]]  # scope names, each with a class name or ""


class ObjectUsage(NamedTuple):
    """An object's usage by quota resource name, and the quota scopes that it is in.

    `expires_at` is the result of `compute_usage_expiry`.
    """

    scopes: Scopes
    amounts: frozenset[tuple[str, Quantity]]
    expires_at: float


_intern_usage = lru_cache(maxsize=1024)(ObjectUsage)  # Most pods share their usage with many others.


def find_group_resource(name: str) -> GroupResource | None:
    """Return the group-resource that a quota resource name applies to, or None if the name is unknown."""
    if name in ("count/events", "count/events.events.k8s.io"):  # Upstream never counts Events.
        return None
    if name.startswith("count/"):
        plural, _, group = name.removeprefix("count/").partition(".")
        return group, plural
    if name in _OBJECT_COUNT_RESOURCES:
        return "", name
    if name.startswith("services."):
        return SERVICES
    if name == "requests.storage" or _STORAGE_CLASS_SUFFIX in name:
        return CLAIMS
    if name.endswith(_DEVICE_CLASS_SUFFIX):
        return RESOURCE_CLAIMS
    return PODS if name in COMPUTE_RESOURCES or name.startswith(("requests.", "limits.", "hugepages-")) else None


def parse_hard_limits(quota: JsonObject) -> ResourceList:
    return parse_resource_list((quota.get("spec") or {}).get("hard"))


@lru_cache(maxsize=1024)
def get_usage_summarizer(
    group_resource: GroupResource, *, counts_units: bool = False
) -> Callable[[JsonObject], ObjectUsage]:
    """Return the function that computes an object's usage for any quota, for use with `StoredObject.summarize`."""
    return partial(_summarize_usage, group_resource, counts_units=counts_units)


def _summarize_usage(group_resource: GroupResource, obj: JsonObject, *, counts_units: bool = False) -> ObjectUsage:
    amounts = compute_object_usage(group_resource, obj, counts_units=counts_units)
    expires_at = compute_usage_expiry(group_resource, obj)
    return _intern_usage(_find_scopes(group_resource, obj), frozenset(amounts.items()), expires_at)


def compute_usage_expiry(group_resource: GroupResource, obj: JsonObject) -> float:
    """Return the Unix time from which a terminating pod is only counted by `count/pods`, or else infinity.

    A pod that is stuck on a lost node must not block its replacement. As upstream does, add the grace period to the
    deletionTimestamp, which already includes it.
    """
    metadata = obj.get("metadata", {})
    if group_resource != PODS or "deletionTimestamp" not in metadata:
        return inf
    return parse_time(metadata["deletionTimestamp"]) + int(metadata.get("deletionGracePeriodSeconds", 0))


def compute_total_usage(
    spec: JsonObject, names: Iterable[str], group_resource: GroupResource, usages: Iterable[ObjectUsage], now: float
) -> ResourceList:
    """Sum the usage of the resources `names` over the objects that match the scopes of a quota spec."""
    used = dict.fromkeys(names, ZERO)
    expressions = _list_scope_expressions(spec)
    for usage, count in Counter(usages).items():
        if all(_matches_scope(expression, group_resource, usage.scopes) for expression in expressions):
            for name, amount in usage.amounts:
                if name in used and (now < usage.expires_at or name.startswith("count/")):
                    used[name] = add(used[name], from_nanos(amount.nanos * count, amount.format))
    return used


def compute_scoped_usage(
    spec: JsonObject,
    names: Iterable[str],
    group_resource: GroupResource,
    obj: JsonObject,
    *,
    counts_units: bool = False,
) -> ResourceList:
    """Return an object's usage of the named quota resources, or {} if it is outside the quota's scopes."""
    if not matches_scopes(spec, group_resource, obj):
        return {}
    amounts = compute_object_usage(group_resource, obj, counts_units=counts_units)
    return {name: amounts[name] for name in names if name in amounts}


def compute_object_usage(group_resource: GroupResource, obj: JsonObject, *, counts_units: bool = False) -> ResourceList:
    """Return the usage of one object, by quota resource name.

    With `counts_units`, a named pin or bus counts as one of its kind, and both spellings of a resource are the same.
    """
    group, plural = group_resource
    usage: ResourceList = {f"count/{qualify_resource(group, plural)}": ONE}
    if group == "" and plural in _OBJECT_COUNT_RESOURCES:
        usage[plural] = ONE
    if group_resource == PODS:
        usage = _compute_pod_usage(obj, usage)
        return usage | _sum_board_hardware(usage) if counts_units else usage
    if group_resource == SERVICES:
        usage.update(_iter_service_usage(obj))
    if group_resource == CLAIMS:
        usage.update(_iter_claim_usage(obj))
    if group_resource == RESOURCE_CLAIMS:
        usage.update(_compute_device_usage(obj))
    return usage


def _compute_pod_usage(pod: JsonObject, usage: ResourceList) -> ResourceList:
    if pod.get("status", {}).get("phase") in ("Succeeded", "Failed"):
        return {name: amount for name, amount in usage.items() if name.startswith("count/")}
    requests, limits = compute_pod_requests_and_limits(_build_resized_spec(pod))
    return usage | _compute_request_and_limit_usage(requests, limits)


def _sum_board_hardware(usage: ResourceList) -> ResourceList:
    totals: ResourceList = {}
    for name, amount in usage.items():
        if resource := find_counted_resource(name.removeprefix("requests.")):
            totals[resource] = add(totals.get(resource, ZERO), amount)
    return {f"requests.{name}": total for resource, total in totals.items() for name in list_spellings(resource)}


def _build_resized_spec(pod: JsonObject) -> JsonObject:
    """Return the pod's spec with the resources that its containers and sidecars hold during an in-place resize."""
    status = pod.get("status", {})
    statuses = (*status.get("containerStatuses", ()), *status.get("initContainerStatuses", ()))
    by_name = {entry.get("name"): entry for entry in statuses}

    def resize(container: JsonObject) -> JsonObject:
        return {**container, "resources": get_resized_resources(container, by_name.get(container["name"], {}), status)}

    spec = pod["spec"]
    init_containers = [
        resize(item) if item.get("restartPolicy") == "Always" else item for item in spec.get("initContainers", ())
    ]
    return {**spec, "containers": list(map(resize, spec.get("containers", ()))), "initContainers": init_containers}


def _compute_request_and_limit_usage(requests: Mapping[str, Any], limits: Mapping[str, Any]) -> dict[str, Any]:
    """Map requests and limits to quota resource names. Extended resources are counted only by requests."""
    usage: dict[str, Any] = {}
    for name, amount in requests.items():
        usage[f"requests.{name}"] = amount
        if name in COMPUTE_RESOURCES or name.startswith("hugepages-"):
            usage[name] = amount
    usage.update((f"limits.{name}", amount) for name, amount in limits.items() if name in COMPUTE_RESOURCES)
    return usage


_REQUIRED_RESOURCES = frozenset(f"{kind}{name}" for kind in ("", "requests.", "limits.") for name in ("cpu", "memory"))


def find_missing_resources(names: Iterable[str], spec: JsonObject) -> dict[str, list[str]]:
    """Map each CPU or memory quota resource in `names` to the containers that do not specify it.

    Resources that every container specifies are omitted. The result is empty if the pod has pod-level resources.
    """
    resources = spec.get("resources") or {}
    if resources.get("requests") or resources.get("limits"):
        return {}
    required = _REQUIRED_RESOURCES.intersection(names)
    missing: dict[str, set[str]] = {}
    for container in (*(spec.get("containers") or ()), *(spec.get("initContainers") or ())):
        declared = container.get("resources") or {}
        present = _compute_request_and_limit_usage(declared.get("requests") or {}, declared.get("limits") or {})
        for name in required - present.keys():
            missing.setdefault(name, set()).add(container.get("name", ""))
    return {name: sorted(missing[name]) for name in sorted(missing)}


def _iter_service_usage(service: JsonObject) -> Iterator[tuple[str, Quantity]]:
    spec = service.get("spec") or {}
    kind = spec.get("type", "ClusterIP")
    ports = spec.get("ports") or []
    if kind == "LoadBalancer":
        yield "services.loadbalancers", ONE
        if spec.get("allocateLoadBalancerNodePorts") is False:
            ports = [port for port in ports if port.get("nodePort")]
    if kind in ("NodePort", "LoadBalancer"):
        yield "services.nodeports", parse(str(len(ports)))


def _iter_claim_usage(claim: JsonObject) -> Iterator[tuple[str, Quantity]]:
    """Yield `(quota resource name, amount)` for a claim's storage and for its storage class's claim count.

    The storage amount is the larger of the requested and allocated sizes, rounded up to whole bytes.
    """
    spec = claim["spec"]
    name = get_storage_class(claim)
    class_prefix = f"{name}{_STORAGE_CLASS_SUFFIX}" if name else ""
    if class_prefix:
        yield f"{class_prefix}persistentvolumeclaims", ONE
    requested = (spec.get("resources") or {}).get("requests") or {}
    allocated = (claim.get("status") or {}).get("allocatedResources") or {}
    sizes = [parse(resources["storage"]) for resources in (requested, allocated) if "storage" in resources]
    if sizes:
        size = max(sizes, key=lambda size: size.nanos)
        size = from_nanos(size.value * NANO, size.format)
        yield "requests.storage", size
        if class_prefix:
            yield f"{class_prefix}requests.storage", size


def is_claim_usage_changed(claim: JsonObject, old: JsonObject) -> bool:
    """Return whether an update changes a PersistentVolumeClaim's usage, or the quota scopes that it is in."""
    return _summarize_usage(CLAIMS, claim) != _summarize_usage(CLAIMS, old)


def _compute_device_usage(claim: JsonObject) -> ResourceList:
    """Return the most devices of each class that a ResourceClaim can be allocated."""
    totals: Counter[str] = Counter()
    for request in (claim["spec"].get("devices") or {}).get("requests") or ():
        largest: Counter[str] = Counter()
        for entry in list_alternatives(request):
            count = MAX_DEVICES_PER_CLAIM if entry.get("allocationMode") == "All" else entry.get("count", 1)
            largest[entry["deviceClassName"]] = max(largest[entry["deviceClassName"]], count)
        totals += largest
    return {f"{name}{_DEVICE_CLASS_SUFFIX}": parse(str(count)) for name, count in totals.items()}


def matches_scopes(spec: Mapping[str, Any], group_resource: GroupResource, obj: JsonObject) -> bool:
    """Return whether an object matches all scopes of a quota. Only pods and claims can match a scope."""
    expressions = _list_scope_expressions(spec)
    return all(_matches_scope(item, group_resource, _find_scopes(group_resource, obj)) for item in expressions)


def _list_scope_expressions(spec: Mapping[str, Any]) -> list[JsonObject]:
    scopes = [{"scopeName": scope, "operator": "Exists"} for scope in spec.get("scopes") or ()]
    return [*scopes, *((spec.get("scopeSelector") or {}).get("matchExpressions") or ())]


def _matches_scope(expression: JsonObject, group_resource: GroupResource, scopes: Scopes) -> bool:
    scope = expression.get("scopeName", "")
    names = {name for other, name in scopes if other == scope}
    if (group_resource, scope) in ((PODS, "PriorityClass"), (CLAIMS, "VolumeAttributesClass")):
        return _matches_operator(expression, names)
    return bool(names)


def _find_scopes(group_resource: GroupResource, obj: JsonObject) -> Scopes:
    if group_resource == CLAIMS:
        return frozenset(("VolumeAttributesClass", name) for name in list_attributes_class_names(obj))
    return frozenset(_iter_pod_scopes(obj) if group_resource == PODS else ())


def _matches_operator(expression: JsonObject, names: set[str]) -> bool:
    operator = expression.get("operator")
    values = set(expression.get("values") or ())
    if operator == "In":
        return bool(names & values)
    if operator == "NotIn":
        return not names & values
    return bool(names) is (operator == "Exists")


def list_attributes_class_names(obj: JsonObject) -> list[str]:
    """Return the VolumeAttributesClasses that a claim or volume requests, has, or is being changed to."""
    status = obj.get("status") or {}
    target = (status.get("modifyVolumeStatus") or {}).get("targetVolumeAttributesClassName")
    names = obj["spec"].get("volumeAttributesClassName"), status.get("currentVolumeAttributesClassName"), target
    return [name for name in names if name]


def _iter_pod_scopes(pod: JsonObject) -> Iterator[tuple[str, str]]:
    spec = pod["spec"]
    yield "NotTerminating" if spec.get("activeDeadlineSeconds") is None else "Terminating", ""
    yield "BestEffort" if pod.get("status", {}).get("qosClass") == "BestEffort" else "NotBestEffort", ""
    if _has_cross_namespace_affinity(spec.get("affinity") or {}):
        yield "CrossNamespacePodAffinity", ""
    if name := spec.get("priorityClassName"):
        yield "PriorityClass", name


def _has_cross_namespace_affinity(affinity: JsonObject) -> bool:
    """Return whether any pod affinity or anti-affinity term has `namespaces` or a `namespaceSelector`."""
    terms = iter_pod_affinity_terms(affinity)
    return any(term.get("namespaces") or term.get("namespaceSelector") is not None for term in terms)
