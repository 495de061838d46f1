"""Fuzz the decoders with coverage guidance. `FUZZ_RUNS` sets the number of inputs per decoder."""

from __future__ import annotations

import importlib.util
import os
import sys
from pathlib import Path

import pytest

from tests.support.decoders import DECODERS
from tests.support.servers import run_to_completion
from tests.support.waiting import WAIT_TIMEOUT

RUNS = int(os.environ.get("FUZZ_RUNS", "10000"))


@pytest.mark.slow
@pytest.mark.skipif(importlib.util.find_spec("atheris") is None, reason="needs the package atheris")
@pytest.mark.parametrize("name", sorted(DECODERS))
def test_guided_fuzzing_finds_no_unexpected_exception(name: str, tmp_path: Path) -> None:
    corpus = tmp_path / "corpus"
    corpus.mkdir()
    flags = [
        f"-runs={RUNS}",
        "-seed=1",
        f"-timeout={WAIT_TIMEOUT}",
        "-rss_limit_mb=2048",
        "-max_len=4096",
        "-verbosity=0",
    ]
    command = [sys.executable, "-m", "tests.support.guided", name, str(corpus), *flags]
    run_to_completion([*command, f"-artifact_prefix={tmp_path}/"], cwd=tmp_path)
