"""Press Ctrl-C in a test that would wait for ever."""

import pytest

from tests.support.plugin import Suite

PROGRAM = """
import logging, signal, time, pytest
from kubernetes import client, config, watch

logging.disable()

def press_ctrl_c():
    signal.signal(signal.SIGINT, signal.default_int_handler)  # A background job would ignore the signal.
    signal.raise_signal(signal.SIGINT)

def run_large_pod():
    core = client.CoreV1Api(config.new_client_from_config())
    container = {"name": "main", "image": "app:1", "resources": {"requests": {"memory": "256Mi"}}}
    core.create_namespaced_pod("default", {"metadata": {"name": "large"}, "spec": {"containers": [container]}})
    print("waiting for the pod")
    for event in watch.Watch().stream(core.list_namespaced_pod, "default"):
        status = event["object"].status
        if status.phase == "Running":
            return
        if any(condition.reason == "Unschedulable" for condition in status.conditions or ()):
            press_ctrl_c()
"""
TESTS = {
    "test": "def test_it(kube32): run_large_pod()",
    "async-test": "@pytest.mark.asyncio\nasync def test_it(kube32): run_large_pod()",
    "fixture": "@pytest.fixture\ndef pod(kube32): run_large_pod()\ndef test_it(pod): pass",
}
REMEDY = '@pytest.mark.kube32(profile="kubernetes")'


@pytest.mark.sample(1)
@pytest.mark.parametrize("clock", ["ticking", "shared"])
@pytest.mark.parametrize("place", TESTS)
def test_ctrl_c_prints_the_report(suite: Suite, place: str, clock: str) -> None:
    suite.write(test_it=PROGRAM + TESTS[place])
    result = suite.run(f"-okube32_clock={clock}")
    assert result.ret == pytest.ExitCode.INTERRUPTED
    result.stdout.fnmatch_lines(
        ["-* kube32-sim: cluster of the kube32 fixture -*", f"*256Mi*{REMEDY}*", "!* KeyboardInterrupt !*"]
    )


@pytest.mark.slow
def test_remedy_ends_the_wait(suite: Suite) -> None:
    suite.write(test_it=f"{PROGRAM}\n{REMEDY}\n{TESTS['test']}")
    suite.run().assert_outcomes(passed=1)


@pytest.mark.slow
def test_ctrl_c_prints_the_output_of_a_script_and_the_skipped_time(suite: Suite) -> None:
    suite.write(
        board="import time; print('booted'); time.sleep(3600)",
        test_it=PROGRAM + "def test_it(kube32): kube32.start('board.py'); time.sleep(60); press_ctrl_c()",
    )
    suite.run("-okube32_clock=shared").stdout.fnmatch_lines(["*booted", "*of this test's time was skipped*"])


@pytest.mark.slow
def test_ctrl_c_respects_show_capture(suite: Suite) -> None:
    suite.write(test_it=PROGRAM + TESTS["test"])
    result = suite.run("--show-capture=no")
    assert result.ret == pytest.ExitCode.INTERRUPTED
    result.stdout.fnmatch_lines(["-* kube32-sim: cluster of the kube32 fixture -*"])
    result.stdout.no_fnmatch_line("waiting for the pod")


@pytest.mark.slow
def test_ctrl_c_adds_nothing_without_a_cluster(suite: Suite) -> None:
    suite.write(test_it=PROGRAM + "def test_it(): print('output'); press_ctrl_c()")
    result = suite.run()
    assert result.ret == pytest.ExitCode.INTERRUPTED
    result.stdout.no_fnmatch_line("---*")
