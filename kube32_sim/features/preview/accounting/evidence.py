"""Find signs in the real cluster's objects that a new pod would fail, for a cause that the copy does not have.

The copy's nodes, registries and provisioners always work. Where the real ones do not, the status of other pods,
claims and workloads usually shows it.
"""

from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from functools import cached_property

from kube32_sim.apimachinery.clock.timestamps import format_rfc3339
from kube32_sim.apimachinery.group_resources import CLAIMS, PODS
from kube32_sim.apimachinery.meta import (
    get_annotations,
    get_conditions,
    get_namespace_and_name,
    get_namespaced_name,
    get_nested,
)
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import list_container_statuses
from kube32_sim.features.preview.accounting.control_plane_hosts import ControlPlaneHosts
from kube32_sim.features.preview.accounting.node_health import NodeProblem, find_node_problems
from kube32_sim.features.preview.cluster_copy.change_log import find_workload
from kube32_sim.features.preview.cluster_copy.gaps import STUCK_AFTER
from kube32_sim.features.preview.cluster_copy.loading import find_start_time
from kube32_sim.features.preview.cluster_copy.pod_roles import (
    describe_startup_problem,
    is_mirror_pod,
    list_containers,
    list_images,
)
from kube32_sim.features.preview.cluster_copy.running import ClusterCopy
from kube32_sim.features.preview.results import Workload
from kube32_sim.features.preview.source.references import iter_references
from kube32_sim.features.preview.warnings import Kind, Warnings

_PULL_ERRORS = ("ErrImagePull", "ImagePullBackOff")
# A kubelet rejects pods for these reasons because of its CPUs and devices, which the scheduler does not know about.
_HARDWARE_REJECTIONS = ("SMTAlignmentError", "TopologyAffinityError", "UnexpectedAdmissionError")
# The volume controller adds this annotation when a claim starts to wait for its provisioner.
_PROVISIONER_ANNOTATION = "volume.kubernetes.io/storage-provisioner"


class FailureEvidence:
    """What already fails in the real cluster."""

    def __init__(self, cluster: ClusterCopy) -> None:
        self._cluster = cluster
        self._store = cluster.store
        loaded = cluster.loaded
        # Find the pods now, because an experiment may delete them.
        unusual = (
            self._store.get(PODS, key) for key, node in loaded.unusual_pods.items() if node not in loaded.down_nodes
        )
        self._frozen_pods = [stored for stored in unusual if stored and stored.uid in loaded.frozen_pods]

    def iter_failing_peers(
        self, workload: Workload, pod: JsonObject, predecessors: Sequence[JsonObject] = ()
    ) -> Iterator[str]:
        """Yield the key of each failing pod of a workload that has the same images as `pod`."""
        for other in (*filter(_is_failing, predecessors), *self._failing_pods_by_workload.get(workload, ())):
            # A pod on a node that is down is unready because of that node, and not because of its images.
            is_node_up = other["spec"].get("nodeName") not in self._cluster.loaded.down_nodes
            if is_node_up and list_images(other) == list_images(pod):
                yield get_namespaced_name(other)

    def check_workload(self, workload: Workload, pod: JsonObject, warnings: Warnings) -> None:
        """Warn about what would keep a new pod of a workload from being created, or from starting on any node."""
        name = workload.display_name
        for component in self._stopped_components:
            warnings.add(Kind.CONTROL_PLANE_UNREADY, name, component=component)
        if message := self._creation_errors.get(workload):
            warnings.add(Kind.CREATION_REFUSED, name, error=message)
        for image in list_images(pod):
            if other := self._pods_by_unpullable_image.get(image):
                warnings.add(
                    Kind.MAY_NOT_START, name, evidence=f"{get_namespaced_name(other)} cannot pull the image {image}"
                )
        if other := self._rejected_pods.get(workload):
            evidence = f"a kubelet rejected {get_namespaced_name(other)} with {other['status']['reason']}"
            warnings.add(Kind.MAY_NOT_START, name, evidence=evidence)
        self._check_claims(name, pod, warnings)

    def iter_node_problems(self, pod: JsonObject, nodes: Collection[str], drivers: Collection[str]) -> Iterator[str]:
        """Yield a problem of each of the `nodes` that affects a pod, given the CSI `drivers` of its volumes."""
        for node, problems in self._node_problems.items():
            if node in nodes and (problem := next((item for item in problems if item.affects(pod, drivers)), None)):
                yield problem.text

    def _check_claims(self, workload: str, pod: JsonObject, warnings: Warnings) -> None:
        namespace = pod["metadata"]["namespace"]
        names = (item.name for item in iter_references(pod["spec"]) if item.kind == "PersistentVolumeClaim")
        for claim in filter(None, (self._store.get(CLAIMS, f"{namespace}/{name}") for name in names)):
            if get_nested(self._claims.get((namespace, claim.name)), "spec.volumeName"):
                continue
            spec = claim.get_object()["spec"]
            if stuck := self._stuck_claims_by_class.get(spec.get("storageClassName", "")):
                evidence = f"the claim {stuck} of the same class still waits for its provisioner"
                warnings.add(Kind.MAY_NOT_START, workload, evidence=evidence)
            if source := spec.get("dataSourceRef") or spec.get("dataSource"):
                assumption = f"{source.get('kind')} {source.get('name')} exists and can fill a new volume"
                warnings.add(Kind.START_ASSUMED, workload, assumption=assumption)

    @cached_property
    def _failing_pods(self) -> list[JsonObject]:
        return list(filter(_is_failing, (stored.get_object() for stored in self._frozen_pods)))

    @cached_property
    def _failing_pods_by_workload(self) -> dict[Workload, list[JsonObject]]:
        pods = defaultdict(list)
        for pod in self._failing_pods:
            pods[find_workload(self._store, pod)].append(pod)
        return pods

    @cached_property
    def _node_problems(self) -> dict[str, list[NodeProblem]]:
        return find_node_problems(self._cluster, self._failing_pods)

    @cached_property
    def _stopped_components(self) -> list[str]:
        # Finding the components decodes all pods in kube-system, so do it only if a static pod fails.
        if not any(map(is_mirror_pod, self._failing_pods)):
            return []
        return ControlPlaneHosts(self._cluster).list_stopped_components()

    @cached_property
    def _pods_by_unpullable_image(self) -> dict[str, JsonObject]:
        pods: dict[str, JsonObject] = {}
        for pod in self._failing_pods:
            statuses = list_container_statuses(pod["status"])
            names = {item.get("name") for item in statuses if get_nested(item, "state.waiting.reason") in _PULL_ERRORS}
            pods |= {item.get("image", ""): pod for item in list_containers(pod["spec"]) if item.get("name") in names}
        return pods

    @cached_property
    def _creation_errors(self) -> dict[Workload, str]:
        """The error of each workload whose real controller cannot create pods, unless the copy checks its cause."""
        errors = {}
        for kind in ("Deployment", "ReplicationController"):
            for workload in self._cluster.state.objects.get(kind, ()):
                for condition in get_conditions(workload):
                    if (condition.get("reason"), condition.get("status")) == ("FailedCreate", "True"):
                        namespace, name = get_namespace_and_name(workload)
                        errors[Workload(namespace, f"{kind}/{name}")] = condition.get("message", "")
        checks_quotas = self._cluster.state.has_listed("ResourceQuota")
        return {workload: text for workload, text in errors.items() if not (checks_quotas and " quota: " in text)}

    @cached_property
    def _rejected_pods(self) -> dict[Workload, JsonObject]:
        pods = (pod for pod in self._cluster.loaded.failed_pods if pod["status"].get("reason") in _HARDWARE_REJECTIONS)
        return {find_workload(self._store, pod): pod for pod in pods}

    @cached_property
    def _claims(self) -> dict[tuple[str, str], JsonObject]:
        return self._cluster.state.index_objects("PersistentVolumeClaim")

    @cached_property
    def _stuck_claims_by_class(self) -> dict[str, str]:
        """The key of a claim that has long been waiting for its provisioner, for each StorageClass that has one."""
        overdue = format_rfc3339(find_start_time(self._cluster.state) - STUCK_AFTER)
        return {
            get_nested(claim, "spec.storageClassName"): "/".join(key)
            for key, claim in self._claims.items()
            if _PROVISIONER_ANNOTATION in get_annotations(claim)
            and not get_nested(claim, "spec.volumeName")
            and (claim["metadata"].get("creationTimestamp") or "") < overdue
        }


def _is_failing(pod: JsonObject) -> bool:
    """Return whether a pod has a problem that does not come from a lack of room."""
    has_started = pod["status"].get("phase") == "Running" or pod["status"].get("containerStatuses")
    return bool(has_started and describe_startup_problem(pod))
