"""Read the Warning headers of an API response."""

import re
from collections.abc import Iterable

_WARNING_HEADER = re.compile(r'299 - "(.*)"')


def parse_warning_headers(values: Iterable[str]) -> tuple[str, ...]:
    """Return the texts of the headers that have Kubernetes' format."""
    return tuple(re.sub(r"\\(.)", r"\1", match[1]) for match in map(_WARNING_HEADER.fullmatch, values) if match)
