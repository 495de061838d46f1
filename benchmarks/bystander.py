"""Benchmark what the pytest plugin costs a project that uses no Kubernetes client."""

import asyncio
import os
import resource
import statistics
import sys
import tempfile
from pathlib import Path

from benchmarks.fixtures import ROOT
from benchmarks.measurement import Bench, Measurement

PLUGIN = ("-p", "kube32_sim.testing.plugin")
KUBECONFIG = "apiVersion: v1\nclusters:\n- cluster:\n    server: https://cluster.invalid\n  name: production\n"
TESTS = "import pytest\n@pytest.mark.parametrize('number', range({count}))\ndef test_it(number): ...\n"
MANY_TESTS = 500


async def _run_project(home: str, *options: str) -> float:
    """Return the CPU milliseconds of a pytest run."""
    environment = {"PATH": os.environ["PATH"], "HOME": home, "PYTHONPATH": str(ROOT)}
    command = (sys.executable, "-m", "pytest", "-q", "--disable-plugin-autoload", "-p", "no:cacheprovider", *options)
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    process = await asyncio.create_subprocess_exec(*command, cwd=home, env=environment, stdout=asyncio.subprocess.PIPE)
    output, _ = await process.communicate()
    if process.returncode:
        raise RuntimeError(f"the suite failed: {output.decode()[-500:]}")
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return 1000 * (after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime)


def _write_project(home: Path, count: int) -> None:
    (home / ".kube").mkdir()
    (home / ".kube/config").write_text(KUBECONFIG)
    (home / "test_it.py").write_text(TESTS.format(count=count))


async def _measure_added_time(count: int, pairs: int) -> float:
    """Return the median difference between a run with the plugin and one without it."""
    with tempfile.TemporaryDirectory() as home:
        _write_project(Path(home), count)
        await _run_project(home, *PLUGIN)  # This compiles the modules.
        return statistics.median([await _run_project(home, *PLUGIN) - await _run_project(home) for _ in range(pairs)])


async def measure_bystander(bench: Bench) -> list[Measurement]:
    """Measure the CPU time that the plugin adds to a run and to each test, for a user who has a kubeconfig."""
    pairs = 1 if bench.quick else 15
    count = bench.scale_count(MANY_TESTS)
    for_one, for_many = [await _measure_added_time(each, pairs) for each in (1, 1 + count)]
    note = f"median of {pairs} pairs; each further test adds {(for_many - for_one) / count:.2f} ms"
    return [Measurement("bystander", "CPU time that the unused plugin adds to pytest", for_one, "ms", 50, note=note)]
