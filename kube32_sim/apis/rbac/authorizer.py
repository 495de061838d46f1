"""The RBAC authorizer: resolve roles and bindings into indexed rules for each user.

Whoever keeps it up to date hands it every object of the four types (`apiserver/registry/rbac` follows the store).
Bindings are found by their subjects; what a user holds is put together once and kept until any role or binding changes.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from kube32_sim.apimachinery.authorization import NO_OPINION, Attributes, Decision, ResolvedRules, SubjectRules
from kube32_sim.apimachinery.errors import aggregate, go_value
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.users import SERVICE_ACCOUNT_PREFIX, User

# All that one user may do in one namespace, or cluster-wide: his rules in one index, asked for every request. Rules are
# PolicyRule objects of rbac.authorization.k8s.io/v1. The matching is upstream's (`pkg/apis/rbac/v1`, `VerbMatches` and
# its siblings); that only the first rule that allows something counts, and gives the reason, too.

MAX_RULE_EXPANSION = 4096
"""Combinations of verb, group and resource of a rule that are put into the index one by one."""


class _IndexEntry:
    """Of one verb, group and resource: the number of the first rule for any name, and of the first for each name."""

    __slots__ = ("any", "named")

    def __init__(self) -> None:
        self.any: int | None = None
        self.named: dict[str, int] | None = None

    def add(self, number: int, names: Sequence[str] | None) -> None:
        if not names:
            self.any = number if self.any is None else self.any
            return
        if self.named is None:
            self.named = {}
        for name in names:
            self.named.setdefault(name, number)

    def first(self, name: str) -> int | None:
        if self.named is None:
            return self.any
        named = self.named.get(name)
        return named if self.any is None or (named is not None and named < self.any) else self.any


class GrantIndex:
    """failures: what went wrong while the rules were looked for, as Go's errors say it."""

    def __init__(self) -> None:
        self.errors: list[str] = []
        self._decisions: list[Decision] = []
        self._cells: dict[str, dict[str, dict[str, _IndexEntry]]] = {}
        self._paths: dict[str, dict[str, int]] = {}
        self._prefixes: dict[str, list[tuple[str, int]]] = {}
        self._unindexed: list[tuple[int, JsonObject]] = []

    def add(self, source: str, rules: Sequence[JsonObject]) -> None:
        """Rules that count after all that were added before.  source: the binding they are held by."""
        number = len(self._decisions)
        self._decisions.append(Decision(True, f"RBAC: allowed by {source}"))
        for rule in rules:
            if rule.get("nonResourceURLs"):
                self._add_paths(number, rule)
            if rule.get("resources"):
                self._add_resources(number, rule)

    def _add_paths(self, number: int, rule: JsonObject) -> None:
        for verb in rule["verbs"]:
            for path in rule["nonResourceURLs"]:
                if path.endswith("*"):
                    self._prefixes.setdefault(verb, []).append((path.rstrip("*"), number))
                else:
                    self._paths.setdefault(verb, {}).setdefault(path, number)

    def _add_resources(self, number: int, rule: JsonObject) -> None:
        verbs, groups, resources = rule["verbs"], rule.get("apiGroups") or (), rule["resources"]
        names = rule.get("resourceNames")
        if len(verbs) * len(groups) * len(resources) > MAX_RULE_EXPANSION:
            self._unindexed.append((number, rule))
            return
        for verb in verbs:
            by_group = self._cells.setdefault(verb, {})
            for group in groups:
                by_resource = by_group.setdefault(group, {})
                for resource in resources:
                    cell = by_resource.get(resource)
                    if cell is None:
                        cell = by_resource[resource] = _IndexEntry()
                    cell.add(number, names)

    def decide(self, attributes: Attributes) -> Decision | None:
        """None where nothing allows it."""
        number = self._path_rule(attributes) if attributes.path else self._resource_rule(attributes)
        return None if number is None else self._decisions[number]

    def _path_rule(self, attributes: Attributes) -> int | None:
        found: list[int] = []
        for verb in (attributes.verb, "*"):
            number = self._paths.get(verb, _NO_PATHS).get(attributes.path)
            if number is not None:
                found.append(number)
            found += [each for prefix, each in self._prefixes.get(verb, ()) if attributes.path.startswith(prefix)]
        return min(found, default=None)

    def _resource_rule(self, attributes: Attributes) -> int | None:
        resource, subresource = attributes.resource, attributes.subresource
        wanted = (f"{resource}/{subresource}", "*", f"*/{subresource}") if subresource else (resource, "*")
        best: int | None = None
        for verb in (attributes.verb, "*"):
            by_group = self._cells.get(verb)
            if by_group is None:
                continue
            for group in (attributes.group, "*"):
                by_resource = by_group.get(group)
                if by_resource is None:
                    continue
                for each in wanted:
                    cell = by_resource.get(each)
                    if cell is not None:
                        number = cell.first(attributes.name)
                        if number is not None and (best is None or number < best):
                            best = number
        return self._wide_rule(attributes, wanted, best) if self._unindexed else best

    def _wide_rule(self, attributes: Attributes, wanted: Sequence[str], best: int | None) -> int | None:
        for number, rule in self._unindexed:
            if (best is None or number < best) and _rule_allows(rule, attributes, wanted):
                return number
        return best


_NO_PATHS: Mapping[str, int] = {}


def _rule_allows(rule: JsonObject, attributes: Attributes, wanted: Sequence[str]) -> bool:
    verbs, groups, names = rule["verbs"], rule["apiGroups"], rule.get("resourceNames")
    return (
        (attributes.verb in verbs or "*" in verbs)
        and (attributes.group in groups or "*" in groups)
        and any(each in rule["resources"] for each in wanted)
        and (not names or attributes.name in names)
    )


GROUP = "rbac.authorization.k8s.io"
MAX_CACHED_USERS = 1024
"""Of how many users, in each of their namespaces, it is kept what they hold: 50 KB of one with the role admin."""
_PLURALS = {"Role": "role", "ClusterRole": "clusterrole"}


class _Binding(NamedTuple):
    """subjects: (key, description) in order.  role: kind and name."""

    title: str
    role: tuple[str, str]
    subjects: Sequence[tuple[str, str]]


class RbacAuthorizer:
    """An `Authorizer` and its `RuleResolver` (`apimachinery.authorization`).  Namespace "": ClusterRoles and
    ClusterRoleBindings."""

    def __init__(self) -> None:
        self._roles: dict[tuple[str, str], Sequence[JsonObject]] = {}
        self._bindings: dict[str, dict[str, _Binding]] = {}
        self._by_subject: dict[str, dict[str, set[str]]] = {}
        self._grants: dict[tuple[str, tuple[str, ...], str], GrantIndex] = {}
        self.rule_resolver = self

    # what there is

    def put_role(self, namespace: str, name: str, rules: Sequence[JsonObject]) -> None:
        self._roles[namespace, name] = rules
        self._grants.clear()

    def drop_role(self, namespace: str, name: str) -> None:
        self._roles.pop((namespace, name), None)
        self._grants.clear()

    def put_binding(self, namespace: str, name: str, obj: JsonObject) -> None:
        """obj: a RoleBinding, or with namespace "" a ClusterRoleBinding."""
        self.drop_binding(namespace, name)
        reference = obj["roleRef"]
        kind, role = reference.get("kind", ""), reference.get("name", "")
        of = f"{name}/{namespace}" if namespace else name
        title = f"{'Role' if namespace else 'ClusterRole'}Binding {go_value(of)} of {kind} {go_value(role)} to "
        described = [_parse_subject(subject, namespace) for subject in obj.get("subjects") or ()]
        binding = _Binding(title, (kind, role), [each for each in described if each[0]])
        self._bindings.setdefault(namespace, {})[name] = binding
        keys = self._by_subject.setdefault(namespace, {})
        for key, _ in binding.subjects:
            keys.setdefault(key, set()).add(name)
        self._grants.clear()

    def drop_binding(self, namespace: str, name: str) -> None:
        bindings = self._bindings.get(namespace, {})
        binding = bindings.pop(name, None)
        if binding is not None:
            keys = self._by_subject[namespace]
            for key in {key for key, _ in binding.subjects}:
                keys[key].discard(name)
                if not keys[key]:
                    del keys[key]
            if not bindings:
                del self._bindings[namespace], self._by_subject[namespace]
        self._grants.clear()

    # what is asked

    def decide(self, user: User, attributes: Attributes) -> Decision:
        key = (user.name, user.groups, attributes.namespace)
        grants = self._grants.get(key)
        if grants is None:
            grants = self._grants_of(user, attributes.namespace)
            if len(self._grants) >= MAX_CACHED_USERS:
                del self._grants[next(iter(self._grants))]
            self._grants[key] = grants
        decision = grants.decide(attributes)
        if decision is not None:
            return decision
        return Decision(False, f"RBAC: {aggregate(grants.errors)}") if grants.errors else NO_OPINION

    def _grants_of(self, user: User, namespace: str) -> GrantIndex:
        """A role that several bindings give counts once, by the first of them."""
        grants, known = GrantIndex(), set()
        for held in self.rules_for(user, namespace):
            if held.failure:
                grants.errors.append(held.failure)
            elif held.role not in known:
                known.add(held.role)
                grants.add(held.source, held.rules)
        return grants

    def rules_for(self, user: User, namespace: str) -> Iterator[ResolvedRules]:
        keys = [f"User {user.name}", *(f"Group {group}" for group in user.groups)]
        for place in ("", namespace) if namespace else ("",):
            by_subject = self._by_subject.get(place, {})
            names = set().union(*(by_subject.get(key, ()) for key in keys))
            for name in sorted(names):
                binding = self._bindings[place][name]
                subject = next(described for key, described in binding.subjects if key in keys)
                kind, role = binding.role
                rules, failure = self.role_rules(kind, place, role)
                where = place if kind == "Role" else ""
                yield ResolvedRules(binding.title + subject, (kind, where, role), rules, failure)

    def role_rules(self, kind: str, namespace: str, name: str) -> tuple[Sequence[JsonObject], str]:
        if kind not in _PLURALS:
            return (), f"unsupported role reference kind: {go_value(kind)}"
        rules = None
        if kind == "ClusterRole" or namespace:
            rules = self._roles.get(("" if kind == "ClusterRole" else namespace, name))
        if rules is None:
            return (), f"{_PLURALS[kind]}.{GROUP} {go_value(name)} not found"
        return rules, ""

    def rules(self, user: User, namespace: str) -> SubjectRules:
        resource, path, failures = [], [], []
        for held in self.rules_for(user, namespace):
            if held.failure:
                failures.append(held.failure)
            for rule in held.rules:
                if rule.get("resources"):
                    resource.append(_pick_fields(rule, "verbs", "apiGroups", "resources", "resourceNames"))
                if rule.get("nonResourceURLs"):
                    path.append(_pick_fields(rule, "verbs", "nonResourceURLs"))
        return SubjectRules(resource, path, False, aggregate(failures))


def _pick_fields(rule: JsonObject, *names: str) -> JsonObject:
    return {name: list(rule[name]) for name in names if rule.get(name)}


def _parse_subject(subject: JsonObject, namespace: str) -> tuple[str, str]:
    """(the key by which users are found, how reasons describe it); no key for a subject that is nobody."""
    kind, name = subject.get("kind", ""), subject.get("name", "")
    if kind == "ServiceAccount":
        place = subject.get("namespace") or namespace
        key = f"User {SERVICE_ACCOUNT_PREFIX}{place}:{name}" if place else ""
        return key, f"{kind} {go_value(f'{name}/{place}')}"
    return (f"{kind} {name}" if kind in ("User", "Group") else ""), f"{kind} {go_value(name)}"
