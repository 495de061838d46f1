"""List the kinds that a preview reads in addition to nodes and pods."""

from kube32_sim.apimachinery.group_resources import (
    DAEMONSETS,
    DEPLOYMENTS,
    INGRESSES,
    JOBS,
    LEASES,
    LIMIT_RANGES,
    PRIORITY_CLASSES,
    QUOTAS,
    RUNTIME_CLASSES,
)
from kube32_sim.apis.admissionregistration import ADMISSION_GROUP
from kube32_sim.apis.unknown_kinds import is_custom_group
from kube32_sim.client import (
    API_SERVICES,
    AUTOSCALERS,
    CONTAINER_BEHAVIORS,
    CONTROLLER_REVISIONS,
    CRON_JOBS,
    DEVICES,
    RESOURCE_CLAIM_TEMPLATES,
    SERVICE_ACCOUNTS,
    Resource,
)
from kube32_sim.scheduler.kubernetes.model import RELATED_KINDS

SCHEDULING_KINDS = {
    **{kind: group_resource for group_resource, kind in RELATED_KINDS.items()},
    "DaemonSet": DAEMONSETS,
    "Deployment": DEPLOYMENTS,
    "Job": JOBS,
    "LimitRange": LIMIT_RANGES,
    "PriorityClass": PRIORITY_CLASSES,
    "ResourceQuota": QUOTAS,
    "RuntimeClass": RUNTIME_CLASSES,
}
"""The workloads, and the kinds that the scheduler or built-in admission reads. All have the version v1."""

DYNAMIC_ADMISSION_KINDS = {
    "MutatingWebhookConfiguration": Resource(ADMISSION_GROUP, "v1", "mutatingwebhookconfigurations"),
    "ValidatingWebhookConfiguration": Resource(ADMISSION_GROUP, "v1", "validatingwebhookconfigurations"),
    "MutatingAdmissionPolicy": Resource(ADMISSION_GROUP, "v1", "mutatingadmissionpolicies"),
    "MutatingAdmissionPolicyBinding": Resource(ADMISSION_GROUP, "v1", "mutatingadmissionpolicybindings"),
    "ValidatingAdmissionPolicy": Resource(ADMISSION_GROUP, "v1", "validatingadmissionpolicies"),
    "ValidatingAdmissionPolicyBinding": Resource(ADMISSION_GROUP, "v1", "validatingadmissionpolicybindings"),
}
BETA_KINDS = ("MutatingAdmissionPolicy", "MutatingAdmissionPolicyBinding")
"""The kinds that Kubernetes 1.34 and 1.35 serve only as v1beta1, with the same fields as v1."""
CLUSTER_WIDE_KINDS = {
    **{kind: Resource(group, "v1", plural) for kind, (group, plural) in SCHEDULING_KINDS.items()},
    **DYNAMIC_ADMISSION_KINDS,
    "APIService": API_SERVICES,
    "ContainerBehavior": CONTAINER_BEHAVIORS,
    "ControllerRevision": CONTROLLER_REVISIONS,
    "CronJob": CRON_JOBS,
    "Device": DEVICES,
    "HorizontalPodAutoscaler": AUTOSCALERS,
    "ResourceClaimTemplate": RESOURCE_CLAIM_TEMPLATES,
    "ServiceAccount": SERVICE_ACCOUNTS,
}
"""The kinds that every preview lists in all namespaces. Other kinds are listed only if the manifests need them."""

VERTICAL_AUTOSCALER_KEY = "VerticalPodAutoscaler.autoscaling.k8s.io"
_GATEWAY = "gateway.networking.k8s.io"
ROUTE_KINDS = {
    f"{protocol}Route.{_GATEWAY}": (_GATEWAY, f"{protocol.lower()}routes")
    for protocol in ("HTTP", "GRPC", "TLS", "TCP", "UDP")
}
HINT_KINDS = {
    "Ingress": INGRESSES,
    "Lease": LEASES,
    VERTICAL_AUTOSCALER_KEY: ("autoscaling.k8s.io", "verticalpodautoscalers"),
    **ROUTE_KINDS,
}
"""The kinds that only add warnings. A read-only role often lacks them, which is reported only where it matters."""
WORKLOAD_KINDS = ("Deployment", "ReplicaSet", "StatefulSet", "DaemonSet", "Job", "ReplicationController")
CLUSTER_SCOPED_KINDS = frozenset(
    (
        *("CSIDriver", "CSINode", "DeviceClass", "Namespace", "Node", "PersistentVolume", "PriorityClass"),
        *("ResourceSlice", "RuntimeClass", "StorageClass", "VolumeAttachment"),
    )
)


def get_kind_key(api_version: str, kind: str) -> str:
    """Return a kind's key in `ClusterState.objects`. A custom kind includes its group, because it may be any name."""
    group = api_version.rpartition("/")[0]
    return f"{kind}.{group}" if is_custom_group(group) else kind
