"""Compare the simulated shell with real ones. It must give the same exit code and output, or not simulate a script.

Set `UPDATE_SHELL_RESULTS=1` to save the real results, which `test_recorded.py` replays in the regular suite.
"""

import json
import lzma
import os
from collections.abc import Sequence
from pathlib import Path
from random import Random

import pytest

from kube32_sim.shell import NotSimulated
from kube32_sim.shell.language.dialects import Dialects
from tests.conformance.shell.generator import generate_script
from tests.conformance.shell.real_shells import RECORDINGS, create_root, run_scripts
from tests.support.seeds import choose_size
from tests.support.shell import create_container, run

pytestmark = [pytest.mark.slow, pytest.mark.parametrize("dialect", ["ash", "dash", "bash"])]

# Replaying a case takes about 4 ms, and the regular suite replays them all.
MAX_GENERATED_CASES = {"ash": 350, "dash": 150, "bash": 200}

# Each line is a script, in which a return symbol stands for a newline.
WRITTEN = [line.replace("⏎", "\n") for line in Path(__file__).with_name("scripts.txt").read_text("utf-8").splitlines()]


@pytest.fixture(autouse=True)
def _presume_no_extensions_of_dash(monkeypatch: pytest.MonkeyPatch, dialect: str) -> None:
    """An unknown image is taken to have the extensions that its script uses, so dash is not one of the candidates."""
    if dialect == "dash":
        monkeypatch.setattr(
            Dialects, "allow_extension", lambda self, feature: self.choose(feature, ash=True, dash=False, bash=True)
        )


def compare(root: Path, dialect: str, scripts: Sequence[str], recording: str) -> float:
    """Assert that no result is wrong, also for an unknown image, and return the share of scripts that are simulated."""
    create_root(root, dialect)
    # A pattern such as `/*` must match the same names in both roots. The names of library directories vary by host.
    directories = sorted({path.name for path in root.iterdir()} - {"dev", "proc", "sys", "tmp", "work"})
    claims = [
        (script, image, (result.status, result.stdout))
        for script in scripts
        for image in (dialect, "unknown")
        if not isinstance(
            (result := run(script, create_container(image, directories=directories))).status, NotSimulated
        )
    ]
    simulated = list(dict.fromkeys(script for script, _, _ in claims))
    real = dict(zip(simulated, run_scripts(root, dialect, simulated), strict=True))
    differences = [
        f"{script}\n  simulated ({image}): {result}\n  real: {real[script]}"
        for script, image, result in claims
        if result != real[script]
    ]
    assert not differences, "\n\n".join(differences)
    if os.environ.get("UPDATE_SHELL_RESULTS") == "1":
        cases = [
            {"script": script, "status": real[script][0], "stdout": real[script][1].decode("latin-1")}
            for script, image, _ in claims
            if image == dialect
        ]
        limit = MAX_GENERATED_CASES[dialect] if recording == "generated" else None
        text = json.dumps({"directories": directories, "cases": cases[:limit]})
        (RECORDINGS / f"{recording}_{dialect}.json.xz").write_bytes(lzma.compress(text.encode()))
    return len(simulated) / len(set(scripts))


def test_written_scripts_match_real_shell(tmp_path: Path, dialect: str) -> None:
    assert compare(tmp_path, dialect, WRITTEN, recording="written") >= {"ash": 0.85, "dash": 0.85, "bash": 1.0}[dialect]


def test_generated_scripts_match_real_shell(tmp_path: Path, dialect: str) -> None:
    scripts = [generate_script(Random(seed)) for seed in range(choose_size(1000, long=10_000))]
    assert compare(tmp_path, dialect, scripts, recording="generated") >= 0.7
