"""The simulator as a scenario's server: in this process, and on the virtual clock."""

from contextlib import ExitStack
from pathlib import Path
from typing import Any

from kube32_sim import Cluster
from tests.conformance.kube32.client import Response
from tests.conformance.kube32.scenario import Mode
from tests.conformance.kube32.server import Server, Setup

_SETTLING_SECONDS = 2
"""Time for ten passes of the controllers, at the interval of the default `Setup`."""


class Simulator(Server):
    poll_seconds = 1

    def __init__(self, setup: Setup, directory: Path, *, firmware: str, mode: Mode) -> None:
        super().__init__(setup, directory)
        self._options: dict[str, Any] = {"firmware": firmware, "strict": mode == "strict", **setup.timings}
        if not setup.has_kubelets:
            self._options["nodes"] = 0
        if setup.is_persistent:
            self._options["store"] = f"sqlite:{directory / 'store.db'}"
        self._stack = ExitStack()

    def start(self) -> None:
        self._cluster = self._stack.enter_context(Cluster(clock="virtual", **self._options))
        self.port = self._cluster.port

    def stop(self) -> None:
        self._stack.close()

    def now(self) -> float:
        return self._cluster.now.timestamp()

    def wait(self, seconds: float) -> None:
        self._cluster.advance(seconds)

    def settle(self) -> None:
        self.wait(_SETTLING_SECONDS)

    def expect_warning(self, response: Response, text: str, *, firmwares: tuple[str, ...] | None = None) -> None:
        warnings = response.headers.get_all("Warning", [])
        is_warned = any(text in warning for warning in warnings)
        if firmwares is None or self._options["firmware"] in firmwares:
            assert is_warned, f"no warning about {text!r} among {warnings}"
        else:
            assert not is_warned, f"a needless warning about {text!r} among {warnings}"
