"""What a cluster has. Code asks for the fact that it needs, and never for the name of a profile or a firmware."""

from dataclasses import dataclass

from kube32_sim.options.workloads import UPSTREAM_WORKLOADS, WorkloadRules


@dataclass(frozen=True, slots=True, kw_only=True)
class Traits:
    """The facts about a control plane that more than one component depends on.

    Attributes:
        has_firmware: The control plane is kube32's, so it has a firmware, its API and its limits.
        has_upstream_workloads: Kubernetes' workload controllers run. So Deployments have ReplicaSets, rollouts wait
            for ready pods, failed pods are replaced, and DaemonSets honor taints. There are also StatefulSets,
            CronJobs and autoscalers.
        workloads: The settings of those controllers.
        retries_slowly: A controller that may not create a pod doubles its delay each time, up to many minutes.
        times_nodes_by_lease: A node fails when its own Lease expires, and loses its taints when that is renewed.
        unbinds_lost_pods: The pods of a lost node return to Pending and keep their UIDs, instead of being deleted.
        keeps_tied_pods: The pod of a StatefulSet or DaemonSet stays on a lost or deleted node, until its kubelet has
            stopped it or a user forces its deletion.
        reruns_finished_pods: A finished pod whose node is deleted returns to Pending, and runs again elsewhere.
        marks_lost_pods_not_ready: The pods of a lost node stop being ready, long before they are evicted.
        fails_held_lost_pods: A deleted pod that a finalizer holds on a lost node becomes Failed, and is replaced.
        limits_zone_evictions: Evictions slow down or stop in a zone in which many nodes have failed.
        evicts_for_any_taint: Every NoExecute taint evicts pods, and not only that of a lost node.
        computes_endpoints: Endpoints and EndpointSlices are computed when they are read, and no controller writes them.
        has_persistent_volumes: Claims are bound to PersistentVolumes, which StorageClasses provision.
    """

    has_firmware: bool
    has_upstream_workloads: bool
    workloads: WorkloadRules = UPSTREAM_WORKLOADS
    retries_slowly: bool
    times_nodes_by_lease: bool
    unbinds_lost_pods: bool
    keeps_tied_pods: bool
    reruns_finished_pods: bool
    marks_lost_pods_not_ready: bool
    fails_held_lost_pods: bool
    limits_zone_evictions: bool
    evicts_for_any_taint: bool
    computes_endpoints: bool
    has_persistent_volumes: bool


KUBERNETES_TRAITS = Traits(
    has_firmware=False,
    has_upstream_workloads=True,
    retries_slowly=True,
    times_nodes_by_lease=False,
    unbinds_lost_pods=False,
    keeps_tied_pods=False,
    reruns_finished_pods=False,
    marks_lost_pods_not_ready=True,
    fails_held_lost_pods=False,
    limits_zone_evictions=True,
    evicts_for_any_taint=True,
    computes_endpoints=False,
    has_persistent_volumes=True,
)

KUBE32_TRAITS = Traits(
    has_firmware=True,
    has_upstream_workloads=False,
    retries_slowly=False,
    times_nodes_by_lease=True,
    unbinds_lost_pods=True,
    keeps_tied_pods=False,
    reruns_finished_pods=True,
    marks_lost_pods_not_ready=False,
    fails_held_lost_pods=False,
    limits_zone_evictions=False,
    evicts_for_any_taint=False,
    computes_endpoints=True,
    has_persistent_volumes=False,
)
"""kube32 before its first release. Each firmware in `firmware.py` says what it changes."""
