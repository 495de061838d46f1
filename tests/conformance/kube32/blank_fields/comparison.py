"""Store which cases kube32 has refused, and find those in which the simulator differs."""

import hashlib
import json
import lzma
from collections.abc import Container, Sequence
from pathlib import Path

from tests.conformance.kube32.blank_fields.cases import ABSENT, Case, play
from tests.conformance.kube32.client import Response
from tests.conformance.kube32.scenario import Mode
from tests.conformance.kube32.server import WITHOUT_RETRIES
from tests.conformance.kube32.simulator import Simulator

RECORDING = Path(__file__).with_name("refused.json.xz")

_IMMUTABLE_PARTS = {
    "DaemonSet": [("spec", "selector")],
    "Deployment": [("spec", "selector")],
    "Job": [("spec", "template")],
    "ReplicaSet": [("spec", "selector")],
    "StatefulSet": [("spec", "selector"), ("spec", "volumeClaimTemplates")],
}
# The last field and the value of the changes that kube32 refuses only because of the rest of the object
_NEED_CONTEXT = {
    ("action", '""'),
    ("preference", ABSENT),
    ("protocol", '""'),
    ("requests", "{}"),
    ("requests.storage", "null"),
    ("storage", "null"),
    ("uid", "null"),
}


def _hash(cases: Sequence[Case]) -> str:
    return hashlib.sha256("\n".join(sorted(case.label for case in cases)).encode()).hexdigest()


def save_refusals(cases: Sequence[Case], refused: Container[Case]) -> None:
    recording = {"cases": _hash(cases), "refused": sorted(case.label for case in cases if case in refused)}
    RECORDING.write_bytes(lzma.compress(json.dumps(recording, indent=0).encode()))


def load_refusals(cases: Sequence[Case]) -> set[Case]:
    recording = json.loads(lzma.decompress(RECORDING.read_bytes()))
    assert recording["cases"] == _hash(cases), "the cases have changed; run `python -m tools.record_blank_fields`"
    labels = set(recording["refused"])
    return {case for case in cases if case.label in labels}


def is_listed(case: Case) -> bool:
    """Return whether `docs/reference/firmware-0.2-refusals.md` lists a case as one that only a board refuses."""
    changes_immutable_part = any(case.path[: len(part)] == part for part in _IMMUTABLE_PARTS.get(case.kind, ()))
    is_patch = case.verb not in ("create", "replace")
    return (case.is_update and changes_immutable_part) or (is_patch and (case.path[-1], case.value) in _NEED_CONTEXT)


def _play_on_simulator(cases: Sequence[Case], mode: Mode) -> dict[Case, Response]:
    responses: dict[Case, Response] = {}
    simulator = Simulator(WITHOUT_RETRIES, Path(), firmware="0.2", mode=mode)
    simulator.play(lambda server: responses.update(play(server, cases)))
    assert not [case.label for case, response in responses.items() if response.code >= 500]
    return responses


def find_missing_refusals(refused: Sequence[Case]) -> list[str]:
    """Return those of the cases that kube32 refuses which strict mode accepts, unless the manual lists them."""
    responses = _play_on_simulator([case for case in refused if not is_listed(case)], "strict")
    return [case.label for case, response in responses.items() if response.code < 400]


def find_needless_refusals(accepted: Sequence[Case]) -> list[str]:
    """Return those of the cases that kube32 accepts about which the simulator says that it would not.

    Kubernetes' own validation refuses many of them, with or without `--strict`. Those do not count.
    """
    responses = _play_on_simulator(accepted, "default")
    return [case.label for case, response in responses.items() if response.code < 400 <= response.verdict]
