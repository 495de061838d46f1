"""Classify the served resources, so that docs/reference/differences.md lists each one on which nothing acts.

`test_compatibility.py` checks that each resource is in exactly one of these tables or in `UNRECONCILED_KINDS`.
"""

from collections.abc import Mapping, Set

Key = tuple[str, str]  # (group, plural)

RECONCILED: Set[Key] = {
    ("", "pods"),
    ("", "nodes"),
    ("coordination.k8s.io", "leases"),
    ("", "namespaces"),
    ("", "serviceaccounts"),
    ("", "services"),
    ("", "endpoints"),
    ("discovery.k8s.io", "endpointslices"),
    ("", "events"),
    ("", "limitranges"),
    ("", "resourcequotas"),
    ("apps", "deployments"),
    ("apps", "daemonsets"),
    ("batch", "jobs"),
    ("rbac.authorization.k8s.io", "roles"),
    ("rbac.authorization.k8s.io", "rolebindings"),
    ("rbac.authorization.k8s.io", "clusterroles"),
    ("rbac.authorization.k8s.io", "clusterrolebindings"),
    ("policy", "poddisruptionbudgets"),
    ("apiextensions.k8s.io", "customresourcedefinitions"),
    ("admissionregistration.k8s.io", "validatingwebhookconfigurations"),
    ("admissionregistration.k8s.io", "mutatingwebhookconfigurations"),
    ("admissionregistration.k8s.io", "validatingadmissionpolicies"),
    ("admissionregistration.k8s.io", "validatingadmissionpolicybindings"),
    ("admissionregistration.k8s.io", "mutatingadmissionpolicies"),
    ("admissionregistration.k8s.io", "mutatingadmissionpolicybindings"),
    ("scheduling.k8s.io", "priorityclasses"),
    ("storage.k8s.io", "storageclasses"),
    ("storage.k8s.io", "csidrivers"),
    ("storage.k8s.io", "csinodes"),
    ("storage.k8s.io", "csistoragecapacities"),
    ("storage.k8s.io", "volumeattachments"),
    ("networking.k8s.io", "ingressclasses"),
    ("networking.k8s.io", "ipaddresses"),
    ("networking.k8s.io", "servicecidrs"),
    ("resource.k8s.io", "deviceclasses"),
    ("resource.k8s.io", "resourceclaimtemplates"),
    ("resource.k8s.io", "resourceslices"),
    ("kube32.io", "checkpoints"),
    ("kube32.io", "devices"),
    ("kube32.io", "firmwarerollouts"),
    ("sim.kube32.io", "containerbehaviors"),
    ("sim.kube32.io", "blobs"),
}
"""A controller or the API server acts on these."""

DATA: Set[Key] = {
    ("", "configmaps"),
    ("", "secrets"),
    ("", "podtemplates"),
    ("apps", "controllerrevisions"),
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

VIRTUAL: Set[Key] = {
    ("", "bindings"),
    ("authentication.k8s.io", "selfsubjectreviews"),
    ("authentication.k8s.io", "tokenreviews"),
    ("authorization.k8s.io", "localsubjectaccessreviews"),
    ("authorization.k8s.io", "selfsubjectaccessreviews"),
    ("authorization.k8s.io", "selfsubjectrulesreviews"),
    ("authorization.k8s.io", "subjectaccessreviews"),
    ("sim.kube32.io", "clocks"),
    ("sim.kube32.io", "explanations"),
    ("sim.kube32.io", "faultscenarios"),
    ("sim.kube32.io", "nodeforecasts"),
    ("sim.kube32.io", "snapshots"),
    ("sim.kube32.io", "schedulingpreviews"),
}
"""Requests are evaluated but not stored."""
