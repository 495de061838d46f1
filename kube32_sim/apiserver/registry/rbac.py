"""Keep the RBAC authorizer in sync with the store, and aggregate ClusterRoles."""

from collections.abc import Callable, Iterable, Sequence
from typing import Protocol

from kube32_sim.apimachinery.authorization import (
    ALWAYS_ALLOW,
    AdminAuthorizer,
    AlwaysDenyAuthorizer,
    Authorizer,
    UnionAuthorizer,
)
from kube32_sim.apimachinery.group_resources import CLUSTER_ROLES
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.rbac import GROUP
from kube32_sim.apis.rbac.aggregation import aggregate_rules
from kube32_sim.apis.rbac.authorizer import RbacAuthorizer
from kube32_sim.storage.interface import Store
from kube32_sim.storage.objects import Event, StoredObject

ROLES = (CLUSTER_ROLES, (GROUP, "roles"))
BINDINGS = ((GROUP, "clusterrolebindings"), (GROUP, "rolebindings"))
AGGREGATION_MANAGER = "clusterrole-aggregation-controller"  # upstream's field manager for aggregated rules


def build_authorizer(
    modes: Sequence[str], store: Store, administrators: Iterable[str], *, allow_certificates: bool = False
) -> Authorizer:
    """Build the authorizer chain for `--authorization-mode`.

    Args:
        modes: Authorization modes, in evaluation order.
        administrators: Users who are allowed everything before any mode is consulted.
        allow_certificates: Also allow everything to users who authenticate with a client certificate.
    """
    if list(modes) == ["AlwaysAllow"]:
        return ALWAYS_ALLOW
    return UnionAuthorizer(
        [
            AdminAuthorizer(administrators, allow_certificates=allow_certificates),
            *(_AUTHORIZER_FACTORIES[mode](store) for mode in modes),
        ]
    )


def build_rbac_authorizer(store: Store) -> RbacAuthorizer:
    """Build an RBAC authorizer that tracks the roles and bindings in a store."""
    authorizer = RbacAuthorizer()
    for group_resource in (*ROLES, *BINDINGS):
        for stored in store.list(group_resource):
            _load_object(authorizer, stored)

    def on_event(event: Event) -> None:
        stored = event.stored
        if event.type != "DELETED":
            _load_object(authorizer, stored)
        elif stored.group_resource in ROLES:
            authorizer.drop_role(stored.namespace, stored.name)
        else:
            authorizer.drop_binding(stored.namespace, stored.name)

    store.subscribe(on_event, (*ROLES, *BINDINGS))
    return authorizer


def _load_object(authorizer: RbacAuthorizer, stored: StoredObject) -> None:
    obj = stored.get_object()
    if stored.group_resource in ROLES:
        authorizer.put_role(stored.namespace, stored.name, obj.get("rules") or ())
    else:
        authorizer.put_binding(stored.namespace, stored.name, obj)


_AUTHORIZER_FACTORIES: dict[str, Callable[[Store], Authorizer]] = {
    "AlwaysAllow": lambda store: ALWAYS_ALLOW,
    "AlwaysDeny": lambda store: AlwaysDenyAuthorizer(),
    "RBAC": build_rbac_authorizer,
}


class RulesWriter(Protocol):
    """Callback that writes a ClusterRole's rules through the API and returns whether it succeeded."""

    async def __call__(self, name: str, rules: Sequence[JsonObject]) -> bool: ...


class ClusterRoleAggregator:
    """Controller that updates the rules of aggregated ClusterRoles after each ClusterRole write."""

    def __init__(self, store: Store, write: RulesWriter) -> None:
        self._store = store
        self._write = write
        self._running = False

    async def sync(self, stored: StoredObject) -> None:
        """Recompute all aggregated roles after a ClusterRole was written or deleted.

        Nested aggregation takes several rounds. The number of rounds is limited, because roles that select each other
        in a cycle may never converge.
        """
        if self._running:  # triggered by our own write, or by one that the next round will see
            return
        self._running = True
        try:
            rounds = sum("aggregationRule" in role for role in self._list_roles())
            while rounds >= 0 and await self._sync_once():
                rounds -= 1
        finally:
            self._running = False

    async def start(self) -> None:
        """Recompute the aggregated ClusterRoles at startup, in case the server stopped during aggregation."""
        for stored in self._store.list(CLUSTER_ROLES)[:1]:
            await self.sync(stored)

    def _list_roles(self) -> list[JsonObject]:
        return [stored.get_object() for stored in self._store.list(CLUSTER_ROLES)]

    async def _sync_once(self) -> bool:
        """Run one round of aggregation and return whether any role was written."""
        roles = self._list_roles()
        wrote = False
        for role in roles:
            if role.get("aggregationRule") and "deletionTimestamp" not in role["metadata"]:
                rules = aggregate_rules(role, roles)
                if rules != (role.get("rules") or []):
                    wrote = await self._write(role["metadata"]["name"], rules) or wrote
        return wrote
