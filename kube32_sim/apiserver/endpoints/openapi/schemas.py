"""Build the schema definitions of an OpenAPI document, including defaults and enums.

The definitions (`apimachinery/schema`) are JSON schema: optional fields have type lists with "null", kinds have enums
for apiVersion and kind, references point into `$defs`.  OpenAPI 3.0 has plain types, references in `allOf` where
something stands beside them, `#/components/schemas`, and defaults; OpenAPI 2.0 has `#/definitions`, no `oneOf` and no
defaults.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Any, Literal

from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.schema import all_definitions, json_type
from kube32_sim.apimachinery.serializer.decode.types import GoStruct, GoType, struct_for
from kube32_sim.apimachinery.types import JsonObject

# The defaults that OpenAPI v3 documents state: what Go has where a field is missing, and what a type says itself.
# Version 2 states none. A struct that is no pointer has `{}`, a scalar that is always written has its zero value; items
# of lists and values of maps are no pointers. Types that write themselves (times, quantities) state none.

_ZERO_VALUES: Mapping[str, Any] = {"struct": {}, "string": "", "bool": False, "int": 0, "float": 0}

_TYPE_META_FIELDS = ("apiVersion", "kind")
_EXPLICIT_DEFAULTS: Mapping[str, Mapping[str, Any]] = {
    "ConfigMapEnvSource": {"name": ""},
    "ConfigMapKeySelector": {"name": ""},
    "ConfigMapProjection": {"name": ""},
    "ConfigMapVolumeSource": {"name": ""},
    "LocalObjectReference": {"name": ""},
    "SecretEnvSource": {"name": ""},
    "SecretKeySelector": {"name": ""},
    "SecretProjection": {"name": ""},
    "AzureDiskVolumeSource": {"cachingMode": "ReadWrite", "fsType": "ext4", "kind": "Shared", "readOnly": False},
    "ContainerPort": {"protocol": "TCP"},
    "GRPCAction": {"service": ""},
    "ISCSIPersistentVolumeSource": {"iscsiInterface": "default"},
    "ISCSIVolumeSource": {"iscsiInterface": "default"},
    "RBDPersistentVolumeSource": {"keyring": "/etc/ceph/keyring", "pool": "rbd", "user": "admin"},
    "RBDVolumeSource": {"keyring": "/etc/ceph/keyring", "pool": "rbd", "user": "admin"},
    "ScaleIOPersistentVolumeSource": {"fsType": "xfs", "storageMode": "ThinProvisioned"},
    "ScaleIOVolumeSource": {"fsType": "xfs", "storageMode": "ThinProvisioned"},
    "ServicePort": {"protocol": "TCP"},
}
"""Kind -> field -> the default that the field itself is marked with."""


def field_default(struct: GoStruct, name: str) -> Any:
    """The default of a field of a struct, None where none is stated."""
    marked = _EXPLICIT_DEFAULTS.get(struct.name, {})
    if name in marked:
        return marked[name]
    found = struct.field(name)
    if found is None or not found.always_written or (struct.whole and name in _TYPE_META_FIELDS):
        return None
    return get_element_default(found.type)


def get_element_default(kind: GoType) -> Any:
    """The default of the items of a list or the values of a map."""
    return _ZERO_VALUES.get(kind.kind)


# The values that fields of a fixed set of values may have, as documents and `kubectl explain` state them. The schema
# package comes from a snapshot that leaves them out. They are those of the types that k8s.io/api marks as enumerations;
# fields of another fixed set that it does not mark have none here either.


def _parse_table(text: str) -> Mapping[tuple[str, str], list[str]]:
    """Lines of `Kind.field …: values`; a group may stand first, and what one line cannot hold the next goes on with."""
    found: dict[tuple[str, str], list[str]] = {}
    for line in text.strip().splitlines():
        fields, _, values = line.partition(":")
        for field in fields.split():
            kind, _, name = field.rpartition(".")
            found.setdefault((kind, name), []).extend(value.strip("'") for value in values.split())
    return {field: sorted(values) for field, values in found.items()}


FIELD_ENUMS = _parse_table("""
AppArmorProfile.type: Localhost RuntimeDefault Unconfined
AzureDiskVolumeSource.cachingMode: None ReadOnly ReadWrite
AzureDiskVolumeSource.kind: Dedicated Managed Shared
ServiceSpec.sessionAffinity: ClientIP None
Container.imagePullPolicy EphemeralContainer.imagePullPolicy: Always IfNotPresent Never
ImageVolumeSource.pullPolicy: Always IfNotPresent Never
Container.terminationMessagePolicy EphemeralContainer.terminationMessagePolicy: FallbackToLogsOnError File
ContainerPort.protocol ServicePort.protocol PortStatus.protocol NetworkPolicyPort.protocol: SCTP TCP UDP
IngressPortStatus.protocol: SCTP TCP UDP
core.EndpointPort.protocol discovery.EndpointPort.protocol: SCTP TCP UDP
HTTPGetAction.scheme: HTTP HTTPS
HostPathVolumeSource.type: '' BlockDevice CharDevice Directory DirectoryOrCreate File FileOrCreate Socket
Lifecycle.stopSignal ContainerStatus.stopSignal: SIGABRT SIGALRM SIGBUS SIGCHLD SIGCLD SIGCONT SIGFPE SIGHUP SIGILL
Lifecycle.stopSignal ContainerStatus.stopSignal: SIGINT SIGIO SIGIOT SIGKILL SIGPIPE SIGPOLL SIGPROF SIGPWR SIGQUIT
Lifecycle.stopSignal ContainerStatus.stopSignal: SIGRTMAX SIGRTMAX-1 SIGRTMAX-10 SIGRTMAX-11 SIGRTMAX-12 SIGRTMAX-13
Lifecycle.stopSignal ContainerStatus.stopSignal: SIGRTMAX-14 SIGRTMAX-2 SIGRTMAX-3 SIGRTMAX-4 SIGRTMAX-5 SIGRTMAX-6
Lifecycle.stopSignal ContainerStatus.stopSignal: SIGRTMAX-7 SIGRTMAX-8 SIGRTMAX-9 SIGRTMIN SIGRTMIN+1 SIGRTMIN+10
Lifecycle.stopSignal ContainerStatus.stopSignal: SIGRTMIN+11 SIGRTMIN+12 SIGRTMIN+13 SIGRTMIN+14 SIGRTMIN+15
Lifecycle.stopSignal ContainerStatus.stopSignal: SIGRTMIN+2 SIGRTMIN+3 SIGRTMIN+4 SIGRTMIN+5 SIGRTMIN+6 SIGRTMIN+7
Lifecycle.stopSignal ContainerStatus.stopSignal: SIGRTMIN+8 SIGRTMIN+9 SIGSEGV SIGSTKFLT SIGSTOP SIGSYS SIGTERM
Lifecycle.stopSignal ContainerStatus.stopSignal: SIGTRAP SIGTSTP SIGTTIN SIGTTOU SIGURG SIGUSR1 SIGUSR2 SIGVTALRM
Lifecycle.stopSignal ContainerStatus.stopSignal: SIGWINCH SIGXCPU SIGXFSZ
ModifyVolumeStatus.status: InProgress Infeasible Pending
NamespaceStatus.phase: Active Terminating
NodeSelectorRequirement.operator: DoesNotExist Exists Gt In Lt NotIn
NodeStatus.phase: Pending Running Terminated
PersistentVolumeClaimSpec.volumeMode PersistentVolumeSpec.volumeMode: Block Filesystem
PersistentVolumeClaimStatus.phase: Bound Lost Pending
PersistentVolumeSpec.persistentVolumeReclaimPolicy StorageClass.reclaimPolicy: Delete Recycle Retain
PersistentVolumeStatus.phase: Available Bound Failed Pending Released
PodSecurityContext.fsGroupChangePolicy: Always OnRootMismatch
PodSecurityContext.supplementalGroupsPolicy: Merge Strict
PodSpec.dnsPolicy: ClusterFirst ClusterFirstWithHostNet Default None
PodSpec.preemptionPolicy PriorityClass.preemptionPolicy: Never PreemptLowerPriority
PodSpec.restartPolicy: Always Never OnFailure
PodStatus.phase: Failed Pending Running Succeeded Unknown
PodStatus.qosClass: BestEffort Burstable Guaranteed
ScopedResourceSelectorRequirement.operator: DoesNotExist Exists In NotIn
ScopedResourceSelectorRequirement.scopeName: BestEffort CrossNamespacePodAffinity NotBestEffort NotTerminating
ScopedResourceSelectorRequirement.scopeName: PriorityClass Terminating VolumeAttributesClass
SeccompProfile.type: Localhost RuntimeDefault Unconfined
SecurityContext.procMount: Default Unmasked
ServiceSpec.externalTrafficPolicy ServiceSpec.internalTrafficPolicy: Cluster Local
ServiceSpec.ipFamilyPolicy: PreferDualStack RequireDualStack SingleStack
ServiceSpec.type: ClusterIP ExternalName LoadBalancer NodePort
DeviceTaint.effect DeviceToleration.effect: NoExecute NoSchedule None
DeviceToleration.operator: Equal Exists
Toleration.operator: Equal Exists Gt Lt
Taint.effect Toleration.effect: NoExecute NoSchedule PreferNoSchedule
TopologySpreadConstraint.nodeAffinityPolicy TopologySpreadConstraint.nodeTaintsPolicy: Honor Ignore
TopologySpreadConstraint.whenUnsatisfiable: DoNotSchedule ScheduleAnyway
VolumeMount.mountPropagation: Bidirectional HostToContainer None
DaemonSetUpdateStrategy.type StatefulSetUpdateStrategy.type: OnDelete RollingUpdate
DeploymentStrategy.type: Recreate RollingUpdate
StatefulSetPersistentVolumeClaimRetentionPolicy.whenDeleted: Delete Retain
StatefulSetPersistentVolumeClaimRetentionPolicy.whenScaled: Delete Retain
StatefulSetSpec.podManagementPolicy: OrderedReady Parallel
CronJobSpec.concurrencyPolicy: Allow Forbid Replace
JobSpec.completionMode: Indexed NonIndexed
JobSpec.podReplacementPolicy: Failed TerminatingOrFailed
PodFailurePolicyRule.action: Count FailIndex FailJob Ignore
PodFailurePolicyOnExitCodesRequirement.operator: In NotIn
HTTPIngressPath.pathType: Exact ImplementationSpecific Prefix
EndpointSlice.addressType: FQDN IPv4 IPv6
CSIDriverSpec.fsGroupPolicy: File None ReadWriteOnceWithFSType
StorageClass.volumeBindingMode: Immediate WaitForFirstConsumer
MutatingWebhook.failurePolicy ValidatingWebhook.failurePolicy: Fail Ignore
MutatingAdmissionPolicySpec.failurePolicy ValidatingAdmissionPolicySpec.failurePolicy: Fail Ignore
MutatingWebhook.matchPolicy ValidatingWebhook.matchPolicy MatchResources.matchPolicy: Equivalent Exact
MutatingWebhook.reinvocationPolicy MutatingAdmissionPolicySpec.reinvocationPolicy: IfNeeded Never
MutatingWebhook.sideEffects ValidatingWebhook.sideEffects: None NoneOnDryRun Some Unknown
NamedRuleWithOperations.scope RuleWithOperations.scope: * Cluster Namespaced
ParamRef.parameterNotFoundAction: Allow Deny
PodDisruptionBudgetSpec.unhealthyPodEvictionPolicy: AlwaysAllow IfHealthyBudget
Mutation.patchType: ApplyConfiguration JSONPatch
""")

ITEM_ENUMS = _parse_table("""
NamedRuleWithOperations.operations RuleWithOperations.operations: * CONNECT CREATE DELETE UPDATE
NetworkPolicySpec.policyTypes: Egress Ingress
PersistentVolumeClaimSpec.accessModes: ReadOnlyMany ReadWriteMany ReadWriteOnce ReadWriteOncePod
PersistentVolumeClaimStatus.accessModes: ReadOnlyMany ReadWriteMany ReadWriteOnce ReadWriteOncePod
PersistentVolumeSpec.accessModes: ReadOnlyMany ReadWriteMany ReadWriteOnce ReadWriteOncePod
ResourceQuotaSpec.scopes: BestEffort CrossNamespacePodAffinity NotBestEffort NotTerminating PriorityClass Terminating
ResourceQuotaSpec.scopes: VolumeAttributesClass
ServiceSpec.ipFamilies: '' IPv4 IPv6
CSIDriverSpec.volumeLifecycleModes: Ephemeral Persistent
ValidatingAdmissionPolicyBindingSpec.validationActions: Audit Deny Warn
""")


def field_enum(group: str, kind: str, name: str) -> list[str] | None:
    """The values of a field of type string, None where any will do.  group: `core` of `io.k8s.api.core.v1.Event`."""
    return FIELD_ENUMS.get((kind, name)) or FIELD_ENUMS.get((f"{group}.{kind}", name))


def get_item_enum(kind: str, name: str) -> list[str] | None:
    """The values of the items of a list."""
    return ITEM_ENUMS.get((kind, name))


OpenAPIVersion = Literal[2, 3]

REF_PREFIX: dict[OpenAPIVersion, str] = {2: "#/definitions/", 3: "#/components/schemas/"}
QUANTITY = "io.k8s.apimachinery.pkg.api.resource.Quantity"
INT_OR_STRING = "io.k8s.apimachinery.pkg.util.intstr.IntOrString"

_DEFS_PREFIX_LENGTH = len("#/$defs/")

_QUANTITY: JsonObject = {
    "description": (
        "Quantity is an amount of something, such as memory or processing time: a decimal number with an optional "
        "unit behind it.\n\nUnits are powers of 1000 (n, u, m, k, M, G, T, P, E), powers of 1024 (Ki, Mi, Gi, Ti, Pi, "
        "Ei), or an exponent of ten (e3, E6). Amounts are kept in the shortest form that says the same: 1500m stays, "
        "1000m becomes 1. A plain number is taken like its text."
    )
}
_INT_OR_STRING: JsonObject = {
    "description": (
        "IntOrString is either a whole number of 32 bits or a text: a port by its number or by its name, an amount "
        'as a count or as a percentage. It is written as what it is, 80 or "http".'
    ),
    "format": "int-or-string",
}
_OVERRIDES: dict[tuple[str, OpenAPIVersion], JsonObject] = {
    (QUANTITY, 2): {**_QUANTITY, "type": "string"},
    (QUANTITY, 3): {**_QUANTITY, "oneOf": [{"type": "string"}, {"type": "number"}]},
    (INT_OR_STRING, 2): {**_INT_OR_STRING, "type": "string"},
    (INT_OR_STRING, 3): {**_INT_OR_STRING, "oneOf": [{"type": "integer"}, {"type": "string"}]},
}
"""The definitions that the schema package tells least of: what Go reads and writes in a way of its own."""
_NESTED = ("items", "additionalProperties")


class _Converter:
    """Converts definitions; every definition that one refers to is reported to `used`."""

    def __init__(self, flavour: OpenAPIVersion, used: Callable[[str], None]) -> None:
        self._openapi_version: OpenAPIVersion = flavour
        self._on_reference = used

    def definition(self, key: str, schema: JsonObject) -> JsonObject:
        special = _OVERRIDES.get((key, self._openapi_version), {})
        made = {name: value for name, value in schema.items() if name not in ("properties", "type", "oneOf")}
        kind = json_type(schema)
        if kind is not None and "oneOf" not in special:
            made["type"] = kind
        if "properties" in schema:
            of = struct_for(key)
            made["properties"] = {name: self._field(of, name, part) for name, part in schema["properties"].items()}
        return {**made, **special}

    def _field(self, struct: GoStruct, name: str, schema: JsonObject) -> JsonObject:
        identity = struct.whole and name in _TYPE_META_FIELDS
        found = struct.field(name)
        converted = self._schema(schema, found.type if found else None)
        if identity:
            converted.pop("enum", None)
        else:
            _add_enum(converted, struct, name)
        return self._complete(converted, field_default(struct, name))

    def _schema(self, schema: JsonObject, kind: GoType | None) -> JsonObject:
        """A schema without its default; kind: what Go has for it."""
        made: JsonObject = {}
        for key, value in schema.items():
            if key in _NESTED and isinstance(value, dict):
                inner = kind.elem if kind is not None else None
                stated = get_element_default(inner) if inner is not None else None
                made[key] = self._complete(self._schema(value, inner), stated)
            elif key == "properties":
                made[key] = {name: self._complete(self._schema(part, None), None) for name, part in value.items()}
            elif key == "type":
                made[key] = json_type(schema)
            elif key == "$ref":
                made[key] = self._reference(value[_DEFS_PREFIX_LENGTH:])
            else:
                made[key] = value
        return made

    def _reference(self, target: str) -> str:
        self._on_reference(target)
        return REF_PREFIX[self._openapi_version] + target

    def _complete(self, converted: JsonObject, default: Any) -> JsonObject:
        """With its default, and with the reference in the form that may have something beside it."""
        if self._openapi_version == 2:
            return converted
        if default is not None:
            converted["default"] = default
        if "$ref" in converted and len(converted) > 1:
            return {"allOf": [{"$ref": converted.pop("$ref")}], **converted}
        return converted


def _add_enum(converted: JsonObject, struct: GoStruct, name: str) -> None:
    """State the values of a field that has a fixed set of them, or of the items of a list."""
    values = field_enum(struct.group, struct.name, name)
    if values is not None:
        converted["enum"] = values
    else:
        values = get_item_enum(struct.name, name)
        if values is None:
            return
        converted["items"]["enum"] = values
    told = "\n".join(f' - `"{value}"`' for value in values)
    text = f"Possible enum values:\n{told}"
    converted["description"] = f"{converted['description']}\n\n{text}" if converted.get("description") else text


def collect_definitions(
    roots: Iterable[str], flavour: OpenAPIVersion, custom: Mapping[str, JsonObject]
) -> dict[str, JsonObject]:
    """The roots and everything they refer to, by key, in key order.

    custom: definitions by key, already in the form wanted, that built-in ones do not take the place of.  Roots that
    exist nowhere are left out.
    """
    known = all_definitions()
    found: dict[str, JsonObject] = {}
    pending = [*roots]
    converter = _Converter(flavour, pending.append)
    while pending:
        key = pending.pop()
        if key in found:
            continue
        if key in custom:
            found[key] = custom[key]
            pending.extend(find_references(custom[key]))
        elif key in known:
            found[key] = converter.definition(key, known[key])
    return dict(sorted(found.items()))


def find_references(schema: Any) -> list[str]:
    """Keys of the definitions that a converted schema, or anything with such in it, refers to."""
    if isinstance(schema, list):
        return [key for item in schema for key in find_references(item)]
    if not isinstance(schema, dict):
        return []
    reference = schema.get("$ref")
    own = [reference.rpartition("/")[2]] if isinstance(reference, str) else []
    return own + [key for value in schema.values() for key in find_references(value)]


def has_definition(resource_type: ResourceType) -> bool:
    return resource_type.schema in all_definitions()


def custom_key(group: str, version: str, kind: str) -> str:
    """The definition's name of a type without a built-in schema: its group reversed, `com.example.v1.Widget`."""
    return ".".join([*reversed(group.split(".")), version, kind])


def definition_key(resource_type: ResourceType) -> str:
    return (
        resource_type.schema
        if has_definition(resource_type)
        else custom_key(resource_type.group, resource_type.version, resource_type.kind)
    )


def list_key(resource_type: ResourceType) -> str:
    return f"{definition_key(resource_type)}List"
