"""Repeat the scheduler's placement checks at admission, as the upstream kubelet does.

These checks matter for pods that bypass the scheduler by setting `spec.nodeName`.
"""

from collections import Counter
from fnmatch import fnmatchcase

from kube32_sim.apimachinery.meta import get_annotations, get_name, get_nested
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.validation.security import SAFE_SYSCTLS
from kube32_sim.apis.sim.annotations import ALLOWED_UNSAFE_SYSCTLS
from kube32_sim.kubelet.node_types import NodeType
from kube32_sim.kubelet.pods.ledger import IGNORED_RESOURCES, ResourceLedger, build_out_of_resource_rejection
from kube32_sim.kubelet.state.grant import ResourceGrant
from kube32_sim.kubelet.state.rejection import Rejection, build_admission_rejection
from kube32_sim.scheduler.kubernetes.model import ANY_ADDRESS, HostPort, KubernetesPod, read_pod
from kube32_sim.scheduler.kubernetes.requests import parse_amounts


class PredicateLedger(ResourceLedger):
    """A ledger that also checks CPU, ephemeral storage, the pod limit, the OS, sysctls, affinity and host ports.

    CPU is counted in millicores.
    """

    def __init__(self, node_type: NodeType) -> None:
        super().__init__(node_type)
        self._ports: Counter[HostPort] = Counter()

    def add(self, grant: ResourceGrant) -> None:
        super().add(grant)
        self._ports.update(grant.host_ports)

    def remove(self, grant: ResourceGrant) -> None:
        super().remove(grant)
        self._ports.subtract(grant.host_ports)

    def restore(self, pod: JsonObject, node: JsonObject | None = None) -> ResourceGrant:
        constraints = _read_constraints(pod)
        return ResourceGrant(constraints.requests, host_ports=constraints.host_ports)

    def check(self, pod: JsonObject, node: JsonObject | None = None) -> ResourceGrant | Rejection:
        grant = super().check(pod, node)
        if node is None or isinstance(grant, Rejection):
            return grant
        pod_os = (pod["spec"].get("os") or {}).get("name")
        if pod_os and pod_os != (node["metadata"].get("labels") or {}).get("kubernetes.io/os", "linux"):
            message = "Failed to admit pod as the OS field doesn't match node OS"
            return build_admission_rejection("PodOSNotSupported", message)
        for sysctl in (pod["spec"].get("securityContext") or {}).get("sysctls") or ():
            if not _is_sysctl_allowed(name := sysctl["name"].replace("/", "."), node):
                remedy = f"kube32-sim: to allow it, list it in the node's {ALLOWED_UNSAFE_SYSCTLS} annotation"
                message = f'forbidden sysctl: "{name}" not allowlisted ({remedy})'
                return build_admission_rejection("SysctlForbidden", message)
        allocatable = get_nested(node, "status.allocatable") or {}
        limits = {
            name: allocatable[name] for name in IGNORED_RESOURCES if name in grant.amounts and name in allocatable
        }
        for name, capacity in parse_amounts(limits).items():
            requested = grant.amounts[name]
            used = self._used.get(name, 0)
            if requested + used > capacity:
                return build_out_of_resource_rejection(name, requested, used, capacity)
        if not _matches_node(pod, node):
            return _build_rejection("NodeAffinity", "node(s) didn't match Pod's node affinity/selector")
        if any(_ports_conflict(wanted, used) for wanted in grant.host_ports for used in self._ports.elements()):
            return _build_rejection("NodePorts", "node(s) didn't have free ports for the requested pod ports")
        return grant


def _read_constraints(pod: JsonObject) -> KubernetesPod:
    constraints = read_pod(pod).spec
    assert isinstance(constraints, KubernetesPod)
    return constraints


def _is_sysctl_allowed(name: str, node: JsonObject) -> bool:
    patterns = get_annotations(node).get(ALLOWED_UNSAFE_SYSCTLS, "").replace("/", ".").split(",")
    return name in SAFE_SYSCTLS or any(fnmatchcase(name, pattern.strip()) for pattern in patterns)


def _matches_node(pod: JsonObject, node: JsonObject) -> bool:
    spec = pod["spec"]
    labels = node["metadata"].get("labels") or {}
    if not (spec.get("nodeSelector") or {}).items() <= labels.items():
        return False
    terms = _read_constraints(pod).required_nodes if "affinity" in spec else None
    return terms is None or any(term.matches(get_name(node), labels) for term in terms)


def _ports_conflict(first: HostPort, second: HostPort) -> bool:
    same_address = first.address == second.address or ANY_ADDRESS in (first.address, second.address)
    return same_address and (first.port, first.protocol) == (second.port, second.protocol)


def _build_rejection(predicate: str, reason: str) -> Rejection:
    return build_admission_rejection(predicate, f"Predicate {predicate} failed: {reason}")
