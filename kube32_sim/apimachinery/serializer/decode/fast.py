"""The quick decoder: one closure a struct, for values in which nothing is wrong.

It makes a new object with Go's omissions and canonical texts.  Whatever is unusual (an unknown field, a wrong type, a
null in a list) raises `SlowPathRequiredError`, and `diagnose` then does the same work slowly, with paths and messages.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import lru_cache
from typing import Any

from kube32_sim.apimachinery.serializer.decode import leaves
from kube32_sim.apimachinery.serializer.decode.types import GoField, GoStruct, GoType, struct_for

Decoder = Callable[[Any], Any]


class SlowPathRequiredError(Exception):
    """Not a value the quick decoder takes; says nothing about whether it is right."""


class _NoClass:
    """The class of no value: fields with it are always left to their decoder."""


#: What a struct's decoder knows of a field: values of exactly this class are taken as they are; whether zero values
#: are written; the decoder for other classes.
_FieldDecoder = tuple[type, bool, Decoder]

_struct_decoders: dict[str, Decoder] = {}


def struct_decoder(key: str) -> Decoder:
    found = _struct_decoders.get(key)
    if found is None:
        found = _struct_decoders[key] = _compile_struct(struct_for(key))
    return found


def _compile_struct(struct: GoStruct) -> Decoder:
    entries = _FieldDecoders(struct)
    always: list[tuple[str, Any, Decoder | None]] | None = None

    def decode(value: Any) -> Any:
        nonlocal always
        if value.__class__ is not dict:
            raise SlowPathRequiredError
        made: dict[str, Any] = {}
        for name, item in value.items():
            exact, keep, inner = entries[name]
            if item.__class__ is exact:
                if item or keep:
                    made[name] = item
            elif item is not None:
                typed = inner(item)
                if typed or (keep and typed is not None):
                    made[name] = typed
        if always is None:
            always = _always_written_fields(struct)
        for name, zero, make in always:
            if name not in made:
                made[name] = zero if make is None else make({})
        return made

    return decode


class _FieldDecoders(dict[str, _FieldDecoder]):
    """The fields of a struct, each compiled when it is first seen."""

    def __init__(self, struct: GoStruct) -> None:
        super().__init__()
        self._of = struct

    def __missing__(self, name: str) -> _FieldDecoder:
        found = self._of.field(name)
        if found is None:
            raise SlowPathRequiredError
        entry = self[name] = _compile_field(found)
        return entry


def _always_written_fields(struct: GoStruct) -> list[tuple[str, Any, Decoder | None]]:
    return [
        (name, kind.zero, struct_decoder(kind.key) if kind.kind == "struct" else None) for name, kind in struct.always
    ]


def _compile_field(of: GoField) -> _FieldDecoder:
    exact: type = {"string": str, "bool": bool}.get(of.type.kind, _NoClass)
    return exact, of.keep_zero, decoder_for(of.type)


def decoder_for(go_type: GoType) -> Decoder:
    """The decoder of a type."""
    if go_type.kind == "struct":
        return struct_decoder(go_type.key)
    if go_type.kind == "list" and go_type.elem is not None:
        return _list_decoder(go_type.elem)
    if go_type.kind == "map" and go_type.elem is not None:
        return _map_decoder(go_type.elem)
    if go_type.kind == "int":
        return _INTS[go_type.bits]
    return _LEAVES.get(go_type.kind, _require_slow_path)


def _require_slow_path(value: Any) -> Any:
    raise SlowPathRequiredError


def _list_decoder(elem: GoType) -> Decoder:
    exact = _EXACT.get(elem.kind)
    inner = decoder_for(elem)

    def same(value: Any) -> Any:
        if value.__class__ is not list:
            raise SlowPathRequiredError
        for item in value:
            if item.__class__ is not exact:
                raise SlowPathRequiredError
        return value[:]

    def each(value: Any) -> Any:
        if value.__class__ is not list:
            raise SlowPathRequiredError
        return [inner(item) for item in value]

    return same if exact is not None else each


def _map_decoder(elem: GoType) -> Decoder:
    exact = _EXACT.get(elem.kind)
    inner = decoder_for(elem)

    def same(value: Any) -> Any:
        if value.__class__ is not dict:
            raise SlowPathRequiredError
        for item in value.values():
            if item.__class__ is not exact:
                raise SlowPathRequiredError
        return value.copy()

    def each(value: Any) -> Any:
        if value.__class__ is not dict:
            raise SlowPathRequiredError
        return {name: inner(item) for name, item in value.items()}

    return same if exact is not None else each


def _decode_int32(value: Any) -> Any:
    if value.__class__ is int and -(2**31) <= value < 2**31:
        return value
    raise SlowPathRequiredError


def _decode_int64(value: Any) -> Any:
    if value.__class__ is int and -(2**63) <= value < 2**63:
        return value
    raise SlowPathRequiredError


def _string_decoder(parse: Callable[[str], Any], cached: int = 0) -> Decoder:
    """A leaf with a text form.  cached: how many results to keep, for texts that come again and again."""
    short = lru_cache(cached)(parse) if cached else parse

    def leaf(value: Any) -> Any:
        if value.__class__ is not str:
            raise SlowPathRequiredError
        try:
            return short(value) if len(value) < _MAX_CACHED_LENGTH else parse(value)
        except leaves.InvalidScalarError:
            raise SlowPathRequiredError from None

    return leaf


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
    """Where a schema may be, or something rarer."""
    return struct_decoder(_SCHEMA)(value)


def _decode_schema_or_bool(value: Any) -> Any:
    return value if value.__class__ is bool else _decode_schema(value)


#: Longer texts are not kept, so that what is kept is bounded.
_MAX_CACHED_LENGTH = 40
_EXACT: dict[str, type] = {"string": str, "bool": bool}
_INTS: dict[int, Decoder] = {32: _decode_int32, 64: _decode_int64}
_LEAVES: dict[str, Decoder] = {
    "quantity": _string_decoder(leaves.normalize_quantity, cached=4096),
    "intorstring": _decode_int_or_string,
    "time": _string_decoder(leaves.normalize_time, cached=4096),
    "microtime": _string_decoder(leaves.normalize_microtime),
    "bytes": _string_decoder(leaves.normalize_base64),
    "float": _decode_float,
    "raw": _decode_raw,
    "schema-or-array": _decode_schema,
    "schema-or-bool": _decode_schema_or_bool,
}
