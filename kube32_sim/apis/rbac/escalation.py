"""Prevent privilege escalation: users can grant only permissions that their own rules cover.

Upstream's `pkg/registry/rbac/*/policybased`; the strategies of the four types call it before they validate.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import reduce
from itertools import chain
from operator import and_, or_
from typing import Protocol

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.authorization import MASTERS_GROUP, Attributes, Authorizer
from kube32_sim.apimachinery.errors import ApiError, aggregate, go_list, go_value
from kube32_sim.apimachinery.meta import name_of
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.users import User
from kube32_sim.apis.rbac.authorizer import GROUP

# Whether somebody's rules cover others: who hands out permissions must hold them. The rules are upstream's
# (`component-helpers/auth/rbac/validation`): what is to be covered is broken down to single verbs, resources and names,
# each of which one rule must cover alone.

Masks = list[tuple[str, int]]
"""Values of a rule, each with the rules held that allow it."""

MAX_SUBRULES = 10_000
"""Parts of which it is told that they are missing."""
_FIELDS = (
    ("APIGroups", "apiGroups"),
    ("Resources", "resources"),
    ("NonResourceURLs", "nonResourceURLs"),
    ("ResourceNames", "resourceNames"),
    ("Verbs", "verbs"),
)


def find_uncovered_rules(held: Sequence[JsonObject], wanted: Sequence[JsonObject]) -> list[JsonObject]:
    """The parts of the wanted rules that no rule held covers, the first of them where they are very many."""
    missing: list[JsonObject] = []
    holdings = _RuleIndex(held)
    for rule in wanted:
        for part in holdings.find_uncovered(rule):
            missing.append(part)
            if len(missing) == MAX_SUBRULES:
                return missing
    return missing


class _RuleIndex:
    """Rules by what they allow: for each verb, group, resource, name and path the set of rules that allow it.

    A set of rules is an integer with a bit for each of them, so whether one rule allows all of several things is told
    by `&`, of thousands of rules at once.
    """

    def __init__(self, rules: Sequence[JsonObject]) -> None:
        self._allowing: dict[str, dict[str, int]] = {name: {} for _, name in _FIELDS}
        self._nameless = 0
        bit = 1
        for rule in rules:
            for field, allowing in self._allowing.items():
                for value in rule.get(field) or ():
                    allowing[value] = allowing.get(value, 0) | bit
            if not rule.get("resourceNames"):
                self._nameless |= bit
            bit <<= 1
        self._prefixes: dict[str, int] = {}
        for path, mask in self._allowing["nonResourceURLs"].items():
            if path.endswith("*"):
                prefix = path.rstrip("*")
                self._prefixes[prefix] = self._prefixes.get(prefix, 0) | mask
        self._lengths = sorted({len(prefix) for prefix in self._prefixes})

    def find_uncovered(self, rule: JsonObject) -> Iterator[JsonObject]:
        """The parts of one rule that are not covered."""
        verbs = [
            (verb, self._matching("verbs", verb, "*")) for verb in rule.get("verbs") or ()
        ]  # validation tells of none
        yield from self._missing_resources(rule, verbs)
        for path in rule.get("nonResourceURLs") or ():
            allowing = self._matching_path(path)
            for verb, mask in verbs:
                if not allowing & mask:
                    yield {"nonResourceURLs": [path], "verbs": [verb]}

    def _missing_resources(self, rule: JsonObject, verbs: Masks) -> Iterator[JsonObject]:
        groups = [(group, self._matching("apiGroups", group, "*")) for group in rule.get("apiGroups") or ()]
        resources = [
            (each, self._matching("resources", each, "*", _wildcard_subresource(each)))
            for each in rule.get("resources") or ()
        ]
        names: Masks = [("", self._nameless)]
        if named := rule.get("resourceNames"):
            names = [(name, self._nameless | self._matching("resourceNames", name)) for name in named]
        if reduce(and_, (mask for _, mask in chain(verbs, groups, resources, names))):
            return  # one rule covers it all: there may be very many parts
        for group, of_group in groups:
            for resource, of_resource in resources:
                for verb, of_verb in verbs:
                    allowing = of_group & of_resource & of_verb
                    part = {"apiGroups": [group], "resources": [resource], "verbs": [verb]}
                    for name, of_name in names:
                        if not allowing & of_name:
                            yield {**part, "resourceNames": [name]} if named else part

    def _matching(self, field: str, *values: str) -> int:
        """The rules that allow any of the values."""
        allowing = self._allowing[field]
        return reduce(or_, (allowing.get(value, 0) for value in values))

    def _matching_path(self, path: str) -> int:
        """A rule that is about names covers nothing that has none."""
        found = self._allowing["nonResourceURLs"].get(path, 0)
        for length in self._lengths:
            found |= self._prefixes.get(path[:length], 0)
        return found & self._nameless


def _wildcard_subresource(resource: str) -> str:
    """`pods/log` -> `*/log`; what is no subresource stays as it is."""
    _, slash, subresource = resource.partition("/")
    return f"*/{subresource}" if slash else resource


def describe_rules(parts: Sequence[JsonObject]) -> list[str]:
    """Parts as messages list them, those of one resource together, sorted."""
    plain: dict[tuple[str, str], list[str]] = {}
    rules: list[JsonObject] = []
    for part in parts:
        if "resourceNames" in part or "nonResourceURLs" in part:
            rules.append(part)
        else:
            plain.setdefault((part["apiGroups"][0], part["resources"][0]), []).append(part["verbs"][0])
    rules += [
        {"apiGroups": [group], "resources": [resource], "verbs": verbs} for (group, resource), verbs in plain.items()
    ]
    return sorted({_format_rule(rule) for rule in rules})


def _format_rule(rule: JsonObject) -> str:
    return "{" + ", ".join(f"{title}:{go_list(rule[name])}" for title, name in _FIELDS if rule.get(name)) + "}"


FULL_AUTHORITY: Sequence[JsonObject] = (
    {"verbs": ["*"], "apiGroups": ["*"], "resources": ["*"]},
    {"verbs": ["*"], "nonResourceURLs": ["*"]},
)
_GC_FIELDS = ("ownerReferences", "finalizers", "managedFields", "resourceVersion")
"""Metadata by which objects are cleared away: who changes nothing else hands nothing out."""


class AuthorizationContext(Protocol):
    """The circumstances of a write, as far as they matter here (see `apimachinery.strategy.WriteContext`)."""

    @property
    def namespace(self) -> str: ...

    @property
    def name(self) -> str: ...

    @property
    def user(self) -> User: ...

    @property
    def authorizer(self) -> Authorizer: ...


def check_role(obj: JsonObject, old: JsonObject | None, context: AuthorizationContext, plural: str) -> None:
    """Of a Role or ClusterRole that is to be written; raises ApiError 403."""
    if MASTERS_GROUP in context.user.groups or _only_gc_fields_changed(obj, old):
        return
    name = "" if old is None else context.name
    if _is_allowed(context, "escalate", plural, name):
        return
    _confirm_no_escalation(obj.get("rules") or (), context, plural, obj)
    if obj.get("aggregationRule") or (old or {}).get("aggregationRule"):
        try:
            _confirm_no_escalation(FULL_AUTHORITY, context, plural, obj)
        except ApiError:
            reason = "must have cluster-admin privileges to use the aggregationRule"
            raise errors.forbidden(GROUP, plural, name_of(obj), reason) from None


def check_binding(obj: JsonObject, old: JsonObject | None, context: AuthorizationContext, plural: str) -> None:
    """Of a RoleBinding or ClusterRoleBinding that is to be written; raises ApiError 403, or 404 of its role."""
    if MASTERS_GROUP in context.user.groups or _only_gc_fields_changed(obj, old):
        return
    reference = obj.get("roleRef") or {}
    kind, role = reference.get("kind", ""), reference.get("name", "")
    roles = {"ClusterRole": "clusterroles", "Role": "roles"}.get(kind, "")
    if roles and _is_allowed(context, "bind", roles, role):
        return
    rules, failure = context.authorizer.rule_resolver.role_rules(kind, context.namespace, role)
    if failure and roles:
        raise errors.not_found(GROUP, roles, role)
    if failure:
        raise errors.forbidden(GROUP, plural, name_of(obj), failure)
    _confirm_no_escalation(rules, context, plural, obj)


def _only_gc_fields_changed(obj: JsonObject, old: JsonObject | None) -> bool:
    if old is None:
        return False
    return _strip_gc_fields(obj) == _strip_gc_fields(old)


def _strip_gc_fields(obj: JsonObject) -> JsonObject:
    metadata = {key: value for key, value in obj["metadata"].items() if key not in _GC_FIELDS}
    return {**obj, "metadata": metadata}


def _is_allowed(context: AuthorizationContext, verb: str, plural: str, name: str) -> bool:
    attributes = Attributes(verb, GROUP, "*", plural, namespace=context.namespace, name=name)
    return context.authorizer.decide(context.user, attributes).allowed


def _confirm_no_escalation(
    rules: Sequence[JsonObject], context: AuthorizationContext, plural: str, obj: JsonObject
) -> None:
    """Raises ApiError 403 where the user does not hold all of these."""
    user, held, failures = context.user, list[JsonObject](), list[str]()
    for each in context.authorizer.rule_resolver.rules_for(user, context.namespace):
        held += each.rules
        if each.failure:
            failures.append(each.failure)
    missing = find_uncovered_rules(held, rules)
    if not missing:
        return
    text = (
        f"user {go_value(user.name)} (groups={go_list(user.groups)}) is attempting to grant RBAC permissions "
        "not currently held:\n" + "\n".join(describe_rules(missing))
    )
    if failures:
        text += f"; resolution errors: [{aggregate(failures)}]"
    raise errors.forbidden(GROUP, plural, name_of(obj), text)
