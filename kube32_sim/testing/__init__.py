"""The pytest plugin, and the checks of kubelet scripts.

This package exports the types of the handles, and of what their methods return. These load on first use, because pytest
imports this package on every run, even in projects that do not use it.

May import every package except `cli`.
"""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING, Any, Protocol, Unpack

if TYPE_CHECKING:
    from kube32_sim.cluster.python_api import (
        AsyncKube32,
        ClientRequest,
        ExecRequest,
        ExecResult,
        Kube32,
        Matching,
        Program,
        matching,
    )
    from kube32_sim.options import OptionKeywords

__all__ = [
    "ApiWarning",
    "AsyncKube32",
    "ClientRequest",
    "ExecRequest",
    "ExecResult",
    "Kube32",
    "Kube32Factory",
    "Matching",
    "Program",
    "matching",
]

# Pytest rewrites the assertions in every module of a distribution that has a plugin, which for the simulator takes
# seconds in each new environment. It has no public way to opt out. If its private attribute goes, only speed is lost.
for _finder in sys.meta_path:
    getattr(_finder, "_must_rewrite", set()).difference_update(("kube32_sim", "kube32_controllers"))


class ApiWarning(UserWarning):
    """The pytest warning that reports an API server's warning, or a container command that was not simulated."""


class Kube32Factory(Protocol):
    """The type of the `kube32_factory` fixture, with which a type checker can check the options of each cluster."""

    def __call__(self, **options: Unpack[OptionKeywords]) -> Kube32: ...


if not TYPE_CHECKING:  # Type checkers would accept every name.

    def __getattr__(name: str) -> Any:
        if name in __all__:
            from kube32_sim.cluster import python_api

            return getattr(python_api, name)
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")


def __dir__() -> list[str]:
    """Offer the lazy names for tab completion, except to freezegun, which reads every name of every module."""
    return list(globals() if "freezegun" in sys.modules else {*globals(), *__all__})
