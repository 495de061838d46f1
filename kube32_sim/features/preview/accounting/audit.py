"""Warn about the side effects of an experiment, and about the pods that the copy leaves out."""

from collections.abc import Collection
from functools import partial

from kube32_sim.apimachinery.meta import get_controller_of, get_namespaced_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.features.preview.accounting.new_pods import NewPodChecks, list_persistent_volumes
from kube32_sim.features.preview.accounting.omissions import (
    COUNTS_AS_READY,
    NEEDS_ROOM,
    list_omitted_pods,
)
from kube32_sim.features.preview.accounting.pod_fates import Fate, PodFates
from kube32_sim.features.preview.accounting.room import count_shortages, list_future_pods
from kube32_sim.features.preview.accounting.services import (
    report_missing_nodes,
    report_outages,
    report_selectors_and_ports,
)
from kube32_sim.features.preview.cluster_copy.backends import CSI_CONTROLLER, DNS, PROVISIONER
from kube32_sim.features.preview.cluster_copy.change_log import find_workload
from kube32_sim.features.preview.cluster_copy.pod_roles import list_budgets
from kube32_sim.features.preview.cluster_copy.running import ClusterCopy
from kube32_sim.features.preview.warnings import Kind, Warnings
from kube32_sim.scheduler.interface import SchedulingAlgorithm


class Audit:
    """The check of what an answer leaves out. Create it before the change, so that it can ignore older problems.

    With `expects_room`, a lack of room for future pods is reported even if the change did not cause it.
    `is_partial` means that the manifests are applied without their workloads, so that Services may still lack pods.
    Without `with_future_jobs`, the room of CronJobs' next runs and of suspended Jobs is not checked.
    """

    def __init__(
        self,
        cluster: ClusterCopy,
        *,
        expects_room: bool = False,
        is_partial: bool = False,
        with_future_jobs: bool = True,
    ) -> None:
        self._list_future_pods = partial(list_future_pods, cluster, with_jobs=with_future_jobs)
        self._is_partial = is_partial
        self._cluster = cluster
        self.new_pod_checks = NewPodChecks(cluster)
        self._earlier_backends = {backend.name for backend in cluster.backends}
        self._future_pods = [] if expects_room else self._list_future_pods(list_omitted_pods(cluster))
        self._shortages = count_shortages(self._future_pods, cluster.scheduler.algorithm)

    def report(self, fates: PodFates, reported: Collection[str]) -> None:
        """Warn about what the user must know beyond the answer, which names the pods whose keys are `reported`."""
        cluster = self._cluster
        self._report_backends(fates)
        # Do not warn about the replacement of a failed or preempted pod, because the answer names the original pod.
        log = cluster.experiment.log
        replacements = set(log.replacements.values())
        for uid, (pod, fate) in fates.affected.items():
            key = get_namespaced_name(pod)
            if uid in replacements or key in reported:
                continue
            if fate is Fate.LOST and uid in log.preemptors and uid in log.replacements:
                cluster.warnings.add(Kind.VICTIM_STRANDED, key)
            elif fate is Fate.LOST:
                pods = "other pods" if get_controller_of(pod) else "pods without a controller"
                cluster.warnings.add(Kind.POD_LOST, key, pods=pods)
            elif fate is Fate.MOVED:
                cluster.warnings.add(Kind.OTHER_POD_REPLACED, key)
            elif fate is Fate.NOT_PLACED:
                cluster.warnings.add(Kind.OTHER_POD_NOT_RUNNING, key)
        self._future_pods = self._list_future_pods(fates.left_out.values())
        self._report_omissions(fates)
        self.report_shortages(cluster.scheduler.algorithm, cluster.warnings)
        self.new_pod_checks.report(fates, cluster.warnings)

    def report_shortages(self, algorithm: SchedulingAlgorithm, warnings: Warnings) -> None:
        """Warn about the future pods that had room before the change, and for which `algorithm` now finds none."""
        for shortage in count_shortages(self._future_pods, algorithm) - self._shortages:
            warnings.add(shortage.omission.kind, shortage.key, pods=shortage.omission.pods)

    def _report_omissions(self, fates: PodFates) -> None:
        """Warn about the pods that the copy does not follow, apart from their room, which `report_shortages` checks."""
        if not fates.left_out:
            return
        store = self._cluster.store
        departed = fates.list_pods(Fate.MOVED, Fate.LOST)
        changed = {find_workload(store, pod) for pod in (*departed, *fates.list_pods(Fate.PLACED, Fate.NOT_PLACED))}
        budgets = {budget.key for pod in departed for budget in list_budgets(store, pod)}
        checked = {future.key for future in self._future_pods}

        def is_counted(pod: JsonObject) -> bool:
            shares_budget = bool(budgets) and any(budget.key in budgets for budget in list_budgets(store, pod))
            return shares_budget or find_workload(store, pod) in changed

        for pod, omission in fates.left_out.values():
            if omission in COUNTS_AS_READY:
                # A failed zone can have more pods than are checked for room.
                may_lack_room = omission in NEEDS_ROOM and pod.key not in checked and bool(fates.affected)
                matters = may_lack_room or is_counted(pod.get_object())
            else:
                matters = omission not in NEEDS_ROOM
            if matters:
                self._cluster.warnings.add(omission.kind, pod.key, pods=omission.pods)

    def _report_backends(self, fates: PodFates) -> None:
        cluster = self._cluster
        report_outages(cluster)
        report_missing_nodes(cluster, fates)
        if not self._is_partial:
            report_selectors_and_ports(cluster, fates)
        new_pods = fates.list_pods(Fate.PLACED)
        for backend in cluster.backends if cluster.state.has_listed("Pod") else ():
            if backend.name in cluster.experiment.outages or cluster.backends.is_available(backend):
                continue
            # This backend was already down. If it serves a webhook or an API, the request that needs it reports that.
            needs_volumes = any(list_persistent_volumes(cluster.store, pod) for pod in new_pods)
            provides_volumes = CSI_CONTROLLER in backend.roles or PROVISIONER in backend.roles
            if (DNS in backend.roles and new_pods) or (provides_volumes and needs_volumes):
                cluster.warnings.add(Kind.DEPENDENCY_DOWN, str(backend))
            elif not (self._is_partial or backend.name in self._earlier_backends):
                cluster.warnings.add(Kind.ROUTE_WITHOUT_PODS, str(backend))
