"""Test the timing flags that the simulator shares with kube32."""

from __future__ import annotations

import pytest

from kube32_sim.cli.arguments import build_parser
from kube32_sim.options import OptionError, ServeOptions, format_flag_name


@pytest.mark.parametrize("name", ["lease_interval", "not_ready_timeout", "eviction_timeout", "reconcile_interval"])
def test_unitless_duration_is_milliseconds_and_has_a_minimum(name: str, capsys: pytest.CaptureFixture[str]) -> None:
    parser = build_parser()
    assert getattr(parser.parse_args(["serve"]), name) == getattr(ServeOptions(), name)
    for text, seconds in {"15000": 15, "100": 0.1, "0": 0, "50ms": 0.05, "15s": 15}.items():
        assert getattr(parser.parse_args(["serve", format_flag_name(name), text]), name) == seconds
    with pytest.raises(SystemExit, match="2"):
        parser.parse_args(["serve", format_flag_name(name), "99"])
    assert "add a unit, as in 99s or 99ms" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("interval", "duration", "expected"),
    [(None, None, (5, 15)), (1, None, (1, 15)), (10, None, (10, 30)), (None, 3, (1, 3)), (2, 60, (2, 60))],
)
def test_lease_interval_and_duration_default_to_each_other(interval, duration, expected) -> None:
    options = ServeOptions(lease_interval=interval, node_lease_duration_seconds=duration)
    assert (options.heartbeat.renew_interval, options.heartbeat.lease_seconds) == expected


@pytest.mark.parametrize("interval", [0, 1e12])
def test_lease_interval_out_of_range_is_rejected(interval: float) -> None:
    with pytest.raises(OptionError, match="--lease-interval: must be between"):
        ServeOptions(lease_interval=interval)
