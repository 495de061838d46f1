"""Remember which programs are not run, in order to explain why an object that they might create never appears."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import cache

from kube32_sim.apimachinery.authorization import AuthorizationAttributes, Authorizer
from kube32_sim.apimachinery.group_resources import SERVICE_ACCOUNTS
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.users import build_service_account_user
from kube32_sim.storage.interface import Store
from kube32_sim.storage.objects import Event


class SkippedPrograms:
    """For each ServiceAccount, the latest pod with a command that is not run.

    An entry lasts as long as its account, because the pod of a hook is often deleted before its work is missed.
    `create_authorizer` must apply RBAC even if the server does not, because roles show what a program is meant to do.
    """

    def __init__(self, store: Store, create_authorizer: Callable[[Store], Authorizer]) -> None:
        self._pods: dict[tuple[str, str], str] = {}
        # Loading all roles would slow the start of every cluster, so wait until a pod lacks an object.
        self._get_authorizer = cache(lambda: create_authorizer(store))
        store.subscribe(self._on_account_changed, [SERVICE_ACCOUNTS])

    def add(self, pod: JsonObject) -> None:
        account = pod["spec"].get("serviceAccountName") or "default"
        self._pods[pod["metadata"]["namespace"], account] = pod["metadata"]["name"]

    def find_pod(self, actions: Sequence[AuthorizationAttributes]) -> str:
        """Return the `NAMESPACE/NAME` of a pod that has permission for any of the actions, or ""."""
        for (namespace, account), name in self._pods.items():
            user = build_service_account_user(namespace, account)
            if any(self._get_authorizer().decide(user, action).allowed for action in actions):
                return f"{namespace}/{name}"
        return ""

    def _on_account_changed(self, event: Event) -> None:
        if event.type == "DELETED":
            self._pods.pop((event.stored.namespace, event.stored.name), None)
