"""Compile stored webhook configurations once per revision, and look up webhooks by resource type."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import cached_property
from itertools import chain
from typing import TYPE_CHECKING

from kube32_sim.apimachinery.resources import ResourceTable, ResourceType
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apis.admissionregistration import ADMISSION_GROUP, DRY_RUN_SIDE_EFFECTS, REVIEW_VERSIONS
from kube32_sim.apiserver.admission.matching import (
    EXEMPT_RESOURCES,
    EquivalentResourceMapper,
    RequestMatcher,
    build_webhook_matcher,
)
from kube32_sim.apiserver.admission.request import AdmissionRequest
from kube32_sim.storage.interface import Store
from kube32_sim.storage.objects import Event

if TYPE_CHECKING:  # CEL is slow to import, and few webhooks have matchConditions
    from kube32_sim.apiserver.admission.policy.evaluation import MatchConditions

DEFAULT_TIMEOUT = 10


@dataclass(frozen=True)
class Webhook:
    """A compiled webhook entry.

    Attributes:
        key: The unique (configuration name, webhook name) pair.
        client_config: The clientConfig.
        version: The AdmissionReview version to send, or empty if the webhook lists no supported one.
        timeout: Call timeout in seconds.
        fail_open: Whether failurePolicy is Ignore.
        reinvoke: Whether reinvocationPolicy is IfNeeded.
        supports_dry_run: Whether the webhook can be called during a dry run.
    """

    key: tuple[str, str]
    name: str
    client_config: JsonObject
    matcher: RequestMatcher
    version: str
    timeout: int
    fail_open: bool
    reinvoke: bool
    supports_dry_run: bool
    raw_conditions: Sequence[JsonObject]

    @cached_property
    def conditions(self) -> MatchConditions | None:
        """The matchConditions, compiled on first use, or None if there are none."""
        if not self.raw_conditions:
            return None
        from kube32_sim.apiserver.admission.policy.evaluation import MatchConditions

        return MatchConditions(self.raw_conditions, fail_open=self.fail_open)


def compile_webhooks(configuration: JsonObject) -> list[Webhook]:
    """Compile the webhooks of a defaulted configuration, preserving their order."""
    configuration_name = configuration["metadata"]["name"]
    return [_compile_webhook(configuration_name, entry) for entry in configuration.get("webhooks") or ()]


def _compile_webhook(configuration_name: str, webhook: JsonObject) -> Webhook:
    name = webhook["name"]
    supported = (entry for entry in webhook.get("admissionReviewVersions") or () if entry in REVIEW_VERSIONS)
    return Webhook(
        key=(configuration_name, name),
        name=name,
        client_config=webhook.get("clientConfig") or {},
        matcher=build_webhook_matcher(webhook),
        version=next(supported, ""),
        timeout=webhook.get("timeoutSeconds", DEFAULT_TIMEOUT),
        fail_open=webhook.get("failurePolicy") == "Ignore",
        reinvoke=webhook.get("reinvocationPolicy") == "IfNeeded",
        supports_dry_run=webhook.get("sideEffects") in DRY_RUN_SIDE_EFFECTS,
        raw_conditions=webhook.get("matchConditions") or (),
    )


MUTATING: GroupResource = (ADMISSION_GROUP, "mutatingwebhookconfigurations")
VALIDATING: GroupResource = (ADMISSION_GROUP, "validatingwebhookconfigurations")


class WebhookConfigurations:
    """All mutating or all validating webhooks, ordered by configuration name and then by position."""

    def __init__(self, table: ResourceTable, store: Store, group_resource: GroupResource) -> None:
        self._configurations = {
            stored.name: compile_webhooks(stored.get_object()) for stored in store.list(group_resource)
        }
        self._cache: dict[tuple[ResourceType, str, str], Sequence[Webhook]] = table.create_cache()
        self.equivalents = EquivalentResourceMapper(table)
        self._rebuild_webhook_list()
        self.stop = store.subscribe(self._on_event, [group_resource])

    def _on_event(self, event: Event) -> None:
        if event.type == "DELETED":
            self._configurations.pop(event.stored.name, None)
        else:
            self._configurations[event.stored.name] = compile_webhooks(event.stored.get_object())
        self._rebuild_webhook_list()

    def _rebuild_webhook_list(self) -> None:
        self._all = tuple(chain.from_iterable(hooks for _, hooks in sorted(self._configurations.items())))
        self._cache.clear()

    def __bool__(self) -> bool:
        return bool(self._all)

    def find(self, resource_type: ResourceType, subresource: str, operation: str) -> Sequence[Webhook]:
        """Return the webhooks whose rules could match. Selectors and conditions are checked per request."""
        key = (resource_type, subresource, operation)
        hooks = self._cache.get(key)
        if hooks is None:
            eligible = () if resource_type.group_resource in EXEMPT_RESOURCES else self._all
            hooks = tuple(hook for hook in eligible if hook.matcher.could_match(*key, self.equivalents))
            self._cache[key] = hooks
        return hooks


WebhookStandIn = Callable[[Webhook, AdmissionRequest, bool], list[JsonObject] | None]
"""Replaces the call of a webhook. The last argument says whether the webhook is a mutating one.

It returns a JSON Patch or None, or raises the ApiError with which the request fails.
"""
