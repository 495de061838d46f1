"""The thorough decoder: the same result as `fast`, with paths, unknown fields and Go's error messages.

Follows Go's encoding/json: a value of the wrong type is remembered and decoding goes on, the first such error counts;
a type with a parser of its own (a quantity, a time) ends decoding at once, and its error comes before the others.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from kube32_sim.apimachinery.serializer.decode import leaves
from kube32_sim.apimachinery.serializer.decode.types import GoStruct, GoType, struct_for

#: sigs.k8s.io/json reports no more than these.
MAX_UNKNOWN_FIELDS = 100

#: How apimachinery's converter names what it cannot make, and what it cannot make it from.
_CONVERTER_KINDS = {"list": "slice", "bytes": "slice", "map": "map", "struct": "struct"}
_GO_KINDS = {"bool": "bool", "number": "int64", "string": "string", "array": "slice", "object": "map"}

#: What Go would convert an integer, or else a float, to; the converter refuses that in other words than the rest.
_CONVERTIBLE = (("string", "int", "float"), ("int", "float"))


class DecodeAbortedError(Exception):
    """Decoding ended at once; the message is Go's."""


def json_type_name(value: Any) -> str:
    """A JSON value's type as Go's messages name it."""
    if isinstance(value, bool):
        return "bool"
    if isinstance(value, int | float):
        return "number"
    if isinstance(value, str):
        return "string"
    return "array" if isinstance(value, list) else "object"


class DiagnosticDecoder:
    """One decoding.  error: the first type error.  unknown: paths of unknown fields, in input order.

    converting: errors are worded as for the result of a strategic merge patch.
    """

    def __init__(self, converting: bool = False) -> None:
        self._converting = converting
        self.error: str | None = None
        self.unknown: dict[str, None] = {}
        self.inexact = False
        self._struct = ""
        self._fields: list[str] = []
        self._path: list[str] = []
        self._silent = 0

    def decode(self, go_type: GoType, value: Any) -> Any:
        """What Go writes back for a value."""
        if value is None:
            return self._zero(go_type)
        try:
            return _DECODERS[go_type.kind](self, go_type, value)
        except leaves.InvalidScalarError as error:
            raise DecodeAbortedError(str(error)) from None

    def _zero(self, go_type: GoType) -> Any:
        return self._object(struct_for(go_type.key), {}) if go_type.kind == "struct" else go_type.zero

    def _record_type_error(self, go_type: GoType, value: Any, exactly: bool = False) -> None:
        """Remember a type error.  exactly: the message quotes the number."""
        if self.error is None:
            self.error = (
                self._conversion(go_type, value) if self._converting else self._unmarshalling(go_type, value, exactly)
            )

    def _unmarshalling(self, go_type: GoType, value: Any, exactly: bool) -> str:
        what = json_type_name(value)
        if exactly and what == "number":
            self.inexact = self.inexact or value.__class__ is float
            what = f"number {leaves.format_number(value)}"
        where = f"Go struct field {self._struct}.{'.'.join(self._fields)}" if self._fields else "Go value"
        return f"json: cannot unmarshal {what} into {where} of type {go_type.go}"

    def _conversion(self, go_type: GoType, value: Any) -> str:
        """The words of apimachinery's converter, which a strategic merge patch's result goes through."""
        given = json_type_name(value)
        if go_type.kind in _CONVERTER_KINDS:
            return f"cannot restore {_CONVERTER_KINDS[go_type.kind]} from {_GO_KINDS[given]}"
        if given == "number" and go_type.kind in _CONVERTIBLE[isinstance(value, float)]:
            return f"cannot convert {'float64' if isinstance(value, float) else 'int64'} to {go_type.go}"
        return f"unrecognized type: {go_type.kind if go_type.kind in ('string', 'bool') else go_type.go}"

    def decode_struct(self, go_type: GoType, value: Any) -> Any:
        if not isinstance(value, dict):
            self._record_type_error(go_type, value)
            return self._zero(go_type)
        return self._object(struct_for(go_type.key), value)

    def _object(self, struct: GoStruct, value: dict[str, Any]) -> dict[str, Any]:
        made: dict[str, Any] = {}
        outer = self._struct
        for name, item in value.items():
            entry = struct.field(name)
            if entry is None:
                self._report(name)
            elif item is not None:
                self._struct = struct.name
                self._fields.append(name)
                typed = self._at(f".{name}" if self._path else name, entry.type, item)
                self._fields.pop()
                if typed or (entry.keep_zero and typed is not None):
                    made[name] = typed
        self._struct = outer
        for name, kind in struct.always:
            if name not in made:
                made[name] = self._zero(kind)
        return made

    def _at(self, step: str, go_type: GoType, value: Any) -> Any:
        self._path.append(step)
        made = self.decode(go_type, value)
        self._path.pop()
        return made

    def _report(self, name: str) -> None:
        if not self._silent and len(self.unknown) < MAX_UNKNOWN_FIELDS:
            self.unknown["".join([*self._path, f".{name}" if self._path else name])] = None

    def decode_list(self, go_type: GoType, value: Any) -> Any:
        if not isinstance(value, list):
            self._record_type_error(go_type, value)
            return None
        return [self._at(f"[{index}]", _elem(go_type), item) for index, item in enumerate(value)]

    def decode_map(self, go_type: GoType, value: Any) -> Any:
        if not isinstance(value, dict):
            self._record_type_error(go_type, value)
            return None
        return {name: self._at(f".{name}", _elem(go_type), item) for name, item in value.items()}

    def decode_string(self, go_type: GoType, value: Any) -> Any:
        if isinstance(value, str):
            return value
        self._record_type_error(go_type, value)
        return None

    def decode_bool(self, go_type: GoType, value: Any) -> Any:
        if isinstance(value, bool):
            return value
        self._record_type_error(go_type, value)
        return None

    def decode_int(self, go_type: GoType, value: Any) -> Any:
        limit = 2 ** (go_type.bits - 1)
        if isinstance(value, int) and not isinstance(value, bool) and -limit <= value < limit:
            return value
        self._record_type_error(go_type, value, exactly=True)
        return None

    def decode_float(self, go_type: GoType, value: Any) -> Any:
        if isinstance(value, int | float) and not isinstance(value, bool):
            return float(value) if isinstance(value, leaves.ExactNumber) else value
        self._record_type_error(go_type, value)
        return None

    def decode_bytes(self, go_type: GoType, value: Any) -> Any:
        if isinstance(value, str):
            try:
                return leaves.normalize_base64(value)
            except leaves.InvalidScalarError as error:
                self.error = self.error or str(error)
                return None
        if isinstance(value, list) and all(type(item) is int and 0 <= item < 256 for item in value):
            return leaves.encode_base64(bytes(value))
        self._record_type_error(go_type, value)
        return None

    def decode_quantity(self, go_type: GoType, value: Any) -> Any:
        self.inexact = self.inexact or value.__class__ is float
        return leaves.normalize_quantity(value)

    def decode_time(self, go_type: GoType, value: Any) -> Any:
        return leaves.normalize_time(self._text(value))

    def decode_microtime(self, go_type: GoType, value: Any) -> Any:
        return leaves.normalize_microtime(self._text(value))

    def _text(self, value: Any) -> str:
        if isinstance(value, str):
            return value
        raise self._abort("string", value)

    def _abort(self, of: str, value: Any, exactly: bool = False) -> DecodeAbortedError:
        """A type error in a type with a parser of its own: nothing comes after it."""
        return DecodeAbortedError(self._unmarshalling(GoType("", of), value, exactly))

    def decode_int_or_string(self, go_type: GoType, value: Any) -> Any:
        if isinstance(value, str):
            return value
        if isinstance(value, int) and not isinstance(value, bool) and -(2**31) <= value < 2**31:
            return value
        raise self._abort("int32", value, exactly=True)

    def decode_raw(self, go_type: GoType, value: Any) -> Any:
        return leaves.strip_exact_numbers(value)

    def decode_schema_or_bool(self, go_type: GoType, value: Any) -> Any:
        if isinstance(value, bool):
            return value
        if not isinstance(value, dict):
            raise DecodeAbortedError("boolean or JSON schema expected")
        return self._schema(go_type, value)

    def decode_schema_or_array(self, go_type: GoType, value: Any) -> Any:
        if isinstance(value, list):
            return [self._schema(go_type, item) for item in value]
        return self._schema(go_type, value) if isinstance(value, dict) else None

    def decode_schema_or_strings(self, go_type: GoType, value: Any) -> Any:
        if isinstance(value, list):
            return [self.decode_string(GoType("string", "string"), item) for item in value]
        return self._schema(go_type, value) if isinstance(value, dict) else None

    def _schema(self, go_type: GoType, value: Any) -> Any:
        """A JSON schema in a field with a parser of its own, which drops unknown fields without a word."""
        key = go_type.key.rsplit(".", 1)[0] + ".JSONSchemaProps"
        self._silent += 1
        made = self.decode_struct(GoType("struct", "v1.JSONSchemaProps", key), value)
        self._silent -= 1
        return made


def _elem(go_type: GoType) -> GoType:
    if go_type.elem is None:
        raise TypeError(f"{go_type.go} has no elements")
    return go_type.elem


_DECODERS: dict[str, Callable[[DiagnosticDecoder, GoType, Any], Any]] = {
    "struct": DiagnosticDecoder.decode_struct,
    "list": DiagnosticDecoder.decode_list,
    "map": DiagnosticDecoder.decode_map,
    "string": DiagnosticDecoder.decode_string,
    "bool": DiagnosticDecoder.decode_bool,
    "int": DiagnosticDecoder.decode_int,
    "float": DiagnosticDecoder.decode_float,
    "bytes": DiagnosticDecoder.decode_bytes,
    "quantity": DiagnosticDecoder.decode_quantity,
    "time": DiagnosticDecoder.decode_time,
    "microtime": DiagnosticDecoder.decode_microtime,
    "intorstring": DiagnosticDecoder.decode_int_or_string,
    "raw": DiagnosticDecoder.decode_raw,
    "schema-or-bool": DiagnosticDecoder.decode_schema_or_bool,
    "schema-or-array": DiagnosticDecoder.decode_schema_or_array,
    "schema-or-strings": DiagnosticDecoder.decode_schema_or_strings,
}
