"""Remember why status reports were refused, which otherwise only their senders know."""

from __future__ import annotations

import orjson

from kube32_sim.apimachinery.types import JsonObject

MAX_REFUSALS = 1000


class RefusedReports:
    """The latest refusal for each object. A refusal applies until the object's status changes."""

    def __init__(self) -> None:
        self._reasons: dict[tuple[str, int], str] = {}

    def record(self, obj: JsonObject, reason: str) -> None:
        self._reasons[_build_key(obj)] = reason
        if len(self._reasons) > MAX_REFUSALS:
            del self._reasons[next(iter(self._reasons))]

    def find_reason(self, obj: JsonObject) -> str | None:
        return self._reasons.get(_build_key(obj)) if self._reasons else None


def _build_key(obj: JsonObject) -> tuple[str, int]:
    return obj["metadata"]["uid"], hash(orjson.dumps(obj.get("status"), option=orjson.OPT_SORT_KEYS))
