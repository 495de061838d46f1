"""Warn about valid pod and pod template fields that are deprecated or probably mistakes."""

from collections.abc import Iterable, Iterator, Sequence
from functools import lru_cache
from itertools import islice

import orjson

from kube32_sim.apimachinery.quantity import NANO, parse
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.validation.names import validate_dns1123_label
from kube32_sim.apis.core.node_labels import DEPRECATED_NODE_LABELS, get_selector_term_warnings
from kube32_sim.apis.core.pod import PREFERRED, REQUIRED
from kube32_sim.apis.core.pod.state import iter_all_containers
from kube32_sim.apis.core.pod.validation.annotations import (
    APP_ARMOR,
    SECCOMP_CONTAINER,
    SECCOMP_POD,
    iter_app_armor_profiles,
)
from kube32_sim.apis.core.volume.validation import DEPRECATED_VOLUMES, get_claim_warnings
from kube32_sim.apis.ip_validation import get_ip_warnings

_DEPRECATED_ANNOTATIONS = {
    "scheduler.alpha.kubernetes.io/critical-pod": 'non-functional in v1.16+; use the "priorityClassName" field instead',
    "security.alpha.kubernetes.io/sysctls": 'non-functional in v1.11+; use the "sysctls" field instead',
    "security.alpha.kubernetes.io/unsafe-sysctls": 'non-functional in v1.11+; use the "sysctls" field instead',
}
_WARNED_ANNOTATION_PREFIXES = (*_DEPRECATED_ANNOTATIONS, APP_ARMOR, SECCOMP_POD, SECCOMP_CONTAINER)
_APP_ARMOR_WARNING = 'deprecated since v1.30; use the "appArmorProfile" field instead'
_SECCOMP_WARNING = 'non-functional in v1.27+; use the "seccompProfile" field instead'
_BYTE_RESOURCES = ("memory", "ephemeral-storage")

_MAX_PATHS = 200  # per volume, to limit the quadratic overlap check
_ITEM_SOURCES = ("configMap", "secret", "downwardAPI")
_CERTIFICATE_PATH_FIELDS = (
    ("certificateChainPath", "chain"),
    ("keyPath", "key"),
    ("credentialBundlePath", "credential bundle"),
)


def get_hostname_warnings(name: str, used_in: str = "the Pod's hostname") -> list[str]:
    """Return a warning if a name that is used in hostnames is not a DNS label."""
    reasons = validate_dns1123_label(name)
    if not reasons:
        return []
    return [
        f"metadata.name: this is used in {used_in}, which can result in surprising behavior; "
        f"a DNS label is recommended: [{' '.join(reasons)}]"
    ]


def get_pod_warnings(pod: JsonObject) -> list[str]:
    """Return the warnings for a new Pod."""
    metadata = pod["metadata"]
    annotations = metadata.get("annotations") or {}
    if not any(key.startswith(_WARNED_ANNOTATION_PREFIXES) for key in annotations):
        return get_hostname_warnings(metadata.get("name", "")) + list(_get_spec_warnings(orjson.dumps(pod["spec"])))
    return get_hostname_warnings(metadata.get("name", "")) + get_pod_template_warnings(pod, "")


def get_app_armor_warnings(pod: JsonObject) -> list[str]:
    """Return a deprecation warning for each AppArmor annotation without a corresponding `appArmorProfile`."""
    return [
        f"metadata.annotations[{APP_ARMOR}{container.get('name', '')}]: {_APP_ARMOR_WARNING}"
        for container, _ in iter_app_armor_profiles(pod["metadata"].get("annotations") or {}, pod["spec"])
        if (container.get("securityContext") or {}).get("appArmorProfile") is None
    ]


@lru_cache(maxsize=256)
def _get_spec_warnings(spec: bytes) -> tuple[str, ...]:
    """Return the warnings for a JSON-encoded pod spec. Cached because the pods of a workload share a spec."""
    return tuple(get_pod_template_warnings({"spec": orjson.loads(spec)}, ""))


def get_pod_template_warnings(template: JsonObject, path: str) -> list[str]:
    """Return the warnings for a pod template at `path`, or for a Pod if `path` is empty."""
    prefix = f"{path}." if path else ""
    spec = template.get("spec") or {}
    metadata = template.get("metadata") or {}
    warnings: list[str] = []
    if "nodeSelector" in spec or "affinity" in spec or "topologySpreadConstraints" in spec:
        warnings += _get_placement_warnings(spec, f"{prefix}spec")
    annotations = metadata.get("annotations") or {}
    if annotations:
        warnings += [
            f"{prefix}metadata.annotations[{key}]: {text}"
            for key, text in _DEPRECATED_ANNOTATIONS.items()
            if key in annotations
        ]
    if "volumes" in spec:
        warnings += _get_volume_warnings(spec, f"{prefix}spec.volumes")
        warnings += get_overlapping_path_warnings(spec["volumes"] or ())
    warnings += _get_duplicate_warnings(spec, f"{prefix}spec")
    if annotations and SECCOMP_POD in annotations and "seccompProfile" not in (spec.get("securityContext") or {}):
        warnings.append(f"{prefix}metadata.annotations[{SECCOMP_POD}]: {_SECCOMP_WARNING}")
    containers = list(iter_all_containers(spec, f"{prefix}spec"))
    has_profile = not path or "appArmorProfile" in (spec.get("securityContext") or {})
    for container, location in containers:
        if annotations:
            warnings += _get_annotation_warnings(container, annotations, f"{prefix}metadata.annotations", has_profile)
        warnings += _get_container_warnings(container, location)
    warnings += _get_port_warnings(containers) + _get_port_name_warnings(containers)
    if (spec.get("terminationGracePeriodSeconds") or 0) < 0:
        reason = "must be >= 0; negative values are invalid and will be treated as 1"
        warnings.append(f"{prefix}spec.terminationGracePeriodSeconds: {reason}")
    if "affinity" in spec:
        warnings += _get_pod_affinity_warnings(spec, f"{prefix}spec.affinity")
    return warnings + _get_address_warnings(spec, f"{prefix}spec")


def _get_address_warnings(spec: JsonObject, path: str) -> list[str]:
    servers = (spec.get("dnsConfig") or {}).get("nameservers") or ()
    addresses = [(f"dnsConfig.nameservers[{index}]", server) for index, server in enumerate(servers)]
    aliases = spec.get("hostAliases") or ()
    addresses += [(f"hostAliases[{index}].ip", alias.get("ip", "")) for index, alias in enumerate(aliases)]
    return [text for location, address in addresses for text in get_ip_warnings(address, f"{path}.{location}")]


def _get_annotation_warnings(container: JsonObject, annotations: JsonObject, path: str, has_profile: bool) -> list[str]:
    """Return warnings for a container's seccomp and AppArmor annotations if it lacks the fields that replace them.

    The AppArmor warning is omitted if `has_profile` is true. That is the case for a template with a pod-level profile,
    and for a Pod, which `get_app_armor_warnings` covers.
    """
    name = container.get("name", "")
    security = container.get("securityContext") or {}
    warnings: list[str] = []
    if f"{SECCOMP_CONTAINER}{name}" in annotations and "seccompProfile" not in security:
        warnings.append(f"{path}[{SECCOMP_CONTAINER}{name}]: {_SECCOMP_WARNING}")
    if f"{APP_ARMOR}{name}" in annotations and not has_profile and "appArmorProfile" not in security:
        warnings.append(f"{path}[{APP_ARMOR}{name}]: {_APP_ARMOR_WARNING}")
    return warnings


def _get_pod_affinity_warnings(spec: JsonObject, path: str) -> list[str]:
    warnings: list[str] = []
    for kind in ("podAffinity", "podAntiAffinity"):
        affinity = (spec["affinity"] or {}).get(kind) or {}
        terms = [(f"{REQUIRED}[{index}]", term) for index, term in enumerate(affinity.get(REQUIRED) or ())]
        terms += [
            (f"{PREFERRED}[{index}].podAffinityTerm", weighted.get("podAffinityTerm") or {})
            for index, weighted in enumerate(affinity.get(PREFERRED) or ())
        ]
        warnings += [
            f"{path}.{kind}.{location}.labelSelector: a null labelSelector results in matching no pod"
            for location, term in terms
            if term.get("labelSelector") is None
        ]
    return warnings


def _get_placement_warnings(spec: JsonObject, path: str) -> list[str]:
    warnings = [
        f"{path}.nodeSelector[{key}]: {DEPRECATED_NODE_LABELS[key]}"
        for key in spec.get("nodeSelector") or ()
        if key in DEPRECATED_NODE_LABELS
    ]
    affinity = (spec.get("affinity") or {}).get("nodeAffinity") or {}
    subpath = f"{path}.affinity.nodeAffinity"
    for index, term in enumerate((affinity.get(REQUIRED) or {}).get("nodeSelectorTerms") or ()):
        warnings += get_selector_term_warnings(term, f"{subpath}.{REQUIRED}.nodeSelectorTerms[{index}]")
    for index, term in enumerate(affinity.get(PREFERRED) or ()):
        warnings += get_selector_term_warnings(
            term.get("preference") or {}, f"{subpath}.{PREFERRED}[{index}].preference", check_values=True
        )
    for index, constraint in enumerate(spec.get("topologySpreadConstraints") or ()):
        location = f"{path}.topologySpreadConstraints[{index}]"
        key = constraint.get("topologyKey", "")
        if key in DEPRECATED_NODE_LABELS:
            warnings.append(f"{location}.topologyKey: {key} is {DEPRECATED_NODE_LABELS[key]}")
        if constraint.get("labelSelector") is None:
            warnings.append(f"{location}.labelSelector: a null labelSelector results in matching no pod")
    return warnings


def _get_volume_warnings(spec: JsonObject, path: str) -> list[str]:
    warnings: list[str] = []
    for index, volume in enumerate(spec["volumes"] or ()):
        for kind, (display_name, text) in DEPRECATED_VOLUMES.items():
            if kind in volume:
                warnings.append(f"{path}[{index}].{display_name}: {text}")
        if claim := (volume.get("ephemeral") or {}).get("volumeClaimTemplate"):
            subpath = f"{path}[{index}].ephemeral.volumeClaimTemplate.spec"
            warnings += get_claim_warnings(claim.get("spec") or {}, subpath)
    return warnings


def _get_duplicate_warnings(spec: JsonObject, path: str) -> list[str]:
    warnings: list[str] = []
    for field, key in (("hostAliases", "ip"), ("imagePullSecrets", "name")):
        if field not in spec:
            continue
        values = [item.get(key, "") for item in spec[field] or ()]
        seen: set[str] = set()
        for index, value in enumerate(values):
            if value in seen:
                warnings.append(f'{path}.{field}[{index}].{key}: duplicate {key} "{value}"')
            seen.add(value)
        if field == "imagePullSecrets":
            warnings += [
                f'{path}.{field}[{index}].name: invalid empty name ""' for index, name in enumerate(values) if not name
            ]
    overhead = spec.get("overhead") or {}
    return warnings + [
        text
        for name in _BYTE_RESOURCES
        if name in overhead
        for text in _get_fractional_byte_warnings(overhead, name, f"{path}.overhead")
    ]


def _get_fractional_byte_warnings(amounts: JsonObject, name: str, path: str) -> list[str]:
    amount = parse(amounts[name])
    if amount.nanos % NANO == 0:
        return []
    return [f'{path}[{name}]: fractional byte value "{amount.text}" is invalid, must be an integer']


def _get_container_warnings(container: JsonObject, path: str) -> list[str]:
    warnings: list[str] = []
    if resources := container.get("resources"):
        for name in _BYTE_RESOURCES:
            for kind in ("limits", "requests"):
                if name in (resources.get(kind) or {}):
                    warnings += _get_fractional_byte_warnings(resources[kind], name, f"{path}.resources.{kind}")
    variables = container.get("env") or ()
    return warnings + _get_env_warnings(variables, path) if len(variables) > 1 else warnings


def _get_env_warnings(variables: Sequence[JsonObject], path: str) -> list[str]:
    warnings: list[str] = []
    seen: set[str] = set()
    for index, variable in enumerate(variables):
        name = variable.get("name", "")
        value = variable.get("value", "")
        if name in seen:
            reference = f"$({name})"
            if "valueFrom" in variable or value == reference or reference not in value:
                text = f'hides previous definition of "{name}", which may be dropped when using apply'
                warnings.append(f"{path}.env[{index}]: {text}")
        seen.add(name)
    return warnings


_MAX_COMPARED_PORTS = 16  # ports with the same number, to limit the quadratic overlap check


def _get_port_warnings(containers: list[tuple[JsonObject, str]]) -> list[str]:
    warnings: list[str] = []
    taken: dict[str, list[tuple[str, JsonObject]]] = {}
    for container, path in containers:
        for index, port in enumerate(container.get("ports") or ()):
            subpath = f"{path}.ports[{index}]"
            if port.get("hostIP") and not port.get("hostPort"):
                warnings.append(f"{subpath}: hostIP set without hostPort: {_format_port(port)}")
            others = taken.setdefault(f"{port.get('containerPort', 0)}/{port.get('protocol', '')}", [])
            for location, other in others:
                if text := _describe_port_overlap(port, other):
                    warnings.append(f"{subpath}: {text} port definition with {location}")
            if len(others) < _MAX_COMPARED_PORTS:
                others.append((subpath, port))
    return warnings


def _get_port_name_warnings(containers: list[tuple[JsonObject, str]]) -> list[str]:
    """Warn about duplicate port names, because only the first such port can be selected by name."""
    warnings: list[str] = []
    first: dict[str, str] = {}
    for container, path in containers:
        for index, port in enumerate(container.get("ports") or ()):
            name = port.get("name")
            subpath = f"{path}.ports[{index}]"
            if not name:
                continue
            other = first.setdefault(name, subpath)
            if other != subpath:
                reason = f"services and probes that select ports by name will use {other}"
                warnings.append(f'{subpath}: duplicate port name "{name}" with {other}, {reason}')
    return warnings


def _describe_port_overlap(port: JsonObject, other: JsonObject) -> str:
    host = (port.get("hostIP", ""), port.get("hostPort", 0))
    other_host = (other.get("hostIP", ""), other.get("hostPort", 0))
    if host == other_host:
        return "duplicate"
    if host[1] == 0 or other_host[1] == 0:
        return "overlapping"
    if host[1] == other_host[1] and bool(host[0]) is not bool(other_host[0]):
        return "dangerously ambiguous"
    return ""


def _format_port(port: JsonObject) -> str:
    """Format a ContainerPort like Go's `%+v`."""
    names = ("name", "hostPort", "containerPort", "protocol", "hostIP")
    values = (port.get(name, 0 if name.endswith("Port") else "") for name in names)
    fields = (f"{name[0].upper()}{name[1:]}:{value}" for name, value in zip(names, values, strict=True))
    return f"{{{' '.join(fields)}}}"


def get_overlapping_path_warnings(volumes: Iterable[JsonObject]) -> list[str]:
    warnings: list[str] = []
    for volume in volumes:
        for kind in _ITEM_SOURCES:
            source = volume.get(kind)
            if source and source.get("items"):
                files = ((path, "") for path in _list_item_paths(source))
                warnings += _collect_overlap_warnings(
                    files, f"{_describe_volume(volume)} ({_describe_source(kind, source)})", []
                )
        if projected := volume.get("projected"):
            warnings += _get_projected_volume_warnings(projected.get("sources") or (), _describe_volume(volume))
    return warnings


def _describe_volume(volume: JsonObject) -> str:
    return f'volume "{volume.get("name", "")}"'


def _describe_source(kind: str, source: JsonObject) -> str:
    if kind == "configMap":
        return f'ConfigMap "{source.get("name", "")}"'
    if kind == "secret":
        return f'Secret "{source.get("secretName") or source.get("name", "")}"'
    return "DownwardAPI"


def _list_item_paths(source: JsonObject) -> list[str]:
    return [item.get("path", "") for item in source.get("items") or ()]


def _get_projected_volume_warnings(sources: Iterable[JsonObject], prefix: str) -> list[str]:
    warnings: list[str] = []
    seen: list[tuple[str, str]] = []
    for source in sources:
        if not source:
            warnings.append(f"{prefix} (Projected) has no sources provided")
        warnings += _collect_overlap_warnings(
            ((path, f" ({name})") for path, name in _iter_projected_paths(source)), f"{prefix} (Projected)", seen
        )
    return warnings


def _iter_projected_paths(source: JsonObject) -> Iterator[tuple[str, str]]:
    """Yield each path of a projected source with a description of its origin."""
    for kind in _ITEM_SOURCES:
        if (source.get(kind) or {}).get("items"):
            yield from ((path, _describe_source(kind, source[kind])) for path in _list_item_paths(source[kind]))
            return
    if (token := source.get("serviceAccountToken")) is not None:
        yield token.get("path", ""), "ServiceAccountToken"
    elif (bundle := source.get("clusterTrustBundle")) is not None:
        yield bundle.get("path", ""), f'ClusterTrustBundle "{bundle.get("name") or bundle.get("signerName", "")}"'
    elif (certificate := source.get("podCertificate")) is not None:
        yield from (
            (certificate[key], f"PodCertificate {label}")
            for key, label in _CERTIFICATE_PATH_FIELDS
            if certificate.get(key)
        )


def _collect_overlap_warnings(files: Iterable[tuple[str, str]], prefix: str, seen: list[tuple[str, str]]) -> list[str]:
    """Return a warning for each path in `files` that equals, contains or lies within an earlier path.

    The `(path, origin)` entries are appended to `seen`, which holds the earlier paths. Further entries are ignored once
    `seen` has `_MAX_PATHS` of them.
    """
    warnings: list[str] = []
    for full, origin in islice(files, _MAX_PATHS - len(seen)):
        path = full.rstrip("/")
        warnings += [
            f'{prefix}: overlapping paths: "{path}"{origin} with "{other}"{other_origin}'
            for other, other_origin in seen
            if _paths_overlap(path, other)
        ]
        seen.append((path, origin))
    return warnings


def _paths_overlap(path: str, other: str) -> bool:
    if not path or not other:
        return False
    return path == other or path.startswith(f"{other}/") or other.startswith(f"{path}/")
