"""Type aliases shared by all packages."""

from typing import Any

JsonObject = dict[str, Any]
