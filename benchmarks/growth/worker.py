"""Run one case at one size, and print its result as JSON: `python -m benchmarks.growth.worker NAME SIZE`."""

from __future__ import annotations

import json
import sys

from benchmarks.growth import placement, waits, workloads  # noqa: F401 - They register their cases.
from benchmarks.growth.case import CASES, Run

WARM_UP_SIZE = 4


def main(name: str, size: int) -> None:
    CASES[name].function(Run(WARM_UP_SIZE))  # Otherwise imports would inflate the smaller size, and hide growth.
    run = Run(size)
    CASES[name].function(run)
    print(json.dumps({"seconds": run.seconds, "digest": run.digest}))


if __name__ == "__main__":
    main(sys.argv[1], int(sys.argv[2]))
