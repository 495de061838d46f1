"""Describe the behavior of each served resource for docs/reference/compatibility.md.

`test_compatibility.py` checks that each resource is in exactly one of these tables or in `UNRECONCILED_KINDS`.
"""

from __future__ import annotations

from collections.abc import Mapping

Key = tuple[str, str]  # (group, plural)

_COMPUTED = "Computed from Services and pods"
_CSI = "Affect scheduling and [attachment](volumes.md#csi-volumes) under `--profile kubernetes`"
_RBAC = "Authorize ServiceAccounts and impersonated users, or all users with `--authorization-mode=RBAC`"
_DEVICES = "Used by [the `kubernetes` scheduler](kube-scheduler.md#devices) to allocate devices"
_REVIEWED = "Evaluated according to `--authorization-mode`"

RECONCILED: Mapping[Key, str] = {
    ("", "pods"): "Scheduled, simulated by kubelets, evicted and garbage collected",
    ("", "nodes"): "Registered by kubelets, and marked unreachable when their Lease expires",
    ("coordination.k8s.io", "leases"): "Used for node heartbeats and leader election",
    ("", "namespaces"): "Emptied before they are removed",
    ("", "serviceaccounts"): "Each namespace gets a `default` account; tokens are issued on request",
    ("", "services"): "Assigned cluster IPs, node ports and endpoints",
    ("", "endpoints"): _COMPUTED,
    ("discovery.k8s.io", "endpointslices"): _COMPUTED,
    ("", "events"): "Recorded by components and deleted after an hour",
    ("", "limitranges"): "Apply defaults and limits to pods and PersistentVolumeClaims",
    ("", "resourcequotas"): "Enforced at admission; usage is reported in the status",
    ("apps", "deployments"): "Manage pods directly, or through ReplicaSets under `--profile kubernetes`",
    ("apps", "daemonsets"): "Run a pod on each matching node",
    ("batch", "jobs"): "Run pods to completion",
    ("rbac.authorization.k8s.io", "roles"): _RBAC,
    ("rbac.authorization.k8s.io", "rolebindings"): _RBAC,
    ("rbac.authorization.k8s.io", "clusterroles"): f"{_RBAC}; aggregation is supported",
    ("rbac.authorization.k8s.io", "clusterrolebindings"): _RBAC,
    ("policy", "poddisruptionbudgets"): "Enforced by the Eviction API",
    ("apiextensions.k8s.io", "customresourcedefinitions"): "Add custom resources to the API",
    ("admissionregistration.k8s.io", "validatingwebhookconfigurations"): "Webhooks are called at admission",
    ("admissionregistration.k8s.io", "mutatingwebhookconfigurations"): "Webhooks are called at admission",
    ("admissionregistration.k8s.io", "validatingadmissionpolicies"): "Evaluated at admission",
    ("admissionregistration.k8s.io", "validatingadmissionpolicybindings"): "Evaluated at admission",
    ("admissionregistration.k8s.io", "mutatingadmissionpolicies"): "Evaluated at admission",
    ("admissionregistration.k8s.io", "mutatingadmissionpolicybindings"): "Evaluated at admission",
    ("scheduling.k8s.io", "priorityclasses"): "Set pod priority",
    ("storage.k8s.io", "storageclasses"): "The default class is applied at admission",
    ("storage.k8s.io", "csidrivers"): _CSI,
    ("storage.k8s.io", "csinodes"): _CSI,
    ("storage.k8s.io", "csistoragecapacities"): _CSI,
    ("storage.k8s.io", "volumeattachments"): _CSI,
    ("networking.k8s.io", "ingressclasses"): "The default class is applied at admission",
    ("networking.k8s.io", "ipaddresses"): "Record and reserve cluster IPs",
    (
        "networking.k8s.io",
        "servicecidrs",
    ): "Provide ranges for cluster IPs; kept while in use under `--profile kubernetes`",
    ("resource.k8s.io", "deviceclasses"): _DEVICES,
    ("resource.k8s.io", "resourceclaimtemplates"): _DEVICES,
    ("resource.k8s.io", "resourceslices"): _DEVICES,
    ("kube32.io", "checkpoints"): "See [The kube32.io API](boards.md#the-kube32io-api)",
    ("kube32.io", "devices"): "See [The kube32.io API](boards.md#the-kube32io-api)",
    ("kube32.io", "firmwarerollouts"): "See [The kube32.io API](boards.md#the-kube32io-api)",
    ("sim.kube32.io", "containerbehaviors"): "Decides what containers do",
    ("sim.kube32.io", "blobs"): "See [The kube32.io API](boards.md#the-kube32io-api)",
}

DATA: Mapping[Key, str] = {
    ("", "configmaps"): "",
    ("", "secrets"): "",
    ("", "podtemplates"): "",
    ("apps", "controllerrevisions"): "",
}
"""Plain data that needs no controller."""

STORED_ONLY: Mapping[Key, str] = {
    ("", "componentstatuses"): "The list is empty",
    ("flowcontrol.apiserver.k8s.io", "flowschemas"): "Not enforced",
    ("flowcontrol.apiserver.k8s.io", "prioritylevelconfigurations"): "Not enforced",
    ("node.k8s.io", "runtimeclasses"): "Applied to pods at admission; the handler is unused",
    ("storage.k8s.io", "volumeattributesclasses"): "Volumes are not modified",
}
"""Stored only, without a warning."""

VIRTUAL: Mapping[Key, str] = {
    ("", "bindings"): "Bind a pod to a node",
    ("authentication.k8s.io", "selfsubjectreviews"): "Identify the caller",
    ("authentication.k8s.io", "tokenreviews"): "Authenticate a token",
    ("authorization.k8s.io", "localsubjectaccessreviews"): _REVIEWED,
    ("authorization.k8s.io", "selfsubjectaccessreviews"): _REVIEWED,
    ("authorization.k8s.io", "selfsubjectrulesreviews"): _REVIEWED,
    ("authorization.k8s.io", "subjectaccessreviews"): _REVIEWED,
    ("sim.kube32.io", "clocks"): "See [Simulator API types](api-types.md)",
    ("sim.kube32.io", "explanations"): "See [Simulator API types](api-types.md)",
    ("sim.kube32.io", "faultscenarios"): "See [Simulator API types](api-types.md)",
    ("sim.kube32.io", "nodeforecasts"): "See [Simulator API types](api-types.md)",
    ("sim.kube32.io", "snapshots"): "See [Simulator API types](api-types.md)",
    ("sim.kube32.io", "schedulingpreviews"): "See [Simulator API types](api-types.md)",
}
"""Requests are evaluated but not stored."""
