"""Build the 403 error with which admission plugins reject an object."""

from kube32_sim.apimachinery.errors import ApiError, forbidden
from kube32_sim.apimachinery.strategy import WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apiserver.admission.request import AdmissionRequest


def build_forbidden_error(
    context: WriteContext | AdmissionRequest, obj: JsonObject, reason: str, *, cause: JsonObject | None = None
) -> ApiError:
    metadata = obj.get("metadata") or {}
    name = context.name or metadata.get("name") or metadata.get("generateName") or "Unknown"
    error = forbidden(context.resource_type.group, context.resource_type.plural, name, reason)
    if cause is not None:
        error.details = {**(error.details or {}), "causes": [cause]}
    return error
