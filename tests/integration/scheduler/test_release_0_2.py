"""Test the filters and scores of kube32 0.2's scheduler, on nodes that have no kubelet."""

import pytest

from kube32_sim.client import CHECKPOINTS, EXPLANATIONS, NODES, PODS
from tests.support.objects import AMPLE_RESOURCES, pod, with_metadata
from tests.support.rules.environment import condition
from tests.support.rules.scheduling import (
    add_node,
    container,
    node_of,
    patch_pod_status,
    place,
    pod_requesting,
    report,
    try_schedule,
)

REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"
PREFERRED = "preferredDuringSchedulingIgnoredDuringExecution"
BOARD = AMPLE_RESOURCES | {"memory": "1Mi", "cpu": "2"}
DIGEST = "sha256:" + "a" * 64
ECHO_LIST = [{"names": [f"embedded/echo@{DIGEST}"], "sizeBytes": 1000}]
TAINT = {"key": "lab", "value": "wet", "effect": "NoSchedule"}
SOFT_TAINT = {"key": "old", "effect": "PreferNoSchedule"}


@pytest.fixture
async def env(make_env):
    return await make_env(nodes=0, controllers="scheduler", firmware="0.2")


def running(image, name="p", **metadata):
    return pod(name, spec={"containers": [container(image=image)]}, **metadata)


def annotated(body, **annotations):
    named = {f"kube32.io/{name.replace('_', '-')}": value for name, value in annotations.items()}
    return with_metadata(body, annotations=named)


def web_pod(name, **spec):
    return pod(name, labels={"app": "web"}, spec=spec)


def web_term(key, **fields):
    return {"topologyKey": key, "labelSelector": {"matchLabels": {"app": "web"}}, **fields}


async def test_cpu_limits_the_pods_of_a_board(env):
    await add_node(env, "n", BOARD)
    assert await place(env, pod_requesting("a", {"cpu": "750m"})) == "n"
    assert await place(env, pod_requesting("b", {"cpu": "750m"})) == "n"
    assert await try_schedule(env, pod_requesting("c", {"cpu": "501m"})) == "Insufficient cpu"
    assert await try_schedule(env, pod_requesting("c", {"cpu": "500m"})) == "n"


async def test_a_report_frees_the_pins_of_a_running_pod_but_not_its_cpu(env):
    await add_node(env, "n", BOARD | {"esp32.io/gpio": "4"})
    await place(env, pod_requesting("a", {"cpu": "2", "esp32.io/gpio": "3"}))
    await patch_pod_status(env, "a", phase="Running")
    await report(env, "n", allocatable={"esp32.io/gpio": "1"})
    assert await try_schedule(env, pod_requesting("b", {"esp32.io/gpio": "1"})) == "n"
    assert await try_schedule(env, pod_requesting("b", {"cpu": "1m"})) == "Insufficient cpu"


async def test_each_limit_is_the_default_of_its_own_request(env):
    await add_node(env, "n", BOARD)
    body = pod("p", spec={"containers": [container({"cpu": "1m"}, {"memory": "2Mi"})]})
    assert await try_schedule(env, body) == "Insufficient memory"


async def test_each_node_counts_for_its_first_failing_filter(env):
    chosen = {"use": "yes"}
    await add_node(env, "updating", {}, spec={"unschedulable": True})
    await env.client.patch(NODES, "", "updating", {"metadata": {"annotations": {"kube32.io/firmware": "b" * 64}}})
    await add_node(env, "cordoned", {}, ready="False", spec={"unschedulable": True})
    await add_node(env, "down", {}, ready="False")
    await add_node(env, "other", {}, spec={"taints": [TAINT]})
    await add_node(env, "tainted", {}, labels=chosen, spec={"taints": [TAINT]})
    await add_node(env, "empty", {}, labels=chosen, images=[{"names": [f"embedded/rfid@{DIGEST}"]}])
    await add_node(env, "small", {"memory": "1Ki"}, labels=chosen)
    await add_node(env, "slow", {"memory": "1Mi"}, labels=chosen)
    wanted = {"cpu": "1", "esp32.io/psram": "1"}
    spec = {"containers": [container(limits=wanted, image="wasm://embedded/echo")], "nodeSelector": chosen}
    assert await place(env, pod("p", spec=spec)) == (
        "0/8 nodes are available: 1 Insufficient cpu, 1 Insufficient memory, "
        "1 node(s) didn't match Pod's node affinity/selector, 1 node(s) had untolerated taint {lab: wet}, "
        "1 node(s) lack embedded image echo, 1 node(s) were not ready, 1 node(s) were unschedulable, "
        "1 node(s) were updating firmware."
    )


async def test_a_pod_can_tolerate_a_cordon_and_a_taint(env):
    await add_node(env, "n", BOARD, spec={"unschedulable": True, "taints": [TAINT]})
    assert await try_schedule(env, pod_requesting("p", tolerations=[{"operator": "Exists"}])) == "n"


async def test_the_message_names_a_no_execute_taint_first(env):
    await add_node(env, "n", BOARD, spec={"taints": [TAINT, {"key": "fire", "effect": "NoExecute"}]})
    assert await try_schedule(env, pod("p")) == "node(s) had untolerated taint {fire: }"


async def test_gates_and_other_schedulers_are_ignored(env):
    await add_node(env, "n", BOARD)
    body = pod_requesting("p", schedulerName="other", schedulingGates=[{"name": "example.com/gate"}])
    assert await try_schedule(env, body) == "n"


@pytest.mark.parametrize(
    ("images", "image", "expected"),
    [
        (ECHO_LIST, "wasm://embedded/echo:v1", "n"),
        (ECHO_LIST, f"wasm://embedded/echo@{DIGEST}", "n"),
        (ECHO_LIST, "wasm://embedded/rfid", "node(s) lack embedded image rfid"),
        (ECHO_LIST, "wasm://sd/rfid", "n"),
        (ECHO_LIST, "embedded/echo@sha256:" + "b" * 64, "node(s) lack embedded image echo at requested digest"),
        (None, "wasm://embedded/rfid", "n"),
        (None, f"wasm://embedded/echo@{DIGEST}", "node(s) lack embedded image echo at requested digest"),
    ],
)
async def test_a_node_must_list_an_embedded_module_if_it_lists_any(env, images, image, expected):
    await add_node(env, "n", BOARD, images=images)
    assert await try_schedule(env, running(image)) == expected


@pytest.mark.parametrize(
    ("held", "wanted", "expected"),
    [
        ("gpio-4", "gpio-4", "Insufficient esp32.io/gpio-4"),
        ("gpio-4", "gpio-5", "n"),
        ("gpio-4", "gpio-input-4", "Insufficient esp32.io/gpio-input-4"),
        ("i2c-bus-0", "i2c-bus-0", "Insufficient esp32.io/i2c-bus-0"),
        ("i2c-bus-0", "i2c-bus-1", "n"),
    ],
)
async def test_a_named_unit_belongs_to_one_pod(env, held, wanted, expected):
    await add_node(env, "n", BOARD)
    await place(env, pod_requesting("holder", {f"esp.io/{held}": "1"}))
    assert await try_schedule(env, pod_requesting("p", {f"esp32.io/{wanted}": "1"})) == expected


async def test_a_named_pin_counts_as_one_of_the_pins(env):
    await add_node(env, "n", BOARD | {"esp32.io/gpio": "1"})
    await place(env, pod_requesting("holder", {"esp32.io/gpio-4": "1"}))
    assert await try_schedule(env, pod_requesting("p", {"esp32.io/gpio-5": "1"})) == "Insufficient esp32.io/gpio"


async def test_a_bus_needs_the_pins_that_its_annotation_names(env):
    await add_node(env, "n", BOARD)
    await place(env, pod_requesting("holder", {"esp32.io/gpio-4": "1"}))
    serial = pod_requesting("p", {"esp32.io/uart-1": "1"})
    assert await try_schedule(env, annotated(serial, uart_1="tx=4,rx=5")) == "Insufficient esp32.io/uart-1"
    assert await try_schedule(env, annotated(serial, uart_1="tx=6,rx=5")) == "n"


async def test_devices_share_a_bus_only_with_other_devices(env):
    await add_node(env, "n", BOARD)
    await place(env, annotated(pod("holder"), i2c_device="bus=0,addr=0x76"))
    assert await try_schedule(env, annotated(pod("p"), i2c_device="bus=0,addr=0x77")) == "n"
    same = annotated(pod("p"), i2c_device="bus=0,addr=0x76")
    assert await try_schedule(env, same) == "I2C device already reserved at i2c0/0x76"
    whole_bus = pod_requesting("p", {"esp32.io/i2c-bus-0": "1"})
    assert await try_schedule(env, whole_bus) == "Insufficient esp32.io/i2c-bus-0"


async def test_anti_affinity_applies_in_both_directions(env):
    await add_node(env, "n", BOARD, labels={"room": "a"})
    apart = {"podAntiAffinity": {REQUIRED: [web_term("room")]}}
    await place(env, web_pod("first", affinity=apart))
    assert await try_schedule(env, web_pod("p", affinity=apart)) == "node(s) didn't match pod anti-affinity rules"
    assert await try_schedule(env, web_pod("p")) == "node(s) didn't satisfy existing pods' anti-affinity rules"
    assert await try_schedule(env, pod("p")) == "n"


async def test_a_pod_that_waits_for_its_peer_is_bound_by_a_later_pass(env):
    await add_node(env, "n", BOARD, labels={"room": "a"})
    follower = pod("follower", spec={"affinity": {"podAffinity": {REQUIRED: [web_term("room")]}}})
    assert await place(env, follower) == "0/1 nodes are available: 1 node(s) didn't match pod affinity rules."
    await place(env, web_pod("peer"))
    await env.wait(2)
    assert await node_of(env, "follower") == "n"


async def test_an_empty_spread_selector_counts_every_pod(env):
    await add_node(env, "large", BOARD | {"memory": "8Mi"}, labels={"room": "a"})
    await add_node(env, "small", BOARD, labels={"room": "b"})
    assert await place(env, pod("first")) == "large"
    constraint = {"topologyKey": "room", "labelSelector": {}, "maxSkew": 1, "whenUnsatisfiable": "DoNotSchedule"}
    assert await place(env, web_pod("p", topologySpreadConstraints=[constraint])) == "small"


async def test_replicas_are_spread_only_if_they_ask_for_it(env):
    await add_node(env, "large", BOARD | {"memory": "8Mi"}, labels={"room": "a"})
    await add_node(env, "small", BOARD, labels={"room": "b"})
    assert await place(env, web_pod("first")) == "large"
    assert await place(env, web_pod("second")) == "large"
    constraint = web_term("room", maxSkew=1, whenUnsatisfiable="ScheduleAnyway")
    assert await place(env, web_pod("third", topologySpreadConstraints=[constraint])) == "small"


async def test_cpu_is_scored_only_for_a_pod_that_requests_it(env):
    await add_node(env, "fast", BOARD)
    await add_node(env, "large", BOARD | {"memory": "2Mi", "cpu": "1"})
    assert await try_schedule(env, pod("p")) == "large"
    assert await try_schedule(env, pod_requesting("p", {"cpu": "500m"})) == "fast"


@pytest.mark.parametrize(("weight", "expected"), [(10, "large"), (30, "small")])
async def test_the_weight_of_a_preferred_node_term_is_not_scaled(env, weight, expected):
    await add_node(env, "large", BOARD | {"memory": "5000Ki"})  # scores 95
    await add_node(env, "small", BOARD | {"memory": "1000Ki"}, labels={"nice": "yes"})  # scores 75
    term = {"weight": weight, "preference": {"matchExpressions": [{"key": "nice", "operator": "Exists"}]}}
    body = pod_requesting("p", {"memory": "480Ki"}, affinity={"nodeAffinity": {PREFERRED: [term]}})
    assert await place(env, body) == expected


async def test_a_node_with_a_negative_score_beats_one_that_does_not_fit(env):
    await add_node(env, "full", {"memory": "1Ki"})
    await add_node(env, "worse", BOARD, spec={"taints": [SOFT_TAINT | {"key": key} for key in "abc"]})
    await add_node(env, "z", BOARD, spec={"taints": [SOFT_TAINT | {"key": key} for key in "ab"]})
    assert await place(env, pod("p")) == "z"


async def test_prefer_nodes_outranks_the_list_of_modules_which_outranks_the_score(env):
    await add_node(env, "best", BOARD | {"memory": "8Mi"})
    await add_node(env, "listing", BOARD, images=ECHO_LIST, spec={"taints": [SOFT_TAINT]})
    await add_node(env, "preferred", BOARD, labels={"room": "a"}, spec={"taints": [SOFT_TAINT]})
    echo = running("wasm://embedded/echo")
    assert await try_schedule(env, running("wasm://sd/echo")) == "best"
    assert await try_schedule(env, echo) == "listing"
    assert await try_schedule(env, annotated(echo, prefer_nodes="gone, room = a,best")) == "preferred"


async def test_the_pod_of_a_deleted_node_is_placed_again(env):
    await add_node(env, "a", BOARD)
    await add_node(env, "b", BOARD)
    assert await place(env, pod("p")) == "a"
    await env.client.delete(NODES, "", "a")
    await env.wait(5)
    assert (await env.client.get(PODS, "default", "p"))["spec"]["nodeName"] == "b"


async def test_a_stateful_pod_stays_on_a_deleted_node_but_is_no_longer_ready(env):
    await add_node(env, "a", BOARD)
    owner = {"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "db", "uid": "1", "controller": True}
    await place(env, pod("db-0", ownerReferences=[owner]))
    await patch_pod_status(env, "db-0", phase="Running", conditions=[{"type": "Ready", "status": "True"}])
    await env.client.delete(NODES, "", "a")
    await env.wait(5)
    stored = await env.client.get(PODS, "default", "db-0")
    assert stored["spec"]["nodeName"] == "a"
    assert condition(stored, "Ready")["status"] == "False"


async def test_huge_requests_fit_nowhere(env):
    await add_node(env, "n", BOARD)
    assert await try_schedule(env, pod_requesting("p", {"cpu": "1e30"})) == "Insufficient cpu"
    assert await try_schedule(env, pod_requesting("p", {"memory": "1e30"})) == "Insufficient memory"


async def test_why_names_every_resource_that_a_node_lacks(env):
    await add_node(env, "n", BOARD)
    await add_node(env, "tainted", BOARD | {"cpu": "2500m"}, spec={"taints": [TAINT]})
    await place(env, pod_requesting("p", {"cpu": "3", "memory": "2Mi"}))
    status = (await env.client.create(EXPLANATIONS, "", {"spec": {"pod": {"name": "p"}}}))["status"]
    assert "not enough memory: the pod needs 2Mi, and node n comes closest with 1Mi free" in status["problems"]
    assert "not enough cpu: the pod needs 3, and node n comes closest with 2 free" in status["problems"]


@pytest.mark.parametrize(("has_peer", "phase"), [(False, "Completed"), (True, "Failed")])
async def test_anti_affinity_blocks_a_move_only_for_another_pod(make_env, has_peer, phase):
    env = await make_env(firmware="0.2")
    for name in env.nodes:
        await env.client.patch(NODES, "", name, {"metadata": {"labels": {"room": "a"}}})
    echo = [container({"memory": "16Ki"}, image="wasm://embedded/echo")]
    await place(env, web_pod("p", containers=echo, affinity={"podAntiAffinity": {REQUIRED: [web_term("room")]}}))
    if has_peer:
        await place(env, web_pod("peer", containers=echo, nodeName=env.nodes[0]))
    await env.wait(5)
    move = {"metadata": {"name": "move"}, "spec": {"podName": "p", "action": "Move"}}
    await env.client.create(CHECKPOINTS, "default", move)
    await env.wait(5)
    assert (await env.client.get(CHECKPOINTS, "default", "move"))["status"]["phase"] == phase
