"""Compare facts, and allow for the differences that `differences.yaml` lists."""

import json
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cache
from pathlib import Path

import yaml

from tests.conformance.kube32.scenario import MODES, Mode
from tests.conformance.kube32.server import Facts


@dataclass(frozen=True, kw_only=True)
class Difference:
    """An entry of `differences.yaml`, which describes its fields."""

    reason: str
    facts: dict[str, Facts]
    firmwares: list[str] | None = None
    mode: Mode | None = None

    def applies_to(self, firmware: str, mode: Mode) -> bool:
        assert self.mode in (None, *MODES), f"unknown mode {self.mode!r}"
        return (self.firmwares is None or firmware in self.firmwares) and self.mode in (None, mode)


@cache
def load_differences() -> list[Difference]:
    entries = yaml.safe_load(Path(__file__).with_name("differences.yaml").read_bytes())
    return [Difference(**entry) for entry in entries]


def collect_kept_facts(scenario: str, firmware: str, mode: Mode) -> Facts:
    """Return the facts of a scenario in which the simulator differs on purpose, with the simulator's values."""
    kept: Facts = {}
    for difference in load_differences():
        if difference.applies_to(firmware, mode):
            facts = difference.facts.get(scenario, {})
            assert kept.keys().isdisjoint(facts), f"{scenario}: listed twice: {kept.keys() & facts.keys()}"
            kept |= facts
    return kept


def _format_fact(facts: Facts, label: str) -> str:
    """Return a fact as JSON, in which `true` differs from `1`."""
    return json.dumps(facts[label], sort_keys=True) if label in facts else "nothing"


def find_mismatches(real: Facts, ours: Facts, kept: Facts) -> Iterator[str]:
    """Describe each difference that is not among the `kept` facts, and each kept one that has changed or gone."""
    for label in real | ours | kept:
        real_fact, our_fact, kept_fact = (_format_fact(facts, label) for facts in (real, ours, kept))
        if label not in kept:
            if our_fact != real_fact:
                yield f"{label}: kube32 has {real_fact}, and we have {our_fact}"
        elif our_fact == real_fact:
            yield f"{label}: both have {real_fact}, so remove it from differences.yaml"
        elif our_fact != kept_fact:
            yield f"{label}: kube32 has {real_fact}, and we have {our_fact}, but differences.yaml has {kept_fact}"
