"""Benchmark what the guess of `kube32_isolate = auto` costs a project that does not use the simulator."""

import asyncio
import os
import resource
import sys
import tempfile
from pathlib import Path

from benchmarks.fixtures import OPTIONS, ROOT
from benchmarks.measurement import Bench, Measurement

MAX_RATIO = 1.5
FUNCTIONS = 20  # in each module
# The first module of each application, which all others import.
APPLICATIONS = {
    "a string": 'BOARD = "{word}"',
    "a string and the word fixture": 'BOARD = "{word}"\nfixture = None',
}
FUNCTION = """
def step{number}(depth):
    values = [len(BOARD) * each for each in range({number})]
    return sum(values) if depth == 0 else {callee}(depth - 1) + 1
"""
# This import is inside a function, because a long chain of imports would overflow Python's stack.
LAST_FUNCTION = """
def step{number}(depth):
    from app.module{previous} import step0
    return step0(depth)
"""
TESTS = """
import app.module{number}

def test_it():
    assert app.module{number}.step0(0) == 0
"""


def _write_project(folder: Path, size: int, first_module: str) -> None:
    """Write `size` modules and as many test files. Each module's functions lead to those of all earlier modules."""
    files = {"pytest.ini": "[pytest]", "app/__init__.py": first_module}
    for number in range(size):
        last = LAST_FUNCTION.format(number=FUNCTIONS, previous=max(number - 1, 0))
        functions = (FUNCTION.format(number=each, callee=f"step{each + 1}") for each in range(FUNCTIONS))
        files[f"app/module{number}.py"] = "\n".join(["from app import BOARD", *functions, last])
        files[f"test_{number}.py"] = TESTS.format(number=number)
    (folder / "app").mkdir(parents=True)
    for name, text in files.items():
        (folder / name).write_text(text)


async def _run_project(folder: Path) -> float:
    """Return the CPU seconds of a pytest run."""
    path = os.pathsep.join((str(ROOT), str(ROOT / "controllers")))
    environment = {**os.environ, "PYTHONPATH": path, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    environment.pop("PYTHONDONTWRITEBYTECODE", None)
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    process = await asyncio.create_subprocess_exec(
        sys.executable, "-m", "pytest", *OPTIONS, cwd=folder, env=environment, stdout=asyncio.subprocess.PIPE
    )
    output, _ = await process.communicate()
    if process.returncode:
        raise RuntimeError(f"the suite failed: {output.decode()[-500:]}")
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


async def _compare(bench: Bench, size: int, application: str) -> Measurement:
    with tempfile.TemporaryDirectory() as parent:
        folders = [Path(parent, word) for word in ("kube32", "esp32")]
        for folder in folders:
            _write_project(folder, size, APPLICATIONS[application].format(word=folder.name))
        # The first run compiles the project, so the best run is a later one, in which the guess has its largest share.
        runs = [[await _run_project(folder) for folder in folders] for _ in range(bench.runs)]
    with_word, without = (1000 * min(seconds) for seconds in zip(*runs, strict=True))
    title = f"pytest on {size} modules with {application}, against no word kube32"
    return Measurement("guess", title, with_word, "ms", MAX_RATIO * without, baseline=without)


async def measure_guess(bench: Bench) -> list[Measurement]:
    """Compare a project that has the word `kube32` with one that lacks it, at two sizes."""
    sizes = (10,) if bench.quick else (200, 800)
    return [await _compare(bench, size, application) for application in APPLICATIONS for size in sizes]
