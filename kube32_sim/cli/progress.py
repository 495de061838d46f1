"""Show a progress bar on interactive terminals."""

import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from typing import TYPE_CHECKING

from kube32_sim.apimachinery.output.terminal import escape_unprintable

if TYPE_CHECKING:
    from rich.progress import Progress

_REFRESH_SECONDS = 0.1


@contextmanager
def show_progress_bar(total: int, description: str, delay: float = 0.5) -> Iterator[Callable[[int], None]]:
    """Show a progress bar on stderr if it is a terminal, and erase the bar on exit.

    Args:
        total: Number of steps.
        description: Label in front of the bar.
        delay: Seconds before the bar may appear, so that short operations print nothing.

    Yields:
        A function that advances the bar by a number of steps.
    """
    if total < 2 or not is_stderr_tty():
        yield lambda steps: None
        return
    progress = _create_progress()
    task = progress.add_task(escape_unprintable(description), total=total)
    completed = 0
    refresh_at = progress.get_time() + delay

    with ExitStack() as stack:

        def advance(steps: int) -> None:
            nonlocal completed, refresh_at
            completed += steps
            # A bar that appears with the last step would only flicker.
            if completed >= total or progress.get_time() < refresh_at:
                return
            refresh_at = progress.get_time() + _REFRESH_SECONDS
            progress.update(task, completed=completed, refresh=True)
            if not progress.live.is_started and progress.console.is_interactive:
                stack.enter_context(progress)
                # Rich hides the cursor, which would stay hidden if the process were killed or suspended.
                progress.console.show_cursor()

        yield advance


@contextmanager
def show_percent_bar(description: str) -> Iterator[Callable[[int, int], None]]:
    """Show a percentage bar. The yielded function takes the total and completed numbers of steps."""
    reported = 0

    def update(total: int, done: int) -> None:
        nonlocal reported
        percent = 100 * done // max(1, total)
        advance(percent - reported)
        reported = percent

    with show_progress_bar(100, description) as advance:
        yield update


def is_stderr_tty() -> bool:
    """Return whether stderr is a terminal."""
    return sys.stderr is not None and sys.stderr.isatty()


def _create_progress() -> Progress:
    from rich.console import Console
    from rich.progress import BarColumn, MofNCompleteColumn, Progress, TextColumn, TimeRemainingColumn

    return Progress(
        TextColumn("{task.description}:", markup=False),
        BarColumn(),
        MofNCompleteColumn(),
        TimeRemainingColumn(),
        console=Console(file=sys.stderr),
        auto_refresh=False,
        transient=True,
        redirect_stdout=False,
        redirect_stderr=False,
    )
