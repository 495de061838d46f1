"""The settings of upstream's workload controllers, with which they imitate a release of kube32."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class WorkloadRules:
    """The points in which a control plane's workload controllers can differ. The defaults are those of Kubernetes.

    Attributes:
        counts_terminating_pods: A terminating pod keeps its place in a ReplicaSet until it is gone, and counts against
            its Deployment's `replicas` plus `maxSurge`.
        freezes_paused_deployments: A paused Deployment neither scales nor replaces pods.
        creates_only_current_pods: A Deployment creates pods only from its current template. So a rollout is not scaled
            in proportion, and an old pod that is lost makes way for a new one.
        deletes_finished_replicas: A ReplicaSet, StatefulSet or DaemonSet keeps a failed pod during a backoff, and
            deletes it when it replaces it.
        removes_newest_pods_first: Among equally healthy pods, a Deployment deletes the newest, wherever they run. A
            standalone ReplicaSet takes each from the node that still has the most.
        adds_deployment_as_owner: A Deployment's pod names the Deployment as a second owner, after its ReplicaSet. It
            stays theirs even if its labels change.
        replaces_unready_outdated_pods: A StatefulSet does not wait for an outdated or surplus pod to become ready, so
            an undo repairs a stuck rollout. A Deployment replaces an outdated pod that is not ready even while its new
            pods are unavailable too.
        counts_unavailable_by_replicas: A Deployment's `unavailableReplicas` is what it lacks of `replicas`, whatever
            the sizes of its ReplicaSets are.
        counts_only_live_members: A StatefulSet's terminating pod is not ready. Its update is complete once all of its
            pods are updated and available, even with OnDelete.
        checks_existing_claims: A StatefulSet uses only a claim that it has created and that satisfies its template.
        pins_daemons_by_hostname: A DaemonSet pins each pod by a `nodeSelector` instead of by node affinity.
        counts_only_bound_daemons: A DaemonSet's status counts no pending, finished or terminating pod.
        forgives_deleted_job_pods: A Job's pod that is deleted before it finishes is no failure, and is replaced only
            once it is gone.
        announces_job_success: A Job gets the condition SuccessCriteriaMet before Complete.
        shrinks_without_all_readings: An autoscaler assumes a usage for a pod without a reading, and can still scale
            down.
        scales_by_ready_pods: An autoscaler uses the reading of every ready pod and of no other, instead of ignoring
            CPU while a pod starts.
    """

    counts_terminating_pods: bool = False
    freezes_paused_deployments: bool = False
    creates_only_current_pods: bool = False
    deletes_finished_replicas: bool = False
    removes_newest_pods_first: bool = False
    adds_deployment_as_owner: bool = False
    replaces_unready_outdated_pods: bool = False
    counts_unavailable_by_replicas: bool = False
    counts_only_live_members: bool = False
    checks_existing_claims: bool = False
    pins_daemons_by_hostname: bool = False
    counts_only_bound_daemons: bool = False
    forgives_deleted_job_pods: bool = False
    announces_job_success: bool = True
    shrinks_without_all_readings: bool = True
    scales_by_ready_pods: bool = False


UPSTREAM_WORKLOADS = WorkloadRules()
