"""Represent and compare CEL values. Null, bool, int, double, string, bytes, list and map are plain Python values."""

from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from kube32_sim.apimachinery.util.integers import MAX_INT64, MAX_UINT64, MIN_INT64
from kube32_sim.apis.cel.budget import charge_work
from kube32_sim.apis.cel.types import unescape_property_name

NO_OVERLOAD_MSG = "no such overload"
NANOS_PER_SECOND = 10**9


class UInt(int):
    """An unsigned integer."""

    __slots__ = ()


class Timestamp(NamedTuple):
    """A time in nanoseconds since the Unix epoch."""

    nanos: int


class Duration(NamedTuple):
    """A signed duration in nanoseconds."""

    nanos: int


class TypeValue(NamedTuple):
    """The result of `type(x)`."""

    name: str


class OptionalValue(NamedTuple):
    """A CEL optional. `value` is None unless `present` is true."""

    present: bool
    value: Any = None


class OpaqueValue(NamedTuple):
    """A value of a Kubernetes CEL type such as Quantity or URL, compared by its `type` and `text`."""

    type: str
    text: str


class LazyObject(dict[str, Any]):
    """An object that computes a field with `compute(name)` when it is first read. `fields` has the valid names."""

    def __init__(self, fields: Mapping[str, object], compute: Callable[[str], Any]) -> None:
        super().__init__()
        self._fields = fields
        self._compute = compute

    def __contains__(self, name: object) -> bool:
        return name in self._fields

    def __missing__(self, name: str) -> Any:
        value = self[name] = self._compute(name)
        return value


class MapOfMaps(dict[str, Any]):
    """A map in which looking up a missing key gives an empty map, like the attributes of a device by domain."""

    def __missing__(self, key: str) -> dict[str, Any]:
        return {}


class SchemaMap(dict[str, Any]):
    """A map in a custom resource. It holds JSON values, and reading an entry calls `convert(key, value)` once."""

    __slots__ = ("_convert", "_converted")

    def __init__(self, entries: Mapping[str, Any], convert: Callable[[str, Any], Any]) -> None:
        super().__init__(entries)
        self._convert = convert
        self._converted: dict[str, Any] = {}

    def __getitem__(self, key: str) -> Any:
        if key not in self._converted:
            self._converted[key] = self._convert(key, self.get(key))
        return self._converted[key]

    def items(self) -> list[tuple[str, Any]]:  # type: ignore[override]
        return [(key, SchemaMap.__getitem__(self, key)) for key in self]  # The keys are not escaped.


class SchemaObject(SchemaMap):
    """An object in a custom resource. A field is found by its escaped or plain name, and a null field is absent."""

    __slots__ = ()

    def __contains__(self, identifier: object) -> bool:
        return isinstance(identifier, str) and self.get(unescape_property_name(identifier)) is not None

    def __getitem__(self, identifier: str) -> Any:
        return super().__getitem__(unescape_property_name(identifier))


class UnorderedList(list[Any]):
    """A list of type `set`, or of type `map` with the given key fields. `==` ignores its order and `+` merges it."""

    def __init__(self, items: Iterable[Any], key_fields: Sequence[str]) -> None:
        super().__init__(items)
        self._key_fields = key_fields

    def includes(self, other: list[Any]) -> bool:
        """Return whether every item of `other` is in this list."""
        items = dict(zip(self._list_keys(self), self, strict=True))
        pairs = zip(self._list_keys(other), other, strict=True)
        return all(key in items and are_equal(items[key], item) for key, item in pairs)

    def merge(self, other: list[Any]) -> UnorderedList:
        """Return a copy in which each item of `other` replaces the one with the same key, or else is appended."""
        positions = {key: position for position, key in enumerate(self._list_keys(self))}
        merged = UnorderedList(self, self._key_fields)
        for key, item in zip(self._list_keys(other), other, strict=True):
            if key in positions:
                merged[positions[key]] = item
                continue
            if not self._key_fields:  # Upstream drops the repeated items of `other` only for a set.
                positions[key] = len(merged)
            merged.append(item)
        return merged

    def _list_keys(self, items: list[Any]) -> list[Hashable]:
        charge_work(visits=1 + len(items))
        return [_to_hashable(self._get_key(item)) for item in items]

    def _get_key(self, item: Any) -> Any:
        return [item.get(name) for name in self._key_fields] if self._key_fields and isinstance(item, dict) else item


def _to_hashable(value: Any) -> Any:
    if not isinstance(value, list | dict):
        return value
    charge_work(visits=1 + len(value))
    if isinstance(value, list):
        return tuple(map(_to_hashable, value))
    return frozenset((key, _to_hashable(item)) for key, item in value.items())


NONE = OptionalValue(False)
NUMBERS = (int, UInt, float)
SIZED = (str, bytes, list, dict, UnorderedList, SchemaMap, SchemaObject)
TYPE_NAMES: dict[type, str] = {
    type(None): "null_type",
    bool: "bool",
    int: "int",
    UInt: "uint",
    float: "double",
    str: "string",
    bytes: "bytes",
    list: "list",
    UnorderedList: "list",
    dict: "map",
    SchemaMap: "map",
    SchemaObject: "map",
    LazyObject: "map",
    MapOfMaps: "map",
    Timestamp: "google.protobuf.Timestamp",
    Duration: "google.protobuf.Duration",
    TypeValue: "type",
    OptionalValue: "optional_type",
}


def get_type_name(value: Any) -> str:
    return value.type if isinstance(value, OpaqueValue) else TYPE_NAMES[type(value)]


def check_int(value: int) -> int:
    """Return `value`, or raise `ValueError` if it does not fit in a signed 64-bit integer."""
    if not MIN_INT64 <= value <= MAX_INT64:
        raise ValueError("integer overflow")
    return int(value)


def check_uint(value: int) -> UInt:
    """Return `value` as a `UInt`, or raise `ValueError` if it does not fit in an unsigned 64-bit integer."""
    if not 0 <= value <= MAX_UINT64:
        raise ValueError("unsigned integer overflow")
    return UInt(value)


def are_equal(left: Any, right: Any) -> bool:
    """Compare two values with CEL semantics: 1 equals 1.0, but true does not equal 1."""
    kind = type(left)
    if isinstance(left, list) and isinstance(right, list):
        return _are_lists_equal(left, right)
    if isinstance(left, dict) and isinstance(right, dict):
        return _are_maps_equal(left, right)
    if kind is not type(right):
        if kind not in NUMBERS or type(right) not in NUMBERS:
            return False
        return float(left) == float(right) if float in (kind, type(right)) else bool(left == right)
    if kind is OptionalValue:
        return left.present == right.present and are_equal(left.value, right.value)
    if kind in SIZED and len(left) == len(right) >= 1024:
        charge_work(len(left) // 1024)  # Comparing memory is fast and allocates nothing.
    return bool(left == right)


def _are_lists_equal(left: list[Any], right: list[Any]) -> bool:
    if len(left) != len(right):
        return False
    if isinstance(left, UnorderedList):  # As in upstream, the left operand decides whether order matters.
        return left.includes(right)
    charge_work(visits=1 + len(left))
    return all(map(are_equal, left, right))


def _are_maps_equal(left: dict[Any, Any], right: dict[Any, Any]) -> bool:
    if len(left) != len(right):
        return False
    charge_work(visits=1 + len(left))
    return left.keys() == right.keys() and all(are_equal(left[key], right[key]) for key in left)


def contains(values: list[Any], target: Any) -> bool:
    """Return whether a list has an element that equals `target` with CEL semantics."""
    # Python's `in` disagrees with CEL for 0 and 1, which equal booleans, and for integers too large for a double.
    if type(target) is str or (type(target) is int and 1 < abs(target) <= 2**53):
        charge_work(len(values) * (1 + len(str(target)) // 1024) // 32)  # Python's `in` is cheaper than `are_equal`.
        return target in values
    charge_work(visits=len(values))
    return any(are_equal(value, target) for value in values)


def iter_scalars(value: Any) -> Iterator[Any]:
    """Yield every scalar in a value, including map keys, by descending into its lists and maps."""
    pending = [value]
    while pending:
        item = pending.pop()
        if isinstance(item, list | dict):
            charge_work(visits=1 + len(item))
            pending += item
            if isinstance(item, dict):
                pending += item.values()
        else:
            yield item
