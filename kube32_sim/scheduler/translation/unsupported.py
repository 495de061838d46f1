"""What a pod's spec can say about its placement and Kestrel cannot, field by field.

Of affinity only what is about nodes; `affinity` has what is about pods.  Anything here matters when a pod is placed,
and not while it stays where it is.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import SCHEDULER_NAMES
from kube32_sim.scheduler.translation.resources import RESOURCES, iter_requests

REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"
PREFERRED = "preferredDuringSchedulingIgnoredDuringExecution"
EFFECTS = ("NoSchedule", "NoExecute")


class Problem(NamedTuple):
    """field: its path.  beyond: whether the profile cannot say it; else it is wrong in itself."""

    field: str
    why: str
    beyond: bool = True

    def __str__(self) -> str:
        return f"{self.field}: {self.why}"


def unsupported_field(field: str, what: str) -> Problem:
    return Problem(field, f"Kestrel {what}")


FIELDS = {
    "topologySpreadConstraints": "does not spread pods",
    "resourceClaims": "knows no devices",
    "schedulingGroup": "places pods one by one",
}
"""Fields of the spec that decide where a pod may be placed, whatever they hold."""

CREATION_FIELDS = {
    "nodeName": "chooses the node itself",
    "schedulingGates": "has no gates and would place the pod at once",
    "runtimeClassName": "knows no RuntimeClasses, which add overhead, a node selector and tolerations",
}
"""The same, of pods that are not created yet: of the others they are done with."""

VOLUMES = frozenset(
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
"""Volumes that are not on every node, cannot be on several at once, or of which a node takes so many only."""


def check_creation_fields(spec: JsonObject) -> Iterator[Problem]:
    for field, what in CREATION_FIELDS.items():
        if spec.get(field):
            yield unsupported_field(f"spec.{field}", what)


def check_pod_spec(spec: JsonObject) -> Iterator[Problem]:
    for field, what in FIELDS.items():
        if spec.get(field):
            yield unsupported_field(f"spec.{field}", what)
    if (spec.get("schedulerName") or "") not in SCHEDULER_NAMES:
        yield unsupported_field("spec.schedulerName", f"is not the scheduler {spec['schedulerName']!r}")
    if (spec.get("affinity") or {}).get("nodeAffinity") and not pinned_node(spec):
        yield unsupported_field("spec.affinity.nodeAffinity", "has node selectors only")
    yield from _check_tolerations(spec)
    yield from _check_containers(spec)
    for index, volume in enumerate(spec.get("volumes") or ()):
        for kind in sorted(VOLUMES & volume.keys()):
            yield unsupported_field(
                f"spec.volumes[{index}].{kind}", "does not look at volumes, and this one may tie pods to nodes"
            )


def pinned_node(spec: JsonObject) -> str:
    """The node of a pod that is made for one node, as a DaemonSet's are, or ""; that is all its node affinity says."""
    affinity = (spec.get("affinity") or {}).get("nodeAffinity") or {}
    terms = (affinity.get(REQUIRED) or {}).get("nodeSelectorTerms") or []
    if affinity.get(PREFERRED) or len(terms) != 1 or terms[0].get("matchExpressions"):
        return ""
    fields = terms[0].get("matchFields") or []
    if len(fields) != 1 or fields[0].get("key") != "metadata.name" or fields[0].get("operator") != "In":
        return ""
    names = fields[0].get("values") or []
    return str(names[0]) if len(names) == 1 else ""


def _check_tolerations(spec: JsonObject) -> Iterator[Problem]:
    for index, toleration in enumerate(spec.get("tolerations") or ()):
        field = f"spec.tolerations[{index}]"
        operator = toleration.get("operator") or "Equal"
        if operator not in ("Equal", "Exists"):
            yield unsupported_field(f"{field}.operator", "knows the operators Equal and Exists only")
        elif operator == "Equal" and not toleration.get("key"):
            yield Problem(f"{field}.key", "may be empty with the operator Exists only", beyond=False)


def _check_containers(spec: JsonObject) -> Iterator[Problem]:
    for field, name, amount in iter_requests(spec):
        if name not in RESOURCES and str(amount) != "0":
            yield unsupported_field(field, "counts cpu and memory only")
    for kind in ("containers", "initContainers"):
        for index, container in enumerate(spec.get(kind) or ()):
            for place, port in enumerate(container.get("ports") or ()):
                field = f"spec.{kind}[{index}].ports[{place}]"
                if port.get("hostPort"):
                    yield unsupported_field(f"{field}.hostPort", "does not count ports of nodes")
                elif spec.get("hostNetwork"):
                    yield unsupported_field(
                        f"{field}.containerPort", "does not count ports of nodes (spec.hostNetwork)"
                    )
