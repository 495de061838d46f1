"""Test the timing flags that the simulator shares with kube32."""

import pytest

from kube32_sim.cli.arguments import build_parser
from kube32_sim.options import ServeOptions, format_flag_name


@pytest.mark.parametrize("name", ["lease_interval", "not_ready_timeout", "eviction_timeout", "reconcile_interval"])
def test_unitless_duration_is_milliseconds_and_has_a_minimum(name: str, capsys: pytest.CaptureFixture[str]) -> None:
    parser = build_parser()
    assert getattr(parser.parse_args(["serve"]), name) == getattr(ServeOptions(), name)
    for text, seconds in {"15000": 15, "100": 0.1, "0": 0, "50ms": 0.05, "15s": 15}.items():
        assert getattr(parser.parse_args(["serve", format_flag_name(name), text]), name) == seconds
    with pytest.raises(SystemExit, match="2"):
        parser.parse_args(["serve", format_flag_name(name), "99"])
    assert "add a unit, as in 99s or 99ms" in capsys.readouterr().err
