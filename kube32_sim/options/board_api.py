"""What a version of kube32 offers its clients and modules. `--strict` imitates it, and the warnings describe it."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class BoardApi:
    """The abilities that kube32's API has gained over time. The first versions have none of them.

    Attributes:
        checks_evictions: It serves PodDisruptionBudgets, and evictions obey them and their own `deleteOptions`.
        has_quotas: It serves and enforces ResourceQuotas and LimitRanges.
        has_rbac: It serves ServiceAccounts, their tokens, Roles, RoleBindings and SelfSubjectReviews.
        has_server_side_apply: Most kinds can be applied. An object has managedFields from its first apply on.
        has_namespace_lifecycle: A new object's namespace must exist, and a namespace takes its objects with it.
        decodes_pod_protobuf: Pods, DaemonSets, Evictions and Scales can be sent in protobuf.
        checks_updates: A write with a stale resourceVersion gets a conflict, so a Lease can be a lock. A PUT takes the
            kind and namespace from its path, and one of a status changes nothing else.
        defers_deletions: An object stays until its finalizers are gone. A second graceful DELETE leaves a terminating
            pod, instead of removing it.
        tracks_selections: A watch reports an object that enters or leaves its selection as ADDED or DELETED.
        reads_unquoted_quantities: A quantity can be a number.
        refuses_unsupported_fields: Many fields that it cannot honor get a 422, instead of being ignored.
        has_canaries: A FirmwareRollout can be paused and can select nodes. It keeps the nodes that it began with, and
            a new one gets a conflict while another is in progress.
        guards_kubelet_requests: A kubelet can name its node in a request, and can ask for a smaller response.
        has_bare_responses: It adds no blank `spec` or `status`, and answers a completed deletion with a Status. Older
            versions are similar, but `--strict` does not imitate that for them.
        limits_controller_events: Even an Event of a controller or kubelet displaces the oldest. Older versions do that
            too, but `--strict` imitates it for them only when a client writes an Event.
        omits_portless_pods: Endpoints leave out a pod that has none of their Service's named target ports.
        sets_host_names: A module finds `spec.hostname` in HOSTNAME, and can call one pod of a headless Service.
        has_display_functions: A module can import the host functions that 0.1.0 lacks, most of which draw.
    """

    checks_evictions: bool = False
    has_quotas: bool = False
    has_rbac: bool = False
    has_server_side_apply: bool = False
    has_namespace_lifecycle: bool = False
    decodes_pod_protobuf: bool = False
    checks_updates: bool = False
    defers_deletions: bool = False
    tracks_selections: bool = False
    reads_unquoted_quantities: bool = False
    refuses_unsupported_fields: bool = False
    has_canaries: bool = False
    guards_kubelet_requests: bool = False
    has_bare_responses: bool = False
    limits_controller_events: bool = False
    omits_portless_pods: bool = False
    sets_host_names: bool = False
    has_display_functions: bool = False


RELEASE_0_2_API = BoardApi(
    checks_evictions=True,
    has_quotas=True,
    has_rbac=True,
    has_server_side_apply=True,
    has_namespace_lifecycle=True,
    decodes_pod_protobuf=True,
    checks_updates=True,
    defers_deletions=True,
    tracks_selections=True,
    reads_unquoted_quantities=True,
    refuses_unsupported_fields=True,
    has_canaries=True,
    guards_kubelet_requests=True,
    has_bare_responses=True,
    limits_controller_events=True,
    omits_portless_pods=True,
    sets_host_names=True,
    has_display_functions=True,
)
