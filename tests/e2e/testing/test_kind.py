"""Run suites that create their own kind clusters with `--kube32-kind`."""

from pathlib import Path

import pytest

from tests.support.plugin import Suite
from tests.support.programs import DEFAULT_KUBECTL

COMMANDS = """
import atexit, json, os, pathlib, shutil, subprocess, yaml

CONFIG = '''
kind: Cluster
apiVersion: kind.x-k8s.io/v1alpha4
name: big
networking: {apiServerPort: 6443}
nodes: [{role: control-plane}, {role: worker, labels: {fast: true}}, {role: worker}]
'''
atexit.register(os.system, "kind delete cluster && command -v kind > at-exit")

def run(command, code=0, input=""):
    result = subprocess.run(command, shell=True, input=input, text=True, capture_output=True)
    assert result.returncode == code, result.stderr
    return result.stderr if code else result.stdout

def read_default():
    return yaml.safe_load(pathlib.Path.home().joinpath(".kube/config").read_text())

def test_create():
    assert pathlib.Path(shutil.which("kind")).parent.stat().st_mode & 0o077 == 0
    run("kind create cluster --config - --wait 1m --image kindest/node:v1.30.0", input=CONFIG)
    assert run("kind get nodes -n big").split() == ["big-control-plane", "big-worker", "big-worker2"]
    first, second, _ = json.loads(run("kubectl --context kind-big get nodes -o json"))["items"]
    assert first["spec"]["taints"] == [{"key": "node-role.kubernetes.io/control-plane", "effect": "NoSchedule"}]
    assert second["metadata"]["labels"]["fast"] == "true"
    assert run("kubectl wait --for=condition=Ready pods --all -n kube-system --timeout=0").count("met") == 5
    assert "kubernetes-admin" in run("kubectl auth whoami")
    assert yaml.safe_load(run("kind get kubeconfig --name=big")) == read_default()

def test_second_cluster():
    run("kind create cluster --kubeconfig other --image kindest/node:v1.30.0")
    assert read_default()["current-context"] == "kind-big"
    assert run("kubectl --context kind-kind get nodes -o name") == "node/kind-control-plane\\n"
    run("kind export kubeconfig && kind load docker-image a --name big b && kind export logs logs && test -d logs")
    assert [context["name"] for context in read_default()["contexts"]] == ["kind-big", "kind-kind"]
    run("kind delete cluster")
    assert [context["name"] for context in read_default()["contexts"]] == ["kind-big"]

def test_errors_create_nothing():
    assert "already exist" in run("KIND_CLUSTER_NAME=big kind create cluster", 1)
    assert "not simulated" in run("kind build node-image", 1)
    assert "no nodes found" in run("kind get kubeconfig", 1)
    assert "your own kubeconfig" in run("kind create cluster --kubeconfig own", 1)
    assert "labels" in run("kind create cluster -n bad --config -", 1, CONFIG.replace("fast", "not valid"))
    assert run("kind get clusters").split() == ["big"]

def test_fails():
    run("kubectl --context kind-big get secret/missing")

def test_delete():
    run("KUBECONFIG=own:$KUBECONFIG kind delete cluster --name big")
    assert run("kind get clusters") == ""
    assert "no simulated cluster is running" in run("kubectl get nodes", 1)

def test_delete_keeps_the_entry_of_another_cluster():
    text = "clusters: [{name: kind-real, cluster: {server: 'https://real.invalid'}}]"
    with open("real", "w") as file:
        file.write(text)
    run("kind delete cluster --name real --kubeconfig real")
    with open("real") as file:
        assert file.read() == text

def test_only_cluster_is_the_default_despite_its_own_file():
    run("kind create cluster --kubeconfig other")
    assert read_default()["current-context"] == "kind-kind"
    run("kind delete cluster --kubeconfig other")
    assert "no simulated cluster is running" in run("kubectl get nodes", 1)
"""


def test_stand_in_manages_clusters(suite: Suite, monkeypatch: pytest.MonkeyPatch) -> None:
    own = suite.home / "own"
    own.write_text("current-context: kind-big")
    monkeypatch.setenv("KUBECONFIG", str(own))
    suite.write(test_it=COMMANDS)
    result = suite.run("--kube32-kind")

    result.assert_outcomes(passed=6, failed=1, warnings=1)
    result.stdout.fnmatch_lines(['*kind cluster "big"*', "*missing*404*", "*ignored networking, the image *v1.30.0*"])
    assert own.read_text() == "current-context: kind-big"
    assert not Path((suite.home / "at-exit").read_text().strip()).parent.exists()


CHOSEN_FILES = """
import os, subprocess, pytest

os.environ["KUBECONFIG"] = os.path.abspath("for-kind")

@pytest.mark.parametrize(("name", "path"), [("a", "for-kind"), ("b", "~/.kube/config")])
def test_new_cluster_is_selected(name, path):
    subprocess.run(f"kind create cluster --name {name} --kubeconfig {path}", shell=True, check=True)
    assert subprocess.getoutput(f"kubectl get nodes -o name --kubeconfig {path}") == f"node/{name}-control-plane"

def test_variable_is_left_alone():
    assert subprocess.getoutput("kubectl config current-context") == "kind-a"
"""


@pytest.mark.slow
def test_suite_may_choose_the_file_that_kind_writes(suite: Suite) -> None:
    suite.write(test_it=CHOSEN_FILES)
    suite.run("--kube32-kind").assert_outcomes(passed=3, warnings=0)


PLUGINS = """
import subprocess, pykube, pytest_kind
from kubernetes import client

def test_pytest_kind(kind_cluster):
    assert [node.name for node in pykube.Node.objects(kind_cluster.api)] == ["pytest-kind-control-plane"]
    kind_cluster.load_docker_image("web:1")
    kind_cluster.kubectl("create", "deployment", "web", "--image=web:1")
    kind_cluster.kubectl("rollout", "status", "deployment/web")

def test_own_cluster_object_and_default_configuration():
    pytest_kind.KindCluster("own").create()
    subprocess.run(["kind", "export", "kubeconfig", "--name=own"], check=True)
    assert client.VersionApi().get_code().major == "1"

def test_pytest_kubernetes(k8s):
    k8s.create()
    k8s.load_image("web:1")
    assert len(k8s.kubectl(["get", "nodes"])["items"]) == 1
"""


@pytest.mark.slow
def test_plugins_for_kind_need_only_their_own_options(suite: Suite) -> None:
    suite.write(test_it=PLUGINS)
    plugins = ("-p", "pytest_kind.plugin", "-p", "pytest_kubernetes.plugin")  # `Suite` turns off their entry points.
    result = suite.run(*plugins, "--kube32-kind", f"--kind-kubectl-bin={DEFAULT_KUBECTL.path()}", "--k8s-provider=kind")
    result.assert_outcomes(passed=3)


BESIDE_SUITE_CLUSTER = """
import subprocess, pytest
from kubernetes import client

@pytest.mark.parametrize("verb", ["create", "delete"])
def test_defaults(verb, kube32_session):
    subprocess.run(["kind", verb, "cluster"], check=True)
    host = client.Configuration.get_default_copy().host
    assert host in subprocess.check_output(["kubectl", "config", "view", "--minify"], text=True)
    assert (host == kube32_session.url) == (verb == "delete")
"""


@pytest.mark.slow
def test_defaults_follow_kind_and_return_to_the_suite_cluster(suite: Suite) -> None:
    suite.write(test_it=BESIDE_SUITE_CLUSTER)
    suite.run("--kube32-kind", "--kube32-cluster").assert_outcomes(passed=2)


UNUSED_FAULT = """
import subprocess

SCENARIO = '''
apiVersion: sim.kube32.io/v1alpha1
kind: FaultScenario
metadata: {name: cluster}
spec: {rules: [{name: busy, match: {resources: [configmaps], verbs: [create]}, effect: {status: 429}}]}
'''

def test_fault_is_never_triggered():
    subprocess.run(["kind", "create", "cluster"], check=True)
    subprocess.run(["kubectl", "apply", "-f", "-"], input=SCENARIO, text=True, check=True)
"""


@pytest.mark.slow
def test_unused_fault_of_a_cluster_that_outlives_the_tests_gets_a_warning(suite: Suite) -> None:
    suite.write(test_it=UNUSED_FAULT)
    result = suite.run("--kube32-kind")
    result.assert_outcomes(passed=1, warnings=1)
    result.stdout.fnmatch_lines(["*ApiWarning: fault rule busy * injected nothing*"])
