"""List the nulls, empty values and quantities for which kube32 refuses a request, and which decoding would hide.

Kubernetes takes a null, and most empty values, for an absent field. kube32 0.2.0 does so only for some fields, and
takes them for wrong values in others. `tests/conformance/kube32/blank_fields` compares these rules with the release.

The rules see a body before it is decoded, so any part of it may have the wrong type.
"""

import re
from collections.abc import Iterable, Mapping
from functools import cache
from typing import Any

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.group_resources import (
    AUTOSCALERS,
    BUDGETS,
    CHECKPOINTS,
    CLAIMS,
    CRON_JOBS,
    DAEMONSETS,
    DEPLOYMENTS,
    DEVICES,
    EVENTS,
    FIRMWARE_ROLLOUTS,
    JOBS,
    LIMIT_RANGES,
    NETWORK_POLICIES,
    NODES,
    PODS,
    QUOTAS,
    REPLICA_SETS,
    ROLES,
    STATEFUL_SETS,
)
from kube32_sim.apimachinery.leniency import SD_SOURCE, has_unknown_suffix
from kube32_sim.apimachinery.meta import drop_null_fields, get_nested, list_or_empty
from kube32_sim.apimachinery.output.terminal import format_names
from kube32_sim.apimachinery.types import GroupResource
from kube32_sim.apiserver.admission.plugins.pod_security import POD_TEMPLATE_PATHS
from kube32_sim.features.strict.field_rules import Finder, Predicate, Refusal, RuleTree, list_parts, refuse_if, within
from kube32_sim.features.strict.field_warnings import MAX_NAMED_FIELDS, group_paths
from kube32_sim.features.strict.refusals import CPU_QUOTAS, ROLE_BINDINGS, has_default_rollout
from kube32_sim.features.strict.refused_pods import (
    NODE_TERMS,
    POD_TERMS,
    PREFERRED,
    PROBES,
    has_fraction_of_milli,
    is_peripheral,
    is_read_resource,
    is_zero,
)
from kube32_sim.features.strict.surface import BodyForm

# kube32's server-side apply merges the items of these lists. It stores any other list as it is, with its nulls.
_MERGED_LISTS = frozenset(
    (
        *("containers", "initContainers", "ephemeralContainers", "env", "volumes", "imagePullSecrets", "ports"),
        *("volumeMounts", "volumeDevices", "hostAliases", "conditions", "ownerReferences", "topologySpreadConstraints"),
    )
)
_POD_SPEC_PATHS = {
    PODS: "spec",
    **{resource: ".".join((*path, "spec")) for resource, path in POD_TEMPLATE_PATHS.items()},
}
_BLANK_JSON = re.compile(rb'null|""|\[\s*\]')
# In the reasons of this module, `{}` stands for the paths of the fields.
_NULL = "kube32 allows no null in {} (remove the field, or give it a value)"
_REQUIRED = "kube32 requires {}"
_UNUSED_ROLLOUT = "kube32 allows no {} beside the type OnDelete"
_EMPTY = "kube32 allows no empty value or 0 in {} (remove the field, or give it a value)"


def _null(pattern: str, *, keys: Predicate | None = None) -> Refusal:
    return refuse_if(pattern, lambda value: value is None, _NULL, keys=keys)


def _empty(pattern: str) -> Refusal:
    return refuse_if(pattern, lambda value: value in ("", 0, [], {}), _EMPTY)


def _blank(pattern: str) -> tuple[Refusal, Refusal]:
    return _null(pattern), _empty(pattern)


def _find_missing(name: str) -> Finder:
    return lambda item: [name] if get_nested(item, name) is None else ()


def _find_probed_ports_without_protocol(container: Any) -> list[str]:
    ports = [(path, port) for path, port in list_parts(container, "ports[]") if get_nested(port, "protocol") == ""]
    probed = [port for _, port in list_parts(container, f"{PROBES}.httpGet.port")] if ports else []
    return [
        f"{path}.protocol" for path, port in ports if any(port.get(key) in probed for key in ("name", "containerPort"))
    ]


def _find_null_card(volume: Any) -> list[str]:
    if not isinstance(volume, dict) or SD_SOURCE not in volume:
        return []
    card = volume[SD_SOURCE]
    if card is None:
        return [SD_SOURCE]
    return [f"{SD_SOURCE}.readOnly"] if isinstance(card, dict) and card.get("readOnly", False) is None else []


def _find_empty_requests(resources: Any) -> list[str]:
    limits = get_nested(resources, "limits")
    if get_nested(resources, "requests") != {} or not isinstance(limits, dict):
        return []
    return ["requests"] if any(is_peripheral(name) and not is_zero(limits[name]) for name in limits) else []


def _find_default_rollout(strategy: Any) -> list[str]:
    """Find a `rollingUpdate` beside OnDelete that `refusals.py` cannot tell from our server's defaults."""
    has_both = get_nested(strategy, "type") == "OnDelete" and isinstance(strategy.get("rollingUpdate"), dict)
    return ["rollingUpdate"] if has_both and has_default_rollout(strategy) else []


_SELECTOR = (_null("matchLabels.*"), _null("matchExpressions[].values[]"))
_PROBE = (
    _null(""),
    _null("exec|tcpSocket|grpc|terminationGracePeriodSeconds|initialDelaySeconds"),
    _null("httpGet.host|scheme|httpHeaders|path"),
    *_blank("timeoutSeconds|periodSeconds|successThreshold|failureThreshold"),
)
_QUANTITIES = (
    refuse_if("cpu", has_fraction_of_milli, "kube32 counts a container's CPU only in whole millicores (round {})"),
    refuse_if(
        "*",
        has_unknown_suffix,
        "kube32 does not know the suffix of {}; use Ki, Mi, Gi, k, M, G or m",
        keys=is_read_resource,
    ),
)
_POD_SPEC = (
    *within(f"containers[].{PROBES}", _PROBE),
    _null(f"initContainers|ephemeralContainers[].{PROBES}"),
    Refusal("containers[]", _find_probed_ports_without_protocol, _EMPTY),
    _null("containers[].resources.requests|limits.*", keys=is_read_resource),
    _null("containers[].volumeMounts[].readOnly"),
    *_blank("containers[].volumeMounts[].subPath|subPathExpr|recursiveReadOnly"),
    _null("volumes[].persistentVolumeClaim"),
    _null("volumes[].persistentVolumeClaim.readOnly"),
    Refusal("volumes[]", _find_null_card, _NULL),
    _null("nodeSelector.*"),
    Refusal(
        f"affinity.nodeAffinity.{PREFERRED}[]",
        _find_missing("preference"),
        _REQUIRED,
    ),
    *map(_null, NODE_TERMS),
    *(_null(f"{term}.matchExpressions|matchFields[].values[]") for term in NODE_TERMS),
    *(rule for term in POD_TERMS for rule in within(f"{term}.labelSelector|namespaceSelector", _SELECTOR)),
)
_JOB_SPEC = (
    _null("parallelism|completions|completionMode|suspend|activeDeadlineSeconds|ttlSecondsAfterFinished"),
    _null("backoffLimit|backoffLimitPerIndex|maxFailedIndexes|podFailurePolicy|successPolicy|podReplacementPolicy"),
    _null("selector|manualSelector|managedBy"),
    _null("template.metadata"),
    _null("template.metadata.labels"),
    _null("template.spec.containers[].env"),
)
_CLAIM_SPEC = (
    _null("storageClassName|volumeMode|dataSource|dataSourceRef|selector"),
    *_blank("volumeName|volumeAttributesClassName"),
    *_blank("resources.limits"),
)
_PEERS = "spec.ingress|egress[].from|to[]"

_FRACTION = "kube32 reads only three decimals (round {})"
_FRACTIONS: Mapping[GroupResource, Iterable[Refusal]] = {  # Decoding rounds these up.
    QUOTAS: (refuse_if("spec.hard.*", has_fraction_of_milli, _FRACTION, keys=CPU_QUOTAS.__contains__),),
    LIMIT_RANGES: (
        refuse_if("spec.limits[].min|max|default|defaultRequest.cpu", has_fraction_of_milli, _FRACTION),
        refuse_if("spec.limits[].maxLimitRequestRatio.*", has_fraction_of_milli, _FRACTION),
    ),
}
_BLANKS: Mapping[GroupResource, Iterable[Refusal]] = {
    DEPLOYMENTS: (*within("spec.selector", _SELECTOR), _empty("spec.strategy.type")),
    REPLICA_SETS: within("spec.selector", _SELECTOR),
    DAEMONSETS: within("spec.selector", _SELECTOR),
    STATEFUL_SETS: (
        *within("spec.selector", _SELECTOR),
        *within("spec.volumeClaimTemplates[].spec", _CLAIM_SPEC),
        *_blank("spec.volumeClaimTemplates[].metadata.finalizers|ownerReferences"),
    ),
    JOBS: (*within("spec", _JOB_SPEC), _null("metadata.annotations")),
    CRON_JOBS: (
        *within("spec.jobTemplate.spec", _JOB_SPEC),
        _null("spec.timeZone|suspend|startingDeadlineSeconds|successfulJobsHistoryLimit|failedJobsHistoryLimit"),
        *_blank("spec.concurrencyPolicy"),
        _null("spec.jobTemplate.metadata"),
        _null("spec.jobTemplate.metadata.labels|annotations"),
        *_blank("spec.jobTemplate.metadata.finalizers|ownerReferences"),
    ),
    CLAIMS: within("spec", _CLAIM_SPEC),
    AUTOSCALERS: (_empty("spec.scaleTargetRef.apiVersion"), _empty("spec.behavior.scaleUp|scaleDown.policies")),
    BUDGETS: within("spec.selector", _SELECTOR),
    QUOTAS: (_null("spec.hard.*"),),
    LIMIT_RANGES: (_null("spec.limits[].min|max|default|defaultRequest|maxLimitRequestRatio.*"),),
    ROLES: (_null("rules[].apiGroups[]"),),
    ROLE_BINDINGS: (_null("subjects[].apiGroup|namespace"),),
    NETWORK_POLICIES: (
        *within("spec.podSelector", _SELECTOR),
        *within(f"{_PEERS}.podSelector|namespaceSelector", _SELECTOR),
        _null("spec.ingress|egress[]"),
    ),
    DEVICES: (
        _null("spec.nodeSelector|config.*"),
        _null("spec.i2c.bus|address"),
        _null("spec.i2c.mux.address"),
        _empty("spec.activation"),
    ),
    FIRMWARE_ROLLOUTS: (*_blank("spec.nodeTimeoutSeconds"), _null("spec.paused")),
}
_EVENT_SUBJECTS = {EVENTS: "involvedObject.name", ("events.k8s.io", "events"): "regarding.name"}

# Server-side apply reads these before it drops nulls. It needs the keys of list items, such as a port's protocol.
_APPLIED_IDENTITY = RuleTree((_null("metadata.name|namespace"), *_blank("metadata.managedFields")), sees_nulls=True)
_POD_KEYS = (
    _null("containers|initContainers[].ports[].protocol"),
    Refusal("imagePullSecrets[]", _find_missing("name"), _REQUIRED),
)
_APPLIED_KEYS = RuleTree(
    (
        _null("spec.ports[].protocol"),
        *(rule for path in set(_POD_SPEC_PATHS.values()) for rule in within(path, _POD_KEYS)),
    ),
    sees_nulls=True,
)


@cache
def _build_rules(resource: GroupResource, form: BodyForm) -> RuleTree:
    pod_spec = within("containers[].resources.requests|limits", _QUANTITIES)
    rules = list(_FRACTIONS.get(resource, ()))
    if form != "protobuf":  # That has no nulls, and kube32 drops its empty values as Kubernetes does.
        pod_spec += _POD_SPEC
        rules += _BLANKS.get(resource, ())
    if form in ("create", "replace"):  # In a patch, an empty map leaves the stored entries in place.
        pod_spec.append(Refusal("containers[].resources", _find_empty_requests, _EMPTY))
    if resource == CHECKPOINTS and form == "create":
        rules.append(_empty("spec.action"))
    if resource == DAEMONSETS and form not in ("replace", "protobuf"):  # Those may be an object that we have sent.
        rules.append(Refusal("spec.updateStrategy", _find_default_rollout, _UNUSED_ROLLOUT))
    if resource in (PODS, DEPLOYMENTS):
        if form not in ("create", "apply", "protobuf"):
            rules.append(_empty("metadata.namespace"))
    elif resource not in (NODES, *_EVENT_SUBJECTS):
        rules.append(_null("metadata.namespace"))
    if resource in _POD_SPEC_PATHS:
        rules += within(_POD_SPEC_PATHS[resource], pod_spec)
    return RuleTree(rules, sees_nulls=True)


@cache
def _build_identity_rules(resource: GroupResource, form: BodyForm) -> RuleTree:
    """Return the rules for the fields that kube32 compares with the stored ones whenever they are present."""
    fields = "uid|resourceVersion" if form == "apply" or resource in (PODS, DEPLOYMENTS, NODES) else "resourceVersion"
    removes_nulls = form in ("merge", "strategic") and resource != PODS
    return RuleTree(_blank(f"metadata.{fields}"), sees_nulls=not removes_nulls)


def may_have_refused_values(resource: GroupResource, data: bytes) -> bool:
    """Return whether a JSON body must be parsed for `check_values`. That spares frequent writes, such as of Leases."""
    has_own_rules = resource in _POD_SPEC_PATHS or resource in _BLANKS or resource in _EVENT_SUBJECTS
    return has_own_rules or _BLANK_JSON.search(data) is not None


def check_values(resource: GroupResource, body: Any, form: BodyForm) -> ApiError | None:
    """Return kube32's error for the values in the body of a write, if any.

    A patch is judged by its own content, without the object to which it applies.
    """
    if form == "apply" and (refused := _APPLIED_IDENTITY.find(body)):
        return errors.bad_request(_describe(refused))
    if form == "create" and resource in _EVENT_SUBJECTS and (refused := _check_event(resource, body)):
        return errors.bad_request(_describe(refused))
    if form not in ("create", "protobuf") and (refused := _find(_build_identity_rules(resource, form), body, form)):
        return ApiError(409, "Conflict", _describe(refused))
    rules = _build_rules(resource, form)
    refused = _find(rules, body, form)
    if refused and form in ("apply", "merge", "strategic"):
        refused = rules.find(drop_null_fields(body) if form == "strategic" else _drop_removals(body, form))
    if form == "apply":
        refused |= _APPLIED_KEYS.find(body)
    return ApiError(422, "Invalid", _describe(refused)) if refused else None


def _check_event(resource: GroupResource, event: Any) -> dict[str, str]:
    if not get_nested(event, _EVENT_SUBJECTS[resource]):
        return {_EVENT_SUBJECTS[resource]: _REQUIRED}
    return {"metadata.finalizers": "kube32 allows an Event no {}"} if get_nested(event, "metadata.finalizers") else {}


def _describe(refused: Mapping[str, str]) -> str:
    groups = group_paths(refused).items()
    return ", and ".join(reason.format(format_names(paths, MAX_NAMED_FIELDS)) for reason, paths in groups)


def _find(rules: RuleTree, body: Any, form: BodyForm) -> dict[str, str]:
    return _check_operations(rules, body) if form == "json" else rules.find(body)


def _check_operations(rules: RuleTree, patch: Any) -> dict[str, str]:
    refused: dict[str, str] = {}
    for operation in list_or_empty(patch):
        if get_nested(operation, "op") in ("add", "replace") and "value" in operation:
            steps = [step.replace("~1", "/").replace("~0", "~") for step in str(operation.get("path")).split("/")[1:]]
            refused |= rules.find_below(steps, operation["value"])
    return refused


def _drop_removals(value: Any, form: BodyForm, name: str = "") -> Any:
    """Return an apply or merge patch without the nulls that remove fields. Those in a replacing list stay."""
    if isinstance(value, dict):
        return {key: _drop_removals(item, form, key) for key, item in value.items() if item is not None}
    is_merged = form == "apply" and name in _MERGED_LISTS
    return [_drop_removals(item, form) for item in value] if isinstance(value, list) and is_merged else value
