"""Compare the CPU time of a test that creates and deletes 200 pods with that in another checkout."""

from __future__ import annotations

import argparse
import asyncio
import os
import statistics
import sys
from pathlib import Path

from benchmarks.compare import Pair, format_row, is_slower
from benchmarks.fixtures import ROOT, run_tests
from kube32_sim.apimachinery.types import JsonObject

TESTS = 6
SUITE = """
import pytest

@pytest.mark.kube32(profile="{profile}", clock="virtual", nodes=30)
@pytest.mark.parametrize("number", range({count}))
def test_it(kube32, number):
    names = [f"web-{{index}}" for index in range(200)]
    spec = dict(containers=[dict(name="main", image="blink")])
    for name in names:
        kube32.create(dict(apiVersion="v1", kind="Pod", metadata=dict(name=name), spec=spec))
    kube32.advance("10s")
    for name in names:
        kube32.delete("pod/" + name)
    for name in names:
        kube32.wait_for("pod/" + name, "delete")
"""


async def measure_pair(baseline: Path, profile: str) -> Pair:
    async def measure(root: Path) -> JsonObject:
        _, *warm = await run_tests(SUITE.format(profile=profile, count=TESTS), TESTS, root=root)
        return {"value": 1000 * statistics.median(cpu for _, cpu, _ in warm), "unit": "ms", "higher_is_better": False}

    return Pair(*await asyncio.gather(measure(baseline), measure(ROOT)))


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m benchmarks.fixture_pairs", description=__doc__)
    parser.add_argument("--baseline", type=Path, metavar="DIR", required=True, help="The other checkout.")
    parser.add_argument("--pairs", type=int, default=5, metavar="N", help="The number of runs in each checkout.")
    parser.add_argument("--profile", default="kube32", help="The profile of the cluster.")
    arguments = parser.parse_args()
    # On one core, changes in the machine's speed affect both checkouts alike.
    os.sched_setaffinity(0, {min(os.sched_getaffinity(0))})
    pairs = [asyncio.run(measure_pair(arguments.baseline.resolve(), arguments.profile)) for _ in range(arguments.pairs)]
    print(format_row("a test that creates and deletes 200 pods", pairs))
    return int(is_slower(pairs))


if __name__ == "__main__":
    sys.exit(main())
