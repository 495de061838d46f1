"""Judge the answers of previews by doing the same on a running cluster. Memory amounts are in Ki."""

from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from kube32_sim import Cluster
from kube32_sim.apimachinery.meta import get_name
from kube32_sim.apis.core.pod.state import is_ready
from kube32_sim.testing import Kube32
from tests.integration.features.preview.exports import workload, write_export
from tests.integration.features.preview.helpers import HOSTNAME, actions_of, named, status_of
from tests.support.objects import container, deployment_manifest, manifest, named_pod, pod_template, with_metadata

URGENT_CLASS = named("scheduling.k8s.io/v1", "PriorityClass", "urgent", value=9)
ONE_BOARD = {"nodes": "esp32=1"}
RELEASED_BOARD = {**ONE_BOARD, "firmware": "0.1"}
KESTREL_BOARD = {**ONE_BOARD, "profile": "kestrel"}
FIRST_BOARD = {HOSTNAME: "esp32-0"}
MI = 1024


def build_containers(request, limit=None, **fields):
    amounts = {"requests": request, "limits": limit}
    resources = {part: {"memory": f"{amount}Ki"} for part, amount in amounts.items() if amount}
    return [container(resources=resources, **fields)]


def pod(name, request=None, limit=None, **spec):
    return named_pod(name, containers=build_containers(request, limit), **spec)


def as_deployment(obj):
    """Build a Deployment with one replica of a pod. Controllers create their pods after the bare pods of a file."""
    return deployment_manifest(get_name(obj), template=pod_template(get_name(obj), **obj["spec"]))


def urgent_deployment(request, **spec):
    return as_deployment(pod("urgent", request, priorityClassName="urgent", **spec))


def deployment(name, replicas, request=None, limit=None, **fields):
    template = pod_template(name, containers=build_containers(request, limit, **fields))
    return deployment_manifest(name, replicas, template=template)


def daemon_set(name, request, **spec):
    template = pod_template(name, containers=build_containers(request), **spec)
    return manifest("DaemonSet", name, spec={"selector": {"matchLabels": {"app": name}}, "template": template})


def node(name, node_type):
    return with_metadata(manifest("Node", name), annotations={"sim.kube32.io/runs-as": node_type})


def apply(cluster: Kube32, *objects) -> None:
    """Apply objects at once, and give their pods the time to start."""
    cluster.apply(objects)
    cluster.advance(60)


@contextmanager
def run_cluster(options, *existing) -> Iterator[Kube32]:
    with Cluster(clock="virtual", **options) as cluster:
        for obj in existing:
            apply(cluster, obj)
        yield cluster


def list_ready(cluster: Kube32) -> list[str]:
    return [get_name(item) for item in cluster.list("pods") if is_ready(item)]


def list_unready(cluster: Kube32) -> list[str]:
    return [get_name(item) for item in cluster.list("pods") if not is_ready(item)]


def has_room_for_all(cluster: Kube32) -> bool:
    return not list_unready(cluster) and all(event["reason"] != "Preempted" for event in cluster.events())


def find_ready(options, existing, *manifests) -> list[str]:
    """Return the pods that are ready once the manifests have been applied to a new cluster."""
    with run_cluster(options, *existing) as cluster:
        apply(cluster, *manifests)
        return list_ready(cluster)


def build_needed_nodes(result):
    """Build the nodes that an answer of `--nodes-needed` asks for."""
    additions = status_of(result)["nodesNeeded"]["nodes"]
    return [
        node(f"{item['like']}-new-{number}", item["like"].rpartition("-")[0])
        for item in additions
        for number in range(1, item["count"] + 1)
    ]


def find_change(result, kind):
    (change,) = (item for item in status_of(result)["changes"] if item["kind"] == kind)
    return change


@pytest.fixture
def preview(tmp_path, run_cli):
    """Return a function that previews manifests on a running cluster."""

    def run(cluster, manifests, *options):
        files = ["-f", write_export(tmp_path / "app.json", manifests)] if manifests else []
        return run_cli("preview", "--server", cluster.url, "-o", "json", *files, *options)

    return run


# The order in which a board starts its pods


@pytest.mark.parametrize("profile", ["kube32", "kestrel"])
@pytest.mark.parametrize("names", [("web", "api"), ("api", "web")])
def test_first_pod_of_the_file_gets_the_memory_of_a_board(preview, profile, names):
    manifests = [pod(name) for name in names]
    with run_cluster({"nodes": "cardputer=1", "profile": profile}) as cluster:
        placements = status_of(preview(cluster, manifests))["placements"]
        apply(cluster, *manifests)
        assert list_ready(cluster) == [names[0]]
    assert [item["pod"] for item in placements if "note" not in item] == [names[0]]


def test_check_of_containers_starts_the_pods_in_the_order_of_the_file(preview):
    # The last pod claims any 21 of the 24 pins, so it would take a named one if it started earlier.
    claims = {name: {f"esp32.io/gpio-{pin}": "1"} for name, pin in (("web", 13), ("ui", 14), ("log", 18))}
    claims["api"] = {"esp32.io/gpio": "21"}
    manifests = [
        named_pod(name, containers=[container(resources={"limits": {"memory": "8Ki", **claim}})])
        for name, claim in claims.items()
    ]
    with run_cluster(ONE_BOARD) as cluster:
        result = preview(cluster, manifests)
        apply(cluster, *manifests)
        assert list_unready(cluster) == []
    assert result.exit_code == 0


def claiming(claim):
    return [container(resources={"limits": {"memory": "8Ki", **claim}})]


def test_check_of_containers_does_not_give_a_named_pin_to_a_replica_that_it_skips(preview):
    manifests = [
        workload("any", 2, containers=claiming({"esp32.io/gpio": "3"})),
        named_pod("led", containers=claiming({"esp32.io/gpio-4": "1"})),
    ]
    with run_cluster(ONE_BOARD) as cluster:
        result = preview(cluster, manifests)
        apply(cluster, *manifests)
        assert list_unready(cluster) == []
    assert result.exit_code == 0


@pytest.mark.parametrize("unit", ["esp32.io/adc", "esp32.io/i2c"])
def test_check_of_containers_does_not_give_the_pins_of_a_channel_or_bus_to_another_pod(preview, unit):
    def build_sensor(memory):
        sensor = as_deployment(named_pod("sensor", containers=claiming({unit: "1", "memory": memory})))
        return sensor | {"spec": sensor["spec"] | {"strategy": {"type": "Recreate"}}}

    any_pins = workload("any", 1, containers=claiming({"esp32.io/gpio": "20"}))
    with run_cluster({"nodes": 1, "board": "generic", "firmware": "0.2"}, build_sensor("8Ki")) as cluster:
        apply(cluster, any_pins)
        result = preview(cluster, [build_sensor("9Ki")])
        apply(cluster, build_sensor("9Ki"))
        assert list_unready(cluster) == []
    assert result.exit_code == 0, result.stderr


def test_check_of_containers_does_not_give_a_named_pin_to_an_existing_pod(preview):
    def build_led(memory):
        return as_deployment(named_pod("led", containers=claiming({"esp32.io/gpio-4": "1", "memory": memory})))

    any_pins = workload("any", 2, containers=claiming({"esp32.io/gpio": "3"}))
    with run_cluster(ONE_BOARD, build_led("8Ki"), any_pins) as cluster:
        result = preview(cluster, [build_led("9Ki")])
        apply(cluster, build_led("9Ki"))
        assert list_unready(cluster) == []
    assert result.exit_code == 0, result.stderr


@pytest.mark.parametrize("options", [(), ("--strict",)], ids=["default", "strict"])
@pytest.mark.parametrize("build", [dict, as_deployment], ids=["pod", "deployment"])
def test_board_that_refuses_the_hardware_of_a_pod_is_named_instead_of_an_exit_code(preview, build, options):
    containers = [item | {"image": "wasm://embedded/echo"} for item in claiming({"esp32.io/gpio-4": "1"})]
    with run_cluster(ONE_BOARD, named_pod("led", containers=containers)) as cluster:
        result = preview(cluster, [build(named_pod("relay", containers=containers))], *options)
    assert result.exit_code == 1
    (placement,) = status_of(result)["placements"]
    assert placement["note"].startswith("esp32-0 rejects the pod: CapabilityAdmissionFailed")
    assert "would exit" not in result.stderr


# --nodes-needed

TOO_LATE_FOR_NEW_NODES = {
    "daemon-pod": (ONE_BOARD, [deployment("web", 2, 96), daemon_set("agent", 16)]),
    "daemon-pod-on-linux": (
        {"nodes": "linux=1", "profile": "kestrel"},
        [pod("a", 7000 * MI), pod("b", 7000 * MI), daemon_set("agent", 3000 * MI)],
    ),
    "selected-node": (ONE_BOARD, [pod("a", 96), pod("b", 96), pod("pinned", 16, nodeSelector=FIRST_BOARD)]),
    "victim-is-deleted": (
        {"nodes": "linux=1", "profile": "kubernetes"},
        [URGENT_CLASS, pod("a", 9000 * MI), urgent_deployment(9000 * MI)],
    ),
    "one-more-board-does-not-help": (
        RELEASED_BOARD,
        [pod("a", 48), deployment("b", 1, 96, 104), deployment("c", 2, 48, 80), pod("d", 96)],
    ),
}


@pytest.mark.parametrize(("options", "manifests"), TOO_LATE_FOR_NEW_NODES.values(), ids=TOO_LATE_FOR_NEW_NODES)
def test_nodes_needed_finds_nodes_that_help_only_if_they_come_first(preview, options, manifests):
    with run_cluster(options) as cluster:
        result = preview(cluster, manifests, "--nodes-needed")
        assert result.exit_code == 0
        assert actions_of(result) == ["addNodes", "applyManifests"]
        nodes = build_needed_nodes(result)
        apply(cluster, *nodes)
        apply(cluster, *manifests)
        assert has_room_for_all(cluster)
    with run_cluster(options, *nodes[:-1]) as smaller:
        apply(smaller, *manifests)
        assert not has_room_for_all(smaller)


@pytest.mark.parametrize(("nodes", "replicas"), [("esp32=2", 19), ("esp32=1,cardputer=1", 10)])
def test_nodes_needed_tries_enough_nodes_of_each_type(preview, nodes, replicas):
    manifests = [deployment("web", replicas, 96), daemon_set("agent", 16)]
    with run_cluster({"nodes": nodes}) as cluster:
        result = preview(cluster, manifests, "--nodes-needed")
        assert result.exit_code == 0
        apply(cluster, *build_needed_nodes(result))
        apply(cluster, *manifests)
        assert list_unready(cluster) == []


def test_nodes_needed_finds_boards_for_pending_pods_although_one_more_does_not_help(preview):
    with run_cluster(RELEASED_BOARD, pod("full", 200)) as cluster:
        apply(cluster, pod("a", 16, 76), pod("b", 16, 76), pod("c", 96), pod("d", 48, 108), pod("e", 96, 156))
        result = preview(cluster, [], "--nodes-needed")
        apply(cluster, *build_needed_nodes(result))
        assert list_unready(cluster) == []
    assert result.exit_code == 0
    assert actions_of(result) == ["addNodes"]


def test_nodes_needed_says_no_if_a_daemon_pod_never_fits_beside_a_replica(preview):
    manifests = [deployment("web", 1, 196), daemon_set("agent", 16)]
    with run_cluster(ONE_BOARD) as cluster:
        result = preview(cluster, manifests, "--nodes-needed")
        apply(cluster, node("second", "esp32"), node("third", "esp32"))
        apply(cluster, *manifests)
        assert list_unready(cluster)
    assert result.exit_code == 1
    assert status_of(result)["nodesNeeded"]["fits"] is False


# A pod of the file that a later one preempts


def test_nodes_needed_counts_a_preempted_pod_that_moves_to_the_new_node(preview):
    manifests = [pod("web", 120), pod("urgent", 120, priorityClassName="urgent")]
    with run_cluster(KESTREL_BOARD, URGENT_CLASS) as cluster:
        result = preview(cluster, manifests, "--nodes-needed")
        apply(cluster, *manifests)
        assert list_unready(cluster) == ["web"]
        apply(cluster, *build_needed_nodes(result))
        assert list_unready(cluster) == []
    assert result.exit_code == 0
    assert status_of(result)["nodesNeeded"]["total"] == 1


def test_survive_counts_a_preempted_pod_that_moves(preview):
    manifests = [pod("web", 120), daemon_set("agent", 120, priorityClassName="urgent", nodeSelector=FIRST_BOARD)]
    with run_cluster({"profile": "kestrel", "nodes": "esp32=3"}, URGENT_CLASS) as cluster:
        result = preview(cluster, manifests, "--survive", "node", "--workers-only")
        apply(cluster, *manifests)
        assert "Preempted" in [event["reason"] for event in cluster.events("pod/web")]
        for name in map(get_name, cluster.list("nodes")):
            cluster.fault(f"node/{name}")
            cluster.advance(600)
            assert "web" in list_ready(cluster)
            assert cluster.get("pod/web")["spec"]["nodeName"] != name
            cluster.heal(name)
            cluster.advance(60)
    assert result.exit_code == 0
    assert status_of(result)["survival"]["survives"]


TWO_KESTREL_BOARDS = {"profile": "kestrel", "nodes": "esp32=2"}


@pytest.mark.parametrize(("victim", "name"), [(pod("web", 120), "web"), (deployment("web", 1, 120), "web-0")])
def test_explain_says_that_a_preempted_pod_fits_where_it_moves(preview, victim, name):
    manifests = [victim, urgent_deployment(120, nodeSelector=FIRST_BOARD)]
    with run_cluster(TWO_KESTREL_BOARDS, URGENT_CLASS) as cluster:
        result = preview(cluster, manifests, "--explain", name)
        apply(cluster, *manifests)
        assert list_unready(cluster) == []
        (moved,) = cluster.list("pods", labels="app!=urgent")
    status = status_of(result)
    assert result.exit_code == 0
    assert status["note"] == "evicted from esp32-0 for default/urgent-0"
    assert status["node"] == moved["spec"]["nodeName"]
    assert status["limits"][0]["most"] == "200Ki"


def test_preempted_pod_does_not_run_if_its_replacement_does_not_start(preview):
    victim = deployment("web", 1, 120, envFrom=[{"configMapRef": {"name": "missing"}}])
    manifests = [victim, urgent_deployment(120, nodeSelector=FIRST_BOARD)]
    with run_cluster(TWO_KESTREL_BOARDS, URGENT_CLASS) as cluster:
        result = preview(cluster, manifests)
        apply(cluster, *manifests)
        assert len(list_unready(cluster)) == 1
    assert result.exit_code == 1
    note = status_of(result)["placements"][0]["note"]
    assert note.startswith("evicted from esp32-0 for default/urgent-0; the pod does not start on esp32-1")


@pytest.mark.parametrize("has_controller", [False, True])
@pytest.mark.parametrize(("script", "runs"), [("sleep 9999", True), ("exit 3", False)])
def test_containers_of_a_preempted_pod_are_checked_where_it_moves(preview, has_controller, script, runs):
    command = ["sh", "-c", script]
    bare = named_pod("web", containers=build_containers(9000 * MI, command=command))
    victim = deployment("web", 1, 9000 * MI, command=command) if has_controller else bare
    manifests = [victim, urgent_deployment(9000 * MI, nodeSelector={HOSTNAME: "linux-0"})]
    with run_cluster({"profile": "kestrel", "nodes": "linux=2"}, URGENT_CLASS) as cluster:
        result = preview(cluster, manifests)
        apply(cluster, *manifests)
        assert (list_unready(cluster) == []) == runs
    assert status_of(result)["placements"][0]["note"] == "evicted from linux-0 for default/urgent-0"
    assert (result.exit_code == 0) == runs


# --how-many


@pytest.mark.parametrize("firmware", [{}, {"firmware": "0.1"}], ids=["baseline", "0.1"])
def test_how_many_counts_what_a_board_charges_a_pod_without_resources(preview, firmware):
    with run_cluster(KESTREL_BOARD | firmware) as cluster:
        result = preview(cluster, [pod("web")], "--how-many")
        apply(cluster, deployment("web", 6))
        assert status_of(result)["capacity"]["rounds"] == len(list_ready(cluster)) == 3


# --explain


@pytest.mark.parametrize("is_applied", [True, False])
def test_explain_suggests_no_board_that_an_older_pending_pod_would_take(preview, is_applied):
    manifests = [pod("web", 150), pod("api", 128)]
    with run_cluster({"nodes": "cardputer=1"}, *(manifests if is_applied else ())) as cluster:
        result = preview(cluster, [] if is_applied else manifests, "--explain", "api")
        apply(cluster, *manifests)
        apply(cluster, node("new", find_change(result, "board")["to"]))
        assert "api" in list_ready(cluster)


def test_explain_suggests_the_smallest_board_to_the_older_pending_pod(preview):
    manifests = [pod("web", 150), pod("api", 128)]
    with run_cluster({"nodes": "cardputer=1"}) as cluster:
        result = preview(cluster, manifests, "--explain", "web")
        apply(cluster, *manifests)
        apply(cluster, node("new", "esp32"))
        assert list_ready(cluster) == ["web"]
    assert find_change(result, "board")["to"] == "esp32"


TWO_RELEASED_BOARDS = {"nodes": "esp32=2", "firmware": "0.1"}
# The scheduler prefers the first board, on which less is requested, although only 20Ki of it are free.
MISLEADING_PODS = [pod("a", 16, 180), pod("b", 100)]


def pod_with_module(request):
    """Build a pod whose overhead grows once it needs more than 64Ki, because it then gets a larger stack."""
    return with_metadata(pod("web", request), annotations={"kube32.io/wasm-size": "1024"})


HEADROOM_CASES = {
    "limit-rises-with-request": (RELEASED_BOARD, [pod("a", 16, 120)], lambda size: pod("web", size, max(size, 32))),
    "scheduler-prefers-a-fuller-board": (TWO_RELEASED_BOARDS, MISLEADING_PODS, lambda size: pod("web", size)),
    "overhead-rises-with-request": (RELEASED_BOARD, [], pod_with_module),
    "urgent-pod-preempts": (
        RELEASED_BOARD | KESTREL_BOARD,
        [URGENT_CLASS, pod("a", 16, 120)],
        lambda size: pod("web", size, priorityClassName="urgent"),
    ),
}


@pytest.mark.parametrize(("options", "existing", "build_pod"), HEADROOM_CASES.values(), ids=HEADROOM_CASES)
def test_explain_gives_the_largest_request_with_which_the_pod_runs(preview, options, existing, build_pod):
    with run_cluster(options, *existing) as cluster:
        (limit,) = status_of(preview(cluster, [build_pod(16)], "--explain", "web"))["limits"]
    size = int(limit["most"].removesuffix("Ki"))
    assert "web" in find_ready(options, existing, build_pod(size))
    assert "web" not in find_ready(options, existing, build_pod(size + 1))


def test_explain_gives_the_headroom_of_a_pod_that_precedes_others(preview):
    later = [pod("a", 16, 190), pod("b", 50, nodeSelector=FIRST_BOARD)]
    with run_cluster(TWO_RELEASED_BOARDS) as cluster:
        (limit,) = status_of(preview(cluster, [pod("web", 32), *later], "--explain", "web"))["limits"]
    size = int(limit["most"].removesuffix("Ki"))
    assert find_ready(TWO_RELEASED_BOARDS, [], pod("web", size), *later) == ["a", "b", "web"]
    assert find_ready(TWO_RELEASED_BOARDS, [], pod("web", size + 1), *later) != ["a", "b", "web"]


def test_explain_suggests_whole_kibibytes_if_the_selected_board_depends_on_the_size(preview):
    options, existing = {"nodes": "cardputer=1,esp32=1", "firmware": "0.1"}, [pod("a", 112, 192)]
    with run_cluster(options, *existing) as cluster:
        change = find_change(preview(cluster, [pod("web", 120)], "--explain", "web"), "request")
    assert change["to"].endswith("Ki")
    assert "web" in find_ready(options, existing, pod("web", int(change["to"].removesuffix("Ki"))))


SMALLER_REQUEST_CASES = {
    "preferred-board": (TWO_RELEASED_BOARDS, MISLEADING_PODS, 190),
    # Small requests go to the cardputer, which has only 4Ki free, but the largest one does not pass its filter.
    "other-board": ({"nodes": "cardputer=1,esp32=1", "firmware": "0.1"}, [pod("b", 130), pod("a", 16, 76)], 80),
}


@pytest.mark.parametrize(("options", "existing", "asked"), SMALLER_REQUEST_CASES.values(), ids=SMALLER_REQUEST_CASES)
def test_explain_suggests_a_smaller_request_that_fits_the_selected_board(preview, options, existing, asked):
    with run_cluster(options, *existing) as cluster:
        change = find_change(preview(cluster, [pod("web", asked)], "--explain", "web"), "request")
    size = int(change["to"].removesuffix("Ki"))
    assert "web" in find_ready(options, existing, pod("web", size))
    assert "web" not in find_ready(options, existing, pod("web", size + 1))


@pytest.mark.parametrize(("limit", "unready"), [(120, 2), (16, 1)])
def test_explain_says_if_another_replica_waits_on_its_board(preview, limit, unready):
    manifests = [deployment("web", 2, 100)]
    with run_cluster(RELEASED_BOARD, pod("a", 16, limit)) as cluster:
        result = preview(cluster, manifests, "--explain", "web-1")
        apply(cluster, *manifests)
        assert len(list_unready(cluster)) == unready
    assert find_change(result, "board").get("stillPending", 0) == unready - 1


def test_failure_that_strands_a_pod_of_kube32_only_in_some_orders_names_the_race(preview):
    """The two spare boards have room for the large pod only if both small ones go to the same board."""
    boards = [with_metadata(node(name, "esp32-s3"), labels={"topology.kubernetes.io/zone": "a"}) for name in "abc"]
    with run_cluster({"nodes": 0}, *boards, deployment("first", 2, 100), deployment("second", 1, 200)) as cluster:
        apply(cluster, node("spare-0", "esp32-s3"), node("spare-1", "esp32-s3"))
        result = preview(cluster, [], "--survive", "zone")
    assert result.exit_code == 1
    assert "replacements race for the remaining room" in result.stderr
