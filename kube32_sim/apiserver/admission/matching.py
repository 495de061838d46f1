"""Match requests against the rules and selectors of admission webhooks and policies.

A matcher is compiled once per revision of a webhook, policy or binding, and evaluated on every write. The logic follows
apiserver's `pkg/admission/plugin/policy/matching` and `pkg/admission/plugin/webhook/predicates`. CEL match conditions
are evaluated separately.
"""

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from kube32_sim.apimachinery.errors import not_found
from kube32_sim.apimachinery.group_resources import NAMESPACES
from kube32_sim.apimachinery.resources import ResourceTable, ResourceType
from kube32_sim.apimachinery.selectors import LabelSelector, compile_label_selector
from kube32_sim.apimachinery.strategy import ObjectReader
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.offload import run_on_event_loop
from kube32_sim.apiserver.admission.request import AdmissionRequest, get_namespace_name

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
"""Group-resources that are never sent to webhooks, so that a broken configuration can always be fixed."""


class EquivalentResourceMapper:
    """Cached lookup of the resource types that serve the same stored objects."""

    def __init__(self, table: ResourceTable) -> None:
        self._table = table
        self._cache: dict[tuple[str, str], list[ResourceType]] = table.create_cache()

    @run_on_event_loop
    def find(self, resource_type: ResourceType, subresource: str) -> Sequence[ResourceType]:
        """Return the other resource types that share this type's storage and have the given subresource."""
        if not self._cache:
            for other in self._table:
                if other.is_stored:
                    self._cache.setdefault(other.group_resource, []).append(other)
        candidates = self._cache.get(resource_type.group_resource, ())
        return [
            other
            for other in candidates
            if other is not resource_type and (not subresource or other.get_subresource(subresource))
        ]


class Rule(NamedTuple):
    """A parsed RuleWithOperations or NamedRuleWithOperations. `resources` holds (plural, subresource) pairs."""

    operations: frozenset[str]
    groups: frozenset[str]
    versions: frozenset[str]
    resources: frozenset[tuple[str, str]]
    scope: str
    names: frozenset[str]

    @classmethod
    def from_json(cls, rule: JsonObject) -> Rule:
        pairs = (resource.partition("/") for resource in rule.get("resources") or ())
        return cls(
            frozenset(rule.get("operations") or ()),
            frozenset(rule.get("apiGroups") or ()),
            frozenset(rule.get("apiVersions") or ()),
            frozenset((plural, subresource) for plural, _, subresource in pairs),
            rule.get("scope") or "*",
            frozenset(rule.get("resourceNames") or ()),
        )

    def matches(self, request: AdmissionRequest, resource_type: ResourceType) -> bool:
        """Return whether the rule matches the request when it is treated as a request for `resource_type`."""
        return (
            self.covers(resource_type, request.subresource, request.operation)
            and self._matches_scope(request)
            and (not self.names or request.name in self.names)
        )

    def covers(self, resource_type: ResourceType, subresource: str, operation: str) -> bool:
        """Return whether the rule applies to this resource and operation, ignoring scope and names."""
        return (
            _matches_or_wildcard(self.operations, operation)
            and _matches_or_wildcard(self.groups, resource_type.group)
            and _matches_or_wildcard(self.versions, resource_type.version)
            and self._matches_resource(resource_type.plural, subresource)
        )

    def _matches_resource(self, plural: str, subresource: str) -> bool:
        allowed = self.resources
        return (
            (plural, subresource) in allowed
            or ("*", subresource) in allowed
            or (plural, "*") in allowed
            or ("*", "*") in allowed
        )

    def _matches_scope(self, request: AdmissionRequest) -> bool:
        if self.scope == "*":
            return True
        namespaced = bool(request.namespace) and request.resource_type.group_resource != NAMESPACES
        return namespaced == (self.scope == "Namespaced")


def _matches_or_wildcard(allowed: frozenset[str], value: str) -> bool:
    return value in allowed or "*" in allowed


class RequestMatcher(NamedTuple):
    """The match criteria of a webhook, policy or binding. If `rules` is None, any resource not excluded matches."""

    rules: tuple[Rule, ...] | None
    excluded_rules: tuple[Rule, ...]
    match_equivalent: bool
    namespace_selector: LabelSelector
    object_selector: LabelSelector

    def find_matching_type(
        self, request: AdmissionRequest, equivalents: EquivalentResourceMapper, cluster: ObjectReader
    ) -> ResourceType | None:
        """Return the resource type (requested or equivalent) under which the request matches, or None.

        Raises:
            ApiError: 404 if the result depends on the labels of a namespace that does not exist.
        """
        if not self._selects_object(request):
            return None
        if self._find_first_match(self.excluded_rules, request, equivalents) is not None:
            return None
        matched = (
            request.resource_type if self.rules is None else self._find_first_match(self.rules, request, equivalents)
        )
        return matched if matched is not None and self._selects_namespace(request, cluster) else None

    def could_match(
        self, resource_type: ResourceType, subresource: str, operation: str, equivalents: EquivalentResourceMapper
    ) -> bool:
        """Return whether any request for this resource and operation could match, regardless of the object."""
        if self.rules is None:
            return True
        candidates = [resource_type, *(equivalents.find(resource_type, subresource) if self.match_equivalent else ())]
        return any(rule.covers(candidate, subresource, operation) for rule in self.rules for candidate in candidates)

    def _find_first_match(
        self, rules: Iterable[Rule], request: AdmissionRequest, equivalents: EquivalentResourceMapper
    ) -> ResourceType | None:
        rules = tuple(rules)
        if any(rule.matches(request, request.resource_type) for rule in rules):
            return request.resource_type
        if not self.match_equivalent or not rules:
            return None
        others = equivalents.find(request.resource_type, request.subresource)
        return next((other for rule in rules for other in others if rule.matches(request, other)), None)

    def _selects_object(self, request: AdmissionRequest) -> bool:
        return (
            self.object_selector.matches_all
            or _selector_matches(self.object_selector, request.obj)
            or _selector_matches(self.object_selector, request.old)
        )

    def _selects_namespace(self, request: AdmissionRequest, cluster: ObjectReader) -> bool:
        is_namespace = request.resource_type.group_resource == NAMESPACES
        if self.namespace_selector.matches_all or not (is_namespace or request.namespace):
            return True
        if is_namespace and not request.subresource and request.operation in ("CREATE", "UPDATE"):
            return _selector_matches(self.namespace_selector, request.obj)
        return _selector_matches(self.namespace_selector, get_namespace(request, cluster))


def get_namespace(request: AdmissionRequest, cluster: ObjectReader) -> JsonObject:
    """Return the request's Namespace object, or raise a 404 ApiError."""
    name = get_namespace_name(request)
    namespace = cluster.get(NAMESPACES, "", name)
    if namespace is None:
        raise not_found("", "namespaces", name)
    return namespace


def _selector_matches(selector: LabelSelector, obj: JsonObject | None) -> bool:
    """Return whether the selector matches. Objects without metadata, such as connect options, never do."""
    if obj is None or "metadata" not in obj:
        return False
    return selector.matches((obj["metadata"] or {}).get("labels") or {})


def build_webhook_matcher(webhook: JsonObject) -> RequestMatcher:
    """Compile a defaulted webhook entry. A webhook without rules matches nothing."""
    return _build_matcher(webhook, tuple(map(Rule.from_json, webhook.get("rules") or ())))


def build_policy_matcher(match: JsonObject) -> RequestMatcher:
    """Compile the defaulted MatchResources of a policy or binding. Without resourceRules, all resources match."""
    return _build_matcher(match, tuple(map(Rule.from_json, match.get("resourceRules") or ())) or None)


def _build_matcher(match: JsonObject, rules: tuple[Rule, ...] | None) -> RequestMatcher:
    return RequestMatcher(
        rules,
        tuple(map(Rule.from_json, match.get("excludeResourceRules") or ())),
        match.get("matchPolicy") == "Equivalent",
        compile_label_selector(match.get("namespaceSelector")),
        compile_label_selector(match.get("objectSelector")),
    )
