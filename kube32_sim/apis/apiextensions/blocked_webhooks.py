"""Mark a CRD whose conversion webhook must not be called, because it belongs to the cluster that a snapshot came from.

The mark names the webhook's address, so it no longer applies once the user points the CRD at another one.
"""

from kube32_sim.apimachinery.meta import get_annotations, get_nested
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim.annotations import BLOCKED_WEBHOOK


def get_webhook_address(crd: JsonObject) -> str | None:
    """Return the URL of a CRD's conversion webhook, or its Service as `NAMESPACE/NAME`."""
    config = get_nested(crd, "spec.conversion.webhook.clientConfig") or {}
    service = config.get("service")
    return f"{service['namespace']}/{service['name']}" if service else config.get("url")


def is_webhook_blocked(crd: JsonObject) -> bool:
    blocked = get_annotations(crd).get(BLOCKED_WEBHOOK)
    return blocked is not None and blocked == get_webhook_address(crd)
