"""Warnings about pods and pod templates: what is accepted but will not do what its author meant."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from functools import lru_cache
from itertools import islice

import orjson

from kube32_sim.apimachinery.quantity import NANO, parse
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.validation.names import validate_dns1123_label
from kube32_sim.apis.core.node_labels import DEPRECATED_NODE_LABELS, term_warnings
from kube32_sim.apis.core.pod.validation.annotations import (
    APP_ARMOR,
    SECCOMP_CONTAINER,
    SECCOMP_POD,
    annotated_profiles,
)
from kube32_sim.apis.core.pod.validation.security import all_containers
from kube32_sim.apis.core.volume.validation import claim_warnings
from kube32_sim.apis.ip_validation import ip_warnings

_DEPRECATED_ANNOTATIONS = {
    "scheduler.alpha.kubernetes.io/critical-pod": 'non-functional in v1.16+; use the "priorityClassName" field instead',
    "security.alpha.kubernetes.io/sysctls": 'non-functional in v1.11+; use the "sysctls" field instead',
    "security.alpha.kubernetes.io/unsafe-sysctls": 'non-functional in v1.11+; use the "sysctls" field instead',
}
_DEPRECATED_VOLUMES = {
    "photonPersistentDisk": ("photonPersistentDisk", "deprecated in v1.11, non-functional in v1.16+"),
    "gitRepo": ("gitRepo", "deprecated in v1.11, and disabled by default in v1.33+"),
    "scaleIO": ("scaleIO", "deprecated in v1.16, non-functional in v1.22+"),
    "flocker": ("flocker", "deprecated in v1.22, non-functional in v1.25+"),
    "storageos": ("storageOS", "deprecated in v1.22, non-functional in v1.25+"),
    "quobyte": ("quobyte", "deprecated in v1.22, non-functional in v1.25+"),
    "glusterfs": ("glusterfs", "deprecated in v1.25, non-functional in v1.26+"),
    "cephfs": ("cephfs", "deprecated in v1.28, non-functional in v1.31+"),
    "rbd": ("rbd", "deprecated in v1.28, non-functional in v1.31+"),
}
_APP_ARMOR_WARNING = 'deprecated since v1.30; use the "appArmorProfile" field instead'
_REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"
_PREFERRED = "preferredDuringSchedulingIgnoredDuringExecution"
_SECCOMP_WARNING = 'non-functional in v1.27+; use the "seccompProfile" field instead'
_BYTE_RESOURCES = ("memory", "ephemeral-storage")

_MAX_PATHS = 200
"""Of one volume that are looked at: each is compared with those before it, and more warnings help nobody."""
_ITEM_SOURCES = ("configMap", "secret", "downwardAPI")
_CERTIFICATE = (("certificateChainPath", "chain"), ("keyPath", "key"), ("credentialBundlePath", "credential bundle"))


def name_warning(name: str, used_in: str = "the Pod's hostname") -> list[str]:
    """A name that is no DNS label makes odd hostnames."""
    reasons = validate_dns1123_label(name)
    if not reasons:
        return []
    return [
        f"metadata.name: this is used in {used_in}, which can result in surprising behavior; "
        f"a DNS label is recommended: [{' '.join(reasons)}]"
    ]


def pod_warnings(pod: JsonObject) -> list[str]:
    """Warnings about a new Pod."""
    metadata = pod["metadata"]
    annotations = metadata.get("annotations") or {}
    if not any("kubernetes.io" in key for key in annotations):
        return name_warning(metadata.get("name", "")) + list(_spec_warnings(orjson.dumps(pod["spec"])))
    return [
        *(
            f"metadata.annotations[{APP_ARMOR}{container.get('name', '')}]: {_APP_ARMOR_WARNING}"
            for container, profile in (annotated_profiles(annotations, pod["spec"]) if annotations else ())
            if profile == (container.get("securityContext") or {}).get("appArmorProfile")
        ),
        *name_warning(metadata.get("name", "")),
        *pod_template_warnings(pod, ""),
    ]


@lru_cache(maxsize=256)
def _spec_warnings(spec: bytes) -> tuple[str, ...]:
    """What an encoded spec is warned of without annotations: the pods of a workload are many, and their specs alike."""
    return tuple(pod_template_warnings({"spec": orjson.loads(spec)}, ""))


def pod_template_warnings(template: JsonObject, path: str) -> list[str]:
    """Warnings about anything with `metadata` and a PodSpec `spec` at `path` ("" for a Pod)."""
    at = f"{path}." if path else ""
    spec, metadata = template.get("spec") or {}, template.get("metadata") or {}
    found: list[str] = []
    if "nodeSelector" in spec or "affinity" in spec or "topologySpreadConstraints" in spec:
        found += _placement_warnings(spec, f"{at}spec")
    annotations = metadata.get("annotations") or {}
    if annotations:
        found += [
            f"{at}metadata.annotations[{key}]: {text}"
            for key, text in _DEPRECATED_ANNOTATIONS.items()
            if key in annotations
        ]
    if "volumes" in spec:
        found += _volume_warnings(spec, f"{at}spec.volumes")
        found += overlapping_path_warnings(spec["volumes"] or ())
    found += _duplicate_warnings(spec, f"{at}spec")
    if annotations and SECCOMP_POD in annotations and "seccompProfile" not in (spec.get("securityContext") or {}):
        found.append(f"{at}metadata.annotations[{SECCOMP_POD}]: {_SECCOMP_WARNING}")
    containers = list(all_containers(spec, f"{at}spec"))
    has_profile = not path or "appArmorProfile" in (spec.get("securityContext") or {})
    for container, where in containers:
        if annotations:
            found += _annotation_warnings(container, annotations, f"{at}metadata.annotations", has_profile)
        found += _container_warnings(container, where)
    found += _port_warnings(containers) + _port_name_warnings(containers)
    if (spec.get("terminationGracePeriodSeconds") or 0) < 0:
        reason = "must be >= 0; negative values are invalid and will be treated as 1"
        found.append(f"{at}spec.terminationGracePeriodSeconds: {reason}")
    if "affinity" in spec:
        found += _pod_affinity_warnings(spec, f"{at}spec.affinity")
    return found + _address_warnings(spec, f"{at}spec")


def _address_warnings(spec: JsonObject, path: str) -> list[str]:
    servers = (spec.get("dnsConfig") or {}).get("nameservers") or ()
    addresses = [(f"dnsConfig.nameservers[{index}]", server) for index, server in enumerate(servers)]
    aliases = spec.get("hostAliases") or ()
    addresses += [(f"hostAliases[{index}].ip", alias.get("ip", "")) for index, alias in enumerate(aliases)]
    return [text for where, address in addresses for text in ip_warnings(address, f"{path}.{where}")]


def _annotation_warnings(container: JsonObject, annotations: JsonObject, path: str, has_profile: bool) -> list[str]:
    """Profiles in annotations; a pod's own of AppArmor are told of when they become fields."""
    name, security = container.get("name", ""), container.get("securityContext") or {}
    found: list[str] = []
    if f"{SECCOMP_CONTAINER}{name}" in annotations and "seccompProfile" not in security:
        found.append(f"{path}[{SECCOMP_CONTAINER}{name}]: {_SECCOMP_WARNING}")
    if f"{APP_ARMOR}{name}" in annotations and not has_profile and "appArmorProfile" not in security:
        found.append(f"{path}[{APP_ARMOR}{name}]: {_APP_ARMOR_WARNING}")
    return found


def _pod_affinity_warnings(spec: JsonObject, path: str) -> list[str]:
    found: list[str] = []
    for kind in ("podAffinity", "podAntiAffinity"):
        affinity = (spec["affinity"] or {}).get(kind) or {}
        terms = [(f"{_REQUIRED}[{index}]", term) for index, term in enumerate(affinity.get(_REQUIRED) or ())]
        terms += [
            (f"{_PREFERRED}[{index}].podAffinityTerm", each.get("podAffinityTerm") or {})
            for index, each in enumerate(affinity.get(_PREFERRED) or ())
        ]
        found += [
            f"{path}.{kind}.{where}.labelSelector: a null labelSelector results in matching no pod"
            for where, term in terms
            if term.get("labelSelector") is None
        ]
    return found


def _placement_warnings(spec: JsonObject, path: str) -> list[str]:
    found = [
        f"{path}.nodeSelector[{key}]: {DEPRECATED_NODE_LABELS[key]}"
        for key in spec.get("nodeSelector") or ()
        if key in DEPRECATED_NODE_LABELS
    ]
    affinity = (spec.get("affinity") or {}).get("nodeAffinity") or {}
    at = f"{path}.affinity.nodeAffinity"
    for index, term in enumerate((affinity.get(_REQUIRED) or {}).get("nodeSelectorTerms") or ()):
        found += term_warnings(term, f"{at}.{_REQUIRED}.nodeSelectorTerms[{index}]")
    for index, term in enumerate(affinity.get(_PREFERRED) or ()):
        found += term_warnings(term.get("preference") or {}, f"{at}.{_PREFERRED}[{index}].preference", values=True)
    for index, constraint in enumerate(spec.get("topologySpreadConstraints") or ()):
        where, key = f"{path}.topologySpreadConstraints[{index}]", constraint.get("topologyKey", "")
        if key in DEPRECATED_NODE_LABELS:
            found.append(f"{where}.topologyKey: {key} is {DEPRECATED_NODE_LABELS[key]}")
        if constraint.get("labelSelector") is None:
            found.append(f"{where}.labelSelector: a null labelSelector results in matching no pod")
    return found


def _volume_warnings(spec: JsonObject, path: str) -> list[str]:
    found: list[str] = []
    for index, volume in enumerate(spec["volumes"] or ()):
        for kind, (shown, text) in _DEPRECATED_VOLUMES.items():
            if kind in volume:
                found.append(f"{path}[{index}].{shown}: {text}")
        if claim := (volume.get("ephemeral") or {}).get("volumeClaimTemplate"):
            at = f"{path}[{index}].ephemeral.volumeClaimTemplate.spec"
            found += claim_warnings(claim.get("spec") or {}, at)
    return found


def _duplicate_warnings(spec: JsonObject, path: str) -> list[str]:
    found: list[str] = []
    for field, key in (("hostAliases", "ip"), ("imagePullSecrets", "name")):
        if field not in spec:
            continue
        values = [item.get(key, "") for item in spec[field] or ()]
        seen: set[str] = set()
        for index, value in enumerate(values):
            if value in seen:
                found.append(f'{path}.{field}[{index}].{key}: duplicate {key} "{value}"')
            seen.add(value)
        if field == "imagePullSecrets":
            found += [
                f'{path}.{field}[{index}].name: invalid empty name ""' for index, name in enumerate(values) if not name
            ]
    overhead = spec.get("overhead") or {}
    return found + [
        text
        for name in _BYTE_RESOURCES
        if name in overhead
        for text in _fractional_byte_warnings(overhead, name, f"{path}.overhead")
    ]


def _fractional_byte_warnings(amounts: JsonObject, name: str, path: str) -> list[str]:
    amount = parse(amounts[name])
    if amount.nanos % NANO == 0:
        return []
    return [f'{path}[{name}]: fractional byte value "{amount.text}" is invalid, must be an integer']


def _container_warnings(container: JsonObject, path: str) -> list[str]:
    found: list[str] = []
    if resources := container.get("resources"):
        for name in _BYTE_RESOURCES:
            for kind in ("limits", "requests"):
                if name in (resources.get(kind) or {}):
                    found += _fractional_byte_warnings(resources[kind], name, f"{path}.resources.{kind}")
    variables = container.get("env") or ()
    return found + _env_warnings(variables, path) if len(variables) > 1 else found


def _env_warnings(variables: Sequence[JsonObject], path: str) -> list[str]:
    found: list[str] = []
    seen: set[str] = set()
    for index, variable in enumerate(variables):
        name, value = variable.get("name", ""), variable.get("value", "")
        if name in seen:
            reference = f"$({name})"
            if "valueFrom" in variable or value == reference or reference not in value:
                text = f'hides previous definition of "{name}", which may be dropped when using apply'
                found.append(f"{path}.env[{index}]: {text}")
        seen.add(name)
    return found


_MAX_COMPARED = 16
"""Ports of one number that each later one is compared with: warnings about more help nobody."""


def _port_warnings(containers: list[tuple[JsonObject, str]]) -> list[str]:
    found: list[str] = []
    taken: dict[str, list[tuple[str, JsonObject]]] = {}
    for container, path in containers:
        for index, port in enumerate(container.get("ports") or ()):
            at = f"{path}.ports[{index}]"
            if port.get("hostIP") and not port.get("hostPort"):
                found.append(f"{at}: hostIP set without hostPort: {_format_port(port)}")
            others = taken.setdefault(f"{port.get('containerPort', 0)}/{port.get('protocol', '')}", [])
            for where, other in others:
                if text := _port_overlap_warning(port, other):
                    found.append(f"{at}: {text} port definition with {where}")
            if len(others) < _MAX_COMPARED:
                others.append((at, port))
    return found


def _port_name_warnings(containers: list[tuple[JsonObject, str]]) -> list[str]:
    """Whoever selects a port by its name gets the first of that name."""
    found: list[str] = []
    first: dict[str, str] = {}
    for container, path in containers:
        for index, port in enumerate(container.get("ports") or ()):
            name, at = port.get("name"), f"{path}.ports[{index}]"
            if not name:
                continue
            other = first.setdefault(name, at)
            if other != at:
                reason = f"services and probes that select ports by name will use {other}"
                found.append(f'{at}: duplicate port name "{name}" with {other}, {reason}')
    return found


def _port_overlap_warning(port: JsonObject, other: JsonObject) -> str:
    here, there = (port.get("hostIP", ""), port.get("hostPort", 0)), (other.get("hostIP", ""), other.get("hostPort", 0))
    if here == there:
        return "duplicate"
    if here[1] == 0 or there[1] == 0:
        return "overlapping"
    if here[1] == there[1] and bool(here[0]) is not bool(there[0]):
        return "dangerously ambiguous"
    return ""


def _format_port(port: JsonObject) -> str:
    """As Go prints the structure."""
    names = ("name", "hostPort", "containerPort", "protocol", "hostIP")
    values = (port.get(name, 0 if name.endswith("Port") else "") for name in names)
    shown = (f"{name[0].upper()}{name[1:]}:{value}" for name, value in zip(names, values, strict=True))
    return f"{{{' '.join(shown)}}}"


def overlapping_path_warnings(volumes: Iterable[JsonObject]) -> list[str]:
    found: list[str] = []
    for volume in volumes:
        for kind in _ITEM_SOURCES:
            source = volume.get(kind)
            if source and source.get("items"):
                files = ((path, "") for path in _item_paths(source))
                found += _find_overlaps(files, f"{_describe_volume(volume)} ({_describe_source(kind, source)})", [])
        if projected := volume.get("projected"):
            found += _projected_warnings(projected.get("sources") or (), _describe_volume(volume))
    return found


def _describe_volume(volume: JsonObject) -> str:
    return f'volume "{volume.get("name", "")}"'


def _describe_source(kind: str, source: JsonObject) -> str:
    if kind == "configMap":
        return f'ConfigMap "{source.get("name", "")}"'
    if kind == "secret":
        return f'Secret "{source.get("secretName") or source.get("name", "")}"'
    return "DownwardAPI"


def _item_paths(source: JsonObject) -> list[str]:
    return [item.get("path", "") for item in source.get("items") or ()]


def _projected_warnings(sources: Iterable[JsonObject], head: str) -> list[str]:
    found: list[str] = []
    seen: list[tuple[str, str]] = []
    for source in sources:
        if not source:
            found.append(f"{head} (Projected) has no sources provided")
        found += _find_overlaps(
            ((path, f" ({name})") for path, name in _projected_paths(source)), f"{head} (Projected)", seen
        )
    return found


def _projected_paths(source: JsonObject) -> Iterator[tuple[str, str]]:
    """The paths of a projected source, each with what is named as its origin."""
    for kind in _ITEM_SOURCES:
        if (source.get(kind) or {}).get("items"):
            yield from ((path, _describe_source(kind, source[kind])) for path in _item_paths(source[kind]))
            return
    if (token := source.get("serviceAccountToken")) is not None:
        yield token.get("path", ""), "ServiceAccountToken"
    elif (bundle := source.get("clusterTrustBundle")) is not None:
        yield bundle.get("path", ""), f'ClusterTrustBundle "{bundle.get("name") or bundle.get("signerName", "")}"'
    elif (certificate := source.get("podCertificate")) is not None:
        yield from ((certificate[key], f"PodCertificate {what}") for key, what in _CERTIFICATE if certificate.get(key))


def _find_overlaps(files: Iterable[tuple[str, str]], head: str, seen: list[tuple[str, str]]) -> list[str]:
    """One line for each pair of files, paths with what is shown behind them; `seen` takes them in."""
    found: list[str] = []
    for full, origin in islice(files, _MAX_PATHS - len(seen)):
        path = full.rstrip("/")
        found += [
            f'{head}: overlapping paths: "{path}"{origin} with "{other}"{its}'
            for other, its in seen
            if _paths_overlap(path, other)
        ]
        seen.append((path, origin))
    return found


def _paths_overlap(one: str, other: str) -> bool:
    if not one or not other:
        return False
    return one == other or one.startswith(f"{other}/") or other.startswith(f"{one}/")
