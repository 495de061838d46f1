"""Name the Blobs that hold the files in a board's storage. No file touches the host's file system.

A file is one Blob whose status has its `path`, `size` and `sha256`, and further Blobs with its content. The names of
those include the digest, so a file is replaced atomically when its first Blob is.
"""

from hashlib import sha256

from kube32_sim.apimachinery.types import JsonObject

CARD_RESOURCE = "hardware.kube32.io/sd"
FILE_PREFIX = "file-"
PART_BYTES = 32 << 10


def format_node_prefix(node: str) -> str:
    """Return the prefix of the names that `format_file_name` returns for a node."""
    return f"{FILE_PREFIX}{_hash(node)}-"


def format_file_name(node: str, path: str) -> str:
    """Return the name of the Blob that describes a file."""
    return format_node_prefix(node) + _hash(path)


def list_part_names(node: str, status: JsonObject) -> list[str]:
    """Return the names of the Blobs with a file's content, in order, given the status that describes the file."""
    key = _hash(f"{node}/{status['path']}/{status['sha256']}")
    return [f"part-{key}-{offset // PART_BYTES}" for offset in range(0, status.get("size", 0), PART_BYTES)]


def _hash(text: str) -> str:
    return sha256(text.encode()).hexdigest()[:24]
