"""A container that only runs `sleep` gets its files and processes late, which no client can tell."""

from collections.abc import Awaitable, Callable
from typing import Any
from unittest.mock import Mock

import pytest

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import CONFIG_MAPS, PODS
from kube32_sim.kubelet.runtime import commands
from kube32_sim.kubelet.runtime.scripts import container_shell, files
from kube32_sim.kubelet.runtime.stock_images import STOCK_IMAGES
from tests.support.pod_cluster import PodCluster, container, running_pod_cluster
from tests.support.scripts import KEEP, execute, list_notices

Scenario = Callable[[PodCluster], Awaitable[object]]


def sleeper(seconds: str = "infinity", **fields: Any) -> JsonObject:
    return container(**{"image": "busybox:1.36", "command": ["sleep", seconds], **fields})


async def end_in_every_image(pods: PodCluster) -> None:
    for image in (*(stock.name for stock in STOCK_IMAGES), "unknown"):
        await pods.create(sleeper("7", image=image), name=image)
        await pods.create(sleeper(image=image), name=f"{image}-forever")


async def delete(pods: PodCluster) -> None:
    for name, shares_processes in (("ignores", False), ("ends", True)):
        await pods.create(sleeper(), name=name, metadata=KEEP, shareProcessNamespace=shares_processes, wait=10)
        await pods.delete(name)


async def exec_after_changes(pods: PodCluster) -> object:
    await pods.client.create(CONFIG_MAPS, "default", {"metadata": {"name": "app"}, "data": {"mode": "old"}})
    label = {"name": "LABEL", "valueFrom": {"fieldRef": {"fieldPath": "metadata.labels['mode']"}}}
    mount = {"name": "app", "mountPath": "/mode", "subPath": "mode"}
    main = sleeper("40", env=[label], envFrom=[{"configMapRef": {"name": "app"}}], volumeMounts=[mount])
    await pods.create(
        main, metadata={"labels": {"mode": "old"}}, volumes=[{"name": "app", "configMap": {"name": "app"}}]
    )
    await pods.advance(5)
    await pods.client.patch(CONFIG_MAPS, "default", "app", {"data": {"mode": "new"}})
    await pods.client.patch(PODS, "default", "p", {"metadata": {"labels": {"mode": "new"}}})
    await pods.advance(5)
    text = "echo $LABEL $mode $(cat /mode); kill -0 1 && echo 1; echo $RANDOM; stat -c %Y /mode"
    result = await execute(pods, text)
    assert result.output.startswith("old old old\n1\n")
    return result


async def share_a_volume(pods: PodCluster) -> object:
    mount = {"name": "data", "mountPath": "/data"}
    script = "sleep 5; ls /data; sleep infinity"
    await pods.create(
        container(image="busybox:1.36", command=["sh", "-c", script], volumeMounts=[mount]),
        sleeper(name="sleeper", volumeMounts=[mount | {"subPath": "inner", "readOnly": True}]),
        volumes=[{"name": "data", "emptyDir": {}}],
    )
    await pods.advance(10)
    return await pods.read_log()


async def fail_a_probe(pods: PodCluster) -> None:
    probe = {"exec": {"command": ["cat", "/tmp/healthy"]}, "initialDelaySeconds": 5, "periodSeconds": 5}
    await pods.create(sleeper(livenessProbe=probe, readinessProbe={"tcpSocket": {"port": 80}}))


async def change_the_path(pods: PodCluster) -> None:
    await pods.create(sleeper(env=[{"name": "PATH", "value": "/usr/bin"}]))
    (notice,) = await list_notices(pods)
    assert 'the program "sleep" is not simulated' in notice


async def record(scenario: Scenario) -> tuple[object, list[JsonObject]]:
    async with running_pod_cluster(seed=1, start_time="2026-01-01T00:00:00Z") as pods:
        result = await scenario(pods)
        await pods.advance(100)
        statuses = sorted(pods.revisions, key=lambda pod: pod["metadata"]["name"])
        return result, [pod["status"] for pod in statuses]


@pytest.mark.parametrize(
    "scenario", [end_in_every_image, delete, exec_after_changes, share_a_volume, fail_a_probe, change_the_path]
)
async def test_deferred_sleep_behaves_like_one_that_starts_at_once(
    scenario: Scenario, monkeypatch: pytest.MonkeyPatch
) -> None:
    deferred = await record(scenario)
    monkeypatch.setattr(commands, "find_sleep_time", lambda command: None)
    assert deferred == await record(scenario)


async def test_unobserved_sleep_has_no_files(pods: PodCluster, monkeypatch: pytest.MonkeyPatch) -> None:
    create = Mock(wraps=files.create_shell_state)
    monkeypatch.setattr(container_shell, "create_shell_state", create)
    await pods.create(sleeper(), wait=100)
    assert await pods.get_state() == "Running"
    assert not create.called
    await execute(pods, "true")
    assert create.called


@pytest.mark.parametrize("is_observed", [False, True])
async def test_deferred_sleep_ends_on_time(pods: PodCluster, is_observed: bool) -> None:
    await pods.advance(3)
    await pods.create(sleeper("7"), restartPolicy="Never", wait=6.9)
    if is_observed:
        await execute(pods, "true")
    async with pods.cluster.copy() as copy:
        for side in (pods, PodCluster(copy)):
            assert await side.get_state() == "Running"
            await side.advance(0.1)
            terminated = (await side.get_container())["state"]["terminated"]
            assert (terminated["exitCode"], terminated["finishedAt"]) == (0, "2026-01-01T00:00:10Z")
