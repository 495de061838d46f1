"""Run an engine in the background thread, and hold the state that its blocking and its awaitable handle share."""

import asyncio
import atexit
import shutil
import tempfile
import threading
from collections.abc import Coroutine
from concurrent.futures import ThreadPoolExecutor
from contextvars import copy_context
from pathlib import Path
from typing import Any

from kube32_sim.apimachinery.clock.process import ExecutableStarter, RunningProgram
from kube32_sim.apimachinery.util.tasks import finish_despite_cancellation
from kube32_sim.apimachinery.util.threads import THREAD_NAME
from kube32_sim.client.kubeconfig import to_absolute_path, write_kubeconfig
from kube32_sim.cluster.engine import Engine
from kube32_sim.cluster.event_loop import acquire_loop, release_loop
from kube32_sim.cluster.python_api.kubeconfig_variable import add_kubeconfig, remove_kubeconfig
from kube32_sim.cluster.python_api.operations import ClusterOperations
from kube32_sim.cluster.python_api.unawaited import UnawaitedCalls
from kube32_sim.features.pacing.concurrent_code import CALLER_TASKS, list_other_tasks


class RunningCluster:
    """An engine, and the event loop that runs it.

    Attributes:
        programs: What the handles' `start` has started.
        start_executable: The pytest plugin sets this for the clusters of its fixtures.
    """

    def __init__(self, engine: Engine) -> None:
        """Acquire the event loop. Run `start` on it next, and close the cluster even if that fails."""
        self.engine = engine
        self.operations = ClusterOperations(engine)
        self.programs: list[RunningProgram] = []
        self.start_executable: ExecutableStarter | None = None
        self.unawaited = UnawaitedCalls()
        self.is_closed = False
        self._temp_dir: str | None = None
        self._followed_kubeconfig: Path | None = None
        self._background = acquire_loop()
        self._start_lock = asyncio.Lock()
        self._close_lock = threading.Lock()
        atexit.register(self.close)  # A notebook often never closes its cluster.

    async def start(self) -> None:
        """Start the engine and the logs that `requests` and `events` read, and let the first work finish."""
        async with self._start_lock:
            await self.engine.start()
        if self.engine.options.requires_authentication:  # A command in a hint then needs the file's credentials.
            self.engine.address.kubeconfig = self.ensure_kubeconfig()
        if self.engine.options.kubeconfig is not None:
            self._follow_kubeconfig()
        self.engine.history.log_requests()
        self.engine.history.log_events()
        if self.engine.clock.mode != "Real":
            await self.engine.settle()

    def run[T](self, coroutine: Coroutine[Any, Any, T]) -> T:
        """Run a coroutine in the background thread, and block until it returns."""
        __tracebackhide__ = True
        self._refuse_if_closed(coroutine)
        return self._background.run(coroutine)

    async def run_async[T](self, coroutine: Coroutine[Any, Any, T]) -> T:
        """Run a coroutine on the cluster's event loop, and await its result on the current one."""
        __tracebackhide__ = True
        self._refuse_if_closed(coroutine)
        try:
            asyncio.get_running_loop()
        except RuntimeError:
            coroutine.close()
            raise RuntimeError(
                "the .aio methods require a running asyncio event loop; without one, call the blocking methods"
            ) from None
        context = copy_context()  # The coroutine inherits the context from which it is submitted.
        context.run(CALLER_TASKS.set, list_other_tasks())
        return await asyncio.wrap_future(context.run(self._background.submit, coroutine))

    def _refuse_if_closed(self, coroutine: Coroutine[Any, Any, Any]) -> None:
        __tracebackhide__ = True
        if self.is_closed:
            coroutine.close()
            raise RuntimeError("this cluster is closed")

    def ensure_kubeconfig(self) -> Path:
        """Return the path of the configured kubeconfig, or else of a temporary one that is deleted on closing."""
        if self.engine.options.kubeconfig is not None:
            return to_absolute_path(self.engine.options.kubeconfig)
        if self._temp_dir is None:
            if self.is_closed:  # Nothing would delete the file.
                raise RuntimeError("this cluster is closed")
            self._temp_dir = tempfile.mkdtemp(prefix="kube32-sim-")
            write_kubeconfig(Path(self._temp_dir) / "kubeconfig", self.engine.access)
            self._follow_kubeconfig()
        return Path(self._temp_dir) / "kubeconfig"

    def _follow_kubeconfig(self) -> None:
        self._followed_kubeconfig = self.ensure_kubeconfig()
        add_kubeconfig(self._followed_kubeconfig)

    def unfollow_kubeconfig(self) -> None:
        """Stop updating the client libraries when $KUBECONFIG comes to name this cluster's file."""
        if self._followed_kubeconfig is not None:
            remove_kubeconfig(self._followed_kubeconfig)

    def close(self) -> None:
        """Stop the cluster, or wait for the thread that is stopping it. Repeated calls have no effect."""
        if not self.is_closed:
            for program in self.programs:  # They would otherwise fail for the loss of their server.
                program.stop()
        with self._close_lock:
            if self.is_closed:
                return
            self.is_closed = True
            atexit.unregister(self.close)
            try:
                self._background.run(self._stop_engine())
            finally:
                release_loop()
                self.unfollow_kubeconfig()
                if self._temp_dir is not None:
                    shutil.rmtree(self._temp_dir, ignore_errors=True)

    async def _stop_engine(self) -> None:
        async with self._start_lock:  # A cancelled start may still be stopping the components that it had started.
            await self.engine.stop()

    async def close_async(self) -> None:
        """Close the cluster without blocking the caller's loop. A cancellation takes effect only afterward."""
        # The cluster and its programs may need that loop in order to stop, for example for a webhook. Its default
        # executor will not do, because all of those threads may be reading watches that end only with the cluster.
        with ThreadPoolExecutor(1, f"{THREAD_NAME}_close") as executor:
            await finish_despite_cancellation(asyncio.get_running_loop().run_in_executor(executor, self.close))

    def raise_background_errors(self) -> None:
        """Raise an error if a component or an `on_exec` function has crashed, or a call was never awaited."""
        __tracebackhide__ = True
        self.engine.clock.crashes.raise_if_crashed()
        self.engine.executor.raise_function_error()
        if problems := self.unawaited.pop_problems(is_final=True):
            raise RuntimeError("\n".join(problems))
