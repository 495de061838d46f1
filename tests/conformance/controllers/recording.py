"""Load and save what kube-controller-manager did in each scenario."""

import gzip
from pathlib import Path

import orjson

from kube32_sim.apimachinery.types import JsonObject

RECORDING = Path(__file__).with_name("scenarios.json.gz")


def load_recording() -> JsonObject:
    """Return the `namespace` and the `changes` of each scenario's `Lockstep`, by the scenario's name."""
    return orjson.loads(gzip.decompress(RECORDING.read_bytes()))


def record(name: str, namespace: str, changes: list[list[str]]) -> None:
    recording = load_recording() | {name: {"namespace": namespace, "changes": changes}}
    text = orjson.dumps(recording, option=orjson.OPT_SORT_KEYS | orjson.OPT_INDENT_2)
    RECORDING.write_bytes(gzip.compress(text, mtime=0))
