"""Compile stored webhook configurations once per revision, and look up webhooks by resource type."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import TYPE_CHECKING

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apiserver.admission.matching import RequestMatcher, build_webhook_matcher

if TYPE_CHECKING:  # what is behind takes time, and few webhooks have conditions
    from kube32_sim.apiserver.admission.policy.evaluation import MatchConditions


from itertools import chain

from kube32_sim.apimachinery.resources import ResourceTable, ResourceType
from kube32_sim.apimachinery.types import GroupResource
from kube32_sim.apiserver.admission.matching import EXEMPT_RESOURCES, EquivalentResourceMapper
from kube32_sim.storage.interface import Store
from kube32_sim.storage.objects import Event

REVIEW_VERSIONS = ("v1", "v1beta1")
"""Of AdmissionReview, that are spoken."""
DRY_RUN_SIDE_EFFECTS = ("None", "NoneOnDryRun")
"""Side effects with which a webhook is called in a dry run too."""
DEFAULT_TIMEOUT = 10


@dataclass(frozen=True)
class Webhook:
    """key: the name of its configuration and its own, which no other has.  client: its clientConfig.

    version: of AdmissionReview, "" for none that is spoken.  timeout: seconds.  fail_open: its failures do not matter.
    reinvoke: it wants to be asked again when others have changed the object since.  dry_run: it may be called in one.
    """

    key: tuple[str, str]
    name: str
    client: JsonObject
    matcher: RequestMatcher
    version: str
    timeout: int
    fail_open: bool
    reinvoke: bool
    dry_run: bool
    raw_conditions: Sequence[JsonObject]

    @cached_property
    def conditions(self) -> MatchConditions | None:
        """None where there are none.  Compiled when first asked for."""
        if not self.raw_conditions:
            return None
        from kube32_sim.apiserver.admission.policy.evaluation import MatchConditions

        return MatchConditions(self.raw_conditions, ignore=self.fail_open)


def compile_webhooks(configuration: JsonObject) -> list[Webhook]:
    """The webhooks of a configuration with its defaults, in their order."""
    where = configuration["metadata"]["name"]
    return [_compile_webhook(where, each) for each in configuration.get("webhooks") or ()]


def _compile_webhook(where: str, webhook: JsonObject) -> Webhook:
    name = webhook["name"]
    spoken = (each for each in webhook.get("admissionReviewVersions") or () if each in REVIEW_VERSIONS)
    return Webhook(
        (where, name),
        name,
        webhook.get("clientConfig") or {},
        build_webhook_matcher(webhook),
        next(spoken, ""),
        webhook.get("timeoutSeconds", DEFAULT_TIMEOUT),
        webhook.get("failurePolicy") == "Ignore",
        webhook.get("reinvocationPolicy") == "IfNeeded",
        webhook.get("sideEffects") in DRY_RUN_SIDE_EFFECTS,
        webhook.get("matchConditions") or (),
    )


_GROUP = "admissionregistration.k8s.io"
MUTATING: GroupResource = (_GROUP, "mutatingwebhookconfigurations")
VALIDATING: GroupResource = (_GROUP, "validatingwebhookconfigurations")


class WebhookConfigurations:
    """Those of one kind, by the name of their configuration and then as they stand in it (upstream's order)."""

    def __init__(self, table: ResourceTable, store: Store, group_resource: GroupResource) -> None:
        self._table = table
        self._configurations = {one.name: compile_webhooks(one.object()) for one in store.list(group_resource)}
        self._cache: dict[tuple[ResourceType, str, str], Sequence[Webhook]] = {}
        self._table_version = table.changed
        self.equivalents = EquivalentResourceMapper(table)
        self._sort()
        self.stop = store.subscribe(self._on_event, [group_resource])

    def _on_event(self, event: Event) -> None:
        if event.type == "DELETED":
            self._configurations.pop(event.stored.name, None)
        else:
            self._configurations[event.stored.name] = compile_webhooks(event.stored.object())
        self._sort()

    def _sort(self) -> None:
        self._all = tuple(chain.from_iterable(hooks for _, hooks in sorted(self._configurations.items())))
        self._cache.clear()

    def __bool__(self) -> bool:
        return bool(self._all)

    def find(self, resource_type: ResourceType, subresource: str, operation: str) -> Sequence[Webhook]:
        """Those with rules for such requests; what else they want is looked at for each of these."""
        if self._table_version != self._table.changed:
            self._table_version = self._table.changed
            self._cache.clear()
        found = self._cache.get((resource_type, subresource, operation))
        if found is None:
            found = self._cache[resource_type, subresource, operation] = self._filter_by_rules(
                resource_type, subresource, operation
            )
        return found

    def _filter_by_rules(self, resource_type: ResourceType, subresource: str, operation: str) -> Sequence[Webhook]:
        if resource_type.group_resource in EXEMPT_RESOURCES:
            return ()
        possible = (
            hook
            for hook in self._all
            if hook.matcher.could_match(resource_type, subresource, operation, self.equivalents)
        )
        return tuple(possible)
