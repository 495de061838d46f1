"""What objects count for in ResourceQuotas, by the names quotas use.  Pure.

Admission refuses by it (`apiserver.admission.plugins.quota`), and a loop tells of it in the status of quotas.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from kube32_sim.apimachinery.errors import qualified_resource
from kube32_sim.apimachinery.quantity import NANO, Quantity, add, from_nanos, parse, parse_resource_list
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apis.core.pod.resources import ResourceList, pod_requests_and_limits
from kube32_sim.apis.default_classes import get_storage_class

PODS = ("", "pods")
CLAIMS = ("", "persistentvolumeclaims")
SERVICES = ("", "services")
ONE = parse("1")
ZERO = parse("0")
_OBJECT_COUNT_RESOURCES = frozenset(
    ("pods", "services", "secrets", "configmaps", "persistentvolumeclaims", "replicationcontrollers", "resourcequotas")
)
_COMPUTE_RESOURCES = ("cpu", "memory", "ephemeral-storage")
_STORAGE_CLASS_SUFFIX = ".storageclass.storage.k8s.io/"


def group_resource_for(name: str) -> GroupResource | None:
    """The type whose objects a name counts; None for names that mean nothing."""
    if name.startswith("count/"):
        plural, _, group = name.removeprefix("count/").partition(".")
        return group, plural
    if name in _OBJECT_COUNT_RESOURCES:
        return "", name
    if name.startswith("services."):
        return SERVICES
    if name == "requests.storage" or _STORAGE_CLASS_SUFFIX in name:
        return CLAIMS
    return PODS if name in _COMPUTE_RESOURCES or name.startswith(("requests.", "limits.")) else None


def hard_limits(quota: JsonObject) -> ResourceList:
    return parse_resource_list((quota.get("spec") or {}).get("hard"))


def total_usage(
    spec: JsonObject, names: Iterable[str], group_resource: GroupResource, objects: Iterable[JsonObject]
) -> ResourceList:
    """What objects of a type count for together, by those names; spec: of the quota, whose scopes hold."""
    used = dict.fromkeys(names, ZERO)
    for obj in objects:
        for name, amount in scoped_usage(spec, used, group_resource, obj).items():
            used[name] = add(used[name], amount)
    return used


def scoped_usage(
    spec: JsonObject, names: Iterable[str], group_resource: GroupResource, obj: JsonObject
) -> ResourceList:
    """What one object counts for in a quota, by those of the names that it counts for at all."""
    if not matches_scopes(spec, group_resource, obj):
        return {}
    amounts = object_usage(group_resource, obj)
    return {name: amounts[name] for name in names if name in amounts}


def object_usage(group_resource: GroupResource, obj: JsonObject) -> ResourceList:
    """What one object counts for."""
    group, plural = group_resource
    found: ResourceList = {f"count/{qualified_resource(group, plural)}": ONE}
    if group == "" and plural in _OBJECT_COUNT_RESOURCES:
        found[plural] = ONE
    if group_resource == PODS:
        return _pod_usage(obj, found)
    if group_resource == SERVICES:
        found.update(_service_usage(obj))
    if group_resource == CLAIMS:
        found.update(_claim_usage(obj))
    return found


def _pod_usage(pod: JsonObject, found: ResourceList) -> ResourceList:
    if pod.get("status", {}).get("phase") in ("Succeeded", "Failed"):
        return {name: amount for name, amount in found.items() if name.startswith("count/")}
    requests, limits = pod_requests_and_limits(pod["spec"])
    return found | _compute_usage(requests, limits)


def _compute_usage(requests: Mapping[str, Any], limits: Mapping[str, Any]) -> dict[str, Any]:
    """Requests and limits by the names quotas have for them: an extended resource is counted by its requests only."""
    found: dict[str, Any] = {}
    for name, amount in requests.items():
        found[f"requests.{name}"] = amount
        if name in _COMPUTE_RESOURCES or name.startswith("hugepages-"):
            found[name] = amount
    found.update((f"limits.{name}", amount) for name, amount in limits.items() if name in _COMPUTE_RESOURCES)
    return found


_REQUIRED_RESOURCES = frozenset(f"{kind}{name}" for kind in ("", "requests.", "limits.") for name in ("cpu", "memory"))


def find_missing_resources(names: Iterable[str], spec: JsonObject) -> dict[str, list[str]]:
    """Which containers do not say what they ask for, by the names a quota limits: cpu and memory need a figure.

    A pod that says what it asks for as a whole need not say it of its containers.
    """
    resources = spec.get("resources") or {}
    if resources.get("requests") or resources.get("limits"):
        return {}
    wanted = _REQUIRED_RESOURCES.intersection(names)
    found: dict[str, set[str]] = {}
    for container in (*(spec.get("containers") or ()), *(spec.get("initContainers") or ())):
        given = container.get("resources") or {}
        has = _compute_usage(given.get("requests") or {}, given.get("limits") or {})
        for name in wanted - has.keys():
            found.setdefault(name, set()).add(container.get("name", ""))
    return {name: sorted(found[name]) for name in sorted(found)}


def _service_usage(service: JsonObject) -> Iterator[tuple[str, Quantity]]:
    spec = service.get("spec") or {}
    kind, ports = spec.get("type", "ClusterIP"), spec.get("ports") or []
    if kind == "LoadBalancer":
        yield "services.loadbalancers", ONE
        if spec.get("allocateLoadBalancerNodePorts") is False:
            ports = [port for port in ports if port.get("nodePort")]
    if kind in ("NodePort", "LoadBalancer"):
        yield "services.nodeports", parse(str(len(ports)))


def _claim_usage(claim: JsonObject) -> Iterator[tuple[str, Quantity]]:
    """The larger of what a claim asks for and what is being given to it, in whole bytes."""
    spec, name = claim["spec"], get_storage_class(claim)
    of_class = f"{name}{_STORAGE_CLASS_SUFFIX}" if name else ""
    if of_class:
        yield f"{of_class}persistentvolumeclaims", ONE
    asked = (spec.get("resources") or {}).get("requests") or {}
    given = (claim.get("status") or {}).get("allocatedResources") or {}
    sizes = [parse(each["storage"]) for each in (asked, given) if "storage" in each]
    if sizes:
        size = max(sizes, key=lambda size: size.nanos)
        size = from_nanos(size.value * NANO, size.format)
        yield "requests.storage", size
        if of_class:
            yield f"{of_class}requests.storage", size


# scopes


def matches_scopes(spec: Mapping[str, Any], group_resource: GroupResource, obj: JsonObject) -> bool:
    """Whether a quota's scopes include an object; scopes are about pods, and one is about claims."""
    scopes = [{"scopeName": scope, "operator": "Exists"} for scope in spec.get("scopes") or ()]
    selector = (spec.get("scopeSelector") or {}).get("matchExpressions") or ()
    return all(_matches_scope(each, group_resource, obj) for each in (*scopes, *selector))


def _matches_scope(expression: JsonObject, group_resource: GroupResource, obj: JsonObject) -> bool:
    scope = expression.get("scopeName", "")
    if group_resource == CLAIMS:
        return scope == "VolumeAttributesClass" and _matches_operator(expression, _attribute_classes(obj))
    if group_resource != PODS:
        return False
    if scope == "PriorityClass":
        name = obj["spec"].get("priorityClassName", "")
        return _matches_operator(expression, {name} if name else set())
    return _pod_matches_scope(scope, obj)


def _matches_operator(expression: JsonObject, names: set[str]) -> bool:
    operator, values = expression.get("operator"), set(expression.get("values") or ())
    if operator == "In":
        return bool(names & values)
    if operator == "NotIn":
        return not names & values
    return bool(names) is (operator == "Exists")


def _attribute_classes(claim: JsonObject) -> set[str]:
    """The classes a claim has, wants, or is on its way to."""
    status = claim.get("status") or {}
    target = (status.get("modifyVolumeStatus") or {}).get("targetVolumeAttributesClassName")
    names = (claim["spec"].get("volumeAttributesClassName"), status.get("currentVolumeAttributesClassName"), target)
    return {name for name in names if name}


def _pod_matches_scope(scope: str, pod: JsonObject) -> bool:
    spec = pod["spec"]
    if scope in ("Terminating", "NotTerminating"):
        return (spec.get("activeDeadlineSeconds") is not None) is (scope == "Terminating")
    if scope in ("BestEffort", "NotBestEffort"):
        return (pod.get("status", {}).get("qosClass") == "BestEffort") is (scope == "BestEffort")
    return scope == "CrossNamespacePodAffinity" and _has_cross_namespace_affinity(spec.get("affinity") or {})


def _has_cross_namespace_affinity(affinity: JsonObject) -> bool:
    """Whether a pod's place depends on pods of other namespaces."""
    for kind in ("podAffinity", "podAntiAffinity"):
        given = affinity.get(kind) or {}
        terms = list(given.get("requiredDuringSchedulingIgnoredDuringExecution") or ())
        preferred = given.get("preferredDuringSchedulingIgnoredDuringExecution") or ()
        terms += [each.get("podAffinityTerm") or {} for each in preferred]
        if any(term.get("namespaces") or term.get("namespaceSelector") is not None for term in terms):
            return True
    return False
