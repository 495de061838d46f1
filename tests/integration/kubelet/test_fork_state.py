"""A fork inherits the whole state of its parent's kubelets, so the two clusters continue alike."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import NamedTuple

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import is_finished
from kube32_sim.apis.kube32 import FIRMWARE_TARGET
from kube32_sim.apis.sim.annotations import FAULT
from kube32_sim.client import CONFIG_MAPS, EVENTS, LEASES, NODES, PODS
from kube32_sim.cluster.cluster import Cluster
from tests.support.firmware import stage_firmware
from tests.support.pod_cluster import PodCluster, container, running_pod_cluster
from tests.support.properties import property_settings
from tests.support.scripts import EMPTY_DIR, KEEP, SHARED, script

NODE = "linux-0"


async def list_phases(pods: PodCluster) -> list[str]:
    return sorted(pod["status"]["phase"] for pod in (await pods.client.list(PODS)).items)


async def test_fork_keeps_the_pace_of_evictions_under_memory_pressure() -> None:
    async with running_pod_cluster() as parent:
        for name in "abc":
            await parent.create(name=name)
        await parent.fault(NODE, "memory-pressure")
        await parent.advance(4)
        async with parent.cluster.fork() as cluster:
            for side in (parent, PodCluster(cluster)):
                await side.advance(2)
                assert await list_phases(side) == ["Failed", "Running", "Running"]
                await side.advance(5)
                assert await list_phases(side) == ["Failed", "Failed", "Running"]


async def test_fork_powers_a_node_off_thirty_seconds_after_its_shutdown_began() -> None:
    async with running_pod_cluster() as parent:
        await parent.fault(NODE, "shutdown")
        await parent.advance(15)
        async with parent.cluster.fork() as fork:
            for seconds, fault in ((14, "shutdown"), (1, "stopped")):
                await fork.advance(seconds)
                assert (await fork.client.get(NODES, "", NODE))["metadata"]["annotations"][FAULT] == fault


async def test_fork_does_not_see_what_a_partitioned_node_has_missed() -> None:
    async with running_pod_cluster() as parent:
        await parent.create(script("trap 'echo term; exit 0' TERM; sleep 600 & wait"), metadata=KEEP)
        await parent.fault(NODE, "partitioned")
        await parent.delete()
        async with parent.cluster.fork() as cluster:
            for side in (parent, PodCluster(cluster)):
                await side.advance(10)
                await side.heal(NODE)
                assert (await side.get_container())["state"]["terminated"]["finishedAt"] == "2026-01-01T00:00:10Z"


async def test_node_that_fails_in_a_fork_becomes_not_ready_when_it_does_in_the_parent() -> None:
    await compare_with_fork("kube32", "linux", [Action("stopped", 4)], [Action("config-map", 31)])


async def test_fork_counts_a_status_report_from_before_the_fork_as_a_heartbeat() -> None:
    async with Cluster(profile="kubernetes", clock="virtual", nodes=3) as cluster:
        parent = PodCluster(cluster)
        await parent.advance(7)
        await parent.fault("linux-1", "shutdown")  # The node's last report comes after its last renewal.
        await parent.advance(48)
        async with cluster.fork() as fork:
            await parent.advance(60)
            await fork.advance(60)
            assert await observe(PodCluster(fork)) == await observe(parent)


@pytest.mark.parametrize("pod", ["flapping", "pair"])
async def test_fork_orders_simultaneous_scripts_and_probes_like_its_parent(pod: str) -> None:
    await compare_with_fork("kubernetes", "linux", [Action(pod, 6)], [])


async def test_fork_delays_a_volume_update_that_precedes_the_start_of_its_kubelets() -> None:
    await compare_with_fork("kubernetes", "linux", [Action("optional-mount", 6)], [Action("config-map", 3)])


@pytest.mark.parametrize("seconds", [3, 6, 20])  # during the download, the reboot and the verification
async def test_fork_continues_a_firmware_update(seconds: int) -> None:
    async with running_pod_cluster("kube32", board="esp32-s3") as parent:
        annotations = {FIRMWARE_TARGET: await stage_firmware(parent.cluster.url, "2.0.0")}
        await parent.client.patch(NODES, "", "esp32-node-01", {"metadata": {"annotations": annotations}})
        await parent.advance(seconds)
        async with parent.cluster.fork() as fork:
            await parent.advance(60)
            await fork.advance(60)
            result = await observe(PodCluster(fork))
            assert result == await observe(parent)
            assert any("FirmwareUpdated" in event for event in result["events"])


async def test_fork_does_not_recreate_a_deleted_node() -> None:
    async with running_pod_cluster() as parent:
        await parent.advance(1)
        await parent.client.delete(NODES, "", NODE)
        async with parent.cluster.fork() as fork:
            await fork.advance(60)
            assert not (await fork.client.list(NODES)).items


async def test_fork_rejects_a_linux_fault_on_a_board() -> None:
    async with Cluster(nodes=1, clock="virtual") as parent, parent.fork() as fork:
        with pytest.raises(ApiError, match="it is a board"):
            await fork.client.patch(NODES, "", "esp32-node-01", {"metadata": {"annotations": {FAULT: "shutdown"}}})


def exec_probe(text: str, **settings: int) -> JsonObject:
    return {"exec": {"command": ["sh", "-c", text]}, "periodSeconds": 4, **settings}


def hook(kind: str, text: str) -> JsonObject:
    return {kind: {"exec": {"command": ["sh", "-c", text]}}}


MODE = [{"name": "MODE", "valueFrom": {"configMapKeyRef": {"name": "app", "key": "mode"}}}]
SMALL = {"requests": {"memory": "100Ki", "cpu": "1500m"}}

# Each pod has deadlines or other state that its status does not show.
POD_SPECS: dict[str, JsonObject] = {
    "server": {"containers": [container(resources=SMALL)]},
    "pin": {"containers": [container(resources={"limits": {"esp32.io/gpio": "1"}})]},
    "sleep": {"containers": [container(image="busybox", command=["sleep", "17"])]},
    "exit": {"containers": [script("echo $RANDOM; sleep 2.3; exit 1")]},
    "count": {"containers": [script("for i in 1 2 3 4 5 6 7 8 9; do echo $i; sleep 3; done")]},
    "trap": {"containers": [script("trap 'echo term; sleep 7; exit 3' TERM; sleep 900 & wait")]},
    "variable": {"containers": [script("echo $MODE; sleep 11", env=MODE)]},
    "slow-pull": {"containers": [container(image="slow:1")]},
    "failing-pull": {"containers": [container(image="missing:1")]},
    "deadline": {"containers": [container()], "activeDeadlineSeconds": 23},
    "liveness": {
        "containers": [
            script("touch /tmp/ok; sleep 9; rm /tmp/ok; sleep 900", livenessProbe=exec_probe("cat /tmp/ok"))
        ],
        "terminationGracePeriodSeconds": 6,
    },
    "flapping": {
        "containers": [
            script(
                "while true; do touch /tmp/ok; sleep 8; rm /tmp/ok; sleep 8; done",
                readinessProbe=exec_probe("date; cat /tmp/ok", failureThreshold=1),
            )
        ]
    },
    "slow-probe": {
        "containers": [script("sleep 900", readinessProbe=exec_probe("echo a; sleep 3; false", timeoutSeconds=5))]
    },
    "late-probe": {"containers": [script("sleep 900", startupProbe=exec_probe("sleep 9", timeoutSeconds=3))]},
    "hooks": {
        "containers": [script("sleep 900", lifecycle=hook("postStart", "sleep 8") | hook("preStop", "sleep 6"))],
    },
    "sleep-hooks": {
        "containers": [
            script(
                "trap 'exit 0' TERM; sleep 900 & wait",
                lifecycle={"postStart": {"sleep": {"seconds": 7}}, "preStop": {"sleep": {"seconds": 9}}},
            )
        ]
    },
    "init": {
        "initContainers": [
            script("sleep 6; echo 4 > /shared/code", "init", **SHARED),
            container("sidecar", restartPolicy="Always"),
        ],
        "containers": [script("sleep 5; exit $(cat /shared/code)", **SHARED)],
        "volumes": EMPTY_DIR,
    },
    "pair": {
        "containers": [
            script("while true; do sleep 2; cat /shared/a; done", **SHARED),
            script("while true; do date +%s > /shared/a; sleep 6; done", "writer", **SHARED),
        ],
        "volumes": EMPTY_DIR,
    },
    "mount": {
        "containers": [container(**SHARED)],
        "volumes": [{"name": "shared", "configMap": {"name": "app"}}],
    },
    "optional-mount": {
        "containers": [script("while true; do ls /shared; sleep 9; done", **SHARED)],
        "volumes": [{"name": "shared", "configMap": {"name": "app", "optional": True}}],
    },
    "failing-start": {"containers": [container(workingDir="relative")]},
    "busy-runtime": {"containers": [container(image="busy:1")]},
    "full-volume": {
        "containers": [script("sleep 3; seq 1000 > /shared/a; sleep 900", **SHARED)],
        "volumes": [{"name": "shared", "emptyDir": {"sizeLimit": "1Ki"}}],
    },
}
COMMON_FAULTS = ("partitioned", "stopped", "brownout:20s", "slow:2s", "healed")
LINUX_FAULTS = ("memory-pressure", "disk-pressure", "shutdown")
POD_CHANGES = ("delete", "crash", "oom", "evict", "new-image", "resize", "config-map")


class Action(NamedTuple):
    """Something that a client does, and the seconds that pass afterwards. `pod` selects one of the existing pods."""

    kind: str
    seconds: float
    pod: int = 0
    restart_policy: str = "Always"


def build_actions(kinds: Sequence[str]) -> st.SearchStrategy[Action]:
    return st.builds(
        Action,
        st.sampled_from(kinds),
        st.sampled_from([0, 0.25, 1, 2.5, 4, 7, 13, 31, 75]),
        st.integers(0, 3),
        st.sampled_from(["Always", "OnFailure", "Never"]),
    )


async def perform(pods: PodCluster, action: Action) -> None:
    """Carry out an action, unless the cluster refuses it, and let its time pass."""
    node = (await pods.client.list(NODES)).items[0]["metadata"]["name"]
    active = [pod["metadata"]["name"] for pod in (await pods.client.list(PODS)).items if not is_finished(pod)]
    try:
        if action.kind in POD_SPECS:
            spec = POD_SPECS[action.kind] | {"nodeName": node, "restartPolicy": action.restart_policy}
            await pods.client.create(PODS, "default", {"metadata": {"name": action.kind, **KEEP}, "spec": spec})
        elif action.kind == "config-map":
            await pods.client.create(CONFIG_MAPS, "default", {"metadata": {"name": "app"}, "data": {"mode": "a"}})
        elif action.kind not in POD_CHANGES:
            fault = None if action.kind == "healed" else action.kind
            await pods.client.patch(NODES, "", node, {"metadata": {"annotations": {FAULT: fault}}})
        elif active:
            await change_pod(pods, active[action.pod % len(active)], action.kind)
    except ApiError as error:
        if error.code >= 500:
            raise
    await pods.advance(action.seconds)


async def change_pod(pods: PodCluster, name: str, change: str) -> None:
    if change == "delete":
        await pods.delete(name)
    elif change == "new-image":
        await pods.patch({"containers": [container(image="slow:2")]}, name=name)
    elif change == "resize":
        resized = {"name": "main", "resources": {"requests": {"cpu": "3"}}}
        await pods.patch({"containers": [resized]}, "resize", name)
    else:
        await pods.client.patch(PODS, "default", name, {"metadata": {"annotations": {FAULT: change}}})


async def observe(pods: PodCluster) -> JsonObject:
    """Return the statuses, logs and Events that the kubelet has produced."""
    events = (await pods.client.list(EVENTS, field_selector="source=kubelet")).items
    fields = ("firstTimestamp", "lastTimestamp", "reason", "message", "count")
    names = [pod["metadata"]["name"] for pod in (await pods.client.list(PODS)).items]
    return {
        "pods": {name: await pods.get_status(name) for name in names},
        "logs": {name: await pods.read_log(name=name) for name in names},
        "events": sorted((event["involvedObject"]["name"], *(event[field] for field in fields)) for event in events),
        "nodes": [node["status"] for node in (await pods.client.list(NODES)).items],
        "leases": [lease["spec"] for lease in (await pods.client.list(LEASES, "kube-node-lease")).items],
    }


async def compare_with_fork(profile: str, board: str, before: Sequence[Action], after: Sequence[Action]) -> None:
    async with running_pod_cluster(profile, board=board, pod_start_latency=0.5, pod_stop_latency=0.5, seed=1) as parent:
        await parent.set_behavior("slow", match={"image": "slow:*"}, imagePull={"duration": "12s"})
        await parent.set_behavior("missing", match={"image": "missing:*"}, imagePull={"error": "not found"})
        failures = [{"reason": reason, "duration": 13} for reason in ("FailedCreatePodSandBox", "CreateContainerError")]
        await parent.set_behavior("busy", match={"image": "busy:*"}, runs=failures)
        for action in before:
            await perform(parent, action)
        async with parent.cluster.fork() as cluster:
            fork = PodCluster(cluster)
            for action in (*after, Action("healed", 45)):
                await perform(parent, action)
                await perform(fork, action)
                assert await observe(fork) == await observe(parent)


@pytest.mark.parametrize(
    ("profile", "board", "faults"),
    [
        ("kubernetes", "linux", COMMON_FAULTS + LINUX_FAULTS),
        ("kube32", "linux", COMMON_FAULTS + LINUX_FAULTS),
        ("kube32", "esp32-s3", COMMON_FAULTS),
    ],
)
@property_settings(25)
@given(data=st.data())
def test_fork_continues_like_its_parent(profile: str, board: str, faults: Sequence[str], data: st.DataObject) -> None:
    # No pod is created after the fork, because the two clusters would give it different UIDs.
    creations = build_actions(list(POD_SPECS))
    changes = build_actions(faults) | build_actions(POD_CHANGES)
    before = data.draw(st.lists(creations, min_size=1, max_size=4))
    before += data.draw(st.lists(changes | creations, max_size=4))
    after = [Action("config-map", 3), *data.draw(st.lists(changes, max_size=3))]
    asyncio.run(compare_with_fork(profile, board, before, after))
