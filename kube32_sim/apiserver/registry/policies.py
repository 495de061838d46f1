"""Cache compiled admission policies, and maintain the status of ValidatingAdmissionPolicies.

What they say is `apiserver/admission/policy`' business; where in a write they are asked, `dynamic_admission`'s.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from kube32_sim.apimachinery.authorization import Authorizer
from kube32_sim.apimachinery.resources import ResourceTable, ResourceType
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apiserver.admission.matching import EquivalentResourceMapper
from kube32_sim.apiserver.admission.request import DELETE, AdmissionRequest
from kube32_sim.storage.interface import Store
from kube32_sim.storage.objects import Event, StoredObject

if TYPE_CHECKING:  # what is behind takes time, and most clusters have no policy
    from kube32_sim.apiserver.admission.policy.compiled import Binding, Policy, PolicyWithBindings


import logging
from collections.abc import Awaitable

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apiserver.registry.interfaces import WriteRequest
from kube32_sim.apiserver.registry.registry import Registry

_GROUP = "admissionregistration.k8s.io"
_VALIDATING = ((_GROUP, "validatingadmissionpolicies"), (_GROUP, "validatingadmissionpolicybindings"))
_MUTATING = ((_GROUP, "mutatingadmissionpolicies"), (_GROUP, "mutatingadmissionpolicybindings"))
_EXEMPT_RESOURCES = frozenset((*_VALIDATING, *_MUTATING))
"""What policies are never asked about, or nobody could repair a wrong one; and types that store nothing."""
_RequestKey = tuple[ResourceType, str, str]


class _PolicySource:
    """The policies of one kind with their bindings, by name.

    What a revision compiles to is kept until there is another; which policies could concern a type, until anything
    changes.  active: whether there are policies and bindings at all.
    """

    def __init__(
        self,
        store: Store,
        storages: tuple[GroupResource, GroupResource],
        compile_policy: Callable[[JsonObject], Policy],
    ):
        self._store = store
        self._policies, self._bindings = storages
        self._compile_policy = compile_policy
        self._compiled: dict[tuple[GroupResource, str], tuple[int, Policy | Binding]] = {}
        self._match_cache: dict[_RequestKey, tuple[PolicyWithBindings, ...]] = {}
        self._table_version = -1
        self._bound: tuple[PolicyWithBindings, ...] | None = None
        self.active = self._has_policies()
        store.subscribe(self._invalidate, storages)

    def _has_policies(self) -> bool:
        return bool(self._store.count(self._bindings) and self._store.count(self._policies))

    def _invalidate(self, event: Event) -> None:
        """Something about them has changed."""
        self.active = self._has_policies()
        self._bound = None
        self._match_cache.clear()

    def find_matching(
        self,
        resource_type: ResourceType,
        subresource: str,
        operation: str,
        table: ResourceTable,
        equivalents: EquivalentResourceMapper,
    ) -> tuple[PolicyWithBindings, ...]:
        """Those that could be for such requests."""
        if self._table_version != table.changed:
            self._table_version = table.changed
            self._match_cache.clear()
        key = (resource_type, subresource, operation)
        found = self._match_cache.get(key)
        if found is None:
            found = tuple(
                (policy, bindings)
                for policy, bindings in self._all()
                if policy.matcher.could_match(resource_type, subresource, operation, equivalents)
            )
            self._match_cache[key] = found
        return found

    def _all(self) -> tuple[PolicyWithBindings, ...]:
        """Every policy that has bindings, with these."""
        if self._bound is None:
            self._bound = self._read()
        return self._bound

    def _read(self) -> tuple[PolicyWithBindings, ...]:
        from kube32_sim.apiserver.admission.policy.compiled import Binding, Policy, compile_binding

        kept, self._compiled = self._compiled, {}
        bindings: dict[str, list[Binding]] = {}
        for stored in self._store.list(self._bindings):
            binding = self._compile_cached(stored, compile_binding, kept)
            assert isinstance(binding, Binding)
            bindings.setdefault(binding.policy, []).append(binding)
        found: list[PolicyWithBindings] = []
        for stored in self._store.list(self._policies):
            if stored.name in bindings:
                policy = self._compile_cached(stored, self._compile_policy, kept)
                assert isinstance(policy, Policy)
                found.append((policy, bindings[stored.name]))
        return tuple(found)

    def _compile_cached(
        self,
        stored: StoredObject,
        compiled: Callable[[JsonObject], Policy | Binding],
        kept: dict[tuple[GroupResource, str], tuple[int, Policy | Binding]],
    ) -> Policy | Binding:
        key = (stored.group_resource, stored.uid)
        revision, made = kept.get(key, (0, None))
        if made is None or revision != stored.revision:
            made = compiled(stored.object())
        self._compiled[key] = (stored.revision, made)
        return made


def _compile_validating(obj: JsonObject) -> Policy:
    from kube32_sim.apiserver.admission.policy.validating import compile_validating

    return compile_validating(obj)


def _compile_mutating(obj: JsonObject) -> Policy:
    from kube32_sim.apiserver.admission.policy.mutating import compile_mutating

    return compile_mutating(obj)


class AdmissionPolicies:
    """All of both kinds (an `apiserver.admission.request.PolicyDispatcher`)."""

    def __init__(self, store: Store, table: ResourceTable, authorizer: Authorizer) -> None:
        self._table = table
        self._authorizer = authorizer
        self._equivalents = EquivalentResourceMapper(table)
        self._validating = _PolicySource(store, _VALIDATING, _compile_validating)
        self._mutating = _PolicySource(store, _MUTATING, _compile_mutating)

    @property
    def active(self) -> bool:
        return self._validating.active or self._mutating.active

    def handles(self, resource_type: ResourceType, subresource: str, operation: str) -> bool:
        if resource_type.group_resource in _EXEMPT_RESOURCES or not resource_type.stored:
            return False
        found = self._find_matching(self._validating, resource_type, subresource, operation)
        return bool(found or self._find_matching(self._mutating, resource_type, subresource, operation))

    def mutate(self, request: AdmissionRequest, *, again: bool) -> Sequence[str]:
        if request.operation != DELETE:
            bound = self._find_for_request(self._mutating, request)
            if bound:
                from kube32_sim.apiserver.admission.policy.mutating import mutate

                mutate(bound, request, self._equivalents, self._authorizer, again=again)
        return ()

    def validate(self, request: AdmissionRequest) -> Sequence[str]:
        bound = self._find_for_request(self._validating, request)
        if not bound:
            return ()
        from kube32_sim.apiserver.admission.policy.validating import validate

        return validate(bound, request, self._equivalents, self._authorizer)

    def _find_for_request(self, kind: _PolicySource, request: AdmissionRequest) -> tuple[PolicyWithBindings, ...]:
        if request.resource_type.group_resource in _EXEMPT_RESOURCES or not request.resource_type.stored:
            return ()
        return self._find_matching(kind, request.resource_type, request.subresource, request.operation)

    def _find_matching(
        self, kind: _PolicySource, resource_type: ResourceType, subresource: str, operation: str
    ) -> tuple[PolicyWithBindings, ...]:
        return (
            kind.find_matching(resource_type, subresource, operation, self._table, self._equivalents)
            if kind.active
            else ()
        )


log = logging.getLogger(__name__)

POLICIES: GroupResource = ("admissionregistration.k8s.io", "validatingadmissionpolicies")
MANAGER = "validatingadmissionpolicy-status-controller"


async def sync_all(registry: Registry) -> None:
    """Look at the policies that nobody has looked at: an earlier run ended before it could."""
    follow = create_status_updater(registry)
    for stored in registry.store.list(POLICIES):
        try:
            await follow(stored)
        except ApiError as error:
            log.warning("the policy %s is not looked at at the start: %s", stored.name, error.message)


def create_status_updater(registry: Registry) -> Callable[[StoredObject], Awaitable[None]]:
    """What is to be called after every write of a policy."""

    async def follow(stored: StoredObject) -> None:
        current = registry.store.get(POLICIES, stored.key)
        if current is None or current.deleting:
            return
        generation = current.object()["metadata"].get("generation")
        if (current.object().get("status") or {}).get("observedGeneration") == generation:
            return
        from kube32_sim.apiserver.admission.policy.typechecking import type_warnings  # with all that knows CEL

        request = WriteRequest(
            registry.table.by_group_resource(POLICIES), "", stored.name, subresource="status", manager=MANAGER
        )

        warnings = type_warnings(current.object(), registry.table)
        checked = {"expressionWarnings": warnings} if warnings else {}

        def changed(obj: JsonObject) -> JsonObject:
            seen = {"observedGeneration": generation, "typeChecking": checked}
            return {**obj, "metadata": dict(obj["metadata"]), "status": {**(obj.get("status") or {}), **seen}}

        await registry.patch(request, changed)

    return follow
