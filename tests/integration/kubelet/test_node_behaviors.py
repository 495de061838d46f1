"""ContainerBehaviors that match by the name or labels of a pod's node."""

import pytest

from kube32_sim import Cluster
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.client import AUTOSCALERS, CONTAINER_BEHAVIORS, DEPLOYMENTS, NODES, PODS, Resource
from kube32_sim.cluster.python_api.handle import get_running_cluster
from tests.support.objects import deployment, named_pod, pod, pod_template, with_kind, workload
from tests.support.pod_cluster import container

POD_METRICS = Resource("metrics.k8s.io", "v1beta1", "pods")


def list_failing_nodes(cluster):
    pods = cluster.list("pods")
    return sorted(each["spec"]["nodeName"] for each in pods if each["status"]["containerStatuses"][0]["restartCount"])


@pytest.mark.parametrize("options", [{}, {"strict": True}, {"profile": "kubernetes"}], ids=str)
@pytest.mark.parametrize(
    ("match", "failing"),
    [
        ({"node": "*{1}"}, [1]),
        ({"node_labels": "batch=old"}, [1, 2]),
        ({"node_labels": "!batch"}, [0]),
        ({"node": "*[{0}{1}]", "node_labels": "batch in (old)"}, [1]),
        ({"node_labels": "batch=old", "image": "other"}, []),
    ],
    ids=str,
)
def test_daemon_set_fails_only_on_the_matching_nodes(options, match, failing):
    with Cluster(nodes=3, **options) as cluster:
        names = [node["metadata"]["name"] for node in cluster.list("nodes")]
        for name in names[1:]:
            cluster.patch(f"node/{name}", {"metadata": {"labels": {"batch": "old"}}})
        last_digits = [name[-1] for name in names]
        cluster.set_behavior(exit_code=1, **{key: value.format(*last_digits) for key, value in match.items()})
        template = pod_template("agent", containers=[container(image="wasm://embedded/echo")])
        cluster.create(with_kind("DaemonSet", workload("agent", template=template)))
        cluster.advance("1m")
        assert list_failing_nodes(cluster) == [names[index] for index in failing]


def test_invalid_node_selector_is_rejected():
    with Cluster(nodes=0) as cluster, pytest.raises(ApiError, match=r"spec\.match\.nodeSelector"):
        cluster.set_behavior(node_labels="batch in old", exit_code=1)


def test_behavior_that_selects_no_node_of_its_containers_gets_a_warning():
    with Cluster(nodes=1) as cluster:
        calls = get_running_cluster(cluster).operations.ineffective_calls
        calls.is_in_test_function = lambda: True
        cluster.set_behavior(node_labels="batch=odl", exit_code=1)
        cluster.wait_for(cluster.create(named_pod("a")), "condition=Ready")
        assert calls.pop_warnings() == [
            'set_behavior(node_labels="batch=odl", ...) affected no container: it does not select node '
            "esp32-node-01, where such containers run"
        ]


async def label_node(pods):
    await pods.client.patch(NODES, "", "linux-0", {"metadata": {"labels": {"batch": "old"}}})
    await pods.advance(60)


async def test_probes_and_usage_follow_a_new_label_of_the_node(pods):
    await pods.set_behavior(match={"nodeSelector": "batch=old"}, probes={"readiness": False}, usage={"cpu": 2})
    await pods.create(container(readinessProbe={"httpGet": {"port": 80}}), wait=60)
    assert (await pods.get_container())["ready"]

    await label_node(pods)
    assert not (await pods.get_container())["ready"]
    metrics = await pods.client.get(POD_METRICS, "default", "p")
    assert metrics["containers"][0]["usage"]["cpu"] == "2000000000n"


async def test_autoscaler_follows_a_new_label_of_the_node(pods):
    await pods.set_behavior(match={"nodeSelector": "batch=old"}, usage={"cpu": "160m"})
    template = pod_template("web", containers=[container(resources={"requests": {"cpu": "100m"}})])
    await pods.client.create(DEPLOYMENTS, "default", deployment("web", 1, template=template))
    spec = {"scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}, "maxReplicas": 2}
    await pods.client.create(AUTOSCALERS, "default", {"metadata": {"name": "web"}, "spec": spec})
    await pods.advance(600)
    assert (await pods.client.get(DEPLOYMENTS, "default", "web"))["spec"]["replicas"] == 1

    await label_node(pods)
    assert (await pods.client.get(DEPLOYMENTS, "default", "web"))["spec"]["replicas"] == 2


@pytest.mark.parametrize("make_env", ["processes"], indirect=True)
async def test_kubelet_process_matches_the_labels_of_its_own_node(env):
    first, second = env.nodes[:2]
    behavior = {
        "match": {"namespace": env.namespace, "nodeSelector": f"kubernetes.io/hostname={first}"},
        "runs": [{"exitCode": 3, "duration": 0}],
    }
    await env.client.create(CONTAINER_BEHAVIORS, "", {"metadata": {"name": env.namespace}, "spec": behavior})
    for node in (first, second):
        spec = {"nodeName": node, "restartPolicy": "Never", "containers": [container()]}
        await env.client.create(PODS, env.namespace, pod(node, spec=spec))

    async def has_failed_only_on_the_first():
        pods = (await env.client.list(PODS, env.namespace)).items
        return {each["spec"]["nodeName"]: each["status"]["phase"] for each in pods} == {
            first: "Failed",
            second: "Running",
        }

    await env.until(has_failed_only_on_the_first, "only the first node's pod fails", env.timings.reconcile)
