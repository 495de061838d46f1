"""Compare a test on a copy of a template with a test on an empty cluster.

The template has 50 large CRDs and five Deployments. To measure your own, set $TEMPLATE_MANIFESTS to the absolute path
of a directory of manifests.
"""

from statistics import median

from benchmarks.fixtures import run_tests
from benchmarks.measurement import Bench, Measurement

# The two kinds of test alternate, so that the machine's load affects both alike.
SUITE = """
import os
import pytest
from kube32_sim import Cluster
from benchmarks.clock import build_deployment
from benchmarks.repeated_work import build_large_crd

@pytest.fixture(scope="session")
def prepared():
    with Cluster(profile="kubernetes", clock="ticking") as cluster:
        if path := os.environ.get("TEMPLATE_MANIFESTS"):
            cluster.apply(path)
        else:
            for _ in range(50):
                cluster.create(build_large_crd())
            for name in "abcde":
                cluster.create(dict(build_deployment(1), metadata=dict(name=name)))
        cluster.advance("3m")
        yield cluster

@pytest.fixture
def kube32_template(prepared, number):
    return prepared if number % 2 else None

@pytest.mark.kube32(profile="kubernetes")
@pytest.mark.parametrize("number", range({count}))
def test_it(kube32, number): ...
"""


async def measure_template(bench: Bench) -> list[Measurement]:
    """Measure the CPU time of 300 tests on copies, and the memory that the last two thirds of them add."""
    pairs = max(3, bench.scale_count(300))
    tests = await run_tests(SUITE.format(count=2 * pairs), 2 * pairs)
    _, cpu, memory = zip(*tests, strict=True)
    empty, copied = median(cpu[::2]), median(cpu[1::2])
    warm = max(memory[: len(memory) // 3])
    note = f"{1000 * copied:.0f} ms and {1000 * empty:.0f} ms CPU"
    return [
        Measurement("template", "test on a template, relative to an empty cluster", copied / empty, "x", 3, note=note),
        Measurement(
            "template-memory",
            f"growth of peak memory over {pairs} copies",
            max(memory) - warm,
            "MB",
            20,
            note=f"from {warm:.0f} MB",
        ),
    ]
