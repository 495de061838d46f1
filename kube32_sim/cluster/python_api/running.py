"""Run an engine on an event loop, and hold the state that its blocking and its awaitable handle share."""

from __future__ import annotations

import asyncio
import atexit
import shutil
import tempfile
from collections.abc import Coroutine, Iterator
from contextlib import contextmanager
from contextvars import copy_context
from pathlib import Path
from typing import Any, TypeVar

from kube32_sim.apimachinery.clock.process import RunningProgram
from kube32_sim.client.kubeconfig import to_absolute_path, write_kubeconfig
from kube32_sim.cluster.engine import Engine
from kube32_sim.cluster.event_loop import acquire_loop, release_loop
from kube32_sim.cluster.python_api.operations import ClusterOperations
from kube32_sim.cluster.python_api.unawaited import UnawaitedCalls
from kube32_sim.features.pacing.concurrent_code import CALLER_TASKS, awaits_current_task, list_other_tasks

T = TypeVar("T")


class RunningCluster:
    """An engine, and the event loop that runs it.

    Attributes:
        background: The loop of the background thread, or None if the engine runs on the loop of an `async with`.
        programs: What the handles' `start` has started.
    """

    def __init__(self, engine: Engine, *, in_background: bool) -> None:
        """Choose the event loop. Run `start` on it next, and close the cluster even if that fails."""
        self.engine = engine
        self.operations = ClusterOperations(engine)
        self.background = acquire_loop() if in_background else None
        self.loop = self.background.loop if self.background else asyncio.get_running_loop()
        self.programs: list[RunningProgram] = []
        self.unawaited = UnawaitedCalls()
        self.is_closed = False
        self._temp_dir: str | None = None
        if in_background:
            atexit.register(self.close)  # A notebook often never closes its cluster.

    async def start(self) -> None:
        """Start the engine and the logs that `requests` and `events` read, and let the first work finish."""
        await self.engine.start()
        self.engine.log_requests()
        self.engine.log_events()
        if self.engine.clock.mode != "Real":
            await self.engine.settle()

    def run(self, coroutine: Coroutine[Any, Any, T]) -> T:
        """Run a coroutine in the background thread, and block until it returns."""
        __tracebackhide__ = True
        assert self.background is not None
        self._refuse_if_closed(coroutine)
        return self.background.run(coroutine)

    async def run_async(self, coroutine: Coroutine[Any, Any, T]) -> T:
        """Run a coroutine on the cluster's event loop, and await its result on the current one."""
        __tracebackhide__ = True
        self._refuse_if_closed(coroutine)
        return await self._submit(coroutine)

    def _refuse_if_closed(self, coroutine: Coroutine[Any, Any, Any]) -> None:
        __tracebackhide__ = True
        if self.is_closed:
            coroutine.close()
            raise RuntimeError("this cluster is closed")

    async def _submit(self, coroutine: Coroutine[Any, Any, T]) -> T:
        try:
            current_loop = asyncio.get_running_loop()
        except RuntimeError:
            coroutine.close()
            raise RuntimeError(
                "the .aio methods require a running asyncio event loop; without one, call the blocking methods"
            ) from None
        if current_loop is self.loop:
            return await coroutine
        context = copy_context()  # The coroutine inherits the context from which it is submitted.
        context.run(CALLER_TASKS.set, frozenset(task for task in list_other_tasks() if not awaits_current_task(task)))
        return await asyncio.wrap_future(context.run(asyncio.run_coroutine_threadsafe, coroutine, self.loop))

    def ensure_kubeconfig(self) -> Path:
        """Return the path of the configured kubeconfig, or else of a temporary one that is deleted on closing."""
        if self.engine.options.kubeconfig is not None:
            return to_absolute_path(self.engine.options.kubeconfig)
        if self._temp_dir is None:
            if self.is_closed:  # Nothing would delete the file.
                raise RuntimeError("this cluster is closed")
            self._temp_dir = tempfile.mkdtemp(prefix="kube32-sim-")
            write_kubeconfig(Path(self._temp_dir) / "kubeconfig", self.engine.access)
        return Path(self._temp_dir) / "kubeconfig"

    def close(self) -> None:
        """Stop a cluster that runs in the background thread. Repeated calls have no effect."""
        assert self.background is not None
        if not self.is_closed:
            with self._closing():
                self.background.run(self.engine.stop())

    async def close_async(self) -> None:
        """Stop the cluster, whichever loop runs it. Repeated calls have no effect."""
        if not self.is_closed:
            with self._closing():
                # A cancellation, which anyio repeats at every await, would otherwise leave the server running.
                await asyncio.shield(self._submit(self.engine.stop()))

    def raise_background_errors(self) -> None:
        """Raise an error if a component or an `on_exec` function has crashed, or a call was never awaited."""
        __tracebackhide__ = True
        self.engine.clock.crashes.raise_if_crashed()
        self.engine.executor.raise_function_error()
        if problems := self.unawaited.pop_problems(is_final=True):
            raise RuntimeError("\n".join(problems))

    @contextmanager
    def _closing(self) -> Iterator[None]:
        for program in self.programs:  # They would otherwise fail for the loss of their server.
            program.stop()
        self.is_closed = True
        atexit.unregister(self.close)
        try:
            yield
        finally:
            if self.background is not None:
                release_loop()
            if self._temp_dir is not None:
                shutil.rmtree(self._temp_dir, ignore_errors=True)
