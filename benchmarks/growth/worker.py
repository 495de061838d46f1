"""Run one case at one size, and print its result as JSON: `python -m benchmarks.growth.worker NAME SIZE [--calls]`."""

import json
import sys
from statistics import median

# These modules register their cases.
from benchmarks.growth import api, boards, commands, controllers, fleets, placement, waits, workloads  # noqa: F401
from benchmarks.growth.case import CASES, Run

USUAL_RUNS = 3  # A short run is the more easily disturbed.


def main(name: str, size: int, *, counts_calls: bool) -> None:
    case = CASES[name]
    case.function(Run(case.size))  # Otherwise imports would inflate the usual size's time, and hide growth.
    is_noisy = size == case.size and not counts_calls
    runs = [Run(size, counts_calls=counts_calls) for _ in range(USUAL_RUNS if is_noisy else 1)]
    for run in runs:
        case.function(run)
    print(json.dumps({"cost": median(run.cost for run in runs), "digest": runs[0].digest}))


if __name__ == "__main__":
    main(sys.argv[1], int(sys.argv[2]), counts_calls="--calls" in sys.argv)
