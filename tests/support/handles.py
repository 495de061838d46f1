"""Reach behind a blocking handle, for tests that check or arrange what the public API does not show."""

from collections.abc import Callable, Coroutine
from typing import Any

from kube32_sim.cluster.engine import Engine
from kube32_sim.cluster.python_api.handle import Kube32, get_running_cluster


def get_engine(handle: Kube32) -> Engine:
    return get_running_cluster(handle).engine


def run_in_cluster[T](handle: Kube32, coroutine: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine on the event loop of the handle's engine, and return its result."""
    return get_running_cluster(handle).run(coroutine)


class BlockingClient:
    """The engine's in-process `Client`, with methods that block."""

    def __init__(self, handle: Kube32) -> None:
        self._handle = handle

    def __getattr__(self, name: str) -> Callable[..., Any]:
        method = getattr(get_engine(self._handle).client, name)
        return lambda *args, **kwargs: run_in_cluster(self._handle, method(*args, **kwargs))
