"""Table columns for role bindings, CSRs, admission configuration, flow control and APIServices."""

from collections.abc import Sequence
from functools import partial

from kube32_sim.apimachinery.meta import find_condition, get_name
from kube32_sim.apimachinery.tables import Cell, format_human_duration
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.admissionregistration import ADMISSION_GROUP
from kube32_sim.apis.printers.helpers import (
    AGE,
    NAME,
    build_age_cell,
    build_columns,
    build_integer_column,
    build_string_column,
    get_nested_map,
)


def _build_binding_cells(obj: JsonObject) -> Sequence[Cell]:
    role = get_nested_map(obj, "roleRef")
    subjects: dict[str, list[str]] = {"User": [], "Group": [], "ServiceAccount": []}
    for subject in obj.get("subjects") or ():
        name = subject.get("name", "")
        account = subject.get("kind") == "ServiceAccount"
        subjects.setdefault(subject.get("kind"), []).append(
            f"{subject.get('namespace', '')}/{name}" if account else name
        )
    return (
        get_name(obj),
        f"{role.get('kind', '')}/{role.get('name', '')}",
        build_age_cell(obj),
        ", ".join(subjects["User"]),
        ", ".join(subjects["Group"]),
        ", ".join(subjects["ServiceAccount"]),
    )


def _format_signing_status(obj: JsonObject) -> str:
    status = get_nested_map(obj, "status")
    conditions = {condition.get("type") for condition in status.get("conditions") or ()}
    words = ["Denied" if "Denied" in conditions else "Approved" if "Approved" in conditions else "Pending"]
    if "Failed" in conditions:
        words.append("Failed")
    if status.get("certificate"):
        words.append("Issued")
    return ",".join(words)


def _build_signing_request_cells(obj: JsonObject) -> Sequence[Cell]:
    spec = get_nested_map(obj, "spec")
    seconds = spec.get("expirationSeconds")
    return (
        get_name(obj),
        build_age_cell(obj),
        spec.get("signerName") or "<none>",
        spec.get("username", ""),
        "<none>" if seconds is None else format_human_duration(seconds),
        _format_signing_status(obj),
    )


def _build_webhooks_cells(obj: JsonObject) -> Sequence[Cell]:
    return get_name(obj), len(obj.get("webhooks") or ()), build_age_cell(obj)


def _format_param_kind(spec: JsonObject) -> str:
    kind = spec.get("paramKind")
    return "<unset>" if kind is None else f"{kind.get('apiVersion', '')}/{kind.get('kind', '')}"


def _build_policy_cells(counted_field: str, obj: JsonObject) -> Sequence[Cell]:
    spec = get_nested_map(obj, "spec")
    return get_name(obj), len(spec.get(counted_field) or ()), _format_param_kind(spec), build_age_cell(obj)


def _format_param_ref(spec: JsonObject) -> str:
    reference = get_nested_map(spec, "paramRef")
    if name := reference.get("name"):
        return f"{reference.get('namespace') or '*'}/{name}"
    return format_go_selector(reference["selector"]) if "selector" in reference else "<unset>"


def format_go_selector(selector: JsonObject) -> str:
    """Format a label selector as a Go struct, as upstream does in some columns and Events."""
    labels = get_nested_map(selector, "matchLabels")
    pairs = "".join(f"{key}: {labels[key]}," for key in sorted(labels))
    expressions = "".join(
        f"LabelSelectorRequirement{{Key:{e.get('key', '')},Operator:{e.get('operator', '')},"
        f"Values:[{' '.join(e.get('values') or ())}],}},"
        for e in selector.get("matchExpressions") or ()
    )
    return (
        f"&LabelSelector{{MatchLabels:map[string]string{{{pairs}}},"
        f"MatchExpressions:[]LabelSelectorRequirement{{{expressions}}},}}"
    )


def _build_policy_binding_cells(obj: JsonObject) -> Sequence[Cell]:
    spec = get_nested_map(obj, "spec")
    return get_name(obj), spec.get("policyName", ""), _format_param_ref(spec), build_age_cell(obj)


def _build_flow_schema_cells(obj: JsonObject) -> Sequence[Cell]:
    spec = get_nested_map(obj, "spec")
    method = spec.get("distinguisherMethod")
    return (
        get_name(obj),
        get_nested_map(spec, "priorityLevelConfiguration").get("name", ""),
        spec.get("matchingPrecedence") or 0,
        "<none>" if method is None else method.get("type", ""),
        build_age_cell(obj),
        find_condition(obj, "Dangling").get("status") or "?",
    )


def _build_priority_level_cells(obj: JsonObject) -> Sequence[Cell]:
    spec = get_nested_map(obj, "spec")
    limited = get_nested_map(spec, "limited")
    queuing = get_nested_map(limited, "limitResponse", "queuing")
    return (
        get_name(obj),
        spec.get("type", ""),
        limited.get("nominalConcurrencyShares", "<none>"),
        queuing.get("queues", "<none>"),
        queuing.get("handSize", "<none>"),
        queuing.get("queueLengthLimit", "<none>"),
        build_age_cell(obj),
    )


def _format_availability(obj: JsonObject) -> str:
    condition = find_condition(obj, "Available")
    status = condition.get("status", "") if condition else "Unknown"
    reason = condition.get("reason")
    return f"{status} ({reason})" if reason and status != "True" else status


def _build_api_service_cells(obj: JsonObject) -> Sequence[Cell]:
    service = get_nested_map(obj, "spec").get("service")
    location = "Local" if service is None else f"{service.get('namespace', '')}/{service.get('name', '')}"
    return get_name(obj), location, _format_availability(obj), build_age_cell(obj)


_BINDING_COLUMNS = build_columns(
    _build_binding_cells,
    NAME,
    build_string_column("Role", "The role that is granted."),
    AGE,
    build_string_column("Users", "Users in the binding.", wide=True),
    build_string_column("Groups", "Groups in the binding.", wide=True),
    build_string_column("ServiceAccounts", "Service accounts in the binding.", wide=True),
)
_WEBHOOKS_COLUMNS = build_columns(
    _build_webhooks_cells, NAME, build_integer_column("Webhooks", "The number of webhooks."), AGE
)
_PARAM_KIND = build_string_column("ParamKind", "The kind of the policy's parameter objects.")
_POLICY_BINDING_COLUMNS = build_columns(
    _build_policy_binding_cells,
    NAME,
    build_string_column("PolicyName", "The policy that is bound."),
    build_string_column("ParamRef", "The name or selector of the parameter objects."),
    AGE,
)

COLUMNS = {
    ("rbac.authorization.k8s.io", "RoleBinding"): _BINDING_COLUMNS,
    ("rbac.authorization.k8s.io", "ClusterRoleBinding"): _BINDING_COLUMNS,
    ("certificates.k8s.io", "CertificateSigningRequest"): build_columns(
        _build_signing_request_cells,
        NAME,
        AGE,
        build_string_column("SignerName", "The requested signer."),
        build_string_column("Requestor", "The user who created the request."),
        build_string_column("RequestedDuration", "How long the certificate should be valid."),
        build_string_column("Condition", "The approval and issuance status."),
    ),
    (ADMISSION_GROUP, "MutatingWebhookConfiguration"): _WEBHOOKS_COLUMNS,
    (ADMISSION_GROUP, "ValidatingWebhookConfiguration"): _WEBHOOKS_COLUMNS,
    (ADMISSION_GROUP, "ValidatingAdmissionPolicy"): build_columns(
        partial(_build_policy_cells, "validations"),
        NAME,
        build_integer_column("Validations", "The number of validations."),
        _PARAM_KIND,
        AGE,
    ),
    (ADMISSION_GROUP, "MutatingAdmissionPolicy"): build_columns(
        partial(_build_policy_cells, "mutations"),
        NAME,
        build_integer_column("Mutations", "The number of mutations."),
        _PARAM_KIND,
        AGE,
    ),
    (ADMISSION_GROUP, "ValidatingAdmissionPolicyBinding"): _POLICY_BINDING_COLUMNS,
    (ADMISSION_GROUP, "MutatingAdmissionPolicyBinding"): _POLICY_BINDING_COLUMNS,
    ("flowcontrol.apiserver.k8s.io", "FlowSchema"): build_columns(
        _build_flow_schema_cells,
        NAME,
        build_string_column("PriorityLevel", "The priority level of matching requests."),
        build_string_column("MatchingPrecedence", "The matching order. Lower numbers are tried first."),
        build_string_column("DistinguisherMethod", "How requests are divided into flows."),
        AGE,
        build_string_column("MissingPL", "Whether the referenced priority level is missing."),
    ),
    ("flowcontrol.apiserver.k8s.io", "PriorityLevelConfiguration"): build_columns(
        _build_priority_level_cells,
        NAME,
        build_string_column("Type", "Whether requests are limited or exempt."),
        build_string_column("NominalConcurrencyShares", "The share of the server's concurrency limit."),
        build_string_column("Queues", "The number of queues."),
        build_string_column("HandSize", "The number of queues that a flow may use."),
        build_string_column("QueueLengthLimit", "The maximum number of requests per queue."),
        AGE,
    ),
    ("apiregistration.k8s.io", "APIService"): build_columns(
        _build_api_service_cells,
        NAME,
        build_string_column("Service", "The service that serves the group."),
        build_string_column("Available", "Whether the API service is available."),
        AGE,
    ),
}
