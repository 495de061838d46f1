"""Create each namespace's default ServiceAccount, and populate ServiceAccount token Secrets.

Follows `pkg/controller/serviceaccount` of Kubernetes 1.36.
"""

from collections.abc import Iterable

from kube32_sim.apimachinery.serializer.decode.scalars import encode_base64
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.service_account_tokens import (
    NAME_ANNOTATION,
    TOKEN_SECRET_TYPE,
    UID_ANNOTATION,
    SigningKey,
    build_legacy_claims,
    sign_token,
)
from kube32_sim.client import NAMESPACES, SECRETS, SERVICE_ACCOUNTS, Resource
from kube32_sim.client.runtime.controller import Controller, Create, Delete, Lister, Patch, ReconcileResult

DEFAULT_ACCOUNT = "default"


def reconcile_service_account(namespace: JsonObject | None, account: JsonObject | None) -> ReconcileResult:
    """Return a result that creates the default ServiceAccount if it is missing from an active namespace."""
    if namespace is None or account is not None or "deletionTimestamp" in namespace["metadata"]:
        return ReconcileResult()
    name = namespace["metadata"]["name"]
    obj = {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": DEFAULT_ACCOUNT, "namespace": name}}
    return ReconcileResult((Create(SERVICE_ACCOUNTS, name, obj),))


class ServiceAccountController(Controller):
    """Ensures that every namespace has a default ServiceAccount."""

    watches = (NAMESPACES, SERVICE_ACCOUNTS)

    def map_to_keys(self, resource: Resource, obj: JsonObject, lister: Lister) -> Iterable[str]:
        metadata = obj["metadata"]
        if resource == NAMESPACES:
            return (metadata["name"],)
        return (metadata["namespace"],) if metadata["name"] == DEFAULT_ACCOUNT else ()

    def reconcile(self, key: str, lister: Lister, now: float) -> ReconcileResult:
        return reconcile_service_account(
            lister.get(NAMESPACES, "", key), lister.get(SERVICE_ACCOUNTS, key, DEFAULT_ACCOUNT)
        )


def reconcile_token(secret: JsonObject | None, account: JsonObject | None, ca: str, key: SigningKey) -> ReconcileResult:
    """Return a result that populates a token Secret, or deletes the Secret if its ServiceAccount no longer exists.

    The generated token has no expiry time.
    """
    if secret is None or secret.get("type") != TOKEN_SECRET_TYPE or "deletionTimestamp" in secret["metadata"]:
        return ReconcileResult()
    metadata = secret["metadata"]
    account_uid = metadata.get("annotations", {}).get(UID_ANNOTATION, "")
    # A different UID means that the ServiceAccount was recreated, which invalidates its old tokens.
    if account is None or account_uid not in ("", account["metadata"]["uid"]):
        return ReconcileResult((Delete(SECRETS, metadata["namespace"], metadata["name"], metadata["uid"]),))
    desired = {"namespace": encode_base64(metadata["namespace"].encode())}
    if ca:
        desired["ca.crt"] = encode_base64(ca.encode())
    existing = secret.get("data") or {}
    data = {key: value for key, value in desired.items() if existing.get(key) != value}
    if not existing.get("token"):
        claims = build_legacy_claims(account["metadata"], metadata["name"])
        data["token"] = encode_base64(sign_token(claims, key).encode())
    if not data and account_uid:
        return ReconcileResult()
    patch = {"metadata": {"annotations": {UID_ANNOTATION: account["metadata"]["uid"]}}, "data": data}
    return ReconcileResult((Patch(SECRETS, metadata["namespace"], metadata["name"], patch),))


def _get_account_name(secret: JsonObject) -> str:
    name: str = (secret["metadata"].get("annotations") or {}).get(NAME_ANNOTATION, "")
    return name


def _get_token_key(secret: JsonObject) -> str:
    """Return `namespace/name/account`. The key names the account because a deleted Secret no longer can."""
    return f"{secret['metadata']['namespace']}/{secret['metadata']['name']}/{_get_account_name(secret)}"


def _plan_reference_removal(account: JsonObject | None, secret_name: str) -> ReconcileResult:
    """Return a result that removes a deleted token Secret from its ServiceAccount's `secrets`."""
    references = (account or {}).get("secrets", [])
    others = [reference for reference in references if reference.get("name") != secret_name]
    if account is None or others == references:
        return ReconcileResult()
    metadata = account["metadata"]
    patch = {"metadata": {"resourceVersion": metadata["resourceVersion"]}, "secrets": others or None}
    return ReconcileResult((Patch(SERVICE_ACCOUNTS, metadata["namespace"], metadata["name"], patch),))


class ServiceAccountTokenController(Controller):
    """Populates ServiceAccount token Secrets, and deletes those whose ServiceAccount no longer exists.

    Tokens are signed with `key`. If the PEM certificate `ca` is given, it is stored in each Secret as `ca.crt`.
    """

    watches = (SECRETS, SERVICE_ACCOUNTS)

    def __init__(self, ca: str, key: SigningKey) -> None:
        self._ca = ca
        self._key = key

    def map_to_keys(self, resource: Resource, obj: JsonObject, lister: Lister) -> Iterable[str]:
        metadata = obj["metadata"]
        if resource == SECRETS:
            return (_get_token_key(obj),) if obj.get("type") == TOKEN_SECRET_TYPE else ()
        secrets = lister.list(SECRETS, metadata["namespace"])
        return [
            _get_token_key(secret)
            for secret in secrets
            if secret.get("type") == TOKEN_SECRET_TYPE and _get_account_name(secret) == metadata["name"]
        ]

    def reconcile(self, key: str, lister: Lister, now: float) -> ReconcileResult:
        namespace, name, last_account = key.split("/", 2)
        secret = lister.get(SECRETS, namespace, name)
        if secret is None:
            return _plan_reference_removal(lister.get(SERVICE_ACCOUNTS, namespace, last_account), name)
        account = lister.get(SERVICE_ACCOUNTS, namespace, _get_account_name(secret))
        return reconcile_token(secret, account, self._ca, self._key)
