"""Read and write the recordings. Each file has the facts of one firmware and one module of scenarios."""

import json
from functools import cache
from pathlib import Path

from tests.conformance.kube32.server import Facts

RECORDINGS = Path(__file__).with_name("recorded")


def list_firmwares() -> list[str]:
    return sorted(path.name for path in RECORDINGS.iterdir() if path.is_dir())


@cache
def load_recording(firmware: str) -> dict[str, Facts]:
    """Return a firmware's facts, by the name of their scenario."""
    paths = sorted((RECORDINGS / firmware).glob("*.json"))
    return {name: facts for path in paths for name, facts in json.loads(path.read_bytes()).items()}


def save_recording(firmware: str, recording: dict[str, Facts]) -> None:
    """Replace all of a firmware's files. Each fact has a line of its own, so that a diff shows what has changed."""
    topics: dict[str, list[str]] = {}
    for name, facts in recording.items():
        lines = ",\n".join(f"    {json.dumps(label)}: {json.dumps(fact)}" for label, fact in facts.items())
        topics.setdefault(name.partition(".")[0], []).append(f'  "{name}": {{\n{lines}\n  }}')
    directory = RECORDINGS / firmware
    directory.mkdir(parents=True, exist_ok=True)
    for path in directory.glob("*.json"):
        path.unlink()
    for topic, blocks in topics.items():
        (directory / f"{topic}.json").write_text("{\n" + ",\n".join(blocks) + "\n}\n", encoding="utf-8")
    load_recording.cache_clear()
