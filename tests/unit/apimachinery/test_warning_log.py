"""Test the limits of the log of warnings."""

import pytest

from kube32_sim.apimachinery import warning_log
from kube32_sim.apimachinery.clock.real import RealClock
from kube32_sim.apimachinery.warning_log import WarningLog


def test_flood_is_cut_off_until_the_next_minute(caplog: pytest.LogCaptureFixture, monkeypatch) -> None:
    monkeypatch.setattr(RealClock, "monotonic", lambda self: 0.0)
    log = WarningLog()
    for number in range(10_000):
        log.warn(f"warning {number}")
    assert len(caplog.messages) == 100
    assert caplog.messages[-1].startswith("too many different warnings")

    monkeypatch.setattr(RealClock, "monotonic", lambda self: 60.0)
    log.warn("warning 0")
    log.warn("warning 9999")
    assert caplog.messages[100:] == ["warning 9999"]


def test_only_the_latest_warnings_are_remembered(caplog: pytest.LogCaptureFixture, monkeypatch) -> None:
    monkeypatch.setattr(warning_log, "MAX_REMEMBERED", 2)
    log = WarningLog()
    for text in "abaca":
        log.warn(text)
    assert caplog.messages == ["a", "b", "c", "a"]


def test_line_is_escaped_and_loses_its_middle(caplog: pytest.LogCaptureFixture) -> None:
    WarningLog().warn(f"\x1b[2J{'x' * 5000}\nreason", subject="a\rb")
    (line,) = caplog.messages
    assert line.startswith(r"a\rb: \x1b[2J")
    assert line.endswith(r"\nreason")
    assert len(line) < 1100
