"""Run one case at one size, and print its result as JSON: `python -m benchmarks.growth.worker NAME SIZE`."""

import json
import sys
from statistics import median

# These modules register their cases.
from benchmarks.growth import api, commands, controllers, fleets, placement, waits, workloads  # noqa: F401
from benchmarks.growth.case import CASES, Run

USUAL_RUNS = 3  # A short run is the more easily disturbed.


def main(name: str, size: int) -> None:
    case = CASES[name]
    case.function(Run(case.size))  # Otherwise imports would inflate the usual size's time, and hide growth.
    runs = [Run(size) for _ in range(USUAL_RUNS if size == case.size else 1)]
    for run in runs:
        case.function(run)
    print(json.dumps({"seconds": median(run.seconds for run in runs), "digest": runs[0].digest}))


if __name__ == "__main__":
    main(sys.argv[1], int(sys.argv[2]))
