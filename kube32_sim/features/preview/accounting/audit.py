"""Turn the census of an experiment into warnings, so that no pod changes or is left out without being reported."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection

from kube32_sim.apimachinery.meta import get_controller_of
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.terminal import format_names
from kube32_sim.features.preview.accounting.census import Census, Fate
from kube32_sim.features.preview.accounting.new_pods import NewPodChecks, list_persistent_volumes
from kube32_sim.features.preview.accounting.omissions import ON_DOWN_NODE, ON_MISSING_NODE, Risk, list_omitted_pods
from kube32_sim.features.preview.accounting.room import Shortage, count_shortages, list_future_pods
from kube32_sim.features.preview.accounting.services import (
    NO_READY_POD,
    is_changed,
    report_missing_nodes,
    report_services,
)
from kube32_sim.features.preview.cluster_copy.backends import CSI_CONTROLLER, DNS, PROVISIONER
from kube32_sim.features.preview.cluster_copy.change_log import find_workload
from kube32_sim.features.preview.cluster_copy.notes import Notes
from kube32_sim.features.preview.cluster_copy.pod_roles import list_budgets
from kube32_sim.features.preview.cluster_copy.running import ClusterCopy
from kube32_sim.scheduler.cache import get_pod_key
from kube32_sim.storage.objects import StoredObject


class Audit:
    """The check of what an answer leaves out. Create it before the change, so that it can ignore older problems.

    With `expects_room`, a lack of room for future pods is reported even if the change did not cause it.
    `is_partial` means that the manifests are applied without their workloads, so that Services may still lack pods.
    """

    def __init__(self, cluster: ClusterCopy, *, expects_room: bool = False, is_partial: bool = False) -> None:
        self._is_partial = is_partial
        self._cluster = cluster
        self._new_pod_checks = NewPodChecks(cluster)
        self._was_available = {backend.name: cluster.backends.is_available(backend) for backend in cluster.backends}
        self._future_pods = list_future_pods(cluster, list_omitted_pods(cluster, Risk.NEEDS_ROOM))
        self._shortages = Counter[Shortage]() if expects_room else count_shortages(cluster, self._future_pods)

    def report(self, census: Census, reported: Collection[str], notes: Notes) -> None:
        """Add to `notes` what the user must know beyond the answer, which names the pods whose keys are `reported`."""
        self._report_backends(census, notes)
        # Do not warn about the replacement of a failed or preempted pod, because the answer names the original pod.
        replacements = set(self._cluster.experiment.log.replacements.values())
        for uid, (pod, fate) in census.affected.items():
            is_reported = uid in replacements or get_pod_key(pod) in reported
            if fate in (Fate.NOT_PLACED, Fate.MOVED, Fate.LOST) and not is_reported:
                notes.add(_describe_side_effect(pod, fate), get_pod_key(pod))
        future_pods = list_future_pods(self._cluster, census.left_out.values())
        self._report_omissions(census, {future.subject for future in future_pods}, notes)
        for shortage in count_shortages(self._cluster, future_pods) - self._shortages:
            notes.add(shortage.text, shortage.subject)
        for text, subject in self._new_pod_checks.iter_doubts(census):
            notes.add(text, subject)

    def report_full_cluster(self, census: Census, notes: Notes) -> None:
        """Add to `notes` what else competes for room, for an answer that uses up all of it."""
        for shortage in Counter(Shortage(pod.text, pod.subject) for pod in self._future_pods) - self._shortages:
            notes.add(shortage.text, shortage.subject)
        for pod, omission in census.left_out.values():
            if omission.risk is Risk.HOLDS_ROOM:
                notes.add(omission.text, pod.key)

    def _report_omissions(self, census: Census, checked: Collection[str], notes: Notes) -> None:
        """Report the pods that are left out. `checked` has the keys of those whose room is checked separately."""
        if not census.left_out:
            return
        store = self._cluster.store
        departed = census.list_pods(Fate.MOVED, Fate.LOST)
        changed = {find_workload(store, pod) for pod in (*departed, *census.list_pods(Fate.PLACED, Fate.NOT_PLACED))}
        budgets = {budget.key for pod in departed for budget in list_budgets(store, pod)}
        lacks_room = any(not pod["spec"].get("nodeName") for pod in census.list_pods(Fate.NOT_PLACED))
        takes_room = bool(census.list_pods(Fate.PLACED) or self._cluster.scope.failed_nodes)

        def has_changed_workload(pod: StoredObject) -> bool:
            return bool(pod.owners) and find_workload(store, pod.get_object()) in changed

        def shares_budget(pod: StoredObject) -> bool:
            return bool(budgets) and any(budget.key in budgets for budget in list_budgets(store, pod.get_object()))

        for pod, omission in census.left_out.values():
            if omission.risk is Risk.COUNTS_AS_READY:
                matters = has_changed_workload(pod) or shares_budget(pod)
            elif omission.risk is Risk.HOLDS_ROOM:
                # Even if there is enough room, a terminating pod matters when its own workload has changed. A
                # StatefulSet must wait for it, because the replacement needs the same name.
                matters = lacks_room or (pod.deleting and has_changed_workload(pod))
            elif omission in (ON_DOWN_NODE, ON_MISSING_NODE):
                # The status of such a pod is out of date, yet a rollout or a budget relies on it. A failed zone can
                # also have more pods than are checked for room.
                matters = (takes_room and pod.key not in checked) or has_changed_workload(pod) or shares_budget(pod)
            else:
                # Pods with the risk NEEDS_ROOM get no warning here. `count_shortages` checks whether they still
                # fit.
                matters = omission.risk is Risk.ALWAYS
            if matters:
                notes.add(omission.text, pod.key)

    def _report_backends(self, census: Census, notes: Notes) -> None:
        cluster = self._cluster
        new_pods = census.list_pods(Fate.PLACED)
        failed_nodes = sorted(cluster.scope.failed_nodes)
        cause = f" after losing {format_names(failed_nodes, 1)}" if failed_nodes else ""
        for backend in cluster.backends:
            is_available = cluster.backends.is_available(backend)
            # A Service that was internal before the change is not on record, but an outage shows that it had a pod.
            if self._was_available.get(backend.name, backend.name in cluster.experiment.outages):
                if not is_available:
                    notes.add_component(NO_READY_POD, f"{backend}{cause}")
                elif backend.name in cluster.experiment.outages:
                    notes.add_component(
                        "until a replacement has started, no pod would be ready for", f"{backend}{cause}"
                    )
            elif not is_available and cluster.state.has_listed("Pod"):
                # A webhook or API that is already down is reported when a request needs it.
                needs_volumes = any(list_persistent_volumes(cluster.store, pod) for pod in new_pods)
                provides_volumes = CSI_CONTROLLER in backend.roles or PROVISIONER in backend.roles
                if (DNS in backend.roles and new_pods) or (provides_volumes and needs_volumes):
                    notes.add_component("the new pods may not work, because no pod is ready for", str(backend))
                elif not (self._is_partial or backend.name in self._was_available or is_changed(cluster, backend)):
                    notes.add_component("traffic would be sent where no pod is ready, to", str(backend))
        report_missing_nodes(cluster, census, notes)
        if not self._is_partial:
            report_services(cluster, census, notes, cause)


def _describe_side_effect(pod: JsonObject, fate: Fate) -> str:
    if fate is Fate.NOT_PLACED:
        return "these pods would also not run:"
    if fate is Fate.MOVED:
        return "these pods would also be replaced:"
    if get_controller_of(pod) is None:
        return "pods without a controller would be deleted for good:"
    return "these pods would also be deleted, and nothing would run in their place:"
