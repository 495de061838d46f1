"""What a cluster has. Code asks for the fact that it needs, and never for the name of a profile or a firmware.

The traits decide which rows of `cluster/controller_table.py` run. What follows from the choice of a controller is a
property, so that no system can claim it without running that controller.
"""

from dataclasses import dataclass
from enum import Enum, auto

from kube32_sim.options.workloads import UPSTREAM_WORKLOADS, WorkloadRules


class Capability(Enum):
    """Work that a control plane either has controllers for, or does not do at all.

    Attributes:
        KUBE32_GROUP: It serves `kube32.io`, stores inline modules by digest, and moves evicted Wasm pods.
        INGRESSES: An Ingress gets an address.
        LOAD_BALANCERS: A Service of the type LoadBalancer gets an address.
        SERVICE_CIDRS: A ServiceCIDR becomes ready, and stays while its addresses are in use.
        REPLICATION_CONTROLLERS: A ReplicationController gets its pods.
        PERSISTENT_VOLUMES: Claims are bound to PersistentVolumes, which StorageClasses provision. This is the
            alternative to a scheduler that `binds_local_claims`, so no system should have both.
        CERTIFICATES: CertificateSigningRequests are approved, signed and cleaned up.
        POD_CREDENTIALS: A pod mounts a token and the CA. It does not wait for a Secret that its chart would make.
        NODE_TTL: A Node tells its kubelet how long to cache ConfigMaps and Secrets.
        METRICS_API_SERVICE: The APIService of a metrics-server becomes available.
    """

    KUBE32_GROUP = auto()
    INGRESSES = auto()
    LOAD_BALANCERS = auto()
    SERVICE_CIDRS = auto()
    REPLICATION_CONTROLLERS = auto()
    PERSISTENT_VOLUMES = auto()
    CERTIFICATES = auto()
    POD_CREDENTIALS = auto()
    NODE_TTL = auto()
    METRICS_API_SERVICE = auto()


@dataclass(frozen=True, slots=True, kw_only=True)
class Traits:
    """The facts about a control plane that select its controllers, or that more than one component depends on.

    Attributes:
        has_firmware: The control plane is kube32's, so it has a firmware, its API and its limits.
        capabilities: The optional work that it does.
        has_upstream_workloads: Kubernetes' workload controllers run. So Deployments have ReplicaSets, rollouts wait
            for ready pods, failed pods are replaced, and DaemonSets honor taints. There are also StatefulSets,
            CronJobs and autoscalers.
        workloads: The settings of those controllers.
        has_upstream_node_lifecycle: Kubernetes' controllers watch over the nodes, instead of kube32's. They only taint
            a lost node, and leave its pods to `evicts_for_any_taint`.
        keeps_tied_pods: kube32 does not move a pod that has finished. That of a StatefulSet or DaemonSet stays on a
            lost or deleted node too, until its kubelet has stopped it or a user forces its deletion.
        updates_lost_pods: kube32 writes the status that a lost node cannot. Its pods stop being ready long before they
            are evicted, and a deleted one that a finalizer holds becomes Failed.
        evicts_for_any_taint: Every NoExecute taint evicts pods, and not only that of a lost node.
        computes_endpoints: Endpoints and EndpointSlices are computed when they are read, and no controller writes them.
        deletes_pods_first: A namespace loses its other objects only once its pods are gone.
        retries_slowly: A real controller that may not create a pod doubles its delay up to many minutes. Simulated ones
            retry within a minute, so previews warn about the difference.
    """

    has_firmware: bool
    capabilities: frozenset[Capability]
    has_upstream_workloads: bool
    workloads: WorkloadRules = UPSTREAM_WORKLOADS
    has_upstream_node_lifecycle: bool
    keeps_tied_pods: bool = False
    updates_lost_pods: bool = False
    evicts_for_any_taint: bool
    computes_endpoints: bool
    deletes_pods_first: bool
    retries_slowly: bool

    @property
    def times_nodes_by_lease(self) -> bool:
        """Whether a node fails when its own Lease expires, and loses its taints when that is renewed."""
        return not self.has_upstream_node_lifecycle

    @property
    def unbinds_lost_pods(self) -> bool:
        """Whether the pods of a lost node return to Pending and keep their UIDs, instead of being deleted."""
        return not self.has_upstream_node_lifecycle

    @property
    def reruns_finished_pods(self) -> bool:
        """Whether a finished pod whose node is deleted returns to Pending, and runs again elsewhere."""
        return self.unbinds_lost_pods and not self.keeps_tied_pods

    @property
    def limits_zone_evictions(self) -> bool:
        """Whether evictions slow down or stop in a zone in which many nodes have failed."""
        return self.has_upstream_node_lifecycle


KUBERNETES_TRAITS = Traits(
    has_firmware=False,
    capabilities=frozenset(Capability) - {Capability.KUBE32_GROUP, Capability.INGRESSES},
    has_upstream_workloads=True,
    has_upstream_node_lifecycle=True,
    evicts_for_any_taint=True,
    computes_endpoints=False,
    deletes_pods_first=True,
    retries_slowly=True,
)

KUBE32_TRAITS = Traits(
    has_firmware=True,
    capabilities=frozenset({Capability.KUBE32_GROUP, Capability.INGRESSES}),
    has_upstream_workloads=False,
    has_upstream_node_lifecycle=False,
    evicts_for_any_taint=False,
    computes_endpoints=True,
    deletes_pods_first=False,
    retries_slowly=False,
)
"""kube32 before its first release. Each firmware in `firmware.py` says what it changes."""
