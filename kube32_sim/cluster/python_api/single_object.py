"""Catch a `wait_for` function that takes the one object that it gets for the list of all objects of the type.

Such a function counts the object's keys, so `lambda pods: len(pods) >= 3` would be true for a single pod.
"""

import dis
import sys
from collections.abc import Callable, ItemsView, Iterator, Set, ValuesView
from typing import Any, NoReturn

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.usage_errors import UsageTypeError


class NotAListError(UsageTypeError):
    """A function has treated one object as a list. It is a TypeError, which `sorted` ignores when it asks for `len`."""

    def __init__(
        self,
        message: str = "a function of wait_for gets one object at a time, and not a list of them; to wait for a count, "
        'read it from the workload, as in wait_for("deployment/web", lambda web: web["status"]["readyReplicas"] >= 3), '
        "or wait for each object by name",
    ) -> None:
        super().__init__(message)


def call_with_single_object(function: Callable[[JsonObject], object], obj: JsonObject) -> object:
    """Return `function(obj)`. Raise `NotAListError` if the function counts or indexes `obj`, or loops over it."""
    from yaml.representer import RepresenterError

    single = _SingleObject(obj)
    try:
        result = function(single)
    except RepresenterError:  # `yaml.safe_dump` refuses every subclass of dict.
        return function(obj)
    if single.keys_given and not any(key.was_used for key in single.keys_given):  # as in `len(list(pods))`
        raise NotAListError
    return result


class _Key(str):
    """A key that a loop over the object has yielded. A function that wants keys does more than count them."""

    was_used = False

    def __hash__(self) -> int:
        self.was_used = True
        return super().__hash__()

    def __eq__(self, other: object) -> bool:
        self.was_used = True
        return super().__eq__(other)

    def __lt__(self, other: str) -> bool:
        self.was_used = True
        return super().__lt__(other)

    def __getitem__(self, index: Any) -> str:
        if isinstance(index, str):  # as in `pod["status"] for pod in pods`
            raise NotAListError
        self.was_used = True
        return super().__getitem__(index)

    def __getattribute__(self, name: str) -> Any:
        if name != "was_used" and not name.startswith("_"):
            if not hasattr(str, name):  # as in `pod.status` or `pod.get("status")`
                raise NotAListError
            self.was_used = True
        return super().__getattribute__(name)


class _Uncountable:
    def __bool__(self) -> bool:
        return True

    def __len__(self) -> int:
        raise NotAListError


class _Values(_Uncountable, ValuesView[Any]):
    pass


class _Items(_Uncountable, ItemsView[str, Any]):
    # The inherited comparisons, as in `expected.items() <= pod.items()`, would ask for the length.
    def __le__(self, other: Set[Any]) -> bool:
        return dict(iter(self)).items() <= other

    def __ge__(self, other: Set[Any]) -> bool:
        return dict(iter(self)).items() >= other


class _SingleObject(dict[str, Any]):
    def __init__(self, obj: JsonObject) -> None:
        super().__init__(obj)
        self.keys_given: list[_Key] = []

    def __bool__(self) -> bool:
        return True

    def __len__(self) -> int:
        caller = sys._getframe(1)
        if caller.f_code.co_code[caller.f_lasti] == dis.opmap["GET_LEN"]:  # A `match` statement asks for the length.
            return super().__len__()
        raise NotAListError

    def __iter__(self) -> Iterator[str]:
        self.keys_given += (keys := [_Key(key) for key in self.keys()])
        return iter(keys)

    def __missing__(self, key: object) -> NoReturn:
        raise NotAListError() if key == "items" or isinstance(key, int) else KeyError(key)

    def get(self, key: str, default: Any = None) -> Any:
        return self[key] if key == "items" else super().get(key, default)

    def values(self) -> ValuesView[Any]:  # type: ignore[override]
        return _Values(dict(super().items()))

    def items(self) -> ItemsView[str, Any]:  # type: ignore[override]
        return _Items(dict(super().items()))

    def __repr__(self) -> str:  # Without a `__repr__` of its own, `pprint` would ask for the length.
        return super().__repr__()

    def __reduce__(self) -> tuple[object, ...]:
        return dict, (list(self.items()),)
