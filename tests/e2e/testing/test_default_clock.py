"""Test that programs that wait in real time work with the fixture's default clock."""

from __future__ import annotations

import pytest

from tests.support import programs
from tests.support.plugin import Suite

TESTS = """
import json
import os
import subprocess
import threading
import time
from datetime import UTC, datetime, timedelta

import pytest
from kubernetes import client, config

SPEC = {"restartPolicy": "Never", "containers": [{"name": "c", "image": "i"}]}
METADATA = {"annotations": {"sim.kube32.io/run-seconds": "0.2"}}
JOB = {
    "apiVersion": "batch/v1",
    "kind": "Job",
    "metadata": {"name": "work"},
    "spec": {"template": {"metadata": METADATA, "spec": SPEC}},
}


def test_polling_code_sees_a_job_finish(kube32):
    started = datetime.now(UTC) - timedelta(seconds=1)
    api = client.BatchV1Api(config.new_client_from_config())
    assert started <= api.create_namespaced_job("default", JOB).metadata.creation_timestamp <= datetime.now(UTC)
    for _ in range(1200):
        if api.read_namespaced_job("work", "default").status.succeeded:
            return
        time.sleep(0.05)
    pytest.fail("the Job did not finish")


def test_kubectl_wait(kube32):
    kube32.apply(JOB)
    subprocess.run(["kubectl", "wait", "--for=condition=Complete", "job/work", "--timeout=60s"], check=True)


@pytest.mark.kube32(profile="kubernetes")
def test_helm_install_waits(kube32, tmp_path):
    chart = tmp_path / "chart"
    (chart / "templates").mkdir(parents=True)
    (chart / "Chart.yaml").write_text("{apiVersion: v2, name: chart, version: 1.0.0}")
    (chart / "templates" / "job.yaml").write_text(json.dumps(JOB))
    command = [os.environ["TEST_HELM"], "install", "r", chart, "--wait", "--wait-for-jobs", "--timeout=60s"]
    subprocess.run(command, check=True, env=os.environ | {"HOME": str(tmp_path)})
    assert kube32.get("job/work")["status"]["succeeded"] == 1


def test_wait_for_gives_other_threads_real_time(kube32):
    timer = threading.Timer(0.2, kube32.apply, [JOB])
    timer.start()
    kube32.wait_for("job/work", "create")
    timer.join()
"""


@pytest.mark.slow
def test_unmodified_clients_can_wait(suite: Suite, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TEST_HELM", str(programs.HELM[max(programs.HELM)].path()))
    suite.write(test_clients=TESTS)
    suite.run().assert_outcomes(passed=4)


BLOCKED_TEST = """
import threading

from kube32_sim.features import external_kubelets


def test_blocked(kube32, capsys):
    external_kubelets.QUIET_WAIT = 0
    kube32.create({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "desk"}})
    advance = threading.Thread(target=kube32.advance, args=["2h"])
    advance.start()
    while advance.is_alive() and "message" not in kube32.get("clock/cluster")["status"]:
        advance.join(0.01)
    kube32.fault("desk", "stopped")
    advance.join()
"""


@pytest.mark.slow
def test_long_wait_for_a_heartbeat_is_shown_despite_capturing(suite: Suite) -> None:
    suite.write(test_blocked=BLOCKED_TEST)
    result = suite.run("--log-level=ERROR", "-o", "kube32_not_ready_timeout=10m", "-o", "kube32_eviction_timeout=20m")
    result.assert_outcomes(passed=1)
    result.stderr.fnmatch_lines(["kube32-sim: the clock is waiting for a heartbeat from node desk, *"])


DEBOUNCED_TESTS = """
import threading

import pytest


@pytest.fixture
def timer():
    timer = threading.Timer(300, print)
    yield timer
    timer.cancel()
    timer.join()


def test_beside_a_timer(kube32_session, timer):
    timer.start()
    kube32_session.advance("6m")
    assert timer.finished.is_set()


def test_alone(kube32_session):
    kube32_session.advance("6m")
    assert False


def test_without_a_skip(kube32_session, timer):
    timer.start()
    kube32_session.wait_for("node/esp32-node-01", "create")
    assert timer.finished.is_set()
"""


@pytest.mark.slow
def test_failure_after_a_skip_beside_a_thread_names_the_shared_clock(suite: Suite) -> None:
    suite.write(test_debounced=DEBOUNCED_TESTS)
    result = suite.run("-o", "kube32_reaction_time=0")
    result.assert_outcomes(failed=3)
    result.stdout.fnmatch_lines(["*_ test_beside_a_timer _*", "*timers were not skipped*", "*_ test_alone _*"])
    assert result.stdout.str().count("kube32_clock = shared") == 1
