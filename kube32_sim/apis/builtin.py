"""Define the built-in resource types: all GA types of Kubernetes, plus those of kube32 and the simulator.

Groups are listed in kube-apiserver's discovery order. docs/contributing/recipes.md explains how to add a type.
"""

from dataclasses import dataclass, replace
from functools import cache

from kube32_sim.apimachinery import schema
from kube32_sim.apimachinery.resources import ALL_VERBS, ResourceTable, ResourceType, Subresource
from kube32_sim.apimachinery.strategy import Strategy
from kube32_sim.apimachinery.tables import Columns
from kube32_sim.apis import kube32, sim, webhook_reviews
from kube32_sim.apis.kube32.schemas import build_definitions as kube32_definitions
from kube32_sim.apis.kube32_strategies import KUBE32_STRATEGIES, STRICT_STRATEGIES
from kube32_sim.apis.printers import get_columns
from kube32_sim.apis.sim import container_behaviors
from kube32_sim.apis.strategies import get_strategy

schema.register(kube32_definitions)
schema.register(webhook_reviews.build_definitions)

CREATE = ("create",)
CONNECT = ("create", "get")
PROXY = ("create", "delete", "get", "patch", "update")


@dataclass(frozen=True, slots=True)
class _KindDefinition:
    """Compact definition of a resource type. `short_names` and `fields` are space-separated.

    A type that has its own module passes its `strategy` and `columns`. Those of the other types are looked up in
    `strategies` and `apis.printers`.
    """

    kind: str
    short_names: str = ""
    category: str = ""
    namespaced: bool = True
    subresources: tuple[Subresource, ...] = ()
    fields: str = ""
    indexed_fields: tuple[str, ...] = ()
    tracks_generation: bool = False
    verbs: tuple[str, ...] = ALL_VERBS
    is_stored: bool = True
    storage_group: str | None = None
    strategy: Strategy | None = None
    columns: Columns | None = None


@dataclass(frozen=True, slots=True)
class _GroupVersion:
    group: str
    version: str
    kinds: tuple[_KindDefinition, ...]


_STATUS = (Subresource("status"),)
_SCALE = (Subresource("scale", kind="Scale", group="autoscaling", version="v1"), *_STATUS)
_NO_DELETE_COLLECTION_VERBS = ("create", "delete", "get", "list", "patch", "update", "watch")
_NO_WATCH_VERBS = ("create", "delete", "get", "list", "patch", "update")
_OBJECT_REFERENCE_FIELDS = ("kind", "namespace", "name", "uid", "apiVersion", "resourceVersion", "fieldPath")
_EVENT_FIELDS = " ".join(
    [*(f"involvedObject.{part}" for part in _OBJECT_REFERENCE_FIELDS), "reason reportingComponent source type"]
)
_EVENTS_V1_FIELDS = " ".join(
    [*(f"regarding.{part}" for part in _OBJECT_REFERENCE_FIELDS), "reason reportingController type"]
)
_POD_FIELDS = (
    "spec.nodeName spec.restartPolicy spec.schedulerName spec.serviceAccountName spec.hostNetwork "
    "status.phase status.podIP status.podIPs status.nominatedNodeName"
)
_POD_SUBRESOURCES = (
    Subresource("attach", CONNECT, "PodAttachOptions"),
    Subresource("binding", CREATE, "Binding"),
    Subresource("ephemeralcontainers"),
    Subresource("eviction", CREATE, "Eviction", "policy", "v1"),
    Subresource("exec", CONNECT, "PodExecOptions"),
    Subresource("log", ("get",)),
    Subresource("portforward", CONNECT, "PodPortForwardOptions"),
    Subresource("proxy", PROXY, "PodProxyOptions"),
    Subresource("resize"),
    Subresource("status"),
)

_CORE = (
    _KindDefinition("Binding", verbs=CREATE, is_stored=False),
    _KindDefinition("ComponentStatus", "cs", namespaced=False, verbs=("get", "list")),
    _KindDefinition("ConfigMap", "cm"),
    _KindDefinition("Endpoints", "ep"),
    _KindDefinition("Event", "ev", fields=_EVENT_FIELDS, indexed_fields=("involvedObject.name",)),
    _KindDefinition("LimitRange", "limits"),
    _KindDefinition(
        "Namespace",
        "ns",
        namespaced=False,
        subresources=(Subresource("finalize", ("update",)), *_STATUS),
        fields="status.phase",
        verbs=_NO_DELETE_COLLECTION_VERBS,
    ),
    _KindDefinition(
        "Node",
        "no",
        namespaced=False,
        subresources=(Subresource("proxy", PROXY, "NodeProxyOptions"), *_STATUS),
        fields="spec.unschedulable",
    ),
    _KindDefinition("PersistentVolume", "pv", namespaced=False, subresources=_STATUS),
    _KindDefinition("PersistentVolumeClaim", "pvc", subresources=_STATUS),
    _KindDefinition(
        "Pod",
        "po",
        "all",
        subresources=_POD_SUBRESOURCES,
        fields=_POD_FIELDS,
        indexed_fields=("spec.nodeName",),
        tracks_generation=True,
    ),
    _KindDefinition("PodTemplate", tracks_generation=True),
    _KindDefinition(
        "ReplicationController", "rc", "all", subresources=_SCALE, fields="status.replicas", tracks_generation=True
    ),
    _KindDefinition("ResourceQuota", "quota", subresources=_STATUS),
    _KindDefinition("Secret", fields="type"),
    _KindDefinition(
        "Service",
        "svc",
        "all",
        subresources=(Subresource("proxy", PROXY, "ServiceProxyOptions"), *_STATUS),
        fields="spec.clusterIP spec.type",
    ),
    _KindDefinition(
        "ServiceAccount",
        "sa",
        subresources=(Subresource("token", CREATE, "TokenRequest", "authentication.k8s.io", "v1"),),
    ),
)

_APPS = (
    _KindDefinition("ControllerRevision"),
    _KindDefinition("DaemonSet", "ds", "all", subresources=_STATUS, tracks_generation=True),
    _KindDefinition("Deployment", "deploy", "all", subresources=_SCALE, tracks_generation=True),
    _KindDefinition("ReplicaSet", "rs", "all", subresources=_SCALE, tracks_generation=True),
    _KindDefinition("StatefulSet", "sts", "all", subresources=_SCALE, tracks_generation=True),
)

_AUTHORIZATION = (
    _KindDefinition("LocalSubjectAccessReview", verbs=CREATE, is_stored=False),
    _KindDefinition("SelfSubjectAccessReview", namespaced=False, verbs=CREATE, is_stored=False),
    _KindDefinition("SelfSubjectRulesReview", namespaced=False, verbs=CREATE, is_stored=False),
    _KindDefinition("SubjectAccessReview", namespaced=False, verbs=CREATE, is_stored=False),
)

_NETWORKING = (
    _KindDefinition("Ingress", "ing", subresources=_STATUS, tracks_generation=True),
    _KindDefinition("IngressClass", namespaced=False, tracks_generation=True),
    _KindDefinition("IPAddress", "ip", namespaced=False),
    _KindDefinition("NetworkPolicy", "netpol", tracks_generation=True),
    _KindDefinition("ServiceCIDR", namespaced=False, subresources=_STATUS),
)

_EXTENSION = "api-extensions"
_ADMISSION = (
    _KindDefinition("MutatingAdmissionPolicy", "", _EXTENSION, namespaced=False, tracks_generation=True),
    _KindDefinition("MutatingAdmissionPolicyBinding", "", _EXTENSION, namespaced=False, tracks_generation=True),
    _KindDefinition("MutatingWebhookConfiguration", "", _EXTENSION, namespaced=False, tracks_generation=True),
    _KindDefinition(
        "ValidatingAdmissionPolicy", "", _EXTENSION, namespaced=False, subresources=_STATUS, tracks_generation=True
    ),
    _KindDefinition("ValidatingAdmissionPolicyBinding", "", _EXTENSION, namespaced=False, tracks_generation=True),
    _KindDefinition("ValidatingWebhookConfiguration", "", _EXTENSION, namespaced=False, tracks_generation=True),
)

_STORAGE = (
    _KindDefinition("CSIDriver", namespaced=False, tracks_generation=True),
    _KindDefinition("CSINode", namespaced=False),
    _KindDefinition("CSIStorageCapacity"),
    _KindDefinition("StorageClass", "sc", namespaced=False),
    _KindDefinition("VolumeAttachment", namespaced=False, subresources=_STATUS),
    _KindDefinition("VolumeAttributesClass", "vac", namespaced=False),
)

_RESOURCE = (
    _KindDefinition("DeviceClass", namespaced=False, tracks_generation=True),
    _KindDefinition("ResourceClaim", subresources=_STATUS),
    _KindDefinition("ResourceClaimTemplate"),
    _KindDefinition("ResourceSlice", namespaced=False, fields="spec.nodeName spec.driver", tracks_generation=True),
)

_RBAC = (
    _KindDefinition("ClusterRole", namespaced=False),
    _KindDefinition("ClusterRoleBinding", namespaced=False),
    _KindDefinition("Role"),
    _KindDefinition("RoleBinding"),
)

_HPA = _KindDefinition("HorizontalPodAutoscaler", "hpa", "all", subresources=_STATUS)
_EVENTS_V1_EVENT = _KindDefinition("Event", "ev", fields=_EVENTS_V1_FIELDS, storage_group="")
_CSR_SUBRESOURCES = (Subresource("approval"), Subresource("status"))
_FLOW_CONTROL = (
    _KindDefinition("FlowSchema", namespaced=False, subresources=_STATUS, tracks_generation=True),
    _KindDefinition("PriorityLevelConfiguration", namespaced=False, subresources=_STATUS, tracks_generation=True),
)
_KUBE32 = (
    _KindDefinition(
        "Checkpoint",
        "ckpt",
        subresources=(Subresource("data", ("get", "update")), *_STATUS),
        tracks_generation=True,
    ),
    _KindDefinition("Device", "dev", subresources=(Subresource("activate", CREATE), *_STATUS), tracks_generation=True),
    _KindDefinition("FirmwareRollout", "fwr", namespaced=False, subresources=_STATUS, tracks_generation=True),
)
_KUBE32_ENDPOINTS = {"images": ("get",), "firmware": ("deletecollection", "get", "list", "update")}
_SIM = (
    _KindDefinition("Blob", namespaced=False, verbs=("get", "list", "watch")),
    _KindDefinition(
        "Clock",
        namespaced=False,
        subresources=(Subresource("advance", CREATE, "ClockAdvance"),),
        verbs=("get", "list"),
        is_stored=False,
    ),
    _KindDefinition(
        "ContainerBehavior",
        namespaced=False,
        tracks_generation=True,
        strategy=container_behaviors.ContainerBehaviorStrategy(),
        columns=container_behaviors.COLUMNS,
    ),
    _KindDefinition("Explanation", namespaced=False, verbs=CREATE, is_stored=False),
    _KindDefinition("FaultScenario", namespaced=False, verbs=_NO_WATCH_VERBS, is_stored=False),
    _KindDefinition("NodeForecast", namespaced=False, verbs=("get", "list"), is_stored=False),
    _KindDefinition("Snapshot", namespaced=False, verbs=CREATE, is_stored=False),
    _KindDefinition("SchedulingPreview", namespaced=False, verbs=CREATE, is_stored=False),
)
_AUTHENTICATION = (
    _KindDefinition("SelfSubjectReview", namespaced=False, verbs=CREATE, is_stored=False),
    _KindDefinition("TokenReview", namespaced=False, verbs=CREATE, is_stored=False),
)
_BATCH = (
    _KindDefinition("CronJob", "cj", "all", subresources=_STATUS, tracks_generation=True),
    _KindDefinition("Job", "", "all", subresources=_STATUS, fields="status.successful", tracks_generation=True),
)
_CSR = _KindDefinition(
    "CertificateSigningRequest", "csr", namespaced=False, subresources=_CSR_SUBRESOURCES, fields="spec.signerName"
)
_API_SERVICE = _KindDefinition("APIService", "", _EXTENSION, namespaced=False, subresources=_STATUS)
_CRD = _KindDefinition(
    "CustomResourceDefinition", "crd crds", _EXTENSION, namespaced=False, subresources=_STATUS, tracks_generation=True
)

_GROUP_VERSIONS = (
    _GroupVersion("", "v1", _CORE),
    _GroupVersion("apiregistration.k8s.io", "v1", (_API_SERVICE,)),
    _GroupVersion("apps", "v1", _APPS),
    _GroupVersion("events.k8s.io", "v1", (_EVENTS_V1_EVENT,)),
    _GroupVersion("authentication.k8s.io", "v1", _AUTHENTICATION),
    _GroupVersion("authorization.k8s.io", "v1", _AUTHORIZATION),
    _GroupVersion("autoscaling", "v2", (_HPA,)),
    _GroupVersion("autoscaling", "v1", (_HPA,)),
    _GroupVersion("batch", "v1", _BATCH),
    _GroupVersion("certificates.k8s.io", "v1", (_CSR,)),
    _GroupVersion("networking.k8s.io", "v1", _NETWORKING),
    _GroupVersion(
        "policy", "v1", (_KindDefinition("PodDisruptionBudget", "pdb", subresources=_STATUS, tracks_generation=True),)
    ),
    _GroupVersion("rbac.authorization.k8s.io", "v1", _RBAC),
    _GroupVersion("storage.k8s.io", "v1", _STORAGE),
    _GroupVersion("admissionregistration.k8s.io", "v1", _ADMISSION),
    _GroupVersion("apiextensions.k8s.io", "v1", (_CRD,)),
    _GroupVersion(
        "scheduling.k8s.io", "v1", (_KindDefinition("PriorityClass", "pc", namespaced=False, tracks_generation=True),)
    ),
    _GroupVersion("coordination.k8s.io", "v1", (_KindDefinition("Lease"),)),
    _GroupVersion("node.k8s.io", "v1", (_KindDefinition("RuntimeClass", namespaced=False),)),
    _GroupVersion("discovery.k8s.io", "v1", (_KindDefinition("EndpointSlice", tracks_generation=True),)),
    _GroupVersion("flowcontrol.apiserver.k8s.io", "v1", _FLOW_CONTROL),
    _GroupVersion("resource.k8s.io", "v1", _RESOURCE),
    _GroupVersion(kube32.GROUP, kube32.VERSION, _KUBE32),
    _GroupVersion(sim.GROUP, sim.VERSION, _SIM),
)

GROUP_ORDER = tuple(dict.fromkeys(version.group for version in _GROUP_VERSIONS))
"""Built-in API groups in priority order. Other groups follow them alphabetically."""

# Groups whose schemas are not named `io.k8s.api.<group>.<version>.<kind>`.
_SCHEMA_PREFIXES = {
    "": "io.k8s.api.core.v1",
    "apiregistration.k8s.io": "io.k8s.kube-aggregator.pkg.apis.apiregistration.v1",
    "apiextensions.k8s.io": "io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1",
    kube32.GROUP: kube32.PREFIX,
    sim.GROUP: sim.PREFIX,
}
_LENIENT_KINDS = {
    "": ("Event", "Node", "Pod", "PodTemplate", "ReplicationController"),
    "apps": ("DaemonSet", "Deployment", "ReplicaSet", "StatefulSet"),
    "batch": ("CronJob", "Job"),
    "coordination.k8s.io": ("Lease",),
}
_DEPRECATION_WARNINGS = {
    ("", "v1", "componentstatuses"): "v1 ComponentStatus is deprecated in v1.19+",
    ("", "v1", "endpoints"): "v1 Endpoints is deprecated in v1.33+; use discovery.k8s.io/v1 EndpointSlice",
}


def get_deprecation_warning(resource_type: ResourceType) -> str | None:
    """Return the `Warning` header text for a deprecated resource type, or None."""
    if resource_type.custom is not None:
        return resource_type.custom.deprecation
    return _DEPRECATION_WARNINGS.get((resource_type.group, resource_type.version, resource_type.plural))


def pluralize_kind(kind: str) -> str:
    """Return the resource name of a built-in kind, such as `networkpolicies` for `NetworkPolicy`."""
    lower = kind.lower()
    if lower == "endpoints":
        return lower
    if lower.endswith("s"):
        return f"{lower}es"
    return f"{lower[:-1]}ies" if lower.endswith("y") else f"{lower}s"


def _build_resource_type(version: _GroupVersion, kind: _KindDefinition) -> ResourceType:
    plural = pluralize_kind(kind.kind)
    group = version.group if kind.storage_group is None else kind.storage_group
    prefix = _SCHEMA_PREFIXES.get(version.group, f"io.k8s.api.{version.group.partition('.')[0]}.{version.version}")
    return ResourceType(
        group=version.group,
        version=version.version,
        kind=kind.kind,
        plural=plural,
        singular=kind.kind.lower(),
        namespaced=kind.namespaced,
        schema=f"{prefix}.{kind.kind}",
        short_names=tuple(kind.short_names.split()),
        categories=tuple(kind.category.split()),
        verbs=kind.verbs,
        # A subresource that names no kind serves the kind of its parent.
        subresources=tuple(replace(s, kind=s.kind or kind.kind) for s in kind.subresources),
        group_resource=(group, plural) if kind.is_stored else ("", ""),
        fields=tuple(kind.fields.split()),
        indexed_fields=kind.indexed_fields,
        tracks_generation=kind.tracks_generation,
        strategy=kind.strategy or get_strategy(version.group, kind.kind),
        columns=kind.columns or get_columns(version.group, kind.kind),
    )


@cache
def _get_builtin_resource_types() -> tuple[ResourceType, ...]:
    types = [_build_resource_type(version, kind) for version in _GROUP_VERSIONS for kind in version.kinds]
    for plural, verbs in _KUBE32_ENDPOINTS.items():
        kind = _KindDefinition(plural.title(), namespaced=False, verbs=verbs, is_stored=False)
        endpoint = _build_resource_type(_GroupVersion(kube32.GROUP, kube32.VERSION, ()), kind)
        types.append(replace(endpoint, plural=plural, unlisted=True))
    return tuple(types)


def remove_kube32_types(table: ResourceTable) -> None:
    """Stop serving the `kube32.io` group and the Blobs that hold its data."""
    for resource_type in _get_builtin_resource_types():
        if resource_type.group == kube32.GROUP or resource_type.group_resource == (sim.GROUP, "blobs"):
            table.remove(resource_type)


def build_builtin_table() -> ResourceTable:
    """Return a new table of the built-in resource types, to which custom resources can be added."""
    return ResourceTable(_get_builtin_resource_types())


def enable_leniency(table: ResourceTable, *, strict: bool = False) -> None:
    """Replace the resource types in `_LENIENT_KINDS` with variants that use kube32's relaxed write rules.

    With `strict`, the statuses of pods and Nodes are also stored as they were written.
    """
    for resource_type in _get_lenient_resource_types(strict=strict):
        table.replace(resource_type)


def enable_canaries(table: ResourceTable) -> None:
    """Give FirmwareRollouts the write rules of a firmware that can pause them and select their nodes."""
    table.replace(_get_canary_rollout_type())


@cache
def _get_canary_rollout_type() -> ResourceType:
    from kube32_sim.apis.kube32.canaries import CanaryRolloutStrategy

    (rollouts,) = (entry for entry in _get_builtin_resource_types() if entry.kind == "FirmwareRollout")
    return replace(rollouts, strategy=CanaryRolloutStrategy())


@cache
def _get_lenient_resource_types(*, strict: bool) -> tuple[ResourceType, ...]:
    strategies = STRICT_STRATEGIES if strict else KUBE32_STRATEGIES
    return tuple(
        replace(
            entry,
            lenient=True,
            upload_subresource="log" if entry.kind == "Pod" else None,
            strategy=strategies.get(entry.group_resource, entry.strategy),
        )
        for entry in _get_builtin_resource_types()
        if entry.kind in _LENIENT_KINDS.get(entry.group, ())
    )
