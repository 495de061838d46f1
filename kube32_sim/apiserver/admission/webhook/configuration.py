"""Compile stored webhook configurations once per revision, and look up webhooks by resource type."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import TYPE_CHECKING

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apiserver.admission.matching import RequestMatcher, of_webhook

if TYPE_CHECKING:  # what is behind takes time, and few webhooks have conditions
    from kube32_sim.apiserver.admission.policy.evaluation import Conditions


from itertools import chain

from kube32_sim.apimachinery.resources import ResourceTable, ResourceType
from kube32_sim.apimachinery.types import Storage
from kube32_sim.apiserver.admission.matching import EXEMPT, Equivalents
from kube32_sim.storage.interface import Store
from kube32_sim.storage.objects import Event

VERSIONS = ("v1", "v1beta1")
"""Of AdmissionReview, that are spoken."""
HARMLESS = ("None", "NoneOnDryRun")
"""Side effects with which a webhook is called in a dry run too."""
DEFAULT_SECONDS = 10


@dataclass(frozen=True)
class Webhook:
    """key: the name of its configuration and its own, which no other has.  client: its clientConfig.

    version: of AdmissionReview, "" for none that is spoken.  timeout: seconds.  ignores: its failures do not matter.
    again: it wants to be asked again when others have changed the object since.  dry_run: it may be called in one.
    """

    key: tuple[str, str]
    name: str
    client: JsonObject
    matching: RequestMatcher
    version: str
    timeout: int
    ignores: bool
    again: bool
    dry_run: bool
    given_conditions: Sequence[JsonObject]

    @cached_property
    def conditions(self) -> Conditions | None:
        """None where there are none.  Compiled when first asked for."""
        if not self.given_conditions:
            return None
        from kube32_sim.apiserver.admission.policy.evaluation import Conditions

        return Conditions(self.given_conditions, ignore=self.ignores)


def webhooks_of(configuration: JsonObject) -> list[Webhook]:
    """The webhooks of a configuration with its defaults, in their order."""
    where = configuration["metadata"]["name"]
    return [_webhook(where, each) for each in configuration.get("webhooks") or ()]


def _webhook(where: str, webhook: JsonObject) -> Webhook:
    name = webhook["name"]
    spoken = (each for each in webhook.get("admissionReviewVersions") or () if each in VERSIONS)
    return Webhook(
        (where, name),
        name,
        webhook.get("clientConfig") or {},
        of_webhook(webhook),
        next(spoken, ""),
        webhook.get("timeoutSeconds", DEFAULT_SECONDS),
        webhook.get("failurePolicy") == "Ignore",
        webhook.get("reinvocationPolicy") == "IfNeeded",
        webhook.get("sideEffects") in HARMLESS,
        webhook.get("matchConditions") or (),
    )


_GROUP = "admissionregistration.k8s.io"
MUTATING: Storage = (_GROUP, "mutatingwebhookconfigurations")
VALIDATING: Storage = (_GROUP, "validatingwebhookconfigurations")


class WebhookConfigurations:
    """Those of one kind, by the name of their configuration and then as they stand in it (upstream's order)."""

    def __init__(self, table: ResourceTable, store: Store, storage: Storage) -> None:
        self._table = table
        self._configurations = {one.name: webhooks_of(one.object()) for one in store.list(storage)}
        self._of: dict[tuple[ResourceType, str, str], Sequence[Webhook]] = {}
        self._seen = table.changed
        self.equivalents = Equivalents(table)
        self._order()
        self.stop = store.subscribe(self._changed, [storage])

    def _changed(self, event: Event) -> None:
        if event.type == "DELETED":
            self._configurations.pop(event.stored.name, None)
        else:
            self._configurations[event.stored.name] = webhooks_of(event.stored.object())
        self._order()

    def _order(self) -> None:
        self._all = tuple(chain.from_iterable(hooks for _, hooks in sorted(self._configurations.items())))
        self._of.clear()

    def __bool__(self) -> bool:
        return bool(self._all)

    def of(self, row: ResourceType, subresource: str, operation: str) -> Sequence[Webhook]:
        """Those with rules for such requests; what else they want is looked at for each of these."""
        if self._seen != self._table.changed:
            self._seen = self._table.changed
            self._of.clear()
        found = self._of.get((row, subresource, operation))
        if found is None:
            found = self._of[row, subresource, operation] = self._with_rules(row, subresource, operation)
        return found

    def _with_rules(self, row: ResourceType, subresource: str, operation: str) -> Sequence[Webhook]:
        if row.storage in EXEMPT:
            return ()
        possible = (hook for hook in self._all if hook.matching.possible(row, subresource, operation, self.equivalents))
        return tuple(possible)
