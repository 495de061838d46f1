"""Find workloads that keep running after a change, but whose pods could no longer be replaced.

Admission, the scheduler and a container's start look at a pod only once. A stricter quota or a ConfigMap that has lost
a key therefore breaks nothing until the next eviction or rollout.
"""

from collections.abc import Iterable

from kube32_sim.apimachinery.equality import is_json_equal
from kube32_sim.apimachinery.group_resources import PODS
from kube32_sim.apimachinery.meta import get_annotations, get_labels, get_nested
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import is_ready
from kube32_sim.client.manifests import Manifest
from kube32_sim.features.preview.cluster_copy.admission import list_restricting_annotations
from kube32_sim.features.preview.cluster_copy.change_log import find_workload
from kube32_sim.features.preview.cluster_copy.pod_roles import is_mirror_pod, is_running_task
from kube32_sim.features.preview.cluster_copy.running import ClusterCopy
from kube32_sim.features.preview.questions.apply.containers import check_replacements
from kube32_sim.features.preview.questions.apply.manifests import Applier
from kube32_sim.features.preview.questions.apply.placements import PlacementReporter
from kube32_sim.features.preview.results import Workload
from kube32_sim.features.preview.source.kinds import DYNAMIC_ADMISSION_KINDS, get_kind_key
from kube32_sim.features.preview.source.references import iter_references
from kube32_sim.features.preview.warnings import Kind, PreviewWarning
from kube32_sim.storage.objects import StoredObject

MAX_REPLACED_PODS = 50
_POLICY_KINDS = tuple(kind for kind in DYNAMIC_ADMISSION_KINDS if "Policy" in kind)
_CONFIGURATION_KINDS = ("ConfigMap", "Secret")
_KINDS = ("LimitRange", "Namespace", "Node", "ResourceQuota", *_CONFIGURATION_KINDS, *_POLICY_KINDS)


class RunningWorkloadCheck:
    """The check of the workloads that the manifests affect without restarting them. Create it before the change."""

    def __init__(self, cluster: ClusterCopy, applier: Applier, manifests: Iterable[Manifest]) -> None:
        self._cluster = cluster
        self._applier = applier
        relevant = (item for item in manifests if get_kind_key(item.api_version, item.kind) in _KINDS)
        self._before = [(manifest, applier.find_existing(manifest)) for manifest in relevant]

    async def report(self) -> None:
        """Replace one pod of each affected workload in a trial, and warn about the problems that the change causes."""
        cluster = self._cluster
        samples = self._select_pods()
        if not samples:
            return
        pods = list(samples.values())[:MAX_REPLACED_PODS]
        async with cluster.trial():
            reasons, warnings = await self._replace(pods)
        if reasons or warnings:
            # Repeat the trial without the change, to leave out the problems that the cluster already had.
            async with cluster.trial():
                await self._revert()
                old_reasons, old_warnings = await self._replace(pods)
            cluster.warnings.extend(warning for warning in warnings if warning not in old_warnings)
            for workload in sorted(reasons.keys() - old_reasons.keys()):
                cluster.warnings.add(Kind.PODS_NOT_REPLACEABLE, workload.display_name, reason=reasons[workload])
        cluster.warnings.add(
            Kind.NOT_CHECKED,
            [workload.display_name for workload in samples][MAX_REPLACED_PODS:],
            reason=f"replacements are tried for only {MAX_REPLACED_PODS} workloads",
        )

    async def _replace(self, pods: Iterable[StoredObject]) -> tuple[dict[Workload, str], list[PreviewWarning]]:
        """Delete pods. Return why each workload's replacement does not run, and warnings about the others' scripts."""
        cluster = self._cluster
        for pod in pods:
            if cluster.store.get_by_uid(pod.uid) is not None:
                await cluster.store.delete(PODS, pod.key, lambda current: None)
        await cluster.settle()
        placements = PlacementReporter(cluster, {}).list_placements()
        reasons = {item.pod.workload: item.note or item.message for item in placements if not item.would_run}
        await check_replacements(cluster, [item.final_pod for item in placements if item.would_run])
        return reasons, [warning for warning in cluster.warnings if warning.kind is Kind.REPLACEMENT_MAY_FAIL]

    async def _revert(self) -> None:
        for manifest, before in self._before:
            if before is not None:
                await self._cluster.put(before.group_resource, before.key, before.copy())
            elif manifest.kind not in ("Namespace", "Node") and (created := self._applier.find_existing(manifest)):
                await self._cluster.store.delete(created.group_resource, created.key, lambda current: None)
        await self._cluster.catch_up()

    def _select_pods(self) -> dict[Workload, StoredObject]:
        """Return a ready pod of each affected workload, except those for which the change has already created pods."""
        cluster = self._cluster
        samples: dict[Workload, StoredObject] = {}
        for manifest, before in self._before:
            if is_json_equal(_get_settings(before), _get_settings(self._applier.find_existing(manifest))):
                continue
            for stored in self._list_dependent_pods(manifest, is_new=before is None):
                pod = stored.get_object()
                is_server = is_ready(pod) and not stored.deleting and not is_running_task(pod)
                if is_server and stored.owners and not is_mirror_pod(pod):
                    samples.setdefault(find_workload(cluster.store, pod), stored)
        for record in cluster.experiment.log.created.values():
            samples.pop(record.workload, None)
        return samples

    def _list_dependent_pods(self, manifest: Manifest, *, is_new: bool) -> Iterable[StoredObject]:
        store = self._cluster.store
        if manifest.kind in _POLICY_KINDS:
            return store.list(PODS) if self._has_pod_policy() else ()
        if manifest.kind == "Node":
            return store.list_by_field(PODS, "spec.nodeName", manifest.name)
        if manifest.kind == "Namespace":
            return store.list(PODS, manifest.name)
        if manifest.kind in _CONFIGURATION_KINDS:
            return () if is_new else [pod for pod in store.list(PODS, manifest.namespace) if _reads(pod, manifest)]
        return store.list(PODS, manifest.namespace)

    def _has_pod_policy(self) -> bool:
        """Return whether an admission policy may match pods. Those of charts usually guard only their own resources."""
        for kind in _POLICY_KINDS:
            for stored in self._cluster.store.list(DYNAMIC_ADMISSION_KINDS[kind].group_resource):
                rules = get_nested(stored.get_object(), "spec.matchConstraints.resourceRules") or ()
                if any(name.partition("/")[0] in ("pods", "*") for rule in rules for name in rule.get("resources", ())):
                    return True
        return False


def _reads(pod: StoredObject, manifest: Manifest) -> bool:
    # Search the JSON for the name first, to avoid decoding every pod of the namespace.
    if manifest.name.encode() not in pod.raw:
        return False
    references = iter_references(pod.get_object()["spec"])
    return any((item.kind, item.name) == (manifest.kind, manifest.name) for item in references)


def _get_settings(stored: StoredObject | None) -> JsonObject | None:
    """Return the parts of an object that can affect a new pod."""
    if stored is None:
        return None
    obj = stored.get_object()
    settings = {name: value for name, value in obj.items() if name not in ("metadata", "status")}
    # Labels matter on a Namespace or Node. On a namespaced object they do not, and Helm changes them in each release.
    if not stored.namespace:
        settings["labels"] = get_labels(obj)
        settings["annotations"] = {name: get_annotations(obj)[name] for name in list_restricting_annotations(obj)}
    return settings
