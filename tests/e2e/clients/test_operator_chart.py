"""Test a chart with a hook Job, webhooks, storage and an APIService on a server with default timing."""

import json
from pathlib import Path

import pytest

from tests.support import programs
from tests.support.helm import Helm
from tests.support.kubectl import Kubectl
from tests.support.servers import running_server

CHART = str(Path(__file__).parent / "operator_chart")
GADGET = json.dumps({"apiVersion": "example.com/v1", "kind": "Gadget", "metadata": {"name": "sample"}})


@pytest.mark.slow
@pytest.mark.parametrize("major", programs.HELM)
def test_operator_chart_installs_upgrades_rolls_back_and_uninstalls(tmp_path, major):
    with running_server(tmp_path, "--profile", "kubernetes") as server:
        helm = Helm(programs.HELM[major].path(), major, server.kubeconfig, tmp_path, "default")
        kubectl = Kubectl(server.kubeconfig, tmp_path, "default")

        def list_running_images():
            kubectl("rollout", "status", "deploy/operator", "ds/agent", "sts/store")
            pods = kubectl.json("get", "pods", "-l", "app", "--field-selector=status.phase=Running")["items"]
            return [pod["spec"]["containers"][0]["image"] for pod in pods if "deletionTimestamp" not in pod["metadata"]]

        helm("install", "demo", CHART, "--wait")
        kubectl("wait", "--for=condition=Available", "deploy/operator", "apiservice/v1beta1.metrics.k8s.io")
        created = kubectl.run("create", "-f", "-", stdin=GADGET)
        assert (created.returncode, "--webhook-route default/operator=" in created.stderr) == (0, True)

        helm("upgrade", "demo", CHART, "--wait", "--set=image=operator:2")
        assert list_running_images() == ["operator:2"] * 5
        helm("rollback", "demo", "1", "--wait")
        assert list_running_images() == ["operator:1"] * 5

        helm("uninstall", "demo", "--wait")
        kubectl("delete", "crd/gadgets.example.com")
        kinds = "pods,replicasets,controllerrevisions,pvc,pv"
        kubectl.run("wait", "--for=delete", kinds, "--all")
        assert kubectl("get", kinds, "-o", "name") == ""
        assert "linux-0" in kubectl("top", "nodes")
