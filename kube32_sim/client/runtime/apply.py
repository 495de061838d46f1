"""Carries out what a loop decided: the one place where actions become calls of the API."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from typing import Any, Protocol

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.util.causes import CURRENT_CAUSE, caused_by
from kube32_sim.apimachinery.util.clock import yield_to_loop
from kube32_sim.client import Client, Resource
from kube32_sim.client.runtime.controller import Action, Create, Delete, Emit, Patch, Update

ActionKey = tuple[Resource, str, str]
"""(type, namespace, subresource) of what is created, or `delete`."""

YIELD_EVERY = 8
"""Actions of one plan done before others get their turn: a client in this process answers without ever waiting."""


class Recorder(Protocol):
    def record(self, emit: Emit) -> None: ...


async def apply(actions: Iterable[Action], client: Client, recorder: Recorder) -> bool:
    """Do these things in order.  Answers whether the world was other than the loop believed (then look again).

    Raises ApiError where something is refused.  A refused Create is raised when everything else has been done, for what
    a loop tells of an object is true whether its pods come or not; only further Creates of the same type, which would
    fare alike, are left out.  So is a refused Delete that others do not count on.  Anything else that is refused ends
    the plan: what follows counts on it.
    """
    with caused_by(None):
        return await _apply(actions, client, recorder)


async def _apply(actions: Iterable[Action], client: Client, recorder: Recorder) -> bool:
    surprised = False
    refusals: dict[ActionKey, ApiError] = {}
    for number, action in enumerate(actions, 1):
        if number % YIELD_EVERY == 0:
            await yield_to_loop()
        if isinstance(action, Emit):
            recorder.record(action)
            continue
        CURRENT_CAUSE.set(action.cause)
        if isinstance(action, Create):
            key = (action.resource, action.namespace, action.subresource)
            if key not in refusals:
                try:
                    surprised |= await _create(action, client, recorder)
                except ApiError as error:
                    refusals[key] = error
        elif isinstance(action, Delete):
            try:
                surprised |= await _delete(action, client)
            except ApiError as error:
                if not action.continue_on_error:
                    raise
                refusals.setdefault((action.resource, action.namespace, "delete"), error)
        elif isinstance(action, Update):
            await client.update(action.resource, action.namespace, action.obj, subresource=action.subresource)
        elif isinstance(action, Patch):
            await _patch(action, client, next(iter(refusals.values()), None))
    for refusal in refusals.values():
        raise refusal
    return surprised


async def _create(action: Create, client: Client, recorder: Recorder) -> bool:
    try:
        created = await client.create(
            action.resource, action.namespace, action.obj, subresource=action.subresource, name=action.name
        )
    except ApiError as error:
        if error.reason == "AlreadyExists":
            return True
        if action.refused is not None:
            recorder.record(_format_event(action.refused, action.obj["metadata"].get("name", ""), error.message))
        raise
    if action.succeeded is not None:
        recorder.record(_format_event(action.succeeded, created.get("metadata", {}).get("name", ""), ""))
    return False


async def _patch(action: Patch, client: Client, refusal: ApiError | None) -> None:
    patch = action.patch
    if refusal is not None and action.failure_patch is not None:
        patch = _substitute_error(action.failure_patch, refusal.message)
    if patch:
        await client.patch(action.resource, action.namespace, action.name, patch, subresource=action.subresource)


def _substitute_error(value: Any, error: str) -> Any:
    """A JSON value with the error filled into its texts."""
    if isinstance(value, str):
        return value.replace("{error}", error)
    if isinstance(value, dict):
        return {key: _substitute_error(one, error) for key, one in value.items()}
    return [_substitute_error(one, error) for one in value] if isinstance(value, list) else value


def _format_event(emit: Emit, name: str, error: str) -> Emit:
    return replace(emit, message=emit.message.replace("{name}", name).replace("{error}", error))


async def _delete(action: Delete, client: Client) -> bool:
    options: dict[str, Any] = {"propagationPolicy": action.propagation, "preconditions": {"uid": action.uid}}
    if action.grace_period_seconds is not None:
        options["gracePeriodSeconds"] = action.grace_period_seconds
    try:
        await client.delete(action.resource, action.namespace, action.name, options=options)
    except ApiError as error:
        if error.reason not in ("NotFound", "Conflict"):
            raise
        return error.reason == "Conflict"
    return False
