"""Write strategies for ConfigMap, Secret, LimitRange and ResourceQuota."""

import base64

from kube32_sim.apimachinery.errors import FieldError
from kube32_sim.apimachinery.strategy import Strategy, WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.base_strategies import SpecStrategy
from kube32_sim.apis.core import config_validation, quota_validation
from kube32_sim.apis.validation import validate_immutable


class ConfigMapStrategy(Strategy):
    """Write strategy for ConfigMap objects."""

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        return config_validation.validate_config_map(obj)

    def validate_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        return config_validation.validate_immutable_fields(
            obj, old, "data", "binaryData"
        ) + config_validation.validate_config_map(obj)


class SecretStrategy(Strategy):
    """Strategy for Secrets. The write-only `stringData` is merged into `data` and takes precedence."""

    def set_defaults(self, obj: JsonObject) -> None:
        if not obj.get("type"):
            obj["type"] = "Opaque"
        string_data = obj.pop("stringData", None)
        if string_data:
            encoded = {
                key: base64.b64encode(text.encode("utf-8", "surrogatepass")) for key, text in string_data.items()
            }
            obj["data"] = (obj.get("data") or {}) | {key: value.decode() for key, value in encoded.items()}

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        return config_validation.validate_secret(obj)

    def validate_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        errors = validate_immutable(obj.get("type", ""), old.get("type", ""), "type")
        return (
            errors
            + config_validation.validate_immutable_fields(obj, old, "data")
            + config_validation.validate_secret(obj)
        )

    def get_warnings(self, obj: JsonObject, old: JsonObject | None, context: WriteContext) -> list[str]:
        return config_validation.get_secret_warnings(obj)


class LimitRangeStrategy(SpecStrategy):
    """Write strategy for LimitRange objects."""

    allow_create_on_update = True

    def set_spec_defaults(self, obj: JsonObject, spec: JsonObject) -> None:
        for limit in spec.get("limits") or ():
            if limit.get("type") == "Container":
                _set_limit_defaults(limit)

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        return quota_validation.validate_limit_range(obj["spec"])


def _set_limit_defaults(limit: JsonObject) -> None:
    """Fill in the missing default limits and requests of a LimitRange item.

    For each resource, `default` falls back to `max`, and `defaultRequest` falls back to `default` and then to `min`.
    """
    default = (limit.get("max") or {}) | (limit.get("default") or {})
    request = (limit.get("min") or {}) | default | (limit.get("defaultRequest") or {})
    if default:
        limit["default"] = default
    if request:
        limit["defaultRequest"] = request


class ResourceQuotaStrategy(SpecStrategy):
    """Write strategy for ResourceQuota objects."""

    returns_deleted_object = True

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        return quota_validation.validate_quota(obj["spec"])

    def validate_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        return self.validate(obj, context) + quota_validation.validate_quota_scopes_update(obj["spec"], old["spec"])

    def validate_status_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        return quota_validation.validate_quota_status(obj.get("status") or {})

    def get_warnings(self, obj: JsonObject, old: JsonObject | None, context: WriteContext) -> list[str]:
        return quota_validation.get_quota_warnings(obj["spec"]) if old is None else []


STRATEGIES: dict[tuple[str, str], Strategy] = {
    ("", "ConfigMap"): ConfigMapStrategy(),
    ("", "Secret"): SecretStrategy(),
    ("", "LimitRange"): LimitRangeStrategy(),
    ("", "ResourceQuota"): ResourceQuotaStrategy(),
}
