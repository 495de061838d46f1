"""Annotate namespaces whose pods may create Secrets, so that kubelets do not wait for missing Secrets.

Simulated containers never run, so they cannot create the Secrets. The annotation stays on the namespace, because Helm
deletes a hook's Job and Role before it creates the pods that need the Secret.
"""

from __future__ import annotations

from collections.abc import Iterable

from kube32_sim.apimachinery.meta import annotations_of
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim.annotations import ASSUME_SECRETS
from kube32_sim.client import NAMESPACES, PODS, Resource
from kube32_sim.client.runtime.controller import Controller, Lister, Patch, ReconcileResult

ROLES = Resource("rbac.authorization.k8s.io", "v1", "roles")
ROLE_BINDINGS = Resource("rbac.authorization.k8s.io", "v1", "rolebindings")
_CREATE_SECRETS = {"apiGroups": "", "resources": "secrets", "verbs": "create"}


def _allows_creating_secrets(role: JsonObject | None) -> bool:
    return any(
        all({value, "*"}.intersection(rule.get(field) or ()) for field, value in _CREATE_SECRETS.items())
        for rule in (role or {}).get("rules") or ()
    )


class AssumedSecretsController(Controller):
    """Annotates a namespace once it has a pod whose ServiceAccount has a Role that allows creating Secrets."""

    name = "serviceaccount"
    watches = (PODS, ROLES, ROLE_BINDINGS)

    def keys(self, resource: Resource, obj: JsonObject, lister: Lister) -> Iterable[str]:
        started = resource == PODS and "startTime" in (obj.get("status") or ())
        return () if started else (obj["metadata"]["namespace"],)

    def reconcile(self, key: str, lister: Lister, now: float) -> ReconcileResult:
        namespace = lister.get(NAMESPACES, "", key)
        if namespace is None or ASSUME_SECRETS in annotations_of(namespace):
            return ReconcileResult()
        accounts = {
            subject["name"]
            for binding in lister.list(ROLE_BINDINGS, key)
            if binding["roleRef"]["kind"] == "Role"
            and _allows_creating_secrets(lister.get(ROLES, key, binding["roleRef"]["name"]))
            for subject in binding.get("subjects") or ()
            if subject["kind"] == "ServiceAccount" and (subject.get("namespace") or key) == key
        }
        if not accounts or not any(pod["spec"].get("serviceAccountName") in accounts for pod in lister.list(PODS, key)):
            return ReconcileResult()
        return ReconcileResult((Patch(NAMESPACES, "", key, {"metadata": {"annotations": {ASSUME_SECRETS: "true"}}}),))
