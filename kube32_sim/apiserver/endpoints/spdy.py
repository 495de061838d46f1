"""Read and write the SPDY/3.1 frames that kubectl's `port-forward` tunnels through a WebSocket.

Follows section 2 of the SPDY Protocol, Draft 3.1. Kubernetes uses neither its flow control nor its HTTP layer.
"""

import struct
import zlib
from collections.abc import Iterator, Mapping
from typing import NamedTuple

MAX_FRAME_BYTES = 1 << 20
MAX_HEADER_BYTES = 16 << 10  # after decompression

_HEAD = struct.Struct(">II")  # the type of a control frame or the stream of a data frame, and then flags and length
_WORD = struct.Struct(">I")
_CONTROL_BIT = 1 << 31
_VERSION = 3
_FIN = 1
_SYN_STREAM = 1
_SYN_REPLY = 2
_RST_STREAM = 3
_PING = 6
_HEADERS = 8
_REFUSED_STREAM = 3  # a status in a RST_STREAM frame
_SYN_STREAM_FIXED_BYTES = 10  # the stream, an associated stream, a priority and a slot

# Header blocks are compressed with this dictionary, which the protocol defines.
_DICTIONARY_WORDS = (
    b"options,head,post,put,delete,trace,accept,accept-charset,accept-encoding,accept-language,accept-ranges,age,allow,"
    b"authorization,cache-control,connection,content-base,content-encoding,content-language,content-length,"
    b"content-location,content-md5,content-range,content-type,date,etag,expect,expires,from,host,if-match,"
    b"if-modified-since,if-none-match,if-range,if-unmodified-since,last-modified,location,max-forwards,pragma,"
    b"proxy-authenticate,proxy-authorization,range,referer,retry-after,server,te,trailer,transfer-encoding,upgrade,"
    b"user-agent,vary,via,warning,www-authenticate,method,get,status,200 OK,version,HTTP/1.1,url,public,set-cookie,"
    b"keep-alive,origin"
)
DICTIONARY = b"".join(_WORD.pack(len(word)) + word for word in _DICTIONARY_WORDS.split(b",")) + (
    b"100101201202205206300302303304305306307402405406407408409410411412413414415416417502504505"
    b"203 Non-Authoritative Information204 No Content301 Moved Permanently400 Bad Request401 Unauthorized"
    b"403 Forbidden404 Not Found500 Internal Server Error501 Not Implemented503 Service Unavailable"
    b"Jan Feb Mar Apr May Jun Jul Aug Sept Oct Nov Dec 00:00:00 Mon, Tue, Wed, Thu, Fri, Sat, Sun, GMT"
    b"chunked,text/html,image/png,image/jpg,image/gif,application/xml,application/xhtml+xml,text/plain,"
    b"text/javascript,publicprivatemax-age=gzip,deflate,sdchcharset=utf-8charset=iso-8859-1,utf-,*,enq=0."
)


class ProtocolError(Exception):
    """The client has sent something malformed or too large."""


class OpenStream(NamedTuple):
    """A SYN_STREAM frame. The names of its headers are in lower case."""

    stream: int
    headers: Mapping[str, str]


class Data(NamedTuple):
    """A data frame. `is_last` closes the sender's direction of the stream."""

    stream: int
    data: bytes
    is_last: bool = False

    def encode(self) -> bytes:
        return _HEAD.pack(self.stream, (_FIN if self.is_last else 0) << 24 | len(self.data)) + self.data


class ResetStream(NamedTuple):
    """A RST_STREAM frame. The server sends one only to refuse a stream."""

    stream: int

    def encode(self) -> bytes:
        return _encode_control_frame(_RST_STREAM, _WORD.pack(self.stream) + _WORD.pack(_REFUSED_STREAM))


class Ping(NamedTuple):
    """A PING frame, which the receiver sends back."""

    number: int

    def encode(self) -> bytes:
        return _encode_control_frame(_PING, _WORD.pack(self.number))


Frame = OpenStream | Data | ResetStream | Ping


class Codec:
    """The server's end of one connection. All header blocks in one direction form a single zlib stream."""

    def __init__(self) -> None:
        self._buffer = bytearray()
        self._decompressor = zlib.decompressobj(zdict=DICTIONARY)
        self._compressor = zlib.compressobj(zdict=DICTIONARY)

    def encode_reply(self, stream: int) -> bytes:
        """Return a SYN_REPLY frame without headers. Replies must be sent in the order in which they are encoded."""
        block = self._compressor.compress(_WORD.pack(0)) + self._compressor.flush(zlib.Z_SYNC_FLUSH)
        return _encode_control_frame(_SYN_REPLY, _WORD.pack(stream) + block)

    def decode(self, data: bytes) -> Iterator[Frame]:
        """Yield the frames that `data` completes, except those that need no action. Raise ProtocolError."""
        self._buffer += data
        while len(self._buffer) >= _HEAD.size:
            first, second = _HEAD.unpack_from(self._buffer)
            flags, length = divmod(second, 1 << 24)
            if length > MAX_FRAME_BYTES:
                raise ProtocolError(f"a frame has more than {MAX_FRAME_BYTES} bytes")
            end = _HEAD.size + length
            if len(self._buffer) < end:
                return
            payload = bytes(self._buffer[_HEAD.size : end])
            del self._buffer[:end]
            if not first & _CONTROL_BIT:
                yield Data(first, payload, is_last=bool(flags & _FIN))
            elif frame := self._decode_control_frame(first & ~_CONTROL_BIT, payload):
                yield frame

    def _decode_control_frame(self, version_and_type: int, payload: bytes) -> Frame | None:
        version, kind = divmod(version_and_type, 1 << 16)
        if version != _VERSION or kind in (_SYN_REPLY, _HEADERS):
            raise ProtocolError(f"a frame has the unsupported version {version} or type {kind}")
        if kind == _SYN_STREAM:
            headers = self._decode_headers(payload[_SYN_STREAM_FIXED_BYTES:])
            return OpenStream(_read_word(payload, 0) & ~_CONTROL_BIT, headers)
        if kind == _RST_STREAM:
            return ResetStream(_read_word(payload, 0) & ~_CONTROL_BIT)
        return Ping(_read_word(payload, 0)) if kind == _PING else None

    def _decode_headers(self, compressed: bytes) -> dict[str, str]:
        try:
            block = self._decompressor.decompress(compressed, MAX_HEADER_BYTES + 1)
        except zlib.error as error:
            raise ProtocolError(f"a header block is corrupt: {error}") from None
        if len(block) > MAX_HEADER_BYTES:
            raise ProtocolError(f"a header block has more than {MAX_HEADER_BYTES} bytes")
        strings = []
        end = _WORD.size
        for _ in range(2 * _read_word(block, 0)):
            start = end + _WORD.size
            end = start + _read_word(block, end)
            strings.append(block[start:end].decode("latin-1"))
        if end != len(block):
            raise ProtocolError("a header block has the wrong length")
        return dict(zip(map(str.lower, strings[::2]), strings[1::2], strict=True))


def _read_word(data: bytes, offset: int) -> int:
    if offset + _WORD.size > len(data):
        raise ProtocolError("a frame is truncated")
    return int.from_bytes(data[offset : offset + _WORD.size])


def _encode_control_frame(kind: int, payload: bytes) -> bytes:
    return _HEAD.pack(_CONTROL_BIT | _VERSION << 16 | kind, len(payload)) + payload
