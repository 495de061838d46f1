"""Validate the resource requests, limits and claims of pods and containers."""

from collections.abc import Callable, Collection, Mapping
from functools import lru_cache

from kube32_sim.apimachinery import leniency
from kube32_sim.apimachinery.errors import (
    NON_NEGATIVE_MSG,
    FieldError,
    duplicate,
    forbidden_field,
    invalid_value,
    not_found_field,
    not_supported,
    required,
)
from kube32_sim.apimachinery.quantity import NANO, Quantity, add, parse, parse_resource_list
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.validation.names import (
    validate_dns1123_label,
    validate_dns1123_subdomain,
    validate_qualified_name,
)
from kube32_sim.apis.core.pod.validation import formatting
from kube32_sim.apis.validation import validate_format

_CONTAINER_RESOURCES = frozenset(("cpu", "memory", "ephemeral-storage"))
_OBJECT_COUNT_NAMES = (
    "pods resourcequotas services replicationcontrollers secrets configmaps persistentvolumeclaims "
    "services.nodeports services.loadbalancers"
)
_QUOTA_NAMES = (
    "requests.cpu requests.memory requests.ephemeral-storage limits.cpu limits.memory limits.ephemeral-storage storage "
    "requests.storage"
)
OBJECT_COUNT_RESOURCES = frozenset(_OBJECT_COUNT_NAMES.split())
_STANDARD_RESOURCES = _CONTAINER_RESOURCES | OBJECT_COUNT_RESOURCES | frozenset(_QUOTA_NAMES.split())
_HUGE_PAGES = "hugepages-"
_CLAIM_SOURCES = ("resourceClaimName", "resourceClaimTemplateName")


def is_huge_page(name: str) -> bool:
    return name.startswith(_HUGE_PAGES)


def is_native_resource(name: str) -> bool:
    """Return whether a resource name has no domain prefix or contains `kubernetes.io/`."""
    return "/" not in name or "kubernetes.io/" in name


def is_extended_resource(name: str) -> bool:
    return (
        not is_native_resource(name)
        and not name.startswith("requests.")
        and not validate_qualified_name(f"requests.{name}")
    )


def is_overcommit_allowed(name: str) -> bool:
    """Return whether the limit of a resource may be omitted or exceed its request."""
    return (is_native_resource(name) and not is_huge_page(name)) or leniency.is_limit_optional(name)


NameValidator = Callable[[str, str], list[FieldError]]


def validate_resource_name(name: str, path: str) -> list[FieldError]:
    """Validate that a resource name is either standard or qualified with a domain."""
    return validate_format(name, _find_resource_name_errors, path)


def _find_resource_name_errors(name: str) -> list[str]:
    reasons = validate_qualified_name(name)
    if reasons or "/" in name or name in _STANDARD_RESOURCES or is_huge_page(name.removeprefix("requests.")):
        return reasons
    return ["must be a standard resource type or fully qualified"]


def validate_container_resource_name(name: str, path: str) -> list[FieldError]:
    """Validate a container resource name. As in upstream, an unknown name produces two errors."""
    return validate_format(name, _find_container_resource_name_errors, path)


@lru_cache(maxsize=1024)
def _find_container_resource_name_errors(name: str) -> tuple[str, ...]:
    reasons = list(_find_resource_name_errors(name))
    if "/" not in name:
        if name not in _CONTAINER_RESOURCES and not is_huge_page(name):
            reasons.append("must be a standard resource for containers")
    elif not is_native_resource(name) and not is_extended_resource(name):
        reasons.append("doesn't follow extended resource name standard")
    return tuple(reasons)


def validate_quantity(name: str, amount: Quantity, path: str) -> list[FieldError]:
    """Validate that a quantity is non-negative. Object counts and extended resources must also be integers."""
    errors: list[FieldError] = []
    if amount.nanos < 0:
        errors.append(invalid_value(path, amount.text, NON_NEGATIVE_MSG))
    if amount.nanos % NANO and (name in OBJECT_COUNT_RESOURCES or is_extended_resource(name)):
        errors.append(invalid_value(path, amount.text, "must be an integer"))
    return errors


def validate_resources(
    resources: JsonObject,
    claims: Collection[str],
    path: str,
    validate_name: NameValidator = validate_container_resource_name,
) -> list[FieldError]:
    """Validate a `resources` field. `claims` holds the names of the pod's resource claims."""
    limits = parse_resource_list(resources.get("limits"))
    requests = parse_resource_list(resources.get("requests"))
    errors: list[FieldError] = []
    for name, amount in limits.items():
        errors += _validate_resource_entry(name, amount, f"{path}.limits", validate_name)
        errors += _validate_huge_pages(name, amount, f"{path}.limits")
    for name, amount in requests.items():
        errors += _validate_resource_entry(name, amount, f"{path}.requests", validate_name)
        errors += _validate_against_limit(name, amount, limits.get(name), path)
        errors += _validate_huge_pages(name, amount, f"{path}.requests")
    names = limits.keys() | requests.keys()
    if any(is_huge_page(name) for name in names) and not names & {"cpu", "memory"}:
        errors.append(forbidden_field(path, "HugePages require cpu or memory"))
    return errors + _validate_claims(resources.get("claims") or (), claims, f"{path}.claims")


def _validate_resource_entry(name: str, amount: Quantity, path: str, validate_name: NameValidator) -> list[FieldError]:
    subpath = f"{path}[{name}]"
    reasons = validate_name(name, subpath)
    if not reasons and amount.nanos >= 0 and name in _CONTAINER_RESOURCES:
        return []
    return [*reasons, *validate_quantity(name, amount, subpath)]


def _validate_huge_pages(name: str, amount: Quantity, path: str) -> list[FieldError]:
    """Validate that a huge page amount is a multiple of the page size."""
    if not is_huge_page(name):
        return []
    try:
        page = parse(name.removeprefix(_HUGE_PAGES))
    except ValueError:
        page = parse("0")
    if page.nanos > 0 and page.nanos % NANO == 0 and amount.value % page.value == 0:
        return []
    reason = f"{amount.text} is not positive integer multiple of {name}"
    return [invalid_value(f"{path}[{name}]", amount.text, reason)]


def _validate_against_limit(name: str, request: Quantity, limit: Quantity | None, path: str) -> list[FieldError]:
    if limit is None:
        if is_overcommit_allowed(name):
            return []
        return [required(f"{path}.limits", "Limit must be set for non overcommitable resources")]
    if request.nanos != limit.nanos and not is_overcommit_allowed(name):
        reason = f"must be equal to {name} limit of {limit.text}"
    elif request.nanos > limit.nanos:
        reason = f"must be less than or equal to {name} limit of {limit.text}"
    else:
        return []
    return [invalid_value(f"{path}.requests", request.text, reason)]


def _validate_claims(claims: Collection[JsonObject], pod_claims: Collection[str], path: str) -> list[FieldError]:
    """Validate that a container's claims are unique and refer to resource claims of the pod."""
    errors: list[FieldError] = []
    seen: set[str] = set()
    for index, claim in enumerate(claims):
        subpath = f"{path}[{index}]"
        name = claim.get("name", "")
        if not name:
            errors.append(required(subpath))
            continue
        errors += _validate_claim(name, claim.get("request", ""), seen, subpath)
        if name not in pod_claims:
            suffix = f": {', '.join(sorted(pod_claims))}" if pod_claims else " which is empty"
            reason = f"must be one of the names in pod.spec.resourceClaims{suffix}"
            missing = not_found_field(subpath, name)
            errors.append(FieldError(missing.reason, subpath, f"{missing.message}: {reason}"))
    return errors


def _validate_claim(name: str, request: str, seen: set[str], path: str) -> list[FieldError]:
    if name in seen:
        return [duplicate(path, name)]
    errors: list[FieldError] = []
    key = name
    if request:
        errors += validate_format(request, validate_dns1123_label, f"{path}.request")
        key = f"{name}/{request}"
        errors += [duplicate(path, key)] if key in seen else []
    else:
        errors += [duplicate(path, name) for other in seen if other.partition("/")[0] == name]
    seen.add(key)
    return errors


def validate_pod_resource_claims(claims: Collection[JsonObject], path: str) -> list[FieldError]:
    """Validate that `spec.resourceClaims` have unique names and exactly one source each."""
    errors: list[FieldError] = []
    seen: set[str] = set()
    for index, claim in enumerate(claims):
        subpath = f"{path}[{index}]"
        name = claim.get("name", "")
        sources = [field for field in _CLAIM_SOURCES if claim.get(field) is not None]
        if not name:
            errors.append(required(f"{subpath}.name"))
        elif name in seen:
            errors.append(duplicate(f"{subpath}.name", name))
        else:
            errors += validate_format(name, validate_dns1123_label, f"{subpath}.name")
            seen.add(name)
        if len(sources) != 1:
            both_set = "at most one of `resourceClaimName` or `resourceClaimTemplateName` may be specified"
            none_set = "must specify one of: `resourceClaimName`, `resourceClaimTemplateName`"
            errors.append(
                invalid_value(subpath, formatting.to_go_resource_claim(claim), both_set if sources else none_set)
            )
        for field in sources:
            errors += validate_format(claim[field], validate_dns1123_subdomain, f"{subpath}.{field}")
    return errors


def validate_pod_resources(spec: JsonObject, claim_names: Collection[str], path: str) -> list[FieldError]:
    """Validate pod-level `spec.resources` and their consistency with the containers' resources."""
    if (spec.get("os") or {}).get("name") == "windows":
        return [forbidden_field(path, "may not be set for a windows pod")]
    resources = spec["resources"]
    errors: list[FieldError] = []
    if resources.get("claims") is not None:
        errors.append(forbidden_field(f"{path}.claims", "claims may not be set for Resources at pod-level"))
    errors += validate_resources(resources, claim_names, path, _validate_pod_resource_name)
    requests = parse_resource_list(resources.get("requests"))
    limits = parse_resource_list(resources.get("limits"))
    huge_pages = {name: amount for name, amount in limits.items() if is_huge_page(name)}
    for kind, amounts in (("requests", requests), ("limits", huge_pages)):
        totals = aggregate_resources(spec, kind)
        for name, amount in amounts.items():
            if name in totals and totals[name].nanos > amount.nanos:
                reason = f"must be greater than or equal to aggregate container {kind} of {totals[name].text}"
                errors.append(invalid_value(f"{path}.{kind}[{name}]", amount.text, reason))
    for index, container in enumerate(spec.get("containers") or ()):
        for name, amount in parse_resource_list((container.get("resources") or {}).get("limits")).items():
            if name in limits and amount.nanos > limits[name].nanos:
                reason = f"must be less than or equal to pod limits of {limits[name].text}"
                errors.append(invalid_value(f"{path}.containers[{index}][{name}].limits", amount.text, reason))
    return errors


def _validate_pod_resource_name(name: str, path: str) -> list[FieldError]:
    if errors := validate_resource_name(name, path):
        return errors
    return [] if is_pod_level_resource(name) else [not_supported(path, name, ("cpu", _HUGE_PAGES, "memory"))]


def is_pod_level_resource(name: str) -> bool:
    """Return whether a resource is supported in pod-level `spec.resources`."""
    return name in ("cpu", "memory") or is_huge_page(name)


def aggregate_resources(spec: JsonObject, kind: str) -> dict[str, Quantity]:
    """Return, for each resource, the largest total of the containers that run at the same time in a pod.

    `kind` is "requests" or "limits". Init containers and sidecars count, but overhead and pod-level resources do not.
    """
    total: dict[str, Quantity] = {}
    for container in spec.get("containers") or ():
        _add_resources(total, _parse_resources(container, kind))
    sidecars: dict[str, Quantity] = {}
    init_peak: dict[str, Quantity] = {}
    for container in spec.get("initContainers") or ():
        combined = dict(sidecars)
        _add_resources(combined, _parse_resources(container, kind))
        _update_max_resources(init_peak, combined)
        if container.get("restartPolicy") == "Always":
            sidecars = combined
    _add_resources(total, sidecars)
    _update_max_resources(total, init_peak)
    return total


def _parse_resources(container: JsonObject, kind: str) -> dict[str, Quantity]:
    return parse_resource_list((container.get("resources") or {}).get(kind))


def _add_resources(total: dict[str, Quantity], amounts: Mapping[str, Quantity]) -> None:
    for name, amount in amounts.items():
        total[name] = add(total[name], amount) if name in total else amount


def _update_max_resources(total: dict[str, Quantity], amounts: Mapping[str, Quantity]) -> None:
    for name, amount in amounts.items():
        if name not in total or total[name].nanos < amount.nanos:
            total[name] = amount
