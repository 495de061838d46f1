"""Run the recorded scheduling cases on a real kube-scheduler, and replace their expected results.

The tool starts its own control plane on loopback, and a new kube-scheduler for each case.
"""

import argparse
import gzip
import sys
import tempfile
from pathlib import Path

import orjson

from kube32_sim.apimachinery.meta import get_namespaced_name
from kube32_sim.apimachinery.types import JsonObject
from tests.conformance.scheduler.real_scheduler import BACKOFF, FEATURE_GATES, LOG_LEVELS, read_result
from tests.conformance.scheduler.results import RECORDED_CASES, RECORDING, cluster_objects, load_case
from tests.support.objects import with_kind
from tests.support.real_control_plane import RealControlPlane, object_path, running_control_plane


def run_case(plane: RealControlPlane, case: JsonObject) -> JsonObject:
    """Return kube-scheduler's result for a case, and remove the case's objects again."""
    objects = [plane.create(obj) for obj in cluster_objects(case)]
    with plane.running_scheduler(FEATURE_GATES, LOG_LEVELS, **BACKOFF) as scheduler:
        result = read_result(scheduler, get_namespaced_name(plane.create(case["pod"])))
    for pod in plane.request("GET", "/api/v1/pods")["items"]:  # Preemption may have deleted some already.
        plane.delete(with_kind("Pod", pod))
    for obj in reversed(objects):
        if obj["kind"] != "Pod":
            plane.delete(obj)
        if obj["kind"] == "Namespace":  # There is no controller to finalize it.
            plane.request("PUT", f"{object_path(obj)}/finalize", {"metadata": {"name": obj["metadata"]["name"]}})
    return result


def main(arguments: list[str]) -> None:
    parser = argparse.ArgumentParser(prog="python -m tools.record_scheduler", description=__doc__)
    parser.add_argument("numbers", nargs="*", type=int, help="The cases to record, from 0. Defaults to all of them.")
    numbers = parser.parse_args(arguments).numbers or range(RECORDED_CASES)
    if not set(numbers).issubset(range(RECORDED_CASES)):
        parser.error(f"the cases are numbered from 0 to {RECORDED_CASES - 1}")
    cases = [load_case(number) for number in range(RECORDED_CASES)]
    has_changes = False
    with (
        tempfile.TemporaryDirectory() as directory,
        running_control_plane(Path(directory), disabled_admission=("DefaultTolerationSeconds",)) as plane,
    ):
        for number in numbers:
            old, new = cases[number]["expected"], run_case(plane, cases[number])
            # The file is compressed, so `git diff` cannot show the change.
            print(f"case {number}:", "unchanged" if new == old else f"\n- {old}\n+ {new}", flush=True)
            cases[number]["expected"] = new
            has_changes |= new != old
    if has_changes:
        RECORDING.write_bytes(gzip.compress(b"".join(orjson.dumps(case) + b"\n" for case in cases), mtime=0))


if __name__ == "__main__":
    main(sys.argv[1:])
