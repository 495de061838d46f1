"""Test in new processes, where clients are slow to start, that programs react during one advance."""

import pytest

from tests.support.plugin import Suite

pytestmark = pytest.mark.slow

PROGRAMS = """
import sys, threading, time

def create_job(number):
    from kubernetes import client, config
    pod = {"restartPolicy": "Never", "containers": [{"name": "main", "image": "etl:1"}]}
    job = {"metadata": {"name": f"etl-{number}"}, "spec": {"backoffLimit": 0, "template": {"spec": pod}}}
    try:
        client.BatchV1Api(config.new_client_from_config()).create_namespaced_job("default", job)
    except client.ApiException as error:
        assert error.status == 409

def replace_if_failed(name, failed):
    if failed:
        create_job(int(name.removeprefix("etl-")) + 1)

def watcher(stop):
    from kubernetes import client, config, watch
    api = client.BatchV1Api(config.new_client_from_config())
    while not stop.is_set():
        for event in watch.Watch().stream(api.list_namespaced_job, "default", timeout_seconds=2):
            replace_if_failed(event["object"].metadata.name, event["object"].status.failed)

def poller(stop):
    from kubernetes import client, config
    api = client.BatchV1Api(config.new_client_from_config())
    while not stop.is_set():
        last = api.list_namespaced_job("default").items[-1]
        replace_if_failed(last.metadata.name, last.status.failed)
        time.sleep(0.5)

def operator(stop):
    import asyncio, kopf

    @kopf.on.event("jobs")
    def on_job(name, status, **_):
        replace_if_failed(name, status.get("failed"))

    asyncio.run(kopf.operator(standalone=True, identity="test", namespaces=["default"], stop_flag=stop))

if __name__ == "__main__":
    globals()[sys.argv[1]](threading.Event())
"""
TEST = """
import subprocess, sys, threading
import programs

def test_jobs(kube32, request):
    kube32.set_behavior(image="etl:*", duration="20s", exit_code=1)
    pod = dict(restartPolicy="Never", containers=[dict(name="main", image="etl:1")])
    spec = dict(backoffLimit=0, template=dict(spec=pod))
    kube32.apply(dict(apiVersion="batch/v1", kind="Job", metadata=dict(name="etl-1"), spec=spec))
    if {in_process}:
        process = subprocess.Popen([sys.executable, programs.__file__, "{program}"])
        request.addfinalizer(process.wait)
        request.addfinalizer(process.kill)
    else:
        stop = threading.Event()
        thread = threading.Thread(target=programs.{program}, args=[stop])
        thread.start()
        request.addfinalizer(thread.join)
        request.addfinalizer(stop.set)
    kube32.advance("55s")
    assert len(kube32.list("jobs")) == 3
"""


@pytest.mark.parametrize(
    ("program", "runs_as"),
    [("watcher", "thread"), ("poller", "process"), ("operator", "thread"), ("operator", "process")],
)
def test_program_replaces_as_many_jobs_as_in_real_time(suite: Suite, program: str, runs_as: str) -> None:
    suite.write(programs=PROGRAMS, test_jobs=TEST.format(program=program, in_process=runs_as == "process"))
    suite.run().assert_outcomes(passed=1)


def test_report_gives_the_clocks_lead_only_if_a_client_has_read_leases_after_a_skip(suite: Suite) -> None:
    suite.write(
        test_leases="""
from urllib.request import urlopen
import pytest

@pytest.mark.parametrize(("skip", "path"), [
    ("6m", "/apis/coordination.k8s.io/v1/leases"), ("0s", "/apis/coordination.k8s.io/v1/leases"), ("6m", "/api/v1/pods")
])
def test_age(kube32, skip, path):
    kube32.advance(skip)
    urlopen(kube32.url + path).close()
    assert False
"""
    )
    result = suite.run()
    result.assert_outcomes(failed=3)
    result.stdout.re_match_lines([r".*the cluster's clock is (6m|5m5).* ahead of the system's.*kube32_clock = shared"])
    assert result.stdout.str().count("a client has read Leases") == 1
