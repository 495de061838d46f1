"""Apply a controller's actions as API calls."""

from collections.abc import Callable, Iterable
from dataclasses import replace
from typing import Any, Protocol

from kube32_sim.apimachinery.errors import ApiError, bad_request
from kube32_sim.apimachinery.util.causes import CURRENT_CAUSE, attribute_writes_to
from kube32_sim.apimachinery.util.tasks import yield_to_loop
from kube32_sim.client import Client, Resource
from kube32_sim.client.runtime.controller import Action, Create, Delete, Emit, Patch, Update

ActionKey = tuple[Resource, str, str]  # resource, namespace, and the created subresource or the verb

YIELD_EVERY = 8  # actions between yields; the in-process client may never yield by itself


class EventSink(Protocol):
    """A sink for the Kubernetes events that controllers emit."""

    def record(self, emit: Emit) -> None: ...

    def repeat(self, emit: Emit, times: int, last_seen: float) -> None:
        """Count further occurrences of a recorded event, the last of them at the Unix time `last_seen`."""


async def apply(
    actions: Iterable[Action],
    client: Client,
    recorder: EventSink,
    *,
    on_created: Callable[[Create], None] = lambda action: None,
) -> bool:
    """Apply actions in order, and return whether the controller saw stale state and must reconcile again.

    If a Create is rejected, later Creates for the same resource, subresource and namespace are skipped, but other
    actions, such as status updates, still run. A rejected Delete with `continue_on_error`, or Update with
    `failure_event`, skips nothing. The first of these errors is raised at the end. Any other error is raised
    immediately, because later actions may depend on the action that failed.

    `on_created` is called after each successful Create.

    Raises:
        ApiError: An action was rejected.
    """
    with attribute_writes_to(None):
        return await _apply(actions, client, recorder, on_created)


async def _apply(
    actions: Iterable[Action], client: Client, recorder: EventSink, on_created: Callable[[Create], None]
) -> bool:
    stale = False
    failures: dict[ActionKey, ApiError] = {}
    for number, action in enumerate(actions, 1):
        if number % YIELD_EVERY == 0:
            await yield_to_loop()
        if isinstance(action, Emit):
            recorder.record(action)
            continue
        CURRENT_CAUSE.set(action.cause)
        if isinstance(action, Create):
            key = (action.resource, action.namespace, action.subresource)
            if key not in failures:
                try:
                    stale |= await _create(action, client, recorder, on_created)
                except ApiError as error:
                    failures[key] = error
        elif isinstance(action, Delete):
            try:
                stale |= await _delete(action, client, recorder)
            except ApiError as error:
                if not action.continue_on_error:
                    raise
                failures.setdefault((action.resource, action.namespace, "delete"), error)
        elif isinstance(action, Update):
            try:
                await _update(action, client, recorder)
            except ApiError as error:
                if action.failure_event is None or error.reason == "Conflict":
                    raise
                recorder.record(_format_event(action.failure_event, "", error))
                failures.setdefault((action.resource, action.namespace, "update"), error)
        elif isinstance(action, Patch):
            await _patch(action, client, next(iter(failures.values()), None))
    for failure in failures.values():
        raise failure
    return stale


async def _create(action: Create, client: Client, recorder: EventSink, on_created: Callable[[Create], None]) -> bool:
    try:
        if action.rejection:
            raise bad_request(action.rejection)
        created = await client.create(
            action.resource, action.namespace, action.obj, subresource=action.subresource, name=action.name
        )
    except ApiError as error:
        if error.reason == "AlreadyExists":
            return True
        events = (action.failure_event,) if isinstance(action.failure_event, Emit) else action.failure_event
        for event in events or ():
            recorder.record(_format_event(event, action.obj["metadata"].get("name", ""), error))
        raise
    on_created(action)
    if action.success_event is not None:
        recorder.record(_format_event(action.success_event, created.get("metadata", {}).get("name", ""), None))
    return False


async def _update(action: Update, client: Client, recorder: EventSink) -> None:
    await client.update(action.resource, action.namespace, action.obj, subresource=action.subresource)
    if action.success_event is not None:
        recorder.record(action.success_event)


async def _patch(action: Patch, client: Client, failure: ApiError | None) -> None:
    patch = action.patch
    if failure is not None and action.failure_patch is not None:
        patch = _substitute_error(action.failure_patch, failure.message)
    if patch:
        await client.patch(action.resource, action.namespace, action.name, patch, subresource=action.subresource)


def _substitute_error(value: Any, error: str) -> Any:
    """Replace `{error}` in every string of a JSON value."""
    if isinstance(value, str):
        return value.replace("{error}", error)
    if isinstance(value, dict):
        return {key: _substitute_error(item, error) for key, item in value.items()}
    return [_substitute_error(item, error) for item in value] if isinstance(value, list) else value


def _format_event(emit: Emit, name: str, error: ApiError | None) -> Emit:
    message = emit.message.replace("{name}", name).replace("{error}", error.message if error else "")
    return replace(emit, message=message, is_quota_denial=error is not None and error.denied_by == "quota")


async def _delete(action: Delete, client: Client, recorder: EventSink) -> bool:
    options: dict[str, Any] = {"propagationPolicy": action.propagation, "preconditions": {"uid": action.uid}}
    if action.grace_period_seconds is not None:
        options["gracePeriodSeconds"] = action.grace_period_seconds
    try:
        await client.delete(action.resource, action.namespace, action.name, options=options)
    except ApiError as error:
        if error.reason not in ("NotFound", "Conflict"):
            if action.failure_event is not None:
                recorder.record(_format_event(action.failure_event, action.name, error))
            raise
        return error.reason == "Conflict"
    if action.success_event is not None:
        recorder.record(action.success_event)
    return False
