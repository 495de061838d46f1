"""A terminal that shows the picture until somebody presses q."""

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
from kube32_sim.cli.top.cache import SORT_KEYS, ClusterCache
from kube32_sim.cli.top.render import Viewport, render_screen, visible_rows
from kube32_sim.cli.top.watch import ClusterWatcher

MIN_REDRAW_INTERVAL, MAX_REDRAW_INTERVAL = 0.1, 1.0
"""Seconds between two drawings: of a busy cluster, and while nothing but the clock moves."""
_KEY_BINDINGS = {
    b"\x1b[A": "up", b"\x1bOA": "up", b"k": "up", b"\x1b[B": "down", b"\x1bOB": "down", b"j": "down",
    b"\x1b[5~": "page up", b"\x1b[6~": "page down", b" ": "page down", b"\x1b[H": "home", b"\x1b[F": "end",
    b"q": "quit", b"Q": "quit", b"\x03": "quit", b"s": "sort",
}  # fmt: skip


class Screen:
    """What is looked at, and how far down."""

    def __init__(self, cache: ClusterCache, watcher: ClusterWatcher, console: Console, sort: str) -> None:
        self._cache = cache
        self._watcher = watcher
        self._console = console
        self._sort = sort
        self._offset = 0
        self.ended = asyncio.Event()

    def view(self) -> Viewport:
        width, height = self._console.size
        trouble = next((text for text in self._watcher.errors.values() if text), "")
        view = Viewport(
            width, height, self._sort, 0, self._watcher.clock(), trouble, not _supports_unicode(self._console)
        )
        maximum = len(self._cache.node_rows()) - self._lines(view)
        self._offset = max(0, min(self._offset, maximum))
        return replace(view, offset=self._offset)

    def _lines(self, view: Viewport) -> int:
        return visible_rows(view, len(self._cache.pending()))

    def handle_keys(self, pressed: bytes) -> None:
        """What somebody has typed, which may be several keys."""
        for key in _parse_keys(pressed):
            if key == "quit":
                self.ended.set()
            elif key == "sort":
                self._sort = SORT_KEYS[(SORT_KEYS.index(self._sort) + 1) % len(SORT_KEYS)]
            else:
                page = self._lines(self.view())
                far = len(self._cache.node_rows())
                steps = {"up": -1, "down": 1, "page up": -page, "page down": page, "home": -far, "end": far}
                self._offset += steps[key]
        self._watcher.changed.set()


def _parse_keys(pressed: bytes) -> Iterator[str]:
    while pressed:
        found = next(
            (known for known in sorted(_KEY_BINDINGS, key=len, reverse=True) if pressed.startswith(known)), None
        )
        if found is not None:
            yield _KEY_BINDINGS[found]
        pressed = pressed[len(found) if found else 1 :]


def _supports_unicode(console: Console) -> bool:
    try:
        "■·…".encode(console.encoding)
    except (LookupError, UnicodeEncodeError):
        return False
    return True


async def show(cache: ClusterCache, watcher: ClusterWatcher, console: Console, sort: str) -> None:
    """Until q or a signal."""
    shown = Screen(cache, watcher, console, sort)
    with ExitStack() as stack:
        for number in (signal.SIGINT, signal.SIGTERM):
            with suppress(NotImplementedError):  # where there are no signals, Ctrl-C is an exception
                asyncio.get_running_loop().add_signal_handler(number, shown.ended.set)
        stack.enter_context(_capture_keys(shown.handle_keys))
        live = stack.enter_context(Live(console=console, screen=True, auto_refresh=False, transient=True))
        drawing = asyncio.create_task(_draw(live, shown, cache, watcher), name="drawing")
        work = asyncio.create_task(watcher.run(), name="following")
        ended = asyncio.create_task(shown.ended.wait(), name="ended")
        tasks: tuple[asyncio.Task[Any], ...] = (drawing, work, ended)
        try:
            done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)
        for task in done:
            task.result()


async def _draw(live: Live, shown: Screen, cache: ClusterCache, watcher: ClusterWatcher) -> None:
    real = RealClock()
    while True:
        watcher.changed.clear()
        live.update(render_screen(cache, shown.view()), refresh=True)
        await real.sleep(MIN_REDRAW_INTERVAL)
        with suppress(TimeoutError):
            async with asyncio.timeout(MAX_REDRAW_INTERVAL - MIN_REDRAW_INTERVAL):
                await watcher.changed.wait()
        if not watcher.has_real_clock:
            await watcher.look()


@contextmanager
def _capture_keys(press: Callable[[bytes], None]) -> Iterator[None]:
    """Hear keys as they are pressed, where stdin is a terminal that can do that; it is as it was afterwards."""
    if sys.platform == "win32" or sys.stdin is None or not sys.stdin.isatty():
        yield
        return
    import termios
    import tty

    descriptor = sys.stdin.fileno()
    before = termios.tcgetattr(descriptor)
    loop = asyncio.get_running_loop()

    def heard() -> None:
        pressed = os.read(descriptor, 1024)
        if pressed:
            press(pressed)
        else:  # the terminal is gone
            loop.remove_reader(descriptor)

    tty.setcbreak(descriptor)
    loop.add_reader(descriptor, heard)
    try:
        yield
    finally:
        loop.remove_reader(descriptor)
        termios.tcsetattr(descriptor, termios.TCSADRAIN, before)
