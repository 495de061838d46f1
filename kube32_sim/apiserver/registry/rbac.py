"""RBAC over a store: what is stored decides, from the moment it is stored; and ClusterRoles made of others."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Protocol

from kube32_sim.apimachinery.authorization import (
    ALWAYS_ALLOW,
    AdminAuthorizer,
    AlwaysDenyAuthorizer,
    Authorizer,
    UnionAuthorizer,
)
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.rbac.aggregation import aggregate_rules
from kube32_sim.apis.rbac.authorizer import GROUP, RbacAuthorizer
from kube32_sim.storage.interface import Store
from kube32_sim.storage.objects import Event, StoredObject

CLUSTER_ROLES = (GROUP, "clusterroles")
ROLES = (CLUSTER_ROLES, (GROUP, "roles"))
BINDINGS = ((GROUP, "clusterrolebindings"), (GROUP, "rolebindings"))
AGGREGATION_MANAGER = "clusterrole-aggregation-controller"
"""The field manager of the rules of aggregated ClusterRoles, as upstream's."""


def build_authorizer(
    modes: Sequence[str], store: Store, administrators: Iterable[str], *, certified: bool = False
) -> Authorizer:
    """Of the modes that `--authorization-mode` names, in their order; before them, some users may do everything.

    certified: those with certificates, too.
    """
    if list(modes) == ["AlwaysAllow"]:
        return ALWAYS_ALLOW
    return UnionAuthorizer(
        [AdminAuthorizer(administrators, certified=certified), *(_AUTHORIZER_FACTORIES[mode](store) for mode in modes)]
    )


def build_rbac_authorizer(store: Store) -> RbacAuthorizer:
    """The policy of all roles and bindings of a store, now and from now on."""
    policy = RbacAuthorizer()
    for group_resource in (*ROLES, *BINDINGS):
        for stored in store.list(group_resource):
            _load_object(policy, stored)

    def changed(event: Event) -> None:
        stored = event.stored
        if event.type != "DELETED":
            _load_object(policy, stored)
        elif stored.group_resource in ROLES:
            policy.drop_role(stored.namespace, stored.name)
        else:
            policy.drop_binding(stored.namespace, stored.name)

    store.subscribe(changed, (*ROLES, *BINDINGS))
    return policy


def _load_object(policy: RbacAuthorizer, stored: StoredObject) -> None:
    obj = stored.object()
    if stored.group_resource in ROLES:
        policy.put_role(stored.namespace, stored.name, obj.get("rules") or ())
    else:
        policy.put_binding(stored.namespace, stored.name, obj)


_AUTHORIZER_FACTORIES: dict[str, Callable[[Store], Authorizer]] = {
    "AlwaysAllow": lambda store: ALWAYS_ALLOW,
    "AlwaysDeny": lambda store: AlwaysDenyAuthorizer(),
    "RBAC": build_rbac_authorizer,
}


class RulesWriter(Protocol):
    """Writes the rules of a ClusterRole, as a client does; answers whether that could be."""

    async def __call__(self, name: str, rules: Sequence[JsonObject]) -> bool: ...


class ClusterRoleAggregator:
    """Keeps the rules of aggregated ClusterRoles what they should be: asked after each write of a ClusterRole."""

    def __init__(self, store: Store, write: RulesWriter) -> None:
        self._store = store
        self._write = write
        self._running = False

    async def sync(self, stored: StoredObject) -> None:
        """stored: the ClusterRole that was written or deleted.

        Roles made of aggregated ones follow in further rounds, of which there are as many as there can be in a row:
        roles that select each other in a ring may have different rules, and would change for ever.
        """
        if self._running:  # one of its own writes, or one that the next round sees
            return
        self._running = True
        try:
            rounds = sum("aggregationRule" in role for role in self._roles())
            while rounds >= 0 and await self._sync_once():
                rounds -= 1
        finally:
            self._running = False

    async def start(self) -> None:
        """An earlier run may have ended between a write and what follows from it."""
        for stored in self._store.list(CLUSTER_ROLES)[:1]:
            await self.sync(stored)

    def _roles(self) -> list[JsonObject]:
        return [each.object() for each in self._store.list(CLUSTER_ROLES)]

    async def _sync_once(self) -> bool:
        """Whether anything was written."""
        roles, wrote = self._roles(), False
        for role in roles:
            if role.get("aggregationRule") and "deletionTimestamp" not in role["metadata"]:
                rules = aggregate_rules(role, roles)
                if rules != (role.get("rules") or []):
                    wrote = await self._write(role["metadata"]["name"], rules) or wrote
        return wrote
