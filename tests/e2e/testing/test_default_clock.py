"""Test that programs that wait in real time work with the fixture's default clock."""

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

from kube32_sim.features.clock import external_kubelets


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
    result = suite.run("-o", "kube32_reaction_time=0", "-o", "kube32_clock=ticking")
    result.assert_outcomes(failed=3, warnings=0)
    result.stdout.fnmatch_lines(["*_ test_beside_a_timer _*", "*timers were not skipped*", "*_ test_alone _*"])
    assert result.stdout.str().count("kube32_clock = shared") == 1


SKIPPING_TESTS = """
import asyncio, subprocess, sys, threading

import pytest

audit_events = set()
sys.addaudithook(lambda event, _: audit_events.add(event))


@pytest.fixture
def thread():
    stop = threading.Event()
    thread = threading.Thread(target=stop.wait)
    thread.start()
    yield
    stop.set()
    thread.join()


def test_warned_once_for_two_clusters(kube32, kube32_session, thread):
    kube32.advance("20s")
    kube32.advance("20s")
    kube32_session.advance("20s")


def test_warned_in_a_wait(kube32, thread):
    kube32.fault("esp32-node-02", "stopped")
    kube32.wait_for("node/esp32-node-02", "condition=Ready=Unknown")


def test_warned_of_a_process(kube32):
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE):
        kube32.advance("20s")


@pytest.mark.parametrize("blocks", [False, True])
def test_warned_of_a_task(kube32, blocks):
    async def main():
        task = asyncio.create_task(asyncio.sleep(600))
        if blocks:
            kube32.advance("20s")
        else:
            await asyncio.wait_for(kube32.aio.advance("20s"), 600)

    asyncio.run(main())


def test_warned_of_a_thread_with_a_name_like_a_tools(kube32):
    timer = threading.Timer(600, print)
    timer.name = "sqlite_writer"
    timer.start()
    try:
        kube32.advance("20s")
    finally:
        timer.cancel()
        timer.join()


def test_silent_under_a_timeout(kube32):
    asyncio.run(asyncio.wait_for(kube32.aio.advance("20s"), 600))


class TestCopy:
    @pytest.fixture
    def kube32_template(self, kube32_factory, options):
        return kube32_factory(**options)

    @pytest.mark.parametrize("options", [{}, {"clock": "ticking"}], ids=["warned", "silent"])
    def test_template_chooses(self, kube32, thread):
        kube32.advance("20s")


def test_silent_beside_the_threads_of_tools(kube32_session, kube32_factory, tmp_path):
    kube32_factory(store=f"sqlite:{tmp_path}/db")
    kube32_session.advance("20s")


def test_silent_beside_an_older_thread(thread, kube32):
    kube32.advance("20s")


def test_silent_without_a_skip(kube32, thread):
    kube32.advance(0)
    kube32.wait_for("node/esp32-node-01", "create")


@pytest.mark.kube32(clock="ticking")
def test_silent_with_a_marker(kube32, thread):
    kube32.advance("20s")


def test_no_audit_hook_is_installed(kube32):
    assert "sys.addaudithook" not in audit_events
"""


@pytest.mark.slow
def test_skip_beside_other_code_warns_until_a_clock_is_chosen(suite: Suite) -> None:
    suite.write(test_skips=SKIPPING_TESTS)
    result = suite.run("-okube32_reaction_time=0", "-Werror", "-n1", "--timeout=600", "--timeout-method=thread")
    result.assert_outcomes(passed=14, warnings=7)
    result.stdout.fnmatch_lines(
        [
            "*::test_warned_once_for_two_clusters",
            "*::test_warned_in_a_wait",
            "*::test_template_chooses?warned?",
            "*ApiWarning: * of thread 'Thread (wait)' stayed *kube32_clock = shared*kube32_clock = ticking*",
            "*ApiWarning: * of process 'cat' stayed *",
            "*ApiWarning: * of task 'sleep' stayed *",
            "*ApiWarning: * of thread 'sqlite_writer' stayed *",
        ]
    )
    assert result.stdout.str().count("ApiWarning") == 4


POOL_TESTS = """
import asyncio, threading

def test_finished_job(kube32):
    async def main():
        await asyncio.to_thread(print)  # kubernetes.aio reads its kubeconfig like this.
        await kube32.aio.advance("20s")

    asyncio.run(main())

def test_running_job(kube32):
    async def main():
        stop = threading.Event()
        asyncio.get_running_loop().run_in_executor(None, stop.wait, 600)
        await kube32.aio.advance("20s")
        stop.set()

    asyncio.run(main())
"""


@pytest.mark.slow
def test_skip_beside_a_pools_thread_warns_only_during_a_job(suite: Suite) -> None:
    suite.write(test_pool=POOL_TESTS)
    result = suite.run()
    result.assert_outcomes(passed=2, warnings=1)
    result.stdout.fnmatch_lines(["*::test_running_job", "*ApiWarning: * of thread 'asyncio_0' stayed *"])
