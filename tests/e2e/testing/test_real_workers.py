"""kube32's host simulator runs pods as a worker. tests/conformance/kube32_worker covers this without the program."""

import pytest

from tests.support.plugin import Suite
from tests.support.wasm_project import run_with_real_workers, write_wasm_project

pytestmark = pytest.mark.slow

DRAIN = """
import subprocess
from test_wasm_pods import DEPLOYMENT

def test_drain(kube32, workers):
    kube32.apply(DEPLOYMENT)
    [pod] = kube32.wait_for("pods", "condition=Ready", labels="app=echo")
    drained = pod["spec"]["nodeName"]

    subprocess.run(["kubectl", "drain", drained, "--timeout=60s"], check=True)

    [pod] = kube32.wait_for("pods", "condition=Ready", labels="app=echo")
    assert pod["spec"]["nodeName"] != drained
    assert [each["status"]["phase"] for each in kube32.list("checkpoints")] == ["Failed"]
    assert kube32.list("devices") == []
"""


@pytest.mark.parametrize("strict", ["false", "true"], ids=["default", "strict"])
def test_example_passes_without_a_warning(suite: Suite, pytester: pytest.Pytester, strict: str) -> None:
    write_wasm_project(suite)
    run_with_real_workers(pytester, f"-okube32_strict={strict}").assert_outcomes(passed=1, warnings=0)


def test_drain_empties_a_worker(suite: Suite, pytester: pytest.Pytester) -> None:
    write_wasm_project(suite)
    suite.write(test_drain=DRAIN)
    run_with_real_workers(pytester, "test_drain.py").assert_outcomes(passed=1)
