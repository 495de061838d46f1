"""Entry points for validating defaulted pods and pod templates. Errors are reported in upstream's order."""

import re
from collections.abc import Collection
from functools import lru_cache

import orjson

from kube32_sim.apimachinery.errors import FieldError, forbidden_field, invalid_value, required, too_long
from kube32_sim.apimachinery.leniency import is_lenient
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.integers import MAX_INT32
from kube32_sim.apimachinery.validation.meta import validate_labels, validate_template_metadata
from kube32_sim.apimachinery.validation.names import (
    format_max_length_error,
    format_range_error,
    format_regex_error,
    validate_dns1123_label,
    validate_dns1123_subdomain,
)
from kube32_sim.apis.core.pod.validation.annotations import (
    MIRROR_POD_ANNOTATION,
    validate_pod_annotations,
    validate_profiles_match,
)
from kube32_sim.apis.core.pod.validation.containers import (
    PodContext,
    validate_containers,
    validate_ephemeral_containers,
    validate_image_whitespace,
    validate_init_containers,
)
from kube32_sim.apis.core.pod.validation.env import validate_file_key_ref_volumes
from kube32_sim.apis.core.pod.validation.resources import (
    validate_pod_resource_claims,
    validate_pod_resources,
    validate_resources,
)
from kube32_sim.apis.core.pod.validation.scheduling import (
    validate_affinity,
    validate_readiness_gates,
    validate_scheduling_gates,
    validate_spread_constraints,
    validate_tolerations,
)
from kube32_sim.apis.core.pod.validation.security import (
    validate_host_process,
    validate_host_users,
    validate_operating_system,
    validate_pod_security,
)
from kube32_sim.apis.core.pod.validation.volumes import validate_volumes
from kube32_sim.apis.ip_validation import validate_ip
from kube32_sim.apis.validation import validate_each, validate_enum, validate_format

RESTART_POLICIES = ("Always", "OnFailure", "Never")
DNS_POLICIES = ("ClusterFirstWithHostNet", "ClusterFirst", "Default", "None")
MAX_HOSTNAME_LENGTH = 64
_NO_ACCOUNT_MSG = "must not be specified when serviceAccountName is not set"

MAX_NAMESERVERS = 3
MAX_SEARCH_PATHS = 32
MAX_SEARCH_LIST_CHARS = 2048
_SEARCH_LABEL = "_?[a-z0-9]([-_a-z0-9]*[a-z0-9])?"
_SEARCH_DOMAIN = rf"{_SEARCH_LABEL}(\.{_SEARCH_LABEL})*"
_is_search_domain = re.compile(_SEARCH_DOMAIN).fullmatch
_INVALID_SEARCH_MSG = format_regex_error(
    "a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, '_', '-' or '.', and must "
    "start and end with an alphanumeric character",
    _SEARCH_DOMAIN,
    "example.com",
)


def validate_pod(pod: JsonObject) -> list[FieldError]:
    """Validate a new pod, excluding generic metadata rules."""
    spec = pod["spec"]
    errors = validate_pod_object(pod)
    if spec.get("ephemeralContainers"):
        errors.append(forbidden_field("spec.ephemeralContainers", "cannot be set on create"))
    if spec.get("nodeName") and spec.get("schedulingGates") and not is_lenient():
        reason = "cannot be set until all schedulingGates have been cleared"
        errors.append(forbidden_field("spec.nodeName", reason))
    if annotations := pod["metadata"].get("annotations"):
        errors += validate_profiles_match(annotations, spec, "spec")
    return errors


def validate_pod_object(pod: JsonObject, exempt: Collection[str] = ()) -> list[FieldError]:
    """Validate a pod's annotations and spec with the rules that apply to both creates and updates.

    An invalid pod deletion cost is allowed if its annotation key is in `exempt`.
    """
    spec = pod["spec"]
    metadata = pod["metadata"]
    errors: list[FieldError] = []
    if annotations := metadata.get("annotations"):
        errors += validate_pod_annotations(annotations, spec, "metadata.annotations", exempt)
        if MIRROR_POD_ANNOTATION in annotations:
            reason = "static pods do not support resource claims"
            errors += [forbidden_field("[]", reason) for _ in spec.get("resourceClaims") or ()]
    # The claim name of an ephemeral volume includes the pod's name, so the result for such a spec cannot be cached.
    named = any("ephemeral" in volume for volume in spec.get("volumes") or ())
    if named or not _is_valid_encoded_spec(orjson.dumps(spec)):
        errors += validate_pod_spec(spec, "spec", pod_name=metadata.get("name", ""), is_pod=True)
    if not spec.get("serviceAccountName") and "volumes" in spec:
        errors += _validate_token_volumes(spec)
    for field in ("containers", "initContainers"):
        errors += validate_each(spec.get(field), validate_image_whitespace, f"spec.{field}")
    return errors


@lru_cache(maxsize=256)
def _is_valid_encoded_spec(spec: bytes) -> bool:
    """Return whether a JSON-encoded pod spec is valid. Cached because the pods of a workload share a spec."""
    return not validate_pod_spec(orjson.loads(spec), "spec", is_pod=True)


def _validate_token_volumes(spec: JsonObject) -> list[FieldError]:
    return [
        forbidden_field(f"spec.volumes[{index}].projected.sources[{number}].serviceAccountToken", _NO_ACCOUNT_MSG)
        for index, volume in enumerate(spec["volumes"] or ())
        for number, source in enumerate((volume.get("projected") or {}).get("sources") or ())
        if "serviceAccountToken" in source
    ]


def validate_pod_template(template: JsonObject, path: str) -> list[FieldError]:
    """Validate a PodTemplateSpec."""
    metadata = template.get("metadata") or {}
    spec = template.get("spec") or {}
    annotations = metadata.get("annotations")
    errors = validate_template_metadata(metadata, path)
    if annotations:
        errors += validate_pod_annotations(annotations, spec, f"{path}.annotations")
    errors += validate_pod_spec(spec, f"{path}.spec")
    if annotations:
        errors += validate_profiles_match(annotations, spec, f"{path}.spec")
    if spec.get("ephemeralContainers"):
        reason = "ephemeral containers not allowed in pod template"
        errors.append(forbidden_field(f"{path}.spec.ephemeralContainers", reason))
    return errors


def validate_pod_spec(spec: JsonObject, path: str, *, pod_name: str = "", is_pod: bool = False) -> list[FieldError]:
    """Validate a PodSpec. For a Pod rather than a template, pass `pod_name` and set `is_pod`, which adds rules."""
    errors: list[FieldError] = []
    grace = spec["terminationGracePeriodSeconds"]
    volumes: dict[str, JsonObject] = {}
    if "volumes" in spec:
        volumes, volume_errors = validate_volumes(spec["volumes"] or (), pod_name, f"{path}.volumes", is_pod=is_pod)
        errors += volume_errors
    claim_names = frozenset(claim["name"] for claim in spec.get("resourceClaims") or () if claim.get("name"))
    if "resourceClaims" in spec:
        errors += validate_pod_resource_claims(spec["resourceClaims"] or (), f"{path}.resourceClaims")
    context = PodContext(volumes, claim_names, grace, spec.get("restartPolicy", ""), spec.get("hostUsers") is not False)
    errors += _validate_container_lists(spec, context, path)
    if spec.get("resources") is not None:
        errors += validate_pod_resources(spec, claim_names, f"{path}.resources")
    if spec.get("hostNetwork"):
        errors += _validate_host_ports(spec, f"{path}.containers", is_pod)
    errors += validate_enum(spec.get("restartPolicy"), RESTART_POLICIES, f"{path}.restartPolicy")
    errors += validate_enum(spec.get("dnsPolicy"), DNS_POLICIES, f"{path}.dnsPolicy")
    if selector := spec.get("nodeSelector"):
        errors += validate_labels(selector, f"{path}.nodeSelector")
    errors += validate_pod_security(spec, path)
    errors += _validate_scheduling_and_host_fields(spec, path)
    errors += _validate_names_and_deadline(spec, path)
    return errors + _validate_priority_and_runtime_fields(spec, path) + validate_file_key_ref_volumes(spec, path)


def _validate_container_lists(spec: JsonObject, context: PodContext, path: str) -> list[FieldError]:
    containers = spec.get("containers") or ()
    errors = validate_containers(containers, context, f"{path}.containers")
    init_containers = spec.get("initContainers") or ()
    if init_containers:
        errors += validate_init_containers(init_containers, containers, context, f"{path}.initContainers")
    if ephemeral := spec.get("ephemeralContainers"):
        others = [*containers, *init_containers]
        errors += validate_ephemeral_containers(ephemeral, others, context, f"{path}.ephemeralContainers")
    return errors


def _validate_host_ports(spec: JsonObject, path: str, is_pod: bool) -> list[FieldError]:
    """Validate that `hostPort` equals `containerPort` on the host network. Templates may omit `hostPort`."""
    reason = "must match `containerPort` when `hostNetwork` is true"
    return [
        invalid_value(f"{path}[{index}].ports[{number}].hostPort", port.get("hostPort", 0), reason)
        for index, container in enumerate(spec.get("containers") or ())
        for number, port in enumerate(container.get("ports") or ())
        if (is_pod or port.get("hostPort")) and port.get("hostPort", 0) != port.get("containerPort", 0)
    ]


def _validate_scheduling_and_host_fields(spec: JsonObject, path: str) -> list[FieldError]:
    errors: list[FieldError] = []
    if affinity := spec.get("affinity"):
        errors += validate_affinity(affinity, f"{path}.affinity")
    if "dnsConfig" in spec or spec.get("dnsPolicy") == "None":
        errors += validate_dns_config(spec.get("dnsConfig"), spec.get("dnsPolicy", ""), f"{path}.dnsConfig")
    if gates := spec.get("readinessGates"):
        errors += validate_readiness_gates(gates, f"{path}.readinessGates")
    if gates := spec.get("schedulingGates"):
        errors += validate_scheduling_gates(gates, f"{path}.schedulingGates")
    if constraints := spec.get("topologySpreadConstraints"):
        errors += validate_spread_constraints(constraints, f"{path}.topologySpreadConstraints")
    errors += validate_host_process(spec, path) + validate_host_users(spec, path)
    if spec.get("hostnameOverride") is not None:
        errors += _validate_hostname_override(spec["hostnameOverride"], spec, f"{path}.hostnameOverride")
    return errors


def _validate_names_and_deadline(spec: JsonObject, path: str) -> list[FieldError]:
    errors: list[FieldError] = []
    for field in ("serviceAccountName", "nodeName"):
        if value := spec.get(field):
            errors += validate_format(value, validate_dns1123_subdomain, f"{path}.{field}")
    deadline = spec.get("activeDeadlineSeconds")
    if deadline is not None and not 1 <= deadline <= MAX_INT32:
        errors.append(invalid_value(f"{path}.activeDeadlineSeconds", deadline, format_range_error(1, MAX_INT32)))
    for field in ("hostname", "subdomain"):
        if value := spec.get(field):
            errors += validate_format(value, validate_dns1123_label, f"{path}.{field}")
    return errors


def _validate_hostname_override(name: str, spec: JsonObject, path: str) -> list[FieldError]:
    errors = [
        forbidden_field(path, f"may not be specified when {field} is true")
        for field in ("setHostnameAsFQDN", "hostNetwork")
        if spec.get(field)
    ]
    if len(name) > MAX_HOSTNAME_LENGTH:
        errors.append(too_long(path, MAX_HOSTNAME_LENGTH))
    return errors + validate_format(name, validate_dns1123_subdomain, path)


def _validate_priority_and_runtime_fields(spec: JsonObject, path: str) -> list[FieldError]:
    errors: list[FieldError] = []
    if tolerations := spec.get("tolerations"):
        errors += validate_tolerations(tolerations, f"{path}.tolerations")
    errors += validate_each(spec.get("hostAliases"), _validate_host_alias, f"{path}.hostAliases")
    for field in ("priorityClassName", "runtimeClassName"):
        if (value := spec.get(field)) is not None:
            errors += validate_format(value, validate_dns1123_subdomain, f"{path}.{field}")
    if "preemptionPolicy" in spec:
        policies = ("PreemptLowerPriority", "Never")
        errors += validate_enum(spec["preemptionPolicy"], policies, f"{path}.preemptionPolicy")
    if overhead := spec.get("overhead"):
        errors += validate_resources({"limits": overhead}, (), f"{path}.overhead")
    if "os" in spec:
        errors += validate_operating_system(spec, path)
    return errors


def _validate_host_alias(alias: JsonObject, path: str) -> list[FieldError]:
    errors = validate_ip(alias.get("ip", ""), f"{path}.ip")
    for index, hostname in enumerate(alias.get("hostnames") or ()):
        errors += validate_format(hostname, validate_dns1123_subdomain, f"{path}.hostnames[{index}]")
    return errors


def validate_dns_config(config: JsonObject | None, policy: str, path: str) -> list[FieldError]:
    if policy == "None":
        if config is None:
            return [required(path, "must provide `dnsConfig` when `dnsPolicy` is None")]
        if not config.get("nameservers"):
            reason = "must provide at least one DNS nameserver when `dnsPolicy` is None"
            return [required(f"{path}.nameservers", reason)]
    if config is None:
        return []
    errors = _validate_nameservers(config.get("nameservers") or [], f"{path}.nameservers")
    errors += _validate_search_domains(config.get("searches") or [], f"{path}.searches")
    return errors + [
        required(f"{path}.options[{index}]", "must not be empty")
        for index, option in enumerate(config.get("options") or ())
        if not option.get("name")
    ]


def _validate_nameservers(servers: list[str], path: str) -> list[FieldError]:
    errors: list[FieldError] = []
    if len(servers) > MAX_NAMESERVERS:
        errors.append(invalid_value(path, servers, f"must not have more than {MAX_NAMESERVERS} nameservers"))
    return errors + validate_each(servers, validate_ip, path)


def _validate_search_domains(searches: list[str], path: str) -> list[FieldError]:
    errors: list[FieldError] = []
    if len(searches) > MAX_SEARCH_PATHS:
        errors.append(invalid_value(path, searches, f"must not have more than {MAX_SEARCH_PATHS} search paths"))
    if len(" ".join(searches)) > MAX_SEARCH_LIST_CHARS:
        reason = f"must not have more than {MAX_SEARCH_LIST_CHARS} characters (including spaces) in the search list"
        errors.append(invalid_value(path, searches, reason))
    for index, search in enumerate(searches):
        name = search.removesuffix(".")
        if search == ".":
            continue
        if len(name) > 253:
            errors.append(invalid_value(f"{path}[{index}]", name, format_max_length_error(253)))
        if not _is_search_domain(name):
            errors.append(invalid_value(f"{path}[{index}]", name, _INVALID_SEARCH_MSG))
    return errors
