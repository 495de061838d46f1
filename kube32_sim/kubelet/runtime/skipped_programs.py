"""Remember which programs are not run, in order to explain why an object that they might create never appears."""

from collections.abc import Callable, Sequence
from functools import cache
from typing import Protocol

from kube32_sim.apimachinery.authorization import AuthorizationAttributes, Authorizer
from kube32_sim.apimachinery.group_resources import NAMESPACES, SERVICE_ACCOUNTS
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.users import User, build_service_account_user
from kube32_sim.apimachinery.util.caches import BoundedDict
from kube32_sim.storage.interface import Store
from kube32_sim.storage.objects import Event

MAX_TASKS = 256


class RoleAuthorizer(Authorizer, Protocol):
    """An authorizer that applies roles. The API server's `RbacAuthorizer` implements this."""

    def capture_permissions(self, user: User, namespace: str) -> Callable[[AuthorizationAttributes], bool]:
        """Return a check of what a user may do now in one namespace or cluster-wide, which ignores later changes."""


class SkippedPrograms:
    """For each ServiceAccount, the latest pod with a command that is not run.

    An entry lasts as long as its account, because the pod of a hook is often deleted before its work is missed. Helm
    can delete the account and its roles too, so the latest pods that run to completion also keep their permissions.

    `create_authorizer` must apply RBAC even if the server does not, because roles show what a program is meant to do.
    """

    def __init__(self, store: Store, create_authorizer: Callable[[Store], RoleAuthorizer]) -> None:
        self._pods: dict[tuple[str, str], str] = {}
        self._tasks: dict[tuple[str, str], tuple[str, Callable[[AuthorizationAttributes], bool]]] = BoundedDict(
            MAX_TASKS
        )
        # Loading all roles would slow the start of every cluster, so wait until they are needed.
        self._get_authorizer = cache(lambda: create_authorizer(store))
        store.subscribe(self._on_account_changed, [SERVICE_ACCOUNTS])
        store.subscribe(self._on_namespace_changed, [NAMESPACES])

    def add(self, pod: JsonObject) -> None:
        account = pod["spec"].get("serviceAccountName") or "default"
        namespace, name = pod["metadata"]["namespace"], pod["metadata"]["name"]
        self._pods[namespace, account] = name
        # Most Jobs use the default account and never call the API, so they are not worth loading the roles for.
        if account != "default" and pod["spec"].get("restartPolicy") in ("Never", "OnFailure"):
            user = build_service_account_user(namespace, account)
            self._tasks[namespace, account] = name, self._get_authorizer().capture_permissions(user, namespace)

    def find_pod(self, actions: Sequence[AuthorizationAttributes]) -> str:
        """Return the `NAMESPACE/NAME` of a pod that has or had permission for any of the actions, or ""."""
        for (namespace, account), name in self._pods.items():
            user = build_service_account_user(namespace, account)
            if any(self._get_authorizer().decide(user, action).allowed for action in actions):
                return f"{namespace}/{name}"
        for (namespace, _), (name, was_allowed) in self._tasks.items():
            if any(map(was_allowed, actions)):
                return f"{namespace}/{name}"
        return ""

    def _on_namespace_changed(self, event: Event) -> None:
        if event.type == "DELETED":
            self._tasks = {key: task for key, task in self._tasks.items() if key[0] != event.stored.name}

    def _on_account_changed(self, event: Event) -> None:
        if event.type == "DELETED":
            self._pods.pop((event.stored.namespace, event.stored.name), None)
