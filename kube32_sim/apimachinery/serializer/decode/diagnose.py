"""The slow-path decoder, which also reports unknown fields and Go's error messages.

As in Go's encoding/json, decoding continues after a type mismatch and the first one is reported. An error in a type
with a custom unmarshaler, such as a quantity or time, aborts decoding and takes precedence.
"""

from collections.abc import Callable
from typing import Any

from kube32_sim.apimachinery import gotime, leniency
from kube32_sim.apimachinery.serializer.decode import scalars
from kube32_sim.apimachinery.serializer.decode.types import GoField, GoStruct, GoType, get_struct
from kube32_sim.apimachinery.util.floats import convert_whole_float

# The limit of sigs.k8s.io/json.
MAX_UNKNOWN_FIELDS = 100

# The names that apimachinery's converter uses for target and source types in its errors.
_CONVERTER_PHRASES = {"list": "slice from", "bytes": "slice from", "map": "map from", "struct": "struct from:"}
_GO_KINDS = {"bool": "bool", "number": "int64", "string": "string", "array": "slice", "object": "map"}

# The kinds to which Go can convert an integer and a float, respectively. These get a different error message.
_CONVERTIBLE = (("string", "int", "float"), ("int", "float"))
_NUMERIC_KINDS = ("int", "intorstring", "quantity", "resource-amount")

_SD_STRUCT = GoStruct(
    "io.kube32.v1.SDVolumeSource", "SDVolumeSource", leniency.SD_SCHEMA["properties"], frozenset(), False
)
_SD_FIELD = GoField(GoType("struct", "v1.SDVolumeSource"), keep_zero=True, always_written=False)
_LENIENT_QUANTITIES = {("status", "capacity"), ("status", "allocatable")} | {
    (containers, "resources", kind)
    for containers in ("containers", "initContainers")
    for kind in ("requests", "limits")
}


class DecodeAbortedError(Exception):
    """A custom unmarshaler rejected a value. The message matches Go."""


def get_json_type_name(value: Any) -> str:
    """Return the name that Go's error messages use for a JSON value's type."""
    if isinstance(value, bool):
        return "bool"
    if isinstance(value, int | float):
        return "number"
    if isinstance(value, str):
        return "string"
    return "array" if isinstance(value, list) else "object"


class DiagnosticDecoder:
    """Single-use decoder that records the first type error in `error` and unknown field paths in `unknown`.

    With `converting`, decoding follows upstream's rules for the result of a strategic merge patch: `2.0` counts as an
    integer, and errors are worded differently. With `lenient`, kube32's relaxed rules apply, and `warnings` describes
    the quantities that were replaced by 0.
    """

    def __init__(self, converting: bool = False, lenient: bool = False) -> None:
        self._lenient = lenient
        self.warnings: list[str] = []
        self._converting = converting
        self.error: str | None = None
        self.unknown: dict[str, None] = {}
        self.inexact = False
        self._struct = ""
        self._fields: list[str] = []
        self._path: list[str] = []
        self._silent = 0

    def decode(self, go_type: GoType, value: Any) -> Any:
        """Return `value` as Go would serialize it after decoding it into `go_type`."""
        if value is None:
            return self._build_zero_value(go_type)
        if self._converting and isinstance(value, float) and go_type.kind in _NUMERIC_KINDS:
            value = convert_whole_float(value)
        try:
            return _DECODERS[go_type.kind](self, go_type, value)
        except ValueError as error:
            raise DecodeAbortedError(str(error)) from error

    def _build_zero_value(self, go_type: GoType) -> Any:
        return self._decode_fields(get_struct(go_type.key), {}) if go_type.kind == "struct" else go_type.zero_value

    def _record_type_error(self, go_type: GoType, value: Any, quote_number: bool = False) -> None:
        if self.error is None:
            self.error = (
                self._format_conversion_error(go_type, value)
                if self._converting
                else self._format_unmarshal_error(go_type, value, quote_number)
            )

    def _format_unmarshal_error(self, go_type: GoType, value: Any, quote_number: bool) -> str:
        source = get_json_type_name(value)
        if quote_number and source == "number":
            self.inexact = self.inexact or value.__class__ is float
            source = f"number {scalars.format_number(value)}"
        target = f"Go struct field {self._struct}.{'.'.join(self._fields)}" if self._fields else "Go value"
        return f"json: cannot unmarshal {source} into {target} of type {go_type.go_name}"

    def _format_conversion_error(self, go_type: GoType, value: Any) -> str:
        """Format a type error like apimachinery's converter, which decodes strategic merge patch results."""
        json_type = get_json_type_name(value)
        if go_type.kind in _CONVERTER_PHRASES:
            return f"cannot restore {_CONVERTER_PHRASES[go_type.kind]} {_GO_KINDS[json_type]}"
        if json_type == "number" and go_type.kind in _CONVERTIBLE[isinstance(value, float)]:
            return f"cannot convert {'float64' if isinstance(value, float) else 'int64'} to {go_type.go_name}"
        return f"unrecognized type: {go_type.kind if go_type.kind in ('string', 'bool') else go_type.go_name}"

    def decode_struct(self, go_type: GoType, value: Any) -> Any:
        if not isinstance(value, dict):
            self._record_type_error(go_type, value)
            return {}
        struct = _SD_STRUCT if go_type is _SD_FIELD.type else get_struct(go_type.key)
        decoded = self._decode_fields(struct, value)
        if self.warnings and struct.name == "ResourceRequirements":
            _drop_zeroed_limits(decoded, value)
        return decoded

    def _decode_fields(self, struct: GoStruct, value: dict[str, Any]) -> dict[str, Any]:
        decoded: dict[str, Any] = {}
        outer = self._struct
        for name, item in value.items():
            is_sd_source = self._lenient and name == leniency.SD_SOURCE and struct.key == leniency.VOLUME_SCHEMA_KEY
            entry = _SD_FIELD if is_sd_source else struct.get_field(name)
            if entry is None:
                self._record_unknown_field(name)
            elif item is not None:
                self._struct = struct.name
                self._fields.append(name)
                typed = self._decode_at(f".{name}" if self._path else name, entry.type, item)
                self._fields.pop()
                keeps_zero = entry.keep_zero or (self._lenient and (struct.key, name) == leniency.KEPT_EMPTY_LIST)
                if typed or (keeps_zero and typed is not None):
                    decoded[name] = typed
        self._struct = outer
        for name, kind in struct.always_written_fields:
            if name not in decoded:
                decoded[name] = self._build_zero_value(kind)
        return decoded

    def _decode_at(self, step: str, go_type: GoType, value: Any) -> Any:
        self._path.append(step)
        decoded = self.decode(go_type, value)
        self._path.pop()
        return decoded

    def _record_unknown_field(self, name: str) -> None:
        if not self._silent and len(self.unknown) < MAX_UNKNOWN_FIELDS:
            self.unknown["".join([*self._path, f".{name}" if self._path else name])] = None

    def decode_list(self, go_type: GoType, value: Any) -> Any:
        if not isinstance(value, list):
            self._record_type_error(go_type, value)
            return None
        return [self._decode_at(f"[{index}]", _get_element_type(go_type), item) for index, item in enumerate(value)]

    def decode_map(self, go_type: GoType, value: Any) -> Any:
        if not isinstance(value, dict):
            self._record_type_error(go_type, value)
            return None
        return {name: self._decode_at(f".{name}", _get_element_type(go_type), item) for name, item in value.items()}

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
        self._record_type_error(go_type, value, quote_number=True)
        return None

    def decode_float(self, go_type: GoType, value: Any) -> Any:
        if isinstance(value, int | float) and not isinstance(value, bool):
            return float(value) if isinstance(value, scalars.ExactNumber) else value
        self._record_type_error(go_type, value)
        return None

    def decode_bytes(self, go_type: GoType, value: Any) -> Any:
        if isinstance(value, str):
            try:
                return scalars.normalize_base64(value)
            except ValueError as error:
                self.error = self.error or str(error)
                return None
        if not isinstance(value, list):
            self._record_type_error(go_type, value)
            return None
        for item in value:
            if type(item) is not int or not 0 <= item < 256:
                self._record_type_error(GoType("int", "uint8"), item, quote_number=True)
                return None
        return scalars.encode_base64(bytes(value))

    def decode_quantity(self, go_type: GoType, value: Any) -> Any:
        self.inexact = self.inexact or value.__class__ is float
        if self._lenient and tuple(self._fields[-3:]) in _LENIENT_QUANTITIES and leniency.has_unknown_suffix(value):
            if len(self.warnings) < MAX_UNKNOWN_FIELDS:
                self.warnings.append(f'{"".join(self._path)}: quantity "{value}" {leniency.UNKNOWN_SUFFIX_MSG}')
            return "0"  # Storing the invalid text would make Go clients fail to decode any list with this object.
        return (scalars.normalize_quantity if go_type.kind == "quantity" else scalars.normalize_resource_amount)(value)

    def decode_time(self, go_type: GoType, value: Any) -> Any:
        return gotime.canonicalize(self._require_string(value))

    def decode_microtime(self, go_type: GoType, value: Any) -> Any:
        if self._lenient and self._fields[-1] in ("acquireTime", "renewTime"):  # Only a Lease has these fields.
            value = gotime.pad_to_micro(self._require_string(value))
        return gotime.canonicalize_micro(self._require_string(value))

    def _require_string(self, value: Any) -> str:
        if isinstance(value, str):
            return value
        raise self._build_abort_error("string", value)

    def _build_abort_error(self, go_name: str, value: Any, quote_number: bool = False) -> DecodeAbortedError:
        """Return the fatal error for a type mismatch inside a custom unmarshaler."""
        return DecodeAbortedError(self._format_unmarshal_error(GoType("", go_name), value, quote_number))

    def decode_int_or_string(self, go_type: GoType, value: Any) -> Any:
        if isinstance(value, str):
            return value
        if isinstance(value, int) and not isinstance(value, bool) and -(2**31) <= value < 2**31:
            return value
        raise self._build_abort_error("int32", value, quote_number=True)

    def decode_raw(self, go_type: GoType, value: Any) -> Any:
        return scalars.strip_exact_numbers(value)

    def decode_schema_or_bool(self, go_type: GoType, value: Any) -> Any:
        if isinstance(value, bool):
            return value
        if not isinstance(value, dict):
            raise DecodeAbortedError("boolean or JSON schema expected")
        return self._decode_schema(go_type, value)

    def decode_schema_or_array(self, go_type: GoType, value: Any) -> Any:
        if isinstance(value, list):
            return [self._decode_schema(go_type, item) for item in value]
        return self._decode_schema(go_type, value) if isinstance(value, dict) else None

    def decode_schema_or_strings(self, go_type: GoType, value: Any) -> Any:
        if isinstance(value, list):
            return [self.decode_string(GoType("string", "string"), item) for item in value]
        return self._decode_schema(go_type, value) if isinstance(value, dict) else None

    def _decode_schema(self, go_type: GoType, value: Any) -> Any:
        """Decode JSONSchemaProps inside a custom unmarshaler, which silently drops unknown fields."""
        key = go_type.key.rsplit(".", 1)[0] + ".JSONSchemaProps"
        self._silent += 1
        decoded = self.decode_struct(GoType("struct", "v1.JSONSchemaProps", key), value)
        self._silent -= 1
        return decoded


def _drop_zeroed_limits(resources: dict[str, Any], original: dict[str, Any]) -> None:
    """Remove each limit that has an unrecognized quantity suffix and a nonzero request.

    Such a limit was decoded as 0, which kube32 treats as unset, and would fail validation for being below the request.
    """
    limits = resources.get("limits", {})
    for name, request in resources.get("requests", {}).items():
        if request != "0" and name in limits and leniency.has_unknown_suffix(original["limits"][name]):
            del limits[name]
    if not limits:
        resources.pop("limits", None)


def _get_element_type(go_type: GoType) -> GoType:
    if go_type.elem is None:
        raise TypeError(f"Go type {go_type.go_name} has no element type")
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
    "resource-amount": DiagnosticDecoder.decode_quantity,
    "time": DiagnosticDecoder.decode_time,
    "microtime": DiagnosticDecoder.decode_microtime,
    "intorstring": DiagnosticDecoder.decode_int_or_string,
    "raw": DiagnosticDecoder.decode_raw,
    "schema-or-bool": DiagnosticDecoder.decode_schema_or_bool,
    "schema-or-array": DiagnosticDecoder.decode_schema_or_array,
    "schema-or-strings": DiagnosticDecoder.decode_schema_or_strings,
}
