"""Classify every field of the kinds that kube32 acts on: what a board does with it, and when its author is warned.

kube32 stores an object as it was written, and each component picks out the fields that it knows. The facts are from
kube32's source, chiefly `kube_models.cpp`, `kubelet.cpp`, `pod_env.cpp` and `capability_firewall.cpp`.

A test fails if `FIELDS` and the schema differ. To classify a new field, add a line for it:

- `READ`, if kube32 acts on it.
- `IGNORED`, if kube32 does not, and a pod that loses it still does its job. The reference then lists it.
- A `Field` with a remedy, if its author would be surprised. Choose the narrowest `When` that covers the surprise.

The table describes the baseline. If a later firmware treats a field differently, say so with `until` and the fact of
the firmware that decides it. `get_fields` returns the table for one firmware.

An entry stands for everything below it, unless it is a table of its own. The table of a list describes its items.
`metadata` and `status` are not covered.
"""

from collections.abc import Callable, Mapping
from enum import Enum, auto
from functools import cache
from typing import Any, NamedTuple

from kube32_sim.apimachinery.group_resources import (
    CONFIG_MAPS,
    CRON_JOBS,
    DAEMONSETS,
    DEPLOYMENTS,
    INGRESSES,
    JOBS,
    NETWORK_POLICIES,
    PODS,
    REPLICA_SETS,
    SECRETS,
    SERVICES,
    STATEFUL_SETS,
)
from kube32_sim.apimachinery.leniency import BOARD_DOMAINS, SD_SOURCE
from kube32_sim.apimachinery.quantity import parse_amount
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apis.kube32.demand import is_misspelled_resource
from kube32_sim.apis.kube32.peripherals import DEVICE_DOMAIN
from kube32_sim.options import Firmware

type Fact = Callable[[Firmware], bool]


class When(Enum):
    """When the author of a field is warned."""

    NEVER = auto()
    IN_REQUEST = auto()  # A request's body sets this scheduling or rollout field; see `ignored_fields.py`.
    # These three apply to the write that adds the field, or makes it matter; see `field_warnings.py`.
    ALWAYS = auto()
    WITH_MODULE = auto()  # Only if the pod runs a Wasm module, because tests use the field for placeholder images.
    WITH_STRICT = auto()


class Field(NamedTuple):
    """One entry of the table. A warning names the field, and continues with `effect` and `remedy`.

    Attributes:
        effect: What happens on a board.
        harmless: The values that get no warning, because they count as unset or ask for what a board does anyway.
        default: The server's default, if it is not harmless. A client that only sends it back is not warned.
        find: Replaces the test for `harmless`. Given the field's parent, it returns the paths to name, relative to it.
        other_warning: When code that does not read this table warns about the field. Only the reference shows this.
        successor: A fact, and the entry that replaces this one for a firmware of which it is true.
    """

    effect: str
    when: When = When.NEVER
    remedy: str = ""
    harmless: tuple[object, ...] = ("", [], {})
    default: object = None
    find: Callable[[JsonObject], list[str]] | None = None
    other_warning: str = ""
    successor: tuple[Fact, Field] | None = None

    def until(self, fact: Fact, then: Field | None = None) -> Field:
        """Return this entry for the firmwares that lack `fact`. The others have `then`, or else read the field."""
        return self._replace(successor=(fact, then or READ))

    def is_read_by(self, firmware: Firmware) -> bool:
        """Return whether a later firmware acts on the field."""
        return _resolve_entry(self, firmware) is READ

    def unless(self, value: object) -> Field:
        """Return this entry with one more harmless value."""
        return self._replace(harmless=(*self.harmless, value))

    def with_default(self, value: object) -> Field:
        return self._replace(default=value)


type Table = Mapping[str, Field | Table]


def find_unrequested_hardware(resources: JsonObject) -> list[str]:
    """Return the limits on a board's hardware that are missing from a container's requests, if it has any."""
    paths = []
    for name, amount in resources["limits"].items():
        # A misspelled resource has a warning of its own.
        if name.startswith(BOARD_DOMAINS) and parse_amount(amount) > 0 and not is_misspelled_resource(name):
            requested = set(map(resolve_alias, resources.get("requests") or ()))
            if requested and resolve_alias(name) not in requested:
                paths.append(f"limits[{name}]")
    return paths


def _find_unrequested_devices(resources: JsonObject) -> list[str]:
    return [path for path in find_unrequested_hardware(resources) if DEVICE_DOMAIN in path]


def resolve_alias(resource: str) -> str:
    return resource.replace("esp.io/", "esp32.io/", 1)


def _find_denied_ingress(spec: JsonObject) -> list[str]:
    """Return `ingress` if a defaulted NetworkPolicy would deny an incoming call. Without rules, it denies all."""
    any_address = {"ipBlock": {"cidr": "0.0.0.0/0"}}  # Boards have only IPv4.
    allows_all = any(
        not rule.get("ports") and (not rule.get("from") or any_address in rule["from"])
        for rule in spec.get("ingress") or ()
    )
    return ["ingress"] if "Ingress" in spec.get("policyTypes", ()) and not allows_all else []


def _honors_constraints(firmware: Firmware) -> bool:
    return firmware.scheduling.honors_constraints


def _has_workloads(firmware: Firmware) -> bool:
    return firmware.traits.has_upstream_workloads


def _refuses_fields(firmware: Firmware) -> bool:
    return firmware.api.refuses_unsupported_fields


def _has_claims(firmware: Firmware) -> bool:
    return firmware.scheduling.binds_local_claims


def _runs_probes(firmware: Firmware) -> bool:
    return firmware.board.runs_probes


def _sets_host_names(firmware: Firmware) -> bool:
    return firmware.api.sets_host_names


def _reads_grace_period(firmware: Firmware) -> bool:
    return firmware.grace_period is None


READ = Field("read")
IGNORED = Field("ignored")
_SCHEDULING = Field("ignored by the scheduler and the controllers", When.IN_REQUEST)
_PLACEMENT = _SCHEDULING.until(_honors_constraints)
_ROLLOUT = _SCHEDULING.until(_has_workloads)
_SELECTOR = IGNORED.until(_has_workloads)
AVAILABILITY = Field("decides only the Available condition, and not how pods are replaced", When.IN_REQUEST).until(
    _has_workloads
)
_REFUSED = Field("refused", other_warning="yes, and an error in strict mode")  # `refusals.py` has the rules.
_JOB_POLICY = _SCHEDULING.until(_refuses_fields, _REFUSED)

_SKIPPED_VOLUME = Field(
    "a real board skips every volume but a claim, so the pod starts without these files",
    When.ALWAYS,
    "pass settings in env or envFrom, or keep files in a persistentVolumeClaim volume",
    harmless=(),  # `emptyDir: {}` is a complete volume source.
).until(_refuses_fields, _REFUSED._replace(effect="ignored, but a mount of it is refused"))
_REFUSED_SOURCE = Field(
    "a real board never starts this pod, which stays Pending with CreateContainerConfigError",
    When.ALWAYS,
    "give the variable a value, or use configMapKeyRef",
)
_LIMITS = Field(
    "a real board does not grant hardware that is only in the limits of a container that has requests",
    When.ALWAYS,
    "add it to resources.requests",
    find=find_unrequested_hardware,
)
_TLS = Field(
    "a real board serves an Ingress only over plain HTTP", When.ALWAYS, "terminate TLS in a proxy in front of it"
)
_INGRESS_RULES = Field(
    "a real board enforces only egress rules, so it denies no incoming call",
    When.ALWAYS,
    "restrict the calling pods instead, in a policy whose policyTypes has only Egress",
    find=_find_denied_ingress,
)

_ARGUMENTS = Field("a board starts a module without arguments", When.WITH_MODULE, "pass settings in env or envFrom")
_PROBE = Field("a board runs no probes, so a started pod is Ready", When.WITH_MODULE, "remove the probe").until(
    _runs_probes
)
_HOOKS = Field("a board runs no hooks", When.WITH_MODULE, "do that work in the module")
_RESTARTS = Field("a board restarts a container only by its pod's policy", When.WITH_MODULE, "set that policy instead")
_DEADLINE = Field("a board does not stop a pod at its deadline", When.WITH_MODULE, "let the module exit by itself")
_NAME_LOOKUP = Field(
    "a board resolves a name only as a Service, or through its own name server",
    When.WITH_MODULE,
    "call a Service or an IP address",
)
_UNUSED_BY_MODULE = Field("a board ignores this field", When.WITH_MODULE, "remove it")
_HOST_NAME = Field("a board gives a pod no host name", When.WITH_MODULE, "pass a name in env")
_MOUNT_OPTION = Field(
    "a board ignores volume mounts", When.WITH_MODULE, "remove the field, and open a claim's files by relative paths"
)
_READ_ONLY_CLAIM = Field("a board always lets a module write to its claim", When.WITH_MODULE, "remove the field")

_IMMUTABLE = Field("kube32 still accepts changes to this object", When.WITH_STRICT, "leave the field out").unless(False)
_BINARY_DATA = Field("no pod on a board can read these values", When.WITH_STRICT, "put them in data, as text")
_OUTSIDE_ADDRESS = Field(
    "a board does not serve a Service there",
    When.WITH_STRICT,
    "expose it with an Ingress, and under the baseline firmware set targetPort to 7000 to reach pods on workers",
)
_ALIAS = Field("a board does not follow this alias", When.WITH_STRICT, "call the host by its own name")
_ROUTING = Field(
    "a board sends every call to the first ready pod on the caller's node, and rotates calls only if there is none",
    When.WITH_STRICT,
    "remove the field",
)
_LOAD_BALANCER = Field("kube32 has no load balancers", other_warning="for the type LoadBalancer")
_READ_WITHOUT_DEFAULT = Field(
    "read; if it is missing, no default is stored", other_warning="in strict mode, if it is missing"
)

_VOLUME: Table = {
    "awsElasticBlockStore": _SKIPPED_VOLUME,
    "azureDisk": _SKIPPED_VOLUME,
    "azureFile": _SKIPPED_VOLUME,
    "cephfs": _SKIPPED_VOLUME,
    "cinder": _SKIPPED_VOLUME,
    "configMap": _SKIPPED_VOLUME,
    "csi": _SKIPPED_VOLUME,
    "downwardAPI": _SKIPPED_VOLUME,
    "emptyDir": _SKIPPED_VOLUME,
    "ephemeral": _SKIPPED_VOLUME,
    "fc": _SKIPPED_VOLUME,
    "flexVolume": _SKIPPED_VOLUME,
    "flocker": _SKIPPED_VOLUME,
    "gcePersistentDisk": _SKIPPED_VOLUME,
    "gitRepo": _SKIPPED_VOLUME,
    "glusterfs": _SKIPPED_VOLUME,
    "hostPath": _SKIPPED_VOLUME,
    "image": _SKIPPED_VOLUME,
    "iscsi": _SKIPPED_VOLUME,
    SD_SOURCE: READ,
    "name": READ,
    "nfs": _SKIPPED_VOLUME,
    "persistentVolumeClaim": {"claimName": READ, "readOnly": _READ_ONLY_CLAIM.unless(False).until(_has_claims)},
    "photonPersistentDisk": _SKIPPED_VOLUME,
    "portworxVolume": _SKIPPED_VOLUME,
    "projected": _SKIPPED_VOLUME,
    "quobyte": _SKIPPED_VOLUME,
    "rbd": _SKIPPED_VOLUME,
    "scaleIO": _SKIPPED_VOLUME,
    "secret": _SKIPPED_VOLUME,
    "storageos": _SKIPPED_VOLUME,
    "vsphereVolume": _SKIPPED_VOLUME,
}

_CONTAINER: Table = {
    "args": _ARGUMENTS,
    "command": _ARGUMENTS,
    "env": {
        "name": READ,
        "value": READ,
        "valueFrom": {
            "configMapKeyRef": READ,
            "fieldRef": READ,
            "fileKeyRef": _REFUSED_SOURCE,
            "resourceFieldRef": _REFUSED_SOURCE,
            "secretKeyRef": READ,
        },
    },
    "envFrom": READ,
    "image": READ,
    "imagePullPolicy": IGNORED,
    "lifecycle": _HOOKS,
    "livenessProbe": _PROBE,
    "name": READ,
    "ports": {"containerPort": READ, "hostIP": IGNORED, "hostPort": IGNORED, "name": READ, "protocol": IGNORED},
    "readinessProbe": _PROBE,
    "resizePolicy": IGNORED,
    "resources": {
        "claims": IGNORED,
        "limits": _LIMITS.until(_refuses_fields, _LIMITS._replace(find=_find_unrequested_devices)),
        "requests": READ,
    },
    "restartPolicy": _RESTARTS,
    "restartPolicyRules": _RESTARTS,
    "securityContext": {
        "allowPrivilegeEscalation": IGNORED,
        "appArmorProfile": IGNORED,
        "capabilities": {"add": READ, "drop": IGNORED},
        "privileged": IGNORED,
        "procMount": IGNORED,
        "readOnlyRootFilesystem": IGNORED,
        "runAsGroup": IGNORED,
        "runAsNonRoot": IGNORED,
        "runAsUser": IGNORED,
        "seLinuxOptions": IGNORED,
        "seccompProfile": IGNORED,
        "windowsOptions": IGNORED,
    },
    "startupProbe": _PROBE,
    "stdin": IGNORED,
    "stdinOnce": IGNORED,
    "terminationMessagePath": IGNORED,
    "terminationMessagePolicy": _UNUSED_BY_MODULE.unless("File"),
    "tty": IGNORED,
    "volumeDevices": _UNUSED_BY_MODULE,
    "volumeMounts": {
        "mountPath": IGNORED.until(_has_claims),
        "mountPropagation": IGNORED.until(_refuses_fields, _REFUSED),
        "name": IGNORED.until(_has_claims),
        "readOnly": _MOUNT_OPTION.unless(False).until(_has_claims),
        "recursiveReadOnly": IGNORED.until(_refuses_fields, _REFUSED),
        "subPath": _MOUNT_OPTION.until(_refuses_fields, _REFUSED),
        "subPathExpr": _MOUNT_OPTION.until(_refuses_fields, _REFUSED),
    },
    "workingDir": _UNUSED_BY_MODULE,
}

POD_SPEC: Table = {
    "activeDeadlineSeconds": _DEADLINE,
    "affinity": _PLACEMENT,
    "automountServiceAccountToken": Field("a board gives no pod a token"),
    "containers": _CONTAINER,
    "dnsConfig": _NAME_LOOKUP,
    "dnsPolicy": IGNORED,
    "enableServiceLinks": READ,
    "ephemeralContainers": Field(
        "kube32 does not serve the subresource that adds them", other_warning="for that request"
    ),
    "hostAliases": _NAME_LOOKUP,
    "hostIPC": IGNORED,
    "hostNetwork": IGNORED,
    "hostPID": IGNORED,
    "hostUsers": IGNORED,
    "hostname": _HOST_NAME.until(_sets_host_names),
    "hostnameOverride": _HOST_NAME.until(_sets_host_names, _UNUSED_BY_MODULE),
    "imagePullSecrets": IGNORED,
    "initContainers": _SCHEDULING,
    "nodeName": READ,
    "nodeSelector": READ,
    "os": IGNORED,
    "overhead": Field("set by the server and counted by the scheduler, in every release"),
    "preemptionPolicy": _SCHEDULING.with_default("PreemptLowerPriority"),
    "priority": _SCHEDULING.unless(0),
    "priorityClassName": _SCHEDULING,
    "readinessGates": _UNUSED_BY_MODULE,
    "resourceClaims": _SCHEDULING,
    "resources": _SCHEDULING,
    "restartPolicy": READ,
    "runtimeClassName": _SCHEDULING,
    "schedulerName": _SCHEDULING.unless("default-scheduler"),
    "schedulingGates": _SCHEDULING,
    "schedulingGroup": _UNUSED_BY_MODULE,
    "securityContext": IGNORED,
    "serviceAccount": IGNORED,
    "serviceAccountName": Field("read only by a fieldRef"),
    "setHostnameAsFQDN": _HOST_NAME.unless(False).until(_sets_host_names, _UNUSED_BY_MODULE.unless(False)),
    "shareProcessNamespace": IGNORED,
    "subdomain": _HOST_NAME.until(_sets_host_names),
    "terminationGracePeriodSeconds": IGNORED.until(_reads_grace_period),
    "tolerations": Field("read only for the unreachable taint").until(_honors_constraints),
    "topologySpreadConstraints": _PLACEMENT,
    "volumes": _VOLUME,
}

_DEPLOYMENT_SPEC: Table = {
    "minReadySeconds": _ROLLOUT.unless(0),
    "paused": _ROLLOUT.unless(False),
    "progressDeadlineSeconds": _ROLLOUT.with_default(600),
    "replicas": _READ_WITHOUT_DEFAULT,
    "revisionHistoryLimit": _ROLLOUT.with_default(10),
    "selector": _SELECTOR,
    "strategy": {
        "rollingUpdate": {
            "maxSurge": _ROLLOUT.unless(0).with_default("25%"),
            "maxUnavailable": AVAILABILITY.with_default("25%"),
        },
        "type": AVAILABILITY.unless("RollingUpdate"),
    },
    "template": {"spec": POD_SPEC},
}

_DAEMONSET_SPEC: Table = {
    "minReadySeconds": _ROLLOUT.unless(0),
    "revisionHistoryLimit": _ROLLOUT.with_default(10),
    "selector": _SELECTOR,
    "template": {"spec": {**POD_SPEC, "nodeName": _ROLLOUT}},
    "updateStrategy": {
        "rollingUpdate": {"maxSurge": _ROLLOUT.unless(0), "maxUnavailable": READ},
        "type": _READ_WITHOUT_DEFAULT.until(_has_workloads),
    },
}

_JOB_SPEC: Table = {
    "activeDeadlineSeconds": _ROLLOUT,
    "backoffLimit": READ,
    "backoffLimitPerIndex": _ROLLOUT,
    "completionMode": _ROLLOUT.unless("NonIndexed"),
    "completions": READ,
    "managedBy": _JOB_POLICY,
    "manualSelector": IGNORED.until(_refuses_fields, _REFUSED),
    "maxFailedIndexes": _ROLLOUT,
    "parallelism": READ,
    "podFailurePolicy": _JOB_POLICY,
    "podReplacementPolicy": _JOB_POLICY.with_default("TerminatingOrFailed"),
    "selector": _SELECTOR,
    "successPolicy": _JOB_POLICY,
    "suspend": _ROLLOUT.unless(False),
    "template": {"spec": {**POD_SPEC, "nodeName": _SCHEDULING}},
    "ttlSecondsAfterFinished": _ROLLOUT,
}

_REPLICA_SET_SPEC: Table = {"minReadySeconds": READ, "replicas": READ, "selector": READ, "template": {"spec": POD_SPEC}}

_STATEFUL_SET_SPEC: Table = {
    **_REPLICA_SET_SPEC,
    "ordinals": READ,
    "persistentVolumeClaimRetentionPolicy": _REFUSED,
    "podManagementPolicy": READ,
    "revisionHistoryLimit": READ,
    "serviceName": READ,
    "updateStrategy": READ,
    "volumeClaimTemplates": READ,
}

_CRON_JOB_SPEC: Table = {
    "concurrencyPolicy": READ,
    "failedJobsHistoryLimit": READ,
    "jobTemplate": {"spec": _JOB_SPEC},
    "schedule": READ,
    "startingDeadlineSeconds": READ,
    "successfulJobsHistoryLimit": READ,
    "suspend": READ,
    "timeZone": READ,
}

_SERVICE_SPEC: Table = {
    "allocateLoadBalancerNodePorts": _LOAD_BALANCER,
    "clusterIP": Field("kube32 allocates none, and None only keeps the Service out of pods' variables"),
    "clusterIPs": IGNORED,
    "externalIPs": _OUTSIDE_ADDRESS,
    "externalName": _ALIAS,
    "externalTrafficPolicy": IGNORED,
    "healthCheckNodePort": _LOAD_BALANCER,
    "internalTrafficPolicy": _ROUTING.unless("Cluster"),
    "ipFamilies": IGNORED,
    "ipFamilyPolicy": IGNORED,
    "loadBalancerClass": _LOAD_BALANCER,
    "loadBalancerIP": _LOAD_BALANCER,
    "loadBalancerSourceRanges": _LOAD_BALANCER,
    "ports": {
        "appProtocol": IGNORED,
        "name": READ,
        "nodePort": _OUTSIDE_ADDRESS.unless(0),
        "port": READ,
        "protocol": READ,
        "targetPort": READ,
    },
    "publishNotReadyAddresses": _ROUTING.unless(False),
    "selector": READ,
    "sessionAffinity": _ROUTING.unless("None"),
    "sessionAffinityConfig": IGNORED,
    "trafficDistribution": _ROUTING,
    "type": Field(
        "only ExternalName matters, which keeps the Service out of pods' variables", other_warning="for LoadBalancer"
    ),
}

FIELDS: Mapping[GroupResource, Table] = {
    PODS: {"spec": POD_SPEC},
    DEPLOYMENTS: {"spec": _DEPLOYMENT_SPEC},
    DAEMONSETS: {"spec": _DAEMONSET_SPEC},
    JOBS: {"spec": _JOB_SPEC},
    SERVICES: {"spec": _SERVICE_SPEC},
    CONFIG_MAPS: {"binaryData": _BINARY_DATA, "data": READ, "immutable": _IMMUTABLE},
    SECRETS: {
        "data": READ,
        "immutable": _IMMUTABLE,
        "stringData": Field(
            "kube32 does not convert it to data, but a pod's variables can read it", other_warning="in strict mode"
        ),
        "type": IGNORED,
    },
    INGRESSES: {"spec": {"defaultBackend": READ, "ingressClassName": READ, "rules": READ, "tls": _TLS}},
    NETWORK_POLICIES: {
        "spec": {"egress": READ, "ingress": _INGRESS_RULES, "podSelector": READ, "policyTypes": _INGRESS_RULES}
    },
}

_WORKLOAD_FIELDS: Mapping[GroupResource, Table] = {
    REPLICA_SETS: {"spec": _REPLICA_SET_SPEC},
    STATEFUL_SETS: {"spec": _STATEFUL_SET_SPEC},
    CRON_JOBS: {"spec": _CRON_JOB_SPEC},
}


@cache
def get_fields(firmware: Firmware) -> Mapping[GroupResource, Table]:
    """Return the table of each kind that has one, as it applies to a firmware."""
    tables = {**FIELDS, **_WORKLOAD_FIELDS} if _has_workloads(firmware) else FIELDS
    return {resource: resolve_fields(table, firmware) for resource, table in tables.items()}


def resolve_fields(table: Table, firmware: Firmware) -> Table:
    """Return a table in which each entry is replaced by its successor, if that applies to the firmware."""
    return {
        name: _resolve_entry(entry, firmware) if isinstance(entry, Field) else resolve_fields(entry, firmware)
        for name, entry in table.items()
    }


def _resolve_entry(entry: Field, firmware: Firmware) -> Field:
    if entry.successor is None:
        return entry
    fact, successor = entry.successor
    return _resolve_entry(successor, firmware) if fact(firmware) else entry


def select_fields(table: Table, *times: When) -> Table:
    """Return the part of a table that is warned about at one of `times`, so that a walk can skip the rest."""
    selected: dict[str, Field | Table] = {}
    for name, entry in table.items():
        if isinstance(entry, Field):
            if entry.when in times:
                selected[name] = entry
        elif children := select_fields(entry, *times):
            selected[name] = children
    return selected


def find_fields(obj: Any, table: Table, *, skip_defaults: bool = False) -> list[tuple[str, Field]]:
    """Return the path and the entry of each field of `table` that has more than a harmless value in `obj`.

    A path identifies an item of a list by its key, as in `spec.volumes[settings].configMap`, so it stays the same if
    the items move. `obj` may be part of a patch, or malformed, unless the table has an entry with `find`.
    """
    found: list[tuple[str, Field]] = []
    if not isinstance(obj, dict):
        return found
    # Every new pod comes here, and most have nothing to report. So skip other fields quickly, and build paths late.
    for name in filter(table.__contains__, obj):
        entry, value = table[name], obj[name]
        if value is None:
            continue
        if not isinstance(entry, Field):
            is_list = isinstance(value, list)
            for item in value if is_list else (value,):
                for path, field in find_fields(item, entry, skip_defaults=skip_defaults):
                    key = f"[{_get_key(item)}]" if is_list else ""
                    found.append((f"{name}{key}.{path}", field))
        elif entry.find is not None:
            for path in entry.find(obj):
                found.append((path, entry))
        elif value not in entry.harmless and not (skip_defaults and value == entry.default):
            found.append((name, entry))
    return found


def _get_key(item: JsonObject) -> object:
    """Return what identifies an item of a list. A volume can have several mounts, and a Service's only port no name."""
    return item.get("mountPath") or item.get("name") or item.get("port")
