"""The simulated shell gives the exit codes and output that `test_real_shells.py` recorded from real shells."""

import json
import lzma

import pytest

from tests.conformance.shell.real_shells import RECORDINGS
from tests.support.shell import create_container, run


@pytest.mark.parametrize("dialect", ["ash", "dash", "bash"])
@pytest.mark.parametrize("recording", ["written", "generated"])
def test_scripts_match_recorded_results(recording: str, dialect: str) -> None:
    recorded = json.loads(lzma.decompress((RECORDINGS / f"{recording}_{dialect}.json.xz").read_bytes()))
    assert recorded["cases"]
    for case in recorded["cases"]:
        result = run(case["script"], create_container(dialect, directories=recorded["directories"]))
        assert result.status == case["status"], case["script"]
        assert result.stdout.decode("latin-1") == case["stdout"], case["script"]
