"""Fuzz a decoder with coverage guidance: `python -m tests.support.guided NAME CORPUS [OPTION...]`.

Options are passed to libFuzzer, which exits the process. Requires atheris (`pip install -e .[fuzz]`).
"""

from __future__ import annotations

import sys
from pathlib import Path

import atheris

with atheris.instrument_imports(
    include=["kube32_sim.apis", "kube32_sim.apimachinery.util.durations", "kube32_sim.apiserver.registry.lists"]
):
    from tests.support.decoders import SEEDS, check_decoder


def main() -> None:
    _, name, corpus, *options = sys.argv
    for number, seed in enumerate(SEEDS[name]):
        (Path(corpus) / f"seed-{number}").write_bytes(seed)
    atheris.Setup([name, corpus, *options], lambda data: check_decoder(name, data))
    atheris.Fuzz()


if __name__ == "__main__":
    main()
