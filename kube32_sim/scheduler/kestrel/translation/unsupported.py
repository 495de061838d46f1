"""Report pod spec fields that affect scheduling but that Kestrel does not support.

These fields do not matter once a pod is bound. Inter-pod affinity is checked in `affinity`.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod import PREFERRED, REQUIRED
from kube32_sim.apis.core.pod.state import SCHEDULER_NAMES
from kube32_sim.scheduler.kestrel.translation.resources import RESOURCES, iter_requests
from kube32_sim.scheduler.kube32.model import HARDWARE_PREFIXES


class FieldProblem(NamedTuple):
    """A field that Kestrel does not support or, if `unsupported` is false, that is invalid."""

    field: str
    reason: str
    unsupported: bool = True

    def __str__(self) -> str:
        return f"{self.field}: {self.reason}"


def build_unsupported_problem(field: str, limitation: str) -> FieldProblem:
    return FieldProblem(field, f"Kestrel {limitation}")


SCHEDULING_FIELDS = {
    "topologySpreadConstraints": "does not support topology spread constraints",
    "resourceClaims": "does not support device allocation",
    "schedulingGroup": "does not support gang scheduling",
}
"""Spec fields that affect scheduling whenever they are set."""

CREATION_FIELDS = {
    "nodeName": "chooses the node itself",
    "schedulingGates": "ignores scheduling gates and would schedule the pod immediately",
    "runtimeClassName": "does not support RuntimeClasses, which add overhead, a node selector and tolerations",
}
"""Spec fields that matter only for pods that have not been created yet."""

NODE_BOUND_VOLUMES = frozenset(
    [
        "persistentVolumeClaim",
        "ephemeral",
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
"""Volume types that have node affinity, exclusive attachment or a per-node limit."""


def check_creation_fields(spec: JsonObject) -> Iterator[FieldProblem]:
    for field, limitation in CREATION_FIELDS.items():
        if spec.get(field):
            yield build_unsupported_problem(f"spec.{field}", limitation)


def check_pod_spec(spec: JsonObject) -> Iterator[FieldProblem]:
    for field, limitation in SCHEDULING_FIELDS.items():
        if spec.get(field):
            yield build_unsupported_problem(f"spec.{field}", limitation)
    if (spec.get("schedulerName") or "") not in SCHEDULER_NAMES:
        yield build_unsupported_problem("spec.schedulerName", f"cannot act as scheduler {spec['schedulerName']!r}")
    if (spec.get("affinity") or {}).get("nodeAffinity") and not find_pinned_node(spec):
        yield build_unsupported_problem("spec.affinity.nodeAffinity", "supports only nodeSelector")
    yield from _check_tolerations(spec)
    yield from _check_containers(spec)
    for index, volume in enumerate(spec.get("volumes") or ()):
        for kind in sorted(NODE_BOUND_VOLUMES & volume.keys()):
            yield build_unsupported_problem(
                f"spec.volumes[{index}].{kind}", "ignores volumes, but this one may restrict the choice of node"
            )


def find_pinned_node(spec: JsonObject) -> str:
    """Return the node name if the node affinity only pins the pod to that node (as for DaemonSets), else ""."""
    affinity = (spec.get("affinity") or {}).get("nodeAffinity") or {}
    terms = (affinity.get(REQUIRED) or {}).get("nodeSelectorTerms") or []
    if affinity.get(PREFERRED) or len(terms) != 1 or terms[0].get("matchExpressions"):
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
            yield build_unsupported_problem(f"{field}.operator", "supports only the operators Equal and Exists")
        elif operator == "Equal" and not toleration.get("key"):
            yield FieldProblem(f"{field}.key", "must not be empty unless the operator is Exists", unsupported=False)


def _check_containers(spec: JsonObject) -> Iterator[FieldProblem]:
    for field, name, amount in iter_requests(spec):
        if name not in RESOURCES and not name.startswith(HARDWARE_PREFIXES) and str(amount) != "0":
            yield build_unsupported_problem(field, "supports only cpu, memory and the boards' hardware")
    for kind in ("containers", "initContainers"):
        for index, container in enumerate(spec.get(kind) or ()):
            for port_index, port in enumerate(container.get("ports") or ()):
                field = f"spec.{kind}[{index}].ports[{port_index}]"
                if port.get("hostPort"):
                    yield build_unsupported_problem(f"{field}.hostPort", "does not track host ports")
                elif spec.get("hostNetwork"):
                    yield build_unsupported_problem(
                        f"{field}.containerPort", "does not track host ports (spec.hostNetwork)"
                    )
