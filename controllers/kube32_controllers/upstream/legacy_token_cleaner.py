"""Invalidate and then delete unused legacy ServiceAccount tokens.

Follows `pkg/controller/serviceaccount/legacy_serviceaccount_token_cleaner.go` of Kubernetes 1.36.

This applies only to token Secrets that their ServiceAccount lists in `secrets`, as Kubernetes did before 1.24 for the
Secrets that it generated.
"""

from collections.abc import Iterable
from contextlib import suppress

from kube32_sim.apimachinery.clock.timestamps import format_rfc3339, parse_time
from kube32_sim.apimachinery.meta import get_annotations, get_labels, get_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.causes import Cause, build_cause_ref
from kube32_sim.apis.core.service_account_tokens import (
    INVALID_SINCE_LABEL,
    LAST_USED_LABEL,
    NAME_ANNOTATION,
    TOKEN_SECRET_TYPE,
)
from kube32_sim.client import CONFIG_MAPS, PODS, SECRETS, SERVICE_ACCOUNTS, Resource
from kube32_sim.client.runtime.controller import Controller, Delete, Lister, Patch, ReconcileResult

COMPONENT = "legacy-service-account-token-cleaner"
DAY = 86400.0  # seconds
PERIOD = 365 * DAY  # upstream's --legacy-service-account-token-clean-up-period
_TRACKING_CONFIG_MAP = "kube-apiserver-legacy-service-account-token-tracking"


class LegacyTokenCleaner(Controller):
    """Labels a token as invalid after a year without use, and deletes it after another year."""

    watches = (SECRETS, SERVICE_ACCOUNTS)

    def map_to_keys(self, resource: Resource, obj: JsonObject, lister: Lister) -> Iterable[str]:
        names = _list_secret_names(obj) if resource == SERVICE_ACCOUNTS else [get_name(obj)]
        return [f"{obj['metadata']['namespace']}/{name}" for name in names]

    def reconcile(self, key: str, lister: Lister, now: float) -> ReconcileResult:
        namespace, _, name = key.partition("/")
        secret = lister.get(SECRETS, namespace, name)
        tracking = lister.get(CONFIG_MAPS, "kube-system", _TRACKING_CONFIG_MAP)
        if secret is None or tracking is None or not _is_generated_token(secret, lister):
            return ReconcileResult()
        labels = get_labels(secret)
        invalid_since = _parse_end_of_day(labels.get(INVALID_SINCE_LABEL))
        due = PERIOD + max(
            parse_time(secret["metadata"]["creationTimestamp"]),
            _parse_end_of_day((tracking.get("data") or {}).get("since")),
            _parse_end_of_day(labels.get(LAST_USED_LABEL)),
            invalid_since,
        )
        if now < due:
            return ReconcileResult(requeue_at=due)
        if any(_refers_to(pod["spec"], name) for pod in lister.list(PODS, namespace)):
            # Upstream checks this often too. Watching all pods for such a rare case would cost far more.
            return ReconcileResult(requeue_at=now + DAY)

        cause = Cause(COMPONENT, "Unused", "the token has not been used for a year", build_cause_ref("Secret", secret))
        if invalid_since:
            return ReconcileResult((Delete(SECRETS, namespace, name, secret["metadata"]["uid"], cause=cause),))
        patch = {"metadata": {"labels": {INVALID_SINCE_LABEL: format_rfc3339(now).partition("T")[0]}}}
        return ReconcileResult((Patch(SECRETS, namespace, name, patch, cause=cause),))


def _list_secret_names(account: JsonObject) -> list[str]:
    return [reference.get("name", "") for reference in account.get("secrets") or ()]


def _is_generated_token(secret: JsonObject, lister: Lister) -> bool:
    metadata = secret["metadata"]
    if secret.get("type") != TOKEN_SECRET_TYPE or "deletionTimestamp" in metadata:
        return False
    account = lister.get(SERVICE_ACCOUNTS, metadata["namespace"], get_annotations(secret).get(NAME_ANNOTATION, ""))
    return account is not None and metadata["name"] in _list_secret_names(account)


def _parse_end_of_day(date: str | None) -> float:
    """Return the Unix time at which a date such as `2026-01-31` ends, or 0 if it is missing or invalid."""
    with suppress(ValueError):
        return parse_time(f"{date}T00:00:00Z") + DAY
    return 0.0


def _refers_to(value: object, secret: str) -> bool:
    """Return whether a part of a pod's spec uses a Secret in a volume or in the environment."""
    if isinstance(value, list):
        return any(_refers_to(item, secret) for item in value)
    if not isinstance(value, dict):
        return False
    for field in ("secret", "secretRef", "secretKeyRef"):
        reference = value.get(field)
        if isinstance(reference, dict) and secret in (reference.get("name"), reference.get("secretName")):
            return True
    return _refers_to(list(value.values()), secret)
