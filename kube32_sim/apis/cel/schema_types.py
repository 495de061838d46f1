"""Convert the sized types of schemas to types for the CEL checker."""

from kube32_sim.apis.cel.cost_sizes import SizedType
from kube32_sim.apis.cel.types import (
    DURATION,
    DYN,
    TIMESTAMP,
    CelType,
    build_list_type,
    build_map_type,
    build_object_type,
)

_TIME_TYPES = {"timestamp": TIMESTAMP, "duration": DURATION}  # Other scalar kinds are already CEL type names.


_MAX_FIELDS = 4000
"""Protobuf supports about 5,000 fields per message, so larger objects are typed as `dyn`."""


def to_cel_type(kind: SizedType, name: str = "selfType") -> CelType:
    """Convert a sized type to a checker type. `name` names an object type and prefixes its nested types."""
    if kind.kind == "object":
        if len(kind.fields) > _MAX_FIELDS:
            return DYN
        return build_object_type(
            name, {field: to_cel_type(inner, f"{name}_{field}") for field, inner in kind.fields.items()}
        )
    if kind.element is None:
        return _TIME_TYPES.get(kind.kind) or CelType(kind.kind)
    element = to_cel_type(kind.element, f"{name}_{'items' if kind.kind == 'list' else 'values'}")
    return build_list_type(element) if kind.kind == "list" else build_map_type(element)
