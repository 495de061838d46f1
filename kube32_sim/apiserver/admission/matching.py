"""Which requests a webhook or an admission policy is for: rules, scope, selectors, equivalent resources.

What is matched is compiled once per revision of a webhook, policy or binding (`build_webhook_matcher`,
`build_policy_matcher`), and then asked for every write.  Order and words are upstream's
`apiserver/pkg/admission/plugin/policy/matching` and `plugin/webhook/predicates`.  What CEL conditions say is not this
module's business.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import NamedTuple, Protocol

from kube32_sim.apimachinery.errors import not_found
from kube32_sim.apimachinery.resources import ResourceTable, ResourceType
from kube32_sim.apimachinery.selectors import LabelSelector, label_selector
from kube32_sim.apimachinery.strategy import ObjectReader
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apiserver.admission.request import NAMESPACES

EXEMPT_RESOURCES = frozenset(
    ("admissionregistration.k8s.io", plural)
    for plural in (
        "mutatingadmissionpolicies",
        "mutatingadmissionpolicybindings",
        "mutatingwebhookconfigurations",
        "validatingadmissionpolicies",
        "validatingadmissionpolicybindings",
        "validatingwebhookconfigurations",
    )
)
"""(group, plural) of what webhooks are never asked about, or nobody could repair a wrong one."""


class AdmissionAttributes(Protocol):
    """A request as admission sees it.

    resource_type, subresource: what the path says.  operation: CREATE, UPDATE, DELETE or CONNECT.  namespace: "" for
    what is in none.  name: "" where it is not known yet.  obj: None for a delete; old: None for a create.
    """

    @property
    def resource_type(self) -> ResourceType: ...
    @property
    def subresource(self) -> str: ...
    @property
    def operation(self) -> str: ...
    @property
    def namespace(self) -> str: ...
    @property
    def name(self) -> str: ...
    @property
    def obj(self) -> JsonObject | None: ...
    @property
    def old(self) -> JsonObject | None: ...


class EquivalentResourceMapper:
    """The rows that show the same objects as another, found again only after the table has changed."""

    def __init__(self, table: ResourceTable) -> None:
        self._table = table
        self._table_version = -1
        self._cache: dict[tuple[str, str], list[ResourceType]] = {}

    def find(self, resource_type: ResourceType, subresource: str) -> Sequence[ResourceType]:
        """The others that have the subresource too, in the order of the table."""
        if self._table_version != self._table.changed:
            self._table_version = self._table.changed
            self._cache = {}
            for each in self._table:
                if each.stored:
                    self._cache.setdefault(each.group_resource, []).append(each)
        there = self._cache.get(resource_type.group_resource, ())
        return [
            each for each in there if each is not resource_type and (not subresource or each.subresource(subresource))
        ]


class Rule(NamedTuple):
    """A RuleWithOperations, or with names a NamedRuleWithOperations.  resources: (plural, subresource) pairs."""

    operations: frozenset[str]
    groups: frozenset[str]
    versions: frozenset[str]
    resources: frozenset[tuple[str, str]]
    scope: str
    names: frozenset[str]

    @classmethod
    def from_json(cls, rule: JsonObject) -> Rule:
        pairs = (each.partition("/") for each in rule.get("resources") or ())
        return cls(
            frozenset(rule.get("operations") or ()),
            frozenset(rule.get("apiGroups") or ()),
            frozenset(rule.get("apiVersions") or ()),
            frozenset((plural, subresource) for plural, _, subresource in pairs),
            rule.get("scope") or "*",
            frozenset(rule.get("resourceNames") or ()),
        )

    def matches(self, request: AdmissionAttributes, resource_type: ResourceType) -> bool:
        """Whether it is for a request that is seen as one for `resource_type`."""
        return (
            self.covers(resource_type, request.subresource, request.operation)
            and self._matches_scope(request)
            and (not self.names or request.name in self.names)
        )

    def covers(self, resource_type: ResourceType, subresource: str, operation: str) -> bool:
        """Whether it is for such requests, as far as that follows from the type alone."""
        return (
            _matches_or_wildcard(self.operations, operation)
            and _matches_or_wildcard(self.groups, resource_type.group)
            and _matches_or_wildcard(self.versions, resource_type.version)
            and self._matches_resource(resource_type.plural, subresource)
        )

    def _matches_resource(self, plural: str, subresource: str) -> bool:
        wanted = self.resources
        return (
            (plural, subresource) in wanted
            or ("*", subresource) in wanted
            or (plural, "*") in wanted
            or ("*", "*") in wanted
        )

    def _matches_scope(self, request: AdmissionAttributes) -> bool:
        if self.scope == "*":
            return True
        inside = bool(request.namespace) and request.resource_type.group_resource != NAMESPACES
        return inside == (self.scope == "Namespaced")


def _matches_or_wildcard(wanted: frozenset[str], one: str) -> bool:
    return one in wanted or "*" in wanted


class RequestMatcher(NamedTuple):
    """What a webhook, a policy or a binding is for.  rules: None for everything that is not excluded."""

    rules: tuple[Rule, ...] | None
    excluded: tuple[Rule, ...]
    equivalent: bool
    namespaces: LabelSelector
    objects: LabelSelector

    def match_type(
        self, request: AdmissionAttributes, equivalents: EquivalentResourceMapper, cluster: ObjectReader
    ) -> ResourceType | None:
        """The row as which the request is matched: its own or an equivalent one; None: it is not.

        Raises ApiError 404 where the labels of a namespace decide that does not exist, and all else matches.
        """
        if not self._selects_object(request):
            return None
        if self._first_match(self.excluded, request, equivalents) is not None:
            return None
        found = request.resource_type if self.rules is None else self._first_match(self.rules, request, equivalents)
        return found if found is not None and self._selects_namespace(request, cluster) else None

    def could_match(
        self, resource_type: ResourceType, subresource: str, operation: str, equivalents: EquivalentResourceMapper
    ) -> bool:
        """Whether any request of this kind could be matched: what `resource_type` decides for one, asked once for
        all."""
        if self.rules is None:
            return True
        rows = [resource_type, *(equivalents.find(resource_type, subresource) if self.equivalent else ())]
        return any(rule.covers(one, subresource, operation) for rule in self.rules for one in rows)

    def _first_match(
        self, rules: Iterable[Rule], request: AdmissionAttributes, equivalents: EquivalentResourceMapper
    ) -> ResourceType | None:
        rules = tuple(rules)
        if any(rule.matches(request, request.resource_type) for rule in rules):
            return request.resource_type
        if not self.equivalent or not rules:
            return None
        others = equivalents.find(request.resource_type, request.subresource)
        return next((other for rule in rules for other in others if rule.matches(request, other)), None)

    def _selects_object(self, request: AdmissionAttributes) -> bool:
        return self.objects.matches_all or _selects(self.objects, request.obj) or _selects(self.objects, request.old)

    def _selects_namespace(self, request: AdmissionAttributes, cluster: ObjectReader) -> bool:
        itself = request.resource_type.group_resource == NAMESPACES
        if self.namespaces.matches_all or not (itself or request.namespace):
            return True
        if itself and not request.subresource and request.operation in ("CREATE", "UPDATE"):
            return _selects(self.namespaces, request.obj)
        return _selects(self.namespaces, get_namespace(request, cluster))


def namespace_name(request: AdmissionAttributes) -> str:
    """The namespace that a request is in, as admission tells it: a Namespace is in itself; "" for none."""
    return request.namespace or (request.name if request.resource_type.group_resource == NAMESPACES else "")


def get_namespace(request: AdmissionAttributes, cluster: ObjectReader) -> JsonObject:
    """The stored Namespace that a request is in (or about); raises ApiError 404."""
    name = namespace_name(request)
    found = cluster.get(NAMESPACES, "", name)
    if found is None:
        raise not_found("", "namespaces", name)
    return found


def _selects(selector: LabelSelector, obj: JsonObject | None) -> bool:
    """What has no metadata (options of a connection) is never selected."""
    if obj is None or "metadata" not in obj:
        return False
    return selector.matches((obj["metadata"] or {}).get("labels") or {})


def build_webhook_matcher(webhook: JsonObject) -> RequestMatcher:
    """One of the `webhooks` of a configuration, with its defaults; without rules it is for nothing."""
    return _build_matcher(webhook, tuple(map(Rule.from_json, webhook.get("rules") or ())))


def build_policy_matcher(match: JsonObject) -> RequestMatcher:
    """MatchResources of a policy or binding, with its defaults; without resourceRules it is for everything."""
    return _build_matcher(match, tuple(map(Rule.from_json, match.get("resourceRules") or ())) or None)


def _build_matcher(match: JsonObject, rules: tuple[Rule, ...] | None) -> RequestMatcher:
    return RequestMatcher(
        rules,
        tuple(map(Rule.from_json, match.get("excludeResourceRules") or ())),
        match.get("matchPolicy") == "Equivalent",
        label_selector(match.get("namespaceSelector")),
        label_selector(match.get("objectSelector")),
    )
