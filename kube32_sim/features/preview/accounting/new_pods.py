"""Find reasons why a new pod that runs in the copy might be rejected or fail to start in the real cluster."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator
from functools import cached_property

from kube32_controllers.common.util.pod_control import resolve_int_or_percent

from kube32_sim.apimachinery.group_resources import (
    CLAIMS,
    CSI_DRIVERS,
    CSI_NODES,
    DEPLOYMENTS,
    LEASES,
    NAMESPACES,
    NODES,
    SECRETS,
    VOLUME_ATTACHMENTS,
    VOLUMES,
)
from kube32_sim.apimachinery.meta import get_annotations, get_controller_of, get_labels, get_name, get_nested
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.node_state import reports_free_resources
from kube32_sim.apis.core.pod.state import is_finished, is_ready
from kube32_sim.apiserver.admission.plugins.placement import NODE_SELECTOR, list_resource_tolerations
from kube32_sim.apiserver.admission.plugins.pod_security import list_forbidden_reasons
from kube32_sim.features.preview.accounting.addresses import find_small_cidrs, iter_full_nodes
from kube32_sim.features.preview.accounting.census import Census, Fate
from kube32_sim.features.preview.accounting.evidence import Doubt, FailureEvidence
from kube32_sim.features.preview.cluster_copy.admission import (
    OPENSHIFT_NODE_SELECTOR,
    PLUGINS_BY_ANNOTATION,
    list_restricting_annotations,
    read_component_flags,
)
from kube32_sim.features.preview.cluster_copy.change_log import (
    Workload,
    find_workload,
    list_workload_pods,
    without_node,
)
from kube32_sim.features.preview.cluster_copy.pod_roles import list_containers, list_images
from kube32_sim.features.preview.cluster_copy.running import ClusterCopy
from kube32_sim.features.preview.source.kinds import VERTICAL_AUTOSCALER_KEY
from kube32_sim.features.preview.source.state import get_object_key
from kube32_sim.features.preview.warnings import Warnings
from kube32_sim.kubelet.pods.missing_objects import SUPPLIED_SUFFIX
from kube32_sim.storage.interface import Store

_UID_RANGE = "openshift.io/sa.scc.uid-range"
# Every node has its own version of these paths, so a pod that mounts one does not expect the files of another node.
_SYSTEM_PATHS = ("/dev/", "/etc/", "/lib/", "/proc/", "/run/", "/sys/", "/usr/", "/var/log/", "/var/run/")


class NewPodChecks:
    """The checks of the pods that experiments place. One instance serves all experiments of a question."""

    def __init__(self, cluster: ClusterCopy) -> None:
        self._cluster = cluster
        self._store = cluster.store
        self.evidence = FailureEvidence(cluster)

    def report(self, census: Census, warnings: Warnings) -> None:
        """Add a warning for each doubt about the new pods."""
        predecessors: dict[Workload, list[JsonObject]] = defaultdict(list)
        for pod in census.list_pods(Fate.MOVED, Fate.LOST):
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
            if self.small_cidrs and not pod["spec"].get("hostNetwork"):
                needing_addresses.update(pods_by_node, tied_nodes[workload])
            doubts = [*self._check_admission(pod), *self._check_pull_secrets(pod)]
            doubts += self._check_vertical_autoscalers(workload)
            doubts += self._check_recreation(workload, pod, predecessors[workload])
            doubts += self._check_leader_election(workload, pod, predecessors[workload])
            doubts += self.evidence.check_workload(workload, pod)
            doubts += self.evidence.check_nodes(pod, {*pods_by_node, *tied_nodes[workload]}, self._list_drivers(pod))
            if down := sorted(tied_nodes[workload] & self._cluster.loaded.down_nodes - pods_by_node.keys()):
                doubts.append(("TieWithDownNode", *down))
            for name, pod in pods_by_node.items():
                if node := self._cluster.registry.lookup.get(NODES, "", name):
                    doubts += self._check_images(pod, node)
                    doubts += self._check_volumes(pod, workload, predecessors[workload])
                else:
                    doubts += self._check_resource_taints(pod)
                for text in log.start_assumptions.get(pod["metadata"]["uid"], ()):
                    # A missing Secret may be a typo, so its name must not hide behind another assumption.
                    if text.endswith(SUPPLIED_SUFFIX):
                        warnings.add("SecretAssumed", text.removesuffix(SUPPLIED_SUFFIX), workload[1])
                    else:
                        doubts.append(("StartAssumed", text))
            for kind, *details in doubts:
                warnings.add(kind, workload[1], *details)
            warnings.add("PeerFailing", self.evidence.iter_failing_peers(workload, pod, predecessors[workload]))
        if needing_addresses:
            warnings.add("AddressesUsedUp", iter_full_nodes(self._store, sorted(needing_addresses), self.small_cidrs))

    @cached_property
    def small_cidrs(self) -> dict[str, int]:
        return find_small_cidrs(self._cluster.state)

    # Controllers

    def _check_vertical_autoscalers(self, workload: Workload) -> Iterator[Doubt]:
        for autoscaler in self._cluster.state.objects.get(VERTICAL_AUTOSCALER_KEY, ()):
            namespace, name = get_object_key(autoscaler)
            target = f"{get_nested(autoscaler, 'spec.targetRef.kind')}/{get_nested(autoscaler, 'spec.targetRef.name')}"
            if (namespace, target) == workload and get_nested(autoscaler, "spec.updatePolicy.updateMode") != "Off":
                yield "VerticalAutoscaler", f"{namespace}/{name}"

    def _check_recreation(self, workload: Workload, pod: JsonObject, predecessors: list[JsonObject]) -> Iterator[Doubt]:
        """Yield a doubt if a `Recreate` rollout may pause after it has stopped the old pods.

        The deletion of a pod wakes the real controller only if no pod remains, and a finished pod counts as one.
        """
        is_rollout = any(get_controller_of(old) != get_controller_of(pod) for old in predecessors)
        if self._cluster.state.server_profile or not is_rollout:
            return
        deployment = self._find_deployment(workload)
        if deployment is None or get_nested(deployment, "spec.strategy.type") != "Recreate":
            return
        replica_sets = self._store.list_by_owner(deployment["metadata"]["uid"])
        pods = (stored for replica_set in replica_sets for stored in list_workload_pods(self._store, replica_set))
        if names := [stored.key for stored in pods if is_finished(stored.get_object())]:
            yield "FinishedPodsRemain", *names

    def _check_leader_election(
        self, workload: Workload, pod: JsonObject, predecessors: list[JsonObject]
    ) -> Iterator[Doubt]:
        """Yield a doubt if a rollout keeps the old leader until the new pod is ready, which may need its Lease.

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
        for lease in self._store.list(LEASES, workload[0]):
            # Leader election libraries use the pod's name as the identity, usually followed by `_` and a random ID.
            if (get_nested(lease.get_object(), "spec.holderIdentity") or "").partition("_")[0] == get_name(old):
                yield "LeaderBlocksRollout", lease.key

    def _find_deployment(self, workload: Workload) -> JsonObject | None:
        kind, _, name = workload[1].partition("/")
        return self._cluster.registry.lookup.get(DEPLOYMENTS, workload[0], name) if kind == "Deployment" else None

    # Admission and scheduling

    def _check_admission(self, pod: JsonObject) -> Iterator[Doubt]:
        cluster = self._cluster
        admission = cluster.admission
        name = pod["metadata"]["namespace"]
        namespace = cluster.registry.lookup.get(NAMESPACES, "", name) or {"metadata": {}}
        annotations = list_restricting_annotations(namespace)
        # The copy simulates OpenShift's node selector by adding it to PodNodeSelector's annotation. Name only
        # OpenShift's annotation, because the real namespace may not have the other.
        if OPENSHIFT_NODE_SELECTOR in annotations:
            annotations = [annotation for annotation in annotations if annotation != NODE_SELECTOR]
        for annotation in annotations:
            plugin = PLUGINS_BY_ANNOTATION[annotation]
            if plugin in admission.assumed:
                yield "NamespaceRuleAssumed", plugin, annotation, name
            elif plugin not in cluster.registry.admission_plugins:
                yield "NamespaceRuleIgnored", plugin, annotation, name
        for plugin in sorted(admission.unsimulated):
            yield "PluginNotSimulated", plugin
        has_level = "pod-security.kubernetes.io/enforce" in get_labels(namespace)
        if admission.has_config_file and not has_level and list_forbidden_reasons(pod["spec"], "baseline"):
            yield ("DefaultPodSecurity",)
        if (uid_range := get_annotations(namespace).get(_UID_RANGE)) and _needs_privileges(pod["spec"], uid_range):
            yield ("SecurityContextConstraints",)
        if self._has_unknown_scheduler_config:
            yield ("SchedulerConfigUnknown",)

    @cached_property
    def _has_unknown_scheduler_config(self) -> bool:
        state = self._cluster.state
        return state.scheduler_config is None and "config" in read_component_flags(state.pods, "kube-scheduler")

    def _check_resource_taints(self, pod: JsonObject) -> Iterator[Doubt]:
        """Yield a doubt if a pending pod would tolerate more nodes with a plugin that many cloud providers enable."""
        if self._cluster.state.server_profile:
            return
        for toleration in list_resource_tolerations(pod["spec"]):
            key = toleration["key"]
            taints = (taint for node in self._cluster.state.nodes for taint in get_nested(node, "spec.taints") or ())
            is_tolerated = any(item.get("key") == key for item in pod["spec"].get("tolerations") or ())
            if not is_tolerated and any(taint.get("key") == key for taint in taints):
                yield "ResourceTaint", key

    # Images

    def _check_pull_secrets(self, pod: JsonObject) -> Iterator[Doubt]:
        namespace = pod["metadata"]["namespace"]
        state = self._cluster.state
        if state.server_profile or not state.has_listed("Secret", namespace):  # A simulator pulls no images.
            return
        for reference in pod["spec"].get("imagePullSecrets") or ():
            if (name := reference.get("name")) and self._store.get(SECRETS, f"{namespace}/{name}") is None:
                yield "PullSecretMissing", f"{namespace}/{name}"

    def _check_images(self, pod: JsonObject, node: JsonObject) -> Iterator[Doubt]:
        if reports_free_resources(node):  # A WebAssembly module runs on any board.
            return
        for container in list_containers(pod["spec"]):
            image = container.get("image", "")
            if self._is_unproven_platform(pod, image, platform := _get_platform(node)):
                yield "PlatformUnproven", platform

    def _is_unproven_platform(self, pod: JsonObject, image: str, platform: str) -> bool:
        """Return whether a pod landed by chance on a platform on which its image may not run."""
        if len(self._platform_counts) < 2 or platform == "/":
            return False
        # For an image that runs nowhere yet, guess the most common Linux platform, because few images support Windows.
        usual = max(self._platform_counts, key=lambda name: (name.startswith("linux/"), self._platform_counts[name]))
        proven = self._platforms_by_image.get(_get_repository(image)) or {usual}
        if platform in proven:
            return False
        has_proven_os = any(other.partition("/")[0] == platform.partition("/")[0] for other in proven)
        label = "kubernetes.io/arch" if has_proven_os else "kubernetes.io/os"
        return label not in f"{pod['spec'].get('nodeSelector')} {pod['spec'].get('affinity')}"

    @cached_property
    def _platform_counts(self) -> Counter[str]:
        return Counter(platform for node in self._cluster.state.nodes if (platform := _get_platform(node)) != "/")

    @cached_property
    def _platforms_by_image(self) -> dict[str, set[str]]:
        """The platforms on which some version of each image was running when the cluster was read."""
        state = self._cluster.state
        by_node = {get_name(node): _get_platform(node) for node in state.nodes}
        platforms = defaultdict(set)
        for pod in filter(is_ready, state.pods):
            for image in list_images(pod):
                platforms[_get_repository(image)].add(by_node.get(pod["spec"].get("nodeName"), "/"))
        return platforms

    # Volumes

    def _check_volumes(self, pod: JsonObject, workload: Workload, predecessors: list[JsonObject]) -> Iterator[Doubt]:
        spec = pod["spec"]
        if not spec.get("volumes"):
            return
        old_nodes = {other["spec"].get("nodeName") for other in predecessors} - {None}
        persistent = list_persistent_volumes(self._store, pod)
        for source in (*spec["volumes"], *(volume["spec"] for volume in persistent)):
            path = get_nested(source, "hostPath.path")
            has_moved = old_nodes and spec["nodeName"] not in old_nodes
            if path and has_moved and "nodeAffinity" not in source and not f"{path}/".startswith(_SYSTEM_PATHS):
                yield "HostPathLost", path
            if (driver := get_nested(source, "csi.driver")) and self._lacks_driver(spec["nodeName"], driver):
                yield "DriverMissing", driver
        is_attached = any(is_attached_to_one_node(self._store, volume) for volume in persistent)
        if is_attached and self._needs_same_node(workload, bool(predecessors)) and self._has_other_node(pod):
            yield ("VolumeNeedsSameNode",)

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

    def _list_drivers(self, pod: JsonObject) -> list[str]:
        persistent = (volume["spec"] for volume in list_persistent_volumes(self._store, pod))
        sources = (*(pod["spec"].get("volumes") or ()), *persistent)
        return [driver for source in sources if (driver := get_nested(source, "csi.driver"))]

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


def _needs_privileges(spec: JsonObject, uid_range: str) -> bool:
    """Return whether OpenShift's default constraints would deny a pod. `uid_range` has the form `FIRST/COUNT`."""
    first, _, count = uid_range.partition("/")
    allowed = range(int(first), int(first) + int(count)) if first.isdecimal() and count.isdecimal() else range(0)
    user_ids = [get_nested(item, "securityContext.runAsUser") for item in (spec, *list_containers(spec))]
    user_ids.append(get_nested(spec, "securityContext.fsGroup"))
    has_other_user = any(user_id is not None and user_id not in allowed for user_id in user_ids)
    return has_other_user or bool(list_forbidden_reasons(spec, "baseline"))


def _get_repository(image: str) -> str:
    """Return an image's name without its tag and digest."""
    registry, slash, name = image.partition("@")[0].rpartition("/")
    return registry + slash + name.partition(":")[0]


def _get_platform(node: JsonObject) -> str:
    """Return a node's operating system and architecture, such as `linux/arm64`, or `/` if it has neither label."""
    labels = get_labels(node)
    return f"{labels.get('kubernetes.io/os', '')}/{labels.get('kubernetes.io/arch', '')}"
