"""Run the interactive full-screen view of `top`."""

from __future__ import annotations

import asyncio
import os
import signal
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import replace
from typing import Any

from rich.console import Console
from rich.live import Live

from kube32_sim.apimachinery.util.clock import RealClock
from kube32_sim.cli.top.cache import ClusterCache
from kube32_sim.cli.top.render import Viewport, count_visible_rows, render_screen
from kube32_sim.cli.top.watch import ClusterWatcher

MIN_REDRAW_INTERVAL, MAX_REDRAW_INTERVAL = 0.1, 1.0  # seconds, for a busy and an idle cluster
_KEY_BINDINGS = {
    b"\x1b[A": "up", b"\x1bOA": "up", b"k": "up", b"\x1b[B": "down", b"\x1bOB": "down", b"j": "down",
    b"\x1b[5~": "page up", b"\x1b[6~": "page down", b" ": "page down", b"\x1b[H": "home", b"\x1b[F": "end",
    b"q": "quit", b"Q": "quit", b"\x03": "quit", b"s": "sort",
}  # fmt: skip


class Screen:
    """State and keyboard handling of the live view, including its sort order and scroll position."""

    def __init__(self, cache: ClusterCache, watcher: ClusterWatcher, console: Console, sort: str) -> None:
        self._cache = cache
        self._watcher = watcher
        self._console = console
        self._sort = sort
        self._offset = 0
        self.ended = asyncio.Event()

    def build_viewport(self) -> Viewport:
        width, height = self._console.size
        error = next((text for text in self._watcher.errors.values() if text), "")
        view = Viewport(
            width, height, self._sort, 0, self._watcher.format_time(), error, not _supports_unicode(self._console)
        )
        maximum = len(self._cache.build_node_rows()) - self._count_visible_rows(view)
        self._offset = max(0, min(self._offset, maximum))
        return replace(view, offset=self._offset)

    def _count_visible_rows(self, view: Viewport) -> int:
        return count_visible_rows(view, len(self._cache.list_pending_pods()))

    def handle_keys(self, pressed: bytes) -> None:
        """Handle terminal input, which may contain several keystrokes."""
        for key in _parse_keys(pressed):
            if key == "quit":
                self.ended.set()
            elif key == "sort":
                self._sort = self._cache.select_layout().get_next_sort_key(self._sort)
            else:
                page = self._count_visible_rows(self.build_viewport())
                row_count = len(self._cache.build_node_rows())
                steps = {"up": -1, "down": 1, "page up": -page, "page down": page, "home": -row_count, "end": row_count}
                self._offset += steps[key]
        self._watcher.changed.set()


def _parse_keys(pressed: bytes) -> Iterator[str]:
    while pressed:
        match = max(filter(pressed.startswith, _KEY_BINDINGS), key=len, default=None)
        if match is not None:
            yield _KEY_BINDINGS[match]
        pressed = pressed[len(match) if match else 1 :]


def _supports_unicode(console: Console) -> bool:
    try:
        "■·…".encode(console.encoding)
    except (LookupError, UnicodeEncodeError):
        return False
    return True


async def show(cache: ClusterCache, watcher: ClusterWatcher, console: Console, sort: str) -> None:
    """Show the live view until the user quits or the process receives SIGINT or SIGTERM."""
    screen = Screen(cache, watcher, console, sort)
    with ExitStack() as stack:
        for signum in (signal.SIGINT, signal.SIGTERM):
            with suppress(NotImplementedError):  # on Windows, Ctrl-C raises KeyboardInterrupt instead
                asyncio.get_running_loop().add_signal_handler(signum, screen.ended.set)
        stack.enter_context(_capture_keys(screen.handle_keys))
        live = stack.enter_context(Live(console=console, screen=True, auto_refresh=False, transient=True))
        drawing = asyncio.create_task(_draw(live, screen, cache, watcher), name="drawing")
        watching = asyncio.create_task(watcher.run(), name="watching")
        ended = asyncio.create_task(screen.ended.wait(), name="ended")
        tasks: tuple[asyncio.Task[Any], ...] = (drawing, watching, ended)
        try:
            done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)
        for task in done:
            task.result()


async def _draw(live: Live, screen: Screen, cache: ClusterCache, watcher: ClusterWatcher) -> None:
    clock = RealClock()
    while True:
        watcher.changed.clear()
        live.update(render_screen(cache, screen.build_viewport()), refresh=True)
        await clock.sleep(MIN_REDRAW_INTERVAL)
        with suppress(TimeoutError):
            async with asyncio.timeout(MAX_REDRAW_INTERVAL - MIN_REDRAW_INTERVAL):
                await watcher.changed.wait()
        if not watcher.has_real_clock:
            await watcher.sync_clock()


@contextmanager
def _capture_keys(on_keys: Callable[[bytes], None]) -> Iterator[None]:
    """Pass keystrokes to `on_keys` if stdin is a POSIX terminal, and restore the terminal settings on exit."""
    if sys.platform == "win32" or sys.stdin is None or not sys.stdin.isatty():
        yield
        return
    import termios
    import tty

    descriptor = sys.stdin.fileno()
    saved_settings = termios.tcgetattr(descriptor)
    loop = asyncio.get_running_loop()

    def on_readable() -> None:
        pressed = os.read(descriptor, 1024)
        if pressed:
            on_keys(pressed)
        else:  # the terminal was closed
            loop.remove_reader(descriptor)

    tty.setcbreak(descriptor)
    loop.add_reader(descriptor, on_readable)
    try:
        yield
    finally:
        loop.remove_reader(descriptor)
        termios.tcsetattr(descriptor, termios.TCSADRAIN, saved_settings)
