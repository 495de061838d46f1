"""Test kube32's kubelet admission and pod lifecycle, and the rules that Linux nodes share with it."""

from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
import pytest_asyncio
import yaml

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import DEPLOYMENTS, EVENTS, JOBS, NODES, PODS, Resource
from kube32_sim.cluster.engine import Engine
from tests.support import objects
from tests.support.node_health import set_node_fault

GENERIC, CARDPUTER = "esp32-node-01", "esp32-node-02"
RUN_SECONDS, EXIT_CODE = "sim.kube32.io/run-seconds", "sim.kube32.io/exit-code"
LATENCY = 0.5  # the default seconds until a pod starts or is removed
PIN = {"memory": "8Ki", "esp32.io/gpio-1": "1"}
both_profiles = pytest.mark.parametrize("cluster", ["kube32", "kubernetes"], indirect=True)
upstream = pytest.mark.parametrize("cluster", ["kubernetes"], indirect=True)


@pytest_asyncio.fixture
async def cluster(request: pytest.FixtureRequest) -> AsyncIterator[Engine]:
    profile = getattr(request, "param", "kube32")
    async with Engine(clock="virtual", profile=profile) as cluster:
        yield cluster


def load(number: int) -> Any:
    (path,) = Path(__file__).parents[1].glob(f"kube32/manifests/{number:02}-*")
    return yaml.safe_load(path.read_text())


async def run(cluster: Engine, pod: JsonObject, node: str = "") -> JsonObject:
    await cluster.client.create(PODS, "default", {**pod, "spec": {**pod["spec"], "nodeName": node}})
    return await status_after(cluster, LATENCY, pod["metadata"]["name"])


async def status_after(cluster: Engine, seconds: float, name: str = "p") -> JsonObject:
    await cluster.settle()
    await cluster.advance(seconds)
    return dict((await cluster.client.get(PODS, "default", name))["status"])


async def set_fault(cluster: Engine, fault: str | None) -> None:
    await set_node_fault(cluster, GENERIC, fault)
    await cluster.settle()


def waiting(status: JsonObject) -> JsonObject:
    return dict(status["containerStatuses"][0]["state"].get("waiting", {}))


@pytest.mark.parametrize(
    ("number", "node", "runs"),
    [(3, "", True), (4, "", True), (5, "", False), (6, GENERIC, False), (6, CARDPUTER, True)],
)
async def test_manifest_runs_or_fails_admission_as_on_kube32(
    cluster: Engine, number: int, node: str, runs: bool
) -> None:
    status = await run(cluster, load(number), node)
    expected = ("Running", None) if runs else ("Failed", "CapabilityAdmissionFailed")
    assert (status["phase"], status.get("reason")) == expected


async def test_start_events_are_listed_in_order(cluster: Engine) -> None:
    await cluster.advance(1)
    await run(cluster, load(3), "")
    events = (await cluster.client.list(EVENTS, "default")).items
    reasons = [event["reason"] for event in events if event["involvedObject"]["kind"] == "Pod"]
    assert reasons == ["Scheduled", "Pulled", "Created", "Started"]


async def test_node_reports_free_pool_under_both_prefixes(cluster: Engine) -> None:
    await run(cluster, load(4))
    await cluster.advance(5)
    free = (await cluster.client.get(NODES, "", GENERIC))["status"]["allocatable"]
    assert free["memory"] == free["esp32.io/psram"] == free["esp.io/psram"] == "772Ki"


@both_profiles
async def test_pod_waits_for_secret_and_key(cluster: Engine) -> None:
    secrets = Resource("", "v1", "secrets")
    status = await run(cluster, load(7))
    assert status["phase"] == "Pending"
    assert waiting(status) == {"reason": "CreateContainerConfigError", "message": 'secret "uplink-key" not found'}
    await cluster.client.create(secrets, "default", {"metadata": {"name": "uplink-key"}})
    status = await status_after(cluster, 10, "uplink")
    assert waiting(status)["message"] == "couldn't find key key in Secret default/uplink-key"
    await cluster.client.patch(secrets, "default", "uplink-key", {"stringData": {"key": "x"}})
    assert (await status_after(cluster, 9, "uplink"))["phase"] == "Pending"
    status = await status_after(cluster, 1, "uplink")
    assert (status["phase"], status["containerStatuses"][0]["restartCount"]) == ("Running", 0)


@both_profiles
async def test_pod_waiting_for_required_config_map_can_be_deleted(cluster: Engine) -> None:
    sources = [{"configMapRef": {"name": "a", "optional": True}}, {"configMapRef": {"name": "b"}}]
    status = await run(cluster, objects.pod_manifest({"envFrom": sources}))
    assert waiting(status)["message"] == 'configmap "b" not found'
    await cluster.client.delete(PODS, "default", "p")
    await cluster.advance(LATENCY)
    assert not (await cluster.client.list(PODS)).items


@upstream
async def test_init_container_waits_for_secret_on_linux(cluster: Engine) -> None:
    init = [objects.container(name="a"), objects.container(name="b", envFrom=[{"secretRef": {"name": "s"}}])]
    status = await run(cluster, objects.pod_manifest(initContainers=init))
    states = [item["state"] for item in (*status["initContainerStatuses"], *status["containerStatuses"])]
    reasons = [detail["reason"] for state in states for detail in state.values()]
    assert reasons == ["Completed", "CreateContainerConfigError", "PodInitializing"]


async def test_pod_waits_for_free_memory(cluster: Engine) -> None:
    await run(cluster, objects.pod("first"), CARDPUTER)
    await run(cluster, objects.pod("p"), CARDPUTER)
    status = await status_after(cluster, 20)
    assert (status["phase"], waiting(status)["reason"]) == ("Pending", "InsufficientMemory")
    events = await cluster.client.list(EVENTS, "default", field_selector="involvedObject.name=p")
    assert [(event["reason"], event["count"]) for event in events.items] == [("InsufficientMemory", 1)]
    await cluster.client.delete(PODS, "default", "first")
    assert (await status_after(cluster, 4))["phase"] == "Pending"
    assert (await status_after(cluster, 1))["phase"] == "Running"


async def test_strict_mode_fails_registry_images() -> None:
    async with Engine(clock="virtual", strict=True) as cluster:
        status = await run(cluster, objects.pod("p"))
        assert (status["phase"], status["reason"], waiting(status)["reason"]) == ("Failed", *["ErrImagePull"] * 2)
        inline = load(8)
        inline["spec"]["containers"][0]["image"] = "no-op"
        assert [(await run(cluster, pod))["phase"] for pod in (inline, load(3))] == ["Running"] * 2


async def test_only_first_container_runs_and_ignores_spec_changes(cluster: Engine) -> None:
    first, second, init = (objects.container(name=name) for name in "abc")
    before = await run(cluster, objects.pod_manifest(containers=[first, second], initContainers=[init]))
    assert [container["name"] for container in before["containerStatuses"]] == ["a"]
    assert "initContainerStatuses" not in before
    assert before["podIP"] == before["hostIP"]
    spec = {"containers": [{"name": "a", "image": "new"}], "activeDeadlineSeconds": 1}
    await cluster.client.patch(PODS, "default", "p", {"spec": spec}, kind="strategic")
    assert await status_after(cluster, 5) == before


@pytest.mark.parametrize(("seconds", "delays"), [(1, [10, 20, 40, 80, 160, 300, 300]), (600, [10, 10])])
async def test_every_restart_waits_for_backoff(cluster: Engine, seconds: int, delays: list[int]) -> None:
    await run(cluster, objects.pod("p", annotations={RUN_SECONDS: str(seconds), EXIT_CODE: "137"}))
    for restarts, delay in enumerate(delays, 1):
        assert waiting(await status_after(cluster, seconds + delay - 1))["reason"] == "CrashLoopBackOff"
        (container,) = (await status_after(cluster, 1))["containerStatuses"]
        assert (container["restartCount"], container["lastState"]["terminated"]["reason"]) == (restarts, "OOMKilled")


async def test_claims_are_released_during_backoff(cluster: Engine) -> None:
    await run(cluster, objects.pod("p", requests=PIN, annotations={RUN_SECONDS: "1"}), GENERIC)
    await cluster.advance(1)
    assert (await run(cluster, objects.pod("other", requests=PIN), GENERIC))["phase"] == "Running"
    assert (await status_after(cluster, 10))["message"].endswith("GPIO 1 already claimed by default/other")


@pytest.mark.parametrize("policy", ["Always", "Never"])
async def test_pod_restarts_after_reboot(cluster: Engine, policy: str) -> None:
    await run(cluster, objects.pod("p", requests=PIN, spec={"restartPolicy": policy}), GENERIC)
    await set_fault(cluster, "stopped")
    await cluster.advance(8)
    await set_fault(cluster, None)
    (container,) = (await status_after(cluster, 0))["containerStatuses"]
    assert container["state"] == {"running": {"startedAt": "2026-01-01T00:00:08Z"}}
    assert (await run(cluster, objects.pod("other", requests=PIN), GENERIC))["phase"] == "Failed"


async def test_second_delete_removes_pod_without_its_kubelet(cluster: Engine) -> None:
    await run(cluster, objects.pod("p"), GENERIC)
    await set_fault(cluster, "partitioned")
    await cluster.client.delete(PODS, "default", "p")
    await cluster.advance(5)
    assert (await cluster.client.get(PODS, "default", "p"))["metadata"]["deletionTimestamp"] == "2026-01-01T00:00:00Z"
    await cluster.client.delete(PODS, "default", "p")
    assert not (await cluster.client.list(PODS)).items


async def test_board_ignores_pre_stop_hook(cluster: Engine) -> None:
    await run(cluster, objects.pod_manifest({"lifecycle": {"preStop": {"sleep": {"seconds": 20}}}}))
    await cluster.client.delete(PODS, "default", "p")
    await cluster.advance(LATENCY)
    assert not (await cluster.client.list(PODS)).items


async def test_pod_states_and_claims_survive_server_restart(tmp_path: Path) -> None:
    store = f"sqlite:{tmp_path}/state.db"
    async with Engine(clock="virtual", store=store) as cluster:
        crashing = objects.pod("p", annotations={RUN_SECONDS: "1"})
        for pod in (load(5), load(7), objects.pod("holder", requests=PIN), crashing):
            await run(cluster, pod, GENERIC)
        await cluster.advance(1)
        before = (await cluster.client.list(PODS)).items
    async with Engine(clock="virtual", store=store) as cluster:
        await cluster.advance(9)
        assert (await cluster.client.list(PODS)).items == before
        assert not waiting(await status_after(cluster, 1))
        assert (await run(cluster, objects.pod("other", requests=PIN), GENERIC))["phase"] == "Failed"


@both_profiles
async def test_job_and_hook_pods_exit_after_one_second(cluster: Engine) -> None:
    template = objects.pod_template("j", restartPolicy="OnFailure")
    await cluster.client.create(JOBS, "default", objects.job("j", template))
    hook = {"helm.sh/hook": "test"}
    for name, values in (("forever", hook | {RUN_SECONDS: "forever"}), ("plain", {}), ("p", hook)):
        await run(cluster, objects.pod(name, annotations=values, spec={"restartPolicy": "Never"}))
    assert [(await status_after(cluster, 0.5))["phase"] for _ in range(2)] == ["Running", "Succeeded"]
    assert [(await status_after(cluster, 3, name))["phase"] for name in ("forever", "plain")] == ["Running"] * 2
    assert (await cluster.client.get(JOBS, "default", "j"))["status"]["completionTime"]


@both_profiles
async def test_kubelet_keeps_terminal_phase_from_other_client(cluster: Engine) -> None:
    await run(cluster, objects.pod("p"))
    await cluster.client.patch(PODS, "default", "p", {"status": {"phase": "Failed"}}, subresource="status")
    assert (await status_after(cluster, 20))["phase"] == "Failed"


@upstream
async def test_linux_node_admits_advertised_extended_resource(cluster: Engine) -> None:
    gpu = {"example.com/gpu": "1"}
    patch = {"status": {"capacity": gpu, "allocatable": gpu}}
    await cluster.client.patch(NODES, "", "linux-0", patch, subresource="status")
    await cluster.advance(20)
    spec = {"containers": [objects.container(resources={"limits": gpu})]}
    assert (await run(cluster, objects.pod("a", spec=spec), "linux-0"))["phase"] == "Running"
    assert (await run(cluster, objects.pod("b", spec=spec), "linux-0"))["reason"] == "OutOfexample.com/gpu"


@pytest.mark.parametrize(
    ("name", "text", "remedy"),
    [
        ("i2c-bus-0", "sda=x,scl=9", "must be sda=<pin>,scl=<pin>"),
        ("i2c-bus-1", "sda=8,scl=8", "must be different pins"),
        ("uart-1", "tx=1,rx=2,baud=299", "baud must be between 300 and 5000000"),
        ("rmt-tx", "pin=1,color=red", "optionally with carrier and duty"),
        ("rmt-rx", "pin=1,active=on", "active must be low or high"),
        ("rmt-tx", "pin=1, PIN=2", "must not repeat a setting"),
        ("uart-1", "tx=1,rx=2,baud=9600,baud=300", "must not repeat a setting"),
        ("uart-1", "tx=1,rx=2,baud,baud=300", "optionally with baud"),
        ("rmt-tx", "pin=2\n", "must be pin=<pin>"),
    ],
)
async def test_malformed_pin_annotation_is_rejected(cluster: Engine, name: str, text: str, remedy: str) -> None:
    pod = objects.pod("p", labels={"app": "d"}, annotations={f"kube32.io/{name}": text})
    for resource, obj, path in (
        (PODS, pod, ""),
        (DEPLOYMENTS, objects.deployment("d", template=pod), "spec.template."),
    ):
        with pytest.raises(ApiError, match=remedy) as raised:
            await cluster.client.create(resource, "default", obj)
        assert f": {path}metadata.annotations[kube32.io/{name}]: " in raised.value.message
        assert not (await cluster.client.list(resource)).items


@upstream
async def test_kubernetes_profile_ignores_pin_annotations(cluster: Engine) -> None:
    assert (await run(cluster, objects.pod("p", annotations={"kube32.io/rmt-tx": "?"})))["phase"] == "Running"


@pytest.mark.parametrize(("cluster", "ready"), [("kube32", "False"), ("kubernetes", "True")], indirect=["cluster"])
async def test_only_linux_kubelet_reverts_edited_condition(cluster: Engine, ready: str) -> None:
    await run(cluster, objects.pod("p"))
    patch = {"status": {"conditions": [{"type": "Ready", "status": "False"}]}}
    await cluster.client.patch(PODS, "default", "p", patch, subresource="status")
    conditions = (await status_after(cluster, 20))["conditions"]
    assert [item["status"] for item in conditions if item["type"] == "Ready"] == [ready]


async def test_rejected_pod_stays_failed_after_reboot_and_server_restart(tmp_path: Path) -> None:
    store = f"sqlite:{tmp_path}/state.db"
    async with Engine(clock="virtual", store=store) as cluster:
        await run(cluster, objects.pod("holder", requests=PIN), GENERIC)
        rejected = await run(cluster, objects.pod("p", requests=PIN), GENERIC)
        assert (rejected["phase"], rejected["reason"]) == ("Failed", "CapabilityAdmissionFailed")
        await cluster.client.delete(PODS, "default", "holder")  # A second admission would now succeed.
        for fault in (None, "stopped", None, "brownout:10s", None):
            await set_fault(cluster, fault)
            assert await status_after(cluster, 12) == rejected
    async with Engine(clock="virtual", store=store) as cluster:
        assert await status_after(cluster, 30) == rejected
        assert (await run(cluster, objects.pod("next", requests=PIN), GENERIC))["phase"] == "Running"
