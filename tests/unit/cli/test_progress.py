"""Tests for the terminal progress bar."""

import contextlib
import io
import itertools
import os
import pty
import sys
import termios
import threading
from collections.abc import Callable, Iterator

import pytest

from kube32_sim.cli.progress import show_progress_bar

NEVER = 1e9
ERASE_LINE = "\x1b[2K"


@contextlib.contextmanager
def terminal() -> Iterator[Callable[[], str]]:
    """Redirect stderr to an 80-column terminal, and yield a function that reads the new output.

    This cannot be a fixture, because pytest restores its own stderr between setup and the test.
    """
    master, slave = pty.openpty()
    termios.tcsetwinsize(slave, (24, 80))

    def written() -> str:
        print("<end>", end="", file=stream, flush=True)
        output = b""
        while not output.endswith(b"<end>"):
            output += os.read(master, 4096)
        return output.decode().removesuffix("<end>")

    with os.fdopen(slave, "w", encoding="utf-8") as stream, contextlib.redirect_stderr(stream):
        yield written
    os.close(master)


@pytest.fixture
def _no_rich(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make importing rich.progress fail."""
    monkeypatch.setitem(sys.modules, "rich.progress", None)


@pytest.fixture
def _minutes(monkeypatch: pytest.MonkeyPatch) -> None:
    """Advance Rich's clock by a minute on every read."""
    minutes = itertools.count(0.0, 60.0)
    monkeypatch.setattr("rich.console.monotonic", lambda: next(minutes))


@pytest.fixture(autouse=True)
def _terminal_environment(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TERM", "xterm")
    monkeypatch.setenv("COLUMNS", "80")
    for name in ("TTY_COMPATIBLE", "TTY_INTERACTIVE", "FORCE_COLOR"):
        monkeypatch.delenv(name, raising=False)


def test_bar_shows_literal_description_and_is_erased_on_exit() -> None:
    with terminal() as written:
        with show_progress_bar(40, "[/pods]\n", delay=0) as advance:
            advance(30)
            shown = written()
            advance(10)
        assert written().endswith(ERASE_LINE)
    assert "[/pods]\\n" in shown
    assert "30/40" in shown


def test_dumb_terminal_gets_no_output(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TERM", "dumb")
    with terminal() as written:
        with show_progress_bar(3, "placing pods", delay=0) as advance:
            advance(1)
        assert written() == ""


@pytest.mark.usefixtures("_minutes")
def test_bar_appears_after_delay_and_advances() -> None:
    with terminal() as written, show_progress_bar(4, "placing pods") as advance:
        assert written() == ""
        advance(1)
        assert "1/4" in written()
        advance(2)
        assert "3/4" in written()


@pytest.mark.usefixtures("_minutes")
@pytest.mark.parametrize(("delay", "steps"), [(NEVER, [1, 1, 1]), (1, [3])], ids=["short task", "last step"])
def test_bar_does_not_appear_before_its_delay_or_at_the_end(delay: float, steps: list[int]) -> None:
    with terminal() as written:
        with show_progress_bar(3, "placing pods", delay=delay) as advance:
            for step in steps:
                advance(step)
        assert written() == ""


def test_an_error_clears_the_bar() -> None:
    def fail() -> None:
        with show_progress_bar(3, "placing pods", delay=0) as advance:
            advance(1)
            assert "1/3" in written()
            raise ZeroDivisionError

    with terminal() as written:
        with pytest.raises(ZeroDivisionError):
            fail()
        assert written().endswith(ERASE_LINE)


def test_progress_bar_starts_no_thread() -> None:
    before = threading.active_count()
    with terminal(), show_progress_bar(3, "placing pods", delay=0) as advance:
        advance(1)
        assert threading.active_count() == before


@pytest.mark.usefixtures("_no_rich")
@pytest.mark.parametrize("total", [0, 1])
def test_progress_bar_is_hidden_for_fewer_than_two_steps(total: int) -> None:
    with terminal() as written:
        with show_progress_bar(total, "placing pods", delay=0) as advance:
            advance(total)
        assert written() == ""


@pytest.mark.usefixtures("_no_rich")
def test_progress_bar_is_hidden_when_stderr_is_not_a_terminal() -> None:
    with contextlib.redirect_stderr(io.StringIO()) as stream, show_progress_bar(40, "placing pods", delay=0) as advance:
        advance(30)
    assert stream.getvalue() == ""


@pytest.mark.usefixtures("_no_rich")
def test_missing_stderr_is_tolerated() -> None:
    with contextlib.redirect_stderr(None), show_progress_bar(40, "placing pods", delay=0) as advance:
        advance(30)
