"""Validation of webhook configurations, and of what webhooks and admission policies have in common: which requests they
are for.

Rules, order and words are upstream's `pkg/apis/admissionregistration/validation` and apiserver's `util/webhook`.
"""

from __future__ import annotations

from collections.abc import Sequence
from urllib.parse import SplitResult, urlsplit

from kube32_sim.apimachinery.errors import FieldError, duplicate, invalid_value, not_supported, required, too_many
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.validation import names
from kube32_sim.apis.admissionregistration.expressions import Expression, ExpressionCompiler
from kube32_sim.apis.cel.types import BOOL
from kube32_sim.apis.validation import validate_label_selector, validate_lone_wildcard

FAILURE_POLICIES = ("Fail", "Ignore")
_MATCH_POLICIES = ("Equivalent", "Exact")
REINVOCATION_POLICIES = ("IfNeeded", "Never")
_SIDE_EFFECTS = ("None", "NoneOnDryRun")
OPERATIONS = ("*", "CONNECT", "CREATE", "DELETE", "UPDATE")
_SCOPES = ("*", "Cluster", "Namespaced")
_REVIEW_VERSIONS = ("v1", "v1beta1")
_MAX_CONDITIONS = 64
_URL_FORMAT_HINT = "; desired format: https://host[/path]"


def validate_webhooks(obj: JsonObject) -> list[FieldError]:
    found: list[FieldError] = []
    seen: set[str] = set()
    for index, webhook in enumerate(obj.get("webhooks") or ()):
        path, name = f"webhooks[{index}]", webhook.get("name", "")
        found += _validate_webhook(webhook, path)
        found += _validate_review_versions(
            webhook.get("admissionReviewVersions") or [], f"{path}.admissionReviewVersions"
        )
        if name and name in seen:
            found.append(duplicate(f"{path}.name", name))
        seen.add(name)
    return found


def validate_optional_enum(owner: JsonObject, path: str, field: str, supported: Sequence[str]) -> list[FieldError]:
    """A field that may be missing, or else is one of `supported`."""
    value = owner.get(field)
    return [] if value is None or value in supported else [not_supported(f"{path}.{field}", value, supported)]


def _validate_webhook(webhook: JsonObject, path: str) -> list[FieldError]:
    found = validate_fully_qualified(webhook.get("name", ""), f"{path}.name")
    for index, rule in enumerate(webhook.get("rules") or ()):
        found += validate_rule(rule, f"{path}.rules[{index}]")
    found += validate_optional_enum(webhook, path, "failurePolicy", FAILURE_POLICIES)
    found += validate_optional_enum(webhook, path, "matchPolicy", _MATCH_POLICIES)
    if webhook.get("sideEffects") is None:
        found.append(required(f"{path}.sideEffects", f"must specify one of {', '.join(_SIDE_EFFECTS)}"))
    found += validate_optional_enum(webhook, path, "sideEffects", _SIDE_EFFECTS)
    seconds = webhook.get("timeoutSeconds", 10)
    if not 1 <= seconds <= 30:
        reason = "the timeout value must be between 1 and 30 seconds"
        found.append(invalid_value(f"{path}.timeoutSeconds", seconds, reason))
    for field in ("namespaceSelector", "objectSelector"):
        found += validate_label_selector(webhook.get(field), f"{path}.{field}")
    found += validate_optional_enum(webhook, path, "reinvocationPolicy", REINVOCATION_POLICIES)
    found += validate_client_config(webhook.get("clientConfig") or {}, f"{path}.clientConfig")
    return found + validate_match_conditions(webhook, f"{path}.matchConditions")


def validate_fully_qualified(name: str, path: str) -> list[FieldError]:
    """A name with at least three parts between dots."""
    if not name:
        return [required(path)]
    if reasons := names.validate_dns1123_subdomain(name):
        return [invalid_value(path, name, ",".join(reasons))]
    if len(name.split(".")) < 3:
        return [invalid_value(path, name, "should be a domain with at least three segments separated by dots")]
    return []


def _validate_review_versions(versions: Sequence[str], path: str) -> list[FieldError]:
    known = ", ".join(_REVIEW_VERSIONS)
    if not versions:
        return [required(path, f"must specify one of {known}")]
    found: list[FieldError] = []
    for index, version in enumerate(versions):
        if version in versions[:index]:
            found.append(invalid_value(f"{path}[{index}]", version, "duplicate version"))
        else:
            found += [
                invalid_value(f"{path}[{index}]", version, reason) for reason in names.validate_dns1035_label(version)
            ]
    if not any(version in _REVIEW_VERSIONS for version in versions):
        found.append(invalid_value(path, list(versions), f"must include at least one of {known}"))
    return found


def validate_client_config(config: JsonObject, path: str) -> list[FieldError]:
    """Where a webhook is called: exactly one of a URL and a service."""
    url, service = config.get("url"), config.get("service")
    if (url is None) == (service is None):
        return [required(path, "exactly one of url or service is required")]
    return _validate_url(url, f"{path}.url") if url is not None else _validate_service(service or {}, f"{path}.service")


def _validate_url(url: str, path: str) -> list[FieldError]:
    try:
        parts = urlsplit(url)
    except ValueError as error:
        return [required(path, f"url must be a valid URL: {error}{_URL_FORMAT_HINT}")]
    found: list[FieldError] = []
    if parts.scheme != "https":
        found.append(invalid_value(path, parts.scheme, f"'https' is the only allowed URL scheme{_URL_FORMAT_HINT}"))
    user, at, host = parts.netloc.rpartition("@")
    if not host:
        found.append(invalid_value(path, host, f"host must be specified{_URL_FORMAT_HINT}"))
    if at:
        found.append(invalid_value(path, user, "user information is not permitted in the URL"))
    return found + _validate_no_url_extras(parts, path)


def _validate_no_url_extras(parts: SplitResult, path: str) -> list[FieldError]:
    found: list[FieldError] = []
    if parts.fragment:
        found.append(invalid_value(path, parts.fragment, "fragments are not permitted in the URL"))
    if parts.query:
        found.append(invalid_value(path, parts.query, "query parameters are not permitted in the URL"))
    return found


def _validate_service(service: JsonObject, path: str) -> list[FieldError]:
    """Upstream mixes up name and namespace: the one that is missing is told as the other."""
    found: list[FieldError] = []
    if not service.get("namespace"):
        found.append(required(f"{path}.name"))
    if not service.get("name"):
        found.append(required(f"{path}.namespace"))
    port = service.get("port", 0)
    if reasons := names.validate_port_number(port):
        found.append(invalid_value(f"{path}.port", port, f"port is not valid: {', '.join(reasons)}"))
    return found + _validate_service_path(service.get("path", ""), f"{path}.path")


def _validate_service_path(text: str, path: str) -> list[FieldError]:
    if text in ("", "/"):
        return []
    if text == "//":
        return [invalid_value(path, text, "segment[0] may not be empty")]
    found = [] if text.startswith("/") else [invalid_value(path, text, "must start with a '/'")]
    for index, step in enumerate(text[1:].removesuffix("/").split("/")):
        reasons = (
            [f": {reason}" for reason in names.validate_dns1123_subdomain(step)] if step else [" may not be empty"]
        )
        found += [invalid_value(path, text, f"segment[{index}]{reason}") for reason in reasons]
    return found


def validate_rule(rule: JsonObject, path: str) -> list[FieldError]:
    """Operations on resources that a webhook or policy is called for."""
    operations = rule.get("operations") or []
    found = [] if operations else [required(f"{path}.operations")]
    found += validate_lone_wildcard(operations, f"{path}.operations", "operations")
    for index, operation in enumerate(operations):
        if operation not in OPERATIONS:
            found.append(not_supported(f"{path}.operations[{index}]", operation, OPERATIONS))
    groups, versions = rule.get("apiGroups") or [], rule.get("apiVersions") or []
    found += [] if groups else [required(f"{path}.apiGroups")]
    found += validate_lone_wildcard(groups, f"{path}.apiGroups", "API groups")
    found += [] if versions else [required(f"{path}.apiVersions")]
    found += validate_lone_wildcard(versions, f"{path}.apiVersions", "API versions")
    found += [required(f"{path}.apiVersions[{index}]") for index, each in enumerate(versions) if not each]
    found += _validate_resources(rule.get("resources") or [], f"{path}.resources")
    return found + validate_optional_enum(rule, path, "scope", _SCOPES)


def _validate_resources(resources: Sequence[str], path: str) -> list[FieldError]:
    """Resources and subresources: a wildcard leaves nothing to name beside it."""
    found = [] if resources else [required(path)]
    wild_subresources: set[str] = set()
    wild_resources: set[str] = set()
    plain = False
    for index, each in enumerate(resources):
        if not each:
            found.append(required(f"{path}[{index}]"))
            continue
        resource, slash, subresource = each.partition("/")
        if not slash:
            plain = each != "*"
            continue
        if resource in wild_subresources:
            reason = f"if '{resource}/*' is present, must not specify {each}"
            found.append(invalid_value(f"{path}[{index}]", each, reason))
        if subresource in wild_resources:
            reason = f"if '*/{subresource}' is present, must not specify {each}"
            found.append(invalid_value(f"{path}[{index}]", each, reason))
        if subresource == "*":
            wild_subresources.add(resource)
        if resource == "*":
            wild_resources.add(subresource)
    if len(resources) > 1 and "*/*" in resources:
        found.append(invalid_value(path, list(resources), "if '*/*' is present, must not specify other resources"))
    if "*" in resources and plain:
        reason = "if '*' is present, must not specify other resources without subresources"
        found.append(invalid_value(path, list(resources), reason))
    return found


def validate_match_conditions(owner: JsonObject, path: str, *, params: bool = False) -> list[FieldError]:
    """params: whether their expressions see `params`."""
    conditions, scope = owner.get("matchConditions") or (), ExpressionCompiler(params=params)
    found: list[FieldError] = []
    if len(conditions) > _MAX_CONDITIONS:
        found.append(too_many(path, len(conditions), _MAX_CONDITIONS))
    seen: set[str] = set()
    for index, condition in enumerate(conditions):
        at, name = f"{path}[{index}]", condition.get("name", "")
        expression = condition.get("expression", "").strip()
        if expression:
            found += validate_expression(scope.compile(expression, returns=(BOOL,)), f"{at}.expression")
        else:
            found.append(required(f"{at}.expression"))
        if name:
            found += [invalid_value(f"{at}.name", name, reason) for reason in names.validate_qualified_name(name)]
        else:
            found.append(required(f"{at}.name"))
        if name and name in seen:
            found.append(duplicate(f"{at}.name", name))
        seen.add(name)
    return found


def validate_expression(expression: Expression, path: str, shown: str = "") -> list[FieldError]:
    """That an expression does not compile.  shown: how it was written, where it was compiled without its margins."""
    return (
        [invalid_value(path, shown or expression.source, expression.compile_error)] if expression.compile_error else []
    )


def validate_match(match: JsonObject | None, path: str) -> list[FieldError]:
    """The `MatchResources` of an admission policy or of its binding."""
    if match is None:
        return []
    found = validate_required_enum(match, path, "matchPolicy", _MATCH_POLICIES)
    for field in ("namespaceSelector", "objectSelector"):
        if match.get(field) is None:
            found.append(required(f"{path}.{field}"))
        found += validate_label_selector(match.get(field), f"{path}.{field}")
    for field in ("resourceRules", "excludeResourceRules"):
        for index, rule in enumerate(match.get(field) or ()):
            at = f"{path}.{field}[{index}]"
            found += _validate_resource_names(rule.get("resourceNames") or [], f"{at}.resourceNames") + validate_rule(
                rule, at
            )
    return found


def validate_required_enum(owner: JsonObject, path: str, field: str, supported: Sequence[str]) -> list[FieldError]:
    """A field that must be there and one of `supported`."""
    if owner.get(field) is None:
        return [required(f"{path}.{field}")]
    return validate_optional_enum(owner, path, field, supported)


def _validate_resource_names(given: Sequence[str], path: str) -> list[FieldError]:
    found: list[FieldError] = []
    for index, name in enumerate(given):
        found += [invalid_value(f"{path}[{index}]", name, reason) for reason in names.validate_path_segment(name)]
        if name in given[:index]:
            found.append(duplicate(f"{path}[{index}]", name))
    return found
