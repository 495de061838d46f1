"""Work with the absolute paths of Linux, whatever system the simulator runs on."""

import posixpath
from functools import lru_cache

# Linux limits each component of a path to this length (NAME_MAX).
MAX_NAME_BYTES = 255


@lru_cache(maxsize=1024)
def clean_path(*parts: str) -> str:
    """Join parts into a normalized absolute path. Unlike in `posixpath.join`, a leading slash discards nothing."""
    return posixpath.normpath("/" + "/".join(parts).lstrip("/"))


def is_within(path: str, directory: str) -> bool:
    """Return whether a clean path is a directory itself or is below it."""
    return directory in ("/", path) or path.startswith(f"{directory}/")


def list_parents(path: str) -> list[str]:
    """Return the directories above a clean path, starting with the root."""
    return [path[:index] or "/" for index, character in enumerate(path) if character == "/" and path != "/"]


def has_long_name(path: str) -> bool:
    encoded = path.encode(errors="replace")
    return len(encoded) > MAX_NAME_BYTES and any(len(name) > MAX_NAME_BYTES for name in encoded.split(b"/"))
