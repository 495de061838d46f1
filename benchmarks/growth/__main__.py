"""Print each feature's CPU time at a usual size and at ten times that size, and their ratio."""

import argparse
import json
import subprocess
import sys
import tempfile
from fnmatch import fnmatch
from pathlib import Path
from typing import NamedTuple

from benchmarks.growth import worker
from benchmarks.growth.case import CASES
from benchmarks.processes import ROOT, build_environment, find_interpreter
from benchmarks.table import format_header, format_row

FACTOR = 10
MAX_RATIO = 15
HEADERS = ("case", "sizes", "usual", "large", "ratio", "")
BASELINE_HEADERS = ("baseline usual", "baseline large", "gain", "objects")


class Result(NamedTuple):
    """The `cost` is in CPU seconds, or in function calls."""

    cost: float
    digest: str


def measure(root: Path, name: str, size: int, *, counts_calls: bool) -> Result:
    """Run a case of this checkout on the simulator in `root`. Raise RuntimeError if it fails."""
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "benchmarks").symlink_to(ROOT / "benchmarks")  # The current directory comes first in sys.path.
        command = [
            find_interpreter(root),
            "-m",
            worker.__name__,
            name,
            str(size),
            *(["--calls"] if counts_calls else []),
        ]
        process = subprocess.run(
            command, cwd=folder, env=build_environment(root), capture_output=True, text=True, check=False
        )
    if process.returncode:
        raise RuntimeError(f"{name} failed at size {size} in {root}:\n{process.stderr[-2000:]}")
    return Result(**json.loads(process.stdout.splitlines()[-1]))


def measure_cells(name: str, baseline: Path | None, *, counts_calls: bool) -> list[str]:
    format_cost = ("{:,.0f}" if counts_calls else "{:.3f} s").format
    case = CASES[name]
    sizes = (case.size, FACTOR * case.size)
    usual, large = (measure(ROOT, name, size, counts_calls=counts_calls) for size in sizes)
    ratio = large.cost / usual.cost
    cells = [name, f"{sizes[0]:,}, {sizes[1]:,} {case.unit}", format_cost(usual.cost), format_cost(large.cost)]
    cells += [f"{ratio:.1f}", "MISSED" if ratio > MAX_RATIO else ""]
    if baseline is not None:
        old_usual, old_large = (measure(baseline, name, size, counts_calls=counts_calls) for size in sizes)
        cells += [format_cost(old_usual.cost), format_cost(old_large.cost), f"{old_large.cost / large.cost:.2f}x"]
        are_same = (usual.digest, large.digest) == (old_usual.digest, old_large.digest)
        cells.append(("same" if are_same else "differ") if usual.digest else "")
    return cells


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m benchmarks.growth", description=__doc__)
    parser.add_argument("patterns", nargs="*", default=["*"], metavar="CASE", help=f"Patterns for: {', '.join(CASES)}")
    parser.add_argument("--baseline", type=Path, metavar="DIR", help="Also measure another checkout.")
    parser.add_argument("--calls", action="store_true", help="Count function calls, which a busy machine leaves alone.")
    arguments = parser.parse_args()
    names = [name for name in CASES if any(fnmatch(name, pattern) for pattern in arguments.patterns)]
    if not names:
        parser.error("no case has such a name")
    baseline = arguments.baseline and arguments.baseline.resolve()
    headers = (*HEADERS, *BASELINE_HEADERS) if baseline else HEADERS
    widths = [max(map(len, names)), 24, *(max(10, len(header)) for header in headers[2:])]
    print(format_header(headers, widths))
    has_failed = False
    for name in names:
        try:
            print(format_row(measure_cells(name, baseline, counts_calls=arguments.calls), widths), flush=True)
        except RuntimeError as error:
            print(error, file=sys.stderr)
            has_failed = True
    return int(has_failed)


if __name__ == "__main__":
    sys.exit(main())
