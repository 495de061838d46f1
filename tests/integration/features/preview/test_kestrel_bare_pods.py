"""Test previews of bare pods under Kestrel."""

import pytest

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import CONFIG_MAPS, PODS, PRIORITY_CLASSES, SERVICES
from kube32_sim.cluster.engine import Engine
from tests.integration.features.preview.helpers import HOSTNAME, board, machine, nodes_of, preview, requesting
from tests.support import objects
from tests.support.endless_preemption import build_affinity

ECHO = "wasm://embedded/echo"


def build_pod(name: str, memory: str, priority: int = 0, app: str = "other", **fields) -> JsonObject:
    container = objects.container(image=ECHO, resources={"limits": {"memory": memory}}, **fields)
    return objects.pod(name, spec={"containers": [container], "priorityClassName": f"p{priority}"}, labels={"app": app})


async def create_priority_classes(cluster: Engine) -> None:
    for value in range(3):
        await cluster.client.create(PRIORITY_CLASSES, "", {"metadata": {"name": f"p{value}"}, "value": value})


async def list_warnings(cluster: Engine, *pods: JsonObject) -> list[str]:
    return (await preview(cluster, pods=list(pods))).get("warnings", [])


@pytest.fixture
async def cardputer():
    async with Engine(profile="kestrel", clock="virtual", nodes="cardputer=1") as cluster:
        await create_priority_classes(cluster)
        yield cluster


async def test_preemption_warns_about_the_service_and_the_stranded_victim(cardputer: Engine) -> None:
    await cardputer.client.create(SERVICES, "default", objects.service("shop", {"app": "shop"}))
    await cardputer.client.create(PODS, "default", build_pod("till", "80Ki", app="shop"))
    await cardputer.advance("10s")
    warnings = await list_warnings(cardputer, build_pod("alarm", "80Ki", priority=1))
    assert "no ready pod would remain for Service default/shop" in warnings
    assert "preempted pods would get no new node: default/till" in warnings


async def test_pod_that_a_real_board_would_reject_gets_a_warning(cardputer: Engine) -> None:
    (warning,) = await list_warnings(cardputer, build_pod("tight", "100Ki"))
    assert warning.startswith("on real boards, not all of these pods would start on cardputer-0")


async def test_each_preemption_ends_before_the_next_pod_and_victims_do_not_preempt() -> None:
    async with Engine(profile="kestrel", clock="virtual", nodes="linux=2") as cluster:
        await create_priority_classes(cluster)
        await cluster.client.create(PODS, "default", build_pod("middle", "10Gi", priority=1))
        await cluster.client.create(PODS, "default", build_pod("low", "10Gi"))
        await cluster.advance("10s")
        high = build_pod("high", "8Gi", priority=2)
        high["spec"]["nodeSelector"] = {HOSTNAME: "linux-0"}
        warnings = await list_warnings(cluster, high, build_pod("next", "7Gi"))
    assert "preempted pods would get no new node: default/middle" in warnings


@pytest.fixture
async def linux():
    async with Engine(profile="kestrel", clock="virtual", nodes="linux=2") as cluster:
        await create_priority_classes(cluster)
        yield cluster


def build_cpu_pod(name: str, cpu: str, priority: int = 0, app: str = "other", **spec) -> JsonObject:
    spec |= {"containers": requesting(cpu), "priorityClassName": f"p{priority}"}
    return objects.pod(name, spec=spec, labels={"app": app})


async def start_in_turn(cluster: Engine, *pods: JsonObject) -> None:
    for pod in pods:
        await cluster.client.create(PODS, "default", pod)
        await cluster.advance("10s")


async def test_later_pod_satisfies_the_affinity_of_an_earlier_one(linux: Engine) -> None:
    cache = build_cpu_pod("cache", "1", affinity=build_affinity("podAffinity", "db", HOSTNAME))
    status = await preview(linux, pods=[cache, build_cpu_pod("db", "1", app="db")])
    assert nodes_of(status) == ["linux-0", "linux-0"]


async def test_later_preemption_frees_room_for_an_earlier_pod(linux: Engine) -> None:
    await start_in_turn(linux, build_cpu_pod("low", "4"), build_cpu_pod("high", "4", priority=2))
    status = await preview(linux, pods=[build_cpu_pod("small", "1"), build_cpu_pod("urgent", "2", priority=2)])
    assert nodes_of(status) == ["linux-0", "linux-0"]


async def test_pod_that_no_later_pod_can_help_stays_pending(linux: Engine) -> None:
    status = await preview(linux, pods=[build_cpu_pod("huge", "5"), build_cpu_pod("small", "1")])
    assert nodes_of(status) == [None, "linux-0"]


async def test_pod_after_a_preemptor_gets_a_warning_whose_remedy_works(linux: Engine) -> None:
    await start_in_turn(linux, build_cpu_pod("low", "3800m"), build_cpu_pod("high", "2900m", priority=2))
    pods = [build_cpu_pod("urgent", "2", priority=2), build_cpu_pod("small", "900m")]
    warnings = await list_warnings(linux, *pods)
    assert "while the victims of default/urgent are still stopping" in warnings[-1]
    assert "apply the pods one at a time" in warnings[-1]
    assert nodes_of(await preview(linux, pods=pods)) == ["linux-0", "linux-0"]
    await start_in_turn(linux, *pods)
    assert (await linux.client.get(PODS, "default", "small"))["spec"]["nodeName"] == "linux-0"


async def test_one_warning_names_every_preemptor_but_the_last_pod(linux: Engine) -> None:
    await start_in_turn(linux, *(build_cpu_pod(f"low-{number}", "2") for number in range(4)))
    warnings = await list_warnings(linux, *(build_cpu_pod(name, "2", priority=2) for name in "abc"))
    (warning,) = (text for text in warnings if "one at a time" in text)
    assert "the victims of default/a, default/b are" in warning


async def test_field_that_a_board_ignores_is_named(cardputer: Engine) -> None:
    pod = build_pod("named", "10Ki")
    pod["spec"]["hostname"] = "meter"
    (warning,) = await list_warnings(cardputer, pod)
    assert "spec.hostname: " in warning


def preview_on_file(preview_files, existing: list[JsonObject], pod: JsonObject):
    return preview_files(existing, [objects.with_kind("Pod", pod)], "--profile", "kestrel", output="table")


def test_handwritten_board_needs_no_ready_condition(preview_files) -> None:
    node = objects.with_kind("Node", board("a"))
    del node["status"]["conditions"]
    pod = objects.pod("new", spec={"containers": [objects.container(resources={"limits": {"memory": "10Ki"}})]})
    assert preview_on_file(preview_files, [node], pod).exit_code == 0


def test_limit_for_a_board_fails_on_a_linux_node(preview_files) -> None:
    spec = {"containers": [objects.container(image="app:1", resources={"limits": {"memory": "64Ki"}})]}
    result = preview_on_file(preview_files, [machine("a")], objects.pod("new", spec=spec))
    assert "the pod does not start on a" in result.stdout


@pytest.mark.parametrize("node", [machine("a"), objects.with_kind("Node", board("a"))], ids=["linux", "board"])
def test_stock_image_without_a_command_is_rejected(preview_files, node: JsonObject) -> None:
    container = objects.container(image="busybox", resources={"requests": {"memory": "64Ki"}})
    result = preview_on_file(preview_files, [node], objects.pod("new", spec={"containers": [container]}))
    assert result.exit_code == 1


def build_spec(**container_fields) -> JsonObject:
    return {"containers": [objects.container(**container_fields)]}


BINARY_ANNOTATION = {"fieldRef": {"fieldPath": "metadata.annotations['binary']"}}
UNKNOWN_CONTAINER = {"resourceFieldRef": {"containerName": "other", "resource": "limits.cpu"}}


@pytest.mark.parametrize(
    ("spec", "finding"),
    [
        (build_spec(imagePullPolicy="Never"), "already has the image"),
        (build_spec(resources={"limits": {"memory": "5Mi"}}), "below 6Mi"),
        (build_spec(terminationMessagePath="/proc/message"), "StartError"),
        (build_spec(env=[{"name": "A", "value": "\0"}]), "StartError"),
        (build_spec(envFrom=[{"configMapRef": {"name": "binary"}}]), "StartError"),
        (build_spec(env=[{"name": "A", "valueFrom": UNKNOWN_CONTAINER}]), "CreateContainerConfigError"),
        (build_spec(env=[{"name": "A", "valueFrom": BINARY_ANNOTATION}]), "StartError"),
        (build_spec(env=[{"name": "A", "value": "x" * 1000}, {"name": "B", "value": "$(A)" * 140}]), "too long"),
        (objects.pod_spec(activeDeadlineSeconds=1), "DeadlineExceeded"),
        (objects.pod_spec(restartPolicy="Never"), "run until the pod is deleted"),
        (objects.pod_spec(restartPolicy="OnFailure"), "run until the pod is deleted"),
        (objects.pod_spec(hostUsers=False), "supports user namespaces"),
        (objects.pod_spec(setHostnameAsFQDN=True, hostname="a" * 60, subdomain="b"), "FailedCreatePodSandBox"),
    ],
)
async def test_bare_pod_gets_the_findings_of_a_linux_node(spec: JsonObject, finding: str) -> None:
    async with Engine(profile="kestrel", clock="virtual", nodes="linux=1") as cluster:
        await cluster.client.create(CONFIG_MAPS, "default", {"metadata": {"name": "binary"}, "data": {"A": "\0"}})
        pod = objects.pod("new", spec=spec)
        pod["metadata"]["annotations"] = {"binary": "\0"}
        assert finding in str(await preview(cluster, pods=[pod]))
