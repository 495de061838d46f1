"""Test the scheduler's six filters, their order, and the constraints that they ignore."""

import pytest

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import NODES
from kube32_sim.kestrel.filters import evaluate_node
from kube32_sim.scheduler.kube32.model import KUBE32, compute_pod_request, read_node
from tests.support.objects import AMPLE_RESOURCES, node, pod
from tests.support.rules.environment import ClusterEnv
from tests.support.rules.scheduling import (
    add_node,
    assert_free,
    container,
    get_pod,
    place,
    pod_requesting,
    report,
    try_schedule,
)

MISMATCH = "node(s) didn't match Pod's node affinity/selector"
UNREADY = "node(s) were not ready"
CORDONED = "node(s) were unschedulable"


@pytest.mark.rule("S4")
@pytest.mark.parametrize("status", ["True", "False", "Unknown"])
@pytest.mark.parametrize("cordoned", [None, False, True])
async def test_only_ready_uncordoned_nodes_are_feasible(
    empty_env: ClusterEnv, status: str, cordoned: bool | None
) -> None:
    await add_node(empty_env, "n", ready=status, spec={} if cordoned is None else {"unschedulable": cordoned})
    expected = CORDONED if cordoned else "n" if status == "True" else UNREADY
    assert await try_schedule(empty_env, pod_requesting("p")) == expected


@pytest.mark.rule("S4")
async def test_cordoned_node_gets_no_pods(env: ClusterEnv) -> None:
    first, second = env.nodes
    for name in env.nodes:
        await env.client.patch(NODES, "", name, {"metadata": {"labels": {"mine": env.namespace}}})
    await env.client.patch(NODES, "", first, {"spec": {"unschedulable": True}})
    pods = [
        pod_requesting(f"p{number}", {"memory": "16Ki"}, nodeSelector={"mine": env.namespace}) for number in range(3)
    ]
    assert [await place(env, item) for item in pods] == [second] * 3


@pytest.mark.rule("S5")
async def test_node_name_filter_rejects_other_nodes() -> None:
    resources = read_node(node("n"))
    reason = "node(s) didn't match the requested node name"
    assert evaluate_node(KUBE32, compute_pod_request({}, node_name="other"), resources) == reason
    assert isinstance(evaluate_node(KUBE32, compute_pod_request({}, node_name="n"), resources), int)
    resources.unschedulable_reason = CORDONED
    assert evaluate_node(KUBE32, compute_pod_request({}, node_name="other"), resources) == CORDONED


@pytest.mark.rule("S6")
@pytest.mark.parametrize(
    ("selector", "matches"),
    [
        ({"board": "s3"}, True),
        ({"board": "s3", "zone": "a"}, True),
        ({"board": "s3", "zone": "b"}, False),
        ({"board": "s3", "row": "1"}, False),
        ({"board": "S3"}, False),
        ({"empty": ""}, True),
        ({"missing": ""}, False),
        ({}, True),
    ],
)
async def test_node_must_match_all_selector_labels(
    empty_env: ClusterEnv, selector: dict[str, str], matches: bool
) -> None:
    await add_node(empty_env, "n", labels={"board": "s3", "zone": "a", "empty": ""})
    assert await try_schedule(empty_env, pod_requesting("p", nodeSelector=selector)) == ("n" if matches else MISMATCH)


@pytest.mark.rule("S7")
async def test_memory_filter_compares_exact_byte_counts(empty_env: ClusterEnv) -> None:
    await add_node(empty_env, "n", {"memory": "100Ki"})
    await assert_free(empty_env, "memory", 102_400)


@pytest.mark.rule("S7")
@pytest.mark.parametrize(
    ("containers", "kib"),
    [
        ([container({}, {"memory": "60Ki"})], 60),
        ([container({"memory": "20Ki"}, {"memory": "90Ki"})], 20),
        ([container({"memory": "20Ki"}), container({}, {"memory": "30Ki"})], 50),
        ([container({"memory": "20Ki"}), container()], 20),
    ],
)
async def test_memory_request_defaults_to_limit(empty_env: ClusterEnv, containers: list[JsonObject], kib: int) -> None:
    named = [{**item, "name": f"c{number}"} for number, item in enumerate(containers)]
    await add_node(empty_env, "n", {"memory": f"{kib}Ki"})
    assert await try_schedule(empty_env, pod("p", spec={"containers": named})) == "n"
    await report(empty_env, "n", allocatable={"memory": f"{kib * 1024 - 1}"})
    assert await try_schedule(empty_env, pod("p", spec={"containers": named})) == "Insufficient memory"


@pytest.mark.rule("S10", "S13")
@pytest.mark.parametrize("requests", [{"esp.io/gpio": "5"}, {"esp32.io/gpio": 5}])
async def test_aliased_and_unquoted_gpio_requests_count_against_allocatable(empty_env: ClusterEnv, requests) -> None:
    await add_node(empty_env, "n", {"memory": "100Ki", "esp32.io/gpio": "4"})
    assert await try_schedule(empty_env, pod_requesting("p", requests)) == "Insufficient esp32.io/gpio"


@pytest.mark.rule("S8")
async def test_missing_memory_request_defaults_to_16_kib_per_pod(empty_env: ClusterEnv) -> None:
    two = [{**container(), "name": name} for name in ("a", "b")]
    await add_node(empty_env, "n", {"memory": "16Ki"})
    assert await try_schedule(empty_env, pod("p", spec={"containers": two})) == "n"
    await report(empty_env, "n", allocatable={"memory": "16383"})
    assert await try_schedule(empty_env, pod("p", spec={"containers": two})) == "Insufficient memory"
    await report(empty_env, "n", allocatable={"memory": "8Ki"})
    assert await try_schedule(empty_env, pod_requesting("p", {"memory": "0"})) == "Insufficient memory"


@pytest.mark.rule("S9")
async def test_both_psram_resource_names_are_equivalent(empty_env: ClusterEnv) -> None:
    await add_node(empty_env, "n", AMPLE_RESOURCES)
    await assert_free(empty_env, "esp32.io/psram", 8 << 20)
    await assert_free(empty_env, "esp.io/psram", 8 << 20)
    await report(empty_env, "n", allocatable={"esp32.io/psram": None, "esp.io/psram": "4Mi"}, capacity=None)
    await assert_free(empty_env, "esp32.io/psram", 4, "Mi")
    await assert_free(empty_env, "esp.io/psram", 4, "Mi")


@pytest.mark.rule("S10")
@pytest.mark.parametrize("resource", [name for name in AMPLE_RESOURCES if name not in ("memory", "esp32.io/psram")])
async def test_counted_resources_must_fit_allocatable(empty_env: ClusterEnv, resource: str) -> None:
    await add_node(empty_env, "n", AMPLE_RESOURCES)
    await assert_free(empty_env, resource, int(AMPLE_RESOURCES[resource]))
    await report(empty_env, "n", allocatable={resource: None}, capacity=None)
    assert await try_schedule(empty_env, pod_requesting("p", {resource: "1"})) == f"Insufficient {resource}"


@pytest.mark.rule("S11")
async def test_named_bus_consumes_one_unit_of_its_kind(empty_env: ClusterEnv) -> None:
    await add_node(empty_env, "n", AMPLE_RESOURCES)
    buses = ("esp32.io/i2c-bus-0", "esp32.io/i2c-bus-1", "esp32.io/i2c-bus-2")
    assert await try_schedule(empty_env, pod_requesting("p", dict.fromkeys(buses[:2], "1"))) == "n"
    assert await try_schedule(empty_env, pod_requesting("p", dict.fromkeys(buses, "1"))) == "Insufficient esp32.io/i2c"
    combined = {"esp32.io/i2c": "2", "esp32.io/i2c-bus-0": "1"}
    assert await try_schedule(empty_env, pod_requesting("p", combined)) == "Insufficient esp32.io/i2c"
    assert await try_schedule(empty_env, pod_requesting("p", {"esp32.io/uart-1": "7", "esp32.io/uart": "2"})) == "n"
    assert await try_schedule(empty_env, pod_requesting("p", {"esp32.io/uart-1": "1", "esp32.io/uart": "3"})) == (
        "Insufficient esp32.io/uart"
    )
    assert await place(empty_env, pod_requesting("first", {"esp32.io/i2c-bus-0": "1"})) == "n"
    assert await place(empty_env, pod_requesting("second", {"esp32.io/i2c-bus-0": "1"})) == "n"
    assert (
        await try_schedule(empty_env, pod_requesting("third", {"esp32.io/i2c-bus-0": "1"}))
        == "Insufficient esp32.io/i2c"
    )


@pytest.mark.rule("S12")
async def test_first_failing_filter_gives_the_reason(empty_env: ClusterEnv) -> None:
    await add_node(empty_env, "n", dict.fromkeys(AMPLE_RESOURCES, "0"), ready="False", spec={"unschedulable": True})
    manifest = pod_requesting("p", dict.fromkeys(AMPLE_RESOURCES, "1"), nodeSelector={"board": "s3"})
    assert await try_schedule(empty_env, manifest) == CORDONED
    await empty_env.client.patch(NODES, "", "n", {"spec": {"unschedulable": None}})
    assert await try_schedule(empty_env, manifest) == UNREADY
    await report(empty_env, "n", conditions=[{"type": "Ready", "status": "True"}])
    assert await try_schedule(empty_env, manifest) == MISMATCH
    await empty_env.client.patch(NODES, "", "n", {"metadata": {"labels": {"board": "s3"}}})
    for resource in AMPLE_RESOURCES:
        assert await try_schedule(empty_env, manifest) == f"Insufficient {resource}"
        await report(empty_env, "n", allocatable={resource: "1"})
    assert await try_schedule(empty_env, manifest) == "n"


@pytest.mark.rule("S17")
async def test_taints_affinity_topology_and_other_resources_are_ignored(empty_env: ClusterEnv) -> None:
    await add_node(empty_env, "n", spec={"taints": [{"key": "a", "effect": "NoSchedule"}]})
    await place(empty_env, pod_requesting("other", labels={"app": "x"}))
    never = {"matchExpressions": [{"key": "no-such", "operator": "Exists"}]}
    apart = {"labelSelector": {"matchLabels": {"app": "x"}}, "topologyKey": "kubernetes.io/hostname"}
    spec = {
        "affinity": {
            "nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [never]}},
            "podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [apart]},
        },
        "topologySpreadConstraints": [{**apart, "maxSkew": 1, "whenUnsatisfiable": "DoNotSchedule"}],
    }
    requests = {"cpu": "64", "hardware.kube32.io/wifi7": "1", "esp32.io/gpio-99": "1", "example.com/gpu": "8"}
    assert await try_schedule(empty_env, pod_requesting("p", requests, **spec)) == "n"


@pytest.mark.rule("S18")
async def test_kubelet_rejects_missing_hardware_and_pins(env: ClusterEnv) -> None:
    for name, resource in (("p", "hardware.kube32.io/sd"), ("q", "esp32.io/gpio-99")):
        assert await place(env, pod_requesting(name, {resource: "1"})) in env.nodes
        await env.wait(1)
        status = (await get_pod(env, name))["status"]
        assert (status["phase"], status["reason"]) == ("Failed", "CapabilityAdmissionFailed")
