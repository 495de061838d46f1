"""Compile admission policies and bindings, match them to requests and resolve their parameters.

Shared by validating and mutating policies. Follows apiserver's `pkg/admission/plugin/policy/generic`.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.groupkinds import split_api_version
from kube32_sim.apimachinery.resources import ResourceTable, ResourceType
from kube32_sim.apimachinery.selectors import compile_label_selector
from kube32_sim.apimachinery.strategy import ObjectReader
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis import conversion
from kube32_sim.apis.admissionregistration.expressions import Expression, ExpressionCompiler
from kube32_sim.apiserver.admission.matching import (
    EquivalentResourceMapper,
    RequestMatcher,
    build_policy_matcher,
)
from kube32_sim.apiserver.admission.policy.evaluation import MatchConditions
from kube32_sim.apiserver.admission.request import AdmissionRequest, get_namespace_name


class PolicyConfigurationError(ValueError):
    """A policy or binding is misconfigured. The message matches upstream's."""


def resolve_param_kind(kind: JsonObject, table: ResourceTable) -> ResourceType:
    """Return the resource type of a paramKind, or raise PolicyConfigurationError."""
    group, version = split_api_version(kind["apiVersion"])
    resource_type = table.get_by_kind(group, version, kind["kind"])
    if resource_type is None or not resource_type.is_stored:
        gvk = f"{group}/{version}, Kind={kind['kind']}"
        raise PolicyConfigurationError(f"failed to find resource referenced by paramKind: '{gvk}'")
    return resource_type


def find_params(
    resource_type: ResourceType, reference: JsonObject, namespace: str, cluster: ObjectReader
) -> Sequence[JsonObject | None]:
    """Return the objects that a paramRef selects for a request in `namespace`, with apiVersion and kind.

    Raises:
        PolicyConfigurationError: The paramRef has the wrong scope, or it selects nothing and its
            parameterNotFoundAction is Deny.
    """
    param_namespace = _resolve_namespace(resource_type, reference, namespace)
    params = _select_params(resource_type, reference, param_namespace, cluster)
    if not params and reference.get("parameterNotFoundAction") == "Deny":
        raise PolicyConfigurationError("no params found for policy binding with `Deny` parameterNotFoundAction")
    type_meta = {"apiVersion": resource_type.api_version, "kind": resource_type.kind}
    if resource_type.converter is not None:
        params = [conversion.convert_by_webhook(obj, None, resource_type) for obj in params]
    return [{**type_meta, **conversion.from_storage_version(resource_type, obj)} for obj in params]


def _resolve_namespace(resource_type: ResourceType, reference: JsonObject, namespace: str) -> str:
    explicit: str = reference.get("namespace") or ""
    if not resource_type.namespaced:
        if explicit:
            raise PolicyConfigurationError("paramRef.namespace must not be provided for a cluster-scoped `paramKind`")
        return ""
    if not (explicit or namespace):
        raise PolicyConfigurationError(
            "cannot use namespaced paramRef in policy binding that matches cluster-scoped resources"
        )
    return explicit or namespace


def _select_params(
    resource_type: ResourceType, reference: JsonObject, namespace: str, cluster: ObjectReader
) -> Sequence[JsonObject]:
    if reference.get("name"):
        obj = cluster.get(resource_type.group_resource, namespace, reference["name"])
        return [] if obj is None else [obj]
    selector = compile_label_selector(reference.get("selector"))
    candidates = cluster.list(resource_type.group_resource, namespace)
    return [obj for obj in candidates if selector.matches(obj["metadata"].get("labels") or {})]


@dataclass(frozen=True, slots=True)
class Policy:
    """The compiled fields common to all admission policies. `fail_open` means that failurePolicy is Ignore."""

    name: str
    matcher: RequestMatcher
    fail_open: bool
    param_kind: JsonObject | None
    conditions: MatchConditions
    variables: Mapping[str, Expression]


class Binding(NamedTuple):
    """A compiled policy binding. If `matcher` is None, it applies to every request that its policy matches."""

    name: str
    policy: str
    matcher: RequestMatcher | None
    param_ref: JsonObject | None
    actions: tuple[str, ...]


def compile_common_fields(obj: JsonObject) -> tuple[JsonObject, ExpressionCompiler]:
    """Compile the fields that validating and mutating policies share."""
    spec = obj["spec"]
    params = spec.get("paramKind")
    fail_open = spec.get("failurePolicy") == "Ignore"
    compiler = ExpressionCompiler(params=params is not None, composed=True)
    fields = {
        "name": obj["metadata"]["name"],
        "matcher": build_policy_matcher(spec["matchConstraints"]),
        "fail_open": fail_open,
        "param_kind": params,
        "conditions": MatchConditions(
            spec.get("matchConditions") or (), params=params is not None, fail_open=fail_open
        ),
        "variables": {
            item["name"]: compiler.add_variable(item["name"], item["expression"])
            for item in spec.get("variables") or ()
        },
    }
    return fields, compiler


def compile_binding(obj: JsonObject) -> Binding:
    """Compile a stored validating or mutating policy binding."""
    spec = obj["spec"]
    match = spec.get("matchResources")
    return Binding(
        obj["metadata"]["name"],
        spec["policyName"],
        None if match is None else build_policy_matcher(match),
        spec.get("paramRef"),
        tuple(spec.get("validationActions") or ()),
    )


class PolicyInvocation(NamedTuple):
    """A policy to evaluate, with its binding, the matched resource type and an optional parameter object."""

    policy: Policy
    binding: Binding
    resource_type: ResourceType
    params: JsonObject | None

    @property
    def key(self) -> tuple[str, ...]:
        metadata = self.params["metadata"] if self.params is not None else {}
        return (self.policy.name, self.binding.name, metadata.get("namespace", ""), metadata.get("name", ""))


class PolicyFailure(NamedTuple):
    """An error that prevents a policy or one of its bindings from being applied to a request."""

    policy: Policy
    binding: Binding | None
    message: str


PolicyWithBindings = tuple[Policy, Sequence[Binding]]


def find_invocations(
    policies: Iterable[PolicyWithBindings], request: AdmissionRequest, equivalents: EquivalentResourceMapper
) -> Iterator[PolicyInvocation | PolicyFailure]:
    """Yield an Invocation for each combination of policy, binding and parameter object that matches the request.

    A PolicyFailure is yielded instead for a policy or binding whose matching or parameter lookup fails.
    """
    for policy, bindings in policies:
        try:
            resource_type = policy.matcher.find_matching_type(request, equivalents, request.cluster)
            if resource_type is None:
                continue
            param_type = None if policy.param_kind is None else resolve_param_kind(policy.param_kind, request.table)
        except (ApiError, PolicyConfigurationError) as error:
            yield PolicyFailure(policy, None, f"failed to configure policy: {_format_error(error)}")
            continue
        for binding in bindings:
            try:
                for params in _collect_params(binding, param_type, request, equivalents):
                    yield PolicyInvocation(policy, binding, resource_type, params)
            except (ApiError, PolicyConfigurationError) as error:
                yield PolicyFailure(policy, binding, f"failed to configure binding: {_format_error(error)}")


def _format_error(error: ApiError | PolicyConfigurationError) -> str:
    return error.message if isinstance(error, ApiError) else str(error)


def _collect_params(
    binding: Binding, param_type: ResourceType | None, request: AdmissionRequest, equivalents: EquivalentResourceMapper
) -> Sequence[JsonObject | None]:
    """Return the parameter objects with which to evaluate a binding, one per evaluation.

    The result is `(None,)` if the binding uses no parameters. It is empty if the binding does not match the request or
    its paramRef selects nothing.
    """
    if (
        binding.matcher is not None
        and binding.matcher.find_matching_type(request, equivalents, request.cluster) is None
    ):
        return ()
    if param_type is None or binding.param_ref is None:
        return (None,)
    return find_params(param_type, binding.param_ref, get_namespace_name(request), request.cluster)
