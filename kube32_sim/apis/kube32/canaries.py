"""Validate a FirmwareRollout that can be paused and can select its nodes.

Follows `src/models/firmware.cpp` of kube32 0.2.0.
"""

from collections.abc import Iterator

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.errors import FieldError, forbidden_field, invalid_value
from kube32_sim.apimachinery.meta import get_nested
from kube32_sim.apimachinery.strategy import WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.kube32 import GROUP
from kube32_sim.apis.kube32.strategy import FirmwareRolloutStrategy

CANARY_FIELDS = ("paused", "nodeSelector")
_FIELDS = ("sha256", "nodeTimeoutSeconds", *CANARY_FIELDS)


class CanaryRolloutStrategy(FirmwareRolloutStrategy):
    """Strategy for FirmwareRollouts since firmware 0.2."""

    def check_applied(self, configuration: JsonObject) -> None:
        spec = configuration.get("spec")
        if isinstance(spec, dict):
            _refuse(configuration, list(_find_unknown_fields(spec)))

    def after_decode(self, obj: JsonObject, written: JsonObject) -> None:
        """Refuse what decoding drops. Without a misspelled or blank field, the rollout would update every board."""
        spec = written.get("spec") or {}
        _refuse(obj, [*_find_unknown_fields(spec), *_find_blank_fields(spec)])

    def validate_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        changed = (name for name in ("sha256", "nodeSelector") if obj["spec"].get(name) != old["spec"].get(name))
        immutable = [forbidden_field(f"spec.{name}", "field is immutable; create another rollout") for name in changed]
        return self.validate(obj, context) + immutable


def _refuse(rollout: JsonObject, causes: list[FieldError]) -> None:
    if causes:
        raise errors.invalid(GROUP, "FirmwareRollout", str(get_nested(rollout, "metadata.name") or ""), causes)


def _find_unknown_fields(spec: JsonObject) -> Iterator[FieldError]:
    for name in spec:
        if name not in _FIELDS:
            yield forbidden_field(f"spec.{name}", f"unknown field; the fields are {', '.join(_FIELDS)}")


def _find_blank_fields(spec: JsonObject) -> Iterator[FieldError]:
    for name, value in spec.items():
        if name == "nodeSelector" and not value:
            yield invalid_value("spec.nodeSelector", value, "must have a label; to update all nodes, omit the field")
        elif name == "nodeSelector" and not all(key and isinstance(text, str) for key, text in value.items()):
            yield invalid_value("spec.nodeSelector", value, "each label must have a key and a string as its value")
        elif name == "paused" and value is None:
            yield invalid_value("spec.paused", value, "must be true or false")
