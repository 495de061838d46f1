"""Record which installations may create their own Secrets, so that kubelets do not wait for those Secrets.

Kubernetes has no such controller.

An installation is a group of related pods, such as those of a Helm release (see `get_installation_name`).

Simulated containers never run, so they cannot create the Secrets. The record is an annotation on the namespace,
because Helm deletes a hook's Job and Role before it creates the pods that need the Secret.
"""

from collections.abc import Iterable, Iterator

from kube32_sim.apimachinery.meta import get_annotations
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim.annotations import ASSUME_SECRETS_FOR, get_installation_name
from kube32_sim.client import (
    CLUSTER_ROLE_BINDINGS,
    CLUSTER_ROLES,
    JOBS,
    NAMESPACES,
    PODS,
    ROLE_BINDINGS,
    ROLES,
    SERVICE_ACCOUNTS,
    Resource,
)
from kube32_sim.client.runtime.controller import Controller, Lister, Patch, ReconcileResult
from kube32_sim.client.runtime.lister import prefetch_summaries

_CREATE_SECRETS = {"apiGroups": "", "resources": "secrets", "verbs": "create"}


def _allows_creating_secrets(role: JsonObject | None) -> bool:
    return any(
        all({value, "*"}.intersection(rule.get(field) or ()) for field, value in _CREATE_SECRETS.items())
        for rule in (role or {}).get("rules") or ()
    )


def _iter_secret_creators(lister: Lister, namespace: str, bindings: Iterable[JsonObject]) -> Iterator[str]:
    """Yield the names of the namespace's ServiceAccounts that `bindings` allow to create Secrets."""
    for binding in bindings:
        accounts = [
            subject["name"]
            for subject in binding.get("subjects") or ()
            if subject["kind"] == "ServiceAccount" and (subject.get("namespace") or namespace) == namespace
        ]
        if accounts and _allows_creating_secrets(_get_role(lister, namespace, binding["roleRef"])):
            yield from accounts


def _get_role(lister: Lister, namespace: str, role_ref: JsonObject) -> JsonObject | None:
    if role_ref["kind"] == "Role":
        return lister.get(ROLES, namespace, role_ref["name"])
    return lister.get(CLUSTER_ROLES, "", role_ref["name"])


def _get_account_name(pod: JsonObject) -> str:
    return str(pod["spec"].get("serviceAccountName") or "default")


def _find_role_accounts(namespace: str, lister: Lister) -> set[str]:
    """Return the names of the ServiceAccounts that a Role allows to create Secrets in their namespace."""
    bindings = (binding for binding in lister.list(ROLE_BINDINGS, namespace) if binding["roleRef"]["kind"] == "Role")
    return set(_iter_secret_creators(lister, namespace, bindings))


class AssumedSecretsController(Controller):
    """Annotates each namespace with the installations whose pods are allowed to create Secrets.

    Pods that use the default ServiceAccount are ignored. Permissions from a ClusterRole count only for the pods of
    Jobs, because most operators need cluster-wide access to Secrets for other purposes.
    """

    watches = (PODS, ROLES, ROLE_BINDINGS)

    def map_to_keys(self, resource: Resource, obj: JsonObject, lister: Lister) -> Iterable[str]:
        # A pod is seen before it starts, so its later status updates need no reconciliation.
        if resource == PODS and (_get_account_name(obj) == "default" or "startTime" in (obj.get("status") or ())):
            return ()
        return (obj["metadata"]["namespace"],)

    def prepare(self, key: str, lister: Lister) -> Iterable[object]:
        if not _find_role_accounts(key, lister):
            return ()
        return prefetch_summaries(lister.select(PODS, key), _get_account_name)

    def reconcile(self, key: str, lister: Lister, now: float) -> ReconcileResult:
        namespace = lister.get(NAMESPACES, "", key)
        if namespace is None:
            return ReconcileResult()
        recorded = set(get_annotations(namespace).get(ASSUME_SECRETS_FOR, "").split(",")) - {""}
        found = set()
        for pod in self._list_secret_creator_pods(key, lister):
            account_name = _get_account_name(pod)
            if account_name != "default":
                found.add(get_installation_name(pod, lister.get(SERVICE_ACCOUNTS, key, account_name)))
        if found <= recorded:
            return ReconcileResult()
        annotations = {ASSUME_SECRETS_FOR: ",".join(sorted(recorded | found))}
        return ReconcileResult((Patch(NAMESPACES, "", key, {"metadata": {"annotations": annotations}}),))

    def _list_secret_creator_pods(self, namespace: str, lister: Lister) -> list[JsonObject]:
        pods: list[JsonObject] = []
        if accounts := _find_role_accounts(namespace, lister):
            pods += (
                pod.get_object()
                for pod in lister.select(PODS, namespace)
                if pod.summarize(_get_account_name) in accounts
            )
        if jobs := lister.list(JOBS, namespace):
            bindings = (*lister.list(ROLE_BINDINGS, namespace), *lister.list(CLUSTER_ROLE_BINDINGS))
            accounts = set(_iter_secret_creators(lister, namespace, bindings))
            for job in jobs:
                if _get_account_name(job["spec"]["template"]) in accounts:
                    pods += lister.list_owned(PODS, job["metadata"]["uid"])
        return pods
