"""Call the webhooks that match a request: mutating ones in sequence, validating ones concurrently.

Reinvocation and failure handling follow apiserver's `pkg/admission/plugin/webhook/{mutating,validating}`.
"""

import asyncio
import logging
from dataclasses import dataclass, field
from typing import Any

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.authorization import Authorizer
from kube32_sim.apimachinery.clock.base import Clock
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.patch import PatchNotApplicableError, apply_json_patch
from kube32_sim.apimachinery.redaction import is_sensitive
from kube32_sim.apimachinery.resources import ResourceTable, ResourceType
from kube32_sim.apimachinery.strategy import ObjectReader
from kube32_sim.apimachinery.util.ids import IdGenerator
from kube32_sim.apis.conversion import run_with_conversions
from kube32_sim.apiserver.admission.request import AdmissionRequest
from kube32_sim.apiserver.admission.webhook import review
from kube32_sim.apiserver.admission.webhook.client import WebhookClient
from kube32_sim.apiserver.admission.webhook.configuration import (
    MUTATING,
    VALIDATING,
    Webhook,
    WebhookConfigurations,
    WebhookStandIn,
)
from kube32_sim.storage.interface import Store

log = logging.getLogger(__name__)

REINVOCATION_KEY = "webhooks"


@dataclass(slots=True)
class _ReinvocationContext:
    """Webhook state carried from the first mutating pass of a request to the second.

    Attributes:
        invoked: IfNeeded webhooks called since the object last changed.
        to_reinvoke: Webhooks to call in the second pass.
        changes: The request's change count at the end of the last pass.
    """

    invoked: set[tuple[str, str]] = field(default_factory=set)
    to_reinvoke: set[tuple[str, str]] = field(default_factory=set)
    changes: int = 0

    def mark_changed(self) -> None:
        """Record that the object changed, so that the IfNeeded webhooks called so far are reinvoked."""
        self.to_reinvoke |= self.invoked
        self.invoked.clear()


class WebhookDispatcher:
    """Calls the admission webhooks that the store configures. The asynchronous counterpart of `PolicyDispatcher`."""

    def __init__(
        self,
        table: ResourceTable,
        store: Store,
        cluster: ObjectReader,
        authorizer: Authorizer,
        clock: Clock,
        ids: IdGenerator,
        client: WebhookClient,
        *,
        skip_simulated: bool,
        instead_of_call: WebhookStandIn | None = None,
    ) -> None:
        self._mutating = WebhookConfigurations(table, store, MUTATING)
        self._validating = WebhookConfigurations(table, store, VALIDATING)
        self._cluster = cluster
        self._authorizer = authorizer
        self._clock = clock
        self._ids = ids
        self._client = client
        self._skip_simulated = skip_simulated
        self._instead_of_call = instead_of_call

    async def stop(self) -> None:
        self._mutating.stop()
        self._validating.stop()
        await self._client.close()

    @property
    def is_active(self) -> bool:
        return bool(self._mutating) or bool(self._validating)

    def handles(self, resource_type: ResourceType, subresource: str, operation: str) -> bool:
        return bool(
            self._mutating.find(resource_type, subresource, operation)
            or self._validating.find(resource_type, subresource, operation)
        )

    async def mutate(self, request: AdmissionRequest, *, reinvocation: bool) -> None:
        state: _ReinvocationContext = request.plugin_state.setdefault(REINVOCATION_KEY, _ReinvocationContext())
        if reinvocation and request.changes != state.changes:
            state.mark_changed()
        for hook in self._mutating.find(request.resource_type, request.subresource, request.operation):
            resource_type = await self._match(hook, request, self._mutating)
            if resource_type is None or (reinvocation and hook.key not in state.to_reinvoke):
                continue
            if await self._call_mutating(hook, request, resource_type):
                state.mark_changed()
            if hook.reinvoke:
                state.invoked.add(hook.key)
        state.changes = request.changes

    async def _call_mutating(self, hook: Webhook, request: AdmissionRequest, resource_type: ResourceType) -> bool:
        """Call a webhook, apply its patch and return whether the object changed."""
        response = await self._call_with_failure_policy(hook, request, resource_type, mutating=True)
        if response is None:
            return False
        request.warn(response.warnings)
        if not response.allowed:
            raise review.build_denied_error(hook.name, response.status)
        if not response.patch:
            return False
        obj = await run_with_conversions(request.get_versioned_object, resource_type)
        if obj is None:
            raise review.build_patch_unsupported_error(hook.name)
        return await run_with_conversions(request.replace_object, _apply_patch(obj, response.patch), resource_type)

    async def validate(self, request: AdmissionRequest) -> None:
        hooks = self._validating.find(request.resource_type, request.subresource, request.operation)
        candidates = [(hook, await self._match(hook, request, self._validating)) for hook in hooks]
        matches = [(hook, resource_type) for hook, resource_type in candidates if resource_type is not None]
        if not matches:
            return
        calls = [self._call_with_failure_policy(hook, request, matched, mutating=False) for hook, matched in matches]
        results = await asyncio.gather(*calls, return_exceptions=True)
        # Report in the order of the webhooks, not of their responses, so that the result is reproducible.
        failures: list[BaseException] = []
        for (hook, _), result in zip(matches, results, strict=True):
            if isinstance(result, BaseException):
                failures.append(result)
            elif result is not None:
                request.warn(result.warnings)
                if not result.allowed:
                    failures.append(review.build_denied_error(hook.name, result.status))
        if failures:
            raise failures[0]

    async def _match(
        self, hook: Webhook, request: AdmissionRequest, hooks: WebhookConfigurations
    ) -> ResourceType | None:
        """Return the resource type under which a webhook matches the request, or None if it does not match.

        Raise a 403 ApiError if the matchConditions cannot be evaluated and the failurePolicy is Fail.
        """
        resource_type = hook.matcher.find_matching_type(request, hooks.equivalents, self._cluster)
        if resource_type is None or hook.conditions is None:
            return resource_type
        from kube32_sim.apis.admissionregistration.expressions import ExpressionError
        from kube32_sim.apiserver.admission.policy.evaluation import EvaluationContext

        match = hook.conditions.match
        try:
            matches = await run_with_conversions(
                lambda: match(EvaluationContext(request, resource_type, self._authorizer))
            )
        except ExpressionError as error:
            raise errors.forbidden(
                request.resource_type.group, request.resource_type.plural, request.name, str(error)
            ) from None
        return resource_type if matches else None

    async def _call_with_failure_policy(
        self, hook: Webhook, request: AdmissionRequest, resource_type: ResourceType, *, mutating: bool
    ) -> review.AdmissionResponse | None:
        """Call a webhook and return its response, or None if the call fails and failurePolicy is Ignore.

        With `skip_simulated`, a webhook that is backed by simulated pods is not called, and the response allows the
        request with a warning.
        """
        if self._instead_of_call is not None:  # A preview must not reach another cluster's webhooks.
            return review.AdmissionResponse(True, {}, self._instead_of_call(hook, request, mutating), ())
        if request.dry_run and not hook.supports_dry_run:
            raise review.build_dry_run_unsupported_error(hook.name)
        if self._skip_simulated and (reason := self._client.explain_simulated_backend(hook.client_config)):
            return review.AdmissionResponse(True, {}, None, (f'skipped admission webhook "{hook.name}": {reason}',))
        try:
            return await self._call(hook, request, resource_type, mutating=mutating)
        except review.WebhookError as error:
            redact = isinstance(error, review.InvalidResponseError) and is_sensitive(request.resource_type)
            reason = "the webhook returned an invalid response" if redact else str(error)
            if not hook.fail_open:
                raise review.build_webhook_failure_error(hook.name, reason) from None
            log.warning("failed calling webhook, failing open %s: %s", hook.name, reason)
            return None

    async def _call(
        self, hook: Webhook, request: AdmissionRequest, resource_type: ResourceType, *, mutating: bool
    ) -> review.AdmissionResponse:
        if not hook.version:
            raise review.InvalidResponseError(review.UNKNOWN_VERSIONS)
        uid = self._ids.generate_uid()
        body = await run_with_conversions(review.build_review, uid, hook.version, request, resource_type)
        with self._clock.track_external_wait():
            code, data = await self._client.call(hook.client_config, body, hook.timeout)
        return review.parse_response(code, data, uid, hook.version, mutating=mutating)


def _apply_patch(obj: dict[str, Any], patch: Any) -> dict[str, Any]:
    # As in upstream, these errors do not name the webhook.
    try:
        patched = apply_json_patch(obj, patch)
    except PatchNotApplicableError as error:
        raise errors.internal_error(error.detail) from None
    except ApiError as error:
        raise errors.internal_error(error.message) from None
    if not isinstance(patched, dict):
        raise errors.internal_error("json: cannot unmarshal array into Go value of type map[string]interface {}")
    return patched
