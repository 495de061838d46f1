"""The fast-path decoder for well-formed values, compiled into one closure per struct.

Anything unusual, such as an unknown field, a wrong type or a null in a list, raises `SlowPathRequiredError` so that the
caller can fall back to `diagnose`.
"""

from collections.abc import Callable
from typing import Any

from kube32_sim.apimachinery import gotime, leniency
from kube32_sim.apimachinery.serializer.decode import scalars
from kube32_sim.apimachinery.serializer.decode.types import GoField, GoStruct, GoType, get_struct
from kube32_sim.apimachinery.util.caches import memoize_short_strings

Decoder = Callable[[Any], Any]


class SlowPathRequiredError(Exception):
    """The fast path cannot handle a value, which may still be valid."""


class _UnmatchableType:
    """Sentinel class that matches no value, so that the field's decoder always runs."""


# (class whose values need no decoding, whether to keep zero values, decoder for other classes)
_FieldDecoder = tuple[type, bool, Decoder]

_struct_decoders: dict[str, Decoder] = {}


def get_struct_decoder(key: str) -> Decoder:
    decoder = _struct_decoders.get(key)
    if decoder is None:
        decoder = _struct_decoders[key] = _compile_struct(get_struct(key))
    return decoder


def _compile_struct(struct: GoStruct) -> Decoder:
    entries = _FieldDecoders(struct)
    always: list[tuple[str, Any, Decoder | None]] | None = None

    def decode(value: Any) -> Any:
        nonlocal always
        if value.__class__ is not dict:
            raise SlowPathRequiredError
        decoded: dict[str, Any] = {}
        for name, item in value.items():
            exact, keep, inner = entries[name]
            if item.__class__ is exact:
                if item or keep:
                    decoded[name] = item
            elif item is not None:
                typed = inner(item)
                if typed or (keep and typed is not None):
                    decoded[name] = typed
        if always is None:
            always = _list_always_written_fields(struct)
        for name, zero, build_zero in always:
            if name not in decoded:
                decoded[name] = zero if build_zero is None else build_zero({})
        return decoded

    return decode


class _FieldDecoders(dict[str, _FieldDecoder]):
    """The decoders of a struct's fields, compiled on first use."""

    def __init__(self, struct: GoStruct) -> None:
        super().__init__()
        self._struct = struct

    def __missing__(self, name: str) -> _FieldDecoder:
        field = self._struct.get_field(name)
        if field is None:
            raise SlowPathRequiredError
        exact, keep, decode = _compile_field(field)
        if (self._struct.key, name) == leniency.KEPT_EMPTY_LIST:  # Only `diagnose` knows whether it is lenient.
            decode = _require_slow_path_if_empty(decode)
        entry = self[name] = exact, keep, decode
        return entry


def _list_always_written_fields(struct: GoStruct) -> list[tuple[str, Any, Decoder | None]]:
    return [
        (name, kind.zero_value, get_struct_decoder(kind.key) if kind.kind == "struct" else None)
        for name, kind in struct.always_written_fields
    ]


def _compile_field(field: GoField) -> _FieldDecoder:
    exact: type = _EXACT.get(field.type.kind, _UnmatchableType)
    return exact, field.keep_zero, get_decoder(field.type)


def get_decoder(go_type: GoType) -> Decoder:
    if go_type.kind == "struct":
        return get_struct_decoder(go_type.key)
    if go_type.kind == "list" and go_type.elem is not None:
        return _build_list_decoder(go_type.elem)
    if go_type.kind == "map" and go_type.elem is not None:
        return _build_map_decoder(go_type.elem)
    if go_type.kind == "int":
        return _INTS[go_type.bits]
    return _LEAVES.get(go_type.kind, _require_slow_path)


def _require_slow_path(value: Any) -> Any:
    raise SlowPathRequiredError


def _require_slow_path_if_empty(decode: Decoder) -> Decoder:
    return lambda value: decode(value) if value else _require_slow_path(value)


def _build_list_decoder(elem: GoType) -> Decoder:
    exact = _EXACT.get(elem.kind)
    inner = get_decoder(elem)

    def copy_items(value: Any) -> Any:
        if value.__class__ is not list:
            raise SlowPathRequiredError
        for item in value:
            if item.__class__ is not exact:
                raise SlowPathRequiredError
        return value[:]

    def decode_items(value: Any) -> Any:
        if value.__class__ is not list:
            raise SlowPathRequiredError
        return [inner(item) for item in value]

    return copy_items if exact is not None else decode_items


def _build_map_decoder(elem: GoType) -> Decoder:
    exact = _EXACT.get(elem.kind)
    inner = get_decoder(elem)

    def copy_items(value: Any) -> Any:
        if value.__class__ is not dict:
            raise SlowPathRequiredError
        for item in value.values():
            if item.__class__ is not exact:
                raise SlowPathRequiredError
        return value.copy()

    def decode_items(value: Any) -> Any:
        if value.__class__ is not dict:
            raise SlowPathRequiredError
        return {name: inner(item) for name, item in value.items()}

    return copy_items if exact is not None else decode_items


def _decode_int32(value: Any) -> Any:
    if value.__class__ is int and -(2**31) <= value < 2**31:
        return value
    raise SlowPathRequiredError


def _decode_int64(value: Any) -> Any:
    if value.__class__ is int and -(2**63) <= value < 2**63:
        return value
    raise SlowPathRequiredError


def _build_string_decoder(parse: Callable[[str], Any]) -> Decoder:
    """Build a decoder for a string-encoded scalar."""

    def decode(value: Any) -> Any:
        if value.__class__ is not str:
            raise SlowPathRequiredError
        try:
            return parse(value)
        except ValueError:
            raise SlowPathRequiredError from None

    return decode


def _decode_int_or_string(value: Any) -> Any:
    return value if value.__class__ is str else _decode_int32(value)


def _decode_float(value: Any) -> Any:
    if value.__class__ is int or value.__class__ is float:
        return value
    raise SlowPathRequiredError


def _decode_raw(value: Any) -> Any:
    if value is None:
        raise SlowPathRequiredError
    return value


_SCHEMA = "io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1.JSONSchemaProps"


def _decode_schema(value: Any) -> Any:
    return get_struct_decoder(_SCHEMA)(value)


def _decode_schema_or_bool(value: Any) -> Any:
    return value if value.__class__ is bool else _decode_schema(value)


_EXACT: dict[str, type] = {"string": str, "bool": bool}
_INTS: dict[int, Decoder] = {32: _decode_int32, 64: _decode_int64}
_LEAVES: dict[str, Decoder] = {
    "quantity": _build_string_decoder(memoize_short_strings(scalars.normalize_quantity)),
    "resource-amount": _build_string_decoder(memoize_short_strings(scalars.normalize_resource_amount)),
    "intorstring": _decode_int_or_string,
    "time": _build_string_decoder(memoize_short_strings(gotime.canonicalize)),
    "microtime": _build_string_decoder(gotime.canonicalize_micro),
    "bytes": _build_string_decoder(scalars.normalize_base64),
    "float": _decode_float,
    "raw": _decode_raw,
    "schema-or-array": _decode_schema,
    "schema-or-bool": _decode_schema_or_bool,
}
