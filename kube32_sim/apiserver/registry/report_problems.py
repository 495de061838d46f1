"""Remember why status reports were refused or partly dropped, which otherwise only their senders know."""

from typing import NamedTuple

import orjson

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.caches import BoundedDict

MAX_OBJECTS = 1000

Quantity = tuple[str, str]
"""A place in a Node's status, such as `("capacity", "memory")`."""


class _Entry(NamedTuple):
    status_hash: int
    problems: list[str]
    zeroed: dict[Quantity, str]


class ReportProblems:
    """The problems of each object's latest report. They apply until the next report, or until the status changes.

    A quantity that was stored as 0 remains a problem for as long as it is 0, because a kubelet may send its capacity
    only when it registers.
    """

    def __init__(self) -> None:
        self._entries: dict[str, _Entry] = BoundedDict(MAX_OBJECTS)  # by UID

    def __contains__(self, uid: str) -> bool:
        return uid in self._entries

    def record(self, obj: JsonObject, problems: list[str], zeroed: dict[Quantity, str]) -> None:
        """Record the outcome of a report. `obj` is the object as it is stored afterwards."""
        uid = obj["metadata"]["uid"]
        zeroed = self._select_zeroed(obj) | zeroed
        self._entries.pop(uid, None)
        if problems or zeroed:
            self._entries[uid] = _Entry(_hash_status(obj), problems, zeroed)

    def describe(self, obj: JsonObject) -> list[str]:
        entry = self._entries.get(obj["metadata"]["uid"])
        problems = entry.problems if entry is not None and entry.status_hash == _hash_status(obj) else []
        return [*problems, *self._select_zeroed(obj).values()]

    def _select_zeroed(self, obj: JsonObject) -> dict[Quantity, str]:
        entry = self._entries.get(obj["metadata"]["uid"])
        zeroed = entry.zeroed if entry is not None else {}
        status = obj.get("status") or {}
        return {(field, name): text for (field, name), text in zeroed.items() if status.get(field, {}).get(name) == "0"}


def _hash_status(obj: JsonObject) -> int:
    return hash(orjson.dumps(obj.get("status"), option=orjson.OPT_SORT_KEYS))
