"""Write the protobuf wire format without message descriptors.

Used for streamed lists, and for OpenAPI v2, whose descriptors no dependency provides.
"""

import struct

_UINT64_MODULUS = 1 << 64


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
