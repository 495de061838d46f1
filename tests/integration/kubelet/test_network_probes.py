"""HTTP, TCP and gRPC probes of pods in which nothing can be listening."""

import pytest

from kube32_sim.apimachinery.types import JsonObject
from tests.support.pod_cluster import PodCluster, container

HTTP = {"httpGet": {"port": 80, "path": "/ready"}, "failureThreshold": 1}
SLEEP = {"image": "busybox", "command": ["sleep", "infinity"]}
PAUSE = {"image": "registry.k8s.io/pause:3.10"}
LAUNCHER = {"command": ["sh", "-c", "echo starting; exec server"]}
PORTS = [{"name": "metrics", "containerPort": 90}, {"name": "web", "containerPort": 81}]


@pytest.mark.parametrize(
    ("program", "probe", "output"),
    [
        (SLEEP, HTTP, 'Get "http://{0}:80/ready": dial tcp {0}:80: connect: connection refused'),
        (PAUSE, {"tcpSocket": {"port": 80}}, "dial tcp {0}:80: connect: connection refused"),
        (PAUSE | {"ports": PORTS}, {"tcpSocket": {"port": "web"}}, "dial tcp {0}:81: connect: connection refused"),
        (
            SLEEP,
            {"grpc": {"port": 9}},
            'timeout: failed to connect service "{0}:9" within 1s: context deadline exceeded',
        ),
    ],
)
async def test_probe_fails_if_nothing_can_listen(
    pods: PodCluster, program: JsonObject, probe: JsonObject, output: str
) -> None:
    await pods.create(container(**program, readinessProbe=probe), wait=60)
    assert not any(status["ready"] for status in pods.list_container_statuses())
    warnings = [event for event in await pods.count_events() if event.startswith(("Unhealthy", "NotSimulated"))]
    assert warnings == ["Unhealthy: Readiness probe failed: " + output.format((await pods.get_status())["podIP"])]


async def test_refused_liveness_probe_restarts_the_container(pods: PodCluster) -> None:
    await pods.create(container(**PAUSE, livenessProbe=HTTP), wait=20)
    assert (await pods.get_container())["restartCount"] == 2


@pytest.mark.parametrize(
    ("main", "other", "spec", "behavior"),
    [
        (LAUNCHER, SLEEP, {}, {}),
        (PAUSE, {}, {}, {}),
        (PAUSE, LAUNCHER, {}, {}),
        (SLEEP, SLEEP, {"hostNetwork": True}, {}),
        (SLEEP | {"startupProbe": {"tcpSocket": {"host": "db", "port": 80}}}, SLEEP, {}, {}),
        (SLEEP, SLEEP, {}, {"probes": {"startup": True}}),
        (SLEEP, SLEEP, {}, {"script": "sleep infinity"}),
    ],
)
async def test_first_probe_succeeds_if_something_might_listen(
    pods: PodCluster, main: JsonObject, other: JsonObject, spec: JsonObject, behavior: JsonObject
) -> None:
    await pods.set_behavior(**behavior)
    await pods.create(container(startupProbe=HTTP) | main, container("other", **other), **spec)
    assert (await pods.get_container())["ready"]
    assert not any(event.startswith("Unhealthy") for event in await pods.count_events())


async def test_probe_follows_the_server_in_another_container(pods: PodCluster) -> None:
    await pods.set_behavior(match={"container": "server"}, imagePull={"duration": "35s"}, runs=[{"duration": "30s"}])
    await pods.create(container(**SLEEP, readinessProbe=HTTP), container("server"), restartPolicy="Never")
    for is_ready in (False, True, False):
        await pods.advance(25)
        assert (await pods.get_container())["ready"] == is_ready
