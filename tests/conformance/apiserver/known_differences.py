"""List the accepted differences between kube-apiserver 1.34 and the simulator, which follows 1.36."""

import re
from collections.abc import Iterable
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import yaml

from kube32_sim.apimachinery.types import JsonObject
from tests.conformance.apiserver.comparison import Difference, Exchange


@dataclass(frozen=True)
class KnownDifference:
    """An accepted difference. The strings other than `reason` are regular expressions, and all must be found.

    Attributes:
        reason: Why the servers differ, and the evidence.
        request: Searched in the request's method, path, headers and JSON body.
        response: Searched in the real response's code and body.
        path: Searched in `Difference.path`.
        real: Searched in the real value, converted with `str`.
        simulated: Searched in the simulated value, converted with `str`.
        random: kube-apiserver differs only by chance, so a run without the difference does not make the entry stale.
    """

    reason: str
    request: str = ""
    response: str = ""
    path: str = ""
    real: str = ""
    simulated: str = ""
    random: bool = False

    def explains(self, exchange: Exchange, difference: Difference) -> bool:
        patterns = self.path, self.real, self.simulated, self.request, self.response
        values = difference.path, difference.real, difference.simulated, exchange.request, exchange.real
        return all(re.search(pattern, str(value)) for pattern, value in zip(patterns, values, strict=True))


@dataclass(frozen=True)
class Rewording:
    """A substitution that makes the field errors of both servers equal."""

    reason: str
    pattern: str
    replacement: str


class DifferenceList:
    """The entries of one YAML file, and the scenario templates of their examples."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.examples: dict[str, JsonObject] = {}
        document = yaml.load(Path(__file__).with_name(name).read_text(), yaml.CSafeLoader)
        rewordings = [entry for category in document.values() for entry in category.get("rewordings", ())]
        differences = [entry for category in document.values() for entry in category["differences"]]
        for entry in rewordings + differences:
            if "example" in entry:
                self.examples[entry["reason"]] = entry.pop("example")
        self.rewordings = [Rewording(**entry) for entry in rewordings]
        self.differences = [KnownDifference(**entry) for entry in differences]

    def find_stale_entries(self, exchanges: Iterable[Exchange]) -> list[str]:
        """Return the reasons of the entries that none of the exchanges needs."""
        unused = {*self.rewordings, *(known for known in self.differences if not known.random)}
        for exchange in exchanges:
            if not exchange.differences():
                continue
            differences = exchange.differences(_reword)
            for entry in tuple(unused):
                if isinstance(entry, Rewording):
                    is_needed = len(exchange.differences(partial(_reword, omitted=entry))) > len(differences)
                else:
                    is_needed = any(entry.explains(exchange, difference) for difference in differences)
                if is_needed:
                    unused.remove(entry)
        return sorted(entry.reason for entry in unused)


OBJECT_DIFFERENCES = DifferenceList("object_differences.yaml")
PROTOCOL_DIFFERENCES = DifferenceList("protocol_differences.yaml")
_REWORDINGS = OBJECT_DIFFERENCES.rewordings + PROTOCOL_DIFFERENCES.rewordings
_DIFFERENCES = OBJECT_DIFFERENCES.differences + PROTOCOL_DIFFERENCES.differences


def _reword(error: str, omitted: Rewording | None = None) -> str:
    for entry in _REWORDINGS:
        if entry is not omitted:
            error = re.sub(entry.pattern, entry.replacement, error, flags=re.DOTALL)
    return error


def unexplained_differences(exchange: Exchange) -> list[Difference]:
    return [
        difference
        for difference in exchange.differences(_reword)
        if not any(known.explains(exchange, difference) for known in _DIFFERENCES)
    ]


def assert_agreement(exchanges: list[Exchange]) -> None:
    """Fail if any of the exchanges has a difference that is not a known one."""
    failures = [
        "\n  ".join(map(str, [exchange.request, *differences]))
        for exchange in exchanges
        if exchange.real != exchange.simulated and (differences := unexplained_differences(exchange))
    ]
    assert not failures, f"{len(failures)} of {len(exchanges)} responses differ:\n" + "\n".join(failures[:10])
