"""Benchmark fault exploration with the example of its how-to guide."""

from __future__ import annotations

import os
import resource
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import NamedTuple

from benchmarks.fixtures import ROOT
from benchmarks.measurement import Bench, Measurement

CONFTEST = """
import os
import pytest

@pytest.fixture(autouse=True)
def count_run(repetition):
    with open("runs", "a") as file:
        file.write(".")

def pytest_generate_tests(metafunc):
    metafunc.parametrize("repetition", range(int(os.environ["REPETITIONS"])))
"""
SUITE_TEST = """
from launcher import connect, run_task

API = connect()

def test_task_returns_its_output():
    assert run_task(API, ["sh", "-c", "sleep 2; echo done"]) == "done\\n"
"""
CLUSTER = ("--kube32-cluster", "-o", "kube32_profile=kubernetes")
# A hung run polls for as long as it is allowed to, which says nothing about the cost of starting and judging a run.
EXPLORE = ("--kube32-explore", "--kube32-explore-timeout=17s")


class _Cost(NamedTuple):
    wall: float
    cpu: float
    runs: int


def _run_example(*options: str, repetitions: int = 1) -> _Cost:
    """Run pytest on the example. The CPU time includes that of the processes that pytest forks."""
    with tempfile.TemporaryDirectory() as folder:
        shutil.copytree(ROOT / "examples/exploration", folder, dirs_exist_ok=True)
        Path(folder, "conftest.py").write_text(CONFTEST)
        if "--kube32-cluster" in options:
            Path(folder, "test_launcher.py").write_text(SUITE_TEST)
        path = os.pathsep.join((str(ROOT), str(ROOT / "controllers")))
        variables = {"PYTHONPATH": path, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "REPETITIONS": str(repetitions)}
        command = (sys.executable, "-m", "pytest", "-p", "kube32_sim.testing.plugin", *options)
        before = resource.getrusage(resource.RUSAGE_CHILDREN)
        started = time.perf_counter()
        subprocess.run(command, cwd=folder, env=os.environ | variables, stdout=subprocess.DEVNULL, check=False)
        after = resource.getrusage(resource.RUSAGE_CHILDREN)
        cpu = after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime
        return _Cost(time.perf_counter() - started, cpu, len(Path(folder, "runs").read_bytes()))


async def measure_exploration(bench: Bench) -> list[Measurement]:
    """Measure the duration of an exploration, and the CPU time that each of its runs adds to that of the test."""
    once = _run_example()
    repeated = _run_example(repetitions=2 if bench.quick else 6)
    own_cpu = (repeated.cpu - once.cpu) / (repeated.runs - once.runs)
    explored = _run_example(*EXPLORE, *(["--kube32-explore-max-runs=1"] if bench.quick else []))
    run_cpu = (explored.cpu - once.cpu) / (explored.runs - once.runs)
    note = f"{explored.runs} runs of {run_cpu:.2f} s CPU; the test itself takes {own_cpu:.2f} s"
    return [
        Measurement("explore", "exploring the launcher, 17 s limit", explored.wall, "s", 60),
        Measurement("explore-run", "CPU that a run adds to the test's own", run_cpu - own_cpu, "s", 0.2, note=note),
        _measure_suite(bench),
    ]


def _measure_suite(bench: Bench) -> Measurement:
    """Compare a run of a suite that creates its client at import with running pytest on that test alone."""
    alone = _run_example(*CLUSTER)
    explored = _run_example(*CLUSTER, *EXPLORE, f"--kube32-explore-max-runs={1 if bench.quick else 20}")
    run_cpu = (explored.cpu - alone.cpu) / (explored.runs - alone.runs)
    note = f"{explored.runs} runs of {run_cpu:.2f} s CPU; the test alone takes {alone.cpu:.2f} s"
    return Measurement("explore-suite", "CPU of a suite's run", run_cpu, "s", round(alone.cpu + 0.5, 2), note=note)
