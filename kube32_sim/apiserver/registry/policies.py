"""Cache compiled admission policies, and find the ones that match a request.

`apiserver.admission.policy` evaluates the policies, and `dynamic_admission` decides when they run.
"""

from collections.abc import Callable, Sequence
from functools import cache, partial
from typing import TYPE_CHECKING, NamedTuple

from kube32_sim.apimachinery.authorization import Authorizer
from kube32_sim.apimachinery.resources import ResourceTable, ResourceType
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apimachinery.util.offload import run_on_event_loop
from kube32_sim.apis.admissionregistration import ADMISSION_GROUP
from kube32_sim.apiserver.admission.matching import EquivalentResourceMapper, RequestMatcher, build_policy_matcher
from kube32_sim.apiserver.admission.request import DELETE, AdmissionRequest
from kube32_sim.storage.interface import Store
from kube32_sim.storage.objects import Event, StoredObject

if TYPE_CHECKING:  # CEL is slow to import, and most clusters have no policies
    from kube32_sim.apiserver.admission.policy.compiled import Binding, Policy, PolicyWithBindings

_VALIDATING = ((ADMISSION_GROUP, "validatingadmissionpolicies"), (ADMISSION_GROUP, "validatingadmissionpolicybindings"))
_MUTATING = ((ADMISSION_GROUP, "mutatingadmissionpolicies"), (ADMISSION_GROUP, "mutatingadmissionpolicybindings"))
_EXEMPT_RESOURCES = frozenset((*_VALIDATING, *_MUTATING))  # so that a broken policy can always be fixed
_RequestKey = tuple[ResourceType, str, str]


class _LazyPolicy(NamedTuple):
    """A policy's matcher, and a memoized function that compiles the policy. Compiling can be slow."""

    matcher: RequestMatcher
    compile: Callable[[], Policy]


_BoundPolicies = tuple[tuple[_LazyPolicy, Sequence["Binding"]], ...]


class _PolicySource:
    """Cache of the compiled policies and bindings of one kind.

    An object is recompiled when its revision changes. The policies that match a resource type are cached until a
    policy, a binding or the resource table changes. `is_active` is true if at least one policy and one binding exist.
    """

    def __init__(
        self,
        store: Store,
        table: ResourceTable,
        group_resources: tuple[GroupResource, GroupResource],
        compile_policy: Callable[[JsonObject], Policy],
    ):
        self._store = store
        self._policies, self._bindings = group_resources
        self._compile_policy = compile_policy
        self._compiled: dict[tuple[GroupResource, str], tuple[int, _LazyPolicy | Binding]] = {}
        self._match_cache: dict[_RequestKey, _BoundPolicies] = table.create_cache()
        self._bound: _BoundPolicies | None = None
        self.is_active = self._has_policies()
        store.subscribe(self._invalidate, group_resources)

    def _has_policies(self) -> bool:
        return bool(self._store.count(self._bindings) and self._store.count(self._policies))

    def _invalidate(self, event: Event) -> None:
        self.is_active = self._has_policies()
        self._bound = None
        self._match_cache.clear()

    @run_on_event_loop
    def find_matching(
        self,
        resource_type: ResourceType,
        subresource: str,
        operation: str,
        equivalents: EquivalentResourceMapper,
    ) -> _BoundPolicies:
        """Return the policies that could match an operation on a resource, with their bindings."""
        key = (resource_type, subresource, operation)
        policies = self._match_cache.get(key)
        if policies is None:
            if self._bound is None:
                self._bound = self._load_bound_policies()
            policies = tuple(
                (policy, bindings)
                for policy, bindings in self._bound
                if policy.matcher.could_match(resource_type, subresource, operation, equivalents)
            )
            self._match_cache[key] = policies
        return policies

    def _load_bound_policies(self) -> _BoundPolicies:
        from kube32_sim.apiserver.admission.policy.compiled import Binding, compile_binding

        old_cache = self._compiled
        self._compiled = {}
        bindings: dict[str, list[Binding]] = {}
        for stored in self._store.list(self._bindings):
            binding = self._compile_cached(stored, compile_binding, old_cache)
            assert isinstance(binding, Binding)
            bindings.setdefault(binding.policy, []).append(binding)
        policies = []
        for stored in self._store.list(self._policies):
            if stored.name in bindings:
                policy = self._compile_cached(stored, self._prepare_policy, old_cache)
                assert isinstance(policy, _LazyPolicy)
                policies.append((policy, bindings[stored.name]))
        return tuple(policies)

    def _prepare_policy(self, obj: JsonObject) -> _LazyPolicy:
        matcher = build_policy_matcher(obj["spec"]["matchConstraints"])
        return _LazyPolicy(matcher, cache(partial(self._compile_policy, obj)))

    def _compile_cached(
        self,
        stored: StoredObject,
        compile_object: Callable[[JsonObject], _LazyPolicy | Binding],
        old_cache: dict[tuple[GroupResource, str], tuple[int, _LazyPolicy | Binding]],
    ) -> _LazyPolicy | Binding:
        key = (stored.group_resource, stored.uid)
        revision, compiled = old_cache.get(key, (0, None))
        if compiled is None or revision != stored.revision:
            compiled = compile_object(stored.get_object())
        self._compiled[key] = (stored.revision, compiled)
        return compiled


def _compile_validating(obj: JsonObject) -> Policy:
    from kube32_sim.apiserver.admission.policy.validating import compile_validating

    return compile_validating(obj)


def _compile_mutating(obj: JsonObject) -> Policy:
    from kube32_sim.apiserver.admission.policy.mutating import compile_mutating

    return compile_mutating(obj)


class PolicyDispatcher:
    """Evaluates the validating and mutating admission policies synchronously.

    `is_active` (whether policies exist) and `handles` (whether any could match) decide whether a write needs it.
    """

    def __init__(self, store: Store, table: ResourceTable, authorizer: Authorizer) -> None:
        self._authorizer = authorizer
        self._equivalents = EquivalentResourceMapper(table)
        self._validating = _PolicySource(store, table, _VALIDATING, _compile_validating)
        self._mutating = _PolicySource(store, table, _MUTATING, _compile_mutating)

    @property
    def is_active(self) -> bool:
        return self._validating.is_active or self._mutating.is_active

    def handles(self, resource_type: ResourceType, subresource: str, operation: str) -> bool:
        policies = self._find_matching(self._validating, resource_type, subresource, operation)
        return bool(policies or self._find_matching(self._mutating, resource_type, subresource, operation))

    def mutate(self, request: AdmissionRequest, *, reinvocation: bool) -> None:
        """Mutate the request's object. Raise ApiError to deny the request.

        On reinvocation, only policies whose reinvocationPolicy is IfNeeded run.
        """
        if request.operation != DELETE:
            bound = self._find_for_request(self._mutating, request)
            if bound:
                from kube32_sim.apiserver.admission.policy.mutating import mutate

                mutate(bound, request, self._equivalents, self._authorizer, reinvocation=reinvocation)

    def validate(self, request: AdmissionRequest) -> None:
        """Validate the request. Raise ApiError to deny it."""
        bound = self._find_for_request(self._validating, request)
        if not bound:
            return
        from kube32_sim.apiserver.admission.policy.validating import validate

        validate(bound, request, self._equivalents, self._authorizer)

    def _find_for_request(self, source: _PolicySource, request: AdmissionRequest) -> Sequence[PolicyWithBindings]:
        matching = self._find_matching(source, request.resource_type, request.subresource, request.operation)
        return [(policy.compile(), bindings) for policy, bindings in matching]

    def _find_matching(
        self, source: _PolicySource, resource_type: ResourceType, subresource: str, operation: str
    ) -> _BoundPolicies:
        if not source.is_active or resource_type.group_resource in _EXEMPT_RESOURCES or not resource_type.is_stored:
            return ()
        return source.find_matching(resource_type, subresource, operation, self._equivalents)
