"""Write strategies for ConfigMap, Secret, LimitRange and ResourceQuota."""

from __future__ import annotations

import base64

from kube32_sim.apimachinery.errors import FieldError
from kube32_sim.apimachinery.strategy import Strategy, WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.base_strategies import CreateOnUpdateStrategy, SpecStrategy
from kube32_sim.apis.core import config_validation as data
from kube32_sim.apis.core import quota_validation as limits


class ConfigMapStrategy(Strategy):
    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        return data.validate_config_map(obj)

    def validate_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        return data.validate_immutable_fields(obj, old, "data", "binaryData") + data.validate_config_map(obj)


class SecretStrategy(Strategy):
    """`stringData` is for writing only: its values go into `data`, over what is there."""

    def default(self, obj: JsonObject) -> None:
        if not obj.get("type"):
            obj["type"] = "Opaque"
        texts = obj.pop("stringData", None)
        if texts:
            encoded = {key: base64.b64encode(text.encode("utf-8", "surrogatepass")) for key, text in texts.items()}
            obj["data"] = (obj.get("data") or {}) | {key: value.decode() for key, value in encoded.items()}

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        return data.validate_secret(obj)

    def validate_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        found = data.validate_secret_type_update(obj, old)
        return found + data.validate_immutable_fields(obj, old, "data") + data.validate_secret(obj)

    def warnings(self, obj: JsonObject, old: JsonObject | None, context: WriteContext) -> list[str]:
        return data.secret_warnings(obj)


class LimitRangeStrategy(CreateOnUpdateStrategy):
    def default_spec(self, obj: JsonObject, spec: JsonObject) -> None:
        for limit in spec.get("limits") or ():
            if limit.get("type") == "Container":
                _default_limit(limit)

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        return limits.validate_limit_range(obj["spec"])


def _default_limit(limit: JsonObject) -> None:
    """A container's default limit is its maximum, its default request the default limit, or else the minimum."""
    default = (limit.get("max") or {}) | (limit.get("default") or {})
    request = (limit.get("min") or {}) | default | (limit.get("defaultRequest") or {})
    if default:
        limit["default"] = default
    if request:
        limit["defaultRequest"] = request


class ResourceQuotaStrategy(SpecStrategy):
    returns_deleted = True

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        return limits.validate_quota(obj["spec"])

    def validate_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        return self.validate(obj, context) + limits.validate_quota_scopes_update(obj["spec"], old["spec"])

    def validate_status_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        return limits.validate_quota_status(obj.get("status") or {})


STRATEGIES: dict[tuple[str, str], Strategy] = {
    ("", "ConfigMap"): ConfigMapStrategy(),
    ("", "Secret"): SecretStrategy(),
    ("", "LimitRange"): LimitRangeStrategy(),
    ("", "ResourceQuota"): ResourceQuotaStrategy(),
}
