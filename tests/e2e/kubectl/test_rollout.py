"""Test kubectl rollout, scale and wait."""

import json

import pytest

from tests.support.kubectl import Kubectl
from tests.support.objects import sized_deployment, with_kind, workload
from tests.support.servers import FAST, running_server
from tests.support.text import rows


@pytest.fixture(scope="module")
def upstream_kubectl(tmp_path_factory):
    directory = tmp_path_factory.mktemp("upstream")
    with running_server(directory, "--profile", "kubernetes", *FAST) as server:
        yield Kubectl(server.kubeconfig, directory, "default")


def test_rollout_status_and_wait_succeed_once_deployment_is_available(kubectl):
    kubectl("create", "deployment", "web", "--image=web:1", "--replicas=3")
    status = kubectl("rollout", "status", "deployment/web")
    assert status.endswith('deployment "web" successfully rolled out\n')
    assert kubectl("wait", "--for=condition=Available", "deployment/web") == ("deployment.apps/web condition met\n")
    (row,) = rows(kubectl("get", "deployment", "web"))
    assert (row["NAME"], row["READY"], row["UP-TO-DATE"], row["AVAILABLE"]) == ("web", "3/3", "3", "3")


@pytest.mark.slow
def test_rollout_status_waits_for_new_pods(kubectl):
    kubectl("create", "deployment", "web", "--image=web:1")
    with kubectl.streaming("rollout", "status", "deployment/web") as lines:
        lines.wait_for(lambda line: "successfully rolled out" in line, "end of the rollout")
        kubectl("set", "image", "deployment/web", "web=web:2")
    assert kubectl("rollout", "status", "deployment/web").endswith("successfully rolled out\n")
    assert kubectl("get", "pods", "-l", "app=web", "-o", "jsonpath={.items[*].spec.containers[0].image}") == "web:2"


@pytest.mark.slow
def test_rollout_restart_replaces_the_pods(kubectl):
    kubectl("create", "deployment", "web", "--image=web:1")
    kubectl("rollout", "status", "deployment/web")
    (old,) = kubectl("get", "pods", "-o", "name").split()
    assert kubectl("rollout", "restart", "deployment/web") == "deployment.apps/web restarted\n"
    kubectl("wait", "--for=delete", old)
    kubectl("rollout", "status", "deployment/web")
    (new,) = kubectl("get", "pods", "-o", "name").split()
    assert new != old


@pytest.mark.slow
def test_paused_rollout_scales_but_updates_only_after_resume(upstream_kubectl):
    kubectl = upstream_kubectl
    kubectl("create", "deployment", "web", "--image=web:1", "--replicas=2")
    kubectl("rollout", "status", "deployment/web")
    assert kubectl("rollout", "pause", "deployment/web") == "deployment.apps/web paused\n"
    assert kubectl.fails("rollout", "pause", "deployment/web") == 'error: deployments.apps "web" is already paused\n'
    assert kubectl.fails("rollout", "restart", "deployment/web") == (
        'error: deployments.apps "web" can\'t restart paused deployment (run rollout resume first)\n'
    )
    kubectl("set", "image", "deployment/web", "web=web:2")
    kubectl("scale", "deployment/web", "--replicas=3")
    kubectl("wait", "--for=jsonpath={.status.readyReplicas}=3", "deployment/web")
    assert images(kubectl) == {"web:1"}
    (row,) = rows(kubectl("get", "deployment", "web"))
    assert (row["READY"], row["UP-TO-DATE"], row["AVAILABLE"]) == ("3/3", "0", "3")
    assert kubectl("rollout", "resume", "deployment/web") == "deployment.apps/web resumed\n"
    assert kubectl.fails("rollout", "resume", "deployment/web") == 'error: deployments.apps "web" is not paused\n'
    assert kubectl("rollout", "status", "deployment/web").endswith("successfully rolled out\n")
    assert images(kubectl) == {"web:2"}
    assert kubectl("rollout", "status", "deployment/web", "--revision=2").endswith("successfully rolled out\n")
    assert kubectl.fails("rollout", "status", "deployment/web", "--revision=1") == (
        "error: desired revision (1) is different from the running revision (2)\n"
    )


def images(kubectl):
    pods = kubectl.json("get", "pods", "-l", "app=web")["items"]
    return {pod["spec"]["containers"][0]["image"] for pod in pods if "deletionTimestamp" not in pod["metadata"]}


@pytest.mark.slow
def test_rollout_history_is_empty_and_undo_fails(kubectl):
    """The kube32 profile creates no ReplicaSets, so kubectl finds no history (see docs/reference/differences.md)."""
    kubectl("create", "deployment", "web", "--image=web:1")
    kubectl("rollout", "status", "deployment/web")
    kubectl("set", "image", "deployment/web", "web=web:2")
    kubectl("rollout", "status", "deployment/web")
    assert "REVISION" not in kubectl("rollout", "history", "deployment/web")
    assert kubectl("rollout", "history", "deployment/web").endswith("No rollout history found.\n")
    warning = (
        "Warning: kube32 before 0.2 keeps no rollout history; to go back, apply the earlier manifest, "
        "use --firmware 0.2 for newer boards, "
        "or use --profile kubernetes to simulate Kubernetes\n"
    )
    assert kubectl.fails("rollout", "undo", "deployment/web") == warning + (
        'error: no rollout history found for deployment "web"\n'
    )
    assert kubectl.fails("rollout", "undo", "deployment/web", "--to-revision=1") == warning + (
        "error: unable to find specified revision 1 in history\n"
    )


def test_rollout_undo_returns_to_the_previous_replica_set(upstream_kubectl):
    """`kubectl rollout undo` reads the history from ReplicaSets, which Deployments once lacked here."""
    kubectl = upstream_kubectl

    def replicas_by_image():
        kubectl("rollout", "status", "deploy/shop")
        specs = [item["spec"] for item in kubectl.json("get", "replicasets", "-l", "app=shop")["items"]]
        return sorted((spec["template"]["spec"]["containers"][0]["image"], spec["replicas"]) for spec in specs)

    kubectl("create", "deployment", "shop", "--image=shop:1", "--replicas=2")
    kubectl("rollout", "status", "deploy/shop")
    kubectl("set", "image", "deploy/shop", "shop=shop:2")
    assert replicas_by_image() == [("shop:1", 0), ("shop:2", 2)]
    assert kubectl("rollout", "undo", "deploy/shop") == "deployment.apps/shop rolled back\n"
    assert replicas_by_image() == [("shop:1", 2), ("shop:2", 0)]


@pytest.mark.slow
def test_rollout_undo_restores_a_daemonset_revision(upstream_kubectl):
    kubectl = upstream_kubectl
    kubectl("create", "-f", "-", stdin=json.dumps(with_kind("DaemonSet", workload("agent"))))
    kubectl("rollout", "status", "ds/agent")
    kubectl("set", "image", "ds/agent", "c=i:2")
    kubectl("rollout", "status", "ds/agent")
    kubectl("rollout", "undo", "ds/agent")
    kubectl("rollout", "status", "ds/agent")
    assert kubectl("get", "ds/agent", "-o", "jsonpath={.spec.template.spec.containers[0].image}") == "i"
    assert kubectl("rollout", "history", "ds/agent").split()[-4::2] == ["2", "3"]


def test_rollout_status_fails_after_progress_deadline(upstream_kubectl):
    kubectl = upstream_kubectl
    obj = sized_deployment("stuck", 1, "1Ti")
    obj["spec"]["progressDeadlineSeconds"] = 1
    kubectl("create", "-f", "-", stdin=json.dumps(obj))
    assert kubectl.fails("rollout", "status", "deployment/stuck") == (
        'error: deployment "stuck" exceeded its progress deadline\n'
    )


@pytest.mark.slow
def test_scale_honors_preconditions(kubectl):
    kubectl("create", "deployment", "web", "--image=web:1", "--replicas=2")
    kubectl("rollout", "status", "deployment/web")
    assert kubectl.fails("scale", "deployment/web", "--replicas=3", "--current-replicas=1") == (
        "error: Expected replicas to be 1, was 2\n"
    )
    version = kubectl("get", "deployment", "web", "-o", "jsonpath={.metadata.resourceVersion}")
    assert kubectl.fails("scale", "deployment/web", "--replicas=3", "--resource-version=1") == (
        f"error: Expected resource version to be 1, was {version}\n"
    )
    for replicas in ("3", "0", "1"):
        options = ("--current-replicas=2",) if replicas == "3" else ()
        assert kubectl("scale", "deployment/web", f"--replicas={replicas}", *options) == "deployment.apps/web scaled\n"
        kubectl("rollout", "status", "deployment/web")
        assert kubectl("get", "deployment", "web", "-o", "jsonpath={.spec.replicas}") == replicas
        if replicas == "0":
            kubectl("wait", "--for=delete", "pods", "-l", "app=web")


@pytest.mark.slow
def test_delete_deployment_honors_cascade_option(kubectl):
    for name in ("web", "kept"):
        kubectl("create", "deployment", name, "--image=web:1")
        kubectl("rollout", "status", f"deployment/{name}")
    kubectl("delete", "deployment", "web", "--cascade=foreground")
    assert kubectl("get", "pods", "-l", "app=web", "-o", "name") == ""
    kubectl("delete", "deployment", "kept", "--cascade=orphan")
    pods = kubectl.json("get", "pods", "-l", "app=kept")["items"]
    assert [("ownerReferences" in pod["metadata"], pod["status"]["phase"]) for pod in pods] == [(False, "Running")]


@pytest.mark.slow
def test_wait_returns_when_job_completes(kubectl):
    template = {
        "metadata": {"annotations": {"sim.kube32.io/run-seconds": "0"}},
        "spec": {"restartPolicy": "Never", "containers": [{"name": "c", "image": "calibrate:1"}]},
    }
    job = {"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": "calibrate"}, "spec": {"template": template}}
    kubectl("create", "-f", "-", stdin=json.dumps(job))
    assert kubectl("wait", "--for=condition=complete", "job/calibrate") == ("job.batch/calibrate condition met\n")
    (row,) = rows(kubectl("get", "job", "calibrate"))
    assert (row["STATUS"], row["COMPLETIONS"]) == ("Complete", "1/1")
    assert rows(kubectl("get", "pods"))[0]["STATUS"] == "Completed"


def test_wait_times_out_on_unmet_condition(kubectl):
    kubectl("create", "configmap", "it")
    error = kubectl.fails("wait", "--for=jsonpath={.data.never}=x", "configmap/it", "--timeout=200ms")
    assert "timed out waiting for the condition" in error or "context deadline" in error
