"""List the fields that are valid on Kubernetes, but for which kube32 refuses an object with a 422.

This applies to a firmware that `refuses_unsupported_fields`. The facts are from `src/models/` of kube32 0.2.0, chiefly
`volume.cpp`, `probe.cpp`, `job.cpp`, `statefulset.cpp` and `rbac.cpp`, and from `src/controller/` for quotas.

The rules see an object as its author wrote it: decoded, but neither defaulted nor validated.
"""

import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from kube32_sim.apimachinery.group_resources import (
    AUTOSCALERS,
    BUDGETS,
    CLAIMS,
    CRON_JOBS,
    DAEMONSETS,
    DEPLOYMENTS,
    JOBS,
    LEASES,
    LIMIT_RANGES,
    PODS,
    QUOTAS,
    REPLICA_SETS,
    SERVICE_ACCOUNTS,
    STATEFUL_SETS,
)
from kube32_sim.apimachinery.leniency import SD_SOURCE, has_unknown_suffix
from kube32_sim.apimachinery.meta import get_nested, list_or_empty
from kube32_sim.apimachinery.quantity import NANO, is_quantity, parse_amount, parse_nanos
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apis.kube32.local_claims import CARD_CLASS, DEFAULT_CLASS
from kube32_sim.apis.kube32.peripherals import DEVICE_DOMAIN, PERIPHERALS, PSRAM, find_counted_resource, list_spellings
from kube32_sim.apiserver.admission.plugins.pod_security import POD_TEMPLATE_PATHS
from kube32_sim.features.strict.fields import find_unrequested_hardware, resolve_alias

type Finder = Callable[[JsonObject], Iterable[str]]


class Refusal(NamedTuple):
    """One rule. `find` returns the paths of the offending fields, and `reason` ends with what to do instead."""

    find: Finder
    reason: str


ROLE_BINDINGS = ("rbac.authorization.k8s.io", "rolebindings")
MAX_CLAIM_NAME_LENGTH = 32

_PROBES = ("startupProbe", "readinessProbe", "livenessProbe")
_PROBE_PATH = re.compile(r"/[^\x00-\x20\x7f]{0,1023}")
_STORAGE_CLASSES = (DEFAULT_CLASS, CARD_CLASS)
_UNIT_NUMBERS = {
    "esp32.io/gpio-input-": range(64),  # must precede its own prefix
    "esp32.io/gpio-": range(64),
    "esp32.io/adc1-channel-": range(16),
    "esp32.io/i2c-bus-": range(2),
    "esp32.io/uart-": range(1, 3),
}
_CHANNELS = tuple(name for name, peripheral in PERIPHERALS.items() if peripheral.layout == "channel")
_LIMITED_RESOURCES = ("cpu", "memory", PSRAM, "storage")
_QUOTA_RESOURCES = frozenset(
    (
        *("configmaps", "persistentvolumeclaims", "pods", "resourcequotas", "secrets", "services"),
        *("cpu", "memory", "limits.cpu", "limits.memory", "requests.cpu", "requests.memory", "requests.storage"),
        *(f"requests.{name}" for name in (PSRAM, *PERIPHERALS)),
        *(f"{name}.storageclass.storage.k8s.io/persistentvolumeclaims" for name in _STORAGE_CLASSES),
        *(f"{name}.storageclass.storage.k8s.io/requests.storage" for name in _STORAGE_CLASSES),
    )
)


def _walk(obj: Any, pattern: str) -> Iterator[tuple[str, Any]]:
    """Yield the path and value of each field that matches a pattern and is set.

    In a pattern, `ports[]` stands for each item of a list, and `exec|grpc` for either field.
    """
    step, _, rest = pattern.partition(".")
    for name in step.removesuffix("[]").split("|"):
        value = obj.get(name) if isinstance(obj, dict) else None
        if value is None:
            continue
        is_list, items = step.endswith("[]"), list_or_empty(value)
        children = [(f"{name}[{index}]", item) for index, item in enumerate(items)] if is_list else [(name, value)]
        for path, child in children:
            if rest:
                yield from ((f"{path}.{below}", found) for below, found in _walk(child, rest))
            else:
                yield path, child


def _where(pattern: str, is_refused: Callable[[Any], object]) -> Finder:
    return lambda obj: [path for path, value in _walk(obj, pattern) if is_refused(value)]


def _other_than(pattern: str, *allowed: object) -> Finder:
    """Find the fields whose value is not `allowed`. An empty string or list counts as unset."""
    return _where(pattern, lambda value: value not in ("", [], *allowed))


def _keys_other_than(pattern: str, is_allowed: Callable[[str], bool]) -> Finder:
    return lambda obj: [f"{path}[{key}]" for path, keys in _walk(obj, pattern) for key in keys if not is_allowed(key)]


def _within(pattern: str, refusals: Iterable[Refusal]) -> list[Refusal]:
    """Return rules for an object, given those for its parts that match a pattern."""

    def nest(find: Finder) -> Finder:
        return lambda obj: [f"{path}.{below}" for path, part in _walk(obj, pattern) for below in find(part)]

    return [Refusal(nest(refusal.find), refusal.reason) for refusal in refusals]


def _list_claim_volumes(spec: JsonObject) -> list[tuple[str, JsonObject]]:
    volumes = _walk(spec, "volumes[]")
    return [(path, volume) for path, volume in volumes if volume.keys() & {"persistentVolumeClaim", SD_SOURCE}]


def _list_mounts(spec: JsonObject) -> list[tuple[str, str]]:
    """Return the path and the volume's name of each mount. kube32 does not look at init containers."""
    return [(path, mount.get("name")) for path, mount in _walk(spec, "containers[].volumeMounts[]")]


def _list_claim_mounts(spec: JsonObject) -> list[str]:
    claims = {volume.get("name") for _, volume in _list_claim_volumes(spec)}
    return [path for path, name in _list_mounts(spec) if name in claims]


def _find_other_mounts(spec: JsonObject) -> list[str]:
    # A mount without a volume may be of a StatefulSet's claim template, and is otherwise invalid on Kubernetes too.
    volumes = {volume.get("name") for _, volume in _walk(spec, "volumes[]")}
    others = volumes - {volume.get("name") for _, volume in _list_claim_volumes(spec)}
    return [path for path, name in _list_mounts(spec) if name in others]


def _find_bypassed_binding(spec: JsonObject) -> list[str]:
    claims = {volume.get("name") for _, volume in _list_claim_volumes(spec) if SD_SOURCE not in volume}
    mounts_claim = any(name in claims for _, name in _list_mounts(spec))
    return ["nodeName"] if mounts_claim and spec.get("nodeName") else []


def _find_other_containers_probes(spec: JsonObject) -> list[str]:
    probes = _walk(spec, f"containers|initContainers[].{'|'.join(_PROBES)}")
    return [path for path, _ in probes if not path.startswith("containers[0].")]


def _find_undeclared_probe_ports(container: JsonObject) -> list[str]:
    ports = container.get("ports") or ()
    tcp_ports = [port for port in ports if port.get("protocol") in (None, "", "TCP")]
    declared = {port.get(key) for port in tcp_ports for key in ("name", "containerPort")}
    # A container that declares no ports can be probed on any number.
    return [
        path
        for path, port in _walk(container, f"{'|'.join(_PROBES)}.httpGet.port")
        if port not in declared and (ports or isinstance(port, str))
    ]


def _find_unrequested_peripherals(resources: JsonObject) -> list[str]:
    paths = find_unrequested_hardware(resources) if resources.get("limits") else ()
    return [path for path in paths if DEVICE_DOMAIN not in path and "/psram" not in path]


def _is_missing_unit(name: str) -> bool:
    resource = resolve_alias(name)
    for prefix, numbers in _UNIT_NUMBERS.items():
        if resource.startswith(prefix):
            return resource.removeprefix(prefix) not in map(str, numbers)
    return False


def _find_repeated_units(amounts: JsonObject) -> list[str]:
    singles = [name for name in amounts if resolve_alias(name).startswith((*_UNIT_NUMBERS, *_CHANNELS))]
    return [name for name in singles if parse_amount(amounts[name]) > 1]


def _find_second_spellings(amounts: JsonObject) -> list[str]:
    return [name for name in amounts if name != resolve_alias(name) and resolve_alias(name) in amounts]


def _find_unaddressable_memory(amounts: JsonObject) -> list[str]:
    names = ("memory", *list_spellings(PSRAM))
    return [name for name in names if parse_amount(amounts.get(name, 0)) >= 2**32]


def _among_amounts(find_names: Callable[[JsonObject], Iterable[str]]) -> Finder:
    """Apply a function that returns names of resources to a container's requests and to its limits."""
    return lambda container: [
        f"{path}[{name}]"
        for path, amounts in _walk(container, "resources.requests|limits")
        for name in find_names(amounts)
    ]


def _has_fraction_of_millicore(amount: object) -> bool:
    return is_quantity(str(amount)) and parse_nanos(amount) % (NANO // 1000) != 0


def _is_long_claim_name(name: str) -> bool:
    return len(name) > MAX_CLAIM_NAME_LENGTH


def _is_quota_resource(name: str) -> bool:
    return name.startswith("count/") or resolve_alias(name) in _QUOTA_RESOURCES


def _find_extra_claim_templates(spec: JsonObject) -> list[str]:
    templates = [path for path, _ in _walk(spec, "volumeClaimTemplates[]")]
    has_claim_volume = bool(_list_claim_volumes(get_nested(spec, "template.spec") or {}))
    return templates if has_claim_volume else templates[1:]


def _find_unmounted_claim_templates(spec: JsonObject) -> list[str]:
    mounted = {name for _, name in _list_mounts(get_nested(spec, "template.spec") or {})}
    return [path for path, name in _walk(spec, "volumeClaimTemplates[].metadata.name") if name not in mounted]


def _find_long_generated_claim_names(obj: JsonObject) -> list[str]:
    last_ordinal = (get_nested(obj, "spec.ordinals.start") or 0) + (get_nested(obj, "spec.replicas") or 1) - 1
    suffix = f"-{get_nested(obj, 'metadata.name')}-{last_ordinal}"
    names = _walk(obj, "spec.volumeClaimTemplates[].metadata.name")
    return [path for path, name in names if _is_long_claim_name(name + suffix)]


def _find_missing(path: str, *alternatives: str) -> Finder:
    return lambda obj: [path] if all(get_nested(obj, each) in (None, "") for each in (path, *alternatives)) else []


_ONE_CLAIM = "kube32 gives a pod only one claim; keep one, and put the other files in directories of it"
_LONG_CLAIM_NAME = f"kube32 limits a claim's name to {MAX_CLAIM_NAME_LENGTH} characters; choose a shorter one"

_PROBE = (
    Refusal(
        lambda probe: (
            [] if probe.get("httpGet") else [next(iter(probe.keys() & {"exec", "grpc", "tcpSocket"}), "httpGet")]
        ),
        "kube32 runs only httpGet probes; use one, or remove the probe",
    ),
    Refusal(_other_than("httpGet.scheme", "HTTP"), "kube32 probes only over plain HTTP; remove the field"),
    Refusal(
        _other_than("httpGet.host|httpHeaders"),
        "kube32 sends a probe only to the pod, without headers; remove the field",
    ),
    Refusal(
        _where("httpGet.path", lambda path: path and not _PROBE_PATH.fullmatch(str(path))),
        "kube32 sends a probe's path as it is; begin it with /, encode its spaces, and use at most 1024 characters",
    ),
    Refusal(
        _other_than("terminationGracePeriodSeconds"), "kube32 has no grace period for a single probe; remove the field"
    ),
)
_CONTAINER = (
    *_within("|".join(_PROBES), _PROBE),
    Refusal(_find_undeclared_probe_ports, "kube32 probes only a TCP port that the container declares; add it to ports"),
    Refusal(
        _other_than("volumeMounts[].subPath|subPathExpr|recursiveReadOnly|mountPropagation", "None"),
        "kube32 mounts only a whole claim, without options other than readOnly; remove the field",
    ),
    *_within(
        "resources",
        [Refusal(_find_unrequested_peripherals, "kube32 needs an equal request if there are any requests; add it")],
    ),
    Refusal(
        _among_amounts(lambda amounts: filter(_is_missing_unit, amounts)),
        "kube32 knows no such pin, channel or bus; check its number",
    ),
    Refusal(_among_amounts(_find_repeated_units), "kube32 grants this pin, channel or bus only once; set it to 1"),
    Refusal(
        _among_amounts(_find_second_spellings),
        "kube32 takes this for the same resource as its esp32.io/ name; keep one",
    ),
    Refusal(_among_amounts(_find_unaddressable_memory), "kube32 gives a module less than 4Gi; ask for less"),
)
_POD_SPEC = (
    Refusal(
        _find_other_mounts,
        f"kube32 mounts only a persistentVolumeClaim or {SD_SOURCE} volume; pass settings in env or envFrom, "
        "or keep files in a claim",
    ),
    Refusal(lambda spec: [path for path, _ in _list_claim_volumes(spec)][1:], _ONE_CLAIM),
    Refusal(lambda spec: _list_claim_mounts(spec)[1:], "kube32 gives a pod only one mount; remove the others"),
    Refusal(_where("volumes[].persistentVolumeClaim.claimName", _is_long_claim_name), _LONG_CLAIM_NAME),
    Refusal(_find_bypassed_binding, "kube32 binds a claim only while it schedules a pod; use a nodeSelector"),
    Refusal(_find_other_containers_probes, "kube32 probes only a pod's first container; remove the probe"),
    *_within("containers[]", _CONTAINER),
)
_TEMPLATE = _within("template.spec", _POD_SPEC)
_JOB_SPEC = (
    *_TEMPLATE,
    Refusal(
        _other_than("podFailurePolicy|successPolicy"),
        "kube32 ends a Job only by its counts and its deadline; remove the field",
    ),
    Refusal(_other_than("podReplacementPolicy", "Failed"), "kube32 replaces a pod only once it has ended; use Failed"),
    Refusal(_other_than("manualSelector", False), "kube32 always generates a Job's selector; remove the field"),
    Refusal(
        _other_than("managedBy", "kubernetes.io/job-controller"),
        "kube32 leaves no Job to another controller; remove the field",
    ),
)
_CLAIM_SPEC = (
    Refusal(
        _where("storageClassName", lambda name: name not in _STORAGE_CLASSES),
        f"kube32 has only the classes {' and '.join(_STORAGE_CLASSES)}; use one, or remove the field",
    ),
    Refusal(
        _where("accessModes", lambda modes: modes not in (["ReadWriteOnce"], ["ReadWriteOncePod"])),
        "kube32 keeps a claim on one board; use either ReadWriteOnce or ReadWriteOncePod",
    ),
    Refusal(_other_than("volumeMode", "Filesystem"), "kube32 has no block volumes; remove the field"),
    Refusal(
        _other_than("dataSource|dataSourceRef|selector|volumeAttributesClassName|volumeName"),
        "kube32 gives each claim a new, empty directory; remove the field",
    ),
)
_STATEFUL_SET_SPEC = (
    *_TEMPLATE,
    *_within("volumeClaimTemplates[].spec", _CLAIM_SPEC),
    Refusal(_find_missing("serviceName"), "kube32 requires a governing Service; name one"),
    Refusal(_other_than("template.spec.nodeName"), "kube32 schedules each pod of a StatefulSet; use a nodeSelector"),
    Refusal(_find_extra_claim_templates, _ONE_CLAIM),
    Refusal(_find_unmounted_claim_templates, "kube32 requires a mount of this claim; add it to volumeMounts"),
    Refusal(
        _other_than("persistentVolumeClaimRetentionPolicy.whenDeleted|whenScaled", "Retain"),
        "kube32 never deletes the claims of a StatefulSet; use Retain",
    ),
)

REFUSALS: Mapping[GroupResource, Sequence[Refusal]] = {
    PODS: _within("spec", _POD_SPEC),
    DEPLOYMENTS: _within("spec", _TEMPLATE),
    REPLICA_SETS: _within("spec", _TEMPLATE),
    DAEMONSETS: _within("spec", _TEMPLATE),
    STATEFUL_SETS: (*_within("spec", _STATEFUL_SET_SPEC), Refusal(_find_long_generated_claim_names, _LONG_CLAIM_NAME)),
    JOBS: _within("spec", _JOB_SPEC),
    CRON_JOBS: (
        *_within("spec.jobTemplate.spec", _JOB_SPEC),
        Refusal(
            _where("spec.schedule", lambda schedule: schedule.strip().startswith("@every")),
            "kube32 has no @every; use five cron fields, such as */5 * * * *",
        ),
    ),
    CLAIMS: (*_within("spec", _CLAIM_SPEC), Refusal(_where("metadata.name", _is_long_claim_name), _LONG_CLAIM_NAME)),
    AUTOSCALERS: (
        Refusal(
            _other_than("spec.metrics[].type", "Resource"),
            "kube32 scales only by the CPU and memory of pods; use a Resource metric",
        ),
        Refusal(
            _other_than("spec.scaleTargetRef.kind", "Deployment", "ReplicaSet", "StatefulSet"),
            "kube32 scales only a Deployment, ReplicaSet or StatefulSet; name one",
        ),
    ),
    BUDGETS: (
        Refusal(
            _find_missing("spec.minAvailable", "spec.maxUnavailable"),
            "kube32 requires minAvailable or maxUnavailable; set one",
        ),
    ),
    QUOTAS: (
        Refusal(_other_than("spec.scopes|scopeSelector"), "kube32 applies a quota to every pod; remove the field"),
        Refusal(
            _keys_other_than("spec.hard", _is_quota_resource), "kube32 has no quota for this resource; remove the entry"
        ),
    ),
    LIMIT_RANGES: (
        Refusal(
            _keys_other_than(
                "spec.limits[].min|max|default|defaultRequest|maxLimitRequestRatio",
                lambda name: resolve_alias(name) in _LIMITED_RESOURCES,
            ),
            "kube32 limits only CPU, memory, PSRAM and the storage of claims; remove the entry",
        ),
    ),
    SERVICE_ACCOUNTS: (
        Refusal(
            _other_than("automountServiceAccountToken", False),
            "kube32 gives no pod a token; set it to false, and let clients request their tokens",
        ),
        Refusal(_other_than("secrets|imagePullSecrets"), "kube32 links no Secrets to an account; remove the field"),
    ),
    ROLE_BINDINGS: (
        Refusal(_other_than("roleRef.kind", "Role"), "kube32 has no ClusterRoles; bind a Role"),
        Refusal(
            _other_than("subjects[].kind", "ServiceAccount"), "kube32 has no users or groups; name a ServiceAccount"
        ),
    ),
    LEASES: (Refusal(_other_than("metadata.finalizers"), "kube32 holds back no Lease; remove the field"),),
}


def find_refusals(resource: GroupResource, obj: JsonObject) -> dict[str, str]:
    """Return the reason for each refused field of an object, by the field's path."""
    return {path: refusal.reason for refusal in REFUSALS[resource] for path in refusal.find(obj)}


def find_refused_quantity(resource: GroupResource, body: Any) -> str | None:
    """Return why a container's quantity is refused, if one is. This needs the raw body, as decoding changes it."""
    amounts = ".".join((*POD_TEMPLATE_PATHS.get(resource, ()), "spec.containers[].resources.requests|limits"))
    if any(_has_fraction_of_millicore(amount) for _, amount in _walk(body, f"{amounts}.cpu")):
        return "kube32 counts a container's CPU only in whole millicores"
    for path, entries in _walk(body, amounts):
        if not isinstance(entries, dict):  # Decoding reports that.
            continue
        for name, amount in entries.items():
            is_read = name in ("cpu", "memory") or find_counted_resource(name) is not None
            if is_read and has_unknown_suffix(amount):
                return f"kube32 does not know the suffix of {path}[{name}]; use Ki, Mi, Gi, k, M, G or m"
    return None
