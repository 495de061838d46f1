"""Benchmark the per-test overhead of the `kube32` fixture."""

import asyncio
import os
import statistics
import tempfile
from pathlib import Path

from benchmarks.measurement import Bench, Measurement
from benchmarks.processes import find_interpreter

ROOT = Path(__file__).resolve().parent.parent
SUITE = """
import pytest

@pytest.mark.kube32(profile="{profile}")
@pytest.mark.parametrize("number", range({count}))
def test_it(kube32, number): ...
"""
TIMING_PLUGIN = """
import time
import psutil
import pytest

@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item):
    wall, cpu = time.perf_counter(), time.process_time()
    result = yield
    print("took", time.perf_counter() - wall, time.process_time() - cpu, psutil.Process().memory_info().rss / 2**20)
    return result
"""
COPYING_SUITE = """
import copy
import pytest

POD = {{"spec": {{"containers": [{{"name": str(number), "args": ["a", "b"]}} for number in range(10)]}}}}

def test_first({fixture}): ...

@pytest.mark.parametrize("number", range({count}))
def test_copy(number):
    for _ in range(1000):
        copy.deepcopy(POD)
"""
OPTIONS = ("-q", "-s", "-p", "no:cacheprovider", "-p", "no:schemathesis", "-p", "kube32_sim.testing.plugin")


def _write_suite(folder: Path, source: str) -> None:
    for name, text in (
        ("pytest.ini", "[pytest]\n"),
        ("conftest.py", TIMING_PLUGIN),
        ("test_it.py", source),
    ):
        (folder / name).write_text(text)


async def run_suite(count: int, profile: str = "kube32", *options: str) -> list[tuple[float, float]]:
    """Return the (wall, CPU) seconds of each test but the first, including pytest's overhead."""
    tests = await run_tests(SUITE.format(count=count, profile=profile), count, *options)
    return [(wall, cpu) for wall, cpu, _ in tests[1:]]


async def run_tests(source: str, count: int, *options: str, root: Path = ROOT) -> list[tuple[float, ...]]:
    """Run a module of `count` tests. Return the wall and CPU seconds of each, and the resident megabytes after it."""
    output = await run_pytest(source, *options, root=root)
    lines = [line.partition("took ")[2].split() for line in output.splitlines() if "took " in line]
    if len(lines) != count:
        raise RuntimeError(f"the suite did not run {count} tests: {output[-500:]}")
    return [tuple(map(float, line)) for line in lines]


async def run_pytest(source: str, *options: str, root: Path = ROOT) -> str:
    """Run a module of tests, and return the output."""
    with tempfile.TemporaryDirectory() as folder:
        _write_suite(Path(folder), source)
        path = os.pathsep.join((str(root), str(root / "controllers")))
        environment = {**os.environ, "PYTHONPATH": path, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
        command = (find_interpreter(root), "-m", "pytest", *OPTIONS, *options)
        pipe = asyncio.subprocess.PIPE
        process = await asyncio.create_subprocess_exec(*command, cwd=folder, env=environment, stdout=pipe)
        output, _ = await process.communicate()
    if process.returncode:
        raise RuntimeError(f"the suite failed: {output.decode()[-500:]}")
    return output.decode()


async def measure_fixture_overhead(bench: Bench) -> list[Measurement]:
    """Measure the median duration of an empty test that uses the fixture."""
    runs = [await run_suite(bench.scale_count(200)) for _ in range(bench.runs)]
    walls = [statistics.median(wall for wall, _ in run) for run in runs]
    cpus = [statistics.median(cpu for _, cpu in run) for run in runs]
    note = f"median of {len(runs[0])}, the best of {len(runs)}; {1000 * min(cpus):.1f} ms CPU"
    title = "empty test with the kube32 fixture, two boards"
    return [Measurement("fixture", title, 1000 * min(walls), "ms", 30, note=note)]


async def measure_isolation_overhead(bench: Bench) -> list[Measurement]:
    """Measure the CPU time that isolation adds to a test, in a suite that has imported the official clients."""

    async def measure(setting: str) -> float:
        imports = ("--assert=plain", "-p", "kubernetes", "-p", "kubernetes_asyncio")
        run = await run_suite(bench.scale_count(100), "kube32", *imports, "-o", f"kube32_isolate={setting}")
        return 1000 * statistics.median(cpu for _, cpu in run)

    # Run both suites at once, so that other load on the machine affects them alike.
    pairs = [await asyncio.gather(measure("true"), measure("false")) for _ in range(bench.runs)]
    added = statistics.median(isolated - plain for isolated, plain in pairs)
    note = ", ".join(f"{isolated:.1f} against {plain:.1f}" for isolated, plain in pairs)
    return [Measurement("isolation", "CPU time that isolation adds to a test", added, "ms", 5, note=note)]


async def measure_later_tests(bench: Bench) -> list[Measurement]:
    """Measure whether a fixture slows down later tests. `copy.deepcopy` would show an audit hook that it has left."""
    count = bench.scale_count(50)

    async def measure(fixture: str) -> float:
        tests = await run_tests(COPYING_SUITE.format(fixture=fixture, count=count), count + 1)
        return 1000 * statistics.median(cpu for _, cpu, _ in tests[1:])

    pairs = [await asyncio.gather(measure("kube32"), measure("")) for _ in range(bench.runs)]
    after, plain = sorted(pairs, key=lambda pair: pair[0] / pair[1])[len(pairs) // 2]
    title = "1,000 deep copies after a fixture, against none"
    return [Measurement("later-tests", title, after, "ms", 1.1 * plain, baseline=plain)]
