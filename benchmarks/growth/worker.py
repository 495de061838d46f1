"""Run one case at one size, and print its result as JSON: `python -m benchmarks.growth.worker NAME SIZE`."""

from __future__ import annotations

import json
import sys

from benchmarks.growth import api, commands, controllers, fleets, placement, waits, workloads  # noqa: F401 - They register their cases.
from benchmarks.growth.case import CASES, Run


def main(name: str, size: int) -> None:
    case = CASES[name]
    case.function(Run(case.size))  # Otherwise imports would inflate the usual size's time, and hide growth.
    run = Run(size)
    case.function(run)
    print(json.dumps({"seconds": run.seconds, "digest": run.digest}))


if __name__ == "__main__":
    main(sys.argv[1], int(sys.argv[2]))
