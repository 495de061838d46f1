"""Convert the change log of a settled copy into placements."""

import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import replace
from itertools import count, islice

from kube32_sim.apimachinery.group_resources import NODES
from kube32_sim.apimachinery.meta import get_controller_of, get_labels, get_namespaced_name, get_nested
from kube32_sim.apimachinery.output.terminal import pluralize
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import is_active, is_finished, is_ready
from kube32_sim.client.manifests import Manifest
from kube32_sim.features.preview.cluster_copy.change_log import (
    SchedulingRecord,
    find_workload,
    has_old_template,
    list_workload_pods,
    without_node,
)
from kube32_sim.features.preview.cluster_copy.pod_roles import describe_startup_problem, is_refused_by_kubelet
from kube32_sim.features.preview.cluster_copy.running import MAX_FAILED_PODS, ClusterCopy
from kube32_sim.features.preview.results import CandidatePod, Placement, Victim, Workload
from kube32_sim.features.preview.scheduling.node_results import get_skip_reason
from kube32_sim.features.preview.source.decoding import RESOURCE_TYPES
from kube32_sim.features.preview.warnings import Kind
from kube32_sim.scheduler.cache import get_scheduled_condition
from kube32_sim.scheduler.interface import Decision
from kube32_sim.storage.objects import StoredObject

_KINDS_BY_RESOURCE = {resource_type.group_resource: kind for kind, resource_type in RESOURCE_TYPES.items()}
_POD_NAME = re.compile(r'(?<=pods ")[^"]*')


class PlacementReporter:
    """Builder of the placements of the current experiment.

    Args:
        workloads: The manifest of each applied workload.
        ignored_failures: UIDs of controllers that could not create pods even before. They count only if applied.
    """

    def __init__(
        self, cluster: ClusterCopy, workloads: Mapping[Workload, Manifest], ignored_failures: Collection[str] = ()
    ) -> None:
        self._cluster = cluster
        self._store = cluster.store
        self._log = cluster.experiment.log
        self._workloads = workloads
        self._ignored_failures = ignored_failures

    def list_placements(self) -> list[Placement]:
        """Return a placement for each pod that needed a node, followed by those that could not be created."""
        log = self._log
        replacements = set(log.replacements.values())
        placements = list(map(self.describe_existing, self._iter_previously_pending()))
        unlisted_victims: dict[Workload, list[Victim]] = {}
        for uid, record in log.created.items():
            has_failed = get_nested(record.latest.get_object(), "status.reason") is not None
            is_transient = record.is_deleted and uid not in log.preemptors and not has_failed
            if uid not in replacements and not record.is_outdated and not is_transient:
                placements.append(self._describe(record.admitted, record.latest, record.workload))
            elif uid in log.chains:
                unlisted_victims.setdefault(record.workload, []).extend(self._iter_victims(record.latest, None))
        denied: set[str] = set()
        for uid, failure in log.failed_creates.items():
            if self._cluster.experiment.failed_pods[uid] < MAX_FAILED_PODS:
                placements += self._iter_denied(uid, failure.message, denied)
        placements = self._with_victims_of_pending_pods(placements)
        # A rollout's temporary pods have no placement, so list their victims under the first pod of the workload.
        for index, placement in enumerate(placements):
            if victims := unlisted_victims.pop(placement.pod.workload, None):
                placements[index] = _with_indirect_victims(placement, victims)
        stranded = [victim.pod for placement in placements for victim in placement.victims if not victim.node]
        self._cluster.warnings.add(Kind.VICTIM_STRANDED, stranded)
        return placements

    def describe_existing(self, pod: StoredObject) -> Placement:
        """Return the placement of a pod that was pending when the cluster was copied."""
        return self._describe(without_node(pod.get_object()), pod)

    def list_victims(self) -> list[Victim]:
        """Return every pod that has been preempted, other than the replacements of such pods."""
        log = self._log
        replacements = set(log.replacements.values())
        uids = (uid for uid in log.preemptors if uid in log.deleted and uid not in replacements)
        return [self._describe_victim(log.deleted[uid]) for uid in uids]

    def _iter_previously_pending(self) -> Iterator[StoredObject]:
        """Yield the existing pods of the applied workloads that had no node."""
        for workload in self._workloads:
            group_resource = RESOURCE_TYPES[workload.kind].group_resource
            owner = self._store.get(group_resource, f"{workload.namespace}/{workload.name}")
            for pod in list_workload_pods(self._store, owner) if owner is not None else ():
                was_pending = not pod.get_field_value("spec.nodeName") or pod.uid in self._log.decisions
                if was_pending and pod.uid not in self._log.created and is_active(pod.get_object()):
                    yield pod

    def _with_victims_of_pending_pods(self, placements: list[Placement]) -> list[Placement]:
        """Add the victims of the pending pods of other workloads, which the change has enabled to preempt."""
        preemptors = [
            pod
            for pod in filter(None, map(self._store.get_by_uid, self._log.chains))
            if pod.uid not in self._log.created and find_workload(self._store, pod.get_object()) not in self._workloads
        ]
        if not placements:
            # A pod that did not run before the change either must not turn the answer into no.
            return [
                self.describe_existing(pod) for pod in preemptors if is_ready(pod.get_object()) and not pod.deleting
            ]
        first, *others = placements
        victims = (
            replace(victim, evicted_for=pod.key) for pod in preemptors for victim in self._iter_victims(pod, None)
        )
        return [_with_indirect_victims(first, victims), *others]

    def _build_candidate(self, pod: JsonObject, workload: Workload) -> CandidatePod:
        manifest = self._workloads.get(workload)
        return CandidatePod(
            pod,
            owner="" if workload.kind == "Pod" else workload.display_name,
            source=manifest.display_name if manifest else f"pod {get_namespaced_name(pod)}",
            volume_paths=_list_volume_paths(manifest) if manifest else (),
        )

    def _describe(self, admitted: JsonObject, latest: StoredObject, workload: Workload | None = None) -> Placement:
        pod = latest.get_object()
        candidate = self._build_candidate(admitted, workload or find_workload(self._store, pod))
        node = pod["spec"].get("nodeName", "")
        record = self._log.decisions.get(latest.uid)
        victims = tuple(self._iter_victims(latest, record))
        if not node:
            record = self._log.refusals.get(latest.uid) or self._evaluate_pending(pod, latest.key)
            return Placement(
                candidate, "", None, record.message, (), victims, record.node_results, omitted=record.omitted
            )
        if self._store.get(NODES, node) is None:
            return Placement(candidate, "", None, f"spec.nodeName refers to unknown node {node}")
        if record is None:
            return Placement(
                candidate,
                node,
                None,
                get_skip_reason(pod, self._cluster.scheduler.cache.model),
                note=self._check_startup(pod),
                message_gives_reason=True,
            )

        evicted = sum(victim.is_direct for victim in victims)
        message = f"Successfully assigned {latest.key} to {node}"
        gives_reason = bool(evicted) and not self._log.algorithm.binds_on_creation
        if gives_reason:
            message = record.message
        elif evicted:
            message += f" after evicting {pluralize(evicted, 'pod')}"
        placement = Placement(
            candidate,
            node,
            record.score,
            message,
            record.tied,
            victims,
            record.node_results,
            omitted=record.omitted,
            message_gives_reason=gives_reason,
        )
        if latest.uid in self._log.preemptors:
            return self._describe_preempted(placement, pod)
        return replace(placement, note=self._check_startup(pod))

    def _evaluate_pending(self, pod: JsonObject, key: str) -> SchedulingRecord:
        scheduler = self._cluster.scheduler
        info = scheduler.cache.waiting.get(key)
        if info is None:
            if gates := [gate["name"] for gate in pod["spec"].get("schedulingGates") or ()]:
                self._cluster.warnings.add(Kind.SCHEDULER_NOT_RUN, gates, task="removes the scheduling gates")
            elif is_active(pod):
                self._cluster.warnings.add(
                    Kind.SCHEDULER_NOT_RUN, pod["spec"].get("schedulerName", ""), task="acts as the scheduler"
                )
            return SchedulingRecord("", None, get_skip_reason(pod, scheduler.cache.model))
        message = scheduler.algorithm.schedule(info).message or get_scheduled_condition(pod).get("message", "")
        # If the scheduler has no complaint, a node fits. The pod is then pending because its binding is rejected,
        # or because a volume or device is not provisioned.
        if not message and (error := self._cluster.list_controller_errors().get(("scheduler", key))):
            message = f"the binding would fail: {error}"
        message = scheduler.explain_repeated_preemption(pod) or message
        return self._log.evaluate(
            info, Decision(None, message or "the pod's volumes or devices would not be provisioned")
        )

    def _iter_victims(self, pod: StoredObject, record: SchedulingRecord | None) -> Iterator[Victim]:
        """Yield the pods that were evicted for a pod, or for the replacements of its victims."""
        log = self._log
        # Two pods can need the room of one victim. It is in the chain of only one, but in the decisions of both.
        chosen = {victim["metadata"]["uid"]: victim for victim in record.victims} if record else {}
        for uid, victim in (chosen | log.chains.get(pod.uid, {})).items():
            if uid in log.preemptors and uid in log.deleted:
                yield replace(self._describe_victim(victim), is_direct=uid in chosen or log.preemptors[uid] == pod.key)

    def _find_last_replacement(self, pod: JsonObject) -> str:
        """Return the UID of a pod's last replacement, or else its own. A replacement can be preempted or fail too."""
        uid: str = pod["metadata"]["uid"]
        while uid in self._log.replacements:
            uid = self._log.replacements[uid]
        return uid

    def _describe_victim(self, victim: JsonObject) -> Victim:
        log = self._log
        uid = self._find_last_replacement(victim)
        result = Victim(get_namespaced_name(victim), victim["spec"].get("priority", 0))
        if uid == victim["metadata"]["uid"] or log.created[uid].is_deleted:
            return replace(result, phase="Deleted")
        node = log.created[uid].latest.get_field_value("spec.nodeName")
        pod = log.created[uid].latest.get_object()
        if node and is_refused_by_kubelet(pod):
            reason = f"{node} rejects the pod: {describe_startup_problem(pod, '')}"
            self._cluster.warnings.add(Kind.POD_NOT_RUNNING, log.created[uid].workload.display_name, reason=reason)
            is_lost = is_finished(pod) and get_controller_of(pod) is None
            return replace(result, phase="Failed") if is_lost else result
        return replace(result, node=node)

    def _describe_preempted(self, placement: Placement, pod: JsonObject) -> Placement:
        """Update the placement of a new pod that a later one preempted, and let it stand for its replacement."""
        victim = self._describe_victim(pod)
        preemptor = self._log.preemptors[pod["metadata"]["uid"]]
        note = f"evicted from {placement.node} for {preemptor}"
        message = f"Preempted by {preemptor} on node {placement.node}"
        if victim.node:
            message = f"Successfully assigned {victim.pod} to {victim.node}"
            record = self._log.created[self._find_last_replacement(pod)]
            if problem := self._check_startup(record.latest.get_object()):
                note += f"; {problem}"
            else:
                placement = replace(placement, replacement=record.admitted)
        elif victim.phase == "Pending":
            note += ", now pending"
        return replace(
            placement, node=victim.node, score=None, message=message, tied=(), note=note, message_gives_reason=False
        )

    def _check_startup(self, pod: JsonObject) -> str:
        """Return why a bound pod is not running, or ""."""
        # A Job replaces a failed pod. If its last pod succeeded, the earlier failures do not count.
        retry = self._log.created.get(self._find_last_replacement(pod))
        if retry is not None and retry.latest.get_field_value("status.phase") == "Succeeded":
            return ""
        problem = describe_startup_problem(pod, self._log.pod_warnings.get(pod["metadata"]["uid"], ""))
        node = pod["spec"]["nodeName"]
        if not problem:
            return ""
        if node in self._cluster.loaded.down_nodes:
            problem = "the node is not Ready"
        # A kubelet sets the reason of the pod itself only if it refuses to keep the pod.
        if pod["status"].get("reason"):
            return f"{node} rejects the pod: {problem}"
        return f"the pod does not start on {node}: {problem}"

    def _iter_denied(self, uid: str, message: str, denied: set[str]) -> Iterator[Placement]:
        """Yield a placement for each pod that a controller still fails to create.

        Their keys are added to `denied`, so that the ReplicaSets of one Deployment do not use the same names.
        """
        owner = self._store.get_by_uid(uid)
        kind = _KINDS_BY_RESOURCE.get(owner.group_resource) if owner is not None else None
        if owner is None or kind is None:
            return
        obj = owner.get_object()
        template = obj["spec"]["template"]
        metadata: JsonObject = {"namespace": owner.namespace, "labels": get_labels(template)}
        metadata["ownerReferences"] = [{"kind": kind, "name": owner.name, "uid": uid, "controller": True}]
        workload = find_workload(self._store, {"metadata": metadata})
        if uid in self._ignored_failures and workload not in self._workloads:
            return
        pods = [pod for pod in list_workload_pods(self._store, owner) if is_active(pod.get_object())]
        missing = count_desired_pods(kind, obj) - len(pods)
        message = message.removeprefix("Error creating: ")
        # The workload has all its replicas, so the denied pod was an extra one for a rolling update. It has no row of
        # its own, and gets a warning instead.
        if missing <= 0 and kind in ("DaemonSet", "Deployment"):
            self._cluster.warnings.add(Kind.POD_NOT_CREATED, workload.display_name, error=message)
        prefix = workload.name + ("-old" if has_old_template(self._store, {"metadata": metadata}) else "")
        first = get_nested(obj, "spec.ordinals.start") or 0
        taken = {pod.name for pod in pods}
        if kind != "StatefulSet":
            first = self._cluster.experiment.next_numbers[owner.namespace, f"{prefix}-"]
        names = (name for number in count(first) if (name := f"{prefix}-{number}") not in taken)
        unused = (name for name in names if f"{owner.namespace}/{name}" not in denied)
        for name in islice(unused, max(0, min(missing, self._cluster.max_pods))):
            denied.add(f"{owner.namespace}/{name}")
            pod = {"metadata": {**metadata, "name": name}, "spec": template["spec"]}
            refusal = _POD_NAME.sub(name, message, count=1)
            yield Placement(self._build_candidate(pod, workload), "", None, refusal, is_refused=True)


def report_reasons(cluster: ClusterCopy, placements: Iterable[Placement]) -> None:
    """Record why the pods of each workload would not run, for answers that do not show the placements."""
    for item in {item.pod.workload: item for item in placements if not item.would_run}.values():
        cluster.warnings.add(Kind.POD_NOT_RUNNING, item.pod.workload.display_name, reason=item.note or item.message)


def report_moved_victims(
    cluster: ClusterCopy, placements: Iterable[Placement], *, shown: Collection[Victim] = ()
) -> None:
    """Record the victims that get a new node, for answers that do not show the placements.

    Leave out those that the answer has `shown`. `PlacementReporter` has already warned about victims without a node.
    """
    moved = (victim.pod for item in placements for victim in item.victims if victim.node and victim not in shown)
    cluster.warnings.add(Kind.OTHER_POD_REPLACED, moved)


def _with_indirect_victims(placement: Placement, victims: Iterable[Victim]) -> Placement:
    """Return a placement that also lists the victims of other pods, each of them once."""
    listed = {victim.pod for victim in placement.victims}
    added = {victim.pod: replace(victim, is_direct=False) for victim in victims if victim.pod not in listed}
    return replace(placement, victims=(*placement.victims, *added.values()))


def count_desired_pods(kind: str, workload: JsonObject) -> int:
    spec = workload["spec"]
    if kind == "DaemonSet":
        return int(get_nested(workload, "status.desiredNumberScheduled") or 0)
    if kind == "Job":
        parallelism = spec.get("parallelism", 1)
        return int(min(parallelism, spec.get("completions", parallelism)))
    return int(spec.get("replicas", 1))


def _list_volume_paths(manifest: Manifest) -> list[str]:
    """Return the field path of each volume of a StatefulSet's pods, in order. Other kinds need no such list."""
    if manifest.kind != "StatefulSet":
        return []
    spec = manifest.obj["spec"]
    claims = [get_nested(claim, "metadata.name") for claim in spec.get("volumeClaimTemplates") or ()]
    volumes = get_nested(spec, "template.spec.volumes") or ()
    paths = [f"spec.volumeClaimTemplates[{index}]" for index in range(len(claims))]
    indexes = [index for index, volume in enumerate(volumes) if volume.get("name") not in claims]
    return paths + [f"spec.template.spec.volumes[{index}]" for index in indexes]
