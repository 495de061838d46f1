"""Replace functions for the rest of the process, and put the replacements back when other code has removed them.

A plugin may have saved a function before we replaced it, and restore that later, as pytest-socket does after each test.
`patch_repair.py` says when to look for this. Scripts import this module too, so it must not import pytest.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import WRAPPER_ASSIGNMENTS, update_wrapper
from inspect import isroutine
from socket import socket as Socket  # noqa: N812 - pytest-socket replaces `socket.socket` while tests run.
from types import BuiltinFunctionType
from typing import Any, NamedTuple

__tracebackhide__ = True

Function = Callable[..., Any]
Decorator = Callable[[Function], Function]


class Builtin:
    """Stands in for a built-in function. Like that, it can be pickled, and does not become a method in a class."""

    __name__: str

    def __init__(self, original: Function, replacement: Function) -> None:
        # `inspect` reads the last two attributes of what it takes for a built-in function.
        update_wrapper(self, original, (*WRAPPER_ASSIGNMENTS, "__self__", "__text_signature__"))
        self._replacement = replacement

    @property  # type: ignore[misc]
    def __class__(self) -> type[Any]:
        """Satisfy `inspect.isbuiltin`. pyfakefs replaces only functions, so `open` would otherwise reach the disk."""
        return BuiltinFunctionType

    def __call__(self, *args: Any, **named: Any) -> Any:
        return self._replacement(*args, **named)

    def __repr__(self) -> str:
        return f"<function {self.__name__} of kube32-sim>"

    def __reduce__(self) -> str:
        return self.__name__


class _Patch(NamedTuple):
    owner: object
    name: str
    original: object
    replacement: object


_patches: list[_Patch] = []  # A function with several patches gets them back in this order.
_connect_decorators: list[Decorator] = []


def replace(owner: object, name: str, replacement: object) -> None:
    """Set an attribute, and let `repair` set it again whenever it has its present value."""
    _patches.append(_Patch(owner, name, getattr(owner, name), replacement))
    setattr(owner, name, replacement)


def decorate(owner: object, name: str, decorator: Decorator) -> None:
    """Replace a function with its decorated form. A decorator of `socket.connect` may end up in one call twice."""
    if (owner, name) == (Socket, "connect"):
        _connect_decorators.append(decorator)
        _decorate_connect()
    else:
        replace(owner, name, decorator(getattr(owner, name)))


def repair() -> None:
    """Replace the originals that have been restored. A mock stays, because its test does not want the real function."""
    for patch in _patches:
        if getattr(patch.owner, patch.name, None) is patch.original:
            setattr(patch.owner, patch.name, patch.replacement)
    _decorate_connect()


def _decorate_connect() -> None:
    """Decorate whichever function is `socket.connect` now.

    A network filter, such as that of pytest-socket's `--allow-hosts`, is no mock. It does connect, but through the
    original that it has saved.
    """
    for decorator in _connect_decorators:
        applied = getattr(Socket.connect, "kube32_decorators", ())
        if isroutine(Socket.connect) and decorator not in applied:
            connect = decorator(Socket.connect)
            vars(connect)["kube32_decorators"] = (*applied, decorator)
            Socket.connect = connect  # type: ignore[method-assign]
