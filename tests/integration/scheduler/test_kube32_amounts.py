"""Test the scheduler's resource accounting and scoring on manually created nodes."""

from collections.abc import Mapping
from typing import Any

import pytest

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import NODES, PODS
from kube32_sim.kestrel.filters import evaluate_node
from kube32_sim.scheduler.kube32.model import KUBE32, compute_pod_request, read_node
from tests.support.objects import node
from tests.support.rules.environment import ClusterEnv, MakeEnv, condition, events_of, is_ready
from tests.support.rules.scheduling import (
    NODE_RESOURCES,
    add_node,
    assert_free,
    container,
    get_pod,
    node_of,
    patch_pod_status,
    place,
    pod_requesting,
    report,
    try_schedule,
)

MISMATCH = "node(s) didn't match Pod's node affinity/selector"


# Quantities


@pytest.mark.rule("S13")
@pytest.mark.parametrize(
    ("text", "value"),
    [
        ("1Ki", 1 << 10),
        ("1Mi", 1 << 20),
        ("1Gi", 1 << 30),
        ("1k", 10**3),
        ("1M", 10**6),
        ("1G", 10**9),
        ("5000m", 5),
        ("5001m", 6),
        ("1.5Ki", 1536),
        ("2e3", 2000),
        ("1E", 10**18),
        ("7Ei", 7 << 60),
    ],
)
async def test_quantities_use_kubernetes_suffixes(empty_env: ClusterEnv, text: str, value: int) -> None:
    await add_node(empty_env, "n", {"memory": str(value)})
    assert await try_schedule(empty_env, pod_requesting("p", {"memory": text})) == "n"
    await report(empty_env, "n", allocatable={"memory": str(value - 1)})
    assert await try_schedule(empty_env, pod_requesting("p", {"memory": text})) == "Insufficient memory"
    await report(empty_env, "n", allocatable={"memory": text})
    await assert_free(empty_env, "memory", value)


@pytest.mark.rule("S14")
async def test_unknown_suffix_counts_as_zero() -> None:
    amounts = {"memory": "100Foo", "esp32.io/gpio": "10", "esp32.io/i2c": "2xyz"}
    resources = read_node(node("n", allocatable=amounts, capacity=amounts))
    assert dict(zip(KUBE32.fitted, resources.free, strict=True))["memory"] == 0
    request = compute_pod_request({"containers": [container({"memory": "12Foo", "esp32.io/gpio": "3Qi"})]})
    assert request == compute_pod_request({})
    resources = read_node(node("n", allocatable=amounts | {"memory": "16Ki"}))
    i2c_request = compute_pod_request({"containers": [container({"memory": "0", "esp32.io/i2c": "1"})]})
    assert evaluate_node(KUBE32, i2c_request, resources) == "Insufficient esp32.io/i2c"


@pytest.mark.rule("S14")
@pytest.mark.parametrize("text", ["12Foo", "12ki", "64KB"])
async def test_memory_with_unknown_suffix_is_scheduled_as_16ki(empty_env: ClusterEnv, text: str) -> None:
    await add_node(empty_env, "n", None, capacity={"memory": "100Ki"})
    await empty_env.client.create(PODS, "default", pod_requesting("p", {"memory": text}))
    await assert_free(empty_env, "memory", 84, "Ki")


@pytest.mark.rule("S14")
async def test_api_rejects_quantity_without_a_number(empty_env: ClusterEnv) -> None:
    with pytest.raises(ApiError) as caught:
        await empty_env.client.create(PODS, "default", pod_requesting("p", {"memory": "many"}))
    assert caught.value.code == 400
    assert "quantit" in caught.value.message


@pytest.mark.rule("S15")
async def test_allocatable_defaults_to_capacity(empty_env: ClusterEnv) -> None:
    await add_node(empty_env, "n", None, capacity={"memory": "100Ki", "esp32.io/gpio": "4"})
    await assert_free(empty_env, "memory", 100, "Ki")
    await assert_free(empty_env, "esp32.io/gpio", 4)
    await report(empty_env, "n", allocatable={"memory": "50Ki"})
    await assert_free(empty_env, "memory", 50, "Ki")


# Pods not yet reflected in the node's status


@pytest.mark.rule("S16")
async def test_only_unreported_pods_are_subtracted(empty_env: ClusterEnv) -> None:
    await add_node(empty_env, "n")
    assert await place(empty_env, pod_requesting("p", {"memory": "60Ki", "esp32.io/gpio": "6"})) == "n"
    await report(empty_env, "n", allocatable={"memory": "90Ki"})
    await assert_free(empty_env, "memory", 30, "Ki")  # a node report never includes a Pending pod
    await patch_pod_status(empty_env, "p", phase="Running")
    await assert_free(empty_env, "memory", 30, "Ki")  # the report predates the pod's start
    await assert_free(empty_env, "esp32.io/gpio", 4)
    await report(empty_env, "n", allocatable={"memory": "40Ki", "esp32.io/gpio": "4"})
    await assert_free(empty_env, "memory", 40, "Ki")  # the report now includes the pod
    await assert_free(empty_env, "esp32.io/gpio", 4)
    await empty_env.client.patch(PODS, "default", "p", {"metadata": {"labels": {"a": "b"}}})
    assert (
        await try_schedule(empty_env, pod_requesting("q")) == "Insufficient memory"
    )  # the pod is newer again: 40Ki - 60Ki
    await report(empty_env, "n", allocatable={"memory": "41Ki"})
    await assert_free(empty_env, "memory", 41, "Ki")


@pytest.mark.rule("S16")
async def test_all_pods_are_subtracted_from_the_constant_memory_of_newer_firmware(empty_env: ClusterEnv) -> None:
    await add_node(empty_env, "n")
    await empty_env.client.patch(NODES, "", "n", {"metadata": {"annotations": {"kube32.io/memory-free": "40Ki"}}})
    assert await place(empty_env, pod_requesting("p", {"memory": "60Ki", "esp32.io/gpio": "6"})) == "n"
    await patch_pod_status(empty_env, "p", phase="Running")
    await report(empty_env, "n", allocatable={"memory": "100Ki", "esp32.io/gpio": "4"})
    await assert_free(empty_env, "memory", 40, "Ki")
    await assert_free(empty_env, "esp32.io/gpio", 4)
    await empty_env.client.delete(PODS, "default", "p", options={"gracePeriodSeconds": 0})
    await assert_free(empty_env, "memory", 100, "Ki")


@pytest.mark.rule("S16")
async def test_unchanged_node_report_still_counts_as_newer(empty_env: ClusterEnv) -> None:
    await add_node(empty_env, "n")
    assert await place(empty_env, pod_requesting("p", {"memory": "60Ki"})) == "n"
    await patch_pod_status(empty_env, "p", phase="Running")
    await assert_free(empty_env, "memory", 40, "Ki")
    before = await empty_env.client.get(NODES, "", "n")
    after = await empty_env.client.update(NODES, "", before, subresource="status")
    assert int(after["metadata"]["resourceVersion"]) > int(before["metadata"]["resourceVersion"])
    await assert_free(empty_env, "memory", 100, "Ki")
    same = await empty_env.client.patch(NODES, "", "n", {"metadata": {"labels": {}}})
    assert same == after, "only status reports force a new revision"


@pytest.mark.rule("S16")
@pytest.mark.parametrize("kind", ["containerStatuses", "initContainerStatuses"])
async def test_crash_looping_pod_is_always_subtracted(empty_env: ClusterEnv, kind: str) -> None:
    await add_node(empty_env, "n")
    assert await place(empty_env, pod_requesting("p", {"memory": "60Ki"})) == "n"
    waiting = {"name": "c", "state": {"waiting": {"reason": "CrashLoopBackOff"}}, "restartCount": 1}
    common = {"ready": False, "image": "i", "imageID": "i"}
    await patch_pod_status(empty_env, "p", phase="Running", **{kind: [{**waiting, **common}]})
    await report(empty_env, "n", allocatable={"memory": "99Ki"})
    await assert_free(empty_env, "memory", 39, "Ki")
    running = {**waiting, "state": {"running": {"startedAt": "2026-01-01T00:00:00Z"}}}
    await patch_pod_status(empty_env, "p", **{kind: [{**running, **common}]})
    await report(empty_env, "n", allocatable={"memory": "38Ki"})
    await assert_free(empty_env, "memory", 38, "Ki")


@pytest.mark.rule("S16")
async def test_prebound_pod_counts_once_its_node_exists(empty_env: ClusterEnv) -> None:
    await place(empty_env, pod_requesting("p", {"memory": "60Ki"}, nodeName="n"))
    await add_node(empty_env, "n")
    await assert_free(empty_env, "memory", 40, "Ki")
    await empty_env.client.delete(NODES, "", "n")
    await add_node(empty_env, "n")
    await assert_free(empty_env, "memory", 40, "Ki")
    await empty_env.client.delete(PODS, "default", "p", options={"gracePeriodSeconds": 0})
    await assert_free(empty_env, "memory", 100, "Ki")


@pytest.mark.rule("S16")
async def test_kubelet_and_scheduler_do_not_double_count_pod(env: ClusterEnv) -> None:
    selector = {"kubernetes.io/hostname": env.nodes[0]}
    manifest = pod_requesting("p", {"memory": "60Ki"}, nodeSelector=selector)
    before = (await env.client.get(NODES, "", env.nodes[0]))["status"]["allocatable"]["memory"]
    assert await place(env, manifest) == env.nodes[0]
    await env.wait(30)
    assert is_ready(await get_pod(env, "p"))
    after = (await env.client.get(NODES, "", env.nodes[0]))["status"]["allocatable"]["memory"]
    left = int(before.removesuffix("Ki")) - 60
    assert after == f"{left}Ki"
    assert await place(env, pod_requesting("more", {"memory": f"{left + 1}Ki"}, nodeSelector=selector)) == (
        f"0/2 nodes are available: 1 Insufficient memory, 1 {MISMATCH}."
    )
    assert await place(env, pod_requesting("fits", {"memory": f"{left}Ki"}, nodeSelector=selector)) == env.nodes[0]


@pytest.mark.rule("S24")
@pytest.mark.parametrize(
    "change", [{"metadata": {"labels": {"a": "b"}}}, {"spec": {"taints": [{"key": "a", "effect": "NoSchedule"}]}}]
)
async def test_node_label_or_taint_hides_started_pod_until_next_report(
    empty_env: ClusterEnv, change: Mapping[str, Any]
) -> None:
    await add_node(empty_env, "n")
    assert await place(empty_env, pod_requesting("p", {"memory": "60Ki"})) == "n"
    await patch_pod_status(empty_env, "p", phase="Running")
    await assert_free(empty_env, "memory", 40, "Ki")
    await empty_env.client.patch(NODES, "", "n", dict(change))
    await assert_free(empty_env, "memory", 100, "Ki")  # the node is now newer despite no new report
    await report(empty_env, "n", allocatable={"memory": "40Ki"})
    await assert_free(empty_env, "memory", 40, "Ki")


# Scoring


@pytest.mark.rule("S19", "S20")
@pytest.mark.parametrize(
    ("first", "second", "scores"),
    [
        ({"memory": "80Ki", "esp32.io/gpio": "10"}, {"memory": "200Ki", "esp32.io/gpio": "10"}, [90, 96]),
        ({"memory": "100Ki", "esp32.io/gpio": "10"}, {"memory": "200Ki"}, [92, 96]),
    ],
)
async def test_score_divides_by_allocatable_and_counts_no_gpio_as_100(
    empty_env: ClusterEnv, first, second, scores
) -> None:
    nodes = [
        await add_node(empty_env, "a", first),
        await add_node(empty_env, "b", second, capacity=second | {"memory": "400Ki"}),
    ]
    assert [evaluate_node(KUBE32, compute_pod_request({}), read_node(item)) for item in nodes] == scores
    assert await place(empty_env, pod_requesting("p", {"memory": "16Ki"})) == "b"


@pytest.mark.rule("S19")
async def test_overcommitted_gpio_counts_as_zero(empty_env: ClusterEnv) -> None:
    for name, pins in (("a", "20"), ("b", "10")):
        await add_node(empty_env, name)
        await place(empty_env, pod_requesting(name, {"esp32.io/gpio": pins}, nodeName=name))
    assert await place(empty_env, pod_requesting("p")) == "a"


@pytest.mark.rule("S29")
@pytest.mark.parametrize("relabeled", [False, True])
async def test_board_reports_usage_after_delay_or_node_write(make_env: MakeEnv, relabeled: bool) -> None:
    env = await make_env(nodes=1)

    async def memory_after(seconds: float) -> str:
        await env.wait(seconds)
        return str((await env.client.get(NODES, "", env.nodes[0]))["status"]["allocatable"]["memory"])

    empty = await memory_after(0)
    await place(env, pod_requesting("p", {"memory": "60Ki"}))
    await env.wait(0.5)  # the start latency
    assert await memory_after(1) == empty
    if relabeled:
        await env.client.patch(NODES, "", env.nodes[0], {"metadata": {"labels": {"a": "b"}}})
    assert await memory_after(0 if relabeled else 0.5) != empty
    await env.client.delete(PODS, "default", "p", options={"gracePeriodSeconds": 0})
    assert await memory_after(0) == empty


@pytest.mark.rule("S19")
@pytest.mark.parametrize(
    ("status", "expected"),
    [
        ({"allocatable": {"memory": "100Ki", "esp32.io/gpio": "10"}}, (50 + 50) // 2),
        ({"capacity": {"memory": "100Ki", "esp32.io/gpio": "10"}}, (50 + 50) // 2),
        ({"allocatable": {"memory": "90Ki", "esp32.io/gpio": "9"}, "capacity": {"memory": "200Ki"}}, (44 + 44) // 2),
        ({"allocatable": {"memory": "100Ki"}}, "Insufficient esp32.io/gpio"),
        ({"allocatable": NODE_RESOURCES, "capacity": {"memory": "0", "esp32.io/gpio": "0"}}, 50),
        ({"allocatable": NODE_RESOURCES, "capacity": {"memory": "0", "esp32.io/gpio": "11"}}, 50),
        ({"allocatable": NODE_RESOURCES, "capacity": {"memory": "333Ki", "esp32.io/gpio": "33"}}, 50),
    ],
)
async def test_score_uses_integer_percentages_and_ignores_capacity(status: JsonObject, expected: int | str) -> None:
    node_obj = {"metadata": {"name": "n"}, "status": {"conditions": [{"type": "Ready", "status": "True"}], **status}}
    request = compute_pod_request({"containers": [container({"memory": "50Ki", "esp32.io/gpio": "5"})]})
    assert evaluate_node(KUBE32, request, read_node(node_obj)) == expected


@pytest.mark.rule("S21")
async def test_ties_are_broken_by_node_name(empty_env: ClusterEnv) -> None:
    for name in ("n9", "n10", "b", "a.b", "c"):
        await add_node(empty_env, name)
    placements = [await place(empty_env, pod_requesting(f"p{number}")) for number in range(5)]
    assert placements == ["a.b", "b", "c", "n10", "n9"]
    assert [await node_of(empty_env, f"p{number}") for number in range(5)] == placements
    assert condition(await get_pod(empty_env, "p0"), "PodScheduled")["status"] == "True"
    assert await events_of(empty_env, "p0", "FailedScheduling") == []
