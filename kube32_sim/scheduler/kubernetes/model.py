"""Convert Nodes and Pods to the records that the `kubernetes` plugins evaluate."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from functools import lru_cache
from typing import NamedTuple

import orjson

from kube32_sim.apimachinery.group_resources import (
    BUDGETS,
    CLAIMS,
    CSI_DRIVERS,
    CSI_NODES,
    NAMESPACES,
    REPLICA_SETS,
    REPLICATION_CONTROLLERS,
    RESOURCE_CLAIMS,
    RESOURCE_SLICES,
    SERVICES,
    STATEFUL_SETS,
    STORAGE_CLASSES,
    VOLUME_ATTACHMENTS,
    VOLUMES,
)
from kube32_sim.apimachinery.meta import get_controller_of
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.node_state import reports_free_resources
from kube32_sim.apis.core.pod import PREFERRED, REQUIRED
from kube32_sim.apis.core.pod.requests import get_resized_resources
from kube32_sim.apis.core.pod.state import list_container_statuses
from kube32_sim.apis.resource.pod_claims import ClaimReference, list_claim_references
from kube32_sim.kestrel.models import Node, PodSpec, Taint, build_request
from kube32_sim.kestrel.policies import SchedulingPolicy
from kube32_sim.scheduler.cache import ZONE_LABEL, PodInfo, PodRequirements, ResourceModel
from kube32_sim.scheduler.kubernetes.constraints import (
    NodeTerm,
    PodTerm,
    SpreadConstraint,
    parse_node_selector,
    parse_pod_term,
    parse_preferred_nodes,
    parse_spread_constraints,
    parse_tolerations,
)
from kube32_sim.scheduler.kubernetes.profiles import DEFAULT_SCHEDULER
from kube32_sim.scheduler.kubernetes.requests import (
    MAX_AMOUNT,
    SCORING_DEFAULTS,
    compute_pod_requests,
    parse_amounts,
)

RESOURCES = ("cpu", "memory")
ANY_ADDRESS = "0.0.0.0"
RELATED_KINDS = {
    NAMESPACES: "Namespace",
    SERVICES: "Service",
    REPLICATION_CONTROLLERS: "ReplicationController",
    VOLUMES: "PersistentVolume",
    CLAIMS: "PersistentVolumeClaim",
    REPLICA_SETS: "ReplicaSet",
    STATEFUL_SETS: "StatefulSet",
    BUDGETS: "PodDisruptionBudget",
    STORAGE_CLASSES: "StorageClass",
    CSI_DRIVERS: "CSIDriver",
    CSI_NODES: "CSINode",
    ("storage.k8s.io", "csistoragecapacities"): "CSIStorageCapacity",
    VOLUME_ATTACHMENTS: "VolumeAttachment",
    ("resource.k8s.io", "deviceclasses"): "DeviceClass",
    RESOURCE_CLAIMS: "ResourceClaim",
    RESOURCE_SLICES: "ResourceSlice",
}
_DISK_SOURCES = frozenset({"awsElasticBlockStore", "azureDisk", "cinder", "gcePersistentDisk", "iscsi", "rbd"})
_SPEC_FIELDS = (
    *("affinity", "nodeSelector", "tolerations", "topologySpreadConstraints", "hostNetwork", "overhead", "resources"),
    *("priority", "preemptionPolicy", "schedulingGates", "schedulerName"),
)


class HostPort(NamedTuple):
    """A port that a pod opens on its node."""

    port: int
    protocol: str
    address: str


@dataclass(slots=True, kw_only=True)
class KubernetesNode(Node):
    """A node as the `kubernetes` plugins see it.

    `resources` holds all allocatable amounts by resource name, `soft_taints` holds the PreferNoSchedule taints, and
    `images` maps image names to sizes in bytes.
    """

    resources: Mapping[str, int]
    unschedulable: bool
    soft_taints: tuple[Taint, ...]
    images: Mapping[str, int]


@dataclass(frozen=True, slots=True, kw_only=True, eq=False)
class KubernetesPod(PodSpec):
    """The scheduling constraints of a pod. Replicas share one record, which is compared by identity.

    Attributes:
        owner: API version, kind and name of the pod's controller, or empty.
        preempted: The pod is terminating because the scheduler preempted it.
        blocked_reason: The reason why the pod cannot enter a scheduling cycle, or "".
        requests: All nonzero requests, including a request of 1 for the `pods` resource.
        scored_requests: The requests that NodeResourcesFit scores when placing this pod, without pod-level resources.
        scored_usage: The requests that NodeResourcesFit scores once this pod is bound.
        claims: For each PersistentVolumeClaim name, whether it belongs to an ephemeral volume.
        identity: The pod's name and UID if it has an ephemeral volume or resource claims. Otherwise empty.
        disks: The inline volumes that are attached to a node.
    """

    namespace: str
    scheduler_name: str
    pod_labels: Mapping[str, str]
    owner: tuple[str, ...]
    terminating: bool
    preempted: bool
    blocked_reason: str
    requests: Mapping[str, int]
    scored_requests: Mapping[str, int]
    scored_usage: Mapping[str, int]
    host_ports: tuple[HostPort, ...]
    images: tuple[str, ...]
    claims: Mapping[str, bool]
    resource_claims: tuple[ClaimReference, ...]
    identity: tuple[str, ...]
    disks: tuple[JsonObject, ...]
    required_nodes: tuple[NodeTerm, ...] | None
    preferred_nodes: tuple[tuple[int, NodeTerm], ...]
    affinity: tuple[PodTerm, ...]
    anti_affinity: tuple[PodTerm, ...]
    preferred_pods: tuple[PodTerm, ...]
    spread: tuple[SpreadConstraint, ...]

    __eq__ = object.__eq__
    __hash__ = object.__hash__


def read_node(obj: JsonObject) -> KubernetesNode:
    name = obj["metadata"]["name"]
    labels = obj["metadata"].get("labels") or {}
    spec = obj.get("spec") or {}
    status = obj.get("status") or {}
    taints = [Taint(*(taint.get(field) or "" for field in Taint._fields)) for taint in spec.get("taints") or ()]
    allocatable = parse_amounts(status.get("allocatable") or status.get("capacity") or {})
    if reports_free_resources(obj):  # Boards report no pod limit, and kube-scheduler would take that as 0.
        allocatable.setdefault("pods", MAX_AMOUNT)
    amounts = tuple(allocatable.get(resource, 0) for resource in RESOURCES)
    images = status.get("images") or ()
    return KubernetesNode(
        name,
        labels.get(ZONE_LABEL, f"/{name}"),
        labels,
        tuple(taint for taint in taints if taint.effect in ("NoSchedule", "NoExecute")),
        amounts,
        amounts,
        resources=allocatable,
        unschedulable=bool(spec.get("unschedulable")),
        soft_taints=tuple(taint for taint in taints if taint.effect == "PreferNoSchedule"),
        images={alias: image.get("sizeBytes") or 0 for image in images for alias in image.get("names") or ()},
    )


def read_pod(obj: JsonObject, previous: PodInfo | None = None) -> PodRequirements:
    """Return a pod's scheduling requirements. Pods with equal scheduling fields share a cached result."""
    metadata = obj["metadata"]
    spec = obj.get("spec") or {}
    status = obj.get("status") or {}
    fields = {field: spec[field] for field in _SPEC_FIELDS if field in spec}
    by_name = {entry.get("name"): entry for entry in list_container_statuses(status)}
    for field in ("containers", "initContainers"):
        fields[field] = [
            _extract_container_fields(entry, by_name.get(entry.get("name"), {}), status, field == "containers")
            for entry in spec.get(field) or ()
        ]
    if "resources" in fields:
        fields["resources"] = get_resized_resources(spec, status, status)
    fields["namespace"] = metadata.get("namespace") or "default"
    fields["labels"] = metadata.get("labels") or {}
    fields["claims"] = dict(_iter_claims(metadata.get("name", ""), spec))
    if spec.get("resourceClaims") and not spec.get("nodeName"):  # Bound replicas can share one record.
        fields["resourceClaims"] = list(map(tuple, list_claim_references(obj)))
    if ("resourceClaims" in fields or any(fields["claims"].values())) and "uid" in metadata:
        fields["identity"] = metadata["name"], metadata["uid"]
    if volumes := spec.get("volumes"):
        fields["disks"] = [volume for volume in volumes if not _DISK_SOURCES.isdisjoint(volume)]
    if owner := get_controller_of(obj):
        fields["owner"] = owner.get("apiVersion"), owner.get("kind"), owner.get("name")
    if metadata.get("deletionTimestamp"):
        fields["terminating"] = True
        fields["preempted"] = any(map(_is_preemption, status.get("conditions") or ()))
    return _parse_pod(orjson.dumps(fields))


def _extract_container_fields(
    container: JsonObject, reported: JsonObject, status: JsonObject, regular: bool
) -> JsonObject:
    keeps_running = regular or container.get("restartPolicy") == "Always"
    return {
        "image": container.get("image") or "",
        "restartPolicy": container.get("restartPolicy"),
        "ports": container.get("ports") if keeps_running else None,
        "resources": get_resized_resources(container, reported, status)
        if keeps_running
        else container.get("resources"),
    }


def _iter_claims(pod_name: str, spec: JsonObject) -> Iterator[tuple[str, bool]]:
    for volume in spec.get("volumes") or ():
        if source := volume.get("persistentVolumeClaim"):
            yield source.get("claimName") or "", False
        elif volume.get("ephemeral"):
            yield f"{pod_name}-{volume.get('name')}", True


def _is_preemption(condition: JsonObject) -> bool:
    expected = {"type": "DisruptionTarget", "status": "True", "reason": "PreemptionByScheduler"}
    return expected.items() <= condition.items()


@lru_cache(maxsize=4096)
def _parse_pod(encoded: bytes) -> PodRequirements:
    fields = orjson.loads(encoded)
    namespace = fields["namespace"]
    labels = fields["labels"]
    containers = fields["initContainers"] + fields["containers"]
    nodes, attracting, repelling = (
        (fields.get("affinity") or {}).get(kind) or {} for kind in ("nodeAffinity", "podAffinity", "podAntiAffinity")
    )
    requests = compute_pod_requests(fields)
    defaults = SCORING_DEFAULTS
    if fields.get("resources"):
        defaults = {name: amount for name, amount in defaults.items() if name not in requests}
    amounts = tuple(requests.get(resource, 0) for resource in RESOURCES)
    pod = KubernetesPod(
        build_request(amounts, tuple((fields.get("nodeSelector") or {}).items()), tuple(parse_tolerations(fields))),
        priority=fields.get("priority") or 0,
        preempts=fields.get("preemptionPolicy") != "Never",
        namespace=namespace,
        scheduler_name=fields.get("schedulerName") or DEFAULT_SCHEDULER,
        pod_labels=labels,
        owner=tuple(fields.get("owner", ())),
        terminating=fields.get("terminating", False),
        preempted=fields.get("preempted", False),
        blocked_reason=_find_blocked_reason(fields),
        requests={"pods": 1} | {name: amount for name, amount in requests.items() if amount},
        scored_requests=compute_pod_requests(fields | {"resources": None}, SCORING_DEFAULTS),
        scored_usage=compute_pod_requests(fields, defaults),
        host_ports=tuple(_parse_host_ports(containers, bool(fields.get("hostNetwork")))),
        images=tuple(_normalize_image_name(container["image"]) for container in containers),
        claims=fields["claims"],
        resource_claims=tuple(map(ClaimReference._make, fields.get("resourceClaims", ()))),
        identity=tuple(fields.get("identity", ())),
        disks=tuple(fields.get("disks", ())),
        required_nodes=parse_node_selector(nodes.get(REQUIRED)),
        preferred_nodes=parse_preferred_nodes(nodes),
        affinity=tuple(parse_pod_term(term, namespace, labels, None) for term in attracting.get(REQUIRED) or ()),
        anti_affinity=tuple(parse_pod_term(term, namespace, labels, 0) for term in repelling.get(REQUIRED) or ()),
        preferred_pods=tuple(
            parse_pod_term(entry.get("podAffinityTerm") or {}, namespace, labels, sign * (entry.get("weight") or 0))
            for sign, terms in ((1, attracting), (-1, repelling))
            for entry in terms.get(PREFERRED) or ()
        ),
        spread=tuple(parse_spread_constraints(fields, labels)),
    )
    return PodRequirements(pod, usage=(0, requests.get("memory", 0)))


def _find_blocked_reason(spec: JsonObject) -> str:
    if gates := spec.get("schedulingGates"):
        return f"waiting for scheduling gates: [{' '.join(gate.get('name', '') for gate in gates)}]"
    return ""


def _parse_host_ports(containers: list[JsonObject], host_network: bool) -> Iterator[HostPort]:
    for container in containers:
        for port in container["ports"] or ():
            if number := port.get("containerPort" if host_network else "hostPort"):
                yield HostPort(number, port.get("protocol") or "TCP", port.get("hostIP") or ANY_ADDRESS)


def _normalize_image_name(image: str) -> str:
    return image if image.rfind(":") > image.rfind("/") else f"{image}:latest"


MODEL = ResourceModel(
    SchedulingPolicy("kubernetes", RESOURCES, RESOURCES, taints=True, preemption=True),
    RESOURCES,
    read_node,
    read_pod,
    capacity_is_allocatable=True,
    related_kinds=RELATED_KINDS,
)
