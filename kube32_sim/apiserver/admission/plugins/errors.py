"""Build the 403 error with which admission plugins reject an object."""

from kube32_sim.apimachinery.errors import ApiError, forbidden
from kube32_sim.apimachinery.strategy import WriteContext
from kube32_sim.apimachinery.types import JsonObject


def build_forbidden_error(context: WriteContext, obj: JsonObject, reason: str) -> ApiError:
    metadata = obj.get("metadata") or {}
    name = context.name or metadata.get("name") or metadata.get("generateName") or "Unknown"
    return forbidden(context.resource_type.group, context.resource_type.plural, name, reason)
