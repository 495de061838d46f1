"""Find fault rules that no request can match, so that a test does not pass without its fault."""

import re
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.errors import FieldError
from kube32_sim.apimachinery.meta import get_nested
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim import GROUP
from kube32_sim.features.faults.scenario import Rule, matches_resource

_CUSTOM_GROUP = re.compile(r"[-a-z0-9]+(\.[-a-z0-9]+)+")
_CUSTOM_RESOURCE = re.compile(r"[-a-z0-9]+(/(status|scale|\*))?")


class _Endpoint(NamedTuple):
    resource_type: ResourceType
    resource: str
    verb: str

    @property
    def has_name_in_url(self) -> bool:
        return "/" in self.resource or self.verb in ("get", "update", "patch", "delete")


def check_rule(path: str, rule: Rule, resource_types: Iterable[ResourceType]) -> list[FieldError]:
    """Return the reasons why the rule at `path` cannot match. A custom resource may still be defined later."""
    types = [resource_type for resource_type in resource_types if resource_type.group != GROUP]
    groups = rule.patterns.get("group", ("*",))
    known_groups = {resource_type.group for resource_type in types} | {"*"}
    for index, group in enumerate(groups):
        if group not in known_groups and not _CUSTOM_GROUP.fullmatch(group):
            reason = 'must be an API group without a version, such as apps; the core group is ""'
            return [errors.invalid_value(f"{path}.match.groups[{index}]", group, reason)]
    if not known_groups.issuperset(groups):
        return []
    if "*" not in groups:
        types = [resource_type for resource_type in types if resource_type.group in groups]
    allows_custom_resources = any(group == "*" or "." in group for group in groups)

    field_errors = []
    for index, pattern in enumerate(rule.patterns.get("resource", ("*",))):
        endpoints = [endpoint for endpoint in _list_endpoints(types) if matches_resource(endpoint.resource, pattern)]
        if endpoints:
            reason = _explain_mismatch(rule, endpoints)
        else:
            reason = _explain_unknown_resource(pattern, types, allows_custom_resources)
        if reason:
            field = f"match.resources[{index}]" if "resource" in rule.patterns else "match"
            field_errors.append(errors.invalid_value(f"{path}.{field}", pattern, f"can never match: {reason}"))
    return field_errors


def warn_about_unserved_resources(rules: Iterable[JsonObject], resource_types: Iterable[ResourceType]) -> list[str]:
    """Return a warning for each resource in valid rules that is either mistyped or a future custom resource."""
    served = {resource_type.plural for resource_type in resource_types} | {"*"}
    patterns = (pattern for rule in rules for pattern in get_nested(rule, "match.resources") or ())
    plurals = dict.fromkeys(pattern.partition("/")[0] for pattern in patterns)
    return [
        f'no resource "{plural}" is served, so its fault rule matches nothing until a CRD defines it'
        for plural in plurals
        if plural not in served
    ]


def _list_endpoints(types: Iterable[ResourceType]) -> Iterator[_Endpoint]:
    for resource_type in types:
        for verb in resource_type.verbs:
            yield _Endpoint(resource_type, resource_type.plural, verb)
        for subresource in resource_type.subresources:
            for verb in subresource.verbs:
                yield _Endpoint(resource_type, f"{resource_type.plural}/{subresource.name}", verb)
        if resource_type.upload_subresource is not None:
            resource = f"{resource_type.plural}/{resource_type.upload_subresource}".removesuffix("/")
            yield _Endpoint(resource_type, resource, "create")


def _explain_unknown_resource(pattern: str, types: list[ResourceType], allows_custom_resources: bool) -> str:
    """Explain why no served resource matches a pattern, or return "" if a future custom resource may."""
    plural = pattern.partition("/")[0]
    alias = plural.partition(".")[0].lower()
    for resource_type in types:
        if plural == resource_type.plural:
            names = ", ".join(subresource.name for subresource in resource_type.subresources)
            return f"the subresources of {plural} are: {names or 'none'}"
        if alias in (resource_type.plural, resource_type.singular, *resource_type.short_names):
            return _advise_plural(resource_type, types, names_group="." in plural)
    if allows_custom_resources and _CUSTOM_RESOURCE.fullmatch(pattern):
        return ""
    return "the selected API groups have no such resource"


def _advise_plural(wanted: ResourceType, types: list[ResourceType], *, names_group: bool) -> str:
    """Advise a plural name. If that would lose the API group that the user has chosen, say how to keep it."""
    plural = wanted.plural
    advice = f"use the plural name, {plural}"
    groups = sorted({f'"{resource_type.group}"' for resource_type in types if resource_type.plural == plural})
    # A singular or short name outside the core group selects its group too.
    has_chosen_group = names_group or bool(wanted.group)
    if has_chosen_group and len(groups) > 1:
        advice += (
            f", but it matches several API groups ({', '.join(groups)}); "
            "to select one, apply a FaultScenario whose rule also sets match.groups"
        )
    return advice


def _explain_mismatch(rule: Rule, endpoints: list[_Endpoint]) -> str:
    """Explain why the rule matches none of the endpoints of its resource, or return "" if it matches one."""
    affected = [endpoint for endpoint in endpoints if rule.affects(endpoint.verb, endpoint.resource)]
    if not affected:
        return "the effect applies to no request for this resource"
    verbs = rule.patterns.get("verb", ("*",))
    selected = [endpoint for endpoint in affected if "*" in verbs or endpoint.verb in verbs]
    if not selected:
        return f"the possible verbs are: {', '.join(sorted({endpoint.verb for endpoint in affected}))}"
    if _requires_value(rule, "name") and not any(endpoint.has_name_in_url for endpoint in selected):
        return "`names` is set, but these requests have no name in their URL"
    if _requires_value(rule, "namespace") and not any(endpoint.resource_type.namespaced for endpoint in selected):
        return "`namespaces` is set, but the resource is cluster-scoped"
    if all(rule.is_quota_conflict(endpoint.verb) and not endpoint.resource_type.namespaced for endpoint in selected):
        return "a create conflicts only over a ResourceQuota, but the resource is cluster-scoped"
    return ""


def _requires_value(rule: Rule, attribute: str) -> bool:
    return "*" not in rule.patterns.get(attribute, ("*",))
