"""Test the verdicts about Services and workloads, as the dashboard receives them."""

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from kube32_sim import Cluster
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.features.why.verdicts import _judge_job, _judge_rollout
from tests.support.http import Http
from tests.support.objects import container, deployment, pod, service
from tests.support.servers import ADMIN_TOKEN, admin_token_file, running_server

CORE = "/api/v1/namespaces/default"
DEPLOYMENTS = "/apis/apps/v1/namespaces/default/deployments"
CRON_JOBS = "/apis/batch/v1/namespaces/default/cronjobs"
STALLED = {"type": "Progressing", "status": "False", "reason": "ProgressDeadlineExceeded"}
JOB_FAILED = {"type": "Failed", "status": "True", "reason": "BackoffLimitExceeded"}
THREE = {"replicas": 3}
OUTDATED_DAEMONS = {"desiredNumberScheduled": 500, "currentNumberScheduled": 500, "numberReady": 498}
PARTITIONED = {"replicas": 3, "updateStrategy": {"rollingUpdate": {"partition": 2}}}


def counts(current: int, updated: int, available: int) -> JsonObject:
    return {"replicas": current, "updatedReplicas": updated, "readyReplicas": available, "availableReplicas": available}


@pytest.mark.parametrize(
    ("kind", "spec", "status", "expected"),
    [
        ("Deployment", THREE, counts(3, 3, 3), "3/3 good: Available"),
        ("Deployment", THREE, counts(3, 3, 1), "1/3 waiting: Waiting for 2 to be available"),
        ("Deployment", THREE, counts(4, 1, 3), "3/3 waiting: Rolling out"),
        ("Deployment", THREE, counts(4, 3, 3), "3/3 waiting: Rolling out: 1 old pod left"),
        ("Deployment", THREE, {**counts(4, 1, 3), "conditions": [STALLED]}, "3/3 bad: ProgressDeadlineExceeded"),
        ("Deployment", THREE, {"observedGeneration": 1}, "0/3 waiting: Waiting for the controller"),
        ("Deployment", {"replicas": 0}, {"observedGeneration": 2}, "0/0 good: No pods desired"),
        ("ReplicaSet", THREE, counts(3, 0, 3), "3/3 good: Available"),
        ("DaemonSet", {}, {"observedGeneration": 2}, "0/0 waiting: No node is eligible"),
        ("StatefulSet", PARTITIONED, counts(3, 1, 3), "3/3 good: Available"),
        ("DaemonSet", {}, {"desiredNumberScheduled": 2}, "0/2 waiting: Waiting for 2 to be available"),
        ("DaemonSet", {}, OUTDATED_DAEMONS, "498/500 waiting: Rolling out"),
        ("Job", {"completions": 4}, {"succeeded": 1, "active": 2, "failed": 1}, "1/4 waiting: Not finished"),
        ("Job", {}, {"conditions": [JOB_FAILED]}, "0/1 bad: BackoffLimitExceeded"),
    ],
)
def test_status_of_a_workload_is_judged_as_by_kubectl(
    kind: str, spec: JsonObject, status: JsonObject, expected: str
) -> None:
    workload = {"metadata": {"generation": 2}, "spec": spec, "status": status}
    verdict = _judge_job(workload) if kind == "Job" else _judge_rollout(kind, workload, 0)
    assert f"{verdict.done}/{verdict.total} {verdict.tone}: {verdict.text}" == expected


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    with Cluster(profile="kubernetes", clock="virtual") as running:
        yield running


@pytest.fixture
def api(cluster: Cluster) -> Iterator[Http]:
    with closing(Http(cluster.url)) as http:
        yield http


def read_verdict(api: Http, path: str) -> JsonObject:
    return dict(api.get(f"{path}?simSummary=true")["summary"]["verdict"])


def explain(api: Http, kind: str, name: str) -> JsonObject:
    spec = {"object": {"kind": kind, "name": name}}
    return dict(api.post("/apis/sim.kube32.io/v1alpha1/explanations", {"spec": spec})["status"])


@pytest.mark.parametrize(
    ("targets", "tone", "headline"),
    [
        ([80], "good", "1 ready endpoint"),
        ([80, "nope"], "waiting", "1 ready endpoint"),
        (["nope"], "bad", "no ready endpoints"),
    ],
)
def test_service_needs_each_target_port(
    cluster: Cluster, api: Http, targets: list[int | str], tone: str, headline: str
) -> None:
    api.post(f"{CORE}/pods", pod("web", labels={"app": "web"}))
    ports = [{"name": f"p{number}", "port": number, "targetPort": target} for number, target in enumerate(targets, 1)]
    api.post(f"{CORE}/services", {"metadata": {"name": "web"}, "spec": {"selector": {"app": "web"}, "ports": ports}})
    cluster.advance("20s")
    verdict = read_verdict(api, f"{CORE}/services/web")
    assert verdict["tone"] == tone
    assert verdict["headline"] == headline
    assert explain(api, "Service", "web")["summary"] == headline


def test_service_that_publishes_a_crashing_pod_is_down(cluster: Cluster, api: Http) -> None:
    api.post(f"{CORE}/pods", pod("db", labels={"app": "db"}, spec={"containers": [container(command=["false"])]}))
    spec = {"selector": {"app": "db"}, "clusterIP": "None", "publishNotReadyAddresses": True}
    api.post(f"{CORE}/services", {"metadata": {"name": "db"}, "spec": spec})
    cluster.advance("20s")
    verdict = read_verdict(api, f"{CORE}/services/db")
    assert verdict["tone"] == "bad"
    assert verdict["text"] == "1 endpoint not ready"


def test_endpoint_on_an_unreachable_node_counts_once(cluster: Cluster, api: Http) -> None:
    api.post(f"{CORE}/pods", pod("web", labels={"app": "web"}, spec={"nodeName": "linux-0"}))
    api.post(f"{CORE}/services", service("web", {"app": "web"}))
    cluster.advance("20s")
    api("PATCH", "/api/v1/nodes/linux-0", {"metadata": {"annotations": {"sim.kube32.io/fault": "stopped"}}})
    cluster.advance("2m")
    assert read_verdict(api, f"{CORE}/services/web")["text"] == "1 endpoint on unreachable node linux-0"


@pytest.mark.parametrize(
    ("path", "obj"), [(DEPLOYMENTS, deployment("web")), (f"{CORE}/services", service("web", {"app": "web"}))]
)
def test_object_that_a_finalizer_holds_is_being_deleted(api: Http, path: str, obj: JsonObject) -> None:
    api.post(path, obj | {"metadata": {"name": "web", "finalizers": ["example.com/hold"]}})
    api("DELETE", f"{path}/web")
    verdict = read_verdict(api, f"{path}/web")
    assert verdict["tone"] == "waiting"
    assert verdict["text"] == "Being deleted: waiting for finalizer example.com/hold"


@pytest.mark.parametrize(("script", "text"), [("true", "Scheduled"), ("false", "Latest Job: BackoffLimitExceeded")])
def test_cron_job_is_judged_by_its_latest_job(cluster: Cluster, api: Http, script: str, text: str) -> None:
    template = {"spec": {"containers": [container(command=["sh", "-c", script])], "restartPolicy": "Never"}}
    spec = {"schedule": "*/5 * * * *", "jobTemplate": {"spec": {"backoffLimit": 0, "template": template}}}
    api.post(CRON_JOBS, {"metadata": {"name": "report"}, "spec": spec})
    cluster.advance("7m")
    assert read_verdict(api, f"{CRON_JOBS}/report")["text"] == text
    assert explain(api, "CronJob", "report")["summary"] == "schedule */5 * * * *, 0 active"


def test_cron_job_whose_pods_are_refused_is_not_well(cluster: Cluster, api: Http) -> None:
    api.post(f"{CORE}/resourcequotas", {"metadata": {"name": "none"}, "spec": {"hard": {"pods": "0"}}})
    template = {"spec": {"containers": [container()], "restartPolicy": "Never"}}
    spec = {"schedule": "*/5 * * * *", "jobTemplate": {"spec": {"template": template}}}
    api.post(CRON_JOBS, {"metadata": {"name": "report"}, "spec": spec})
    cluster.advance("7m")
    verdict = read_verdict(api, f"{CRON_JOBS}/report")
    assert verdict["tone"] == "waiting"
    assert verdict["text"] == "Latest Job: Not finished"


def test_verdicts_reveal_nothing_that_the_user_may_not_list(tmp_path: Path) -> None:
    tokens = admin_token_file(tmp_path)
    tokens.write_text(f"{tokens.read_text()}ben-token,ben,2\n")
    options = ("--clock", "virtual", "--authorization-mode=RBAC", f"--token-file={tokens}")
    with running_server(tmp_path, *options, token=ADMIN_TOKEN) as server, closing(server.http()) as admin:
        rbac, named = "/apis/rbac.authorization.k8s.io/v1", {"metadata": {"name": "ben"}}
        rule = {"apiGroups": ["*"], "resources": ["services", "deployments"], "verbs": ["get", "list"]}
        admin.post(f"{rbac}/clusterroles", {**named, "rules": [rule]})
        role, user = ({"kind": kind, "name": "ben"} for kind in ("ClusterRole", "User"))
        admin.post(f"{rbac}/clusterrolebindings", {**named, "roleRef": role, "subjects": [user]})
        web = deployment("web")
        web["spec"]["template"]["spec"]["nodeSelector"] = {"no": "where"}
        admin.post(DEPLOYMENTS, web)
        admin.post("/apis/sim.kube32.io/v1alpha1/clocks/cluster/advance", {"spec": {"duration": "5s"}})
        assert read_verdict(admin, f"{DEPLOYMENTS}/web")["text"].startswith("Unschedulable (1 pod)")
        with closing(Http(server.url, "ben-token")) as ben:
            assert read_verdict(ben, f"{DEPLOYMENTS}/web")["text"] == "Waiting for 1 to be available"
            summary = ben.get(f"{CORE}/services/kubernetes?simSummary=true")["summary"]
        assert summary["verdict"] == {
            "tone": "done",
            "text": "Endpoints unknown",
            "done": 0,
            "total": 0,
            "headline": "",
            "superseded": [],
        }
        assert "endpoints" not in summary


def test_verdict_does_not_repeat_its_headline(cluster: Cluster, api: Http) -> None:
    template = {"spec": {"containers": [container(command=["true"])], "restartPolicy": "Never"}}
    jobs = "/apis/batch/v1/namespaces/default/jobs"
    api.post(jobs, {"metadata": {"name": "once"}, "spec": {"template": template}})
    cluster.advance("20s")
    verdict = read_verdict(api, f"{jobs}/once")
    assert verdict["headline"].startswith("Complete, 1 of 1 completion")
    assert verdict["text"] == ""


def test_replication_controller_is_judged_and_explained(cluster: Cluster, api: Http) -> None:
    spec = {"replicas": 2, "template": deployment("old")["spec"]["template"]}
    api.post(f"{CORE}/replicationcontrollers", {"metadata": {"name": "old"}, "spec": spec})
    cluster.advance("20s")
    assert read_verdict(api, f"{CORE}/replicationcontrollers/old")["text"] == "Available"
    assert explain(api, "ReplicationController", "old")["summary"] == "2 of 2 replicas ready"
