"""Define the `kube32` and `kubernetes` profiles, which select the system that a cluster simulates.

The `cluster` package resolves the profile and passes the relevant settings to each component.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from functools import cache, partial
from typing import TYPE_CHECKING

from kube32_controllers.common.node_monitor import NodeTimeouts
from kube32_controllers.kube32.node_lifecycle import NodeLifecycleController

from kube32_sim.apiserver.bootstrap import KUBE32_NAMESPACE
from kube32_sim.client.runtime.controller import Controller
from kube32_sim.cluster.on_demand_controllers import BOARD_SCHEDULER_OVERRIDES, UPSTREAM_ON_DEMAND, LazyController
from kube32_sim.options import (
    CONTROLLER_NAMES,
    DEFAULT_KUBELET_RULES,
    KUBELET_RULES_BY_PROFILE,
    KubeletRules,
    ServeOptions,
)

if TYPE_CHECKING:
    from kube32_sim.kubelet.node_types import NodeType


@dataclass(frozen=True, slots=True)
class ApiRules:
    """API server behavior that differs between profiles.

    Attributes:
        lenient: Accept requests that kube32's kubelet and client send but that Kubernetes would reject.
        board_annotations: Validate the annotations that assign GPIO pins to hardware buses or hold a Wasm module.
        kube32_group: Serve `kube32.io`, store inline modules by digest, and move evicted Wasm pods.
        computed_endpoints: Compute Endpoints and EndpointSlices when they are read or watched.
        taint_new_nodes: Add the not-ready taint to a node on creation.
        quota_in_admission: Admission reads and increases the usage in a ResourceQuota's status.
        cascade_by_default: A deletion without a propagation policy deletes the dependents of every kind, even a Job.
        extra_namespaces: Initial namespaces in addition to upstream's.
        warn_about_boards: Warn about writes that real kube32 would reject or partly ignore.
        strict: Serve only kube32's API, with a board's limits, no Service addresses and no namespace checks.
        skip_simulated_webhooks: Skip an admission webhook, with a warning, if its backends are ready simulated pods.
        system_config_maps: Publish kube-apiserver's ConfigMaps in kube-system.
        service_accounts: Run ServiceAccount admission.
    """

    lenient: bool
    board_annotations: bool
    computed_endpoints: bool
    taint_new_nodes: bool
    quota_in_admission: bool
    cascade_by_default: bool = False
    extra_namespaces: tuple[str, ...] = ()
    warn_about_boards: bool = False
    strict: bool = False
    skip_simulated_webhooks: bool = False
    system_config_maps: bool = False
    service_accounts: bool = True
    kube32_group: bool = False


@dataclass(frozen=True, slots=True)
class ControllerRules:
    """Controller behavior that differs between profiles.

    Attributes:
        load_workloads: Imports and creates the workload controllers.
        replica_sets: Deployments own their pods through ReplicaSets.
        namespace_deletion_delay: Seconds before the objects in a deleted namespace are deleted.
        ordered_namespace_deletion: Delete a terminating namespace's pods before its other objects.
        on_demand: Controllers that are imported and started on first use, by name.
    """

    load_workloads: Callable[[], tuple[Controller, ...]]
    load_node_lifecycle: Callable[[Callable[[], float], NodeTimeouts], tuple[Controller, ...]]
    replica_sets: bool = False
    namespace_deletion_delay: float = 0
    ordered_namespace_deletion: bool = False
    on_demand: Mapping[str, LazyController] = field(default_factory=dict)


def _load_kube32_workloads() -> tuple[Controller, ...]:
    from kube32_controllers.kube32.daemonset import Kube32DaemonSetController
    from kube32_controllers.kube32.deployment import Kube32DeploymentController
    from kube32_controllers.kube32.job import Kube32JobController

    return Kube32DeploymentController(), Kube32DaemonSetController(), Kube32JobController()


def _load_upstream_workloads() -> tuple[Controller, ...]:
    from kube32_controllers.upstream.deployment.controller import DeploymentController
    from kube32_controllers.upstream.replicaset import ReplicaSetController, ReplicationManager

    return DeploymentController(), ReplicaSetController(), ReplicationManager()


@dataclass(frozen=True, slots=True)
class Profile:
    """The API rules, controllers, scheduler and node types of a cluster.

    Attributes:
        controllers: Names as in `--controllers`.
        scheduler: Name of the algorithm, as in `--scheduler-profile`.
        load_node_types: Returns the node types by name. Deferred, so that a cluster without nodes starts faster.
    """

    name: str
    controller_rules: ControllerRules
    api: ApiRules
    controllers: frozenset[str]
    scheduler: str
    load_node_types: Callable[[], Mapping[str, NodeType]]
    kubelet: KubeletRules = DEFAULT_KUBELET_RULES


def _load_upstream_node_lifecycle(now: Callable[[], float], timeouts: NodeTimeouts) -> tuple[Controller, ...]:
    from kube32_controllers.upstream.node_lifecycle import NodeMonitor, NodeTaintController, TaintEvictionController

    return NodeMonitor(now, timeouts), NodeTaintController(timeouts), TaintEvictionController()


def _load_builtin_node_types() -> Mapping[str, NodeType]:
    from kube32_sim.kubelet.node_types import get_builtin_node_types

    return get_builtin_node_types()


_UPSTREAM_ONLY_CONTROLLERS = {
    "root-ca-cert-publisher",
    "service-lb",
    "replicaset",
    "replicationcontroller",
    "statefulset",
    "persistentvolume-binder",
    "ephemeral-volume",
    "cronjob",
    "horizontalpodautoscaling",
}

KUBE32 = Profile(
    name="kube32",
    controller_rules=ControllerRules(
        _load_kube32_workloads, lambda now, timeouts: (NodeLifecycleController(now, timeouts),)
    ),
    api=ApiRules(
        cascade_by_default=True,
        warn_about_boards=True,
        extra_namespaces=(KUBE32_NAMESPACE,),
        computed_endpoints=True,
        taint_new_nodes=False,
        quota_in_admission=False,
        lenient=True,
        board_annotations=True,
        kube32_group=True,
    ),
    controllers=frozenset(CONTROLLER_NAMES) - _UPSTREAM_ONLY_CONTROLLERS,
    scheduler="kube32",
    load_node_types=_load_builtin_node_types,
)

KUBERNETES = Profile(
    name="kubernetes",
    controller_rules=ControllerRules(
        _load_upstream_workloads,
        _load_upstream_node_lifecycle,
        replica_sets=True,
        namespace_deletion_delay=5,
        ordered_namespace_deletion=True,
        on_demand=UPSTREAM_ON_DEMAND,
    ),
    api=ApiRules(
        skip_simulated_webhooks=True,
        system_config_maps=True,
        computed_endpoints=False,
        taint_new_nodes=True,
        quota_in_admission=True,
        lenient=False,
        board_annotations=False,
    ),
    controllers=frozenset(CONTROLLER_NAMES),
    scheduler="kubernetes",
    kubelet=KUBELET_RULES_BY_PROFILE["kubernetes"],
    load_node_types=_load_builtin_node_types,
)


def resolve_profile(options: ServeOptions) -> Profile:
    """Return the profile that `--profile` selects, as modified by the other options."""
    base = KUBERNETES if options.profile == KUBERNETES.name else KUBE32
    controllers = base.controllers & options.enabled_controllers
    api = base.api
    if options.strict:
        base = replace(base, kubelet=KubeletRules(wasm_only=True))
        api, controllers = replace(api, strict=True, service_accounts=False), controllers - {"serviceaccount"}
    if base is KUBERNETES and not controllers:
        # A standalone kube-apiserver, as in envtest: nothing creates ServiceAccounts, and no add-on needs the CA.
        api = replace(api, service_accounts=False, system_config_maps=False)
    if base is KUBERNETES and options.scheduler_profile in ("kube32", "kestrel"):
        on_demand = {**base.controller_rules.on_demand, **BOARD_SCHEDULER_OVERRIDES}
        base = replace(base, controller_rules=replace(base.controller_rules, on_demand=on_demand))
        # These schedulers bind pods that the upstream kubelet would reject.
        base = replace(base, kubelet=base.kubelet._replace(checks_placement=False))
    if options.board_file is not None:
        from kube32_sim.kubelet.node_types import load_node_types

        base = replace(base, load_node_types=cache(partial(load_node_types, options.board_file)))
    return replace(base, api=api, controllers=controllers, scheduler=options.scheduler_profile or base.scheduler)
