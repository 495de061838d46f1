"""Report unknown and duplicate fields for the `fieldValidation` request option."""

from collections.abc import Sequence

from kube32_sim.apimachinery.managedfields.gotext import quote
from kube32_sim.apimachinery.serializer import jsontext

# Upstream's limit.
MAX_STRICT_ERRORS = 100
IGNORE = "Ignore"
STRICT = "Strict"


def format_unknown_field(path: str) -> str:
    return f"unknown field {quote(path)}"


def format_duplicate_field(path: str) -> str:
    return f"duplicate field {quote(path)}"


def format_strict_error(errors: Sequence[str]) -> str:
    return f"strict decoding error: {', '.join(errors)}"


def find_strict_errors(data: bytes, unknown: Sequence[str]) -> list[str]:
    """Return messages for the unknown and duplicate fields of a JSON document, in document order."""
    first, duplicates = jsontext.index_paths(data)
    dropped = tuple(prefix for path in unknown for prefix in (f"{path}.", f"{path}["))
    errors = [(first.get(path, -1), format_unknown_field(path)) for path in unknown]
    for path, position in duplicates.items():
        # Duplicates inside an unknown field are not reported.
        if path not in unknown and not path.startswith(dropped):
            errors.append((position, format_duplicate_field(path)))
    return [text for _, text in sorted(errors)[:MAX_STRICT_ERRORS]]
