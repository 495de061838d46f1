"""Prevent privilege escalation: users can grant only permissions that their own rules cover.

Follows upstream's `pkg/registry/rbac/*/policybased`. The RBAC strategies run these checks before validation.
"""

from collections.abc import Iterator, Sequence
from functools import reduce
from itertools import chain, islice
from operator import and_, or_

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.authorization import MASTERS_GROUP, AuthorizationAttributes
from kube32_sim.apimachinery.errors import ApiError, format_aggregate, format_go_list, format_go_value
from kube32_sim.apimachinery.meta import get_name
from kube32_sim.apimachinery.strategy import WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.rbac import GROUP

Masks = list[tuple[str, int]]  # each value of a rule field, with the bitmask of held rules that allow it

MAX_SUBRULES = 10_000  # limit on the missing permissions listed in an error
_FIELDS = (
    ("APIGroups", "apiGroups"),
    ("Resources", "resources"),
    ("NonResourceURLs", "nonResourceURLs"),
    ("ResourceNames", "resourceNames"),
    ("Verbs", "verbs"),
)


def find_uncovered_rules(held: Sequence[JsonObject], requested: Sequence[JsonObject]) -> list[JsonObject]:
    """Return up to `MAX_SUBRULES` requested permissions that the held rules do not cover.

    As in component-helpers' `auth/rbac/validation`, each requested rule is split into subrules with one verb,
    resource and name. A subrule must be covered by a single held rule.
    """
    index = _RuleIndex(held)
    missing = chain.from_iterable(map(index.find_uncovered, requested))
    return list(islice(missing, MAX_SUBRULES))


class _RuleIndex:
    """Index from each verb, group, resource, name and path to the set of rules that allow it.

    Sets are integer bitmasks with one bit per rule, so a single `&` intersects thousands of rules.
    """

    def __init__(self, rules: Sequence[JsonObject]) -> None:
        self._masks: dict[str, dict[str, int]] = {name: {} for _, name in _FIELDS}
        self._any_name_mask = 0
        bit = 1
        for rule in rules:
            for field, allowing in self._masks.items():
                for value in rule.get(field) or ():
                    allowing[value] = allowing.get(value, 0) | bit
            if not rule.get("resourceNames"):
                self._any_name_mask |= bit
            bit <<= 1
        self._prefixes: dict[str, int] = {}
        for path, mask in self._masks["nonResourceURLs"].items():
            if path.endswith("*"):
                prefix = path.rstrip("*")
                self._prefixes[prefix] = self._prefixes.get(prefix, 0) | mask
        self._lengths = sorted({len(prefix) for prefix in self._prefixes})

    def find_uncovered(self, rule: JsonObject) -> Iterator[JsonObject]:
        """Yield the subrules of `rule` that no indexed rule covers."""
        # The rule has not been validated yet, so it may have no verbs.
        verbs = [(verb, self._match_rules("verbs", verb, "*")) for verb in rule.get("verbs") or ()]
        yield from self._find_missing_resources(rule, verbs)
        for path in rule.get("nonResourceURLs") or ():
            allowing = self._match_path_rules(path)
            for verb, mask in verbs:
                if not allowing & mask:
                    yield {"nonResourceURLs": [path], "verbs": [verb]}

    def _find_missing_resources(self, rule: JsonObject, verbs: Masks) -> Iterator[JsonObject]:
        groups = [(group, self._match_rules("apiGroups", group, "*")) for group in rule.get("apiGroups") or ()]
        resources = [
            (name, self._match_rules("resources", name, "*", _to_wildcard_subresource(name)))
            for name in rule.get("resources") or ()
        ]
        names: Masks = [("", self._any_name_mask)]
        if named := rule.get("resourceNames"):
            names = [(name, self._any_name_mask | self._match_rules("resourceNames", name)) for name in named]
        if reduce(and_, (mask for _, mask in chain(verbs, groups, resources, names))):
            return  # one rule covers everything, so skip the potentially huge expansion
        for group, group_mask in groups:
            for resource, resource_mask in resources:
                for verb, verb_mask in verbs:
                    allowing = group_mask & resource_mask & verb_mask
                    subrule = {"apiGroups": [group], "resources": [resource], "verbs": [verb]}
                    for name, name_mask in names:
                        if not allowing & name_mask:
                            yield {**subrule, "resourceNames": [name]} if named else subrule

    def _match_rules(self, field: str, *values: str) -> int:
        """Return the bitmask of the rules whose `field` lists at least one of `values`."""
        allowing = self._masks[field]
        return reduce(or_, (allowing.get(value, 0) for value in values))

    def _match_path_rules(self, path: str) -> int:
        """Return the bitmask of the rules that allow a non-resource path, excluding rules with `resourceNames`."""
        mask = self._masks["nonResourceURLs"].get(path, 0)
        for length in self._lengths:
            mask |= self._prefixes.get(path[:length], 0)
        return mask & self._any_name_mask


def _to_wildcard_subresource(resource: str) -> str:
    """Convert `pods/log` to `*/log`. Return a plain resource unchanged."""
    _, slash, subresource = resource.partition("/")
    return f"*/{subresource}" if slash else resource


def describe_rules(subrules: Sequence[JsonObject]) -> list[str]:
    """Return sorted descriptions of subrules for an error message.

    Subrules for the same group and resource are merged into one description, unless they have `resourceNames`.
    """
    plain: dict[tuple[str, str], list[str]] = {}
    rules: list[JsonObject] = []
    for subrule in subrules:
        if "resourceNames" in subrule or "nonResourceURLs" in subrule:
            rules.append(subrule)
        else:
            plain.setdefault((subrule["apiGroups"][0], subrule["resources"][0]), []).append(subrule["verbs"][0])
    rules += [
        {"apiGroups": [group], "resources": [resource], "verbs": verbs} for (group, resource), verbs in plain.items()
    ]
    return sorted({_format_rule(rule) for rule in rules})


def _format_rule(rule: JsonObject) -> str:
    return "{" + ", ".join(f"{title}:{format_go_list(rule[name])}" for title, name in _FIELDS if rule.get(name)) + "}"


FULL_AUTHORITY: Sequence[JsonObject] = (
    {"verbs": ["*"], "apiGroups": ["*"], "resources": ["*"]},
    {"verbs": ["*"], "nonResourceURLs": ["*"]},
)
_GC_FIELDS = ("ownerReferences", "finalizers", "managedFields", "resourceVersion")
"""Metadata that the garbage collector updates. Changing only these fields grants no permissions."""


def check_role(obj: JsonObject, old: JsonObject | None, context: WriteContext, plural: str) -> None:
    """Raise a 403 ApiError if a Role or ClusterRole grants permissions that the user does not hold.

    A role with an `aggregationRule` requires all permissions. The check is skipped for members of `system:masters`, for
    users with the `escalate` verb, and for updates that change only `_GC_FIELDS`.
    """
    if MASTERS_GROUP in context.user.groups or _changes_only_gc_fields(obj, old):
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
            raise errors.forbidden(GROUP, plural, get_name(obj), reason) from None


def check_binding(obj: JsonObject, old: JsonObject | None, context: WriteContext, plural: str) -> None:
    """Check that the user holds all permissions of the role that a binding refers to.

    The check is skipped for members of `system:masters`, for users with the `bind` verb on the role, and for updates
    that change only `_GC_FIELDS`.

    Raises:
        ApiError: 403 if a permission is missing or `roleRef.kind` is unsupported, or 404 if the role does not exist.
    """
    if MASTERS_GROUP in context.user.groups or _changes_only_gc_fields(obj, old):
        return
    reference = obj.get("roleRef") or {}
    kind = reference.get("kind", "")
    role = reference.get("name", "")
    roles = {"ClusterRole": "clusterroles", "Role": "roles"}.get(kind, "")
    if roles and _is_allowed(context, "bind", roles, role):
        return
    rules, error = context.authorizer.rule_resolver.get_role_rules(kind, context.namespace, role)
    if error and roles:
        raise errors.not_found(GROUP, roles, role)
    if error:
        raise errors.forbidden(GROUP, plural, get_name(obj), error)
    _confirm_no_escalation(rules, context, plural, obj)


def _changes_only_gc_fields(obj: JsonObject, old: JsonObject | None) -> bool:
    if old is None:
        return False
    return _strip_gc_fields(obj) == _strip_gc_fields(old)


def _strip_gc_fields(obj: JsonObject) -> JsonObject:
    metadata = {key: value for key, value in obj["metadata"].items() if key not in _GC_FIELDS}
    return {**obj, "metadata": metadata}


def _is_allowed(context: WriteContext, verb: str, plural: str, name: str) -> bool:
    attributes = AuthorizationAttributes(verb, GROUP, "*", plural, namespace=context.namespace, name=name)
    return context.authorizer.decide(context.user, attributes).allowed


def _confirm_no_escalation(rules: Sequence[JsonObject], context: WriteContext, plural: str, obj: JsonObject) -> None:
    """Raise a 403 ApiError unless the user holds all of the given permissions."""
    user = context.user
    held = list[JsonObject]()
    resolution_errors = list[str]()
    for resolved in context.authorizer.rule_resolver.resolve_user_rules(user, context.namespace):
        held += resolved.rules
        if resolved.error:
            resolution_errors.append(resolved.error)
    missing = find_uncovered_rules(held, rules)
    if not missing:
        return
    text = (
        f"user {format_go_value(user.name)} (groups={format_go_list(user.groups)}) is attempting to grant "
        "RBAC permissions not currently held:\n" + "\n".join(describe_rules(missing))
    )
    if resolution_errors:
        text += f"; resolution errors: [{format_aggregate(resolution_errors)}]"
    raise errors.forbidden(GROUP, plural, get_name(obj), text)
