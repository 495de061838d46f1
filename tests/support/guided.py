"""Fuzz every decoder with coverage guidance: `python -m tests.support.guided DIRECTORY [OPTION...]`.

Each decoder's corpus is kept in a subdirectory of its name. Options are passed to libFuzzer. Requires atheris
(`.run-venv/bin/uv pip install --python .run-venv -r requirements/fuzz.txt`).
"""

import multiprocessing
import sys
from pathlib import Path

import atheris

with atheris.instrument_imports(
    include=["kube32_sim.apis", "kube32_sim.apimachinery.util.durations", "kube32_sim.apiserver.registry.lists"]
):
    from tests.support.decoders import DECODERS, SEEDS, check_decoder


def fuzz(name: str, corpus: Path, options: list[str]) -> None:
    """Fuzz one decoder, and exit the process."""
    corpus.mkdir(parents=True, exist_ok=True)
    for number, seed in enumerate(SEEDS[name]):
        (corpus / f"seed-{number}").write_bytes(seed)
    atheris.Setup([name, str(corpus), *options], lambda data: check_decoder(name, data))
    atheris.Fuzz()


def main() -> None:
    _, directory, *options = sys.argv
    for name in sorted(DECODERS):
        # libFuzzer runs once per process. Forking saves instrumenting the imports again, which takes most of the time.
        process = multiprocessing.get_context("fork").Process(target=fuzz, args=(name, Path(directory, name), options))
        process.start()
        process.join()
        if process.exitcode != 0:
            sys.exit(f"fuzzing the decoder {name} failed with exit code {process.exitcode}")
        print(name, flush=True)


if __name__ == "__main__":
    main()
