"""Fuzz the decoders with coverage guidance. `FUZZ_RUNS` sets the number of inputs per decoder."""

import importlib.util
import os
import sys
from pathlib import Path

import pytest

from tests.support.decoders import DECODERS
from tests.support.seeds import choose_size
from tests.support.servers import run_to_completion
from tests.support.waiting import WAIT_TIMEOUT

RUNS = int(os.environ.get("FUZZ_RUNS", choose_size(1000, long=10000)))


@pytest.mark.slow
@pytest.mark.skipif(importlib.util.find_spec("atheris") is None, reason="needs the package in requirements/fuzz.txt")
def test_guided_fuzzing_finds_no_unexpected_exception(tmp_path: Path) -> None:
    flags = [
        f"-runs={RUNS}",
        "-seed=1",
        f"-timeout={WAIT_TIMEOUT}",
        "-rss_limit_mb=2048",
        "-max_len=4096",
        "-verbosity=0",
        f"-artifact_prefix={tmp_path}/",
    ]
    command = [sys.executable, "-m", "tests.support.guided", str(tmp_path), *flags]
    assert run_to_completion(command, cwd=tmp_path).split() == sorted(DECODERS)
