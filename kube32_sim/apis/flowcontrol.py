"""Validation and write strategies for FlowSchema and PriorityLevelConfiguration."""

import math

from kube32_sim.apimachinery.errors import (
    FieldError,
    forbidden_field,
    invalid_value,
    not_supported,
    required,
)
from kube32_sim.apimachinery.strategy import Strategy, WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.validation import names
from kube32_sim.apis.base_strategies import ALL_METADATA, SpecStrategy
from kube32_sim.apis.validation import (
    record_unique,
    validate_each,
    validate_format,
    validate_lone_wildcard,
    validate_non_negative,
    validate_required,
)

# Validation follows upstream's `pkg/apis/flowcontrol/validation`.

_VERBS = ("create", "delete", "deletecollection", "get", "list", "patch", "proxy", "update", "watch")
_DISTINGUISHER_METHODS = ("ByNamespace", "ByUser")
_SUBJECT_FIELDS = {"Group": "group", "ServiceAccount": "serviceAccount", "User": "user"}
_LOWEST_PRECEDENCE = 10_000
_MAX_QUEUES = 10_000_000
_HASH_BITS = 60
EXEMPT = "exempt"


def validate_flow_schema(obj: JsonObject) -> list[FieldError]:
    spec = obj["spec"]
    path = "spec"
    precedence = spec.get("matchingPrecedence", 0)
    subpath = f"{path}.matchingPrecedence"
    errors: list[FieldError] = []
    if precedence <= 0:
        errors.append(invalid_value(subpath, precedence, "must be a positive value"))
    if precedence > _LOWEST_PRECEDENCE:
        errors.append(invalid_value(subpath, precedence, f"must not be greater than {_LOWEST_PRECEDENCE}"))
    if precedence == 1 and obj["metadata"].get("name") != EXEMPT:
        errors.append(
            invalid_value(subpath, precedence, "only the schema named 'exempt' may have matchingPrecedence 1")
        )
    method = spec.get("distinguisherMethod")
    if method is not None and method.get("type", "") not in _DISTINGUISHER_METHODS:
        formatted = {"Type": method.get("type", "")}
        errors.append(not_supported(f"{path}.distinguisherMethod.type", formatted, _DISTINGUISHER_METHODS))
    name = (spec.get("priorityLevelConfiguration") or {}).get("name", "")
    subpath = f"{path}.priorityLevelConfiguration.name"
    errors += validate_required(name, names.validate_dns1123_subdomain, subpath, "must reference a priority level")
    errors += validate_each(spec.get("rules"), _validate_rule, f"{path}.rules")
    return errors + validate_flow_control_status(obj)


def _validate_rule(rule: JsonObject, path: str) -> list[FieldError]:
    errors = validate_each(rule.get("subjects"), _validate_subject, f"{path}.subjects")
    if not rule.get("subjects"):
        errors.append(required(f"{path}.subjects", "subjects must contain at least one value"))
    if not rule.get("resourceRules") and not rule.get("nonResourceRules"):
        errors.append(required(path, "at least one of resourceRules and nonResourceRules has to be non-empty"))
    errors += validate_each(rule.get("resourceRules"), _validate_resource_rule, f"{path}.resourceRules")
    return errors + validate_each(rule.get("nonResourceRules"), _validate_url_rule, f"{path}.nonResourceRules")


def _validate_subject(subject: JsonObject, path: str) -> list[FieldError]:
    kind = subject.get("kind", "")
    if kind not in _SUBJECT_FIELDS:
        return [not_supported(f"{path}.kind", kind, sorted(_SUBJECT_FIELDS))]
    field = _SUBJECT_FIELDS[kind]
    identity = subject.get(field)
    if identity is None:
        errors = [required(f"{path}.{field}", f"{field} is required when subject kind is '{kind}'")]
    elif kind == "ServiceAccount":
        errors = _validate_service_account(identity, f"{path}.{field}")
    else:
        errors = _validate_subject_name(identity, f"{path}.{field}")
    for other in ("ServiceAccount", "User", "Group"):
        name = _SUBJECT_FIELDS[other]
        if other != kind and subject.get(name) is not None:
            reason = f"{name} is forbidden when subject kind is not '{other}'"
            errors.append(forbidden_field(f"{path}.{name}", reason))
    return errors


def _validate_subject_name(identity: JsonObject, path: str) -> list[FieldError]:
    return [] if identity.get("name") else [required(f"{path}.name")]


def _validate_service_account(identity: JsonObject, path: str) -> list[FieldError]:
    name = identity.get("name", "")
    namespace = identity.get("namespace", "")
    errors = _validate_subject_name(identity, path)
    if name not in ("", "*"):
        errors += validate_format(name, names.validate_dns1123_subdomain, f"{path}.name")
    return errors + validate_required(
        namespace, names.validate_dns1123_label, f"{path}.namespace", "must specify namespace for service account"
    )


def _validate_verbs(rule: JsonObject, path: str) -> list[FieldError]:
    verbs = rule.get("verbs") or []
    if not verbs:
        return [required(f"{path}.verbs", "verbs must contain at least one value")]
    if "*" in verbs:
        return validate_lone_wildcard(verbs, f"{path}.verbs", "verbs")
    return [] if set(verbs) <= set(_VERBS) else [not_supported(f"{path}.verbs", list(verbs), _VERBS)]


def _validate_url_rule(rule: JsonObject, path: str) -> list[FieldError]:
    urls = rule.get("nonResourceURLs") or []
    subpath = f"{path}.nonResourceURLs"
    errors = _validate_verbs(rule, path)
    if not urls:
        return [*errors, required(subpath, "nonResourceURLs must contain at least one value")]
    if "*" in urls:
        return errors + validate_lone_wildcard(urls, subpath, "non-resource URLs")
    reasons = [(index, url, _find_url_error(url)) for index, url in enumerate(urls)]
    return errors + [invalid_value(f"{subpath}[{index}]", url, reason) for index, url, reason in reasons if reason]


def _find_url_error(url: str) -> str:
    if not url:
        return "must not be empty"
    if not url.startswith("/"):
        return "must start with slash"
    if " " in url:
        return "must not contain white-space"
    if "//" in url:
        return "must not contain double slash"
    wildcards = url.count("*")
    return (
        "wildcard can only do suffix matching" if wildcards > 1 or (wildcards == 1 and not url.endswith("/*")) else ""
    )


def _validate_resource_rule(rule: JsonObject, path: str) -> list[FieldError]:
    errors = _validate_verbs(rule, path)
    for field, singular, plural in (("apiGroups", "api group", "api groups"), ("resources", "resource", "resources")):
        items = rule.get(field) or []
        if not items:
            errors.append(required(f"{path}.{field}", f"resource rules must supply at least one {singular}"))
        errors += validate_lone_wildcard(items, f"{path}.{field}", plural)
    namespaces = rule.get("namespaces") or []
    subpath = f"{path}.namespaces"
    if not namespaces and not rule.get("clusterScope"):
        reason = "resource rules that are not cluster scoped must supply at least one namespace"
        return [*errors, required(subpath, reason)]
    if "*" in namespaces:
        return errors + validate_lone_wildcard(namespaces, subpath, "namespaces")
    prefix = "each member of this list must be '*' or a DNS-1123 label; "
    return errors + [
        invalid_value(f"{subpath}[{index}]", name, f"{prefix}{reason}")
        for index, name in enumerate(namespaces)
        for reason in names.validate_dns1123_label(name)
    ]


def validate_flow_control_status(obj: JsonObject) -> list[FieldError]:
    """Validate the status conditions of a FlowSchema or PriorityLevelConfiguration."""
    errors: list[FieldError] = []
    seen: set[str] = set()
    for index, condition in enumerate((obj.get("status") or {}).get("conditions") or ()):
        path = f"status.conditions[{index}].type"
        kind = condition.get("type", "")
        errors += record_unique(kind, seen, path)
        if not kind:
            errors.append(required(path))
    return errors


def validate_priority_level(obj: JsonObject) -> list[FieldError]:
    spec = obj["spec"]
    name = obj["metadata"].get("name", "")
    path = "spec"
    kind = spec.get("type", "")
    limited = spec.get("limited")
    exempt = spec.get("exempt")
    errors: list[FieldError] = []
    if (name == EXEMPT) != (kind == "Exempt"):
        errors.append(invalid_value(f"{path}.type", kind, "must be 'Exempt' if and only if `name` is 'exempt'"))
    if kind == "Exempt":
        if limited is not None:
            errors.append(forbidden_field(f"{path}.limited", "must be nil if the type is not Limited"))
        if exempt is not None:
            errors += _validate_shares(exempt, f"{path}.exempt") + _validate_lendable_percent(exempt, f"{path}.exempt")
    elif kind == "Limited":
        if exempt is not None:
            errors.append(forbidden_field(f"{path}.exempt", "must be nil if the type is Limited"))
        if limited is None:
            errors.append(required(f"{path}.limited", "must not be empty when type is Limited"))
        else:
            errors += _validate_limited_config(limited, f"{path}.limited")
    else:
        errors.append(not_supported(f"{path}.type", kind, ("Exempt", "Limited")))
    return errors + validate_flow_control_status(obj)


def _validate_shares(config: JsonObject, path: str) -> list[FieldError]:
    return validate_non_negative(config, path, "nominalConcurrencyShares", detail="must be a non-negative integer")


def _validate_lendable_percent(config: JsonObject, path: str) -> list[FieldError]:
    share = config.get("lendablePercent")
    if share is None or 0 <= share <= 100:
        return []
    return [invalid_value(f"{path}.lendablePercent", share, names.format_range_error(0, 100))]


def _validate_limited_config(limited: JsonObject, path: str) -> list[FieldError]:
    errors = _validate_shares(limited, path)
    errors += _validate_limit_response(limited.get("limitResponse") or {}, f"{path}.limitResponse")
    errors += _validate_lendable_percent(limited, path)
    reason = "if specified, must be a non-negative integer"
    return errors + validate_non_negative(limited, path, "borrowingLimitPercent", detail=reason)


def _validate_limit_response(response: JsonObject, path: str) -> list[FieldError]:
    kind = response.get("type", "")
    queuing = response.get("queuing")
    if kind == "Reject":
        reason = "must be nil if limited.limitResponse.type is not Limited"
        return [forbidden_field(f"{path}.queuing", reason)] if queuing is not None else []
    if kind != "Queue":
        return [not_supported(f"{path}.type", kind, ("Queue", "Reject"))]
    if queuing is None:
        return [required(f"{path}.queuing", "must not be empty if limited.limitResponse.type is Limited")]
    return _validate_queuing(queuing, f"{path}.queuing")


def _validate_queuing(queuing: JsonObject, path: str) -> list[FieldError]:
    length, queues, hand_size = (queuing.get(field, 0) for field in ("queueLengthLimit", "queues", "handSize"))
    errors: list[FieldError] = []
    if length <= 0:
        errors.append(invalid_value(f"{path}.queueLengthLimit", length, "must be positive"))
    if queues <= 0:
        errors.append(invalid_value(f"{path}.queues", queues, "must be positive"))
    elif queues > _MAX_QUEUES:
        errors.append(invalid_value(f"{path}.queues", queues, f"must not be greater than {_MAX_QUEUES}"))
    subpath = f"{path}.handSize"
    if hand_size <= 0:
        errors.append(invalid_value(subpath, hand_size, "must be positive"))
    elif hand_size > queues:
        errors.append(invalid_value(subpath, hand_size, f"should not be greater than queues ({queues})"))
    elif math.ceil(math.log2(queues) * hand_size) > _HASH_BITS:
        reason = (
            f"required entropy bits of deckSize {queues} and handSize {hand_size} "
            f"should not be greater than {_HASH_BITS}"
        )
        errors.append(invalid_value(subpath, hand_size, reason))
    return errors


class _FlowControlStrategy(SpecStrategy):
    """The status rules that both kinds of this group share."""

    status_reset_metadata = (*ALL_METADATA, "uid", "deletionGracePeriodSeconds")

    def validate_status_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        return validate_flow_control_status(obj)


class FlowSchemaStrategy(_FlowControlStrategy):
    """Write strategy for FlowSchema objects."""

    def set_spec_defaults(self, obj: JsonObject, spec: JsonObject) -> None:
        if not spec.get("matchingPrecedence"):
            spec["matchingPrecedence"] = 1000

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        return validate_flow_schema(obj)


class PriorityLevelConfigurationStrategy(_FlowControlStrategy):
    """Write strategy for PriorityLevelConfiguration objects."""

    def set_spec_defaults(self, obj: JsonObject, spec: JsonObject) -> None:
        exempt = spec.get("exempt")
        limited = spec.get("limited")
        if exempt is not None:
            exempt.setdefault("nominalConcurrencyShares", 0)
            exempt.setdefault("lendablePercent", 0)
        if limited is not None:
            limited.setdefault("nominalConcurrencyShares", 30)
            limited.setdefault("lendablePercent", 0)
            queuing = (limited.get("limitResponse") or {}).get("queuing")
            if queuing is not None:
                for field, value in (("queues", 64), ("queueLengthLimit", 50), ("handSize", 8)):
                    if not queuing.get(field):
                        queuing[field] = value

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        return validate_priority_level(obj)


_GROUP = "flowcontrol.apiserver.k8s.io"


STRATEGIES: dict[tuple[str, str], Strategy] = {
    (_GROUP, "FlowSchema"): FlowSchemaStrategy(),
    (_GROUP, "PriorityLevelConfiguration"): PriorityLevelConfigurationStrategy(),
}
