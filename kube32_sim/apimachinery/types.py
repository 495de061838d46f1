"""Type aliases shared by all packages."""

from collections.abc import Callable, Coroutine
from typing import Any

JsonObject = dict[str, Any]
GroupResource = tuple[str, str]  # (group, plural), such as ("", "pods")
Work = Callable[[], Coroutine[Any, Any, None]]
