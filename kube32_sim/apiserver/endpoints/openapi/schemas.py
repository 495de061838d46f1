"""Build the schema definitions of an OpenAPI document, including defaults and enums.

The source definitions in `apimachinery/schema` are JSON Schema, with nullable type lists and `$defs` references.
OpenAPI 3.0 needs plain types, defaults, and an `allOf` around any reference that has sibling keys. The v2 document has
no `oneOf` and no defaults.
"""

from collections.abc import Callable, Iterable, Mapping
from typing import Any, Literal

from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.schema import (
    INT_OR_STRING_DEFINITION,
    REF_PREFIX_LENGTH,
    TYPE_META_FIELDS,
    get_all_definitions,
    get_json_type,
)
from kube32_sim.apimachinery.serializer.decode.types import GoStruct, GoType, get_struct
from kube32_sim.apimachinery.types import JsonObject

# In v3, non-pointer structs, scalars without omitempty, list items and map values default to their Go zero value. Types
# with custom marshaling, such as times and quantities, have no default.

_ZERO_VALUES: Mapping[str, Any] = {"struct": {}, "string": "", "bool": False, "int": 0, "float": 0}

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
"""Defaults that upstream declares with `+default` markers, by kind and field."""


def get_field_default(struct: GoStruct, name: str) -> Any:
    """Return the documented default of a struct field, or None."""
    explicit = _EXPLICIT_DEFAULTS.get(struct.name, {})
    if name in explicit:
        return explicit[name]
    field = struct.get_field(name)
    if field is None or not field.always_written or (struct.top_level and name in TYPE_META_FIELDS):
        return None
    return get_element_default(field.type)


def get_element_default(kind: GoType) -> Any:
    """Return the documented default of a list item or map value, or None."""
    return _ZERO_VALUES.get(kind.kind)


# The schema package omits enums. The tables below list the fields whose types k8s.io/api marks with `+enum`.


def _parse_table(text: str) -> Mapping[tuple[str, str], list[str]]:
    """Parse lines of the form `[group.]Kind.field ...: values`. Values for a repeated field accumulate."""
    enums: dict[tuple[str, str], list[str]] = {}
    for line in text.strip().splitlines():
        fields, _, values = line.partition(":")
        for field in fields.split():
            kind, _, name = field.rpartition(".")
            enums.setdefault((kind, name), []).extend(value.strip("'") for value in values.split())
    return {field: sorted(values) for field, values in enums.items()}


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


def get_field_enum(group: str, kind: str, name: str) -> list[str] | None:
    """Return the enum values of a string field, or None. `group` is the package name, such as `core`."""
    return FIELD_ENUMS.get((kind, name)) or FIELD_ENUMS.get((f"{group}.{kind}", name))


OpenAPIVersion = Literal[2, 3]

REF_PREFIX: dict[OpenAPIVersion, str] = {2: "#/definitions/", 3: "#/components/schemas/"}
QUANTITY = "io.k8s.apimachinery.pkg.api.resource.Quantity"


_QUANTITY: JsonObject = {
    "description": (
        "Quantity is an amount of something, such as memory or processing time: a decimal number with an optional "
        "unit suffix.\n\nUnits are powers of 1000 (n, u, m, k, M, G, T, P, E), powers of 1024 (Ki, Mi, Gi, Ti, Pi, "
        "Ei), or an exponent of ten (e3, E6). Amounts are stored in their shortest equivalent form: 1500m stays, "
        "1000m becomes 1. A plain number is also accepted."
    )
}
_INT_OR_STRING: JsonObject = {
    "description": (
        "IntOrString holds a 32-bit integer or a string, such as a port number or name, or an amount "
        'as a count or as a percentage. It is serialized as the underlying type: 80 or "http".'
    ),
    "format": "int-or-string",
}
_OVERRIDES: dict[tuple[str, OpenAPIVersion], JsonObject] = {
    (QUANTITY, 2): {**_QUANTITY, "type": "string"},
    (QUANTITY, 3): {**_QUANTITY, "oneOf": [{"type": "string"}, {"type": "number"}]},
    (INT_OR_STRING_DEFINITION, 2): {**_INT_OR_STRING, "type": "string"},
    (INT_OR_STRING_DEFINITION, 3): {**_INT_OR_STRING, "oneOf": [{"type": "integer"}, {"type": "string"}]},
}
"""Overrides for types with custom marshaling, which the schema package describes incompletely."""
_NESTED_SCHEMA_KEYWORDS = ("items", "additionalProperties")


class _SchemaConverter:
    """Converter from JSON Schema to OpenAPI. It reports every referenced definition to `on_reference`."""

    def __init__(self, openapi_version: OpenAPIVersion, on_reference: Callable[[str], None]) -> None:
        self._openapi_version: OpenAPIVersion = openapi_version
        self._on_reference = on_reference

    def convert_definition(self, key: str, schema: JsonObject) -> JsonObject:
        override = _OVERRIDES.get((key, self._openapi_version), {})
        converted = {name: value for name, value in schema.items() if name not in ("properties", "type", "oneOf")}
        kind = get_json_type(schema)
        if kind is not None and "oneOf" not in override:
            converted["type"] = kind
        if "properties" in schema:
            struct = get_struct(key)
            converted["properties"] = {
                name: self._convert_field(struct, name, part) for name, part in schema["properties"].items()
            }
        return {**converted, **override}

    def _convert_field(self, struct: GoStruct, name: str, schema: JsonObject) -> JsonObject:
        is_type_meta = struct.top_level and name in TYPE_META_FIELDS
        field = struct.get_field(name)
        converted = self._convert_schema(schema, field.type if field else None)
        if is_type_meta:
            converted.pop("enum", None)
        else:
            _add_enum(converted, struct, name)
        return self._add_default_and_wrap_ref(converted, get_field_default(struct, name))

    def _convert_schema(self, schema: JsonObject, kind: GoType | None) -> JsonObject:
        """Convert a schema whose Go type is `kind`, without adding its default."""
        converted: JsonObject = {}
        for key, value in schema.items():
            if key in _NESTED_SCHEMA_KEYWORDS and isinstance(value, dict):
                inner = kind.elem if kind is not None else None
                default = get_element_default(inner) if inner is not None else None
                converted[key] = self._add_default_and_wrap_ref(self._convert_schema(value, inner), default)
            elif key == "properties":
                converted[key] = {
                    name: self._add_default_and_wrap_ref(self._convert_schema(part, None), None)
                    for name, part in value.items()
                }
            elif key == "type":
                converted[key] = get_json_type(schema)
            elif key == "$ref":
                converted[key] = self._build_reference(value[REF_PREFIX_LENGTH:])
            else:
                converted[key] = value
        return converted

    def _build_reference(self, target: str) -> str:
        self._on_reference(target)
        return REF_PREFIX[self._openapi_version] + target

    def _add_default_and_wrap_ref(self, converted: JsonObject, default: Any) -> JsonObject:
        """Add `default` to a converted schema, and wrap a `$ref` that has sibling keys in `allOf`.

        OpenAPI v2 schemas are returned unchanged.
        """
        if self._openapi_version == 2:
            return converted
        if default is not None:
            converted["default"] = default
        if "$ref" in converted and len(converted) > 1:
            return {"allOf": [{"$ref": converted.pop("$ref")}], **converted}
        return converted


def _add_enum(converted: JsonObject, struct: GoStruct, name: str) -> None:
    """Add the allowed values of an enum field, or of a list of enums, to the field's schema and description."""
    values = get_field_enum(struct.group, struct.name, name)
    if values is not None:
        converted["enum"] = values
    else:
        values = ITEM_ENUMS.get((struct.name, name))
        if values is None:
            return
        converted["items"]["enum"] = values
    bullets = "\n".join(f' - `"{value}"`' for value in values)
    text = f"Possible enum values:\n{bullets}"
    converted["description"] = f"{converted['description']}\n\n{text}" if converted.get("description") else text


def collect_definitions(
    roots: Iterable[str], openapi_version: OpenAPIVersion, custom: Mapping[str, JsonObject]
) -> dict[str, JsonObject]:
    """Return the definitions named in `roots` and all those that they reference, directly or indirectly.

    The result is sorted by key, and unknown keys are skipped. `custom` holds definitions that are already in OpenAPI
    form, which take precedence over built-in ones.
    """
    builtin = get_all_definitions()
    collected: dict[str, JsonObject] = {}
    pending = [*roots]
    converter = _SchemaConverter(openapi_version, pending.append)
    while pending:
        key = pending.pop()
        if key in collected:
            continue
        if key in custom:
            collected[key] = custom[key]
            pending.extend(find_references(custom[key]))
        elif key in builtin:
            collected[key] = converter.convert_definition(key, builtin[key])
    return dict(sorted(collected.items()))


def find_references(schema: Any) -> list[str]:
    """Return the keys of all definitions referenced anywhere in a JSON value."""
    if isinstance(schema, list):
        return [key for item in schema for key in find_references(item)]
    if not isinstance(schema, dict):
        return []
    reference = schema.get("$ref")
    direct = [reference.rpartition("/")[2]] if isinstance(reference, str) else []
    return direct + [key for value in schema.values() for key in find_references(value)]


def has_definition(resource_type: ResourceType) -> bool:
    return resource_type.schema in get_all_definitions()


def build_custom_definition_key(group: str, version: str, kind: str) -> str:
    """Return the definition key of a custom kind in reverse domain form, such as `com.example.v1.Widget`."""
    return ".".join([*reversed(group.split(".")), version, kind])


def get_definition_key(resource_type: ResourceType) -> str:
    return (
        resource_type.schema
        if has_definition(resource_type)
        else build_custom_definition_key(resource_type.group, resource_type.version, resource_type.kind)
    )


def get_list_definition_key(resource_type: ResourceType) -> str:
    return f"{get_definition_key(resource_type)}List"
