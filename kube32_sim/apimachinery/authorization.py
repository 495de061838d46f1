"""Authorization interfaces and the simple authorizers.

`--authorization-mode` selects the chain of authorizers. The RBAC authorizer is in `apis/rbac`.
"""

from collections.abc import Iterable, Sequence
from typing import NamedTuple, Protocol

from kube32_sim.apimachinery.errors import format_aggregate, format_go_value
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.users import User

MASTERS_GROUP = "system:masters"  # members bypass authorization in every mode
UNAUTHENTICATED_GROUP = "system:unauthenticated"
PUBLIC_PATHS = frozenset(("/healthz", "/livez", "/readyz", "/version", "/version/"))
"""Paths that any user may read, as granted upstream by system:public-info-viewer."""


class AuthorizationAttributes(NamedTuple):
    """The action to authorize, either on a `resource` (its plural name) or on a non-resource `path`.

    `verb` is a Kubernetes verb such as `list`, or the lowercase HTTP method for a non-resource path.
    """

    verb: str
    group: str = ""
    version: str = ""
    resource: str = ""
    subresource: str = ""
    namespace: str = ""
    name: str = ""
    path: str = ""


class Decision(NamedTuple):
    """An authorization result, with an optional reason or evaluation error in upstream's wording."""

    allowed: bool
    reason: str = ""


NO_OPINION = Decision(False)


class SubjectRules(NamedTuple):
    """A user's permissions as reported by SelfSubjectRulesReview. If `incomplete`, `error` gives the cause."""

    resource_rules: Sequence[JsonObject]
    non_resource_rules: Sequence[JsonObject]
    incomplete: bool = False
    error: str = ""


class ResolvedRules(NamedTuple):
    """The PolicyRules that one binding grants to a user.

    Attributes:
        source: Description of the binding, for use in decision reasons.
        role: Kind, namespace and name of the bound role.
        error: Error message if the role could not be resolved.
    """

    source: str
    role: tuple[str, str, str]
    rules: Sequence[JsonObject]
    error: str = ""


class RuleResolver(Protocol):
    """Interface for looking up the rules that RBAC roles and bindings grant."""

    def resolve_user_rules(self, user: User, namespace: str) -> Iterable[ResolvedRules]:
        """Yield the rules of each binding of the user: ClusterRoleBindings by name, then RoleBindings."""

    def get_role_rules(self, kind: str, namespace: str, name: str) -> tuple[Sequence[JsonObject], str]:
        """Look up a role that is referenced from `namespace`. Return (rules, ""), or ((), error message) on failure."""


class Authorizer(Protocol):
    """Interface for authorizing requests and listing a user's permissions."""

    @property
    def rule_resolver(self) -> RuleResolver:
        """The resolver used for privilege escalation checks."""

    def decide(self, user: User, attributes: AuthorizationAttributes) -> Decision: ...

    def list_rules(self, user: User, namespace: str) -> SubjectRules: ...


class EmptyRuleResolver:
    """Rule resolver for authorizers that do not use roles."""

    def resolve_user_rules(self, user: User, namespace: str) -> Iterable[ResolvedRules]:
        return iter(())

    def get_role_rules(self, kind: str, namespace: str, name: str) -> tuple[Sequence[JsonObject], str]:
        return (), ""


EMPTY_RULE_RESOLVER = EmptyRuleResolver()


ALLOW_ALL_RULES = SubjectRules(
    [{"verbs": ["*"], "apiGroups": ["*"], "resources": ["*"]}],
    [{"verbs": ["*"], "nonResourceURLs": ["*"]}],
)


class AlwaysAllowAuthorizer:
    """Authorizer that grants authenticated users full access and anonymous users only `PUBLIC_PATHS`."""

    rule_resolver = EMPTY_RULE_RESOLVER

    def decide(self, user: User, attributes: AuthorizationAttributes) -> Decision:
        if user.is_anonymous or UNAUTHENTICATED_GROUP in user.groups:
            return Decision(attributes.path in PUBLIC_PATHS and attributes.verb in ("get", "head"))
        return Decision(True, "kube32-sim: every authenticated user is an administrator")

    def list_rules(self, user: User, namespace: str) -> SubjectRules:
        return ALLOW_ALL_RULES if self.decide(user, AuthorizationAttributes("*")).allowed else SubjectRules((), ())


ALWAYS_ALLOW = AlwaysAllowAuthorizer()


class AdminAuthorizer:
    """Authorizer that grants full access to the users in `names` and has no opinion on others.

    If `allow_certificates` is true, users with a client certificate also have full access.
    """

    rule_resolver = EMPTY_RULE_RESOLVER

    def __init__(self, names: Iterable[str], *, allow_certificates: bool = False) -> None:
        self._names = frozenset(names)
        self._allow_certificates = allow_certificates

    def decide(self, user: User, attributes: AuthorizationAttributes) -> Decision:
        if self._is_admin(user):
            credential = "certificate" if user.is_from_client_ca else "token from the token file"
            return Decision(True, f"kube32-sim: every user with a {credential} is an administrator")
        return NO_OPINION

    def list_rules(self, user: User, namespace: str) -> SubjectRules:
        return ALLOW_ALL_RULES if self._is_admin(user) else SubjectRules((), ())

    def _is_admin(self, user: User) -> bool:
        return user.name in self._names or (self._allow_certificates and user.is_from_client_ca)


class AlwaysDenyAuthorizer:
    """Authorizer that denies every request. `UnionAuthorizer` still allows system:masters."""

    rule_resolver = EMPTY_RULE_RESOLVER

    def decide(self, user: User, attributes: AuthorizationAttributes) -> Decision:
        return Decision(False, "Everything is forbidden.")

    def list_rules(self, user: User, namespace: str) -> SubjectRules:
        return SubjectRules((), ())


class UnionAuthorizer:
    """Chain that allows a request if the user is in system:masters or any of its authorizers allows it."""

    def __init__(self, authorizers: Sequence[Authorizer]) -> None:
        self._authorizers = tuple(authorizers)
        resolvers = [member.rule_resolver for member in authorizers if member.rule_resolver is not EMPTY_RULE_RESOLVER]
        self.rule_resolver: RuleResolver = resolvers[0] if resolvers else EMPTY_RULE_RESOLVER

    def decide(self, user: User, attributes: AuthorizationAttributes) -> Decision:
        if MASTERS_GROUP in user.groups:
            return Decision(True)
        reasons = []
        for authorizer in self._authorizers:
            decision = authorizer.decide(user, attributes)
            if decision.allowed:
                return decision
            if decision.reason:
                reasons.append(decision.reason)
        return Decision(False, "\n".join(reasons)) if reasons else NO_OPINION

    def list_rules(self, user: User, namespace: str) -> SubjectRules:
        results = [authorizer.list_rules(user, namespace) for authorizer in self._authorizers]
        return SubjectRules(
            [rule for rules in results for rule in rules.resource_rules],
            [rule for rules in results for rule in rules.non_resource_rules],
            any(rules.incomplete for rules in results),
            format_aggregate([rules.error for rules in results if rules.error]),
        )


def format_forbidden_message(user: User, attributes: AuthorizationAttributes, reason: str = "") -> str:
    """Return upstream's explanation of a denied request: the text that follows `is forbidden:`."""
    if attributes.path:
        text = f"User {format_go_value(user.name)} cannot {attributes.verb} path {format_go_value(attributes.path)}"
    else:
        resource = attributes.resource
        if attributes.subresource:
            resource = f"{resource}/{attributes.subresource}"
        scope = (
            f"in the namespace {format_go_value(attributes.namespace)}"
            if attributes.namespace
            else "at the cluster scope"
        )
        text = (
            f"User {format_go_value(user.name)} cannot {attributes.verb} resource {format_go_value(resource)} "
            f"in API group {format_go_value(attributes.group)} {scope}"
        )
    text = text.replace("&", "&amp;").replace("<", "&lt;").replace(">", "&gt;")
    return f"{text}: {reason}" if reason else text
