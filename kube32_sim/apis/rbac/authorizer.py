"""The RBAC authorizer, which resolves roles and bindings into an index of rules for each user.

`apiserver/registry/rbac` watches the store and passes in every role and binding. A user's index is built on first use
and cached until any role or binding changes.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple

from kube32_sim.apimachinery.authorization import (
    NO_OPINION,
    AuthorizationAttributes,
    Decision,
    ResolvedRules,
    SubjectRules,
)
from kube32_sim.apimachinery.errors import format_aggregate, format_go_value
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.users import SERVICE_ACCOUNT_PREFIX, User
from kube32_sim.apimachinery.util.caches import BoundedDict
from kube32_sim.apimachinery.util.offload import run_on_event_loop
from kube32_sim.apis.rbac import GROUP

MAX_RULE_EXPANSION = 4096  # rules with more verb, group and resource combinations are scanned, not indexed


class _IndexEntry:
    """The earliest grants that allow one combination of verb, API group and resource.

    A grant is identified by its position in the `GrantIndex`. `any_name` is the position of the earliest grant without
    `resourceNames`, or None. `by_name` maps each name listed in `resourceNames` to its earliest position.
    """

    __slots__ = ("any_name", "by_name")

    def __init__(self) -> None:
        self.any_name: int | None = None
        self.by_name: dict[str, int] | None = None

    def add(self, position: int, names: Sequence[str] | None) -> None:
        if not names:
            self.any_name = position if self.any_name is None else self.any_name
            return
        if self.by_name is None:
            self.by_name = {}
        for name in names:
            self.by_name.setdefault(name, position)

    def find_first_grant(self, name: str) -> int | None:
        if self.by_name is None:
            return self.any_name
        named = self.by_name.get(name)
        return named if self.any_name is None or (named is not None and named < self.any_name) else self.any_name


class GrantIndex:
    """Index of one user's permissions, either in one namespace or cluster-wide.

    Matching follows upstream's `pkg/apis/rbac/v1`. The first matching grant provides the reason for the decision.

    Attributes:
        errors: Errors from resolving the user's roles, in upstream's wording.
    """

    def __init__(self) -> None:
        self.errors: list[str] = []
        self._decisions: list[Decision] = []
        self._entries: dict[str, dict[str, dict[str, _IndexEntry]]] = {}
        self._paths: dict[str, dict[str, int]] = {}
        self._prefixes: dict[str, list[tuple[str, int]]] = {}
        self._unindexed: list[tuple[int, JsonObject]] = []

    def add(self, source: str, rules: Sequence[JsonObject]) -> None:
        """Append the PolicyRules granted by the binding that `source` describes. Earlier grants take precedence."""
        position = len(self._decisions)
        self._decisions.append(Decision(True, f"RBAC: allowed by {source}"))
        for rule in rules:
            if rule.get("nonResourceURLs"):
                self._add_paths(position, rule)
            if rule.get("resources"):
                self._add_resources(position, rule)

    def _add_paths(self, position: int, rule: JsonObject) -> None:
        for verb in rule["verbs"]:
            for path in rule["nonResourceURLs"]:
                if path.endswith("*"):
                    self._prefixes.setdefault(verb, []).append((path.rstrip("*"), position))
                else:
                    self._paths.setdefault(verb, {}).setdefault(path, position)

    def _add_resources(self, position: int, rule: JsonObject) -> None:
        verbs = rule["verbs"]
        groups = rule.get("apiGroups") or ()
        resources = rule["resources"]
        names = rule.get("resourceNames")
        if len(verbs) * len(groups) * len(resources) > MAX_RULE_EXPANSION:
            self._unindexed.append((position, rule))
            return
        for verb in verbs:
            by_group = self._entries.setdefault(verb, {})
            for group in groups:
                by_resource = by_group.setdefault(group, {})
                for resource in resources:
                    entry = by_resource.get(resource)
                    if entry is None:
                        entry = by_resource[resource] = _IndexEntry()
                    entry.add(position, names)

    def decide(self, attributes: AuthorizationAttributes) -> Decision | None:
        """Return the decision of the first grant that allows the request, or None if there is none."""
        position = self._match_path(attributes) if attributes.path else self._match_resource(attributes)
        return None if position is None else self._decisions[position]

    def _match_path(self, attributes: AuthorizationAttributes) -> int | None:
        matches: list[int] = []
        for verb in (attributes.verb, "*"):
            position = self._paths.get(verb, _NO_PATHS).get(attributes.path)
            if position is not None:
                matches.append(position)
            matches += [grant for prefix, grant in self._prefixes.get(verb, ()) if attributes.path.startswith(prefix)]
        return min(matches, default=None)

    def _match_resource(self, attributes: AuthorizationAttributes) -> int | None:
        resource = attributes.resource
        subresource = attributes.subresource
        patterns = (f"{resource}/{subresource}", "*", f"*/{subresource}") if subresource else (resource, "*")
        best: int | None = None
        for verb in (attributes.verb, "*"):
            by_group = self._entries.get(verb)
            if by_group is None:
                continue
            for group in (attributes.group, "*"):
                by_resource = by_group.get(group)
                if by_resource is None:
                    continue
                for pattern in patterns:
                    entry = by_resource.get(pattern)
                    if entry is not None:
                        position = entry.find_first_grant(attributes.name)
                        if position is not None and (best is None or position < best):
                            best = position
        return self._match_unindexed(attributes, patterns, best) if self._unindexed else best

    def _match_unindexed(
        self, attributes: AuthorizationAttributes, patterns: Sequence[str], best: int | None
    ) -> int | None:
        for position, rule in self._unindexed:
            if (best is None or position < best) and _rule_allows(rule, attributes, patterns):
                return position
        return best


_NO_PATHS: Mapping[str, int] = {}


def _rule_allows(rule: JsonObject, attributes: AuthorizationAttributes, patterns: Sequence[str]) -> bool:
    verbs = rule["verbs"]
    groups = rule["apiGroups"]
    names = rule.get("resourceNames")
    return (
        (attributes.verb in verbs or "*" in verbs)
        and (attributes.group in groups or "*" in groups)
        and any(pattern in rule["resources"] for pattern in patterns)
        and (not names or attributes.name in names)
    )


MAX_CACHED_USERS = 1024  # one entry per user and namespace; about 50 KB for the admin role
_PLURALS = {"Role": "role", "ClusterRole": "clusterrole"}


class _Binding(NamedTuple):
    """A parsed binding. `role` is (kind, name), and `subjects` holds the subjects that can match, by lookup key."""

    role: tuple[str, str]
    subjects: dict[str, JsonObject]


class RbacAuthorizer:
    """RBAC implementation of `Authorizer` and `RuleResolver`.

    An empty namespace argument refers to ClusterRoles and ClusterRoleBindings.
    """

    def __init__(self) -> None:
        self._roles: dict[tuple[str, str], Sequence[JsonObject]] = {}
        self._bindings: dict[str, dict[str, _Binding]] = {}
        self._by_subject: dict[str, dict[str, set[str]]] = {}
        self._grants: dict[tuple[str, tuple[str, ...], str], GrantIndex] = BoundedDict(MAX_CACHED_USERS)
        self.rule_resolver = self

    def put_role(self, namespace: str, name: str, rules: Sequence[JsonObject]) -> None:
        self._roles[namespace, name] = rules
        self._grants.clear()

    def drop_role(self, namespace: str, name: str) -> None:
        self._roles.pop((namespace, name), None)
        self._grants.clear()

    def put_binding(self, namespace: str, name: str, obj: JsonObject) -> None:
        """Add or replace a RoleBinding, or a ClusterRoleBinding if `namespace` is empty."""
        self.drop_binding(namespace, name)
        reference = obj["roleRef"]
        binding = _Binding(role=(reference.get("kind", ""), reference.get("name", "")), subjects={})
        for subject in obj.get("subjects") or ():
            if key := _get_subject_key(subject, namespace):
                binding.subjects.setdefault(key, subject)
        self._bindings.setdefault(namespace, {})[name] = binding
        keys = self._by_subject.setdefault(namespace, {})
        for key in binding.subjects:
            keys.setdefault(key, set()).add(name)
        self._grants.clear()

    def drop_binding(self, namespace: str, name: str) -> None:
        bindings = self._bindings.get(namespace, {})
        binding = bindings.pop(name, None)
        if binding is not None:
            keys = self._by_subject[namespace]
            for key in binding.subjects:
                keys[key].discard(name)
                if not keys[key]:
                    del keys[key]
            if not bindings:
                del self._bindings[namespace], self._by_subject[namespace]
        self._grants.clear()

    def decide(self, user: User, attributes: AuthorizationAttributes) -> Decision:
        """Authorize a request. RBAC either allows it or has no opinion."""
        # A cached index is never modified, so worker threads can read it.
        grants = self._grants.get((user.name, user.groups, attributes.namespace))
        if grants is None:
            grants = self._cache_index(user, attributes.namespace)
        decision = grants.decide(attributes)
        if decision is not None:
            return decision
        return Decision(False, f"RBAC: {format_aggregate(grants.errors)}") if grants.errors else NO_OPINION

    def capture_permissions(self, user: User, namespace: str) -> Callable[[AuthorizationAttributes], bool]:
        """Return a check of what a user may do now in one namespace or cluster-wide, which ignores later changes."""
        grants = {
            scope: self._grants.get((user.name, user.groups, scope)) or self._cache_index(user, scope)
            for scope in ("", namespace)
        }
        return lambda action: grants.get(action.namespace, grants[""]).decide(action) is not None

    @run_on_event_loop
    def _cache_index(self, user: User, namespace: str) -> GrantIndex:
        """Index a user's rules, and cache and return the index.

        If several bindings grant the same role, decisions cite the first of those bindings.
        """
        grants = GrantIndex()
        seen = set()
        for resolved in self.resolve_user_rules(user, namespace):
            if resolved.error:
                grants.errors.append(resolved.error)
            elif resolved.role not in seen:
                seen.add(resolved.role)
                grants.add(resolved.source, resolved.rules)
        self._grants[user.name, user.groups, namespace] = grants
        return grants

    @run_on_event_loop
    def resolve_user_rules(self, user: User, namespace: str) -> list[ResolvedRules]:
        """Return the rules of each binding that applies to the user in `namespace`.

        ClusterRoleBindings come before RoleBindings. If a binding's role cannot be found, its entry has `error` set.
        """
        resolved = []
        keys = [f"User {user.name}", *(f"Group {group}" for group in user.groups)]
        for scope in ("", namespace) if namespace else ("",):
            by_subject = self._by_subject.get(scope, {})
            names = set().union(*(by_subject.get(key, ()) for key in keys))
            for name in sorted(names):
                binding = self._bindings[scope][name]
                subject = next(subject for key, subject in binding.subjects.items() if key in keys)
                source = _describe_grant(scope, name, binding.role, subject)
                kind, role = binding.role
                rules, error = self.get_role_rules(kind, scope, role)
                role_namespace = scope if kind == "Role" else ""
                resolved.append(ResolvedRules(source, (kind, role_namespace, role), rules, error))
        return resolved

    def get_role_rules(self, kind: str, namespace: str, name: str) -> tuple[Sequence[JsonObject], str]:
        """Return a role's rules and an error message, which is empty if the role was found."""
        if kind not in _PLURALS:
            return (), f"unsupported role reference kind: {format_go_value(kind)}"
        rules = None
        if kind == "ClusterRole" or namespace:
            rules = self._roles.get(("" if kind == "ClusterRole" else namespace, name))
        if rules is None:
            return (), f"{_PLURALS[kind]}.{GROUP} {format_go_value(name)} not found"
        return rules, ""

    def list_rules(self, user: User, namespace: str) -> SubjectRules:
        """Return the user's permissions in a namespace, for a SelfSubjectRulesReview."""
        resource = []
        path = []
        errors = []
        for resolved in self.resolve_user_rules(user, namespace):
            if resolved.error:
                errors.append(resolved.error)
            for rule in resolved.rules:
                if rule.get("resources"):
                    resource.append(_pick_fields(rule, "verbs", "apiGroups", "resources", "resourceNames"))
                if rule.get("nonResourceURLs"):
                    path.append(_pick_fields(rule, "verbs", "nonResourceURLs"))
        return SubjectRules(resource, path, False, format_aggregate(errors))


def _pick_fields(rule: JsonObject, *names: str) -> JsonObject:
    return {name: list(rule[name]) for name in names if rule.get(name)}


def _get_subject_key(subject: JsonObject, namespace: str) -> str:
    """Return the lookup key of a binding's subject, or "" if no user can match it."""
    kind = subject.get("kind", "")
    name = subject.get("name", "")
    if kind == "ServiceAccount":
        scope = subject.get("namespace") or namespace
        return f"User {SERVICE_ACCOUNT_PREFIX}{scope}:{name}" if scope else ""
    return f"{kind} {name}" if kind in ("User", "Group") else ""


def _describe_grant(namespace: str, binding_name: str, role: tuple[str, str], subject: JsonObject) -> str:
    """Describe how a binding grants a role to a subject, in the words of upstream's authorization reasons."""
    if namespace:
        binding = f"RoleBinding {format_go_value(f'{binding_name}/{namespace}')}"
    else:
        binding = f"ClusterRoleBinding {format_go_value(binding_name)}"
    subject_name = subject.get("name", "")
    if subject["kind"] == "ServiceAccount":
        subject_name += f"/{subject.get('namespace') or namespace}"
    role_kind, role_name = role
    return f"{binding} of {role_kind} {format_go_value(role_name)} to {subject['kind']} {format_go_value(subject_name)}"
