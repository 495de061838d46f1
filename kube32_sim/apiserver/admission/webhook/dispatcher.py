"""Asking the webhooks that a request concerns: mutating ones one after the other, validating ones at the same time.

The rules of who is asked again, and of whose failures count, are upstream's `plugin/webhook/mutating` and `validating`.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from typing import Any

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.authorization import Authorizer
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.patch import PatchNotApplicableError, apply_json_patch
from kube32_sim.apimachinery.redaction import is_sensitive
from kube32_sim.apimachinery.resources import ResourceTable, ResourceType
from kube32_sim.apimachinery.strategy import ObjectReader
from kube32_sim.apimachinery.util.clock import Clock
from kube32_sim.apimachinery.util.ids import IdGenerator
from kube32_sim.apiserver.admission.request import AdmissionRequest
from kube32_sim.apiserver.admission.webhook import review
from kube32_sim.apiserver.admission.webhook.client import WebhookClient, WebhookUnreachableError
from kube32_sim.apiserver.admission.webhook.configuration import MUTATING, VALIDATING, Webhook, WebhookConfigurations
from kube32_sim.storage.interface import Store

log = logging.getLogger(__name__)

REINVOCATION_KEY = "webhooks"


@dataclass(slots=True)
class _ReinvocationContext:
    """What is remembered of a request between its two rounds.

    invoked: who may be asked again.  to_reinvoke: who is to be.  changes: of the request, when the round was over.
    """

    invoked: set[tuple[str, str]] = field(default_factory=set)
    to_reinvoke: set[tuple[str, str]] = field(default_factory=set)
    changes: int = 0

    def changed(self) -> None:
        """The object is another one: all who were asked before are to be asked again."""
        self.to_reinvoke |= self.invoked
        self.invoked.clear()


class Dispatcher:
    """See `apiserver.registry.dynamic_admission.WebhookDispatcher`."""

    def __init__(
        self,
        table: ResourceTable,
        store: Store,
        cluster: ObjectReader,
        authorizer: Authorizer,
        clock: Clock,
        ids: IdGenerator,
    ) -> None:
        """authorizer: whom conditions ask.  ids: for the uids of reviews."""
        self._mutating = WebhookConfigurations(table, store, MUTATING)
        self._validating = WebhookConfigurations(table, store, VALIDATING)
        self._cluster = cluster
        self._authorizer = authorizer
        self._clock = clock
        self._ids = ids
        self._client = WebhookClient(cluster)

    async def stop(self) -> None:
        self._mutating.stop()
        self._validating.stop()
        await self._client.close()

    @property
    def active(self) -> bool:
        return bool(self._mutating) or bool(self._validating)

    def handles(self, resource_type: ResourceType, subresource: str, operation: str) -> bool:
        return bool(
            self._mutating.find(resource_type, subresource, operation)
            or self._validating.find(resource_type, subresource, operation)
        )

    # changing

    async def mutate(self, request: AdmissionRequest, *, again: bool) -> Sequence[str]:
        rounds: _ReinvocationContext = request.notes.setdefault(REINVOCATION_KEY, _ReinvocationContext())
        if again and request.changes != rounds.changes:
            rounds.changed()
        found: list[str] = []
        hooks = self._mutating.find(request.resource_type, request.subresource, request.operation)
        try:
            for hook in hooks:
                resource_type = self._match(hook, request, self._mutating)
                if resource_type is None or (again and hook.key not in rounds.to_reinvoke):
                    continue
                if await self._call_mutating(hook, request, resource_type, found):
                    rounds.changed()
                if hook.reinvoke:
                    rounds.invoked.add(hook.key)
        except ApiError as error:
            error.warnings = (*found, *error.warnings)
            raise
        rounds.changes = request.changes
        return found

    async def _call_mutating(
        self, hook: Webhook, request: AdmissionRequest, resource_type: ResourceType, found: list[str]
    ) -> bool:
        """Whether the webhook made another object of the request's."""
        answer = await self._call_with_failure_policy(hook, request, resource_type, mutating=True)
        if answer is None:
            return False
        found += answer.warnings
        if not answer.allowed:
            raise review.denied_error(hook.name, answer.status)
        if not answer.patch:
            return False
        shown = request.versioned_object(resource_type)
        if shown is None:
            raise review.patch_unsupported_error(hook.name)
        return request.change(_apply_patch(shown, answer.patch), resource_type)

    # refusing

    async def validate(self, request: AdmissionRequest) -> Sequence[str]:
        hooks = self._validating.find(request.resource_type, request.subresource, request.operation)
        wanted = [(hook, self._match(hook, request, self._validating)) for hook in hooks]
        calls = [
            self._call_validating(hook, request, resource_type)
            for hook, resource_type in wanted
            if resource_type is not None
        ]
        if not calls:
            return ()
        results = await asyncio.gather(*calls, return_exceptions=True)
        return _merge_results(results)

    async def _call_validating(
        self, hook: Webhook, request: AdmissionRequest, resource_type: ResourceType
    ) -> Sequence[str]:
        answer = await self._call_with_failure_policy(hook, request, resource_type, mutating=False)
        if answer is None or answer.allowed:
            return answer.warnings if answer is not None else ()
        error = review.denied_error(hook.name, answer.status)
        error.warnings = answer.warnings
        raise error

    # asking

    def _match(self, hook: Webhook, request: AdmissionRequest, hooks: WebhookConfigurations) -> ResourceType | None:
        """The version in which the webhook is to be asked; None: it is not."""
        resource_type = hook.matcher.match_type(request, hooks.equivalents, self._cluster)
        if resource_type is None or hook.conditions is None:
            return resource_type
        from kube32_sim.apis.admissionregistration.expressions import ExpressionError
        from kube32_sim.apiserver.admission.policy.evaluation import Evaluation

        try:
            matches = hook.conditions.match(Evaluation(request, resource_type, self._authorizer))
        except ExpressionError as fault:
            raise errors.forbidden(
                request.resource_type.group, request.resource_type.plural, request.name, str(fault)
            ) from None
        return resource_type if matches else None

    async def _call_with_failure_policy(
        self, hook: Webhook, request: AdmissionRequest, resource_type: ResourceType, *, mutating: bool
    ) -> review.AdmissionResponse | None:
        """None where it could not be asked, and need not be."""
        if request.dry_run and not hook.dry_run:
            raise review.dry_run_unsupported_error(hook.name)
        try:
            return await self._call(hook, request, resource_type, mutating=mutating)
        except (WebhookUnreachableError, review.InvalidResponseError) as failure:
            quotes = isinstance(failure, review.InvalidResponseError) and is_sensitive(request.resource_type)
            reason = "its answer cannot be used" if quotes else str(failure)
            if not hook.fail_open:
                raise review.call_failed_error(hook.name, reason) from None
            log.warning("failed calling webhook, failing open %s: %s", hook.name, reason)
            return None

    async def _call(
        self, hook: Webhook, request: AdmissionRequest, resource_type: ResourceType, *, mutating: bool
    ) -> review.AdmissionResponse:
        if not hook.version:
            raise review.InvalidResponseError(review.UNKNOWN_VERSIONS)
        uid = self._ids.uid()
        body = review.build_review(uid, hook.version, request, resource_type)
        with self._clock.external_wait():
            code, data = await self._client.call(hook.client, body, hook.timeout)
        return review.parse_response(code, data, uid, hook.version, mutating=mutating)


def _apply_patch(shown: dict[str, Any], patch: Any) -> dict[str, Any]:
    try:
        made = apply_json_patch(shown, patch)
    except PatchNotApplicableError as failure:
        raise review.patch_failed_error(failure.why) from None
    except ApiError as failure:
        raise review.patch_failed_error(failure.message) from None
    if not isinstance(made, dict):
        raise review.patch_failed_error("json: cannot unmarshal array into Go value of type map[string]interface {}")
    return made


def _merge_results(results: Iterable[Sequence[str] | BaseException]) -> list[str]:
    """The warnings of all; raises the first failure, with these."""
    found: list[str] = []
    first: BaseException | None = None
    for result in results:
        if isinstance(result, BaseException):
            found += getattr(result, "warnings", ())
            first = first or result
        else:
            found += result
    if first is None:
        return found
    if isinstance(first, ApiError):
        first.warnings = tuple(found)
    raise first
