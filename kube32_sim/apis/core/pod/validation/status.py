"""Validate pod status updates."""

from collections.abc import Iterator, Sequence

from kube32_sim.apimachinery.errors import (
    FieldError,
    duplicate,
    forbidden_field,
    invalid_value,
    required,
)
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.validation.names import (
    validate_dns1123_label,
    validate_dns1123_subdomain,
    validate_qualified_name,
    validate_user_or_group_id,
)
from kube32_sim.apis.core.pod.validation import formatting
from kube32_sim.apis.core.pod.validation.update import validate_annotation_changes
from kube32_sim.apis.ip_validation import get_ip_warnings, is_dual_stack, validate_ip
from kube32_sim.apis.validation import (
    record_unique,
    validate_format,
    validate_immutable,
    validate_optional_enum,
    validate_required,
)

_SYSTEM_CONDITIONS = ("PodScheduled", "Ready", "Initialized")
_EPHEMERAL_STATUSES = "ephemeralContainerStatuses"
_SPEC_FIELDS = {"containerStatuses": "containers", "initContainerStatuses": "initContainers", _EPHEMERAL_STATUSES: ""}
"""The containers of each list of statuses. An ephemeral container never restarts and has no resources to look up."""
_CONTAINER_FIELDS = ("containers", "initContainers")
_HEALTH_STATES = ("Healthy", "Unhealthy", "Unknown")


def validate_pod_status(new: JsonObject, old: JsonObject) -> list[FieldError]:
    """Validate a write to a pod's status subresource."""
    errors = validate_annotation_changes(new, old)
    status = new.get("status", {})
    old_status = old.get("status", {})
    spec = old["spec"]
    for index, condition in enumerate(status.get("conditions") or ()):
        kind = condition.get("type", "")
        subpath = f"status.conditions[{index}]"
        errors += _validate_generation(condition, subpath)
        if kind not in _SYSTEM_CONDITIONS:
            errors += validate_format(kind, validate_qualified_name, f"{subpath}.Type")
    nominated = status.get("nominatedNodeName")
    if nominated and nominated != old_status.get("nominatedNodeName"):
        errors += validate_format(nominated, validate_dns1123_subdomain, "status.nominatedNodeName")
        if spec.get("nodeName"):
            reason = "may not be set on pods that are already bound to a node"
            errors.append(forbidden_field("status.nominatedNodeName", reason))
    errors += _validate_generation(status, "status")
    errors += validate_immutable(status.get("qosClass", ""), old_status.get("qosClass", ""), "status.qosClass")
    reported = list(filter(status.get, _SPEC_FIELDS))
    for field in filter(old_status.get, reported):
        if field == _EPHEMERAL_STATUSES or not can_restart_all_containers(spec):
            errors += _validate_transitions(status, old_status, field, spec)
    if claims := status.get("resourceClaimStatuses"):
        errors += _validate_claims(claims, spec)
    if (claim := status.get("extendedResourceClaimStatus")) is not None:
        errors += _validate_extended_resource_claim(claim, spec)
    errors += _validate_addresses(status.get("podIPs") or (), old_status.get("podIPs") or (), "status.podIPs")
    errors += _validate_host_addresses(status, old_status)
    for field in reported:
        errors += _validate_container_users(status[field], spec, f"status.{field}")
    for field in reported:
        errors += _validate_allocated_resources(status[field], spec, field)
    return errors


def get_pod_status_warnings(pod: JsonObject) -> list[str]:
    """Return warnings for non-canonical addresses in `podIPs` and `hostIPs`."""
    return [
        text
        for field in ("podIPs", "hostIPs")
        for index, item in enumerate(pod.get("status", {}).get(field) or ())
        for text in get_ip_warnings(item.get("ip", ""), f"status.{field}[{index}].ip")
    ]


def _validate_generation(reported: JsonObject, path: str) -> list[FieldError]:
    generation = reported.get("observedGeneration", 0)
    if generation >= 0:
        return []
    return [invalid_value(f"{path}.observedGeneration", generation, "must be a non-negative integer")]


def _validate_transitions(new: JsonObject, old: JsonObject, field: str, spec: JsonObject) -> list[FieldError]:
    """Reject status changes that take a non-restartable container out of the terminated state."""
    containers: dict[str, JsonObject] = {}
    for item in spec.get(_SPEC_FIELDS[field]) or ():
        containers.setdefault(item.get("name", ""), item)
    running = {item.get("name", "") for item in new[field] if "terminated" not in (item.get("state") or {})}
    errors: list[FieldError] = []
    for index, status in enumerate(old[field]):
        terminated = (status.get("state") or {}).get("terminated")
        name = status.get("name", "")
        if terminated is None or name not in running:
            continue
        container = containers.get(name)
        if container is None or not should_restart(container, spec, terminated.get("exitCode", 0)):
            reason = "may not be transitioned to non-terminated state"
            errors.append(forbidden_field(f"status.{field}[{index}].state", reason))
    return errors


def can_restart_all_containers(spec: JsonObject) -> bool:
    """Return whether any container has a `RestartAllContainers` rule."""
    return any(
        rule.get("action") == "RestartAllContainers"
        for field in _CONTAINER_FIELDS
        for container in spec.get(field) or ()
        for rule in container.get("restartPolicyRules") or ()
    )


def should_restart(container: JsonObject, spec: JsonObject, exit_code: int) -> bool:
    """Return whether a container that exited with `exit_code` should be restarted.

    The container's restart rules are checked first, then its `restartPolicy`, which defaults to the pod's policy.
    """
    policy = container.get("restartPolicy")
    if policy:
        for rule in container.get("restartPolicyRules") or ():
            codes = rule.get("exitCodes") or {}
            if (exit_code in (codes.get("values") or ())) is (codes.get("operator") == "In"):
                return True
    policy = policy or spec.get("restartPolicy", "Always")
    return policy == "Always" or (policy == "OnFailure" and exit_code != 0)


def _validate_claims(statuses: Sequence[JsonObject], spec: JsonObject) -> list[FieldError]:
    names = {claim.get("name") for claim in spec.get("resourceClaims") or ()}
    errors: list[FieldError] = []
    seen: set[str] = set()
    for index, status in enumerate(statuses):
        subpath = f"status.resourceClaimStatuses[{index}].name"
        name = status.get("name", "")
        if name not in names:
            errors.append(invalid_value(subpath, name, "must match the name of an entry in `spec.resourceClaims`"))
        errors += record_unique(name, seen, subpath)
        if (claim := status.get("resourceClaimName")) is not None:
            subpath = f"status.resourceClaimStatuses[{index}].resourceClaimName"
            errors += validate_format(claim, validate_dns1123_subdomain, subpath)
    return errors


def _validate_extended_resource_claim(status: JsonObject, spec: JsonObject) -> list[FieldError]:
    """Validate that `extendedResourceClaimStatus` maps existing container requests to claim requests."""
    path = "status.extendedResourceClaimStatus"
    mappings = status.get("requestMappings") or ()
    errors = [] if mappings else [required(f"{path}.requestMappings", "at least one request mapping is required")]
    containers = {item.get("name", ""): item for field in reversed(_CONTAINER_FIELDS) for item in spec.get(field) or ()}
    seen: set[tuple[str, ...]] = set()
    for index, mapping in enumerate(mappings):
        subpath = f"{path}.requestMappings[{index}]"
        key = tuple(mapping.get(field, "") for field in _MAPPING_FIELDS)
        container = containers.get(key[0])
        if container is None:
            errors.append(invalid_value(f"{subpath}.containerName", key[0], _NO_CONTAINER_MSG))
        elif key[1] not in ((container.get("resources") or {}).get("requests") or {}):
            errors.append(invalid_value(f"{subpath}.resourceName", key[1], _NO_REQUEST_MSG))
        errors += validate_format(key[2], validate_dns1123_label, f"{path}.requestName")
        if key in seen:
            errors += [
                duplicate(f"{subpath}.{field}", value) for field, value in zip(_MAPPING_FIELDS, key, strict=True)
            ]
        seen.add(key)
    subpath = f"{path}.resourceClaimName"
    name = status.get("resourceClaimName", "")
    return errors + validate_required(name, validate_dns1123_subdomain, subpath)


_MAPPING_FIELDS = ("containerName", "resourceName", "requestName")
_NO_CONTAINER_MSG = "must match the name of an entry in spec.initContainers.name or spec.containers.name"
_NO_REQUEST_MSG = (
    "must match the extended resource name of an entry in spec.initContainers.resources.requests or "
    "spec.containers.resources.requests"
)


def _validate_addresses(addresses: Sequence[JsonObject], old: Sequence[JsonObject], path: str) -> list[FieldError]:
    """Validate a list of IPs with at most one per family. Invalid IPs that are already stored are tolerated."""
    errors: list[FieldError] = []
    texts = [item.get("ip", "") for item in addresses]
    existing = {item.get("ip", "") for item in old}
    for index, text in enumerate(texts):
        if text not in existing:
            errors += validate_ip(text, f"{path}[{index}]")
    if len(texts) > 2 or (len(texts) == 2 and not is_dual_stack(texts)):
        reason = "may specify no more than one IP for each IP family"
        errors.append(invalid_value(path, formatting.to_go_node_addresses(addresses), reason))
    return errors


def _validate_host_addresses(status: JsonObject, old: JsonObject) -> list[FieldError]:
    addresses = status.get("hostIPs")
    if not addresses:
        return []
    first = addresses[0].get("ip", "")
    errors: list[FieldError] = []
    if first != status.get("hostIP", ""):
        errors.append(invalid_value("status.hostIPs[0].ip", first, "must be equal to `hostIP`"))
    return errors + _validate_addresses(addresses, old.get("hostIPs") or (), "status.hostIPs")


def _validate_container_users(statuses: Sequence[JsonObject], spec: JsonObject, path: str) -> list[FieldError]:
    windows = (spec.get("os") or {}).get("name") == "windows"
    errors: list[FieldError] = []
    for index, status in enumerate(statuses):
        user = (status.get("user") or {}).get("linux")
        subpath = f"{path}[{index}].user.linux"
        if user is not None and windows:
            errors.append(forbidden_field(subpath, "cannot be set for a windows pod"))
        elif user is not None:
            errors += [
                invalid_value(id_path, number, reason)
                for id_path, number in _iter_ids(user, subpath)
                for reason in validate_user_or_group_id(number)
            ]
    return errors


def _iter_ids(user: JsonObject, path: str) -> Iterator[tuple[str, int]]:
    for field in ("uid", "gid"):
        yield f"{path}.{field}", user.get(field, 0)
    for index, group in enumerate(user.get("supplementalGroups") or ()):
        yield f"{path}.supplementalGroups[{index}]", group


def _validate_allocated_resources(statuses: Sequence[JsonObject], spec: JsonObject, field: str) -> list[FieldError]:
    """Validate each container's `allocatedResourcesStatus` against its requests and claims."""
    by_name = {container.get("name", ""): container for container in spec.get(_SPEC_FIELDS[field]) or ()}
    errors: list[FieldError] = []
    for index, status in enumerate(statuses):
        resources = status.get("allocatedResourcesStatus")
        if not resources:
            continue
        path = f"status.{field}[{index}].allocatedResourcesStatus"
        if field == _EPHEMERAL_STATUSES:
            errors.append(forbidden_field(path, "must not be specified in container status"))
            continue
        container = by_name.get(status.get("name", ""))
        for number, resource in enumerate(resources):
            subpath = f"{path}[{number}]"
            if container is not None:
                errors += _validate_resource_is_requested(resource.get("name", ""), container, f"{subpath}.name")
            errors += _validate_resource_health(resource.get("resources") or (), f"{subpath}.resources")
    return errors


def _validate_resource_is_requested(name: str, container: JsonObject, path: str) -> list[FieldError]:
    resources = container.get("resources") or {}
    if name.startswith("claim:"):
        names = {
            f"claim:{claim.get('name', '')}" + (f"/{claim['request']}" if claim.get("request") else "")
            for claim in resources.get("claims") or ()
        }
        reason = (
            "must match one of the container's resource claims in a format 'claim:<claimName>/<request>' or "
            "'claim:<claimName>' if request is empty"
        )
    else:
        names = set(resources.get("requests") or ())
        reason = "must match one of the container's resource requests"
    return [] if name in names else [invalid_value(path, name, reason)]


def _validate_resource_health(resources: Sequence[JsonObject], path: str) -> list[FieldError]:
    errors: list[FieldError] = []
    seen: set[str] = set()
    for index, resource in enumerate(resources):
        health = resource.get("health", "")
        identifier = resource.get("resourceID", "")
        errors += validate_optional_enum(health, _HEALTH_STATES, f"{path}[{index}].health")
        errors += record_unique(identifier, seen, f"{path}[{index}].resourceID")
    return errors
