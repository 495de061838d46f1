"""Test that previews choose a firmware, and agree with a server that runs it."""

import random

import pytest

from kube32_sim import Cluster
from kube32_sim.cluster.engine import Engine
from tests.integration.features.preview.exports import write_export
from tests.integration.features.preview.helpers import nodes_of, preview, status_of
from tests.support import objects

MEMORY_FREE = "kube32.io/memory-free"
MODULE = "wasm://embedded/driver-miniscale"  # Its overhead is 20Ki.


def app(replicas, memory="", *, name="app", image=MODULE, annotations=None, **resources):
    resources = {"requests": {"memory": memory}, **resources} if memory else resources
    template = objects.pod_template(name, containers=[objects.container(image=image, resources=resources)])
    return objects.deployment_manifest(
        name, replicas, template=objects.with_metadata(template, annotations=annotations or {})
    )


def real_board(name="a", *, annotations=None, labels=None, **allocatable):
    """Build a board with 80Ki for pods, and with the larger capacity that real ones report."""
    allocatable = {"memory": "80Ki", **allocatable}
    metadata = {"annotations": annotations or {}, "labels": labels or {}}
    capacity = {**allocatable, "memory": "300Ki"}
    return objects.with_kind("Node", objects.node(name, metadata=metadata, capacity=capacity, allocatable=allocatable))


def count_placed(result):
    return sum(bool(item["node"]) and not item.get("note") for item in status_of(result)["placements"])


@pytest.fixture
def preview_app(tmp_path, run_cli):
    """Return a function that previews manifests with the given options."""
    return lambda manifests, *options: run_cli(
        "preview", "-f", write_export(tmp_path / "app.json", manifests), *options
    )


@pytest.mark.parametrize(
    ("annotations", "options", "placed", "is_announced"),
    [
        ({}, (), 5, False),
        ({}, ("--firmware", "0.1"), 1, False),
        ({MEMORY_FREE: "80Ki"}, (), 1, True),
        ({MEMORY_FREE: "80Ki"}, ("--firmware", "baseline"), 5, False),
    ],
)
def test_the_firmware_of_a_file_is_detected_unless_it_is_given(
    preview_files, annotations, options, placed, is_announced
):
    result = preview_files([real_board(annotations=annotations)], [app(6, image="app")], *options)
    assert len(list(filter(None, nodes_of(status_of(result))))) == placed
    assert (f"Using --firmware 0.1 because node a has the annotation {MEMORY_FREE}" in result.stderr) == is_announced


@pytest.mark.parametrize("annotations", [{}, {MEMORY_FREE: "40Ki"}])
def test_running_pods_are_subtracted_from_a_real_board_once(preview_files, annotations):
    running = objects.sized_pod("old", "40Ki", nodeName="a") | {"status": {"phase": "Running"}}
    existing = [real_board(annotations=annotations), running]
    assert count_placed(preview_files(existing, [app(5, "10Ki", image="app")], "--firmware", "0.1")) == 4


def test_a_real_board_keeps_the_memory_that_it_reports_whatever_its_type(preview_files):
    board = real_board(labels={"kube32.io/board": "cardputer"}, memory="200Ki")
    result = preview_files([board], [app(1, "20Ki")], "--firmware", "0.1", "--how-many", output="table")
    assert "Deployment/app   5\n" in result.stdout
    assert "\npods " not in result.stdout, "the board reports no limit"


@pytest.mark.parametrize(
    ("server", "options", "more"),
    [
        ("0.1", (), 1),
        ("0.1", ("--strict",), 1),
        ("0.1", ("--firmware", "baseline"), 9),
        ("baseline", ("--firmware", "0.1"), 1),
    ],
)
def test_a_preview_follows_its_simulator_unless_it_is_given_a_firmware(preview_app, server, options, more):
    with Cluster(clock="virtual", firmware=server, nodes="cardputer=1") as cluster:
        cluster.apply(app(1, "10Ki", name="old"))
        cluster.advance(5)
        result = preview_app([app(12, "10Ki")], "--server", cluster.url, "-o", "json", *options)
    assert count_placed(result) == more
    assert "Using --firmware" not in result.stderr


async def test_a_preview_through_the_api_follows_the_server():
    async with Engine(clock="virtual", firmware="0.1", nodes="cardputer=1") as cluster:
        status = await preview(cluster, objects=[app(3, "10Ki")])
    assert list(filter(None, nodes_of(status))) == ["cardputer-0", "cardputer-0"]


def test_how_many_stops_at_64_pods(preview_app):
    result = preview_app([app(1, "8Ki")], "--nodes", "s31-coreboard=1", "--firmware", "0.1", "--how-many")
    assert "Deployment/app   64\nLimiting factor: insufficient pods on 1 node." in result.stdout
    assert "Wasm runtime" not in result.stderr


def test_nodes_needed_counts_overhead(preview_app):
    result = preview_app([app(6, "10Ki")], "--nodes", "cardputer=1", "--firmware", "0.1", "--nodes-needed")
    assert "All pods fit with 2 more nodes." in result.stdout


SAME_SENSOR = {"kube32.io/i2c-device": "bus=0,addr=0x77"}


@pytest.mark.parametrize(
    ("workload", "reason"),
    [
        (app(2, "2Ki", annotations=SAME_SENSOR), "BusInUse"),
        (app(2, "4Ki", limits={"memory": "40Ki"}), "InsufficientMemory"),
    ],
)
def test_nodes_needed_moves_existing_pods_that_wait_on_their_board(run_cli, workload, reason):
    with Cluster(clock="virtual", firmware="0.1", nodes="cardputer=1") as cluster:
        cluster.apply(workload)
        cluster.advance(5)
        (waiting,) = cluster.list("pods", fields="status.phase=Pending")
        result = run_cli("preview", "--server", cluster.url, "--nodes-needed", "-o", "json")
    assert reason in str(waiting["status"])
    assert result.exit_code == 0
    assert status_of(result)["nodesNeeded"]["total"] == 1
    assert status_of(result)["nodesNeeded"]["move"] == [f"default/{waiting['metadata']['name']}"]


def test_nodes_needed_adds_a_board_for_a_pod_that_would_wait_for_a_bus(preview_app):
    result = preview_app([app(2, "2Ki", annotations=SAME_SENSOR)], "--nodes", "cardputer=1", "--nodes-needed")
    assert "All pods fit with 1 more node." in result.stdout


def test_a_firmware_without_quotes_is_explained():
    with pytest.raises((TypeError, ValueError), match="must be a string, not float"):
        Cluster(firmware=0.1)


@pytest.mark.parametrize(("replicas", "exit_code"), [(2, 0), (3, 1)])
def test_survive_counts_overhead(preview_app, replicas, exit_code):
    question = ("--survive", "node", "--workers-only")
    result = preview_app([app(replicas, "10Ki")], "--nodes", "cardputer=2", "--firmware", "0.1", *question)
    assert result.exit_code == exit_code


def test_explain_reduces_the_default_request_to_what_fits_beside_the_overhead(preview_app):
    result = preview_app([app(1)], "--nodes", "cardputer=1", "--firmware", "0.1", "--explain", "app-0")
    assert "request 4Ki less memory" in result.stdout
    assert "atoms3-lite" not in result.stdout, "it has no more memory than a cardputer"


@pytest.mark.parametrize(
    "options", [("--firmware", "9.9"), ("--firmware", "0.1", "--profile", "kubernetes")], ids=" ".join
)
def test_an_unusable_firmware_is_a_usage_error(preview_app, options):
    result = preview_app([app(1)], "--nodes", "1", *options)
    assert result.exit_code == 2
    assert "error: " in result.stderr
    assert "--firmware" in result.stderr.splitlines()[-1]


def build_random_app(rng, name):
    module = rng.choice(
        [
            {"image": MODULE},
            {"image": "placeholder"},
            {"image": "wasm://inline/app", "annotations": {"kube32.io/wasm-size": str(rng.randrange(100, 20_000))}},
        ]
    )
    memory = rng.choice(["", "1Ki", "8Ki", "24Ki", "100Ki"])
    manifest = app(rng.choice([1, 3, 10, 70]), memory, name=name, **module)
    resources = manifest["spec"]["template"]["spec"]["containers"][0]["resources"]
    if memory:
        resources["requests"] |= rng.choice([{}, {}, {"esp32.io/gpio": "2"}, {"esp32.io/psram": memory}])
    return manifest


@pytest.mark.sample(2)
@pytest.mark.parametrize("seed", range(50))
def test_a_preview_places_as_many_pods_as_applying_them_does(preview_app, seed):
    rng = random.Random(seed)
    kinds = rng.sample(["generic", "cardputer", "atoms3-lite", "s31-coreboard", "esp32-c3", "esp32-s3-psram8"], 2)
    nodes = ",".join(f"{kind}={rng.randint(1, 2)}" for kind in kinds)
    existing = build_random_app(rng, "old")
    new = [build_random_app(rng, f"new-{number}") for number in range(rng.randint(1, 3))]

    with Cluster(clock="virtual", firmware="0.1", nodes=nodes) as cluster:
        cluster.apply(existing)
        cluster.advance(15)
        predicted = count_placed(preview_app(new, "--server", cluster.url, "-o", "json"))
        for manifest in new:
            cluster.apply(manifest)
        cluster.advance(30)
        pods = [pod for pod in cluster.list("pods") if pod["metadata"]["labels"]["app"] != "old"]
    assert sum(pod["status"]["phase"] == "Running" for pod in pods) == predicted


@pytest.mark.parametrize(("memory", "exit_code"), [("8Ki", 1), ("9Ki", 0)])
def test_strict_preview_refuses_a_module_in_too_little_memory(preview_app, memory, exit_code):
    result = preview_app([app(1, memory, image="wasm://embedded/echo")], "--nodes", "2", "--strict")
    assert result.exit_code == exit_code
