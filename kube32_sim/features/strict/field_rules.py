"""Define a rule that refuses a field, and apply many such rules in one walk of an object.

A pattern selects the parts of an object that a rule sees. Its steps are separated by dots. `ports[]` stands for each
item of a list, `exec|grpc` for either field, and `*` for each entry of a map. The empty pattern is the object itself.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any, NamedTuple

from kube32_sim.apimachinery.meta import list_or_empty

type Predicate = Callable[[Any], object]
type Finder = Callable[[Any], Iterable[str]]
"""Returns the paths of the offending fields, relative to the part that it gets. The part's own path is ""."""

_ITEMS = "[]"
_ENTRIES = "*"


class Refusal(NamedTuple):
    """One rule. `reason` ends with what to do instead, and `keys` selects entries if the pattern ends with `*`."""

    pattern: str
    find: Finder
    reason: str
    keys: Predicate | None = None


def refuse_if(pattern: str, is_refused: Predicate, reason: str, *, keys: Predicate | None = None) -> Refusal:
    return Refusal(pattern, lambda value: ("",) if is_refused(value) else (), reason, keys)


def allow_only(pattern: str, *allowed: object, reason: str) -> Refusal:
    """Refuse every value that is not `allowed`. An empty string or list counts as unset."""
    return refuse_if(pattern, lambda value: value not in ("", [], *allowed), reason)


def refuse_keys(pattern: str, is_refused: Predicate, reason: str) -> Refusal:
    """Refuse the entries of a map by their keys."""
    return Refusal(f"{pattern}.{_ENTRIES}".lstrip("."), lambda value: ("",), reason, keys=is_refused)


def within(pattern: str, refusals: Iterable[Refusal]) -> list[Refusal]:
    """Return rules for an object, given those for its parts that match a pattern."""
    return [refusal._replace(pattern=f"{pattern}.{refusal.pattern}".strip(".")) for refusal in refusals]


def list_parts(obj: Any, pattern: str) -> list[tuple[str, Any]]:
    """Return the path and value of each part that matches a pattern without `*`, and is set."""
    parts = [("", obj)]
    for step in pattern.split("."):
        names = step.removesuffix(_ITEMS).split("|")
        parts = [
            (f"{path}.{name}" if path else name, parent[name])
            for path, parent in parts
            for name in names
            if parent.__class__ is dict and name in parent and parent[name] is not None
        ]
        if step.endswith(_ITEMS):
            parts = [(f"{path}[{n}]", item) for path, items in parts for n, item in enumerate(list_or_empty(items))]
    return parts


class RuleTree:
    """Rules, arranged like the objects that they check. The fields that no rule names are never visited.

    Unless `sees_nulls`, a null counts as an absent field.
    """

    def __init__(self, refusals: Iterable[Refusal] = (), *, sees_nulls: bool = False) -> None:
        self._sees_nulls = sees_nulls
        self._refusals: list[Refusal] = []
        self._fields: dict[str, RuleTree] = {}
        self._items: RuleTree | None = None
        self._entries: RuleTree | None = None
        for refusal in refusals:
            self._add(refusal, refusal.pattern.replace(_ITEMS, f".{_ITEMS}").split(".") if refusal.pattern else [])

    def _add(self, refusal: Refusal, steps: Sequence[str]) -> None:
        if not steps:
            self._refusals.append(refusal)
            return
        for name in steps[0].split("|"):
            child = RuleTree(sees_nulls=self._sees_nulls)
            if name == _ITEMS:
                child = self._items = self._items or child
            elif name == _ENTRIES:
                child = self._entries = self._entries or child
            else:
                child = self._fields.setdefault(name, child)
            child._add(refusal, steps[1:])

    def find(self, obj: Any) -> dict[str, str]:
        """Return the reason for each refused field of an object, by the field's path."""
        found: dict[str, str] = {}
        self._visit(obj, "", "", found)
        return found

    def find_below(self, steps: Sequence[str], value: Any) -> dict[str, str]:
        """Like `find`, for one part of an object, without the rules that would need to see more than that part."""
        found: dict[str, str] = {}
        for tree, path, key in self._locate(steps, "", ""):
            tree._visit(value, path, key, found)
        return found

    def _locate(self, steps: Sequence[str], path: str, key: str) -> Iterator[tuple[RuleTree, str, str]]:
        if not steps:
            yield self, path, key
            return
        step = steps[0]
        if step in self._fields:
            yield from self._fields[step]._locate(steps[1:], f"{path}.{step}", "")
        if (members := self._items or self._entries) is not None:
            yield from members._locate(steps[1:], f"{path}[{step}]", step)

    def _visit(self, value: Any, path: str, key: str, found: dict[str, str]) -> None:
        if value is None and not self._sees_nulls:
            return
        for refusal in self._refusals:
            if refusal.keys is None or refusal.keys(key):
                for below in refusal.find(value):
                    found[_join(path, below)] = refusal.reason
        if isinstance(value, dict):
            for name in value:
                if name in self._fields:
                    self._fields[name]._visit(value[name], f"{path}.{name}", "", found)
                if self._entries is not None:
                    self._entries._visit(value[name], f"{path}[{name}]", name, found)
        elif self._items is not None:
            for index, item in enumerate(list_or_empty(value)):
                self._items._visit(item, f"{path}[{index}]", "", found)


def _join(path: str, below: str) -> str:
    return (path + below if below.startswith("[") else f"{path}.{below}").strip(".")
