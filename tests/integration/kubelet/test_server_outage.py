"""The containers of a kubelet in another process outlast an outage of the API server."""

from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any, cast

import pytest

from kube32_sim.apimachinery import errors
from kube32_sim.client import CONFIG_MAPS, NODES, SERVICE_ACCOUNTS, SERVICES, Client, Resource, UnreachableError
from kube32_sim.kubelet.kubelet import Kubelet
from kube32_sim.kubelet.node_types import get_builtin_node_types
from kube32_sim.kubelet.runtime.manager import ContainerRuntime
from kube32_sim.options import KubeletRules
from kube32_sim.storage.logs import LogStore
from tests.support.pod_cluster import PodCluster, container
from tests.support.scripts import list_notices, script

NODE = "remote"
CONFIG_MOUNT = {"name": "config", "mountPath": "/config"}
CONFIG_VOLUME = {"name": "config", "configMap": {"name": "app"}}
READS_CONFIG = {"exec": {"command": ["sh", "-c", "grep -q fast /config/mode"]}}

pytestmark = pytest.mark.pod_cluster(nodes=0)


class FlakyClient:
    """Forwards calls to a client, but fails those for the resources in `unavailable`.

    Pods stay available, so that a test can see what the containers do meanwhile.
    """

    def __init__(self, client: Client, error: Exception) -> None:
        self.unavailable: list[Resource] = []
        self._client = client
        self._error = error
        self.watch = client.watch

    def __getattr__(self, name: str) -> Callable[..., Awaitable[Any]]:
        async def call(resource: Resource, *args: Any, **kwargs: Any) -> Any:
            if resource in self.unavailable:
                raise self._error
            return await getattr(self._client, name)(resource, *args, **kwargs)

        return call


@pytest.fixture(params=["unreachable", "429", pytest.param("503", marks=pytest.mark.slow)])
async def server(pods: PodCluster, request: pytest.FixtureRequest) -> AsyncIterator[FlakyClient]:
    """Run a kubelet with its own runtime, as `kube32-sim kubelet` does, and return its connection to the server."""
    failures = {
        "unreachable": UnreachableError("connection refused"),
        "429": errors.too_many_requests("busy", limit="requests"),
        "503": errors.service_unavailable("no store"),
    }
    client = FlakyClient(pods.client, failures[request.param])
    clock = pods.cluster.clock
    runtime = ContainerRuntime(clock, LogStore())
    rules = KubeletRules(pod_start_latency=0)
    node_type = get_builtin_node_types()["linux"]
    kubelet = Kubelet(cast(Client, client), clock, pods.cluster.ids, NODE, node_type, rules=rules, runtime=runtime)
    kubelet.start()
    await pods.client.create(CONFIG_MAPS, "default", {"metadata": {"name": "app"}, "data": {"mode": "fast"}})
    await clock.settle()
    yield client
    await kubelet.stop()
    await runtime.stop()


async def create(pods: PodCluster, text: str, name: str = "p", **fields: Any) -> None:
    main = script(text, **{"volumeMounts": [CONFIG_MOUNT], **fields})
    await pods.create(main, name=name, nodeName=NODE, restartPolicy="Never", volumes=[CONFIG_VOLUME])


async def test_volume_keeps_its_files_during_an_outage(pods: PodCluster, server: FlakyClient) -> None:
    await create(pods, "for i in 1 2 3; do grep -q fast /config/mode || exit 1; sleep 2; done")
    server.unavailable = [CONFIG_MAPS]
    await pods.expect_exit("Completed:0", after=6)


async def test_volume_follows_updates_after_an_outage(pods: PodCluster, server: FlakyClient) -> None:
    await create(pods, "until grep -q slow /config/mode; do sleep 1; done")
    server.unavailable = [CONFIG_MAPS]
    await pods.client.patch(CONFIG_MAPS, "default", "app", {"data": {"mode": "slow"}})
    await pods.advance(5)
    server.unavailable = []
    await pods.advance(1)
    assert await pods.get_state() == "Completed:0"


async def test_only_the_script_that_needs_a_new_volume_waits(pods: PodCluster, server: FlakyClient) -> None:
    await create(pods, "sleep 1; grep -q fast /config/mode")
    await create(pods, "sleep 2; sleep 1", name="other")
    server.unavailable = [CONFIG_MAPS]
    await pods.advance(3)
    assert await pods.get_state() == "Running"
    assert await pods.get_state(name="other") == "Completed:0"
    server.unavailable = []
    await pods.advance(1)
    assert await pods.get_state() == "Completed:0"


async def test_waiting_script_ends_with_its_pod(pods: PodCluster, server: FlakyClient) -> None:
    await create(pods, "sleep 1; cat /config/mode")
    server.unavailable = [CONFIG_MAPS]
    await pods.advance(2)
    await pods.delete()
    await pods.advance(31)
    assert pods.list_statuses()[-1] == "deleted"


async def test_script_waits_for_its_token(pods: PodCluster, server: FlakyClient) -> None:
    volume = {"name": "config", "projected": {"sources": [{"serviceAccountToken": {"path": "token"}}]}}
    main = script("sleep 1; grep -q . /config/token", volumeMounts=[CONFIG_MOUNT])
    await pods.create(main, nodeName=NODE, restartPolicy="Never", volumes=[volume])
    server.unavailable = [SERVICE_ACCOUNTS]
    await pods.advance(3)
    server.unavailable = []
    await pods.advance(1)
    assert await pods.get_state() == "Completed:0"
    assert await list_notices(pods) == []


async def test_script_waits_for_its_variables(pods: PodCluster, server: FlakyClient) -> None:
    server.unavailable = [SERVICES]
    await create(pods, 'test -n "$KUBERNETES_SERVICE_HOST"')
    await pods.advance(3)
    server.unavailable = []
    await pods.advance(1)
    assert await pods.get_state() == "Completed:0"


async def test_hook_waits_for_its_variables(pods: PodCluster, server: FlakyClient) -> None:
    source = {"resourceFieldRef": {"resource": "limits.cpu"}}  # Without a limit, this is read from the Node.
    hook = {"preStop": {"exec": {"command": ["sh", "-c", 'test "$VALUE" != 0']}}}
    main = container(image="busybox:1.36", command=["serve"], env=[{"name": "VALUE", "valueFrom": source}])
    await pods.create(main | {"lifecycle": hook}, nodeName=NODE)
    server.unavailable = [NODES]
    await pods.delete()
    await pods.advance(3)
    assert await pods.get_state() == "Running"
    server.unavailable = []
    await pods.advance(2)
    assert pods.list_statuses()[-1] == "deleted"
    assert await pods.list_events(reason="FailedPreStopHook") == []


async def test_outage_does_not_fail_a_probe(pods: PodCluster, server: FlakyClient) -> None:
    await create(pods, "sleep 600", readinessProbe=READS_CONFIG | {"initialDelaySeconds": 2})
    server.unavailable = [CONFIG_MAPS]
    await pods.advance(15)
    server.unavailable = []
    await pods.advance(1)
    assert (await pods.get_container())["ready"]
    assert await pods.list_events(reason="Unhealthy") == []
