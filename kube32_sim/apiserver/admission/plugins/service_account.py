"""ServiceAccount admission: assign a pod's service account. No tokens are mounted because no containers run."""

from __future__ import annotations

from kube32_sim.apimachinery.strategy import WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apiserver.admission.plugins.config import AdmissionConfig
from kube32_sim.apiserver.admission.plugins.errors import build_forbidden_error

SERVICE_ACCOUNTS = ("", "serviceaccounts")
DEFAULT_SERVICE_ACCOUNT = "default"
MIRROR_POD_ANNOTATION = "kubernetes.io/config.mirror"


def mutate(verb: str, obj: JsonObject, old: JsonObject | None, context: WriteContext, config: AdmissionConfig) -> None:
    """Default a new pod's service account and image pull secrets, if `service_accounts` is enabled.

    Mirror pods are skipped. The account must exist, except for `default`, which may not have been created yet in a new
    namespace.
    """
    if (
        verb != "create"
        or not config.service_accounts
        or MIRROR_POD_ANNOTATION in (obj["metadata"].get("annotations") or {})
    ):
        return
    spec = obj["spec"]
    name = spec.get("serviceAccountName") or DEFAULT_SERVICE_ACCOUNT
    spec["serviceAccountName"] = spec["serviceAccount"] = name
    account = context.cluster.get(SERVICE_ACCOUNTS, context.namespace, name)
    if account is None:
        if name != DEFAULT_SERVICE_ACCOUNT:
            key = f"{context.namespace}/{name}"
            raise build_forbidden_error(
                context, obj, f'error looking up service account {key}: serviceaccount "{name}" not found'
            )
    elif account.get("imagePullSecrets") and not spec.get("imagePullSecrets"):
        spec["imagePullSecrets"] = [dict(secret) for secret in account["imagePullSecrets"]]
