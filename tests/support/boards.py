"""Select nodes of equal size for tests that rely on pods being spread."""

from collections.abc import Mapping
from typing import Any


def with_equal_boards(options: Mapping[str, Any]) -> dict[str, Any]:
    """Add `board="esp32-s3"` to cluster options that do not choose node types or a profile."""
    chosen = "profile" in options or "=" in str(options.get("nodes", ""))
    return dict(options) if chosen else {"board": "esp32-s3", **options}
