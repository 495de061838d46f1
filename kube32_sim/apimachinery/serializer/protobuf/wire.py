"""Read and write the protobuf wire format without message descriptors.

Used for streamed lists, and for CEL syntax trees and OpenAPI v2, whose descriptors no dependency provides.
"""

from __future__ import annotations

import struct

_UINT64_MODULUS = 1 << 64
_FIXED_SIZES = {1: 8, 5: 4}  # wire type -> size in bytes
_CONTINUATION_BIT = 0x80  # also substituted for a missing length byte, so that `_read_varint` reports the error


class WireMessage:
    """A parsed message that maps each field number to its values: integers or undecoded bytes."""

    __slots__ = ("_fields",)

    def __init__(self, fields: dict[int, list[int | bytes]]) -> None:
        self._fields = fields

    def list_field_numbers(self) -> list[int]:
        """Return the numbers of the fields that are present."""
        return list(self._fields)

    def has_field(self, number: int) -> bool:
        return number in self._fields

    def get_values(self, number: int) -> list[int | bytes]:
        return self._fields.get(number, [])

    def get_varint(self, number: int) -> int:
        """Return a varint field's last value, or 0 if absent. Raise ValueError for another wire type."""
        values = self.get_values(number)
        if not values:
            return 0
        if isinstance(values[-1], int):
            return values[-1]
        raise ValueError(f"protobuf field {number} is not a number")

    def get_bytes(self, number: int) -> bytes:
        """Return a bytes field's last value, or empty bytes if absent. Raise ValueError for a varint."""
        values = self.get_values(number)
        return _require_bytes(values[-1], number) if values else b""

    def get_repeated_bytes(self, number: int) -> list[bytes]:
        """Return all values of a repeated bytes field."""
        return [_require_bytes(value, number) for value in self.get_values(number)]

    def get_string(self, number: int) -> str:
        return self.get_bytes(number).decode()

    def get_repeated_strings(self, number: int) -> list[str]:
        return [raw.decode() for raw in self.get_repeated_bytes(number)]

    def parse_messages(self, number: int) -> list[WireMessage]:
        """Parse all values of a repeated message field."""
        return [read(raw) for raw in self.get_repeated_bytes(number)]


def _require_bytes(value: int | bytes, number: int) -> bytes:
    if isinstance(value, bytes):
        return value
    raise ValueError(f"protobuf field {number} is a number, expected bytes")


def read(data: bytes) -> WireMessage:
    """Parse a serialized message, raising ValueError if it is malformed."""
    fields: dict[int, list[int | bytes]] = {}
    offset = 0
    end = len(data)
    while offset < end:
        tag = data[offset]
        offset += 1
        if tag > 0x7F:
            tag, offset = _read_varint(data, offset - 1)
        kind = tag & 7
        value: int | bytes
        if kind == 2:
            size = data[offset] if offset < end else _CONTINUATION_BIT
            offset += 1
            if size > 0x7F:
                size, offset = _read_varint(data, offset - 1)
            value = data[offset : offset + size]
            offset = offset + size
        elif kind == 0:
            value, offset = _read_varint(data, offset)
        elif kind in _FIXED_SIZES:
            value = data[offset : offset + _FIXED_SIZES[kind]]
            offset = offset + _FIXED_SIZES[kind]
        else:
            raise ValueError(f"unsupported protobuf wire type {kind}")
        if offset > end:
            raise ValueError("unexpected end of protobuf message")
        number = tag >> 3
        if number in fields:
            fields[number].append(value)
        else:
            fields[number] = [value]
    return WireMessage(fields)


def _read_varint(data: bytes, offset: int) -> tuple[int, int]:
    """Return the varint at `offset` and the offset that follows it."""
    if offset < len(data) and data[offset] < 0x80:
        return data[offset], offset + 1
    result = shift = 0
    while offset < len(data):
        byte = data[offset]
        offset += 1
        result |= (byte & 0x7F) << shift
        if byte < 0x80:
            return result % _UINT64_MODULUS, offset
        shift += 7
    raise ValueError("unexpected end of protobuf message")


def to_signed(number: int) -> int:
    """Interpret a varint as a two's complement int64."""
    return number - _UINT64_MODULUS if number >= _UINT64_MODULUS >> 1 else number


def decode_double(raw: bytes) -> float:
    if len(raw) != 8:
        raise ValueError("a protobuf double must be eight bytes long")
    return float(struct.unpack("<d", raw)[0])


def read_varints(message: WireMessage, number: int) -> list[int]:
    """Return the values of a repeated varint field, whether packed or not."""
    numbers: list[int] = []
    for value in message.get_values(number):
        if isinstance(value, int):
            numbers.append(value)
            continue
        offset = 0
        while offset < len(value):
            item, offset = _read_varint(value, offset)
            numbers.append(item)
    return numbers


def encode_varint(number: int) -> bytes:
    """Encode a varint. Negative numbers use 64-bit two's complement."""
    number %= _UINT64_MODULUS
    out = bytearray()
    while number > 0x7F:
        out.append(number & 0x7F | 0x80)
        number >>= 7
    out.append(number)
    return bytes(out)


def encode_varint_field(number: int, value: int) -> bytes:
    """Encode a varint field."""
    return encode_varint(number << 3) + encode_varint(value)


def encode_double_field(number: int, value: float) -> bytes:
    return encode_varint(number << 3 | 1) + struct.pack("<d", value)


def encode_bytes_field(number: int, value: bytes | str) -> bytes:
    """Encode a length-delimited field: bytes, a string or a nested message."""
    raw = value.encode() if isinstance(value, str) else value
    return encode_varint(number << 3 | 2) + encode_varint(len(raw)) + raw
