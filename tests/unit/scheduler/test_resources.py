"""Pod requests, node resources, and the order and messages of the kube32 scheduler filters."""

import pytest

from kube32_sim.apimachinery.quantity import parse_amount
from kube32_sim.apis.core.pod.requests import DEFAULT_MEMORY
from kube32_sim.kestrel import filters
from kube32_sim.kestrel.filters import REASON_NODE_SELECTOR
from kube32_sim.scheduler.kube32.model import KUBE32, NOT_READY, UNSCHEDULABLE, compute_pod_request, read_node
from tests.support.objects import AMPLE_RESOURCES
from tests.support.scheduling_objects import container, defaulted_pod, stored_node


def evaluate(resources, request):
    return filters.evaluate_node(KUBE32, request, resources)


def score_or_reason(requests, *, spec=None, **node_args):
    node_args.setdefault("allocatable", AMPLE_RESOURCES)
    request = compute_pod_request(defaulted_pod("p", requests, **(spec or {}))["spec"])
    return evaluate(read_node(stored_node("n", **node_args)), request)


def requested_amounts(**spec):
    return dict(zip(("memory", "psram", "gpio", "i2c", "uart"), compute_pod_request(spec).amounts, strict=False))


def test_unschedulable_and_unready_nodes_are_rejected():
    assert score_or_reason({}, unschedulable=True, ready=False) == UNSCHEDULABLE
    assert score_or_reason({}, ready=False) == NOT_READY
    bare = {"metadata": {"name": "n"}, "spec": {}}
    assert evaluate(read_node(bare), compute_pod_request({})) == NOT_READY
    assert evaluate(read_node({**bare, "status": {}}), compute_pod_request({})) == NOT_READY


def test_node_must_match_every_selector_label():
    selector = {"spec": {"nodeSelector": {"board": "s3", "zone": "a"}}}
    assert score_or_reason({}, labels={"board": "s3"}, **selector) == REASON_NODE_SELECTOR
    assert score_or_reason({}, labels={"board": "s3", "zone": "b"}, **selector) == REASON_NODE_SELECTOR
    assert isinstance(score_or_reason({}, labels={"board": "s3", "zone": "a"}, **selector), int)
    assert score_or_reason({}, spec={"nodeSelector": {"empty": ""}}) == REASON_NODE_SELECTOR


def test_scheduler_and_kubelet_share_default_memory_request():
    assert KUBE32.defaults == {"memory": DEFAULT_MEMORY}


def test_memory_request_defaults_to_16_kib():
    assert score_or_reason({}, allocatable={"memory": "16Ki"}) == 50
    assert score_or_reason({}, allocatable={"memory": str(DEFAULT_MEMORY - 1)}) == "Insufficient memory"
    assert score_or_reason({"memory": "0"}, allocatable={}) == "Insufficient memory"


def test_overhead_is_added_to_the_default_memory_request():
    assert requested_amounts(overhead={"memory": "1Ki"})["memory"] == 17 * 1024


@pytest.mark.parametrize(
    ("requested", "expected"),
    [
        ({"esp32.io/psram": "9Mi"}, "Insufficient esp32.io/psram"),
        ({"esp.io/psram": "9Mi"}, "Insufficient esp32.io/psram"),
        ({"esp32.io/gpio": "31"}, "Insufficient esp32.io/gpio"),
        ({"esp32.io/i2c": "3"}, "Insufficient esp32.io/i2c"),
    ],
)
def test_reason_uses_resource_name_with_esp32_prefix(requested, expected):
    assert score_or_reason(requested) == expected


def test_psram_alias_applies_to_nodes():
    aliased = {"memory": "16Ki", "esp.io/psram": "8Mi"}
    assert score_or_reason({"esp32.io/psram": "8Mi"}, allocatable=aliased | {"esp32.io/psram": "0"}) == 50
    assert score_or_reason({"esp.io/psram": "8Mi"}, allocatable=aliased) == 50
    assert score_or_reason({"esp.io/psram": "9Mi"}, allocatable=aliased) == "Insufficient esp32.io/psram"


def test_psram_aliases_count_as_one_resource():
    requested = {
        "containers": [container({"esp32.io/psram": "4Mi"})],
        "initContainers": [container({"esp.io/psram": "4Mi"})],
    }
    assert requested_amounts(**requested)["psram"] == 4 << 20
    requested["containers"].append(container({"esp.io/psram": "3Mi"}))
    assert requested_amounts(**requested)["psram"] == 7 << 20
    assert (
        score_or_reason({}, spec={**requested, "containers": requested["containers"] * 2})
        == "Insufficient esp32.io/psram"
    )
    both = [container({"esp32.io/psram": "1Mi", "esp.io/psram": "2Mi"})]
    assert requested_amounts(containers=both)["psram"] == 2 << 20


def test_each_named_bus_consumes_one_unit():
    assert requested_amounts(containers=[container({"esp32.io/i2c-bus-0": "1", "esp32.io/i2c-bus-1": "1"})])["i2c"] == 2
    assert requested_amounts(containers=[container({"esp32.io/uart-1": "5"})])["uart"] == 1
    assert requested_amounts(containers=[container({"esp32.io/uart-1": "0"})])["uart"] == 1
    assert requested_amounts(containers=[container({"esp.io/uart-1": "1"})])["uart"] == 1


@pytest.mark.parametrize(
    ("requests", "expected"),
    [
        ({"esp32.io/i2c-bus-0": "1"}, 97),
        ({"esp32.io/i2c-bus-10": "1", "esp32.io/i2c-bus-2": "1"}, "Insufficient esp32.io/i2c"),
        ({"esp32.io/i2c": "1", "esp32.io/i2c-bus-0": "1"}, "Insufficient esp32.io/i2c"),
        ({"esp32.io/i2c": "2", "esp32.io/i2c-bus-0": "1"}, "Insufficient esp32.io/i2c"),
    ],
)
def test_named_and_unnamed_requests_compete_for_the_only_bus(requests, expected):
    assert score_or_reason(requests, allocatable=AMPLE_RESOURCES | {"esp32.io/i2c": "1"}) == expected


def test_named_bus_counts_once_per_container():
    both = [container({"esp32.io/uart-1": "1"}), container({"esp32.io/uart-1": "1"})]
    assert requested_amounts(containers=both)["uart"] == 2


def test_request_is_the_sum_of_regular_containers():
    spec = {
        "containers": [container({"memory": "10Ki"}), container({"memory": "20Ki"})],
        "initContainers": [container({"memory": "25Ki", "esp32.io/gpio": "3"}), container({"memory": "40Ki"})],
    }
    assert requested_amounts(**spec)["memory"] == 30 * 1024
    assert requested_amounts(**spec)["gpio"] == 0


def test_limit_is_used_if_request_is_missing():
    assert requested_amounts(containers=[container({}, {"memory": "20Ki"})])["memory"] == 20 * 1024
    assert requested_amounts(containers=[container({"memory": "10Ki"}, {"memory": "20Ki"})])["memory"] == 10 * 1024
    mixed = [container({"memory": "10Ki"}), container({}, {"memory": "20Ki", "esp32.io/gpio": "2"})]
    assert requested_amounts(containers=mixed) == {"memory": 30 * 1024, "psram": 0, "gpio": 2, "i2c": 0, "uart": 0}


@pytest.mark.parametrize(
    ("text", "expected"),
    [("16Ki", 16384), ("1k", 1000), ("1500m", 2), ("1e3", 1000), ("12Foo", 0), ("", 0), ("Ki", 0), (7, 7), (None, 0)],
)
def test_amount_parses_quantities_and_treats_invalid_as_zero(text, expected):
    assert parse_amount(text) == expected


def test_cpu_hardware_pins_taints_and_affinity_are_ignored():
    requested = {"cpu": "1000", "hardware.kube32.io/wifi6": "1", "esp32.io/gpio-4": "1", "nvidia.com/gpu": "8"}
    free = score_or_reason({})
    assert score_or_reason(requested) == free
    assert (
        score_or_reason({}, spec={"affinity": {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {}}}})
        == free
    )
    tainted = stored_node("n", allocatable=AMPLE_RESOURCES)
    tainted["spec"]["taints"] = [{"key": "a", "effect": "NoSchedule"}]
    assert evaluate(read_node(tainted), compute_pod_request({"containers": [container()]})) == free


def test_score_is_the_mean_of_memory_and_gpio_after_binding():
    capacity = {"memory": "200Ki", "esp32.io/gpio": "40"}
    free = {"memory": "100Ki", "esp32.io/gpio": "10"}
    assert (
        score_or_reason({"memory": "50Ki", "esp32.io/gpio": "3"}, allocatable=free, capacity=capacity) == (50 + 70) // 2
    )


def test_capacity_is_used_only_if_allocatable_is_missing():
    only = {"memory": "100Ki", "esp32.io/gpio": "10"}
    requested = {"memory": "50Ki", "esp32.io/gpio": "5"}
    assert score_or_reason(requested, allocatable=only) == 50
    assert score_or_reason(requested, allocatable=None, capacity=only) == 50
    assert score_or_reason(requested, allocatable={"memory": "100Ki"}, capacity=only) == "Insufficient esp32.io/gpio"


def test_missing_gpio_scores_100():
    assert score_or_reason({"memory": "50Ki"}, allocatable={"memory": "100Ki"}) == 75


def test_node_capacity_includes_memory_that_is_not_allocatable():
    status = {"capacity": {"memory": "300"}, "allocatable": {"memory": "200"}}
    node = read_node({"metadata": {"name": "n"}, "status": status})
    memory = KUBE32.fitted.index("memory")
    assert (node.capacity[memory], node.allocatable[memory]) == (300, 200)
