"""List the fields of a pod or a pod template for which kube32 refuses it. `refusals.py` adds the rules of each kind.

The facts are from `volume.cpp`, `probe.cpp`, `resources.cpp`, `peripherals.cpp`, `placement.cpp` and `image.cpp` in
`src/models/` of kube32 0.2.0.
"""

import re

from kube32_sim.apimachinery.leniency import SD_SOURCE
from kube32_sim.apimachinery.meta import get_nested
from kube32_sim.apimachinery.quantity import NANO, is_quantity, parse_amount, parse_nanos
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.kube32.local_claims import VOLUME_ACCESS, VOLUME_CAPACITY, VOLUME_MEDIUM, VOLUME_UID
from kube32_sim.apis.kube32.peripherals import DEVICE_DOMAIN, PERIPHERALS, PSRAM, find_counted_resource, list_spellings
from kube32_sim.apis.kube32.pin_annotations import parse_number
from kube32_sim.features.strict.field_rules import (
    Predicate,
    Refusal,
    allow_only,
    list_parts,
    refuse_if,
    refuse_keys,
    within,
)
from kube32_sim.features.strict.fields import find_unrequested_hardware, resolve_alias

MAX_CLAIM_NAME_LENGTH = 32
MAX_UINT32 = 2**32 - 1
PROBES = "startupProbe|readinessProbe|livenessProbe"
REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"
PREFERRED = "preferredDuringSchedulingIgnoredDuringExecution"
NODE_TERMS = (
    f"affinity.nodeAffinity.{REQUIRED}.nodeSelectorTerms[]",
    f"affinity.nodeAffinity.{PREFERRED}[].preference",
)
POD_TERMS = (
    f"affinity.podAffinity|podAntiAffinity.{REQUIRED}[]",
    f"affinity.podAffinity|podAntiAffinity.{PREFERRED}[].podAffinityTerm",
    "topologySpreadConstraints[]",
)
VOLUME_ANNOTATIONS = (VOLUME_UID, VOLUME_MEDIUM, VOLUME_ACCESS, VOLUME_CAPACITY)

ONE_CLAIM = "kube32 gives a pod only one claim; keep one, and put the other files in directories of it"
BAD_CLAIM_NAME = (
    f"kube32 limits a claim's name to {MAX_CLAIM_NAME_LENGTH} characters, and allows no dot in it; choose another one"
)

_WHOLE_CLAIM = "kube32 mounts only a whole claim, without options other than readOnly; remove the field"
_PROBE_PATH = re.compile(r"/[^\x00-\x20\x7f]{0,1023}")
_CLAIM_NAME = re.compile(rf"[a-z0-9][a-z0-9-]{{0,{MAX_CLAIM_NAME_LENGTH - 1}}}")
_EMBEDDED_PREFIXES = ("embedded/", "wasm://embedded/")
_EMBEDDED_IMAGE = re.compile(r"(wasm://)?embedded/[\w-][\w.-]*(:[\w.-]+)?(@sha256:[0-9a-f]{64})?", re.ASCII)
_INTEGER = re.compile(r"-?[0-9]+")
_JOB_FINALIZER = "batch.kubernetes.io/job-tracking"
_UNIT_NUMBERS = {
    "esp32.io/gpio-input-": range(64),  # must precede its own prefix
    "esp32.io/gpio-": range(64),
    "esp32.io/adc1-channel-": range(16),
    "esp32.io/i2c-bus-": range(2),
    "esp32.io/uart-": range(1, 3),
}
_CHANNELS = tuple(name for name, peripheral in PERIPHERALS.items() if peripheral.layout == "channel")


def is_bad_claim_name(name: str) -> bool:
    return _CLAIM_NAME.fullmatch(name) is None


def is_peripheral(name: str) -> bool:
    """Return whether a resource is a pin, channel or bus, or a number of them."""
    resource = resolve_alias(name)
    return resource in PERIPHERALS or resource.startswith(tuple(_UNIT_NUMBERS))


def is_read_resource(name: str) -> bool:
    """Return whether kube32's API server reads a container's amount of a resource."""
    return name in ("cpu", "memory") or find_counted_resource(name) is not None


def has_fraction(amount: object, *, of_nanos: int = NANO) -> bool:
    """Return whether a quantity is not a whole number of units, which have `of_nanos` billionths each."""
    return is_quantity(str(amount)) and parse_nanos(amount) % of_nanos != 0


def has_fraction_of_milli(amount: object) -> bool:
    return has_fraction(amount, of_nanos=NANO // 1000)


def is_zero(amount: object) -> bool:
    return is_quantity(str(amount)) and parse_nanos(amount) == 0


def list_claim_volumes(spec: JsonObject) -> list[tuple[str, JsonObject]]:
    volumes = list_parts(spec, "volumes[]")
    return [(path, volume) for path, volume in volumes if volume.keys() & {"persistentVolumeClaim", SD_SOURCE}]


def list_mounts(spec: JsonObject) -> list[tuple[str, str]]:
    """Return the path and the volume's name of each mount. kube32 does not look at init containers."""
    return [(path, mount.get("name")) for path, mount in list_parts(spec, "containers[].volumeMounts[]")]


def find_second_spellings(amounts: JsonObject) -> list[str]:
    return [f"[{name}]" for name in amounts if name != resolve_alias(name) and resolve_alias(name) in amounts]


def _list_claim_mounts(spec: JsonObject) -> list[str]:
    claims = {volume.get("name") for _, volume in list_claim_volumes(spec)}
    return [path for path, name in list_mounts(spec) if name in claims]


def _find_other_mounts(spec: JsonObject) -> list[str]:
    # A mount without a volume may be of a StatefulSet's claim template, and is otherwise invalid on Kubernetes too.
    volumes = {volume.get("name") for _, volume in list_parts(spec, "volumes[]")}
    others = volumes - {volume.get("name") for _, volume in list_claim_volumes(spec)}
    return [path for path, name in list_mounts(spec) if name in others]


def _find_bypassed_binding(spec: JsonObject) -> list[str]:
    claims = {volume.get("name") for _, volume in list_claim_volumes(spec) if SD_SOURCE not in volume}
    mounts_claim = any(name in claims for _, name in list_mounts(spec))
    return ["nodeName"] if mounts_claim and spec.get("nodeName") else []


def _find_bad_card_claim(volume: JsonObject) -> list[str]:
    if SD_SOURCE not in volume:
        return []
    name = (volume[SD_SOURCE] or {}).get("claim") or volume.get("name")
    return [f"{SD_SOURCE}.claim"] if is_bad_claim_name(str(name)) else []


def _find_other_containers_probes(spec: JsonObject) -> list[str]:
    probes = list_parts(spec, f"containers|initContainers[].{PROBES}")
    return [path for path, _ in probes if not path.startswith("containers[0].")]


def _find_undeclared_probe_ports(container: JsonObject) -> list[str]:
    ports = container.get("ports") or ()
    tcp_ports = [port for port in ports if port.get("protocol") in (None, "", "TCP")]
    declared = {port.get(key) for port in tcp_ports for key in ("name", "containerPort")}
    # A container that declares no ports can be probed on any number.
    return [
        path
        for path, port in list_parts(container, f"{PROBES}.httpGet.port")
        if port not in declared and (ports or isinstance(port, str))
    ]


def _find_unrequested_peripherals(resources: JsonObject) -> list[str]:
    paths = find_unrequested_hardware(resources) if resources.get("limits") else ()
    return [path for path in paths if DEVICE_DOMAIN not in path and "/psram" not in path]


def _find_unequal_hardware(resources: JsonObject) -> list[str]:
    """Find the limits that differ from their requests. Kubernetes compares only those that are spelled alike."""
    if not resources.get("limits"):
        return []
    requests = {resolve_alias(name): amount for name, amount in (resources.get("requests") or {}).items()}
    return [
        f"limits[{name}]"
        for name, amount in resources["limits"].items()
        if is_peripheral(name) or resolve_alias(name) == PSRAM
        if parse_amount(requests.get(resolve_alias(name), amount)) != parse_amount(amount)
    ]


def _is_missing_unit(name: str) -> bool:
    resource = resolve_alias(name)
    for prefix, numbers in _UNIT_NUMBERS.items():
        if resource.startswith(prefix):
            return parse_number(resource.removeprefix(prefix)) not in numbers
    return False


def _is_single_unit(name: str) -> bool:
    return resolve_alias(name).startswith((*_UNIT_NUMBERS, *_CHANNELS))


def _find_unaddressable_memory(spec: JsonObject) -> list[str]:
    """Find the amount with which the containers together exceed what a module can address."""
    total = 0
    for path, resources in list_parts(spec, "containers[].resources"):
        amounts = {
            f"{path}.{field}[{name}]": parse_amount(entries[name])
            for field, entries in list_parts(resources, "requests|limits")
            for name in ("memory", *list_spellings(PSRAM))
            if name in entries
        }
        total += max(amounts.values(), default=0)
        if total > MAX_UINT32:
            return [max(amounts, key=amounts.__getitem__)]
    return []


def _find_malformed_image(spec: JsonObject) -> list[str]:
    image = spec["containers"][0].get("image", "") if spec.get("containers") else ""
    is_malformed = image.startswith(_EMBEDDED_PREFIXES) and not _EMBEDDED_IMAGE.fullmatch(image)
    return ["containers[0].image"] if is_malformed else []


def _find_compared_text(requirement: JsonObject) -> list[str]:
    is_comparison = requirement.get("operator") in ("Gt", "Lt")
    return ["values"] if is_comparison and not all(map(_INTEGER.fullmatch, requirement.get("values") or ())) else []


def list_selected_keys(selector: JsonObject | None) -> list[str]:
    """Return the keys of the labels that a selector tests."""
    expressions = get_nested(selector, "matchExpressions") or ()
    return [*(get_nested(selector, "matchLabels") or ()), *(expression.get("key") for expression in expressions)]


def _find_repeated_label_keys(term: JsonObject) -> list[str]:
    taken = list_selected_keys(term.get("labelSelector"))
    paths = []
    for path, key in list_parts(term, "matchLabelKeys|mismatchLabelKeys[]"):
        if key in taken:
            paths.append(path)
        taken.append(key)
    return paths


def _refuse_finalizers(is_refused: Predicate, reason: str) -> Refusal:
    """Name each finalizer in its path, which then stays the same when an update removes an earlier one."""
    return Refusal("metadata.finalizers", lambda names: [f"[{name}]" for name in names if is_refused(name)], reason)


def _with_volumes(refusal: Refusal) -> Refusal:
    """Return a rule about a spec that is skipped if the spec has no volumes, as most have not."""
    return refusal._replace(find=lambda spec: refusal.find(spec) if "volumes" in spec else ())


_PROBE = (
    Refusal(
        "",
        lambda probe: (
            [] if probe.get("httpGet") else [next(iter(probe.keys() & {"exec", "grpc", "tcpSocket"}), "httpGet")]
        ),
        "kube32 runs only httpGet probes; use one, or remove the probe",
    ),
    allow_only("httpGet.scheme", "HTTP", reason="kube32 probes only over plain HTTP; remove the field"),
    allow_only(
        "httpGet.host|httpHeaders", reason="kube32 sends a probe only to the pod, without headers; remove the field"
    ),
    refuse_if(
        "httpGet.path",
        lambda path: path and not _PROBE_PATH.fullmatch(str(path)),
        "kube32 sends a probe's path as it is; begin it with /, encode its spaces, and use at most 1024 characters",
    ),
    allow_only(
        "terminationGracePeriodSeconds", reason="kube32 has no grace period for a single probe; remove the field"
    ),
)
_AMOUNTS = (
    refuse_if(
        "*", has_fraction, "kube32 grants only whole pins, channels and buses; round the amount", keys=is_peripheral
    ),
    refuse_if(
        "*",
        lambda amount: parse_amount(amount) > 1,
        "kube32 grants this pin, channel or bus only once; set it to 1",
        keys=_is_single_unit,
    ),
    Refusal("", find_second_spellings, "kube32 takes this for the same resource as its esp32.io/ name; keep one"),
    refuse_keys("", _is_missing_unit, "kube32 knows no such pin, channel or bus; check its number"),
)
_RESOURCES = (
    Refusal("", _find_unrequested_peripherals, "kube32 needs an equal request if there are any requests; add it"),
    Refusal("", _find_unequal_hardware, "kube32 needs a limit of hardware to equal its request; change one of them"),
    refuse_if("limits.cpu|memory", is_zero, "kube32 does not take a limit of 0 for no limit; remove the entry"),
    *within("requests|limits", _AMOUNTS),
)
_CONTAINER = (
    *within(PROBES, _PROBE),
    *within("resources", _RESOURCES),
    Refusal(
        "", _find_undeclared_probe_ports, "kube32 probes only a TCP port that the container declares; add it to ports"
    ),
    allow_only("volumeMounts[].subPath|subPathExpr|recursiveReadOnly", reason=_WHOLE_CLAIM),
    allow_only("volumeMounts[].mountPropagation", "None", reason=_WHOLE_CLAIM),
    refuse_if(
        "volumeMounts[].mountPath",
        lambda path: path and not path.startswith("/"),
        "kube32 mounts a claim only at an absolute path; begin it with /",
    ),
)
_VOLUMES = (
    Refusal(
        "",
        _find_other_mounts,
        f"kube32 mounts only a persistentVolumeClaim or {SD_SOURCE} volume; pass settings in env or envFrom, "
        "or keep files in a claim",
    ),
    Refusal("", lambda spec: [path for path, _ in list_claim_volumes(spec)][1:], ONE_CLAIM),
    Refusal("", lambda spec: _list_claim_mounts(spec)[1:], "kube32 gives a pod only one mount; remove the others"),
    Refusal("", _find_bypassed_binding, "kube32 binds a claim only while it schedules a pod; use a nodeSelector"),
)
_PLACEMENT = (
    *(
        Refusal(f"{term}.matchExpressions[]", _find_compared_text, "kube32 compares only with an integer; use one")
        for term in NODE_TERMS
    ),
    *(
        Refusal(term, _find_repeated_label_keys, "kube32 lets a term test each label only once; remove this key")
        for term in POD_TERMS
    ),
)
_SPEC = (
    *map(_with_volumes, _VOLUMES),
    refuse_if(
        "volumes[].persistentVolumeClaim.claimName", lambda name: name and is_bad_claim_name(name), BAD_CLAIM_NAME
    ),
    Refusal("volumes[]", _find_bad_card_claim, BAD_CLAIM_NAME),
    Refusal("", _find_other_containers_probes, "kube32 probes only a pod's first container; remove the probe"),
    Refusal("", _find_unaddressable_memory, "kube32 gives a pod less than 4Gi; ask for less"),
    Refusal(
        "",
        _find_malformed_image,
        "kube32 names a built-in module as embedded/NAME[:TAG][@sha256:DIGEST], with 64 hex digits; correct the image",
    ),
    refuse_if(
        "terminationGracePeriodSeconds",
        lambda seconds: not 0 <= seconds <= MAX_UINT32,
        f"kube32 needs a grace period from 0 to {MAX_UINT32} seconds; change it",
    ),
    *_PLACEMENT,
    *within("containers[]", _CONTAINER),
)

FINALIZERS = (
    _refuse_finalizers(
        lambda name: "/" not in name,
        "kube32 knows no finalizer without a domain; remove it, or name it as in example.com/cleanup",
    ),
    refuse_if(
        "metadata.finalizers", lambda names: len(set(names)) < len(names), "kube32 allows each finalizer once; keep one"
    ),
)
"""The rules for the metadata of every object and template."""

POD = (
    *within("spec", _SPEC),
    _refuse_finalizers(lambda name: name == _JOB_FINALIZER, "kube32 keeps this for its Jobs; remove it"),
    refuse_keys(
        "metadata.annotations", VOLUME_ANNOTATIONS.__contains__, "kube32 lets only its scheduler set this; remove it"
    ),
)
TEMPLATE = (
    *POD,
    *FINALIZERS,
    allow_only(
        "metadata.deletionTimestamp|deletionGracePeriodSeconds",
        reason="kube32 creates no pod that is being deleted; remove the field",
    ),
)
