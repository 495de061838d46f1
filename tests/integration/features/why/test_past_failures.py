"""Test that a failure which a workload has made up for is history, for `why` and for the dashboard."""

from contextlib import closing

import pytest

from kube32_sim import Cluster
from tests.support.explanations import explain
from tests.support.http import Http
from tests.support.objects import container, pod_template, with_kind, workload

EVICTED = {"status": {"phase": "Failed", "reason": "Evicted"}}


@pytest.fixture
def cluster():
    with Cluster(profile="kubernetes", clock="virtual", nodes=1) as cluster:
        yield cluster


@pytest.fixture
def api(cluster):
    with closing(Http(cluster.url)) as api:
        yield api


def job_spec(script, **fields):
    template = pod_template("task", restartPolicy="Never", containers=[container(command=["sh", "-c", script])])
    return {"template": template, **fields}


def apply_batch(cluster, kind, spec):
    cluster.apply({"apiVersion": "batch/v1", "kind": kind, "metadata": {"name": "task"}, "spec": spec})


def evict_only_pod(cluster, api):
    [pod] = cluster.list("pods")
    api("PATCH", f"/api/v1/namespaces/default/pods/{pod['metadata']['name']}/status", EVICTED)
    cluster.advance(60)
    return pod["metadata"]["name"]


def list_verdicts(api, group, plural):
    items = api.get(f"/apis/{group}/v1/namespaces/default/{plural}?simSummary=true")["items"]
    return [item["summary"]["verdict"] for item in items]


@pytest.mark.parametrize(("kind", "group"), [("Deployment", "apps"), ("Job", "batch")])
def test_failed_pod_that_was_replaced_is_only_a_note(cluster, api, kind, group):
    if kind == "Job":
        apply_batch(cluster, "Job", job_spec("sleep 20"))
    else:
        cluster.apply(with_kind(kind, workload("task", replicas=1)))
    cluster.advance(5)
    name = evict_only_pod(cluster, api)

    for status in (explain(cluster, kind, "task"), explain(cluster, "Node", "linux-0")):
        assert "problems" not in status
        assert f"earlier, pod {name} failed" in status["notes"]
    assert [verdict["superseded"] for verdict in list_verdicts(api, group, f"{kind.lower()}s")] == [[name]]
    assert explain(cluster, "Pod", name)["problems"] == ["Failed: Evicted"]


def test_failed_pod_is_a_problem_until_its_replacement_is_ready(cluster, api):
    cluster.apply(with_kind("Deployment", workload("task", replicas=1)))
    cluster.advance(5)
    api("PATCH", "/api/v1/nodes/linux-0", {"spec": {"unschedulable": True}})
    name = evict_only_pod(cluster, api)
    assert f"pod {name}: Failed: Evicted" in explain(cluster, "Deployment", "task")["problems"]


def test_warning_event_of_a_recovered_workload_is_only_a_note(cluster, api):
    daemon_set = workload("task")
    daemon_set["spec"].pop("replicas", None)
    cluster.apply(with_kind("DaemonSet", daemon_set))
    cluster.advance(5)
    evict_only_pod(cluster, api)
    status = explain(cluster, "DaemonSet", "task")
    assert "problems" not in status
    assert status["notes"][0].startswith("earlier, Event FailedDaemonPod: ")


def test_failed_job_shows_the_log_of_its_latest_pod(cluster):
    apply_batch(cluster, "Job", job_spec("echo broken; exit 1", backoffLimit=4))
    cluster.advance("10m")
    latest = max(cluster.list("pods"), key=lambda pod: pod["metadata"]["creationTimestamp"])
    assert [log["pod"] for log in explain(cluster, "Job", "task")["logs"]] == [latest["metadata"]["name"]]


def test_failed_run_is_no_alarm_once_a_later_one_has_ended(cluster, api):
    def run_once(script):
        template = {"spec": job_spec(script, backoffLimit=0)}
        apply_batch(cluster, "CronJob", {"schedule": "* * * * *", "jobTemplate": template})
        cluster.advance(70)
        return list_verdicts(api, "batch", "jobs")[0]

    assert run_once("false")["tone"] == "bad"
    first_run = run_once("true")
    assert first_run["tone"] == "done"
    assert first_run["text"] == "An earlier run · BackoffLimitExceeded"
    assert "problems" not in explain(cluster, "Node", "linux-0")
