"""LimitRanger admission: apply default requests and limits, and enforce LimitRange constraints."""

from collections.abc import Iterator, Mapping, Sequence

from kube32_sim.apimachinery.errors import format_aggregate
from kube32_sim.apimachinery.group_resources import LIMIT_RANGES
from kube32_sim.apimachinery.quantity import Quantity, parse_resource_list
from kube32_sim.apimachinery.strategy import WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.resources import compute_pod_requests_and_limits
from kube32_sim.apis.core.quota_usage import ZERO
from kube32_sim.apis.kube32.peripherals import PSRAM, list_spellings
from kube32_sim.apiserver.admission.plugins.config import AdmissionConfig
from kube32_sim.apiserver.admission.plugins.errors import build_forbidden_error

ANNOTATION = "kubernetes.io/limit-ranger"
Amounts = Mapping[str, Quantity]


def _get_limits(limit_range: JsonObject, *kinds: str) -> list[JsonObject]:
    return [limit for limit in (limit_range.get("spec") or {}).get("limits") or () if limit.get("type") in kinds]


def mutate(verb: str, obj: JsonObject, old: JsonObject | None, context: WriteContext, config: AdmissionConfig) -> None:
    """Set default requests and limits on a new or resized pod's containers, and record them in an annotation."""
    if verb != "create" and context.subresource != "resize":
        return
    for limit_range in context.cluster.list(LIMIT_RANGES, context.namespace):
        changes: list[str] = []
        for limit in _get_limits(limit_range, "Container"):
            for field, container_type in (("containers", "container"), ("initContainers", "init container")):
                for container in obj["spec"].get(field) or ():
                    changes += _apply_defaults(container, limit, container_type, config)
        if changes:
            obj["metadata"].setdefault("annotations", {})[ANNOTATION] = f"LimitRanger plugin set: {'; '.join(changes)}"


def _apply_defaults(
    container: JsonObject, limit: JsonObject, container_type: str, config: AdmissionConfig
) -> list[str]:
    changes: list[str] = []
    resources = container.setdefault("resources", {})
    declared = {*(resources.get("requests") or ()), *(resources.get("limits") or ())}
    has_own_psram = config.counts_board_hardware and not declared.isdisjoint(list_spellings(PSRAM))
    skipped = list_spellings(PSRAM) if has_own_psram else ()
    for kind, word, defaults in (
        ("requests", "request", limit.get("defaultRequest") or {}),
        ("limits", "limit", limit.get("default") or {}),
    ):
        given = resources.get(kind) or {}
        added = {name: amount for name, amount in defaults.items() if name not in (*given, *skipped)}
        if added:
            resources[kind] = {**given, **added}
            changes.append(f"{', '.join(sorted(added))} {word} for {container_type} {container.get('name', '')}")
    return changes


def validate(verb: str, obj: JsonObject, context: WriteContext, config: AdmissionConfig) -> None:
    """Raise a 403 ApiError if a new or resized pod, or a new or updated claim, violates a LimitRange.

    Only the first violated LimitRange is reported. Objects that are being deleted are not checked.
    """
    pods = context.resource_type.plural == "pods"
    if "deletionTimestamp" in obj["metadata"] or (pods and verb != "create" and context.subresource != "resize"):
        return
    for limit_range in context.cluster.list(LIMIT_RANGES, context.namespace):
        violations = _check_pod(limit_range, obj["spec"], config) if pods else _check_claim(limit_range, obj["spec"])
        if violations:
            raise build_forbidden_error(context, obj, format_aggregate(violations))


def _check_pod(limit_range: JsonObject, spec: JsonObject, config: AdmissionConfig) -> list[str]:
    violations: list[str] = []
    for limit in _get_limits(limit_range, "Container", "Pod"):
        for requests, limits in _iter_limited_amounts(limit["type"], spec):
            psram = _read_psram(requests, limits) if config.counts_board_hardware else {}
            violations += _check_constraints(limit["type"], limit, {**requests, **psram}, {**limits, **psram})
    return violations


def _iter_limited_amounts(kind: str, spec: JsonObject) -> Iterator[tuple[Amounts, Amounts]]:
    """Yield the requests and limits of the whole pod, or those of each container."""
    if kind == "Pod":
        yield compute_pod_requests_and_limits({**spec, "overhead": None})
        return
    for container in (*(spec.get("containers") or ()), *(spec.get("initContainers") or ())):
        resources = container.get("resources") or {}
        yield parse_resource_list(resources.get("requests")), parse_resource_list(resources.get("limits"))


def _read_psram(requests: Amounts, limits: Amounts) -> Amounts:
    """Return the PSRAM that a board reserves, in both spellings. It is both the request and the limit."""
    spellings = list_spellings(PSRAM)
    declared = (amounts[name] for amounts in (requests, limits) for name in spellings if name in amounts)
    return dict.fromkeys(spellings, next(declared, ZERO))


def _check_claim(limit_range: JsonObject, spec: JsonObject) -> list[str]:
    requests = parse_resource_list((spec.get("resources") or {}).get("requests"))
    limits = _get_limits(limit_range, "PersistentVolumeClaim")
    return [reason for limit in limits for reason in _check_claim_constraints(limit, requests)]


def _check_constraints(kind: str, limit: JsonObject, requests: Amounts, limits: Amounts) -> list[str]:
    violations: list[str] = []
    for field, word, check in (("min", "minimum", _check_min), ("max", "maximum", _check_max)):
        for name, enforced in parse_resource_list(limit.get(field)).items():
            prefix = f"{word} {name} usage per {kind} is {enforced.text}"
            violations += check(prefix, enforced, requests.get(name), limits.get(name))
    for name, enforced in parse_resource_list(limit.get("maxLimitRequestRatio")).items():
        prefix = f"{name} max limit to request ratio per {kind} is {enforced.text}, but"
        violations += _check_ratio(prefix, enforced, requests.get(name), limits.get(name))
    return violations


def _check_min(prefix: str, enforced: Quantity, request: Quantity | None, limit: Quantity | None) -> Sequence[str]:
    if request is None:
        return [f"{prefix}.  No request is specified"]
    if request.nanos < enforced.nanos:
        return [f"{prefix}, but request is {request.text}"]
    return [f"{prefix}, but limit is {limit.text}"] if limit is not None and limit.nanos < enforced.nanos else []


def _check_max(prefix: str, enforced: Quantity, request: Quantity | None, limit: Quantity | None) -> Sequence[str]:
    if limit is None:
        return [f"{prefix}.  No limit is specified"]
    if limit.nanos > enforced.nanos:
        return [f"{prefix}, but limit is {limit.text}"]
    return (
        [f"{prefix}, but request is {request.text}"] if request is not None and request.nanos > enforced.nanos else []
    )


def _check_ratio(prefix: str, enforced: Quantity, request: Quantity | None, limit: Quantity | None) -> Sequence[str]:
    if request is None or request.nanos == 0:
        return [f"{prefix} no request is specified or request is 0"]
    if limit is None or limit.nanos == 0:
        return [f"{prefix} no limit is specified or limit is 0"]
    if limit.nanos * 1_000_000_000 <= enforced.nanos * request.nanos:
        return []
    return [f"{prefix} provided ratio is {limit.nanos / request.nanos:f}"]


def _check_claim_constraints(limit: JsonObject, requests: Amounts) -> list[str]:
    violations: list[str] = []
    for field, word, sign in (("min", "minimum", 1), ("max", "maximum", -1)):
        for name, enforced in parse_resource_list(limit.get(field)).items():
            prefix = f"{word} {name} usage per PersistentVolumeClaim is {enforced.text}"
            request = requests.get(name)
            if request is None:
                violations.append(f"{prefix}.  No request is specified")
            elif sign * request.nanos < sign * enforced.nanos:
                violations.append(f"{prefix}, but request is {request.text}")
    return violations
