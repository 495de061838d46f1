"""Find reasons why a new pod that runs in the copy might be rejected or fail to start in the real cluster."""

from collections import defaultdict
from collections.abc import Collection, Iterator
from functools import cached_property, partial

from kube32_controllers.common.util.pod_control import resolve_int_or_percent

from kube32_sim.apimachinery.group_resources import (
    CLAIMS,
    CSI_DRIVERS,
    CSI_NODES,
    DEPLOYMENTS,
    LEASES,
    NAMESPACES,
    SECRETS,
    VOLUME_ATTACHMENTS,
    VOLUMES,
)
from kube32_sim.apimachinery.meta import (
    get_annotations,
    get_controller_of,
    get_name,
    get_namespace_and_name,
    get_nested,
)
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import is_finished
from kube32_sim.apiserver.admission.plugins.placement import NODE_SELECTOR
from kube32_sim.features.preview.accounting.addresses import find_small_cidrs, iter_full_nodes
from kube32_sim.features.preview.accounting.evidence import FailureEvidence
from kube32_sim.features.preview.accounting.pod_fates import Fate, PodFates
from kube32_sim.features.preview.cluster_copy.admission import (
    OPENSHIFT_NODE_SELECTOR,
    PLUGINS_BY_ANNOTATION,
    list_restricting_annotations,
    read_component_flags,
)
from kube32_sim.features.preview.cluster_copy.change_log import find_workload, list_workload_pods, without_node
from kube32_sim.features.preview.cluster_copy.running import ClusterCopy
from kube32_sim.features.preview.results import Workload
from kube32_sim.features.preview.source.kinds import VERTICAL_AUTOSCALER_KEY
from kube32_sim.features.preview.warnings import Kind, Warnings
from kube32_sim.kubelet.pods.missing_objects import SUPPLIED_SUFFIX
from kube32_sim.storage.interface import Store

# Every node has its own version of these paths, so a pod that mounts one does not expect the files of another node.
_SYSTEM_PATHS = ("/dev/", "/etc/", "/lib/", "/proc/", "/run/", "/sys/", "/usr/", "/var/log/", "/var/run/")


class NewPodChecks:
    """The checks of the pods that experiments place. One instance serves all experiments of a question."""

    def __init__(self, cluster: ClusterCopy) -> None:
        self._cluster = cluster
        self._store = cluster.store
        self.evidence = FailureEvidence(cluster)

    def report(self, fates: PodFates, warnings: Warnings) -> None:
        """Add a warning for each doubt about the new pods."""
        predecessors: dict[Workload, list[JsonObject]] = defaultdict(list)
        for pod in fates.list_pods(Fate.MOVED, Fate.LOST):
            predecessors[find_workload(self._store, pod)].append(pod)
        # The pods of a workload are alike, so one for each node is enough.
        samples: dict[Workload, dict[str, JsonObject]] = defaultdict(dict)
        # A real scheduler breaks ties at random, so a pod may land on any node with the best score.
        tied_nodes: dict[Workload, set[str]] = defaultdict(set)
        log = self._cluster.experiment.log
        for uid, record in log.created.items():
            if not record.is_deleted:
                tied_nodes[record.workload].update(log.decisions[uid].tied if uid in log.decisions else ())
                samples[record.workload][record.latest.get_field_value("spec.nodeName")] = record.latest.get_object()
        needing_addresses: set[str] = set()
        for workload, pods_by_node in samples.items():
            pod = next(iter(pods_by_node.values()))
            name = workload.display_name
            self._check_namespace_rules(pod, name, warnings)
            self._check_ignored_settings(workload, warnings)
            self._check_leader_election(workload, pod, predecessors[workload], warnings)
            self._check_recreation(workload, pod, predecessors[workload], warnings)
            self.evidence.check_workload(workload, pod, warnings)
            nodes = {*pods_by_node, *tied_nodes[workload]}
            if not pod["spec"].get("hostNetwork"):
                needing_addresses |= nodes
            for node in sorted((nodes - pods_by_node.keys()) & self._cluster.loaded.down_nodes):
                warnings.add(Kind.TIE_WITH_DOWN_NODE, name, node=node)
            for evidence in self._iter_obstacles(pod, nodes):
                warnings.add(Kind.MAY_NOT_START, name, evidence=evidence)
            for node, pod in pods_by_node.items():
                if node:
                    self._check_volumes(pod, workload, predecessors[workload], warnings)
                for text in log.start_assumptions.get(pod["metadata"]["uid"], ()):
                    # A missing Secret may be a typo, so its name must not hide behind another assumption.
                    if text.endswith(SUPPLIED_SUFFIX):
                        warnings.add(Kind.SECRET_ASSUMED, text.removesuffix(SUPPLIED_SUFFIX), workload=name)
                    else:
                        warnings.add(Kind.START_ASSUMED, name, assumption=text)
            warnings.add(Kind.PEER_FAILING, self.evidence.iter_failing_peers(workload, pod, predecessors[workload]))
        if needing_addresses and self.small_cidrs:
            warnings.add(
                Kind.ADDRESSES_USED_UP, iter_full_nodes(self._store, sorted(needing_addresses), self.small_cidrs)
            )

    @cached_property
    def small_cidrs(self) -> dict[str, int]:
        return find_small_cidrs(self._cluster.state)

    def _check_ignored_settings(self, workload: Workload, warnings: Warnings) -> None:
        warn = partial(warnings.add, Kind.SETTING_IGNORED, workload.display_name)
        for plugin in sorted(self._cluster.admission.unsimulated):
            warn(setting=f"the admission plugin {plugin}", effect="reject the pods")
        if self._has_unknown_scheduler_config:
            warn(setting="kube-scheduler's --config file (pass it as --scheduler-config)", effect="change the nodes")
        for autoscaler in self._cluster.state.objects.get(VERTICAL_AUTOSCALER_KEY, ()):
            namespace, name = get_namespace_and_name(autoscaler)
            target = f"{get_nested(autoscaler, 'spec.targetRef.kind')}/{get_nested(autoscaler, 'spec.targetRef.name')}"
            if (namespace, target) == workload and get_nested(autoscaler, "spec.updatePolicy.updateMode") != "Off":
                warn(setting=f"VerticalPodAutoscaler {namespace}/{name}", effect="change the requests")

    def _check_recreation(
        self, workload: Workload, pod: JsonObject, predecessors: list[JsonObject], warnings: Warnings
    ) -> None:
        """Warn if a `Recreate` rollout may pause after it has stopped the old pods.

        The deletion of a pod wakes the real controller only if no pod remains, and a finished pod counts as one.
        """
        is_rollout = any(get_controller_of(old) != get_controller_of(pod) for old in predecessors)
        keeps_finished_pods = not self._cluster.traits.workloads.deletes_finished_replicas
        if self._cluster.state.server_profile or not is_rollout or not keeps_finished_pods:
            return
        deployment = self._find_deployment(workload)
        if deployment is None or get_nested(deployment, "spec.strategy.type") != "Recreate":
            return
        replica_sets = self._store.list_by_owner(deployment["metadata"]["uid"])
        pods = (stored for replica_set in replica_sets for stored in list_workload_pods(self._store, replica_set))
        for stored in pods:
            if is_finished(stored.get_object()):
                warnings.add(Kind.FINISHED_PODS_REMAIN, workload.display_name, pod=stored.key)

    def _check_leader_election(
        self, workload: Workload, pod: JsonObject, predecessors: list[JsonObject], warnings: Warnings
    ) -> None:
        """Warn if a rollout keeps the old leader until the new pod is ready, which may need its Lease.

        Most programs are ready without being the leader. A second replica or an earlier rollout proves that.
        """
        has_probe = any("readinessProbe" in container for container in pod["spec"]["containers"])
        if not has_probe or len(predecessors) != 1:
            return
        old = predecessors[0]
        deployment = self._find_deployment(workload)
        if deployment is None or get_controller_of(old) == get_controller_of(pod):
            return
        is_first_rollout = get_annotations(deployment).get("deployment.kubernetes.io/revision") == "2"
        if not is_first_rollout or not _starts_new_pod_first(deployment):
            return
        for lease in self._store.list(LEASES, workload.namespace):
            # Leader election libraries use the pod's name as the identity, usually followed by `_` and a random ID.
            if (get_nested(lease.get_object(), "spec.holderIdentity") or "").partition("_")[0] == get_name(old):
                warnings.add(Kind.LEADER_BLOCKS_ROLLOUT, workload.display_name, lease=lease.key)

    def _find_deployment(self, workload: Workload) -> JsonObject | None:
        if workload.kind != "Deployment":
            return None
        return self._cluster.registry.lookup.get(DEPLOYMENTS, workload.namespace, workload.name)

    def _check_namespace_rules(self, pod: JsonObject, workload: str, warnings: Warnings) -> None:
        cluster = self._cluster
        name = pod["metadata"]["namespace"]
        namespace = cluster.registry.lookup.get(NAMESPACES, "", name) or {"metadata": {}}
        annotations = list_restricting_annotations(namespace)
        # The copy simulates OpenShift's node selector by adding it to PodNodeSelector's annotation. Name only
        # OpenShift's annotation, because the real namespace may not have the other.
        if OPENSHIFT_NODE_SELECTOR in annotations:
            annotations = [annotation for annotation in annotations if annotation != NODE_SELECTOR]
        for annotation in annotations:
            plugin = PLUGINS_BY_ANNOTATION[annotation]
            warn = partial(warnings.add, Kind.NAMESPACE_RULE, workload, annotation=annotation, namespace=name)
            if plugin in cluster.admission.assumed:
                warn(effect=f"assuming that an admission plugin like {plugin} applies")
            elif plugin not in cluster.registry.admission_config.plugins:
                warn(effect=f"the admission plugin {plugin} is not enabled, so nothing applies")

    @cached_property
    def _has_unknown_scheduler_config(self) -> bool:
        state = self._cluster.state
        return state.scheduler_config is None and "config" in read_component_flags(state.pods, "kube-scheduler")

    def _iter_obstacles(self, pod: JsonObject, nodes: Collection[str]) -> Iterator[str]:
        """Yield the signs that a pod would not get its sandbox, volumes or images on one of the `nodes`."""
        persistent = (volume["spec"] for volume in list_persistent_volumes(self._store, pod))
        sources = (*(pod["spec"].get("volumes") or ()), *persistent)
        drivers = [driver for source in sources if (driver := get_nested(source, "csi.driver"))]
        yield from self.evidence.iter_node_problems(pod, nodes, drivers)
        namespace = pod["metadata"]["namespace"]
        state = self._cluster.state
        if state.server_profile or not state.has_listed("Secret", namespace):  # A simulator pulls no images.
            return
        for reference in pod["spec"].get("imagePullSecrets") or ():
            if (name := reference.get("name")) and self._store.get(SECRETS, f"{namespace}/{name}") is None:
                yield f"the image pull secret {namespace}/{name} does not exist"

    def _check_volumes(
        self, pod: JsonObject, workload: Workload, predecessors: list[JsonObject], warnings: Warnings
    ) -> None:
        spec = pod["spec"]
        if not spec.get("volumes"):
            return
        persistent = list_persistent_volumes(self._store, pod)
        old_nodes = {other["spec"].get("nodeName") for other in predecessors} - {None}
        has_moved = bool(old_nodes) and spec["nodeName"] not in old_nodes
        for source in (*spec["volumes"], *(volume["spec"] for volume in persistent)):
            path = get_nested(source, "hostPath.path")
            if path and has_moved and "nodeAffinity" not in source and not f"{path}/".startswith(_SYSTEM_PATHS):
                warnings.add(Kind.HOST_PATH_LOST, workload.display_name, path=path)
            if (driver := get_nested(source, "csi.driver")) and self._lacks_driver(spec["nodeName"], driver):
                warnings.add(
                    Kind.MAY_NOT_START, workload.display_name, evidence=f"the CSI driver {driver} is not registered"
                )
        is_attached = any(is_attached_to_one_node(self._store, volume) for volume in persistent)
        if is_attached and self._needs_same_node(workload, bool(predecessors)) and self._has_other_node(pod):
            warnings.add(Kind.VOLUME_NEEDS_SAME_NODE, workload.display_name)

    def _lacks_driver(self, node: str, driver: str) -> bool:
        csi_node = self._store.get(CSI_NODES, node)
        # The copy represents the volumes of non-CSI provisioners, such as rancher.io/local-path, as CSI volumes too.
        # They need no driver on the node. Recognize them by the slash, which a CSI driver's name cannot contain.
        if csi_node is None or "/" in driver or self._cluster.state.server_profile:
            return False
        return all(item.get("name") != driver for item in get_nested(csi_node.get_object(), "spec.drivers") or ())

    def _needs_same_node(self, workload: Workload, is_update: bool) -> bool:
        """Return whether a workload is a Deployment that has to run two pods at once."""
        deployment = self._find_deployment(workload)
        if deployment is None:
            return False
        return deployment["spec"].get("replicas", 1) > 1 or (is_update and _starts_new_pod_first(deployment))

    def _has_other_node(self, pod: JsonObject) -> bool:
        """Return whether a node other than its own passes the scheduler's filters for a pod."""
        algorithm = self._cluster.scheduler.algorithm
        others = [node for name, node in algorithm.cache.table.nodes.items() if name != pod["spec"]["nodeName"]]
        rejected = algorithm.run_filters(algorithm.cache.model.read_pod(without_node(pod), None).spec, others)
        return any(not rejected.get(node.name) for node in others)


def list_persistent_volumes(store: Store, pod: JsonObject) -> list[JsonObject]:
    """Return the PersistentVolumes that are bound to the claims that a pod names."""
    names = (get_nested(volume, "persistentVolumeClaim.claimName") for volume in pod["spec"].get("volumes") or ())
    claims = filter(None, (store.get(CLAIMS, f"{pod['metadata']['namespace']}/{name}") for name in names if name))
    volumes = (store.get(VOLUMES, claim.get_object()["spec"].get("volumeName", "")) for claim in claims)
    return [volume.get_object() for volume in volumes if volume is not None]


def is_attached_to_one_node(store: Store, volume: JsonObject) -> bool:
    """Return whether a PersistentVolume must be attached to a node, and cannot be attached to a second one."""
    if not {"ReadWriteMany", "ReadOnlyMany"}.isdisjoint(volume["spec"].get("accessModes") or ()):
        return False
    if driver := store.get(CSI_DRIVERS, get_nested(volume, "spec.csi.driver") or ""):
        return get_nested(driver.get_object(), "spec.attachRequired") is not False
    attachments = (stored.get_object() for stored in store.list(VOLUME_ATTACHMENTS))
    return any(get_nested(item, "spec.source.persistentVolumeName") == get_name(volume) for item in attachments)


def _starts_new_pod_first(deployment: JsonObject) -> bool:
    """Return whether the rollout of a single replica keeps the old pod until the new one is ready."""
    unavailable = get_nested(deployment, "spec.strategy.rollingUpdate.maxUnavailable")
    return unavailable is not None and not resolve_int_or_percent(unavailable, 1, up=False)
