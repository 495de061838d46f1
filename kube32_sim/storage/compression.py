"""Compress the Events of a large cluster.

Starting a pod creates about five Events, which together are larger than the pod and are rarely read. Events resemble
each other, so using a recent Event as the preset deflate dictionary shrinks the others to about a quarter.
"""

import zlib
from typing import Any

from kube32_sim.apimachinery.group_resources import EVENTS
from kube32_sim.storage.objects import StoredObject

COMPRESSION_THRESHOLDS = {EVENTS: 50_000}
"""For each compressed resource, the object count at which the store starts compressing new revisions."""
OBJECTS_PER_DICTIONARY = 256  # renew the dictionary often, so that its names and timestamps stay similar
# Raw deflate with small buffers, because setting up large ones takes longer than compressing 1 KB.
_WINDOW_BITS = -11
_MEMORY_LEVEL = 3


class Compressor:
    """Compressor for similar byte strings. It periodically adopts an input as the preset deflate dictionary."""

    def __init__(self) -> None:
        self._dictionary = b""
        self._count = 0

    def compress(self, data: bytes) -> tuple[bytes, bytes]:
        """Return the compressed data and the dictionary that is needed to decompress it."""
        if self._count % OBJECTS_PER_DICTIONARY == 0:
            self._dictionary = data
        self._count += 1
        deflate = zlib.compressobj(1, zlib.DEFLATED, _WINDOW_BITS, _MEMORY_LEVEL, zlib.Z_FIXED, self._dictionary)
        return deflate.compress(data) + deflate.flush(), self._dictionary


class CompressedObject(StoredObject):
    """A revision whose bytes are held compressed. `args` are passed to `StoredObject`."""

    __slots__ = ("_compressed", "_compressor", "_dictionary", "_size")

    def __init__(self, compressor: Compressor, *args: Any) -> None:
        self._compressor = compressor
        super().__init__(*args)

    @property
    def raw(self) -> bytes:
        """The object's JSON, which is decompressed on every access."""
        return zlib.decompressobj(_WINDOW_BITS, self._dictionary).decompress(self._compressed)

    @raw.setter
    def raw(self, data: bytes) -> None:
        self._compressed, self._dictionary = self._compressor.compress(data)
        self._size = len(data)

    @property
    def json_size(self) -> int:
        """The uncompressed size in bytes."""
        return self._size
