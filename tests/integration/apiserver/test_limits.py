"""Test the flags of `Limits`."""

import pytest

from kube32_sim.cli import main
from kube32_sim.cli.arguments import build_parser
from kube32_sim.cli.arguments.serve import build_serve_options
from kube32_sim.client import CONFIG_MAPS
from kube32_sim.options import DEFAULT_LIMITS, Limits
from kube32_sim.storage.interface import CompactedError
from tests.support.apiserver import bare_cluster


def test_flag_defaults_match_limits() -> None:
    assert build_serve_options(build_parser().parse_args(["serve"])).limits == DEFAULT_LIMITS


def test_invalid_limit_flag_prints_error(capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit):
        main.run(["serve", "--max-watches", "0"])
    assert 'invalid value "0" for --max-watches: must be at least 1' in capsys.readouterr().err


async def test_watch_history_respects_count_and_age_limits() -> None:
    limits = Limits(watch_history_events=5, watch_history_bytes=1 << 20, watch_history_duration=60)
    async with bare_cluster(clock="virtual", limits=limits) as cluster:
        for number in range(10):
            await cluster.client.create(CONFIG_MAPS, "default", {"metadata": {"name": f"c{number}"}})
        retained = cluster.store.list_events_since(
            ("", "configmaps"), cluster.store.get_bucket(("", "configmaps")).oldest_revision
        )
        assert [event.stored.name for event in retained] == ["c5", "c6", "c7", "c8", "c9"]
        await cluster.advance(61)
        await cluster.client.create(CONFIG_MAPS, "default", {"metadata": {"name": "late"}})
        with pytest.raises(CompactedError):
            cluster.store.list_events_since(("", "configmaps"), retained[-1].revision - 1)
