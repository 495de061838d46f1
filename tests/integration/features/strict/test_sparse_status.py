"""Under --strict, Nodes and pod statuses have only the fields that a real board writes."""

import asyncio
import json
from contextlib import contextmanager

import pytest
from kubernetes import client, config

from kube32_sim import Cluster
from kube32_sim.apimachinery.util.tasks import cancel_and_wait
from kube32_sim.client import NODES, PODS
from kube32_sim.client.http import HttpClient
from kube32_sim.client.kubeconfig import Access
from kube32_sim.cluster.engine import Engine
from kube32_sim.cluster.python_api.handle import get_running_cluster
from kube32_sim.kubelet.process import run_kubelets
from kube32_sim.options import HeartbeatConfig
from tests.support.handles import get_engine
from tests.support.objects import job, manifest, pod_template, with_kind
from tests.support.ports import reserve_port
from tests.support.programs import CLONE
from tests.support.snapshots import load_objects, save_all
from tests.support.waiting import eventually

ECHO = "wasm://embedded/echo"
BOARD = "esp32-node-01"
NODE_INFO = {"containerRuntimeVersion", "kernelVersion", "kubeletVersion", "osImage"}


def echo_pod(name="p", *, image=ECHO, requests=None, **spec):
    container = {"name": "c", "image": image, "resources": {"requests": requests or {"memory": "10Ki"}}}
    return manifest("Pod", name, spec={"containers": [container], **spec})


def get_condition_fields(obj):
    return {each["type"]: set(each) - {"type", "status", "reason", "message"} for each in obj["status"]["conditions"]}


@pytest.fixture(params=["baseline", "0.1"])
def board(request):
    with Cluster(strict=True, firmware=request.param, nodes=1) as cluster:
        yield cluster


def run(cluster, pod, seconds=5):
    cluster.create(pod)
    cluster.advance(seconds)
    return cluster.get(f"pod/{pod['metadata']['name']}")


def test_running_pod(board):
    pod = run(board, echo_pod())
    assert set(pod["status"]) == {"phase", "conditions", "containerStatuses", "hostIP", "podIP", "startTime"}
    assert get_condition_fields(pod) == {
        "PodScheduled": set(),
        "Initialized": set(),
        "Ready": set(),
        "ContainersReady": set(),
    }
    assert set(pod["status"]["containerStatuses"][0]) == {"name", "image", "ready", "restartCount", "started", "state"}
    assert "annotations" not in pod["metadata"]


def test_finished_pod(board):
    board.set_behavior(exit_code=0)
    pod = run(board, echo_pod(restartPolicy="Never"))
    [container] = pod["status"]["containerStatuses"]
    assert set(container) == {"name", "ready", "restartCount", "started", "state"}
    assert set(container["state"]["terminated"]) == {"exitCode", "reason", "finishedAt"}
    assert get_condition_fields(pod) == {"Ready": set(), "ContainersReady": set()}
    assert "startTime" in pod["status"]


def test_pod_that_finishes_after_a_restart_has_no_last_state_but_a_previous_log(board):
    board.set_behavior(duration="20s", exit_code=0, log="working\n")
    run(board, echo_pod(restartPolicy="OnFailure"))
    board.fault("pod/p", "crash")
    board.advance("15s")
    assert "lastState" in board.get("pod/p")["status"]["containerStatuses"][0]
    board.advance("1m")
    [container] = board.get("pod/p")["status"]["containerStatuses"]
    assert container["restartCount"] == 1
    assert set(container) == {"name", "ready", "restartCount", "started", "state"}
    assert board.logs("pod/p", previous=True) == "working\n"


def test_pod_that_waits_for_its_restart(board):
    board.set_behavior(exit_code=1)
    pod = run(board, echo_pod())
    assert get_condition_fields(pod) == {"Ready": set(), "ContainersReady": set()}
    assert pod["status"]["containerStatuses"][0]["lastState"]["terminated"]["exitCode"] == 1
    assert "containerID" not in json.dumps(pod)


@pytest.mark.parametrize(
    ("fields", "reason"),
    [
        ({"image": "nginx"}, "ErrImagePull"),
        ({"requests": {"esp32.io/gpio-0": "1"}}, "CapabilityAdmissionFailed"),
    ],
)
def test_pod_that_never_starts(board, fields, reason):
    pod = run(board, echo_pod(**fields))
    assert pod["status"]["reason"] == reason
    assert set(pod["status"]) == {"phase", "reason", "message", "conditions", "containerStatuses"}
    assert list(get_condition_fields(pod)) == ["PodScheduled"]


@pytest.mark.parametrize("scheduler", ["kube32", "kestrel"])
def test_unschedulable_pod_is_marked_once_and_without_a_time(scheduler):
    with Cluster(strict=True, nodes=1, scheduler_profile=scheduler) as cluster:
        pod = run(cluster, echo_pod(nodeSelector={"no": "such"}))
        assert set(pod["status"]) == {"phase", "conditions"}
        assert get_condition_fields(pod) == {"PodScheduled": set()}
        cluster.advance("10m")
        assert cluster.get("pod/p") == pod


def test_node_keeps_its_provider_and_reports_no_reboot(board):
    board.fault(f"node/{BOARD}", "brownout")
    board.advance("2m")
    node = board.get(f"node/{BOARD}")
    assert set(node["status"]["nodeInfo"]) == NODE_INFO
    assert node["spec"]["providerID"].startswith("kube32-sim://")
    assert "Rebooted" not in {event["reason"] for event in board.events(f"node/{BOARD}")}


def test_baseline_node_has_a_condition_time_only_while_it_is_unknown():
    with Cluster(strict=True, nodes=1) as cluster:
        assert get_condition_fields(cluster.get(f"node/{BOARD}"))["Ready"] == set()
        cluster.fault(f"node/{BOARD}", "stopped")
        cluster.advance("1m")
        assert get_condition_fields(cluster.get(f"node/{BOARD}"))["Ready"] == {"lastTransitionTime"}
        cluster.heal(f"node/{BOARD}")
        cluster.advance("1m")
        assert not any(get_condition_fields(cluster.get(f"node/{BOARD}")).values())


def test_released_node_has_condition_times():
    with Cluster(strict=True, firmware="0.1", nodes=1) as cluster:
        assert get_condition_fields(cluster.get(f"node/{BOARD}"))["Ready"] == {
            "lastHeartbeatTime",
            "lastTransitionTime",
        }


def test_idle_year_is_skipped_after_another_client_has_labeled_the_node(board):
    board.patch(f"node/{BOARD}", {"metadata": {"labels": {"batch": "old"}}})
    before = int(board.get(f"node/{BOARD}")["metadata"]["resourceVersion"])
    board.advance(365 * 86400)
    after = int(board.get(f"node/{BOARD}")["metadata"]["resourceVersion"])
    assert 0 < after - before < 1000


def test_official_client_reads_boards_only_without_its_models(board):
    run(board, echo_pod())
    with config.new_client_from_config(board.kubeconfig) as connection:
        core = client.CoreV1Api(connection)
        with pytest.raises(ValueError, match="architecture"):
            core.list_node()
        with pytest.raises(ValueError, match=r"imageID|image_id"):
            core.list_namespaced_pod("default")
        assert json.loads(core.list_node(_preload_content=False).data)["items"]


@pytest.mark.parametrize("extra", [{}, {"imageID": "", "lastState": {}}], ids=["sparse", "empty"])
async def test_status_of_a_script_is_returned_as_written(extra):
    node_status = {"conditions": [{"type": "Ready", "status": "True"}], "nodeInfo": {"osImage": "script"}}
    container = {"name": "c", "ready": True, "restartCount": 0, "state": {"running": {}}, **extra}
    status = {"phase": "Running", "podIP": "10.0.0.1", "containerStatuses": [container]}
    status |= {"conditions": [{"type": "Ready", "status": "True"}], **({"qosClass": "Burstable"} if extra else {})}
    async with Engine(strict=True, nodes=0, clock="virtual") as engine, HttpClient(engine.access) as script:
        await script.create(NODES, "", manifest("Node", "desk", status=node_status))
        await script.create(PODS, "default", echo_pod(nodeName="desk"))
        await script.patch(PODS, "default", "p", {"status": status}, subresource="status")
        await script.patch(PODS, "default", "p", {"metadata": {"labels": {"a": "b"}}})
        assert (await script.get(PODS, "default", "p"))["status"] == status
        assert node_status.items() <= (await script.get(NODES, "", "desk"))["status"].items()


async def test_kubelet_command_follows_a_strict_server_that_starts_after_it(caplog):
    caplog.set_level("INFO")
    port = reserve_port()
    kubelets = asyncio.create_task(
        run_kubelets([Access(f"http://127.0.0.1:{port}")], ["desk"], "generic", HeartbeatConfig())
    )
    try:
        await eventually(lambda: "is unreachable" in caplog.text, "the first attempt has failed")
        async with Cluster(strict=True, nodes=0, port=port) as cluster:
            await eventually(lambda: "registered: desk" in caplog.text, "the node is registered")
            await cluster.create(echo_pod())
            [pod] = await cluster.wait_for("pod/p", "condition=Ready")
            node = await cluster.get("node/desk")
    finally:
        await cancel_and_wait(kubelets)
    assert set(pod["status"]) == {"phase", "conditions", "containerStatuses", "hostIP", "podIP", "startTime"}
    assert set(node["status"]["nodeInfo"]) == NODE_INFO


@pytest.fixture(params=["restart", "snapshot", "snapshot without strict"])
def reopen(request, tmp_path):
    """Return a function that prepares a strict cluster, and then opens another that continues it."""

    @contextmanager
    def reopen(prepare):
        options = {"store": f"sqlite:{tmp_path / 'db'}"} if request.param == "restart" else {}
        with Cluster(strict=True, nodes=1, **options) as first:
            prepare(first)
            header, *objects = get_running_cluster(first).run(save_all(get_engine(first)))
        with Cluster(strict="without" not in request.param, nodes=1 if options else 0, **options) as second:
            if not options:
                get_running_cluster(second).run(load_objects(get_engine(second), objects, header))
            yield second

    return reopen


def test_running_job_completes_after_a_restart(reopen):
    def prepare(cluster):
        template = pod_template("j", containers=[{"name": "c", "image": ECHO}], restartPolicy="Never")
        cluster.create(with_kind("Job", job("j", template)))
        cluster.wait_for("pods", "condition=Ready")

    with reopen(prepare) as cluster:
        cluster.wait_for("job/j", "condition=Complete", timeout="10s")


def test_container_follows_the_behavior_that_it_started_with_after_a_restart(reopen):
    def prepare(cluster):
        cluster.create(echo_pod("early", restartPolicy="Never"))
        cluster.wait_for("pod/early", "condition=Ready")
        cluster.set_behavior(duration="1m", exit_code=3)
        cluster.create(echo_pod("late", restartPolicy="Never"))
        cluster.wait_for("pod/late", "condition=Ready")

    with reopen(prepare) as cluster:
        cluster.advance("2m")
        assert cluster.get("pod/early")["status"]["phase"] == "Running"
        assert cluster.get("pod/late")["status"]["containerStatuses"][0]["state"]["terminated"]["exitCode"] == 3


def test_board_drops_the_fields_that_it_wrote_without_strict(tmp_path):
    with Cluster(nodes=1, store=f"sqlite:{tmp_path / 'db'}") as cluster:
        run(cluster, echo_pod())
    with Cluster(nodes=1, store=f"sqlite:{tmp_path / 'db'}", strict=True) as cluster:
        cluster.advance(10)
        status = cluster.get("pod/p")["status"]
        assert set(status) == {"phase", "conditions", "containerStatuses", "hostIP", "podIP", "startTime"}
        assert status["containerStatuses"][0]["restartCount"] == 0
        assert set(cluster.get(f"node/{BOARD}")["status"]["nodeInfo"]) == NODE_INFO


def test_preview_of_an_overfilled_fleet_binds_as_many_pods_as_the_cluster(run_cli, tmp_path):
    path = tmp_path / "blinky.yaml"
    text = (CLONE / "manifests/blinky.yaml").read_text(encoding="utf-8")
    path.write_text(text.replace("replicas: 3", "replicas: 120"), encoding="utf-8")
    fleet = CLONE / "examples/fleet/fleet.yaml"
    with Cluster(strict=True, nodes=fleet, clock="virtual") as cluster:
        cluster.apply(path)
        cluster.advance("1m")
        assert len([pod for pod in cluster.list("pods") if not pod["spec"].get("nodeName")]) == 16
    assert "16 of 120 pods would not be placed" in run_cli("preview", "--strict", "--nodes", fleet, "-f", path).stderr
