"""The settings of upstream's workload controllers, with which they imitate a release of kube32."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class WorkloadRules:
    """The points in which a control plane's workload controllers can differ. The defaults are those of Kubernetes.

    Attributes:
        counts_terminating_pods: A terminating pod keeps its place in a ReplicaSet until it is gone, and counts against
            its Deployment's `replicas` plus `maxSurge`.
        deployments_own_pods: A Deployment decides about its pods itself, and its ReplicaSets only record its history.
            - A pod names the Deployment as a second owner, and stays theirs even if its labels change.
            - Pods are created only from the current template. So a rollout is not scaled in proportion, and an old pod
              that is lost makes way for a new one.
            - A paused Deployment neither scales nor replaces pods.
            - `unavailableReplicas` is what the Deployment lacks of `replicas`, whatever its ReplicaSets' sizes are.
        deletes_finished_replicas: A ReplicaSet, StatefulSet or DaemonSet keeps a failed pod during a backoff, and
            deletes it when it replaces it.
        removes_newest_pods_first: Among equally healthy pods, a Deployment deletes the newest, wherever they run. A
            standalone ReplicaSet takes each from the node that still has the most.
        replaces_unready_outdated_pods: A StatefulSet does not wait for an outdated or surplus pod to become ready, so
            an undo repairs a stuck rollout. A Deployment replaces an outdated pod that is not ready even while its new
            pods are unavailable too.
        counts_only_live_pods: A StatefulSet's terminating pod is not ready, and its update is complete once all of its
            pods are updated and available, even with OnDelete. A DaemonSet counts no pending, finished or terminating
            pod.
        checks_existing_claims: A StatefulSet uses only a claim that it has created and that satisfies its template.
        pins_daemons_by_hostname: A DaemonSet pins each pod by a `nodeSelector` instead of by node affinity.
        forgives_deleted_job_pods: A Job's pod that is deleted before it finishes is no failure, and is replaced only
            once it is gone.
        announces_job_success: A Job gets the condition SuccessCriteriaMet before Complete.
        scales_by_ready_pods: An autoscaler uses the reading of every ready pod and of no other, instead of ignoring
            CPU while a pod starts. It assumes no usage for a pod without a reading, so it cannot scale down then.
    """

    counts_terminating_pods: bool = False
    deployments_own_pods: bool = False
    deletes_finished_replicas: bool = False
    removes_newest_pods_first: bool = False
    replaces_unready_outdated_pods: bool = False
    counts_only_live_pods: bool = False
    checks_existing_claims: bool = False
    pins_daemons_by_hostname: bool = False
    forgives_deleted_job_pods: bool = False
    announces_job_success: bool = True
    scales_by_ready_pods: bool = False


UPSTREAM_WORKLOADS = WorkloadRules()
RELEASE_0_2_WORKLOADS = WorkloadRules(
    counts_terminating_pods=True,
    deployments_own_pods=True,
    deletes_finished_replicas=True,
    removes_newest_pods_first=True,
    replaces_unready_outdated_pods=True,
    counts_only_live_pods=True,
    checks_existing_claims=True,
    pins_daemons_by_hostname=True,
    forgives_deleted_job_pods=True,
    announces_job_success=False,
    scales_by_ready_pods=True,
)
