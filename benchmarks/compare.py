"""Run benchmarks in this checkout and in another, and report which became slower."""

import argparse
import os
import statistics
import subprocess
import sys
import tempfile
from collections import Counter, defaultdict
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import orjson

from benchmarks.__main__ import BENCHMARKS
from benchmarks.processes import ROOT, build_environment, find_interpreter
from benchmarks.table import format_value
from kube32_sim.apimachinery.types import JsonObject

MAX_SLOWDOWN = 0.05


@dataclass(frozen=True, slots=True)
class Pair:
    """One measurement in both checkouts, in the format of `python -m benchmarks --json`."""

    baseline: JsonObject
    current: JsonObject

    @property
    def slowdown(self) -> float:
        """The relative change in cost: 0.1 is 10% worse, and a negative value is an improvement."""
        old_cost: float = self.baseline["value"]
        new_cost: float = self.current["value"]
        if self.current["higher_is_better"]:  # The cost is the inverse of a rate.
            old_cost, new_cost = new_cost, old_cost
        if old_cost <= 0:  # A cost that is computed as a difference can vanish in the noise.
            return 0.0 if new_cost <= old_cost else float("inf")
        return new_cost / old_cost - 1


def index_results(results: Sequence[JsonObject]) -> dict[str, JsonObject]:
    """Return measurements by name, or by title where several have the same name."""
    counts = Counter(result["name"] for result in results)
    return {result["name" if counts[result["name"]] == 1 else "title"]: result for result in results}


def run_benchmark(root: Path, *, name: str, quick: bool) -> dict[str, JsonObject]:
    """Run a checkout's own version of a benchmark. Raise RuntimeError if it fails or does not exist there."""
    with tempfile.TemporaryDirectory(prefix="benchmarks-") as folder:
        output = Path(folder) / "results.json"
        command = [find_interpreter(root), "-m", "benchmarks", "--only", name, "--json", str(output)]
        if quick:
            command.append("--quick")
        environment = build_environment(root)
        process = subprocess.run(command, cwd=root, env=environment, capture_output=True, text=True, check=False)
        if process.returncode:
            last_line = process.stderr.strip().rpartition("\n")[2]
            raise RuntimeError(f"{name} failed in {root}: {last_line}")
        return index_results(orjson.loads(output.read_bytes()))


def measure_pairs(name: str, baseline: Path, *, count: int, concurrent: bool, quick: bool) -> dict[str, list[Pair]]:
    """Run a benchmark `count` times in each checkout, and return the pairs of each measurement that both have."""
    pairs: dict[str, list[Pair]] = defaultdict(list)
    roots = [baseline, ROOT]
    with ThreadPoolExecutor(max_workers=2 if concurrent else 1) as pool:
        for _ in range(count):
            results = dict(zip(roots, pool.map(partial(run_benchmark, name=name, quick=quick), roots), strict=True))
            for key, current in results[ROOT].items():
                if key in results[baseline]:
                    pairs[key].append(Pair(results[baseline][key], current))
            roots.reverse()  # Neither checkout should always go first.
    return pairs


def is_slower(pairs: Sequence[Pair]) -> bool:
    """Return whether the median slowdown exceeds `MAX_SLOWDOWN`."""
    return statistics.median(pair.slowdown for pair in pairs) > MAX_SLOWDOWN


def format_row(key: str, pairs: Sequence[Pair]) -> str:
    """Format the median values, and the median and range of the slowdowns."""
    unit = pairs[0].current["unit"]
    baseline = format_value(statistics.median(pair.baseline["value"] for pair in pairs), unit)
    current = format_value(statistics.median(pair.current["value"] for pair in pairs), unit)
    slowdowns = [pair.slowdown for pair in pairs]
    spread = f"{min(slowdowns):+.0%} to {max(slowdowns):+.0%}"
    mark = "SLOWER" if is_slower(pairs) else ""
    return f"{baseline:>16} {current:>16} {statistics.median(slowdowns):>+7.0%} {spread:>15} {mark:6} {key}"


def build_parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="python -m benchmarks.compare", description=__doc__)
    parser.add_argument("names", nargs="+", metavar="NAME", choices=list(BENCHMARKS), help=", ".join(BENCHMARKS))
    parser.add_argument("--baseline", type=Path, metavar="DIR", required=True, help="The other checkout.")
    parser.add_argument("--pairs", type=int, default=5, metavar="N", help="The number of runs in each checkout.")
    parser.add_argument("--quick", action="store_true", help="Run reduced workloads as a smoke test.")
    parser.add_argument(
        "--same-core",
        action="store_true",
        help="Run both checkouts at once on one core. This is more precise for CPU time, but distorts latencies.",
    )
    return parser


def main() -> int:
    parser = build_parser()
    arguments = parser.parse_args()
    baseline = arguments.baseline.resolve()
    if not (baseline / "benchmarks").is_dir() or baseline == ROOT:
        parser.error(f"--baseline: {arguments.baseline} is not another checkout of kube32-sim")
    if arguments.pairs < 1:
        parser.error("--pairs must be at least 1")
    if arguments.same_core:
        # The kernel switches between the checkouts every few milliseconds, so changes in the machine's speed affect
        # both alike. All child processes inherit the affinity.
        os.sched_setaffinity(0, {min(os.sched_getaffinity(0))})

    print(f"{'baseline':>16} {'measured':>16} {'change':>7} {'range':>15}", flush=True)
    status = 0
    for name in arguments.names:
        try:
            results = measure_pairs(
                name, baseline, count=arguments.pairs, concurrent=arguments.same_core, quick=arguments.quick
            )
        except RuntimeError as error:
            print(error, file=sys.stderr, flush=True)
            status = 1
            continue
        for key, pairs in results.items():
            print(format_row(key, pairs), flush=True)
            if is_slower(pairs):
                status = 1
    return status


if __name__ == "__main__":
    sys.exit(main())
