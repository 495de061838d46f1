"""Test that previews of boards with sensors, pins and buses agree with making the change."""

import random
from collections import Counter

import pytest

from kube32_sim import Cluster
from kube32_sim.client import DEVICES
from kube32_sim.cluster.engine import Engine
from kube32_sim.features.preview.cluster_copy.pod_roles import is_driver_pod
from tests.integration.features.preview.exports import updated, write_export
from tests.integration.features.preview.helpers import HOSTNAME, actions_of, named, names_of, preview, status_of
from tests.support import objects
from tests.support.seeds import choose_size

TOPICS = "kube32.io/event-topics"
SUBSCRIPTION = {TOPICS: "device.rfid-tap-b0-28"}
DRIVER = "rfid-tap-b0-28-driver"


def fleet_node(name, board, *sensors):
    labels = {f"i2c.kube32.io/{address}": "bus-0" for address in sensors}
    return objects.with_metadata(named("v1", "Node", name), labels=labels, annotations={"sim.kube32.io/runs-as": board})


def module(name, memory, annotations=None, *, replicas=1, hardware=None, **spec):
    resources = {"requests": {"memory": memory, **(hardware or {})}}
    container = objects.container(image="wasm://embedded/driver-miniscale", resources=resources)  # 20Ki of overhead
    template = objects.pod_template(name, containers=[container], **spec)
    return objects.deployment_manifest(
        name, replicas, template=objects.with_metadata(template, annotations=annotations or {})
    )


def relay(node, *, pin, activation="Always"):
    spec = {"driver": "switch", "nodeName": node, "pins": {"pin": pin}, "activation": activation}
    return named("kube32.io/v1", "Device", "relay", spec=spec)


def apply_in_turn(cluster, *manifests):
    for manifest in manifests:
        cluster.apply(manifest)
        cluster.advance(15)


TAP = fleet_node("tap", "atoms3-lite", "0x28")


@pytest.fixture
def cluster():
    with Cluster(clock="virtual", firmware="0.1", nodes=0) as started:
        apply_in_turn(started, TAP)
        yield started


@pytest.fixture
def preview_cluster(tmp_path, run_cli):
    def run(cluster, manifests, *options):
        files = ["-f", write_export(tmp_path / "app.json", manifests)] if manifests else []
        return run_cli("preview", "--server", cluster.url, "-o", "json", *files, *options)

    return run


def list_unplaced(status):
    return [placement["pod"] for placement in status["placements"] if not placement["node"]]


def test_subscriber_that_leaves_no_room_for_its_driver_fails(cluster, preview_cluster):
    result = preview_cluster(cluster, [module("app", "48Ki", SUBSCRIPTION)])
    assert result.exit_code == 1
    assert list_unplaced(status_of(result)) == [DRIVER]


def test_sensors_of_a_fleet_file_are_discovered(preview_files):
    result = preview_files([TAP], [module("app", "48Ki", SUBSCRIPTION)], "--firmware", "0.1")
    assert result.exit_code == 1
    assert list_unplaced(status_of(result)) == [DRIVER]


async def test_preview_through_the_api_starts_the_driver_of_a_written_device():
    async with Engine(clock="virtual", nodes="cardputer=1") as cluster:
        device = {"metadata": {"name": "heat"}, "spec": {"driver": "chip-temp", "nodeName": "cardputer-0"}}
        await cluster.client.create(DEVICES, "default", device)
        status = await preview(cluster, objects=[module("app", "4Ki", {TOPICS: "device.heat"})])
    assert names_of(status) == ["app-0", "heat-driver"]


@pytest.mark.parametrize(("memory", "count"), [("48Ki", 0), ("4Ki", 2)])
def test_how_many_leaves_room_for_the_driver(cluster, preview_cluster, memory, count):
    result = preview_cluster(cluster, [module("app", memory, SUBSCRIPTION)], "--how-many")
    assert status_of(result)["capacity"]["rounds"] == count
    assert "the driver of Device/rfid-tap-b0-28 would not run" in result.stdout


def test_requested_count_does_not_fit_if_it_takes_the_room_of_the_driver(cluster, preview_cluster):
    manifests = [module("app", "4Ki", SUBSCRIPTION)]
    result = preview_cluster(cluster, manifests, "--how-many", "--count", "app=3", "-o", "table")
    assert result.stdout.splitlines()[1].split()[:3] == ["Deployment/app", "3", "2"]


def test_nodes_needed_adds_a_board_first_so_that_subscribers_leave_room_for_the_driver(cluster, preview_cluster):
    manifests = [module("app", "4Ki", SUBSCRIPTION, replicas=3)]
    result = preview_cluster(cluster, manifests, "--nodes-needed")
    assert status_of(result)["nodesNeeded"]["total"] == 1
    assert status_of(result)["nodesNeeded"]["fits"]
    assert actions_of(result) == ["addNodes", "applyManifests"]

    apply_in_turn(cluster, fleet_node("tap-new-1", "atoms3-lite"), *manifests)
    assert [pod["status"]["phase"] for pod in cluster.list("pods")] == ["Running"] * 4


def test_nodes_needed_does_not_rule_out_that_a_board_would_help_a_driver(cluster, preview_cluster):
    manifests = [module("app", "48Ki", SUBSCRIPTION)]
    result = preview_cluster(cluster, manifests, "--nodes-needed", "-o", "table")
    assert result.exit_code == 1
    assert result.stdout.startswith(f"No. These pods would not run, for the reasons below: default/{DRIVER}.")

    # The scheduler breaks a tie by name, so this board gets the subscriber.
    apply_in_turn(cluster, fleet_node("annex", "atoms3-lite"), *manifests)
    assert cluster.get(f"pod/{DRIVER}")["status"]["phase"] == "Running"


def test_server_without_the_kube32_api_causes_no_warning_about_devices(preview_cluster):
    with Cluster(clock="virtual", profile="kubernetes", nodes="cardputer=1") as cluster:
        result = preview_cluster(cluster, [module("app", "4Ki")], "--profile", "kube32")
    assert result.exit_code == 0
    assert "devices" not in result.stderr


def test_new_board_with_an_idle_sensor_causes_no_warning(preview_files):
    result = preview_files([fleet_node("hub", "generic")], [TAP, module("app", "4Ki")])
    assert names_of(status_of(result)) == ["app-0"]
    assert "rfid" not in result.stderr


def test_drain_strands_a_driver_that_is_in_use(cluster, preview_cluster):
    subscriber = module("app", "4Ki", SUBSCRIPTION, nodeSelector={HOSTNAME: "hub"})
    apply_in_turn(cluster, fleet_node("hub", "generic"), subscriber)
    result = preview_cluster(cluster, [], "--drain", "tap")
    assert result.exit_code == 1
    assert status_of(result)["drain"]["stranded"] == [f"default/{DRIVER}"]
    assert "for good" not in result.stderr


def test_driver_keeps_its_room_just_after_its_last_subscriber_stops(cluster, preview_cluster):
    apply_in_turn(cluster, module("app", "4Ki", SUBSCRIPTION))
    result = preview_cluster(cluster, [module("app", "4Ki", SUBSCRIPTION, replicas=0), module("big", "48Ki")])
    assert list_unplaced(status_of(result)) == ["big-0"]


def test_export_without_devices_keeps_its_running_driver(cluster, preview_files):
    apply_in_turn(cluster, module("app", "4Ki", SUBSCRIPTION))
    result = preview_files([*cluster.list("nodes"), cluster.get(f"pod/{DRIVER}")], [module("big", "48Ki")])
    assert list_unplaced(status_of(result)) == ["big-0"]


def test_driver_without_subscribers_does_not_go_idle_while_another_board_is_lost(cluster, preview_cluster):
    apply_in_turn(cluster, fleet_node("hub", "generic"), module("other", "100Ki"), module("app", "4Ki", SUBSCRIPTION))
    apply_in_turn(cluster, module("app", "4Ki", SUBSCRIPTION, replicas=0))
    result = preview_cluster(cluster, [], "--survive", "node")
    assert status_of(result)["survival"]["losses"][1]["stranded"] == [f"default/{DRIVER}"]
    assert "for good" not in result.stderr


def test_driver_that_has_already_failed_does_not_fail_a_slow_rollout(cluster, preview_cluster):
    apply_in_turn(cluster, relay("tap", pin=20))
    assert cluster.get("device/relay")["status"]["phase"] == "Failed"
    result = preview_cluster(cluster, [updated(module("app", "4Ki"), "spec", minReadySeconds=60)])
    assert result.exit_code == 0


def test_manifest_can_repair_a_failed_driver(cluster, preview_cluster):
    apply_in_turn(cluster, relay("tap", pin=20))
    result = preview_cluster(cluster, [relay("tap", pin=5)])
    assert result.exit_code == 0
    assert names_of(status_of(result)) == ["relay-driver"]


@pytest.mark.parametrize("fields", [{}, {"spec": {}}, {"spec": {"driver": "chip-temp", "nodeSelector": {"a": "b"}}}])
def test_incomplete_device_in_a_file_does_not_stop_the_preview(preview_files, fields):
    result = preview_files([TAP, named("kube32.io/v1", "Device", "heat", **fields)], [module("app", "4Ki")])
    assert result.exit_code == 0
    assert names_of(status_of(result)) == ["app-0"]


@pytest.mark.parametrize(("api_version", "is_driver"), [("kube32.io/v1", True), ("example.com/v1", False)])
def test_only_a_device_of_kube32_has_a_driver(api_version, is_driver):
    owner = {"apiVersion": api_version, "kind": "Device", "name": "heat", "uid": "1", "controller": True}
    assert is_driver_pod({"metadata": {"ownerReferences": [owner]}}) is is_driver


def build_random_fleet(rng):
    boards = ["atoms3-lite", "atoms3-lite", "cardputer", "esp32-c3", "esp32-s3"]
    nodes = [
        fleet_node(f"n{number}", rng.choice(boards), *rng.sample(["0x26", "0x28", "0x77"], rng.randint(0, 2)))
        for number in range(rng.randint(2, 4))
    ]
    return [*nodes, relay("n0", pin=5, activation=rng.choice(["OnDemand", "OnDemand", "Always"]))]


def build_random_module(rng, name, devices):
    annotations = {}
    if rng.random() < 0.7:
        annotations[TOPICS] = f"device.{rng.choice(devices)}"
    if rng.random() < 0.15:
        annotations["kube32.io/i2c-device"] = f"bus=0,addr={rng.choice(['0x40', '0x77'])}"
    hardware = rng.choice([{}, {}, {}, {"esp32.io/gpio": "2"}, {"esp32.io/gpio-5": "1"}, {"esp32.io/i2c-bus-0": "1"}])
    memory = rng.choice(["4Ki", "4Ki", "24Ki", "48Ki"])
    return module(name, memory, annotations, replicas=rng.randint(1, 2), hardware=hardware)


def count_running(cluster, except_on=""):
    """Count the running pods by the name of their owner."""
    pods = cluster.list("pods", fields=f"status.phase=Running,spec.nodeName!={except_on}")
    return Counter(map(get_owner_name, pods))


def get_owner_name(pod):
    return pod["metadata"]["ownerReferences"][0]["name"]


def runs_after_applying(cluster, manifest):
    """Apply a workload, and return whether its unscheduled pods and all new pods then run."""
    # Compare names and not UIDs, because a driver that has already failed is retried under the same name.
    ignored = {
        pod["metadata"]["name"]
        for pod in cluster.list("pods")
        if "nodeName" in pod["spec"] or get_owner_name(pod) != manifest["metadata"]["name"]
    }
    cluster.apply(manifest)
    cluster.advance(30)
    return all(pod["metadata"]["name"] in ignored for pod in cluster.list("pods", fields="status.phase!=Running"))


def recovers_without(cluster, node, change):
    """Drain or switch off a board, and return whether all its pods then run elsewhere."""
    displaced = cluster.list("pods", fields=f"spec.nodeName={node},status.phase!=Failed")
    before = count_running(cluster, except_on=node)
    if change == "drain":
        cluster.patch(f"node/{node}", {"spec": {"unschedulable": True}})
        for pod in cluster.list("pods", fields=f"spec.nodeName={node}"):
            cluster.delete(f"pod/{pod['metadata']['name']}")
        cluster.advance(60)
    else:
        cluster.fault(f"node/{node}")
        cluster.advance("7m")
    return count_running(cluster, except_on=node) - before >= Counter(map(get_owner_name, displaced))


@pytest.mark.sample(2)
@pytest.mark.parametrize("seed", range(choose_size(24, long=200)))
def test_verdict_for_a_random_fleet_agrees_with_making_the_change(preview_cluster, seed):
    rng = random.Random(seed)
    change = ("apply", "scale", "drain", "lose")[seed % 4]
    with Cluster(clock="virtual", firmware=rng.choice(["baseline", "0.1"]), nodes=0) as cluster:
        apply_in_turn(cluster, *build_random_fleet(rng))
        devices = [device["metadata"]["name"] for device in cluster.list("devices")]
        existing = [build_random_module(rng, f"old-{number}", devices) for number in range(rng.randint(1, 3))]
        apply_in_turn(cluster, *existing)
        node = rng.choice(cluster.list("nodes"))["metadata"]["name"]
        if change == "drain":
            result = preview_cluster(cluster, [], "--drain", node)
            predicted = result.exit_code == 0
            actual = recovers_without(cluster, node, change)
        elif change == "lose":
            result = preview_cluster(cluster, [], "--survive", "node")
            stranded = {loss["name"]: loss["stranded"] for loss in status_of(result)["survival"]["losses"]}
            predicted = not stranded[node]
            actual = recovers_without(cluster, node, change)
        else:
            scaled = updated(existing[0], "spec", replicas=rng.randint(0, 5))
            manifest = scaled if change == "scale" else build_random_module(rng, "new", devices)
            result = preview_cluster(cluster, [manifest])
            predicted = result.exit_code == 0
            actual = runs_after_applying(cluster, manifest)
    assert result.exit_code in (0, 1), result.stderr
    assert predicted == actual, result.stderr
    assert "for good" not in result.stderr
