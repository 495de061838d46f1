"""Write the SPDY frames that kubectl sends."""

import struct
import zlib

from kube32_sim.apiserver.endpoints.spdy import DICTIONARY


def control_frame(kind: int, payload: bytes) -> bytes:
    return struct.pack(">HHI", 0x8003, kind, len(payload)) + payload


class SpdyClient:
    def __init__(self) -> None:
        self._compressor = zlib.compressobj(zdict=DICTIONARY)

    def open_stream(self, stream: int, headers: dict[str, str]) -> bytes:
        words = [word.encode() for pair in headers.items() for word in pair]
        block = struct.pack(">I", len(headers)) + b"".join(struct.pack(">I", len(word)) + word for word in words)
        compressed = self._compressor.compress(block) + self._compressor.flush(zlib.Z_SYNC_FLUSH)
        return control_frame(1, struct.pack(">IIH", stream, 0, 0) + compressed)

    def open_connection(self, stream: int, port: int) -> bytes:
        """Open the error stream `stream`, and the data stream `stream + 2`."""
        headers = {"port": str(port), "requestid": str(stream)}
        error = self.open_stream(stream, headers | {"streamtype": "error"})
        return error + self.open_stream(stream + 2, headers | {"streamtype": "data"})
