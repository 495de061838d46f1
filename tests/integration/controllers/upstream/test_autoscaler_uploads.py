"""Test that an autoscaler follows the readings that a kubelet script uploads."""

from kube32_sim.cluster.engine import Engine
from tests.conformance.kube32.objects import DEPLOYMENTS, NODES, PODS, container, node, pod_status, workload
from tests.conformance.kube32.release_objects import AUTOSCALERS, autoscaler
from tests.support.wire import connected

HOUR = 3600


async def test_autoscaler_that_has_been_idle_scales_up_for_a_new_reading():
    engine = Engine(firmware="0.2", nodes=0, clock="virtual", not_ready_timeout=2 * HOUR, eviction_timeout=3 * HOUR)
    async with engine as cluster, connected(cluster.port) as api:
        await api("POST", NODES, node("a", {"memory": "1Mi", "cpu": "2"}))
        pod_spec = {"containers": [container({"cpu": "100m"})]}
        await api("POST", DEPLOYMENTS, workload("Deployment", "web", pod_spec, replicas=1))
        await api("POST", AUTOSCALERS, autoscaler("web"))
        await cluster.advance(5)
        metadata = (await api("GET", PODS)).json()["items"][0]["metadata"]
        await api("PATCH", f"{PODS}/{metadata['name']}/status", {"status": pod_status("ready", "192.0.2.1")})
        await cluster.advance(HOUR)
        assert (await api("GET", f"{DEPLOYMENTS}/web")).json()["spec"]["replicas"] == 1

        usage = {"name": "main", "cpu_nanocores": 160_000_000}
        sample = {"name": metadata["name"], "uid": metadata["uid"], "restartCount": 0, "containers": [usage]}
        await api("POST", "/apis/metrics.k8s.io/v1beta1/nodes/a", {"node": "a", "pods": [sample]})
        await cluster.advance(20)
        assert (await api("GET", f"{DEPLOYMENTS}/web")).json()["spec"]["replicas"] == 2
