"""Test that kubectl gets no warning about real boards for the requests that it sends unasked."""

import pytest

from kube32_sim import Cluster
from tests.support import objects
from tests.support.kubectl import Kubectl

pytestmark = pytest.mark.slow


@pytest.fixture
def kubectl(tmp_path):
    requests = {"cpu": "100m", "memory": "16Ki"}
    sleeper = objects.container(image="busybox", command=["sleep", "1000"], resources={"requests": requests})
    with Cluster() as cluster:
        for kind, name in (("Deployment", "web"), ("DaemonSet", "agent")):
            template = objects.pod_template(name, containers=[sleeper], terminationGracePeriodSeconds=1)
            cluster.apply(objects.with_kind(kind, objects.workload(name, template=template)))
        cluster.apply(
            objects.with_kind("Job", objects.job("measure", objects.pod_template("measure", restartPolicy="Never")))
        )
        cluster.apply(objects.manifest("Service", "web", spec={"selector": {"app": "web"}, "ports": [{"port": 80}]}))
        cluster.advance("1m")
        yield Kubectl(cluster.kubeconfig, tmp_path)


@pytest.mark.parametrize(
    "command",
    [
        "get all --all-namespaces",
        "describe all",
        "describe nodes,namespaces,endpointslices",
        "logs deployment/web",
        "top pods",
        "top nodes",
        "rollout status deployment/web",
        "rollout status daemonset/agent",
    ],
)
def test_command_prints_no_warning(kubectl, command):
    kubectl.run_without_warnings(*command.split())


def test_drain_prints_only_the_warning_of_kubectl_itself(kubectl):
    (line,) = kubectl.stderr_of("drain", "esp32-node-01", "--ignore-daemonsets").splitlines()
    assert line.startswith("Warning: ignoring DaemonSet-managed Pods")


def test_refused_read_that_the_user_asks_for_prints_a_warning(kubectl):
    assert "real boards would reject" in kubectl.stderr_of("get", "job/measure", "--subresource=status")


def test_no_execute_taint_prints_a_warning(kubectl):
    assert "evicts no pods" in kubectl.stderr_of("taint", "node", "esp32-node-02", "repair=true:NoExecute")
