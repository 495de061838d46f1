"""kube32's host simulator runs pods as a worker. tests/conformance/kube32_worker covers this without the program."""

import pytest

from tests.support.plugin import Suite
from tests.support.real_worker import find_program, read_firmware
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

PINS = """
from kube32_sim.testing import matching

# A worker has the pins 1 to 18 but not 19, and its channel 4 is pin 5. Its I2C bus 0 takes the pins 8 and 9.
REQUESTS = {
    "pin": {"gpio-5": 1},
    "its-channel": {"adc1-channel-4": 1},
    "absent": {"gpio-19": 1},
    "bus": {"i2c-bus-0": 1},
    "its-pin": {"gpio-8": 1},
    "many": {"gpio": 29},
    "one-too-many": {"gpio": 2},
    "last": {"gpio": 1},
}

def test_pins(kube32, workers):
    for name, requests in REQUESTS.items():
        amounts = {"memory": "16Ki"} | {f"esp32.io/{resource}": str(amount) for resource, amount in requests.items()}
        container = {"name": "main", "image": "wasm://embedded/echo", "resources": {"requests": amounts}}
        spec = {"nodeSelector": {"kubernetes.io/hostname": "desk"}, "containers": [container]}
        kube32.apply({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec})
        if kube32.get(f"pod/{name}")["spec"].get("nodeName"):
            kube32.wait_for(f"pod/{name}", "condition=Ready")
    bound = {pod["metadata"]["name"] for pod in kube32.list("pods") if pod["spec"].get("nodeName")}
    assert bound == {"pin", "bus", "many", "last"}

    kube32.delete("pod/pin")
    kube32.wait_for("pod/its-channel", "condition=Ready")
    assert matching({"status": {"phase": "Failed"}}) not in kube32.list("pods")
"""

SLOW_PODS = """
import yaml
from test_wasm_pods import DEPLOYMENT, JOB

def test_rollout(kube32, workers):
    deployment = yaml.safe_load(DEPLOYMENT)
    deployment["spec"]["progressDeadlineSeconds"] = 60
    probe = {"httpGet": {"port": 80}, "initialDelaySeconds": 5, "periodSeconds": 1}
    deployment["spec"]["template"]["spec"]["containers"][0]["readinessProbe"] = probe
    kube32.apply(deployment)
    kube32.wait_for("deployment/echo", "rollout")

def test_job(kube32, workers):
    job = yaml.safe_load(JOB)
    job["spec"] |= {"completions": 3, "activeDeadlineSeconds": 60}
    kube32.apply(job)
    kube32.wait_for("job/hello", "condition=Complete")
"""


@pytest.mark.parametrize("strict", ["false", "true"], ids=["default", "strict"])
def test_example_passes_without_a_warning(suite: Suite, pytester: pytest.Pytester, strict: str) -> None:
    write_wasm_project(suite)
    counts_restarts = read_firmware(find_program()) != "baseline"
    selection = [] if counts_restarts else ["-k", "not power_cut"]
    result = run_with_real_workers(pytester, f"-okube32_strict={strict}", *selection)
    result.assert_outcomes(passed=2 if counts_restarts else 1, warnings=0)


def test_drain_empties_a_worker(suite: Suite, pytester: pytest.Pytester) -> None:
    write_wasm_project(suite)
    suite.write(test_drain=DRAIN)
    run_with_real_workers(pytester, "test_drain.py").assert_outcomes(passed=1)


@pytest.mark.parametrize("strict", ["false", "true"], ids=["default", "strict"])
def test_worker_gets_only_the_pins_that_it_can_grant(suite: Suite, pytester: pytest.Pytester, strict: str) -> None:
    if read_firmware(find_program()) != "0.2":
        pytest.skip("a worker lists its pins since kube32 0.2.0")
    write_wasm_project(suite)
    suite.write(test_pins=PINS)
    run_with_real_workers(pytester, "test_pins.py", f"-okube32_strict={strict}").assert_outcomes(passed=1)


def test_healthy_pods_meet_their_deadlines(suite: Suite, pytester: pytest.Pytester) -> None:
    write_wasm_project(suite)
    suite.write(test_slow_pods=SLOW_PODS)
    run_with_real_workers(pytester, "test_slow_pods.py").assert_outcomes(passed=2)
