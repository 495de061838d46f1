"""Define the built-in resource types: all GA types of Kubernetes 1.36, plus those of kube32 and the simulator.

Groups are listed in kube-apiserver's discovery order. To add a type, add a `_Kind` entry. Write behavior is defined in
`strategies`, and table output in `apis.printers`.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from functools import cache

from kube32_sim.apimachinery import schema
from kube32_sim.apimachinery.resources import ALL_VERBS, ResourceTable, ResourceType, Subresource
from kube32_sim.apis import kube32, sim
from kube32_sim.apis.kube32.schemas import definitions as kube32_definitions
from kube32_sim.apis.kube32_strategies import KUBE32_STRATEGIES
from kube32_sim.apis.printers import get_columns
from kube32_sim.apis.strategies import get_strategy

schema.register(kube32_definitions)

READ_WRITE = ("get", "patch", "update")
CREATE = ("create",)
CONNECT = ("create", "get")
PROXY = ("create", "delete", "get", "patch", "update")


@dataclass(frozen=True, slots=True)
class _Subresource:
    """Compact definition of a subresource. An empty `kind` means the kind of the parent resource."""

    name: str
    verbs: tuple[str, ...] = READ_WRITE
    kind: str = ""
    group: str = ""
    version: str = ""


@dataclass(frozen=True, slots=True)
class _Kind:
    """Compact definition of a resource type. `short_names` and `fields` are space-separated."""

    kind: str
    short_names: str = ""
    category: str = ""
    namespaced: bool = True
    subresources: tuple[_Subresource, ...] = ()
    fields: str = ""
    indexed: tuple[str, ...] = ()
    generation: bool = False
    verbs: tuple[str, ...] = ALL_VERBS
    stored: bool = True
    storage_group: str | None = None


@dataclass(frozen=True, slots=True)
class _GroupVersion:
    group: str
    version: str
    kinds: tuple[_Kind, ...]


_STATUS = (_Subresource("status"),)
_SCALE = (_Subresource("scale", READ_WRITE, "Scale", "autoscaling", "v1"), *_STATUS)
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
    _Subresource("attach", CONNECT, "PodAttachOptions"),
    _Subresource("binding", CREATE, "Binding"),
    _Subresource("ephemeralcontainers"),
    _Subresource("eviction", CREATE, "Eviction", "policy", "v1"),
    _Subresource("exec", CONNECT, "PodExecOptions"),
    _Subresource("log", ("get",)),
    _Subresource("portforward", CONNECT, "PodPortForwardOptions"),
    _Subresource("proxy", PROXY, "PodProxyOptions"),
    _Subresource("resize"),
    _Subresource("status"),
)

_CORE = (
    _Kind("Binding", verbs=CREATE, stored=False),
    _Kind("ComponentStatus", "cs", namespaced=False, verbs=("get", "list")),
    _Kind("ConfigMap", "cm"),
    _Kind("Endpoints", "ep"),
    _Kind("Event", "ev", fields=_EVENT_FIELDS, indexed=("involvedObject.name",)),
    _Kind("LimitRange", "limits"),
    _Kind(
        "Namespace",
        "ns",
        namespaced=False,
        subresources=(_Subresource("finalize", ("update",)), *_STATUS),
        fields="status.phase",
        verbs=_NO_DELETE_COLLECTION_VERBS,
    ),
    _Kind(
        "Node",
        "no",
        namespaced=False,
        subresources=(_Subresource("proxy", PROXY, "NodeProxyOptions"), *_STATUS),
        fields="spec.unschedulable",
    ),
    _Kind("PersistentVolume", "pv", namespaced=False, subresources=_STATUS),
    _Kind("PersistentVolumeClaim", "pvc", subresources=_STATUS),
    _Kind(
        "Pod",
        "po",
        "all",
        subresources=_POD_SUBRESOURCES,
        fields=_POD_FIELDS,
        indexed=("spec.nodeName",),
        generation=True,
    ),
    _Kind("PodTemplate", generation=True),
    _Kind("ReplicationController", "rc", "all", subresources=_SCALE, fields="status.replicas", generation=True),
    _Kind("ResourceQuota", "quota", subresources=_STATUS),
    _Kind("Secret", fields="type"),
    _Kind(
        "Service",
        "svc",
        "all",
        subresources=(_Subresource("proxy", PROXY, "ServiceProxyOptions"), *_STATUS),
        fields="spec.clusterIP spec.type",
    ),
    _Kind(
        "ServiceAccount",
        "sa",
        subresources=(_Subresource("token", CREATE, "TokenRequest", "authentication.k8s.io", "v1"),),
    ),
)

_APPS = (
    _Kind("ControllerRevision"),
    _Kind("DaemonSet", "ds", "all", subresources=_STATUS, generation=True),
    _Kind("Deployment", "deploy", "all", subresources=_SCALE, generation=True),
    _Kind("ReplicaSet", "rs", "all", subresources=_SCALE, generation=True),
    _Kind("StatefulSet", "sts", "all", subresources=_SCALE, generation=True),
)

_AUTHORIZATION = (
    _Kind("LocalSubjectAccessReview", verbs=CREATE, stored=False),
    _Kind("SelfSubjectAccessReview", namespaced=False, verbs=CREATE, stored=False),
    _Kind("SelfSubjectRulesReview", namespaced=False, verbs=CREATE, stored=False),
    _Kind("SubjectAccessReview", namespaced=False, verbs=CREATE, stored=False),
)

_NETWORKING = (
    _Kind("Ingress", "ing", subresources=_STATUS, generation=True),
    _Kind("IngressClass", namespaced=False, generation=True),
    _Kind("IPAddress", "ip", namespaced=False),
    _Kind("NetworkPolicy", "netpol", generation=True),
    _Kind("ServiceCIDR", namespaced=False, subresources=_STATUS),
)

_EXTENSION = "api-extensions"
_ADMISSION = (
    _Kind("MutatingAdmissionPolicy", "", _EXTENSION, namespaced=False, generation=True),
    _Kind("MutatingAdmissionPolicyBinding", "", _EXTENSION, namespaced=False, generation=True),
    _Kind("MutatingWebhookConfiguration", "", _EXTENSION, namespaced=False, generation=True),
    _Kind("ValidatingAdmissionPolicy", "", _EXTENSION, namespaced=False, subresources=_STATUS, generation=True),
    _Kind("ValidatingAdmissionPolicyBinding", "", _EXTENSION, namespaced=False, generation=True),
    _Kind("ValidatingWebhookConfiguration", "", _EXTENSION, namespaced=False, generation=True),
)

_STORAGE = (
    _Kind("CSIDriver", namespaced=False, generation=True),
    _Kind("CSINode", namespaced=False),
    _Kind("CSIStorageCapacity"),
    _Kind("StorageClass", "sc", namespaced=False),
    _Kind("VolumeAttachment", namespaced=False, subresources=_STATUS),
    _Kind("VolumeAttributesClass", "vac", namespaced=False),
)

_RESOURCE = (
    _Kind("DeviceClass", namespaced=False, generation=True),
    _Kind("ResourceClaim", subresources=_STATUS),
    _Kind("ResourceClaimTemplate"),
    _Kind("ResourceSlice", namespaced=False, fields="spec.nodeName spec.driver", generation=True),
)

_RBAC = (
    _Kind("ClusterRole", namespaced=False),
    _Kind("ClusterRoleBinding", namespaced=False),
    _Kind("Role"),
    _Kind("RoleBinding"),
)

_HPA = _Kind("HorizontalPodAutoscaler", "hpa", "all", subresources=_STATUS)
_EVENTS_V1_EVENT = _Kind("Event", "ev", fields=_EVENTS_V1_FIELDS, storage_group="")
_CSR_SUBRESOURCES = (_Subresource("approval"), _Subresource("status"))
_FLOW_CONTROL = (
    _Kind("FlowSchema", namespaced=False, subresources=_STATUS, generation=True),
    _Kind("PriorityLevelConfiguration", namespaced=False, subresources=_STATUS, generation=True),
)
_KUBE32 = (
    _Kind("Checkpoint", "ckpt", subresources=(_Subresource("data", ("get", "update")), *_STATUS), generation=True),
    _Kind("Device", "dev", subresources=(_Subresource("activate", CREATE), *_STATUS), generation=True),
    _Kind("FirmwareRollout", "fwr", namespaced=False, subresources=_STATUS, generation=True),
)
_KUBE32_ENDPOINTS = {"images": ("get",), "firmware": ("deletecollection", "get", "list", "update")}
_SIM = (
    _Kind("Blob", namespaced=False, verbs=("get", "list", "watch")),
    _Kind(
        "Clock",
        namespaced=False,
        subresources=(_Subresource("advance", CREATE, "ClockAdvance"),),
        verbs=("get", "list"),
        stored=False,
    ),
    _Kind("Recording", namespaced=False, verbs=CREATE, stored=False),
    _Kind("Explanation", namespaced=False, verbs=CREATE, stored=False),
    _Kind("Fork", namespaced=False, verbs=("create", "delete", "get", "list"), stored=False),
    _Kind("FaultScenario", namespaced=False, verbs=_NO_WATCH_VERBS, stored=False),
    _Kind("Snapshot", namespaced=False, verbs=CREATE, stored=False),
    _Kind("SchedulingPreview", namespaced=False, verbs=CREATE, stored=False),
)
_AUTHENTICATION = (
    _Kind("SelfSubjectReview", namespaced=False, verbs=CREATE, stored=False),
    _Kind("TokenReview", namespaced=False, verbs=CREATE, stored=False),
)
_BATCH = (
    _Kind("CronJob", "cj", "all", subresources=_STATUS, generation=True),
    _Kind("Job", "", "all", subresources=_STATUS, fields="status.successful", generation=True),
)
_CSR = _Kind(
    "CertificateSigningRequest", "csr", namespaced=False, subresources=_CSR_SUBRESOURCES, fields="spec.signerName"
)
_API_SERVICE = _Kind("APIService", "", _EXTENSION, namespaced=False, subresources=_STATUS)
_CRD = _Kind(
    "CustomResourceDefinition", "crd crds", _EXTENSION, namespaced=False, subresources=_STATUS, generation=True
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
    _GroupVersion("policy", "v1", (_Kind("PodDisruptionBudget", "pdb", subresources=_STATUS, generation=True),)),
    _GroupVersion("rbac.authorization.k8s.io", "v1", _RBAC),
    _GroupVersion("storage.k8s.io", "v1", _STORAGE),
    _GroupVersion("admissionregistration.k8s.io", "v1", _ADMISSION),
    _GroupVersion("apiextensions.k8s.io", "v1", (_CRD,)),
    _GroupVersion("scheduling.k8s.io", "v1", (_Kind("PriorityClass", "pc", namespaced=False, generation=True),)),
    _GroupVersion("coordination.k8s.io", "v1", (_Kind("Lease"),)),
    _GroupVersion("node.k8s.io", "v1", (_Kind("RuntimeClass", namespaced=False),)),
    _GroupVersion("discovery.k8s.io", "v1", (_Kind("EndpointSlice", generation=True),)),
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


def _build_resource_type(version: _GroupVersion, kind: _Kind) -> ResourceType:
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
        subresources=tuple(
            Subresource(s.name, s.verbs, s.kind or kind.kind, s.group, s.version) for s in kind.subresources
        ),
        group_resource=(group, plural) if kind.stored else ("", ""),
        fields=tuple(kind.fields.split()),
        indexed=kind.indexed,
        generation=kind.generation,
        strategy=get_strategy(version.group, kind.kind),
        columns=get_columns(version.group, kind.kind),
    )


@cache
def _get_builtin_resource_types() -> tuple[ResourceType, ...]:
    types = [_build_resource_type(version, kind) for version in _GROUP_VERSIONS for kind in version.kinds]
    for plural, verbs in _KUBE32_ENDPOINTS.items():
        kind = _Kind(plural.title(), namespaced=False, verbs=verbs, stored=False)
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


def enable_leniency(table: ResourceTable) -> None:
    """Replace the resource types in `_LENIENT_KINDS` with variants that use kube32's relaxed write rules."""
    for resource_type in _get_lenient_resource_types():
        table.replace(resource_type)


@cache
def _get_lenient_resource_types() -> tuple[ResourceType, ...]:
    return tuple(
        replace(
            entry,
            lenient=True,
            upload_subresource="log" if entry.kind == "Pod" else None,
            strategy=KUBE32_STRATEGIES.get(entry.group_resource, entry.strategy),
        )
        for entry in _get_builtin_resource_types()
        if entry.kind in _LENIENT_KINDS.get(entry.group, ())
    )
