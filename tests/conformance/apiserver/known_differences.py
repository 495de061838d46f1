"""List the accepted differences between kube-apiserver 1.34 and the simulator, which follows 1.36."""

from __future__ import annotations

import re
from dataclasses import dataclass
from pathlib import Path

import yaml

from tests.conformance.apiserver.comparison import Difference, Exchange


@dataclass(frozen=True)
class KnownDifference:
    """An accepted difference. All fields but `reason` are regular expressions, and all must be found.

    Attributes:
        reason: Why the servers differ, and the evidence.
        request: Searched in the request's method, path, headers and JSON body.
        response: Searched in the real response's code and body.
        path: Searched in `Difference.path`.
        real: Searched in the real value, converted with `str`.
        simulated: Searched in the simulated value, converted with `str`.
    """

    reason: str
    request: str = ""
    response: str = ""
    path: str = ""
    real: str = ""
    simulated: str = ""

    def explains(self, exchange: Exchange, difference: Difference) -> bool:
        patterns = self.path, self.real, self.simulated, self.request, self.response
        values = difference.path, difference.real, difference.simulated, exchange.request, exchange.real
        return all(re.search(pattern, str(value)) for pattern, value in zip(patterns, values, strict=True))


_CATEGORIES = [
    category
    for name in ("object_differences.yaml", "protocol_differences.yaml")
    for category in yaml.safe_load(Path(__file__).with_name(name).read_text()).values()
]
_REWORDINGS = [entry for category in _CATEGORIES for entry in category.get("rewordings", ())]
_DIFFERENCES = [KnownDifference(**entry) for category in _CATEGORIES for entry in category["differences"]]


def _reword(error: str) -> str:
    for entry in _REWORDINGS:
        error = re.sub(entry["pattern"], entry["replacement"], error, flags=re.DOTALL)
    return error


def unexplained_differences(exchange: Exchange) -> list[Difference]:
    return [
        difference
        for difference in exchange.differences(_reword)
        if not any(known.explains(exchange, difference) for known in _DIFFERENCES)
    ]
