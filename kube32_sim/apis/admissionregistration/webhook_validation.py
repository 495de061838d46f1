"""Validate webhook configurations, and the request matching rules that they share with admission policies.

Rules and messages follow upstream's `pkg/apis/admissionregistration/validation` and apiserver's `pkg/util/webhook`.
"""

from collections.abc import Sequence
from urllib.parse import urlsplit

from kube32_sim.apimachinery.errors import FieldError, duplicate, invalid_value, required
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.validation import names
from kube32_sim.apis.admissionregistration import DRY_RUN_SIDE_EFFECTS, REVIEW_VERSIONS
from kube32_sim.apis.admissionregistration.expressions import Expression, ExpressionCompiler
from kube32_sim.apis.cel.types import BOOL
from kube32_sim.apis.validation import (
    record_unique,
    validate_each,
    validate_format,
    validate_label_selector,
    validate_lone_wildcard,
    validate_max_items,
    validate_optional_enum,
    validate_pointer_enum,
    validate_required,
)

FAILURE_POLICIES = ("Fail", "Ignore")
_MATCH_POLICIES = ("Equivalent", "Exact")
REINVOCATION_POLICIES = ("IfNeeded", "Never")
OPERATIONS = ("*", "CONNECT", "CREATE", "DELETE", "UPDATE")
_SCOPES = ("*", "Cluster", "Namespaced")
_MAX_CONDITIONS = 64
_URL_FORMAT_HINT = "; desired format: https://host[/path]"


def validate_webhooks(obj: JsonObject) -> list[FieldError]:
    errors: list[FieldError] = []
    seen: set[str] = set()
    for index, webhook in enumerate(obj.get("webhooks") or ()):
        path = f"webhooks[{index}]"
        name = webhook.get("name", "")
        errors += _validate_webhook(webhook, path)
        errors += validate_review_versions(
            webhook.get("admissionReviewVersions") or [], f"{path}.admissionReviewVersions"
        )
        if name:
            errors += record_unique(name, seen, f"{path}.name")
    return errors


def _validate_webhook(webhook: JsonObject, path: str) -> list[FieldError]:
    errors = validate_fully_qualified_name(webhook.get("name", ""), f"{path}.name")
    errors += validate_each(webhook.get("rules"), validate_rule, f"{path}.rules")
    errors += validate_optional_enum(webhook.get("failurePolicy"), FAILURE_POLICIES, f"{path}.failurePolicy")
    errors += validate_optional_enum(webhook.get("matchPolicy"), _MATCH_POLICIES, f"{path}.matchPolicy")
    if webhook.get("sideEffects") is None:
        errors.append(required(f"{path}.sideEffects", f"must specify one of {', '.join(DRY_RUN_SIDE_EFFECTS)}"))
    errors += validate_optional_enum(webhook.get("sideEffects"), DRY_RUN_SIDE_EFFECTS, f"{path}.sideEffects")
    seconds = webhook.get("timeoutSeconds", 10)
    if not 1 <= seconds <= 30:
        reason = "the timeout value must be between 1 and 30 seconds"
        errors.append(invalid_value(f"{path}.timeoutSeconds", seconds, reason))
    for field in ("namespaceSelector", "objectSelector"):
        errors += validate_label_selector(webhook.get(field), f"{path}.{field}")
    errors += validate_optional_enum(
        webhook.get("reinvocationPolicy"), REINVOCATION_POLICIES, f"{path}.reinvocationPolicy"
    )
    errors += validate_client_config(webhook.get("clientConfig") or {}, f"{path}.clientConfig")
    return errors + validate_match_conditions(webhook, f"{path}.matchConditions")


def validate_fully_qualified_name(name: str, path: str) -> list[FieldError]:
    """Validate a domain name that must have at least three segments."""
    if not name:
        return [required(path)]
    if reasons := names.validate_dns1123_subdomain(name):
        return [invalid_value(path, name, ",".join(reasons))]
    if len(name.split(".")) < 3:
        return [invalid_value(path, name, "should be a domain with at least three segments separated by dots")]
    return []


def validate_review_versions(versions: Sequence[str], path: str) -> list[FieldError]:
    supported = ", ".join(REVIEW_VERSIONS)
    if not versions:
        return [required(path, f"must specify one of {supported}")]
    errors: list[FieldError] = []
    for index, version in enumerate(versions):
        if version in versions[:index]:
            errors.append(invalid_value(f"{path}[{index}]", version, "duplicate version"))
        else:
            errors += validate_format(version, names.validate_dns1035_label, f"{path}[{index}]")
    if not any(version in REVIEW_VERSIONS for version in versions):
        errors.append(invalid_value(path, list(versions), f"must include at least one of {supported}"))
    return errors


def validate_client_config(config: JsonObject, path: str) -> list[FieldError]:
    """Validate a webhook's clientConfig, which needs exactly one of `url` and `service`."""
    url = config.get("url")
    service = config.get("service")
    if (url is None) == (service is None):
        return [required(path, "exactly one of url or service is required")]
    return _validate_url(url, f"{path}.url") if url is not None else _validate_service(service or {}, f"{path}.service")


def _validate_url(url: str, path: str) -> list[FieldError]:
    try:
        parts = urlsplit(url)
    except ValueError as error:
        return [required(path, f"url must be a valid URL: {error}{_URL_FORMAT_HINT}")]
    errors: list[FieldError] = []
    if parts.scheme != "https":
        errors.append(invalid_value(path, parts.scheme, f"'https' is the only allowed URL scheme{_URL_FORMAT_HINT}"))
    user, separator, host = parts.netloc.rpartition("@")
    if not host:
        errors.append(invalid_value(path, host, f"host must be specified{_URL_FORMAT_HINT}"))
    if separator:
        errors.append(invalid_value(path, user, "user information is not permitted in the URL"))
    if parts.fragment:
        errors.append(invalid_value(path, parts.fragment, "fragments are not permitted in the URL"))
    if parts.query:
        errors.append(invalid_value(path, parts.query, "query parameters are not permitted in the URL"))
    return errors


def _validate_service(service: JsonObject, path: str) -> list[FieldError]:
    """Validate a service reference. As in upstream, the errors for a missing name and namespace are swapped."""
    errors: list[FieldError] = []
    if not service.get("namespace"):
        errors.append(required(f"{path}.name"))
    if not service.get("name"):
        errors.append(required(f"{path}.namespace"))
    port = service.get("port", 0)
    if reasons := names.validate_port_number(port):
        errors.append(invalid_value(f"{path}.port", port, f"port is not valid: {', '.join(reasons)}"))
    return errors + _validate_service_path(service.get("path", ""), f"{path}.path")


def _validate_service_path(text: str, path: str) -> list[FieldError]:
    if text in ("", "/"):
        return []
    errors = [] if text.startswith("/") else [invalid_value(path, text, "must start with a '/'")]
    for index, segment in enumerate(text[1:].removesuffix("/").split("/")):
        reasons = (
            [f": {reason}" for reason in names.validate_dns1123_subdomain(segment)]
            if segment
            else [" may not be empty"]
        )
        errors += [invalid_value(path, text, f"segment[{index}]{reason}") for reason in reasons]
    return errors


def validate_rule(rule: JsonObject, path: str) -> list[FieldError]:
    """Validate the operations, groups, versions, resources and scope of an admission rule."""
    operations = rule.get("operations") or []
    errors = [] if operations else [required(f"{path}.operations")]
    errors += validate_lone_wildcard(operations, f"{path}.operations", "operations")
    for index, operation in enumerate(operations):
        errors += validate_optional_enum(operation, OPERATIONS, f"{path}.operations[{index}]")
    groups = rule.get("apiGroups") or []
    versions = rule.get("apiVersions") or []
    errors += [] if groups else [required(f"{path}.apiGroups")]
    errors += validate_lone_wildcard(groups, f"{path}.apiGroups", "API groups")
    errors += [] if versions else [required(f"{path}.apiVersions")]
    errors += validate_lone_wildcard(versions, f"{path}.apiVersions", "API versions")
    errors += [required(f"{path}.apiVersions[{index}]") for index, entry in enumerate(versions) if not entry]
    errors += _validate_resources(rule.get("resources") or [], f"{path}.resources")
    return errors + validate_optional_enum(rule.get("scope"), _SCOPES, f"{path}.scope")


def _validate_resources(resources: Sequence[str], path: str) -> list[FieldError]:
    """Validate a rule's resources and check for entries that overlap with a wildcard.

    Some overlaps depend on order: `pods/log` is rejected after `pods/*`, but not before it.
    """
    errors = [] if resources else [required(path)]
    wild_subresources: set[str] = set()
    wild_resources: set[str] = set()
    plain = False
    for index, entry in enumerate(resources):
        if not entry:
            errors.append(required(f"{path}[{index}]"))
            continue
        resource, slash, subresource = entry.partition("/")
        if not slash:
            plain = entry != "*"
            continue
        if resource in wild_subresources:
            reason = f"if '{resource}/*' is present, must not specify {entry}"
            errors.append(invalid_value(f"{path}[{index}]", entry, reason))
        if subresource in wild_resources:
            reason = f"if '*/{subresource}' is present, must not specify {entry}"
            errors.append(invalid_value(f"{path}[{index}]", entry, reason))
        if subresource == "*":
            wild_subresources.add(resource)
        if resource == "*":
            wild_resources.add(subresource)
    if len(resources) > 1 and "*/*" in resources:
        errors.append(invalid_value(path, list(resources), "if '*/*' is present, must not specify other resources"))
    if "*" in resources and plain:
        reason = "if '*' is present, must not specify other resources without subresources"
        errors.append(invalid_value(path, list(resources), reason))
    return errors


def validate_match_conditions(owner: JsonObject, path: str, *, params: bool = False) -> list[FieldError]:
    """Validate and compile the matchConditions of a webhook or policy. Set `params` if they may use that variable."""
    conditions = owner.get("matchConditions") or ()
    compiler = ExpressionCompiler(params=params)
    errors = validate_max_items(conditions, path, _MAX_CONDITIONS)
    seen: set[str] = set()
    for index, condition in enumerate(conditions):
        item_path = f"{path}[{index}]"
        name = condition.get("name", "")
        expression = condition.get("expression", "").strip()
        if expression:
            errors += validate_expression(compiler.compile(expression, returns=(BOOL,)), f"{item_path}.expression")
        else:
            errors.append(required(f"{item_path}.expression"))
        errors += validate_required(name, names.validate_qualified_name, f"{item_path}.name")
        if name:
            errors += record_unique(name, seen, f"{item_path}.name")
    return errors


def validate_expression(expression: Expression, path: str, original: str = "") -> list[FieldError]:
    """Return a field error if the expression failed to compile.

    The error shows `original` as the invalid value, or the compiled source if `original` is empty.
    """
    if expression.compile_error:
        return [invalid_value(path, original or expression.source, expression.compile_error)]
    return []


def validate_match_resources(match: JsonObject | None, path: str) -> list[FieldError]:
    """Validate the MatchResources of an admission policy or binding."""
    if match is None:
        return []
    errors = validate_pointer_enum(match.get("matchPolicy"), _MATCH_POLICIES, f"{path}.matchPolicy")
    for field in ("namespaceSelector", "objectSelector"):
        errors += validate_label_selector(match.get(field), f"{path}.{field}")
    for field in ("resourceRules", "excludeResourceRules"):
        for index, rule in enumerate(match.get(field) or ()):
            item_path = f"{path}.{field}[{index}]"
            errors += _validate_resource_names(
                rule.get("resourceNames") or [], f"{item_path}.resourceNames"
            ) + validate_rule(rule, item_path)
    return errors


def _validate_resource_names(resource_names: Sequence[str], path: str) -> list[FieldError]:
    errors: list[FieldError] = []
    for index, name in enumerate(resource_names):
        errors += validate_format(name, names.validate_path_segment, f"{path}[{index}]")
        if name in resource_names[:index]:
            errors.append(duplicate(f"{path}[{index}]", name))
    return errors
