"""Test the warning about a read that real kube32 would reject."""

from contextlib import closing
from http.client import HTTPConnection

import pytest

from kube32_sim import Cluster
from kube32_sim.cluster.engine import Engine
from tests.support.handles import get_engine
from tests.support.objects import job, pod_template
from tests.support.wire import request_once

JOBS = "/apis/batch/v1/namespaces/default/jobs"


@pytest.fixture
async def cluster():
    async with Engine(clock="virtual") as cluster:
        yield cluster


async def test_read_of_a_job_status_succeeds_with_a_warning(api):
    await api("POST", JOBS, job("measure", pod_template("measure", restartPolicy="Never")))
    response = await api("GET", f"{JOBS}/measure/status")
    assert response.status == 200
    assert response.headers["warning"] == [
        '299 - "kube32 before 0.2 does not serve jobs/status, so real boards would reject this request; '
        'read the object itself, which includes its status; use --firmware 0.2 for newer boards"'
    ]


async def test_list_with_an_overlong_selector_gets_a_warning(api):
    response = await api("GET", "/api/v1/pods?labelSelector=" + ",".join(["app"] * 1100))
    assert "limits the request line and headers" in response.header("Warning")


@pytest.mark.parametrize(
    ("path", "problem"),
    [
        ("/api/v1/endpoints?watch=true", "does not support watch on endpoints"),
        ("/api/v1/watch/nodes", "does not serve /watch/ paths"),
    ],
)
def test_refused_watch_is_reported_while_it_is_still_open(path, problem, caplog):
    with Cluster(clock="virtual") as cluster, closing(HTTPConnection("127.0.0.1", get_engine(cluster).port)) as client:
        request_log = get_engine(cluster).history.log_requests()
        client.request("GET", path)
        assert problem in client.getresponse().getheader("Warning", "")
        cluster.list("nodes")  # The server finishes its current step before it answers this.
        (warning,) = [text for text in request_log.pop_warnings() if "deprecated" not in text]
        assert problem in warning
        assert problem in caplog.text


async def test_refused_watch_is_logged_once(caplog):
    async with Engine(clock="real", nodes=0) as cluster:
        await request_once(cluster.port, "GET", "/api/v1/endpoints?watch=1&timeoutSeconds=1")
    assert caplog.text.count("does not support watch on endpoints") == 1


async def test_served_reads_and_reads_of_other_kinds_get_no_warning(api):
    for path in (JOBS, "/api/v1/nodes/esp32-node-01/status", "/apis/apps/v1/replicasets"):
        response = await api("GET", path)
        assert response.status == 200
        assert not response.header("Warning")


async def test_kubernetes_profile_does_not_warn_about_reads():
    async with Engine(clock="virtual", profile="kubernetes", nodes=0) as cluster:
        assert not (await request_once(cluster.port, "GET", "/api/v1/namespaces/default/status")).header("Warning")
