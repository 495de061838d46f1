"""Compile admission policies and bindings, match them to requests and resolve their parameters.

What both kinds of policies have in common; what they do is `validating`'s and `mutating`'s business.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from kube32_sim.apimachinery.errors import ApiError, forbidden
from kube32_sim.apimachinery.groupkinds import split_version
from kube32_sim.apimachinery.resources import ResourceTable, ResourceType
from kube32_sim.apimachinery.selectors import label_selector
from kube32_sim.apimachinery.strategy import ObjectReader
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis import conversion
from kube32_sim.apis.admissionregistration.expressions import Expression, ExpressionCompiler
from kube32_sim.apiserver.admission.matching import (
    EquivalentResourceMapper,
    RequestMatcher,
    build_policy_matcher,
    namespace_name,
)
from kube32_sim.apiserver.admission.policy.evaluation import MatchConditions
from kube32_sim.apiserver.admission.request import AdmissionRequest

# The objects of parameters that a policy is evaluated with: what its paramKind and the paramRef of a binding mean.
# Upstream's `apiserver/pkg/admission/plugin/policy/generic`.


class PolicyConfigurationError(ValueError):
    """A policy or binding that cannot be used as it is, in upstream's words."""


def resolve_param_kind(kind: JsonObject, table: ResourceTable) -> ResourceType:
    """The type that a paramKind names; raises Misconfigured."""
    group, version = split_version(kind["apiVersion"])
    resource_type = table.by_kind(group, version, kind["kind"])
    if resource_type is None or not resource_type.stored:
        named = f"{group}/{version}, Kind={kind['kind']}"
        raise PolicyConfigurationError(f"failed to find resource referenced by paramKind: '{named}'")
    return resource_type


def find_params(
    resource_type: ResourceType, reference: JsonObject, namespace: str, cluster: ObjectReader
) -> Sequence[JsonObject | None]:
    """The objects that a paramRef means, with apiVersion and kind; raises Misconfigured.

    namespace: of the request.  No objects: there are none, and the binding allows that.
    """
    where = _resolve_namespace(resource_type, reference, namespace)
    found = _select_params(resource_type, reference, where, cluster)
    if not found and reference.get("parameterNotFoundAction") == "Deny":
        raise PolicyConfigurationError("no params found for policy binding with `Deny` parameterNotFoundAction")
    return [
        {
            "apiVersion": resource_type.api_version,
            "kind": resource_type.kind,
            **conversion.from_storage_version(resource_type, obj),
        }
        for obj in found
    ]


def _resolve_namespace(resource_type: ResourceType, reference: JsonObject, namespace: str) -> str:
    given: str = reference.get("namespace") or ""
    if not resource_type.namespaced:
        if given:
            raise PolicyConfigurationError("paramRef.namespace must not be provided for a cluster-scoped `paramKind`")
        return ""
    if not (given or namespace):
        raise PolicyConfigurationError(
            "cannot use namespaced paramRef in policy binding that matches cluster-scoped resources"
        )
    return given or namespace


def _select_params(
    resource_type: ResourceType, reference: JsonObject, namespace: str, cluster: ObjectReader
) -> Sequence[JsonObject]:
    if reference.get("name"):
        one = cluster.get(resource_type.group_resource, namespace, reference["name"])
        return [] if one is None else [one]
    selector = label_selector(reference.get("selector"))
    everything = cluster.list(resource_type.group_resource, namespace)
    return [one for one in everything if selector.matches(one["metadata"].get("labels") or {})]


@dataclass(frozen=True, slots=True)
class Policy:
    """fail_open: of its failurePolicy.  param_kind: None where it has no parameters."""

    name: str
    matcher: RequestMatcher
    fail_open: bool
    param_kind: JsonObject | None
    conditions: MatchConditions
    variables: Mapping[str, Expression]


class Binding(NamedTuple):
    """matcher: None where it is for all that its policy is for.  actions: of a ValidatingAdmissionPolicyBinding."""

    name: str
    policy: str
    matcher: RequestMatcher | None
    param_ref: JsonObject | None
    actions: tuple[str, ...]


class CommonPolicyFields(NamedTuple):
    """The fields of a `Policy`, and the scope in which its other expressions are compiled."""

    fields: JsonObject
    scope: ExpressionCompiler


def compile_common_fields(obj: JsonObject) -> CommonPolicyFields:
    """What a stored policy of either kind has."""
    spec = obj["spec"]
    params, ignore = spec.get("paramKind"), spec.get("failurePolicy") == "Ignore"
    scope = ExpressionCompiler(params=params is not None, composed=True)
    fields = {
        "name": obj["metadata"]["name"],
        "matcher": build_policy_matcher(spec["matchConstraints"]),
        "fail_open": ignore,
        "param_kind": params,
        "conditions": MatchConditions(spec.get("matchConditions") or (), params=params is not None, ignore=ignore),
        "variables": {one["name"]: scope.add(one["name"], one["expression"]) for one in spec.get("variables") or ()},
    }
    return CommonPolicyFields(fields, scope)


def compile_binding(obj: JsonObject) -> Binding:
    """A stored binding of either kind."""
    spec = obj["spec"]
    match = spec.get("matchResources")
    return Binding(
        obj["metadata"]["name"],
        spec["policyName"],
        None if match is None else build_policy_matcher(match),
        spec.get("paramRef"),
        tuple(spec.get("validationActions") or ()),
    )


class Invocation(NamedTuple):
    """A policy that is to be evaluated.  resource_type: the type as which it sees the request.  params: None for
    none."""

    policy: Policy
    binding: Binding
    resource_type: ResourceType
    params: JsonObject | None

    @property
    def key(self) -> tuple[str, ...]:
        metadata = self.params["metadata"] if self.params is not None else {}
        return (self.policy.name, self.binding.name, metadata.get("namespace", ""), metadata.get("name", ""))


class PolicyFailure(NamedTuple):
    """A policy, or a binding of it, that cannot be used for a request.  why: upstream's words."""

    policy: Policy
    binding: Binding | None
    why: str


PolicyWithBindings = tuple[Policy, Sequence[Binding]]


def find_invocations(
    bound: Iterable[PolicyWithBindings], request: AdmissionRequest, equivalents: EquivalentResourceMapper
) -> Iterator[Invocation | PolicyFailure]:
    """What the policies that a request matches are to be evaluated with."""
    for policy, bindings in bound:
        try:
            resource_type = policy.matcher.match_type(request, equivalents, request.cluster)
            of_params = (
                None
                if policy.param_kind is None or resource_type is None
                else resolve_param_kind(policy.param_kind, request.table)
            )
        except (ApiError, PolicyConfigurationError) as error:
            yield PolicyFailure(policy, None, f"failed to configure policy: {_error_message(error)}")
            continue
        if resource_type is None:
            continue
        for binding in bindings:
            try:
                for params in _collect_params(binding, of_params, request, equivalents):
                    yield Invocation(policy, binding, resource_type, params)
            except (ApiError, PolicyConfigurationError) as error:
                yield PolicyFailure(policy, binding, f"failed to configure binding: {_error_message(error)}")


def _error_message(error: ApiError | PolicyConfigurationError) -> str:
    return error.message if isinstance(error, ApiError) else str(error)


def _collect_params(
    binding: Binding, of_params: ResourceType | None, request: AdmissionRequest, equivalents: EquivalentResourceMapper
) -> Sequence[JsonObject | None]:
    """No parameters at all: the binding is not for this request, or says that it is nothing without them."""
    if binding.matcher is not None and binding.matcher.match_type(request, equivalents, request.cluster) is None:
        return ()
    if of_params is None or binding.param_ref is None:
        return (None,)
    return find_params(of_params, binding.param_ref, namespace_name(request), request.cluster)


def forbidden_error(request: AdmissionRequest, message: str) -> ApiError:
    """403 with the name that the object has, or will have; its causes tell the message by itself."""
    metadata = (request.obj or {}).get("metadata") or {}
    name = request.name or metadata.get("name") or metadata.get("generateName") or "Unknown"
    error = forbidden(request.resource_type.group, request.resource_type.plural, name, message)
    error.details = {**(error.details or {}), "causes": [{"message": message}]}
    return error
