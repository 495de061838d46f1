"""Test that kubectl commands which cannot work say why, and that those which work get no warning."""

import json
import re
from pathlib import Path

import pytest

from kube32_sim import Cluster
from tests.support.kubectl import Kubectl
from tests.support.objects import container, deployment_manifest, named_pod, pod, with_kind, workload
from tests.support.waiting import until

pytestmark = pytest.mark.slow

OTHER_PROFILE = "--profile kubernetes"
SILENT = "its program is not simulated"
ZEROS = "sim.kube32.io/cpu-usage"
# A command, and what it prints on stderr under the kube32 and the kubernetes profile.
CASES = [
    ("rollout history deploy/web", OTHER_PROFILE, ""),
    ("rollout undo deploy/web", OTHER_PROFILE, "no rollout history found"),
    ("rollout status sts/db --watch=false", "no StatefulSet controller", ""),
    ("describe deploy/web", "", ""),
    ("get all", "", ""),
    ("logs idle", SILENT, SILENT),
    ("logs busy -c c", "", ""),
    ("logs busy -c second", "only a pod's first container", SILENT),
    ("exec busy -c second -- true", "only a pod's first container", ""),
    ("top pod idle", ZEROS, ZEROS),
    ("top node {node}", ZEROS, ZEROS),
    ("top pods", "", ""),
    ("debug busy -q --profile=general --image=busybox", "no ephemeral ones", ""),
    ("debug idle -qi --attach=false --profile=general --image=busybox --copy-to=copy", "debug that one with -c c", ""),
    ("debug node/{node} -q --profile=general --image=busybox", "43Ki free", ""),
]


@pytest.fixture(scope="module", params=["kube32", "kubernetes"])
def cluster(request, tmp_path_factory):
    kubeconfig = tmp_path_factory.mktemp("hints") / "kubeconfig"
    with Cluster(profile=request.param, clock="virtual", kubeconfig=kubeconfig) as kube32:
        first, second = (node["metadata"]["name"] for node in kube32.list("nodes"))
        sleeper = container(
            image="busybox", command=["sleep", "1000"], resources={"requests": {"cpu": "100m", "memory": "64Ki"}}
        )
        kube32.apply(with_kind("Pod", pod("idle", spec={"nodeName": second})))
        kube32.apply(
            with_kind("Pod", pod("busy", spec={"nodeName": first, "containers": [sleeper, container(name="second")]}))
        )
        kube32.apply(deployment_manifest("web"))
        kube32.apply({"apiVersion": "apps/v1", "kind": "StatefulSet", **workload("db")})
        kube32.advance("10s")
        yield kube32


@pytest.mark.parametrize(("command", "on_boards", "on_linux"), CASES, ids=[case[0] for case in CASES])
def test_command_works_silently_or_says_why_not(cluster, command, on_boards, on_linux):
    node = cluster.get("pod/idle")["spec"]["nodeName"]
    expected = on_linux if node.startswith("linux") else on_boards
    stderr = Kubectl(cluster.kubeconfig, Path(cluster.kubeconfig).parent).run(*command.format(node=node).split()).stderr
    assert expected in stderr if expected else not stderr


@pytest.mark.parametrize("command", ["logs -f idle", "attach idle"])
def test_stream_that_stays_empty_says_why(cluster, command):
    with Kubectl(cluster.kubeconfig, Path(cluster.kubeconfig).parent).streaming(*command.split()) as lines:
        lines.wait_for(lambda line: SILENT in line, "warning")


def start_two_pods(cluster):
    """Start the pods `a` and `b` on one node, and return its name."""
    node = cluster.list("nodes")[0]["metadata"]["name"]
    cluster.apply([named_pod(name, nodeName=node) for name in "ab"])
    cluster.advance("5s")
    return node


@pytest.mark.parametrize("profile", ["kube32", "kubernetes"])
@pytest.mark.parametrize(
    "command", ["delete pod a b", "delete pods --all", "delete -f pods.json", "drain {node} --force"]
)
def test_wait_on_a_virtual_clock_ends_after_the_advised_command(profile, command, tmp_path, run_cli):
    (tmp_path / "pods.json").write_text("".join(json.dumps(named_pod(name)) for name in "ab"))
    with Cluster(profile=profile, clock="virtual") as cluster:
        arguments = command.format(node=start_two_pods(cluster)).split()
        with Kubectl(cluster.kubeconfig, tmp_path).streaming(*arguments) as lines:
            warning = lines.wait_for(lambda line: "clock advance" in line, "warning")
            # A drain evicts its pods concurrently, so the first warning may precede the second eviction.
            until(lambda: all("deletionTimestamp" in each["metadata"] for each in cluster.list("pods")), "deletions")
            advice = re.search("clock advance [0-9]+s", warning)[0]
            assert run_cli(*advice.split(), "--kubeconfig", cluster.kubeconfig).exit_code == 0
            assert cluster.list("pods") == []
            lines.join()


@pytest.mark.parametrize("profile", ["kube32", "kubernetes"])
@pytest.mark.parametrize(
    ("options", "flags"),
    [
        ({"clock": "virtual"}, ["--wait=false"]),
        ({"clock": "virtual"}, ["--force"]),
        ({"clock": "virtual"}, ["--dry-run=server"]),
        ({"clock": "virtual", "pod_stop_latency": 0}, []),
        ({"clock": "ticking"}, []),
    ],
    ids=str,
)
def test_deletion_that_needs_no_advance_gets_no_warning(profile, options, flags, tmp_path):
    with Cluster(profile=profile, **options) as cluster:
        start_two_pods(cluster)
        assert "clock" not in Kubectl(cluster.kubeconfig, tmp_path).stderr_of("delete", "pods", "a", "b", *flags)
