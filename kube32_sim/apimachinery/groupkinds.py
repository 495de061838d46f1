"""Build upstream's error messages for a body whose apiVersion or kind does not match the request path."""

from kube32_sim.apimachinery import schema
from kube32_sim.apimachinery.errors import ApiError, bad_request

# The source location that upstream quotes in "no kind is registered" errors.
_SCHEME = "pkg/api/legacyscheme/scheme.go:30"

# Kinds that are still registered upstream but absent from the OpenAPI document, by group/version.
_REMOVED_KINDS = {
    "admissionregistration.k8s.io/v1beta1": "MutatingWebhookConfiguration ValidatingWebhookConfiguration",
    "apiextensions.k8s.io/v1beta1": "CustomResourceDefinition",
    "apiregistration.k8s.io/v1beta1": "APIService",
    "apps/v1beta1": "ControllerRevision Deployment Scale StatefulSet",
    "apps/v1beta2": "ControllerRevision DaemonSet Deployment ReplicaSet Scale StatefulSet",
    "autoscaling/v2beta1": "HorizontalPodAutoscaler",
    "autoscaling/v2beta2": "HorizontalPodAutoscaler",
    "batch/v1beta1": "CronJob",
    "certificates.k8s.io/v1beta1": "CertificateSigningRequest",
    "coordination.k8s.io/v1beta1": "Lease",
    "discovery.k8s.io/v1beta1": "EndpointSlice",
    "events.k8s.io/v1beta1": "Event",
    "extensions/v1beta1": "DaemonSet Deployment Ingress NetworkPolicy ReplicaSet Scale",
    "networking.k8s.io/v1beta1": "Ingress IngressClass",
    "policy/v1beta1": "Eviction PodDisruptionBudget",
    "rbac.authorization.k8s.io/v1alpha1": "ClusterRole ClusterRoleBinding Role RoleBinding",
    "rbac.authorization.k8s.io/v1beta1": "ClusterRole ClusterRoleBinding Role RoleBinding",
    "scheduling.k8s.io/v1beta1": "PriorityClass",
    "storage.k8s.io/v1beta1": "CSIDriver CSINode StorageClass VolumeAttachment",
}

# The Go package of the internal type, for kinds that exist in several groups.
_INTERNAL_PACKAGES = {
    "DaemonSet": "apps",
    "Deployment": "apps",
    "Event": "core",
    "Eviction": "policy",
    "Ingress": "networking",
    "NetworkPolicy": "networking",
    "ReplicaSet": "apps",
    "Scale": "autoscaling",
}


def split_api_version(api_version: str) -> tuple[str, str]:
    """Split an apiVersion into group and version. The core group is ""."""
    group, _, version = api_version.rpartition("/")
    return group, version


def is_registered(group: str, version: str, kind: str) -> bool:
    in_schema = schema.is_registered(group, version, kind)
    return in_schema or kind in _REMOVED_KINDS.get(f"{group}/{version}", "").split()


def get_internal_type_name(group: str, kind: str) -> str:
    """Return the name of a kind's internal Go type, such as `core.ConfigMap`."""
    package = _INTERNAL_PACKAGES.get(kind) or group.partition(".")[0] or "core"
    return f"{package}.{kind}"


def describe_kind_mismatch(api_version: str, kind: str, group: str, expected_kind: str) -> str | None:
    """Explain why `kind` cannot be converted to `expected_kind`. Return None if upstream can convert it."""
    body_group, version = split_api_version(api_version)
    if not is_registered(body_group, version, kind):
        return format_not_registered_message(api_version, kind)
    internal = get_internal_type_name(group, expected_kind)
    if get_internal_type_name(body_group, kind) == internal:
        return None
    return f"converting ({version}.{kind}) to ({internal}): unknown conversion"


def format_not_registered_message(api_version: str, kind: str) -> str:
    return f'no kind "{kind}" is registered for version "{api_version}" in scheme "{_SCHEME}"'


def build_version_mismatch_error(api_version: str, expected: str) -> ApiError:
    """Return a 400 for a body whose apiVersion differs from the request path."""
    return bad_request(
        f"the API version in the data ({api_version}) does not match the expected API version ({expected})"
    )
