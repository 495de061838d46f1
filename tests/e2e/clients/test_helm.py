"""Test Helm 3 and Helm 4 with a chart that contains many kinds."""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from kube32_sim import Cluster
from kube32_sim.version import KUBERNETES
from tests.support import programs
from tests.support.helm import Helm, filter_stderr
from tests.support.kubectl import Kubectl
from tests.support.objects import deployment_manifest
from tests.support.servers import Server
from tests.support.waiting import WAIT_TIMEOUT

CHART = str(Path(__file__).parent / "chart")
WAIT_FLAGS = ("--wait", f"--timeout={WAIT_TIMEOUT}s")
TOO_LARGE = "--set=memory=64Ti"  # exceeds every node's memory, so the pods stay Pending


@pytest.fixture(params=[pytest.param(3, id="helm3", marks=pytest.mark.slow), pytest.param(4, id="helm4")])
def helm(request: pytest.FixtureRequest, full_server: Server, namespace: str, tmp_path: Path) -> Helm:
    home = tmp_path / "home"
    home.mkdir()
    return Helm(programs.HELM[request.param].path(), request.param, full_server.kubeconfig, home, namespace)


@pytest.fixture
def kubectl(helm: Helm) -> Kubectl:
    return Kubectl(helm.kubeconfig, helm.home, helm.namespace)


def revision_statuses(helm: Helm) -> list[str]:
    return [revision["status"] for revision in helm.json("history", "lamp")]


def test_release_can_be_installed_upgraded_rolled_back_and_uninstalled(helm, kubectl):
    assert helm.run_without_warnings("version", "--template={{.Version}}").startswith(f"v{helm.major}.")
    output = helm.run_without_warnings("install", "lamp", CHART, *WAIT_FLAGS)
    assert "STATUS: deployed" in output
    assert "lamp blinks on 2 boards." in output
    assert kubectl("get", "deploy/lamp", "-o", "jsonpath={.status.readyReplicas}") == "2"
    settings = kubectl.json("get", "configmap/lamp")["data"]
    assert settings["server"].startswith(KUBERNETES)
    assert (settings["ingress"], settings["nodes"]) == ("true", "2")
    assert kubectl("get", "jobs", "-o", "name") == ""  # the hook Job succeeded and was deleted

    (listed,) = helm.json("list")
    assert (listed["name"], listed["status"], listed["chart"]) == ("lamp", "deployed", "lamp-1.0.0")
    assert helm.json("status", "lamp")["info"]["status"] == "deployed"
    manifest = helm.run_without_warnings("get", "manifest", "lamp")
    assert "kind: PodDisruptionBudget" in manifest
    assert kubectl("apply", "--dry-run=server", "-f", "-", stdin=manifest)
    assert helm.json("get", "values", "lamp", "--all")["greeting"] == "hello"
    assert "Phase:          Succeeded" in helm.run_without_warnings("test", "lamp", "--logs")
    assert "it blinks" in helm.run_without_warnings("test", "lamp", "--logs")

    helm.run_without_warnings("upgrade", "lamp", CHART, *WAIT_FLAGS, "--set=greeting=bye,replicas=3")
    kubectl("rollout", "status", "deploy/lamp")
    assert kubectl.json("get", "configmap/lamp")["data"]["greeting"] == "bye"
    assert kubectl("get", "deploy/lamp", "-o", "jsonpath={.status.readyReplicas}") == "3"
    helm.run_without_warnings("rollback", "lamp", "1", *WAIT_FLAGS)
    assert kubectl.json("get", "configmap/lamp")["data"]["greeting"] == "hello"
    assert revision_statuses(helm) == ["superseded", "superseded", "deployed"]
    assert 'release "lamp" uninstalled' in helm.run_without_warnings("uninstall", "lamp", *WAIT_FLAGS)
    remaining = kubectl("get", "deploy,ds,svc,cm,secret,role,rolebinding,pdb,sa", "-o", "name").split()
    assert remaining == ["configmap/kube-root-ca.crt", "serviceaccount/default"]
    assert helm.json("list", "--all" if helm.major < 4 else "--uninstalled") == []


@pytest.mark.slow
def test_unreconciled_kinds_install_with_warnings(helm, kubectl):
    result = helm.run("upgrade", "--install", "lamp", CHART, "--set=storedOnly=true")
    assert result.returncode == 0, result.stderr
    warnings = result.stderr.splitlines()
    assert len(warnings) == 2
    assert all("kube32-sim stores " in line for line in warnings), warnings
    kinds = "ingress,networkpolicy,hpa,pvc,statefulset,cronjob"
    assert len(kubectl("get", kinds, "-o", "name").split()) == 6
    assert helm.run_without_warnings("upgrade", "--install", "lamp", CHART, "--set=storedOnly=true")
    helm.run_without_warnings("upgrade", "--install", "lamp", CHART, *WAIT_FLAGS, "--set=storedOnly=false")
    assert kubectl("get", kinds, "-o", "name") == ""
    helm.run_without_warnings("uninstall", "lamp", *WAIT_FLAGS)


@pytest.mark.slow
def test_failed_upgrade_is_recorded_and_can_roll_back(helm, kubectl):
    helm.run_without_warnings("install", "lamp", CHART, *WAIT_FLAGS)
    short_wait = ("--wait", "--timeout=2s")
    assert "UPGRADE FAILED" in helm.fails("upgrade", "lamp", CHART, *short_wait, TOO_LARGE)
    assert revision_statuses(helm) == ["deployed", "failed"]
    rollback_flag = "--atomic" if helm.major < 4 else "--rollback-on-failure"
    for seconds in (2, 8, 32):  # Helm uses one timeout for the upgrade, which must fail, and for the rollback.
        error = helm.fails("upgrade", "lamp", CHART, f"--timeout={seconds}s", rollback_flag, TOO_LARGE)
        if "error occurred while rolling back" not in error:
            break
    assert "rolled back" in error
    assert revision_statuses(helm)[-2:] == ["failed", "deployed"]
    memory = "jsonpath={.spec.template.spec.containers[0].resources.requests.memory}"
    assert kubectl("get", "ds/lamp-agent", "-o", memory) == "32Ki"
    error = helm.fails("upgrade", "lamp", CHART, "--set=replicas=-1")
    assert "spec.replicas: Invalid value: -1: must be greater than or equal to 0" in error
    helm.run_without_warnings("uninstall", "lamp", *WAIT_FLAGS, "--keep-history")
    assert revision_statuses(helm)[-1] == "uninstalled"


@pytest.mark.slow
@pytest.mark.parametrize("helm", [3], indirect=True)
def test_atomic_upgrade_fails_if_the_new_pods_crash_at_startup(helm, kubectl):
    helm.run_without_warnings("install", "lamp", CHART, "--no-hooks", *WAIT_FLAGS)
    old_pods = kubectl("get", "pods", "-o", "name").split()
    helm.fails("upgrade", "lamp", CHART, "--no-hooks", "--atomic", "--timeout=3s", "--set=crashes=true")
    assert kubectl("get", "deploy/lamp", "-o", "jsonpath={..command}") == ""
    assert len(revision_statuses(helm)) == 3  # the installation, the upgrade and the rollback
    # If a new pod had been Ready for a moment, the Deployment would have removed an old one.
    assert set(old_pods) <= set(kubectl("get", "pods", "-o", "name").split())


@pytest.mark.slow
def test_helm_test_reports_failed_pod(helm):
    helm.run_without_warnings("install", "lamp", CHART, "--set=testExitCode=1")
    assert "lamp-blinks" in helm.fails("test", "lamp")
    assert "Phase:          Failed" in helm.run("test", "lamp").stdout


@pytest.mark.slow
def test_failed_atomic_install_leaves_no_objects(helm, kubectl):
    rollback_flag = "--atomic" if helm.major < 4 else "--rollback-on-failure"
    options = ("--timeout=3s", rollback_flag)
    assert "INSTALLATION FAILED" in helm.fails("install", "lamp", CHART, *options, TOO_LARGE)
    assert kubectl("get", "deploy,ds,cm,secret", "-o", "name") == "configmap/kube-root-ca.crt\n"


@pytest.mark.slow
def test_server_dry_run_creates_nothing(helm, kubectl):
    output = helm.run_without_warnings("install", "lamp", CHART, "--dry-run=server")
    assert 'nodes: "2"' in output
    assert kubectl("get", "deploy,cm,secret", "-o", "name") == "configmap/kube-root-ca.crt\n"


@pytest.mark.slow
def test_only_helm_4_uses_server_side_apply(helm, kubectl):
    helm.run_without_warnings("install", "lamp", CHART)
    config_map = json.loads(kubectl("get", "configmap/lamp", "-o", "json", "--show-managed-fields"))
    managers = {(entry["manager"], entry["operation"]) for entry in config_map["metadata"]["managedFields"]}
    assert managers == {("helm", "Apply" if helm.major >= 4 else "Update")}
    kubectl("patch", "configmap/lamp", "--type=merge", "-p", '{"data":{"greeting":"mine","more":"too"}}')
    if helm.major >= 4:
        assert 'conflict with "kubectl-patch" using v1: .data.greeting' in helm.fails("upgrade", "lamp", CHART)
        helm.run_without_warnings("upgrade", "lamp", CHART, "--force-conflicts")
    else:
        helm.run_without_warnings("upgrade", "lamp", CHART, "--set=greeting=hello again")
    data = kubectl.json("get", "configmap/lamp")["data"]
    assert (data["greeting"] != "mine", data["more"]) == (True, "too")


def test_stderr_filter_drops_only_cancelled_watch_messages() -> None:
    prefix = (
        'I1201 03:16:15.919567    7879 reflector.go:664] "Warning: watch ended with error" type="/v1, Kind=Pod" err="'
    )
    stream = r"an error on the server (\"unable to decode an event from the watch stream: "
    suffix = r'\") has prevented the request from succeeding"' + "\n"
    assert filter_stderr(prefix + stream + "context canceled" + suffix) == ""
    for other in (
        prefix + stream + "unexpected EOF" + suffix,
        "WARNING: context canceled\n",
        f"W{prefix[1:]}context canceled",
    ):
        assert filter_stderr(other) == other


@pytest.fixture
def helm_on_boards(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Helm]:
    """Run Helm against boards, beside a chart `web` that has one Deployment and looks up the ReplicaSets."""
    templates = tmp_path / "web/templates"
    templates.mkdir(parents=True)
    (tmp_path / "web/Chart.yaml").write_text("{apiVersion: v2, name: web, version: 1.0.0}", encoding="utf-8")
    (templates / "web.yaml").write_text(yaml.safe_dump(deployment_manifest("web", replicas=1)), encoding="utf-8")
    (templates / "NOTES.txt").write_text('{{ lookup "apps/v1" "ReplicaSet" "default" "" }}', encoding="utf-8")
    kubeconfig = tmp_path / "kubeconfig"
    with Cluster(kubeconfig=kubeconfig, reconcile_interval="100ms"):
        yield Helm(programs.HELM[request.param].path(), request.param, kubeconfig, tmp_path, "default")


@pytest.mark.slow
@pytest.mark.parametrize(("helm_on_boards", "flag"), [(3, "--wait"), (4, "--wait=legacy")], indirect=["helm_on_boards"])
def test_wait_for_a_replica_set_fails_on_boards_with_the_reason(helm_on_boards, flag):
    assert "would wait forever for a ReplicaSet" in helm_on_boards.fails("install", "web", "./web", flag)


@pytest.mark.slow
@pytest.mark.parametrize("helm_on_boards", [4], indirect=True)
def test_plain_wait_of_helm_4_works_on_boards(helm_on_boards):
    result = helm_on_boards.run("install", "web", "./web", *WAIT_FLAGS)
    assert result.returncode == 0, result.stderr
    assert "ReplicaSet" not in result.stderr


@pytest.mark.parametrize(("replicas", "phase"), [(0, "Failed"), (1, "Succeeded")])
def test_helm_test_of_a_new_chart_needs_a_ready_pod(tmp_path, replicas, phase):
    with Cluster(profile="kubernetes", kubeconfig=tmp_path / "kubeconfig"):
        helm = Helm(programs.HELM[4].path(), 4, tmp_path / "kubeconfig", tmp_path, "default")
        helm.run_without_warnings("create", str(tmp_path / "web"))
        helm.run_without_warnings(
            "install", "web", str(tmp_path / "web"), f"--set=replicaCount={replicas}", *WAIT_FLAGS
        )
        result = helm.run("test", "web")
        assert f"Phase:          {phase}" in result.stdout
        assert (result.returncode == 0) == (phase == "Succeeded")
