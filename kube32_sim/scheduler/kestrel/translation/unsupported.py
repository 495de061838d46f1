"""Report the pod spec fields that affect scheduling, but that Kestrel refuses, ignores or supports only on boards.

These fields do not matter once a pod is bound. Required inter-pod affinity is checked in `affinity`.
"""

from collections.abc import Iterator
from typing import NamedTuple

from kube32_sim.apimachinery.output.terminal import format_names
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod import PREFERRED, REQUIRED
from kube32_sim.apis.core.pod.state import SCHEDULER_NAMES
from kube32_sim.scheduler.cache import HOSTNAME_LABEL
from kube32_sim.scheduler.kestrel.translation.resources import RESOURCES, iter_requests
from kube32_sim.scheduler.kube32.model import HARDWARE_PREFIXES

REMOVE = "remove it"
"""The remedy for a field whose meaning Kestrel supports in no other spelling."""


class FieldProblem(NamedTuple):
    """A field that Kestrel does not support, or that is invalid. `remedy` is None if `reason` implies it."""

    field: str
    reason: str
    remedy: str | None = None

    def __str__(self) -> str:
        return f"{self.field}: {self.reason}"


def build_unsupported_problem(field: str, limitation: str, remedy: str) -> FieldProblem:
    return FieldProblem(field, f"Kestrel {limitation}", remedy)


SCHEDULING_FIELDS = {
    "resourceClaims": ("does not support device allocation", REMOVE),
    "schedulingGroup": ("does not support gang scheduling", REMOVE),
}
"""Spec fields that affect scheduling whenever they are set, each with Kestrel's limitation and the remedy."""

CREATION_FIELDS = {
    "nodeName": ("chooses the node itself", f"select the node by its label {HOSTNAME_LABEL} in nodeSelector"),
    "schedulingGates": ("ignores scheduling gates and would schedule the pod immediately", REMOVE),
    "runtimeClassName": (
        "does not support RuntimeClasses, which add overhead, a node selector and tolerations",
        "set the class's nodeSelector and tolerations in the pod instead",
    ),
}
"""Spec fields that matter only for pods that have not been created yet."""

CLAIM_VOLUMES = frozenset(("persistentVolumeClaim", "ephemeral"))
NODE_BOUND_VOLUMES = frozenset(
    [
        "awsElasticBlockStore",
        "azureDisk",
        "azureFile",
        "cinder",
        "gcePersistentDisk",
        "iscsi",
        "portworxVolume",
        "rbd",
        "vsphereVolume",
    ]
)
"""Inline volume types that have node affinity, exclusive attachment or a per-node limit."""
EPHEMERAL_STORAGE = "ephemeral-storage"


def check_creation_fields(spec: JsonObject) -> Iterator[FieldProblem]:
    for field, (limitation, remedy) in CREATION_FIELDS.items():
        if spec.get(field):
            yield build_unsupported_problem(f"spec.{field}", limitation, remedy)


def check_pod_spec(spec: JsonObject) -> Iterator[FieldProblem]:
    """Yield the problems for which Kestrel refuses a pod on every node."""
    for field, (limitation, remedy) in SCHEDULING_FIELDS.items():
        if spec.get(field):
            yield build_unsupported_problem(f"spec.{field}", limitation, remedy)
    for field in _list_spread_constraints(spec, required=True):
        yield build_unsupported_problem(
            f"{field}.whenUnsatisfiable",
            "does not support DoNotSchedule",
            "use a required podAntiAffinity term for one pod in each node or zone, or ScheduleAnyway, which is ignored",
        )
    if (spec.get("schedulerName") or "") not in SCHEDULER_NAMES:
        yield build_unsupported_problem(
            "spec.schedulerName",
            f"cannot act as scheduler {spec['schedulerName']!r}",
            "use default-scheduler, or run that scheduler yourself",
        )
    yield from _check_tolerations(spec)
    for field, name, amount in iter_requests(spec):
        if (
            name not in (*RESOURCES, EPHEMERAL_STORAGE)
            and not name.startswith(HARDWARE_PREFIXES)
            and str(amount) != "0"
        ):
            yield build_unsupported_problem(field, "supports only cpu, memory and the boards' hardware", REMOVE)
    for field in _iter_volumes(spec, NODE_BOUND_VOLUMES):
        yield build_unsupported_problem(field, "cannot tell which nodes can attach this volume", REMOVE)


def check_board_only_fields(spec: JsonObject) -> Iterator[FieldProblem]:
    """Yield the problems for which Kestrel keeps a pod off Linux nodes. These fields restrict no board."""
    fields = {
        "volume claims": _iter_volumes(spec, CLAIM_VOLUMES),
        "host ports": _iter_host_ports(spec),
        "ephemeral storage": (
            field for field, name, amount in iter_requests(spec) if name == EPHEMERAL_STORAGE and str(amount) != "0"
        ),
    }
    for feature, paths in fields.items():
        for field in paths:
            yield build_unsupported_problem(
                field, f"supports {feature} only on boards", "run the pod on a board, or use the kubernetes scheduler"
            )


def list_preferences(spec: JsonObject) -> list[str]:
    """Return the paths of a pod's preferred terms and `ScheduleAnyway` constraints, which Kestrel ignores."""
    affinity = spec.get("affinity") or {}
    preferred = [
        f"spec.affinity.{kind}.{PREFERRED}" for kind, rules in affinity.items() if (rules or {}).get(PREFERRED)
    ]
    return preferred + _list_spread_constraints(spec, required=False)


def describe_preferences(fields: list[str]) -> list[str]:
    """Return the one warning about the preferences at some paths, or no warning if there are none."""
    return [f"Kestrel's score ignores the preferences in {format_names(fields)}"] if fields else []


def _list_spread_constraints(spec: JsonObject, *, required: bool) -> list[str]:
    return [
        f"spec.topologySpreadConstraints[{index}]"
        for index, constraint in enumerate(spec.get("topologySpreadConstraints") or ())
        if required == (constraint.get("whenUnsatisfiable") != "ScheduleAnyway")
    ]


def find_pinned_node(spec: JsonObject) -> str:
    """Return the node name if the required node affinity only pins the pod to it (as for DaemonSets), else ""."""
    affinity = (spec.get("affinity") or {}).get("nodeAffinity") or {}
    terms = (affinity.get(REQUIRED) or {}).get("nodeSelectorTerms") or []
    if len(terms) != 1 or terms[0].get("matchExpressions"):
        return ""
    fields = terms[0].get("matchFields") or []
    if len(fields) != 1 or fields[0].get("key") != "metadata.name" or fields[0].get("operator") != "In":
        return ""
    names = fields[0].get("values") or []
    return str(names[0]) if len(names) == 1 else ""


def _check_tolerations(spec: JsonObject) -> Iterator[FieldProblem]:
    for index, toleration in enumerate(spec.get("tolerations") or ()):
        field = f"spec.tolerations[{index}]"
        operator = toleration.get("operator") or "Equal"
        if operator not in ("Equal", "Exists"):
            yield build_unsupported_problem(
                f"{field}.operator", "supports only the operators Equal and Exists", "use one of them"
            )
        elif operator == "Equal" and not toleration.get("key"):
            yield FieldProblem(f"{field}.key", "must not be empty unless the operator is Exists")


def _iter_volumes(spec: JsonObject, kinds: frozenset[str]) -> Iterator[str]:
    for index, volume in enumerate(spec.get("volumes") or ()):
        for kind in sorted(kinds & volume.keys()):
            yield f"spec.volumes[{index}].{kind}"


def _iter_host_ports(spec: JsonObject) -> Iterator[str]:
    """Yield the path of each host port. With `hostNetwork`, every container port is one."""
    for kind in ("containers", "initContainers"):
        for index, container in enumerate(spec.get(kind) or ()):
            for port_index, port in enumerate(container.get("ports") or ()):
                if port.get("hostPort") or spec.get("hostNetwork"):
                    name = "hostPort" if port.get("hostPort") else "containerPort"
                    yield f"spec.{kind}[{index}].ports[{port_index}].{name}"
