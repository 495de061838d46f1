"""Test that the shortcut for bare pods under Kestrel agrees with a preview in the copy of the cluster."""

from __future__ import annotations

import random

import pytest

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod import PREFERRED, REQUIRED
from kube32_sim.client import CONFIG_MAPS, DEPLOYMENTS, NODES, PODS, PRIORITY_CLASSES, SERVICES
from kube32_sim.cluster.engine import Engine
from kube32_sim.features.preview import resource
from tests.integration.features.preview.helpers import HOSTNAME, WEB, board, machine, nodes_of, preview, requesting
from tests.support import objects
from tests.support.endless_preemption import build_affinity
from tests.support.seeds import choose_size, seeds

ECHO = "wasm://embedded/echo"


def build_pod(name: str, memory: str, priority: int = 0, app: str = "other", **fields) -> JsonObject:
    container = objects.container(image=ECHO, resources={"limits": {"memory": memory}}, **fields)
    return objects.pod(name, spec={"containers": [container], "priorityClassName": f"p{priority}"}, labels={"app": app})


async def create_priority_classes(cluster: Engine) -> None:
    for value in range(3):
        await cluster.client.create(PRIORITY_CLASSES, "", {"metadata": {"name": f"p{value}"}, "value": value})


async def preview_both_ways(cluster: Engine, *pods: JsonObject) -> list[str]:
    """Assert that an unrelated object changes neither the placements nor the warnings, and return the warnings."""
    bare = await preview(cluster, pods=list(pods))
    full = await preview(cluster, pods=list(pods), objects=[objects.config_map_manifest("unrelated")])
    assert sorted(bare.get("warnings", ())) == sorted(full.get("warnings", ()))
    assert nodes_of(bare) == nodes_of(full)
    return bare.get("warnings", [])


@pytest.fixture
async def cardputer():
    async with Engine(profile="kestrel", clock="virtual", nodes="cardputer=1") as cluster:
        await create_priority_classes(cluster)
        yield cluster


async def test_preemption_warns_about_the_service_and_the_stranded_victim(cardputer: Engine) -> None:
    await cardputer.client.create(SERVICES, "default", objects.service("shop", {"app": "shop"}))
    await cardputer.client.create(PODS, "default", build_pod("till", "80Ki", app="shop"))
    await cardputer.advance("10s")
    warnings = await preview_both_ways(cardputer, build_pod("alarm", "80Ki", priority=1))
    assert "no ready pod would remain for Service default/shop" in warnings
    assert "preempted pods would get no new node: default/till" in warnings


async def test_pod_that_a_real_board_would_reject_gets_a_warning(cardputer: Engine) -> None:
    (warning,) = await preview_both_ways(cardputer, build_pod("tight", "100Ki"))
    assert warning.startswith("on real boards, not all of these pods would start on cardputer-0")


async def test_each_preemption_ends_before_the_next_pod_and_victims_do_not_preempt() -> None:
    async with Engine(profile="kestrel", clock="virtual", nodes="linux=2") as cluster:
        await create_priority_classes(cluster)
        await cluster.client.create(PODS, "default", build_pod("middle", "10Gi", priority=1))
        await cluster.client.create(PODS, "default", build_pod("low", "10Gi"))
        await cluster.advance("10s")
        high = build_pod("high", "8Gi", priority=2)
        high["spec"]["nodeSelector"] = {HOSTNAME: "linux-0"}
        warnings = await preview_both_ways(cluster, high, build_pod("next", "7Gi"))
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


async def test_pod_that_no_later_pod_can_help_needs_no_copy(linux: Engine, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delattr(resource, "open_copy")
    status = await preview(linux, pods=[build_cpu_pod("huge", "5"), build_cpu_pod("small", "1")])
    assert nodes_of(status) == [None, "linux-0"]


async def test_pod_after_a_preemptor_gets_a_warning_whose_remedy_works(linux: Engine) -> None:
    await start_in_turn(linux, build_cpu_pod("low", "3800m"), build_cpu_pod("high", "2900m", priority=2))
    pods = [build_cpu_pod("urgent", "2", priority=2), build_cpu_pod("small", "900m")]
    warnings = await preview_both_ways(linux, *pods)
    assert "while the victims of default/urgent are still stopping" in warnings[-1]
    assert "apply the pods one at a time" in warnings[-1]
    assert nodes_of(await preview(linux, pods=pods)) == ["linux-0", "linux-0"]
    await start_in_turn(linux, *pods)
    assert (await linux.client.get(PODS, "default", "small"))["spec"]["nodeName"] == "linux-0"


async def test_one_warning_names_every_preemptor_but_the_last_pod(linux: Engine) -> None:
    await start_in_turn(linux, *(build_cpu_pod(f"low-{number}", "2") for number in range(4)))
    warnings = await preview_both_ways(linux, *(build_cpu_pod(name, "2", priority=2) for name in "abc"))
    (warning,) = (text for text in warnings if "one at a time" in text)
    assert "the victims of default/a, default/b are" in warning


async def test_plain_pod_needs_no_copy_of_the_cluster(cardputer: Engine, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delattr(resource, "open_copy")
    status = await preview(cardputer, pods=[build_pod("plain", "10Ki")])
    assert status["placements"][0]["node"] == "cardputer-0"


async def test_field_that_a_board_ignores_is_named_both_ways(
    cardputer: Engine, monkeypatch: pytest.MonkeyPatch
) -> None:
    pod = build_pod("named", "10Ki")
    pod["spec"]["hostname"] = "meter"
    (warning,) = await preview_both_ways(cardputer, pod)
    assert "spec.hostname: " in warning
    monkeypatch.delattr(resource, "open_copy")
    assert (await preview(cardputer, pods=[pod]))["warnings"] == [warning]


def preview_file_both_ways(preview_files, existing: list[JsonObject], pod: JsonObject):
    """Assert that an unrelated object does not change the output for a cluster in a file, and return the result."""
    manifest = objects.with_kind("Pod", pod)
    bare, full = (
        preview_files(existing, [manifest, *others], "--profile", "kestrel", output="table")
        for others in ([], [objects.config_map_manifest("unrelated")])
    )
    assert bare == full
    return bare


def test_handwritten_board_needs_no_ready_condition(preview_files) -> None:
    node = objects.with_kind("Node", board("a"))
    del node["status"]["conditions"]
    pod = objects.pod("new", spec={"containers": [objects.container(resources={"limits": {"memory": "10Ki"}})]})
    assert preview_file_both_ways(preview_files, [node], pod).exit_code == 0


def test_limit_for_a_board_fails_on_a_linux_node_both_ways(preview_files) -> None:
    spec = {"containers": [objects.container(image="app:1", resources={"limits": {"memory": "64Ki"}})]}
    result = preview_file_both_ways(preview_files, [machine("a")], objects.pod("new", spec=spec))
    assert "the pod does not start on a" in result.stdout


@pytest.mark.parametrize("node", [machine("a"), objects.with_kind("Node", board("a"))], ids=["linux", "board"])
def test_stock_image_without_a_command_is_rejected_both_ways(preview_files, node: JsonObject) -> None:
    container = objects.container(image="busybox", resources={"requests": {"memory": "64Ki"}})
    result = preview_file_both_ways(preview_files, [node], objects.pod("new", spec={"containers": [container]}))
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
        await preview_both_ways(cluster, pod)
        assert finding in str(await preview(cluster, pods=[pod]))


async def test_plain_pod_on_a_linux_node_needs_no_copy_of_the_cluster(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delattr(resource, "open_copy")
    pod_name = {"name": "POD", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}}
    spec = build_spec(image="nginx", env=[{"name": "A", "value": "1"}, {"name": "EMPTY"}, pod_name])
    async with Engine(profile="kestrel", clock="virtual", nodes="linux=1") as cluster:
        status = await preview(cluster, pods=[objects.pod("new", spec=spec)])
    assert status["placements"][0]["node"] == "linux-0"


def build_random_pod(name: str, rng: random.Random, unit: str) -> JsonObject:
    memory = f"{rng.choice((1, 2, 3, 5, 8, 10, 400))}{unit}"
    fields = {"command": ["sh", "-c", "exit 1"]} if rng.random() < 0.05 else {}
    pod = build_pod(name, memory, rng.randrange(3), rng.choice(("web", "shop", "other", "other")), **fields)
    if rng.random() < 0.3:
        rules = rng.choice(({REQUIRED: [WEB]}, {PREFERRED: [{"weight": 1, "podAffinityTerm": WEB}]}))
        pod["spec"]["affinity"] = {"podAntiAffinity": rules}
    elif rng.random() < 0.3:
        pod["spec"]["affinity"] = {"podAffinity": {REQUIRED: [WEB]}}
    if rng.random() < 0.05:
        pod["spec"]["containers"].append(objects.container(name="second"))
    return pod


@pytest.mark.parametrize("seed", seeds(range(choose_size(6, long=300))))
async def test_random_pods_get_the_same_answer_both_ways(seed: int) -> None:
    rng = random.Random(seed)
    node_type, unit = rng.choice((("cardputer", "0Ki"), ("linux", "Gi")))
    system = rng.choice(("kube32", "kubernetes"))
    nodes = f"{node_type}={rng.randint(1, 3)}"
    async with Engine(profile=system, scheduler_profile="kestrel", clock="virtual", nodes=nodes) as cluster:
        client = cluster.client
        await create_priority_classes(cluster)
        await cluster.advance("5s")
        if rng.random() < 0.4:
            ports = [{"port": 80, "targetPort": rng.choice((80, "http"))}]
            await client.create(SERVICES, "default", objects.service("shop", {"app": "shop"}, ports=ports))
        if rng.random() < 0.3:
            template = objects.pod_template("owned", **build_pod("owned", f"3{unit}")["spec"])
            await client.create(DEPLOYMENTS, "default", objects.deployment("owned", template=template))
        for number in range(rng.randint(0, 5)):
            created = await client.create(PODS, "default", build_random_pod(f"old-{number}", rng, unit))
            if not created["spec"].get("nodeName"):
                await client.delete(PODS, "default", f"old-{number}")
            await cluster.advance("11s")
        if rng.random() < 0.15:
            await client.patch(NODES, "", f"{node_type}-0", {"spec": {"unschedulable": True}})
        await cluster.advance("11s")
        for _ in range(3):
            await preview_both_ways(
                cluster, *(build_random_pod(f"new-{n}", rng, unit) for n in range(rng.randint(1, 3)))
            )


def build_dependent_pod(name: str, rng: random.Random) -> JsonObject:
    """Build a pod that is plain enough for the shortcut, and that often has to join or avoid another app."""
    pod = build_cpu_pod(name, rng.choice("1123"), rng.randrange(3), app=rng.choice("ab"))
    if kind := rng.choice(("podAffinity", "podAffinity", "podAntiAffinity", None, None)):
        pod["spec"]["affinity"] = build_affinity(kind, rng.choice("ab"), HOSTNAME)
    return pod


@pytest.mark.parametrize("seed", seeds(range(choose_size(10, long=200))))
async def test_random_pods_that_depend_on_each_other_get_the_same_answer_both_ways(linux: Engine, seed: int) -> None:
    rng = random.Random(seed)
    for _ in range(5):
        await preview_both_ways(linux, *(build_dependent_pod(f"new-{n}", rng) for n in range(rng.randint(2, 6))))
