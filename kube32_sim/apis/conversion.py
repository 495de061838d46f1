"""Convert objects between their storage version and other served versions.

Events are stored as core/v1 and HorizontalPodAutoscalers as autoscaling/v2. Conversions never modify their input, but
the result may share nested values with it.

Custom resources stay in the requested version until they have been validated, so `to_storage_version` returns them
unchanged. So does `from_storage_version` if their CRD has a conversion webhook.
"""

from collections.abc import Callable, Mapping
from contextvars import ContextVar
from typing import Any

import orjson

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.resources import ResourceType, WebhookConverter
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.offload import run_step
from kube32_sim.apis.autoscaling.conversion import convert_hpa_v1_to_v2, convert_hpa_v2_to_v1

Conversion = Callable[[JsonObject], JsonObject]

_EVENT_FIELDS_FROM_CORE = {
    "involvedObject": "regarding",
    "message": "note",
    "reportingComponent": "reportingController",
    "source": "deprecatedSource",
    "firstTimestamp": "deprecatedFirstTimestamp",
    "lastTimestamp": "deprecatedLastTimestamp",
    "count": "deprecatedCount",
}
"""Event fields that were renamed from core/v1 to events.k8s.io/v1."""

_EVENT_FIELDS_TO_CORE = {new: old for old, new in _EVENT_FIELDS_FROM_CORE.items()}


def _rename_keys(obj: JsonObject, names: Mapping[str, str]) -> JsonObject:
    return {names.get(key, key): value for key, value in obj.items()}


def _convert_event_from_core(event: JsonObject) -> JsonObject:
    new = _rename_keys(event, _EVENT_FIELDS_FROM_CORE)
    for field in ("reportingController", "reportingInstance"):
        if not new.get(field):
            new.pop(field, None)
    new.setdefault("deprecatedSource", {})
    return new


def _convert_event_to_core(event: JsonObject) -> JsonObject:
    old = _rename_keys(event, _EVENT_FIELDS_TO_CORE)
    return {"involvedObject": {}, "source": {}, "reportingComponent": "", "reportingInstance": "", **old}


_CONVERSIONS: dict[tuple[str, str, str], tuple[Conversion, Conversion]] = {
    ("events.k8s.io", "v1", "Event"): (_convert_event_from_core, _convert_event_to_core),
    ("autoscaling", "v1", "HorizontalPodAutoscaler"): (convert_hpa_v2_to_v1, convert_hpa_v1_to_v2),
}


def from_storage_version(resource_type: ResourceType, stored: JsonObject) -> JsonObject:
    """Convert a stored object to the version of `resource_type`. The result may be `stored` itself.

    Conversion webhooks are not called; see `convert_by_webhook`.
    """
    if resource_type.custom is not None:
        return resource_type.custom.from_storage(stored)
    conversions = _CONVERSIONS.get((resource_type.group, resource_type.version, resource_type.kind))
    return conversions[0](stored) if conversions else stored


def to_storage_version(resource_type: ResourceType, obj: JsonObject) -> JsonObject:
    """Convert a built-in object from the version of `resource_type` to the storage version.

    Custom resources and objects that are already in the storage version are returned unchanged.
    """
    if resource_type.custom is not None:
        return obj
    conversions = _CONVERSIONS.get((resource_type.group, resource_type.version, resource_type.kind))
    return conversions[1](obj) if conversions else obj


class ConversionFailedError(ApiError):
    """A conversion webhook failed or returned an invalid object, or a request needed too many webhook calls."""


class _ConversionPendingError(Exception):
    """Signal to `run_with_conversions` that a webhook call is needed. The argument is a `_CallKey`."""


_CallKey = tuple[WebhookConverter, str, bytes]  # (target converter, source apiVersion, object as JSON)
_Results = dict[_CallKey, bytes | ConversionFailedError]
_RESULTS: ContextVar[_Results] = ContextVar("conversions")
MAX_CONVERSIONS = 1000  # per step


def convert_by_webhook(obj: JsonObject, source: ResourceType | None, target: ResourceType) -> JsonObject:
    """Return `obj` converted to the `target` version by its conversion webhook.

    Must be called under `run_with_conversions`, which makes the webhook call. `source` is None for a stored object. The
    object is returned unchanged if `source` is `target` or there is no webhook.

    Raises:
        ConversionFailedError: The webhook failed or returned an invalid object.
    """
    if source is target or target.converter is None:
        return obj
    key = target.converter, source.api_version if source else "", orjson.dumps(obj, option=orjson.OPT_SORT_KEYS)
    result = _RESULTS.get({}).get(key)
    if result is None:
        raise _ConversionPendingError(key)
    if isinstance(result, ConversionFailedError):
        raise result
    converted: JsonObject = orjson.loads(result)
    return converted


async def run_with_conversions[T](step: Callable[..., T], *args: Any, size: int = 0) -> T:
    """Return `step(*args)`, making any conversion webhook calls that the step needs.

    The step is restarted each time `convert_by_webhook` needs a new call, so it must be safe to repeat. `size` is
    the length of its input in bytes, which `run_step` uses to decide whether to run it in a worker thread.
    """
    results: _Results = {}
    while len(results) < MAX_CONVERSIONS:
        token = _RESULTS.set(results)
        try:
            return await run_step(step, *args, size=size)
        except _ConversionPendingError as pending:
            key: _CallKey = pending.args[0]
        finally:
            _RESULTS.reset(token)
        converter, source, raw = key
        try:
            results[key] = orjson.dumps(await converter.convert(orjson.loads(raw), source))
        except ConversionFailedError as error:
            results[key] = error
    raise ConversionFailedError(500, "", f"the request needs more than {MAX_CONVERSIONS} conversion webhook calls")
